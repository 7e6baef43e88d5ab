// A single-node log in real processes on real disks: kill -9, locking and a full disk.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { openSingleNode, readAll } from '../../../../testutils/fixtures/engine-cluster.ts';
import { childPayload } from '../../../../testutils/e2e/harness/log-child.ts';
import { programPath } from '../../../../testutils/e2e/harness/programs.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';

const CHILD = programPath('log-child');

let directory = '';
beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'qed-log-'))));
afterEach(() => rmSync(directory, { recursive: true, force: true }));

/**
 * Kills a writer after the given number of acknowledgements. Returns the highest acknowledged
 * index.
 */
async function writeAndKill(
  responses: number,
  whileRunning: (child: ChildProcess) => Promise<void>,
): Promise<number> {
  const child = spawn(process.execPath, [CHILD, 'write', directory], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  let highest = 0;
  let count = 0;
  for await (const line of createInterface({ input: child.stdout })) {
    highest = Math.max(highest, Number(line));
    count += 1;
    if (count === 1) await whileRunning(child);
    if (count === responses) child.kill('SIGKILL');
  }
  await exited;
  return highest;
}

async function checkLog(acknowledged: number): Promise<void> {
  const log = await openSingleNode(directory);
  const { committed } = log.status();
  expect(committed).toBeGreaterThanOrEqual(acknowledged);
  // The log reports its first available index.
  const start = await log.committed(0);
  let before = 'missing' in start ? start.missing : 0;
  for (const { index, payload } of await readAll(log, before)) {
    // Each start appends an empty entry, and the first also the bootstrap entry. Every second start
    // is read-only.
    expect(index - before).toBeLessThanOrEqual(3);
    expect(Buffer.compare(payload, childPayload(index))).toBe(0);
    before = index;
  }
  expect(before).toBeGreaterThanOrEqual(acknowledged);
  await log.close();
}

it('preserves acknowledged records and releases its lock after kill -9', async () => {
  const random = seededRandom(3);
  for (let round = 1; round <= 4; round++) {
    const responses = 1 + random.below(600);
    const acknowledged = await writeAndKill(responses, async () => {
      const second = openSingleNode(directory);
      await expect(second).rejects.toThrow(`${directory} is in use`);
    });
    expect(acknowledged).not.toBeNaN();
    await checkLog(acknowledged);
  }
});

// Mounting a file system requires a namespace, which some machines disallow.
const isMountAllowed = spawnSync('unshare', ['-rm', 'mount', '-t', 'tmpfs', 'none', tmpdir()]).status === 0;
(isMountAllowed ? it : it.skip)(
  'survives a full disk (skipped where unshare and mount are not allowed)',
  () => {
    const script = `mount -t tmpfs -o size=2m none '${directory}' && exec "$0" '${CHILD}' fill '${directory}'`;
    const { stdout } = spawnSync('unshare', ['-rm', 'sh', '-c', script, process.execPath], {
      encoding: 'utf8',
    });
    const { acknowledged, code, isTaken, kept, after } = JSON.parse(stdout) as {
      [name in 'acknowledged' | 'kept' | 'after']: number;
    } & { code: string; isTaken: boolean };
    expect(acknowledged).toBeGreaterThan(10);
    expect([code, isTaken]).toEqual(['store-full', false]);
    expect(kept).toBe(acknowledged);
    expect(after).toBe(kept + 1);
  },
);
