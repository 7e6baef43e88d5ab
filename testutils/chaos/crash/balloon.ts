// Repeatedly kills a writer (SIGKILL, at seeded random times) and verifies its database after each
// kill. The test suite runs a few rounds. For a long run:
//
//   npm run chaos crash-balloon -- --rounds 60 --seed 1
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { openLevelStore } from '../../../src/server/storage/level.ts';
import { qedProcesses } from '../../e2e/harness/processes.ts';
import { seededRandom } from '../../fixtures/random.ts';
import { verifyStore } from '../../reference/verify-store.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { nodeDisk } from '../../../src/server/storage/disk.ts';
import { diskFiles } from '../../../src/server/storage/segments/disk-files.ts';

export interface CrashReport {
  readonly rounds: number;
  readonly acknowledgedBatches: number;
  readonly size: number;
  readonly problems: readonly string[];
}

/** Runs all rounds on one log, which grows from round to round. */
export async function crashRounds(
  rounds: number,
  seed: number,
  eventsMax: number,
  lifeMsMax: number,
): Promise<CrashReport> {
  return withTempDir(async (directory) => {
    const random = seededRandom(seed);
    const acknowledged = new Map<number, string>();
    const problems: string[] = [];
    let size = 0;
    for (let round = 0; round < rounds && problems.length === 0; round++) {
      const lines = await runAndKill(
        [directory, String(seed * 1000 + round), String(eventsMax)],
        // Every other round waits for an acknowledgement, so that a slow disk produces some too.
        round % 2 === 0 ? /^(done) .*\n/m : /(\n)/,
        random.below(lifeMsMax),
      );
      for (const line of lines) {
        const [word, version, digest] = line.split(' ');
        if (word === 'done') acknowledged.set(Number(version), digest!);
        if (word === 'error') problems.push(`round ${round}: ${line}`);
      }
      const store = await openLevelStore(join(directory, 'db'));
      const files = diskFiles(nodeDisk, join(directory, 'segments'));
      const report = await verifyStore(store, round === rounds - 1 ? 50 : 1000, files);
      size = report.size;
      problems.push(...report.problems.map((problem) => `round ${round}: ${problem}`));
      for (const version of acknowledged.keys()) {
        if (!report.batchEnds.includes(version))
          problems.push(`round ${round}: batch of version ${version} is lost`);
      }
      const last = [...acknowledged].at(-1);
      if (last?.[0] === size - 1 && last[1] !== report.historyDigest)
        problems.push(`round ${round}: history digest mismatch`);
    }
    return { rounds, acknowledgedBatches: acknowledged.size, size, problems };
  });
}

/**
 * Returns the lines that the child printed before it was killed, some time after it had begun to
 * write.
 */
async function runAndKill(args: readonly string[], started: RegExp, afterMs: number): Promise<string[]> {
  const { start, killAll } = qedProcesses();
  try {
    const child = start(args, { program: 'balloon-child' });
    await child.waitForOutput(started);
    await new Promise((resolve) => setTimeout(resolve, afterMs));
    if (!child.isRunning()) throw new Error(`writer exited unexpectedly: ${child.output()}`);
    await child.kill('SIGKILL');
    // A line that was cut off does not count as an acknowledgement.
    return child.stdout().split('\n').slice(0, -1);
  } finally {
    await killAll();
  }
}

if (process.argv[1] === new URL(import.meta.url).pathname) {
  const { values } = parseArgs({
    options: { rounds: { type: 'string', default: '60' }, seed: { type: 'string', default: '1' } },
  });
  void crashRounds(Number(values.rounds), Number(values.seed), 20, 250).then((report) => {
    console.log(JSON.stringify(report, null, 2));
    process.exitCode = report.problems.length === 0 ? 0 : 1;
  });
}
