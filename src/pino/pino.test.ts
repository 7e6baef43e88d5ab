// End-to-end tests of the pino transport that kill the logger and the server, then spool unit
// tests.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs, {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { devNull } from 'node:os';
import { join } from 'node:path';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { createClient } from '../client/index.ts';
import { nodeTransport } from '../client/transport-node.ts';
import { withProcesses, type Processes, type RunningProcess } from '../../testutils/e2e/harness/processes.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { freePort, withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';
import transport from './index.ts';
import { openSpool } from './spool.ts';

interface Log {
  readonly url: string;
  readonly start: () => Promise<RunningProcess>;
  /** The numbers of all lines in the log, in order. */
  readonly numbers: () => Promise<number[]>;
  /** The number of entries. */
  readonly size: () => Promise<number>;
}

async function logIn(directory: string, { start }: Processes): Promise<Log> {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const others = ['mgmt', 'metrics', 'raft'].map((name) => `--${name}-addr 127.0.0.1:0`).join(' ');
  const { transport: way } = nodeTransport();
  const client = createClient({ endpoints: [url], trust: 'none', transport: way });
  return {
    url,
    async start() {
      const node = start(
        `start --store-events -p ${directory}/log --http-addr 127.0.0.1:${port} ${others} --gossip-addr off`,
      );
      await node.waitForOutput(/vkey +(\S+)/);
      return node;
    },
    async numbers() {
      const found: number[] = [];
      for await (const { text } of client.list())
        if (text !== undefined) found.push((JSON.parse(text) as { number: number }).number);
      return found;
    },
    async size() {
      return (await client.snapshot()).snapshot.version + 1;
    },
  };
}

/** Empty if the directory does not exist yet. */
const filesIn = (directory: string) =>
  existsSync(directory)
    ? readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.ndjson'))
    : [];

/** A file exists before its first line is written, so counting files is not enough. */
const countLinesIn = (directory: string) =>
  filesIn(directory)
    .map((name) => readFileSync(join(directory, name), 'utf8'))
    .join('')
    .split('\n').length - 1;

const upTo = (count: number) => Array.from({ length: count }, (_, at) => at);

it('logs each line once and in order, though the log is killed while pino writes', async () => {
  await withProcesses(async (processes, directory) => {
    const log = await logIn(directory, processes);
    const spool = join(directory, 'spool');
    const node = await log.start();
    const options = JSON.stringify({ endpoints: [log.url], trust: 'none', directory: spool });
    const program = processes.start([options, '0'], { program: 'pino-child' });
    await until('lines are in the log', async () => (await log.size().catch(() => 0)) > 50);
    await node.kill('SIGKILL');
    // One batch is in flight, and new lines go to the next file.
    await until('lines accumulate', () => filesIn(spool).length > 1);
    await log.start();
    const size = await log.size();
    await until('lines are accepted again', async () => (await log.size()) > size + 50);
    const ending = program.kill('SIGTERM');
    const [count] = await program.waitForOutput(/there are (\d+) lines/);
    await ending;
    expect(program.exitCode()).toBe(0);
    expect(await log.numbers()).toEqual(upTo(Number(count)));
    expect(filesIn(spool)).toEqual([]);
  });
});

it('delivers the spool of a killed process before new lines', async () => {
  await withProcesses(async (processes, directory) => {
    const log = await logIn(directory, processes);
    const spool = join(directory, 'spool');
    const options = JSON.stringify({ endpoints: [log.url], trust: 'none', directory: spool });
    const first = processes.start([options, '0'], { program: 'pino-child' });
    await until('lines are spooled', () => countLinesIn(spool) > 0);
    await first.kill('SIGKILL');
    const spooled = countLinesIn(spool);
    await log.start();
    const second = processes.start([options, '1000000'], { program: 'pino-child' });
    await until('new lines are in the log', async () => (await log.size().catch(() => 0)) > spooled + 50);
    await second.kill('SIGTERM');
    const numbers = await log.numbers();
    expect(numbers.length).toBeGreaterThan(spooled);
    expect(numbers).toEqual([
      ...upTo(spooled),
      ...upTo(numbers.length - spooled).map((at) => at + 1_000_000),
    ]);
  });
});

it('reports the spool of other settings, and leaves its lines', () =>
  withProcesses(async ({ start }, directory) => {
    const run = (port: number) => {
      const options = { endpoints: [`http://127.0.0.1:${port}`], trust: 'none', directory };
      return start([JSON.stringify(options), '0'], { program: 'pino-child' });
    };
    const first = run(1);
    await until('lines are spooled', () => filesIn(directory).length > 0);
    await first.kill('SIGKILL');
    const [other] = await run(2).waitForOutput(/(\S+) has undelivered lines of another log/);
    expect(filesIn(other!)).not.toEqual([]);
  }));

