// Checks two claims that the log does not sign, and that a proxy could therefore forge:
// - that the log is empty. An agent that has verified nothing must not stay healthy.
// - that its list of rotations is complete. An agent that does not replay the log would otherwise
//   keep trusting a retired key. The chain `qed:rotation` proves the list up to the agent's head.
import { QedError, reasonOf } from '../../../src/base/errors.ts';
import { repeat } from '../../../src/base/sleep.ts';
import { createClient } from '../../../src/client/client.ts';
import { equalBytes } from '../../../src/crypto/encoding.ts';
import { isRetiredBy } from '../../../src/crypto/log-key.ts';
import { type Verifier } from '../../../src/crypto/vkey.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { openRotations } from '../../../src/protocol/system-events/rotation.ts';
import { type Agent } from '../agent.ts';
import { BACKLOG_MS, ROTATION_MS } from '../alerts/conditions.ts';
import { createLogClient } from './log-client.ts';

export interface HeadWatcherOptions {
  readonly agent: Pick<Agent, 'source' | 'transport' | 'primitives' | 'conditions'> & {
    readonly trustResolver: Pick<Agent['trustResolver'], 'log'>;
  };
  /** The latest snapshot that the agent has verified. */
  readonly head: () => SignedSnapshot | undefined;
  /** True for agents that do not replay the log. */
  readonly provesRotations: boolean;
  readonly everyMs?: number;
}

const EVERY_MS = 2_000;
const REQUEST_TIMEOUT_MS = 5_000;

/** Returns a function that stops the watcher. */
export function watchHead(options: HeadWatcherOptions): () => Promise<void> {
  const { agent, head, provesRotations, everyMs = EVERY_MS } = options;
  const { source, transport, primitives, conditions, trustResolver } = agent;
  /** The trusted key is not retired up to this version. */
  let proven = -1;
  /** Kept until it is proven, so that a node that lags slightly can reach it. */
  let target: number | undefined;
  let failures = 0;

  /** Returns the version up to which the log has not retired the key. */
  async function proveCurrent(log: Verifier): Promise<number> {
    const first = failures % source.urls.length;
    const client = createClient({
      endpoints: [...source.urls.slice(first), ...source.urls.slice(0, first)],
      apiKey: source.apiKey,
      discover: false,
      trust: { log },
      deadlineMs: REQUEST_TIMEOUT_MS,
      transport,
      primitives,
    });
    const chain = client.find('qed:rotation', { digestsOnly: true });
    const logged: Uint8Array[] = [];
    for await (const { eventDigest } of chain) logged.push(eventDigest);
    if (logged.length > 0) {
      const listed = openRotations(await createLogClient(source, Date.now).rotations(), primitives.verify);
      const digests = listed.map(({ event }) => primitives.hash.digest(event));
      if (!logged.every((one) => digests.some((other) => equalBytes(one, other))))
        throw new QedError('query-mismatch', 'the list of rotations omits one that is logged');
      if (isRetiredBy(log, listed)) throw new QedError('key-retired', 'the trusted key is retired');
    }
    return chain.proven?.to ?? -1;
  }

  async function checkRotations(log: Verifier, version: number): Promise<void> {
    target ??= version;
    try {
      if (proven < target) proven = await proveCurrent(log);
      if (proven < target) throw new QedError('version-unknown', `the proof ends at version ${proven}`);
      target = undefined;
      conditions.set('outage', 'rotations');
    } catch (error) {
      failures += 1;
      // The list may have come from a partitioned node.
      if (error instanceof QedError && error.code === 'query-mismatch') source.caller()?.rotate();
      const message = `cannot prove that the trusted key is current at version ${target}: ${reasonOf(error)}`;
      const code = error instanceof QedError ? error.code : 'bug';
      conditions.set('outage', 'rotations', { code, message }, ROTATION_MS);
    }
  }

  return repeat(everyMs, async () => {
    const [{ log }, verified] = [trustResolver, head()];
    const message = 'no snapshot is verified: the log is empty, or its snapshots do not reach the agent';
    conditions.set('stale', 'first snapshot', verified ? undefined : { message }, BACKLOG_MS);
    if (provesRotations && log && verified) await checkRotations(log.verifier, verified.snapshot.version);
  });
}
