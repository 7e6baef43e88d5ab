// The store on disk under conditions that need other processes or disks: kill -9, locks, missing
// permissions, a read-only disk and a full one.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmod } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { programPath } from '../../../testutils/e2e/harness/programs.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { lastNumbered, openSmall } from '../../../testutils/e2e/harness/store-child.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { itUnless } from '../../../testutils/fixtures/prerequisites.ts';

/** The form in which the child process prints an error. */
type Rejection = Record<'code' | 'message' | 'hint', string>;

const CHILD = programPath('store-child');

/**
 * Starts a writer and kills it after it has acknowledged `responses` writes. Returns the number of
 * the last acknowledged write.
 */
async function writeAndKill(
  path: string,
  responses: number,
  whileRunning = () => Promise.resolve(),
): Promise<number> {
  const child = spawn(process.execPath, [CHILD, 'write', path], { stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  let acknowledged = NaN;
  let count = 0;
  for await (const line of createInterface({ input: child.stdout })) {
    acknowledged = Number(line);
    count += 1;
    if (count === 1) await whileRunning();
    if (count === responses) child.kill('SIGKILL');
  }
  expect((await closed)[1]).toBe('SIGKILL');
  return acknowledged;
}

it('preserves acknowledged writes and batch atomicity after kill -9', async () => {
  const seed = 11;
  const random = seededRandom(seed);
  await withTempDir(async (path) => {
    for (let round = 1; round <= 5; round++) {
      const acknowledged = await writeAndKill(path, 1 + random.below(60));
      const store = await openSmall(path);
      const last = await lastNumbered(store);
      await store.close();
      // The write that was in flight when the process was killed may be there or not.
      expect({ seed, round, beyond: [0, 1].includes(last - acknowledged) }).toEqual({
        seed,
        round,
        beyond: true,
      });
    }
  });
});

it('reports the path when locked by another process', async () => {
  await withTempDir(async (path) => {
    await writeAndKill(path, 3, async () => {
      await expect(openSmall(path)).rejects.toMatchObject({
        code: 'store-locked',
        message: `the database at ${path} is already open, here or in another process`,
      });
    });
    await (await openSmall(path)).close();
  });
});

it('reports an unwritable directory with a hint', async () => {
  await withTempDir(async (path) => {
    await chmod(path, 0o755);
    const location = join(path, 'db');
    // Root may write everywhere, so the child runs as the user nobody.
    const isRoot = process.getuid?.() === 0;
    if (!isRoot) await chmod(path, 0o555);
    const args = [CHILD, isRoot ? 'nobody' : 'open', location];
    const { stdout } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    const rejected = JSON.parse(stdout) as Rejection;
    expect(rejected.code).toBe('store-failed');
    expect(rejected.message).toContain(`no permission to write the database at ${location}`);
    expect(rejected.hint).toContain('choose another path');
    await chmod(path, 0o755);
  });
});

// A separate small disk needs a mount in a new namespace, which not every machine allows.
const isMountAllowed = spawnSync('unshare', ['-rm', 'mount', '-t', 'tmpfs', 'none', tmpdir()]).status === 0;
const itMounted = itUnless(!isMountAllowed && '`unshare -rm mount` is not allowed');

/**
 * Runs a shell script. $dir is a small disk of its own, $child the command that starts the child.
 * Returns the printed lines, parsed as JSON.
 */
function onSmallDisk(script: string): Promise<unknown[]> {
  return withTempDir((dir) => {
    const mounted = `mount -t tmpfs -o size=3m none "$dir"; ${script}`;
    const env = { ...process.env, dir, child: [process.execPath, CHILD].join(' ') };
    const { stdout } = spawnSync('unshare', ['-rm', 'sh', '-e', '-c', mounted], { encoding: 'utf8', env });
    const lines = stdout.trim().split('\n');
    return Promise.resolve(lines.map((line): unknown => JSON.parse(line)));
  });
}

interface FullDisk extends Record<'failed' | 'then' | 'whileFull', Rejection> {
  readonly acknowledged: number;
  readonly kept: number;
  readonly next: unknown;
}

itMounted('reports a full disk and resumes once space is available', async () => {
  const script = 'head -c 1000000 /dev/zero > $dir/ballast; $child fill $dir/db';
  const [report] = (await onSmallDisk(script)) as [FullDisk];
  expect(report.failed.code).toBe('store-full');
  expect(report.failed.message).toMatch(/^no space is left on the disk for the database at .*db$/);
  expect(report.then.code).toBe('store-closed');
  expect(report.acknowledged).toBeGreaterThan(50);
  expect(report.kept).toBeGreaterThanOrEqual(report.acknowledged);
  expect(report.next).toEqual({ last: report.kept + 1 });
  expect(report.whileFull.code).toBe('store-full');
});

itMounted('reports a read-only disk, and opens there once it can be written', async () => {
  const script =
    '$child open $dir/db; mount -o remount,bind,ro $dir; $child open $dir/db; $child open $dir/new; ' +
    'mount -o remount,bind,rw $dir; $child open $dir/db';
  const [made, old, fresh, again] = await onSmallDisk(script);
  expect([made, again]).toEqual([{ last: 0 }, { last: 0 }]);
  for (const rejected of [old, fresh] as Rejection[]) {
    expect(rejected.code).toBe('store-failed');
    expect(rejected.message).toMatch(/^no permission to write the database at .*(db|new): .*read-only/i);
  }
});