it('warns when it omits a label', () =>
  withProcesses(async ({ start }, directory) => {
    const options = JSON.stringify({ endpoints: ['http://127.0.0.1:1'], trust: 'none', directory });
    const program = start([options, '0', 'qed:reserved'], { program: 'pino-child' });
    expect(await program.waitForOutput(/logged (without) some labels/)).toEqual(['without']);
  }));

it('keeps delivering if it cannot write a warning', () =>
  withTestServer(async ({ url, vkey, directory }) => {
    const options = { endpoints: [url], trust: vkey, apiKey: API_KEY };
    const args = [
      ...programArgs('pino-child'),
      JSON.stringify({ ...options, directory }),
      '0',
      'qed:reserved',
    ];
    const unwritable = openSync(devNull, 'r');
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', unwritable] });
    closeSync(unwritable);
    const exited = once(child, 'exit');
    const client = createClient(options);
    const isDelivered = () => client.event(50).then(Boolean, () => false);
    try {
      await until('lines are delivered', () => child.exitCode !== null || isDelivered());
      expect(child.exitCode).toBeNull();
    } finally {
      child.kill('SIGKILL');
      await exited;
    }
  }));

it('records the number of lines dropped while the spool was full', async () => {
  await withTestServer(
    async ({ url, vkey, directory }) => {
      const options = { endpoints: [url], trust: vkey, apiKey: API_KEY, directory, limitBytes: 200 };
      const stream = transport(options);
      // All of these are written before delivery can start.
      stream.write(
        upTo(50)
          .map((number) => `{"number":${number}}\n`)
          .join(''),
      );
      await until('the lines are sent', () => filesIn(directory).length === 0);
      stream.write('{"number":50}\n');
      await new Promise<void>((resolve) => stream.end(resolve));
      const texts: string[] = [];
      const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
      for await (const { text } of client.list()) texts.push(text!);
      const kept = texts.length - 2;
      expect(texts.slice(0, kept)).toEqual(upTo(kept).map((number) => `{"number":${number}}`));
      expect(texts[kept]).toContain(`${50 - kept} lines are missing here`);
      expect(texts[kept + 1]).toBe('{"number":50}');
    },
    { storeEvents: true },
  );
});

it('records the number of dropped lines at exit, although the spool is still full', () =>
  withTestServer(
    async ({ url, vkey, directory }) => {
      const options = { endpoints: [url], trust: vkey, apiKey: API_KEY };
      const stream = transport({ ...options, directory, limitBytes: 4, closeMs: 60_000 });
      await new Promise<void>((resolve) => stream.end('a\nb\nc\nd\ne\n', resolve));
      const texts: string[] = [];
      for await (const { text } of createClient(options).list()) texts.push(text!);
      expect(texts).toEqual(['a', 'b', expect.stringContaining('3 lines are missing here')]);
    },
    { storeEvents: true },
  ));

