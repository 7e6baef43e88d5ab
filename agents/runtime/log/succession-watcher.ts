// After a switch, proves that the agent's history of the successor contains the state that proved
// the succession. A holder of the key could otherwise serve a successor of another final state.
import { QedError, reasonOf } from '../../../src/base/errors.ts';
import { repeat } from '../../../src/base/sleep.ts';
import { equalBytes } from '../../../src/crypto/encoding.ts';
import { parseIncremental, type SignedSnapshot, type Snapshot } from '../../../src/protocol/proofs/proof.ts';
import { checkConsistency } from '../../../src/trees/history/verify.ts';
import { type Agent } from '../agent.ts';
import { ROTATION_MS } from '../alerts/conditions.ts';
import { createLogClient } from './log-client.ts';

export interface SuccessionWatcherOptions {
  readonly agent: Pick<Agent, 'source' | 'primitives' | 'conditions'>;
  /** The latest snapshot that the agent has verified. */
  readonly head: () => SignedSnapshot | undefined;
  /** The state that was verified before the switch. Undefined for the first log. */
  readonly proven: Snapshot | undefined;
  readonly everyMs?: number;
}

const EVERY_MS = 1_000;

export function watchSuccession({ agent, head, proven, everyMs = EVERY_MS }: SuccessionWatcherOptions) {
  const { source, primitives, conditions } = agent;
  const log = createLogClient(source, Date.now);
  let isSettled = proven === undefined;

  async function isPrefix(start: Snapshot, end: Snapshot): Promise<boolean> {
    const [from, to] = [start.historyDigest, end.historyDigest];
    if (start.version === end.version) return equalBytes(from, to);
    const { hashes } = parseIncremental(await log.incremental(start.version, end.version));
    return checkConsistency(primitives.hash, start.version + 1, from, end.version + 1, to, hashes);
  }

  const stop = repeat(everyMs, async () => {
    const own = head()?.snapshot;
    if (isSettled || !proven || !own) return;
    const state = `version ${proven.version}, which proved the succession`;
    const isBehind = own.version < proven.version;
    try {
      const isConsistent = await (isBehind ? isPrefix(own, proven) : isPrefix(proven, own));
      const failure = { code: 'consistency-mismatch', message: `the log contradicts ${state}` } as const;
      conditions.set('inconsistent', 'succession', isConsistent ? undefined : failure);
      conditions.set('outage', 'succession');
      isSettled = isConsistent && !isBehind;
      if (!isConsistent) log.failover();
    } catch (error) {
      const code = error instanceof QedError ? error.code : 'bug';
      const message = `cannot prove that the log contains ${state}: ${reasonOf(error)}`;
      conditions.set('outage', 'succession', { code, message }, ROTATION_MS);
      log.failover();
    }
  });
  return { isSettled: () => isSettled, stop };
}
