// Each run of a repeated job is a child process with the same command line. It returns all of its
// memory, reads the trust file anew, and can neither block nor crash the health checks.
import { fork } from 'node:child_process';
import { checkFromError, type CheckResult, type Verdict } from '../../../src/core/base/verdict.ts';
import { outcomeSchema, type Outcome } from './schedule.ts';

const CHILD_VARIABLE = 'QED_SCHEDULED_RUN';
/** The time that a child has to clean up. Container engines kill the service after 10 s. */
const STOP_MS = 5_000;

export const isChild = (): boolean => process.env[CHILD_VARIABLE] !== undefined && process.send !== undefined;

/** Sends the verdict as a message, because Node also exits with 1 when it crashes. */
export async function reportToParent(run: () => Promise<Verdict>): Promise<void> {
  const send = ({ status, code }: { status: CheckResult['status']; code?: string | undefined }) =>
    new Promise((resolve) => process.send?.({ status, code }, resolve));
  // An orphan would hold the locks that the next service needs.
  const stop = () => process.kill(process.pid, 'SIGTERM');
  if (!process.connected) stop();
  process.once('disconnect', stop);
  try {
    const { status, checks } = await run();
    await send({ status, code: checks.find((check) => check.status === status && check.code)?.code });
  } catch (error) {
    await send(checkFromError('run', error));
    throw error;
  } finally {
    process.off('disconnect', stop);
  }
}

/** Resolves once the child has ended, and never rejects. */
export function runChild(
  signal: AbortSignal,
  [entry = '', ...args] = process.argv.slice(1),
): Promise<Outcome> {
  const crashed: Outcome = { status: 'incomplete', code: 'crashed' };
  return new Promise<Outcome>((resolve) => {
    const child = fork(entry, args, { env: { ...process.env, [CHILD_VARIABLE]: 'true' } });
    let reported: Outcome = crashed;
    let timer: NodeJS.Timeout | undefined;
    function stop(): void {
      child.kill();
      timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS);
    }
    function end(outcome: Outcome): void {
      signal.removeEventListener('abort', stop);
      clearTimeout(timer);
      resolve(outcome);
    }
    signal.addEventListener('abort', stop);
    child.on('message', (message) => (reported = outcomeSchema.safeParse(message).data ?? reported));
    child.on('error', () => end(crashed));
    // A verified run can still fail to write its report.
    child.on('close', (code) =>
      end(reported.status === 'verified' && code !== 0 ? { status: 'incomplete' } : reported),
    );
  }).catch(() => crashed);
}