describe('spool files', () => {
  const open = (directory: string, bytesMax = 1_000_000) => {
    let id = 0;
    return openSpool({ directory, bytesMax, sendEvents: true, now: () => 1, newId: () => `${id++}` });
  };
  const ended = '00000000000000-00000000-4194304999-ab.ndjson';

  it('hold the lines in order, 5,000 in each', () => {
    return withTempDir((directory) => {
      const spool = open(directory);
      for (const number of upTo(12_000)) expect(spool.append(`${number}`)).toBeUndefined();
      const sizes: number[] = [];
      const lines: string[] = [];
      for (let batch = spool.next(); batch; batch = spool.next()) {
        expect(spool.next()).toEqual(batch);
        sizes.push(batch.lines.length);
        lines.push(...batch.lines);
        spool.remove(batch);
      }
      expect(sizes).toEqual([5_000, 5_000, 2_000]);
      expect(lines).toEqual(upTo(12_000).map(String));
      return Promise.resolve();
    });
  });

  it('have a size limit, and free capacity after delivery', () => {
    return withTempDir((directory) => {
      const spool = open(directory, 10);
      expect([spool.append('1234'), spool.append('5678')]).toEqual([undefined, undefined]);
      expect(spool.append('9')).toMatch(/has 10 undelivered bytes, .* the limit is 10/);
      spool.remove(spool.next()!);
      expect(spool.append('9')).toBeUndefined();
      return Promise.resolve();
    });
  });

  it('are recovered from an exited process, without a partial last line', () => {
    return withTempDir((directory) => {
      writeFileSync(join(directory, ended), 'a\nb\nc');
      writeFileSync(join(directory, ended.replace('4194304999', '1')), 'of a running process\n');
      writeFileSync(join(directory, 'notes.txt'), 'of somebody else\n');
      const spool = open(directory);
      spool.append('d');
      const left = spool.next()!;
      expect(left).toMatchObject({ lines: ['a', 'b'], time: 0 });
      spool.remove(left);
      expect(spool.next()).toMatchObject({ lines: ['d'], time: 1 });
      expect(readdirSync(directory).length).toBe(3);
      return Promise.resolve();
    });
  });

  it('complete a split that a crash interrupted', () =>
    withTempDir((directory) => {
      writeFileSync(join(directory, ended), 'a\nb\n');
      writeFileSync(join(directory, ended.replace('ab', 'ab0')), 'a\n');
      const spool = open(directory);
      const batches = [];
      for (let batch = spool.next(); batch; batch = spool.next()) {
        batches.push(batch.lines);
        spool.remove(batch);
      }
      expect(batches).toEqual([['a'], ['b']]);
      return Promise.resolve();
    }));

  it.each([true, false])('lose no line if a live process is taken for exited (deleted: %s)', (isDeleted) =>
    withTempDir((directory) => {
      const owner = open(directory);
      owner.append('a');
      // In another container, the same PID and an idle file look like a restart.
      utimesSync(join(directory, filesIn(directory)[0]!), 0, 0);
      const other = open(directory);
      const recovered = other.next()!;
      expect(recovered.lines).toEqual(['a']);
      if (isDeleted) other.remove(recovered);
      expect([owner.append('b'), owner.append('c')]).toEqual([undefined, undefined]);
      if (!isDeleted) expect(owner.next()).toEqual(recovered);
      other.remove(recovered);
      expect(owner.next()?.lines).toEqual(['b', 'c']);
      return Promise.resolve();
    }),
  );

  it('may disappear while the directory is listed', () =>
    withTempDir((directory) => {
      symlinkSync('deleted', join(directory, ended));
      expect(open(directory).next()).toBeUndefined();
      return Promise.resolve();
    }));

  it('are not read or sealed through a symbolic link', () =>
    withTempDir((directory) => {
      const target = join(directory, 'target');
      writeFileSync(target, 'secret\n', { mode: 0o600 });
      symlinkSync(target, join(directory, ended));
      expect(open(directory).next()).toBeUndefined();
      expect(statSync(target).mode & 0o777).toBe(0o600);
      return Promise.resolve();
    }));

  it('can be recovered by two processes concurrently', () => {
    return withTempDir((directory) => {
      writeFileSync(join(directory, ended), 'a\n');
      const [one, other] = [open(directory), open(directory)];
      one.remove(one.next()!);
      expect(other.next()).toBeUndefined();
      return Promise.resolve();
    });
  });
});

it('keeps its spool when the application changes its working directory', () =>
  withTempDir(async (directory) => {
    const rejecting = () => Promise.resolve(jsonResponse(401, { code: 'unauthorized', error: 'wrong key' }));
    const options = { endpoints: ['http://log.example'], trust: 'none', closeMs: 0, transport: rejecting };
    const before = process.cwd();
    try {
      process.chdir(directory);
      const stream = transport(options);
      mkdirSync('other');
      process.chdir('other');
      await new Promise((resolve) => stream.end('{"number":1}\n', () => resolve(undefined)));
    } finally {
      process.chdir(before);
    }
    expect(filesIn(join(directory, 'qed-pino'))).toHaveLength(1);
  }));

it('fsyncs undelivered lines when it closes', () =>
  withTempDir(async (directory) => {
    const rejecting = () => Promise.resolve(jsonResponse(401, { code: 'unauthorized', error: 'wrong key' }));
    const options = { endpoints: ['http://log.example'], trust: 'none', closeMs: 0, transport: rejecting };
    const stream = transport({ ...options, directory });
    const synced: number[] = [];
    const { fsyncSync } = fs;
    fs.fsyncSync = (file) => void synced.push(fs.fstatSync(file).ino);
    stream.write('{"number":1}\n');
    await new Promise((resolve) => stream.end('{"number":2}\n', () => resolve(undefined))).finally(
      () => (fs.fsyncSync = fsyncSync),
    );
    const spool = join(directory, readdirSync(directory)[0]!);
    expect(synced).toHaveLength(2);
    expect(synced).toEqual(
      filesIn(spool)
        .sort()
        .map((name) => statSync(join(spool, name)).ino),
    );
  }));
