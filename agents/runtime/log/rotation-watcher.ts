// Polls the log for key rotations. On a new one, verifies the chain from the trusted key and
// persists it. The new key takes effect throughout the agent immediately.
//
// A rotation that is listed but not followed is an outage: the agent still trusts a retired key.
import { type FastifyBaseLogger } from 'fastify';
import { repeat, sleep } from '../../../src/base/sleep.ts';
import { type Primitives } from '../../../src/protocol/proofs/verify.ts';
import { openRotations } from '../../../src/protocol/system-events/rotation.ts';
import { isRetiredBy, type LoggedRotation } from '../../../src/crypto/log-key.ts';
import { createClient } from '../../../src/client/client.ts';
import { createCaller } from '../../../src/client/request-retry.ts';
import { type Transport } from '../../../src/client/transport.ts';
import { ROTATION_MS, type Conditions } from '../alerts/conditions.ts';
import { type TrustResolver } from './resolve-trust.ts';
import { type SnapshotSource } from './snapshot-source.ts';

export interface RotationWatcherOptions {
  readonly trustResolver: Pick<TrustResolver, 'log' | 'headStore'>;
  readonly source: Pick<SnapshotSource, 'urls' | 'apiKey'>;
  readonly transport: Transport;
  readonly primitives: Primitives;
  readonly logger: FastifyBaseLogger;
  readonly conditions: Pick<Conditions, 'set'>;
  /** The last rotations from gossip that retired the trusted key. The log may hide them. */
  readonly gossiped?: () => readonly LoggedRotation[];
  readonly everyMs?: number;
}

const EVERY_MS = 2_000;
const ATTEMPT_MS = 2_000;
const REQUEST_TIMEOUT_MS = 5_000;

/** Returns a function that stops the watcher. */
export function watchRotations({
  trustResolver,
  source,
  logger,
  conditions,
  gossiped = () => [],
  everyMs = EVERY_MS,
  ...shared
}: RotationWatcherOptions): () => Promise<void> {
  /** The last response that left nothing to follow. */
  let settled = '';
  /** The last list that retired the trusted key. A later response cannot withdraw it. */
  let announced: readonly LoggedRotation[] = [];
  let failure = '';
  let polls = 0;

  function report(): void {
    const { log } = trustResolver;
    const isBehind =
      log !== undefined && [announced, gossiped()].some((list) => isRetiredBy(log.verifier, list));
    const message = `the log has retired the trusted key, but does not prove the rotation${failure && `: ${failure}`}`;
    conditions.set('outage', 'rotation', isBehind ? { message } : undefined, ROTATION_MS);
  }

  async function poll(): Promise<void> {
    const { log } = trustResolver;
    const { urls, apiKey } = source;
    if (!log || urls.length === 0) return;
    // A partitioned node responds without the rotation, so each poll begins with another node.
    const first = polls++ % urls.length;
    const endpoints = [...urls.slice(first), ...urls.slice(0, first)];
    const caller = createCaller({
      endpoints,
      apiKey,
      transport: shared.transport,
      now: Date.now,
      jitter: Math.random,
      sleep,
      attemptMs: ATTEMPT_MS,
    });
    const json = await caller.callJson(
      { method: 'GET', path: '/rotations' },
      Date.now() + REQUEST_TIMEOUT_MS,
    );
    const text = JSON.stringify(json);
    if (text === settled && !isRetiredBy(log.verifier, announced)) return;
    const rotations = openRotations(json, shared.primitives.verify);
    if (isRetiredBy(log.verifier, rotations)) announced = rotations;
    if (rotations.length === 0) return;
    // The log can delay the proof.
    report();
    const client = createClient({
      ...shared,
      endpoints,
      apiKey,
      discover: false,
      trust: { log: log.verifier },
      headStore: trustResolver.headStore,
      onRotated: (vkey) =>
        logger.warn(`the log's key was rotated, authorised by the old key; the new vkey is ${vkey}`),
    });
    // This also succeeds without following, as long as the old key signs.
    await client.snapshot();
    if (!isRetiredBy(log.verifier, rotations)) settled = text;
  }

  return repeat(everyMs, async () => {
    try {
      await poll();
      failure = '';
    } catch (error) {
      // Outages and invalid responses are reported elsewhere.
      const message = error instanceof Error ? error.message : String(error);
      if (message !== failure) logger.info({ err: error }, 'cannot check for key rotations');
      failure = message;
    }
    report();
  });
}
