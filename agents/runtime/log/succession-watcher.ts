// After a switch, proves that the agent's history of the successor contains the state that proved
// the succession. A holder of the key could otherwise serve a successor of another final state.
import { QedError, reasonOf } from '../../../src/base/errors.ts';
import { repeat } from '../../../src/base/sleep.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { type Agent } from '../agent.ts';
import { BACKLOG_MS, ROTATION_MS } from '../alerts/conditions.ts';
import { createConsistencyCheck } from '../snapshots/check-consistency.ts';
import { forkAlert, provesTampering } from '../snapshots/fork-alert.ts';
import { createLogClient } from './log-client.ts';

export interface SuccessionWatcherOptions {
  readonly agent: Pick<Agent, 'source' | 'primitives' | 'conditions' | 'trustResolver' | 'alert'>;
  /** The latest snapshot that the agent has verified. */
  readonly head: () => SignedSnapshot | undefined;
  /** The state that was verified before the switch. Undefined for the first log. */
  readonly proven: SignedSnapshot | undefined;
  readonly everyMs?: number;
}

const EVERY_MS = 1_000;

export function watchSuccession({ agent, head, proven, everyMs = EVERY_MS }: SuccessionWatcherOptions) {
  const { source, primitives, conditions, trustResolver } = agent;
  const log = createLogClient(source, Date.now);
  let isSettled = proven === undefined;

  const stop = repeat(everyMs, async () => {
    const [own, key] = [head(), trustResolver.log?.verifier];
    if (isSettled || !proven || !own || !key) return;
    const { version } = proven.snapshot;
    const state = `version ${version}, which proved the succession`;
    const isBehind = own.snapshot.version < version;
    const behind = { code: 'head-rollback', message: `the agent has not reached ${state}` } as const;
    conditions.set('stale', 'succession', isBehind ? behind : undefined, BACKLOG_MS);
    try {
      const evidence = await createConsistencyCheck(key, log, primitives)(own, proven);
      const failure = { code: 'consistency-mismatch', message: `the log contradicts ${state}` } as const;
      conditions.set('inconsistent', 'succession', evidence && failure);
      conditions.set('outage', 'succession');
      isSettled = !evidence && !isBehind;
      if (!evidence) return;
      log.failover();
      // The proven state may come from a file, so its signature is not verified yet.
      if (provesTampering(evidence, { log: key }, primitives))
        agent.alert(forkAlert(key, evidence, [own.snapshot.version, version]));
    } catch (error) {
      const code = error instanceof QedError ? error.code : 'bug';
      const message = `cannot prove that the log contains ${state}: ${reasonOf(error)}`;
      conditions.set('outage', 'succession', { code, message }, ROTATION_MS);
      log.failover();
    }
  });
  return { isSettled: () => isSettled, stop };
}
