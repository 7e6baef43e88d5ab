// Reports that the log is closed and, with --successor-config, finds its successor. The agent
// switches only after verifying the whole closed log and reading every source to its end, with no
// failing check, open alert or tampering case.
import { sleep } from '../../src/base/sleep.ts';
import { isClosed } from '../../src/protocol/system-events/closing.ts';
import {
  formatSignedSnapshot,
  parseSignedSnapshot,
  type SignedSnapshot,
  type SignedSnapshotJson,
} from '../../src/protocol/proofs/proof.ts';
import { logAndSuccessor } from '../../src/client/series.ts';
import { vkeysOf } from '../../src/crypto/log-key.ts';
import { parsePolicy, type Policy } from '../../src/crypto/policy.ts';
import { parseVkey, type Verifier } from '../../src/crypto/vkey.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Agent } from './agent.ts';
import { BACKLOG_MS, ROTATION_MS, type Failure } from './alerts/conditions.ts';

export interface ClosureOptions {
  readonly agent: Pick<
    Agent,
    'trustResolver' | 'source' | 'transport' | 'primitives' | 'logger' | 'health' | 'conditions'
  >;
  /** The latest snapshot, once everything up to it is processed. */
  readonly head: () => SignedSnapshot | undefined;
  /**
   * False while a source is not read to its end or a signed state awaits a proof. Health does not
   * imply this, because an alert is raised only after its grace period.
   */
  readonly isSettled: () => boolean;
  /** The witness policy of this log. */
  readonly policy?: Policy | undefined;
  /** The successor's endpoints and witness policy. Undefined disables following. */
  readonly next: { readonly urls: readonly string[]; readonly policy?: Policy | undefined } | undefined;
  readonly signal: AbortSignal;
  readonly everyMs?: number;
}

export interface Successor {
  readonly vkey: string;
  /** The successor's state in which the succession was proven. */
  readonly head: SignedSnapshotJson;
  /** The key that signed the closing, and the earlier keys of that log. */
  readonly closedBy: readonly string[];
}

const EVERY_MS = 2_000;

/** The closing time and final size for GET /status, or null while the log is open. */
export function closedOf(head: SignedSnapshot | undefined): unknown {
  if (!head || !isClosed(head.snapshot)) return null;
  return { time: head.snapshot.time, size: head.snapshot.version + 1 };
}

/** Resolves with the successor, or undefined if aborted. */
export async function waitForSuccessor(options: ClosureOptions): Promise<Successor | undefined> {
  const { agent, head, isSettled, next, signal, everyMs = EVERY_MS } = options;
  const { logger, trustResolver, conditions } = agent;
  let lastMessage = '';
  const logOnce = (text: string): void => {
    if (text !== lastMessage) logger.info(text);
    lastMessage = text;
  };
  /** Stays set until a succession is proven, so that an outage cannot resolve the alert. */
  let failure: Failure | undefined;
  let outage: Failure | undefined;
  async function search(vkey: string, last: SignedSnapshot): ReturnType<typeof findSuccessor> {
    const found = await findSuccessor(options, vkey, last);
    if (!(found instanceof QedError)) failure = outage = undefined;
    else if (found.kind === 'verification') failure = { code: found.code, message: found.message };
    else if (found.code === 'log-closed') outage = undefined;
    else outage = { code: found.code, message: `cannot follow the successor: ${found.message}` };
    conditions.set('outage', 'successor', outage, BACKLOG_MS);
    conditions.set('inconsistent', 'successor', failure, ROTATION_MS);
    return found;
  }
  for (let isFirst = true; ; isFirst = false) {
    if (!isFirst) await sleep(everyMs, signal);
    if (signal.aborted) return undefined;
    const last = head();
    const { log } = trustResolver;
    if (!log || !last || !isClosed(last.snapshot)) continue;
    const closed = `${log.verifier.name} was closed with ${last.snapshot.version + 1} entries`;
    if (!next) logOnce(`${closed}. To continue with its successor, start the agent with --successor-config`);
    else if (failure || outage) await search(log.vkey, last);
    else if (agent.health() === 'tampering')
      logOnce(`${closed}. Review and acknowledge the evidence before the agent can continue`);
    else if (agent.health() !== 'ready')
      logOnce(`${closed}. The agent continues once its open alerts are resolved`);
    else if (conditions.isFailing())
      logOnce(`${closed}. The agent continues once its failing checks succeed`);
    else if (!isSettled())
      logOnce(`${closed}. The agent continues once every signed state is read and verified`);
    else {
      const found = await search(log.vkey, last);
      if (!(found instanceof QedError)) {
        // The log controls how long the search takes.
        if (agent.health() !== 'ready' || conditions.isFailing() || !isSettled()) continue;
        logger.info(`${closed}, and verified. Continuing with ${found.vkey}`);
        return { ...found, closedBy: vkeysOf(log.verifier) };
      }
      logOnce(`${closed}. Cannot continue yet: ${found.message}`);
    }
  }
}

/** A series selects policies by their `log` lines, but an agent has one policy for each log. */
function policiesOf(log: Verifier, own: Policy | undefined, next: Policy | undefined): readonly Policy[] {
  if (!own && !next) return [];
  const none = parsePolicy('quorum none\n');
  const others = next?.logs.filter(({ verifier }) => verifier.name !== log.name) ?? [];
  return [
    { ...(own ?? none), logs: [{ verifier: log, url: undefined }] },
    { ...(next ?? none), logs: others },
  ];
}

async function findSuccessor(
  { agent, policy, next }: ClosureOptions,
  trust: string,
  last: SignedSnapshot,
): Promise<Omit<Successor, 'closedBy'> | QedError> {
  const { source, transport, primitives } = agent;
  const endpoints = [...new Set([...source.urls, ...(next?.urls ?? [])])];
  const { apiKey } = source;
  // The closing snapshot must match the one this agent verified, regardless of its source.
  const verified = { load: () => Promise.resolve(formatSignedSnapshot(last)), save: () => Promise.resolve() };
  try {
    const [, following] = await logAndSuccessor({
      endpoints,
      trust,
      transport,
      primitives,
      apiKey,
      policies: policiesOf(parseVkey(trust), policy, next?.policy),
      headStoreOf: (vkey) => (vkey === trust ? verified : undefined),
    });
    if (!following) return new QedError('log-closed', 'the log has no successor');
    const head = parseSignedSnapshot(await following.client.head());
    return { vkey: following.vkey, head: formatSignedSnapshot(head) };
  } catch (error) {
    if (error instanceof QedError) return error;
    throw error;
  }
}
