// The jobs of the growth benchmark that read the whole log into another process. Each is killed
// once it shows that it is halfway, and is then started again. Its time is that of both runs.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ALLOCATOR_ENV } from '../../../cmd/start/allocator.ts';
import { type RunningProcess } from '../../e2e/harness/processes.ts';
import { freePort } from '../../fixtures/temp.ts';
import { cpuSecondsOf, elapsed, peakBytesOf, report } from '../machine.ts';
import { API_KEY, bytesUnder, startQed, type Qed } from '../servers.ts';
import { latenciesOf, singleAppends, untilSettled, type GrowingLog } from './growing-log.ts';
import { timeTopTen, type Figures } from './node-jobs.ts';

/** The smallest that qed accepts, and less than the author of the state snapshots has. */
export const COPY_MEMORY = '1G';
const SINGLE_EVENTS = 20_000;

interface Run {
  readonly child: RunningProcess;
  /** The process that does the work. */
  readonly pid: number;
  readonly isDone: () => boolean | Promise<boolean>;
}

/** The numbers of events that the process has shown as its progress, in order. */
const shownBy = ({ child }: Run): number[] =>
  Array.from(child.output().matchAll(/([\d,]+) of [\d,]+ events/g), ([, done]) =>
    Number(done!.replaceAll(',', '')),
  );

async function killAndResume(log: GrowingLog, name: string, start: () => Promise<Run>): Promise<Figures> {
  const size = await log.qed.size();
  let peak = 0;
  let cpuSeconds = 0;
  async function follow(run: Run, isEnough: () => boolean): Promise<void> {
    let used = 0;
    while (!isEnough() && !(await run.isDone())) {
      assert(run.child.isRunning(), `${name} has ended: ${run.child.output().slice(-2_000)}`);
      peak = Math.max(peak, peakBytesOf(run.pid) ?? 0);
      used = cpuSecondsOf(run.pid) ?? used;
      await sleep(250);
    }
    cpuSeconds += used;
  }
  const begin = performance.now();
  const first = await start();
  await follow(first, () => shownBy(first).some((done) => done >= size / 2));
  const wasKilled = !(await first.isDone());
  if (!wasKilled) report(`${name} ended before it showed that it was halfway`, 'resumes after a kill', false);
  const firstSeconds = (performance.now() - begin) / 1_000;
  if (wasKilled) {
    process.kill(first.pid, 'SIGKILL');
    await first.child.ended;
    await follow(await start(), () => false);
  }
  const seconds = (performance.now() - begin) / 1_000;
  return {
    [name]: seconds,
    [`${name}Cpu`]: cpuSeconds,
    [`${name}Peak`]: peak / 2 ** 20,
    ...(wasKilled && { [`${name}Resumed`]: seconds - firstSeconds }),
  };
}

/** Runs a command in a terminal, where it shows a progress bar. Needs `script` of util-linux. */
async function inTerminal({ qed, processes }: GrowingLog, args: readonly string[]): Promise<Run> {
  const words = [join(qed.build, 'dist/bin/qed'), ...args, '--trust', qed.vkey, '--memory', COPY_MEMORY].map(
    (word) => `'${word}'`,
  );
  const child = processes.start(
    ['-qefc', `stty cols 200; echo "pid $$"; exec ${words.join(' ')}`, '/dev/null'],
    {
      executable: 'script',
      env: { ...qed.env },
    },
  );
  const [pid] = await child.waitForOutput(/pid (\d+)\s/);
  return { child, pid: Number(pid), isDone: () => child.exitCode() === 0 };
}

/** Runs `work` with a new directory, and then deletes that. */
async function withDirectory(log: GrowingLog, work: (path: string) => Promise<Figures>): Promise<Figures> {
  const path = join(log.root, 'copy');
  rmSync(path, { recursive: true, force: true });
  const figures = await work(join(path, 'data'));
  rmSync(path, { recursive: true });
  return figures;
}

