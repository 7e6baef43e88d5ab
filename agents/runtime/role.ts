// Starts an agent's role once the log is known.
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { type Agent } from './agent.ts';
import { type TrustedLog } from './log/resolve-trust.ts';

type Stop = () => Promise<unknown>;

/** Awaits the start if the log is known already, so that a witness sees the saved head. */
export async function startRole(
  agent: Agent,
  role: string,
  start: (log: TrustedLog) => Promise<Stop>,
): Promise<() => Promise<void>> {
  let isStopped = false;
  let stop: Stop | undefined;
  const started = agent.trustResolver.known
    .then(async (log) => {
      if (!isStopped) stop = await start(log);
    })
    .catch((error: unknown) => {
      const code = error instanceof QedError ? error.code : 'bug';
      agent.alert({
        kind: 'outage',
        subject: role,
        code,
        message: `cannot start the ${role}: ${reasonOf(error)}`,
      });
    });
  if (agent.trustResolver.log) await started;
  return async () => {
    isStopped = true;
    if (agent.trustResolver.log) await started;
    await stop?.();
  };
}
