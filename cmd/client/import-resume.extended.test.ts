// Imports with lost responses and interrupted runs. Each line must be logged exactly once, in
// order.
import { createServer, request as httpRequest } from 'node:http';
import { type AddressInfo } from 'node:net';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { EVENT_BYTES_MAX } from '../../src/core/protocol/limits.ts';
import { digestOf } from '../../testutils/fakes/log-transport.ts';
import { skipBackoff } from '../../testutils/fakes/skip-backoff.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';

/** The fault applied to a request. A request whose response is lost still reaches the server. */
type Fault = 'passed' | 'response lost' | 'request lost' | 'too large';

/** Runs a proxy that applies these faults to successive appends, repeating the last one. */
async function withProxy<Result>(
  url: string,
  faults: readonly Fault[],
  work: (url: string) => Promise<Result>,
): Promise<Result> {
  let adds = 0;
  const proxy = createServer((incoming, outgoing) => {
    const isAdd = incoming.url?.startsWith('/events') === true;
    const fault = isAdd ? faults[Math.min(adds++, faults.length - 1)]! : 'passed';
    if (fault === 'request lost') return void incoming.socket.destroy();
    if (fault === 'too large') return void outgoing.writeHead(413).end();
    const { method, headers } = incoming;
    const passed = httpRequest(url + (incoming.url ?? ''), { method, headers }, (response) => {
      if (fault === 'response lost') {
        response.resume().on('end', () => incoming.socket.destroy());
        return;
      }
      outgoing.writeHead(response.statusCode ?? 500, response.headers);
      response.pipe(outgoing);
    });
    incoming.pipe(passed);
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  try {
    return await work(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  } finally {
    proxy.closeAllConnections();
    await new Promise((resolve) => proxy.close(resolve));
  }
}

const LINES = Array.from({ length: 16 }, (_, i) => `event ${i}`);

const RESUMED = { more: ['--resume'] };

function runImport(
  log: MemoryServer,
  endpoint: string,
  { more = [] as string[], key = API_KEY, chunk = '5', now = Date.now } = {},
) {
  const file = join(log.directory, 'events.txt');
  // Otherwise the client would find the node behind the proxy.
  const flags = ['--no-discover', '--chunk', chunk, '--timeout', '10', '-k', key, '--vkey', log.vkey];
  const args = [
    'import',
    file,
    '--progress-file',
    `${file}.qed-progress`,
    '--endpoint',
    endpoint,
    ...flags,
    ...more,
  ];
  return runQed(args, { now, network: skipBackoff(now) });
}

async function expectEachOnce({ url, vkey }: MemoryServer): Promise<void> {
  const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
  const digests: Uint8Array[] = [];
  for await (const { eventDigest } of client.list({ allTenants: true })) digests.push(eventDigest);
  expect(digests).toEqual(LINES.map((line) => digestOf(line)));
}

function writeLines({ directory }: MemoryServer): string {
  const file = join(directory, 'events.txt');
  writeFileSync(file, `${LINES.join('\n')}\n`);
  return `${file}.qed-progress`;
}

it('retries requests whose outcome is unknown', async () => {
  await withMemoryServer(async (log) => {
    const progress = writeLines(log);
    const faults: Fault[] = [
      'response lost',
      'request lost',
      'passed',
      'response lost',
      'response lost',
      'passed',
    ];
    const ran = await withProxy(log.url, faults, (url) => runImport(log, url));
    expect(ran).toMatchObject({ exitCode: 0 });
    expect(ran.out).toMatch(/Added 16 events: versions 0 to 15/);
    expect(existsSync(progress)).toBe(false);
    await expectEachOnce(log);
  });
});

it.each<[string, Fault[]]>([
  ['before anything', ['request lost']],
  ['with the first response lost', ['response lost']],
  ['in the middle, with a response lost', ['passed', 'passed', 'response lost', 'request lost']],
  ['at the last chunk', ['passed', 'passed', 'passed', 'response lost', 'request lost']],
])('resumes after an interruption: %s', async (_when, faults) => {
  await withMemoryServer(async (log) => {
    writeLines(log);
    const cut = await withProxy(log.url, faults, (url) => runImport(log, url));
    expect(cut.exitCode).toBe(2);
    expect((await runImport(log, log.url)).exitCode).toBe(64);
    const again = await withProxy(log.url, ['response lost'], (url) => runImport(log, url, RESUMED));
    expect(again.exitCode).toBe(2);
    expect((await runImport(log, log.url, RESUMED)).exitCode).toBe(0);
    await expectEachOnce(log);
  });
});

it('resumes with smaller chunks after a proxy has rejected one as too large', () =>
  withMemoryServer(async (log) => {
    const progress = writeLines(log);
    const run = (faults: Fault[], options: object) =>
      withProxy(log.url, faults, (url) => runImport(log, url, options));
    expect((await run(['passed', 'too large'], {})).err).toContain('too large');
    await run(['passed', 'too large'], { ...RESUMED, chunk: '2' });
    expect(JSON.parse(readFileSync(progress, 'utf8'))).toMatchObject({ events: 7 });
    // A chunk that may be logged keeps its size.
    await run(['response lost', 'too large'], RESUMED);
    await run(['too large'], RESUMED);
    expect((await runImport(log, log.url, { ...RESUMED, chunk: '2' })).exitCode).toBe(0);
    await expectEachOnce(log);
  }));

it('resumes when the last progress update was lost', async () => {
  await withMemoryServer(async (log) => {
    const progress = writeLines(log);
    await withProxy(log.url, ['passed', 'request lost'], (url) => runImport(log, url));
    const noted = readFileSync(progress, 'utf8');
    await withProxy(log.url, ['passed', 'passed', 'request lost'], (url) => runImport(log, url, RESUMED));
    // As after a power failure in which the last change of the file was lost.
    writeFileSync(progress, noted);
    expect((await runImport(log, log.url, RESUMED)).exitCode).toBe(0);
    await expectEachOnce(log);
  });
});

it('resumes with another API key without duplicates, but not for another tenant', () =>
  withMemoryServer(async (log) => {
    const body = JSON.stringify({ name: 'first', scopes: ['append', 'read'] });
    const headers = { 'api-key': API_KEY, 'content-type': 'application/json' };
    const created = await fetch(`${log.url}/keys`, { method: 'POST', headers, body });
    const { key } = (await created.json()) as { key: string };
    writeLines(log);
    await withProxy(log.url, ['response lost'], (url) => runImport(log, url, { key }));
    const moved = await runImport(log, log.url, { more: ['--resume', '--tenant', 'acme'] });
    expect(moved.err).toContain('another tenant');
    expect((await runImport(log, log.url, RESUMED)).out).toContain('Added 16 events: versions 1 to 16');
    expect((await runImport(log, log.url, RESUMED)).err).toContain('no interrupted run');
  }));

it.each<[string, (log: MemoryServer) => Promise<unknown>]>([
  ['lost', (log) => withProxy(log.url, ['request lost'], (url) => runImport(log, url))],
  ['rejected', (log) => runImport(log, log.url, { key: 'wrong' })],
])('does not take the events of an earlier run for those of a %s first request', (_how, interrupt) =>
  withMemoryServer(async (log) => {
    const progress = writeLines(log);
    await runImport(log, log.url, { more: ['--no-send-payloads'] });
    await interrupt(log);
    const saved = JSON.parse(readFileSync(progress, 'utf8')) as object;
    writeFileSync(progress, JSON.stringify({ ...saved, sentBy: 'another key' }));
    expect((await runImport(log, log.url, RESUMED)).err).toContain('--resend');
    const ran = await runImport(log, log.url, { more: ['--resume', '--resend'] });
    expect(ran.out).toContain('Added 16 events: versions 16 to 31');
  }),
);

it('does not resume against a different log', async () => {
  await withMemoryServer(async (log) => {
    const progress = writeLines(log);
    await withProxy(log.url, ['passed', 'request lost'], (url) => runImport(log, url));
    writeFileSync(
      progress,
      readFileSync(progress, 'utf8').replace(log.vkey, log.vkey.replace('example', 'another')),
    );
    const ran = await runImport(log, log.url, RESUMED);
    expect(ran.exitCode).toBe(64);
    expect(ran.err).toMatch(/different log/);
    for (const corrupt of ['', '{}', '{"format":"qed-import/v1"}']) {
      writeFileSync(progress, corrupt);
      expect((await runImport(log, log.url, RESUMED)).exitCode).toBe(2);
    }
  });
});

it('does not resume with another --send-payloads', () =>
  withMemoryServer(async (log) => {
    writeLines(log);
    await withProxy(log.url, ['request lost'], (url) =>
      runImport(log, url, { more: ['--no-send-payloads'] }),
    );
    const ran = await runImport(log, log.url, RESUMED);
    expect(ran).toMatchObject({ exitCode: 64 });
    expect(ran.err).toContain('used --no-send-payloads');
  }));

it.each([0, 2, 9])('does not resume if the log has lost added events, and has %i others', (others) =>
  withMemoryServer(async (log) => {
    const progress = writeLines(log);
    await withProxy(log.url, ['passed', 'request lost'], (url) => runImport(log, url));
    // Test servers have the same key and origin.
    await withMemoryServer(async (restored) => {
      writeFileSync(join(restored.directory, 'events.txt'), 'other\n'.repeat(others));
      await runImport(restored, restored.url);
      writeFileSync(writeLines(restored), readFileSync(progress));
      const ran = await runImport(restored, restored.url, RESUMED);
      expect(ran).toMatchObject({ exitCode: 64 });
      expect(ran.err).toContain('no longer has the history');
    });
  }),
);

it('does not resume if the unacknowledged lines are gone', () =>
  withMemoryServer(async (log) => {
    const progress = writeLines(log);
    await withProxy(log.url, ['request lost'], (url) => runImport(log, url));
    writeFileSync(join(log.directory, 'events.txt'), '');
    expect((await runImport(log, log.url, RESUMED)).err).toContain('the input has changed');
    expect(existsSync(progress)).toBe(true);
  }));

describe('if the log backdates events', () => {
  const LATER = { now: () => Date.now() + 3_600_000 };

  it('is incomplete', () =>
    withMemoryServer(async (log) => {
      writeLines(log);
      const ran = await runImport(log, log.url, LATER);
      expect(ran.exitCode).toBe(2);
      expect(ran.err).toContain('before its request');
    }));

  it('is still incomplete after an interruption', () =>
    withMemoryServer(async (log) => {
      const progress = writeLines(log);
      await withProxy(log.url, ['passed', 'request lost'], (url) => runImport(log, url, LATER));
      const saved = JSON.parse(readFileSync(progress, 'utf8')) as object;
      writeFileSync(progress, JSON.stringify({ ...saved, sentAt: Date.now() }));
      const ran = await runImport(log, log.url, RESUMED);
      expect(ran.exitCode).toBe(2);
      expect(ran.err).toMatch(/version 0 is logged, but is dated/);
      await expectEachOnce(log);
    }));
});

it('verifies the history if a resumed run has nothing left to add', () =>
  withMemoryServer(async (log) => {
    const progress = writeLines(log);
    await withProxy(log.url, ['passed', 'request lost'], (url) => runImport(log, url));
    const saved = JSON.parse(readFileSync(progress, 'utf8')) as object;
    writeFileSync(progress, JSON.stringify({ ...saved, pending: null }));
    writeFileSync(join(log.directory, 'events.txt'), LINES.slice(0, 5).join('\n'));
    const ran = await runImport(log, log.url, { more: ['--resume', '--verbose'] });
    expect(ran.exitCode).toBe(0);
    expect(ran.err).toMatch(/receipts for \d+ events of an earlier run\nVerify: OK/);
  }));

describe('after the idempotency key has expired', () => {
  async function interrupt(log: MemoryServer, progress: string, ...faults: Fault[]): Promise<void> {
    await withProxy(log.url, faults, (url) => runImport(log, url));
    // Another run identifier yields keys that the log does not have.
    const saved = JSON.parse(readFileSync(progress, 'utf8')) as object;
    writeFileSync(
      progress,
      JSON.stringify({ ...saved, run: '00'.repeat(16), sentAt: Date.now() - 3_600_000 }),
    );
  }

  it.each<[Fault[], number]>([
    // No receipt shows that the events that were found are not from an earlier run.
    [['response lost'], 2],
    [['request lost'], 0],
    [['passed', 'response lost'], 0],
    [['passed', 'request lost'], 0],
  ])('resumes without duplicates: %j', (faults, exitCode) =>
    withMemoryServer(async (log) => {
      await interrupt(log, writeLines(log), ...faults);
      expect(await runImport(log, log.url, RESUMED)).toMatchObject({
        exitCode,
        err: expect.not.stringContaining('qed:') as string,
      });
      await expectEachOnce(log);
    }),
  );

  it('does not take the digests of another writer for its events', () =>
    withMemoryServer(async (log) => {
      await interrupt(log, writeLines(log), 'request lost');
      const other = createClient({
        endpoints: [log.url],
        trust: log.vkey,
        apiKey: API_KEY,
        sendPayloads: false,
      });
      await other.addBulk(LINES.slice(0, 5));
      expect((await runImport(log, log.url, RESUMED)).err).toContain('--resend');
    }));

  it('requires --resend if the outcome cannot be proven', () =>
    withMemoryServer(async (log) => {
      const progress = writeLines(log);
      writeFileSync(join(log.directory, 'events.txt'), 'same\nsame\n');
      await createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY }).add('same');
      await interrupt(log, progress, 'response lost');
      expect((await runImport(log, log.url, RESUMED)).err).toContain('--resend');
      expect((await runImport(log, log.url, { more: ['--resume', '--resend'] })).exitCode).toBe(2);
    }));
});

it('resumes after a line that is too long was removed', () =>
  withMemoryServer(async (log) => {
    const lines = LINES.toSpliced(7, 0, 'x'.repeat(EVENT_BYTES_MAX + 1));
    writeFileSync(join(log.directory, 'events.txt'), lines.join('\n'));
    const failed = await runImport(log, log.url);
    writeLines(log);
    expect((await runImport(log, log.url, RESUMED)).exitCode).toBe(0);
    await expectEachOnce(log);
    expect(failed.err).toContain('record 8');
  }));