export const restore = (log: GrowingLog): Promise<Figures> =>
  withDirectory(log, (path) =>
    killAndResume(log, 'restore', () =>
      inTerminal(log, ['archive', 'restore', '--from', join(log.root, 'archive'), '-p', path]),
    ),
  );

/** Also times the audit of events that were appended singly, without the time to start. */
export const audit = (log: GrowingLog): Promise<Figures> =>
  withDirectory(log, async (path) => {
    const start = () => inTerminal(log, ['audit', log.qed.url, '--state-dir', path]);
    async function again(): Promise<void> {
      const { child } = await start();
      assert.equal(await child.ended, 0, child.output());
    }
    const figures = await killAndResume(log, 'audit', start);
    const auditBytes = bytesUnder(path) / log.progress.written;
    const idleMs = await elapsed(again);
    await latenciesOf(log.qed, singleAppends(log, SINGLE_EVENTS));
    await untilSettled(log.qed);
    const singlesRate = (1_000 * SINGLE_EVENTS) / ((await elapsed(again)) - idleMs);
    return { ...figures, auditBytes, auditAgain: idleMs / 1_000, auditSinglesRate: singlesRate };
  });

export const auditor = (log: GrowingLog): Promise<Figures> =>
  withDirectory(log, async (path) => {
    const { qed } = log;
    const size = await qed.size();
    const address = `127.0.0.1:${await freePort()}`;
    async function isDone(): Promise<boolean> {
      const response = await fetch(`http://${address}/metrics`).catch(() => undefined);
      const metrics = (await response?.text()) ?? '';
      const valueOf = (name: string) => Number(RegExp(`^${name} (\\S+)`, 'm').exec(metrics)?.[1]);
      return valueOf('qed_agent_verified_events') >= size && valueOf('qed_auditor_behind_events') === 0;
    }
    const children: RunningProcess[] = [];
    const figures = await killAndResume(log, 'auditor', () => {
      const child = qed.run([
        ...['agent', 'auditor', '--qedUrls', qed.url, '--trust', qed.vkey, '--state-dir', path],
        ...['--memory', COPY_MEMORY, '--bind', '127.0.0.1:0', '--metrics-addr', address],
      ]);
      children.push(child);
      return Promise.resolve({ child, pid: child.pid, isDone });
    });
    await children.at(-1)!.kill('SIGTERM');
    return { ...figures, auditorBytes: bytesUnder(path) / size };
  });

/**
 * Also searches the new member while it has no columns. Do not interrupt this job once the member
 * is ready: the log then needs both nodes, until the job has removed it.
 */
export const joinNode = (log: GrowingLog): Promise<Figures> =>
  withDirectory(log, async (path) => {
    const { qed, root } = log;
    const management = `127.0.0.1:${qed.mgmtPort}`;
    const flags = [
      ...['--memory', COPY_MEMORY, '--archive', join(root, 'archive'), '--node-id', 'joined'],
      ...['--join-addr', management, '-y', join(root, 'log/log_key.pem')],
    ];
    let joined: Qed | undefined;
    const figures = await killAndResume(log, 'join', async () => {
      const child = await new Promise<RunningProcess>((onStart) => {
        // The start that is killed rejects.
        startQed(log.processes, path, flags, { onStart, env: ALLOCATOR_ENV }).then(
          (ready) => (joined = ready),
          () => undefined,
        );
      });
      return { child, pid: child.pid, isDone: () => joined !== undefined };
    });
    try {
      const joinTopTen = await timeTopTen(joined!, log.progress.written);
      return {
        ...figures,
        joinTopTen,
        joinPeak: Math.max(figures['joinPeak']!, peakBytesOf(joined!.pid())! / 2 ** 20),
      };
    } finally {
      const remove = qed.run(['member', 'remove', 'joined', '--mgmt-endpoint', management, '-k', API_KEY]);
      assert.equal(await remove.ended, 0, remove.output());
      await joined!.stop('SIGKILL');
    }
  });
