// The pino transport deletes a line only after a receipt has proven it.
import { mkdirSync, readdirSync, renameSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { addRotate } from '../../cmd/rotate.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withTestServer, type TestServer } from '../../testutils/fixtures/test-server.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { httpTransport } from '../client/http-transport-node.ts';
import { createClient, type Transport } from '../client/index.ts';
import { formatPrivateKey } from '../crypto/keys.ts';
import { createLogSigner } from '../crypto/signer.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { rotationStore } from './rotation-store.ts';
import transport, { type PinoTransportOptions } from './index.ts';
import { subdirectoryOf } from './subdirectory.ts';

const LINE = '{"labels":["user:mallory"]}';
/** From an exited process, long ago. */
const ORPHAN = '00000000000000-00000000-4194304999-ab.ndjson';
const stored = { storeEvents: true };
let proxy: Transport | undefined;

afterEach(() => void (proxy = undefined));

const optionsOf = ({ url, vkey }: TestServer) => ({ endpoints: [url], trust: vkey, apiKey: API_KEY });

function spoolOf(log: TestServer): string {
  const path = join(log.directory, subdirectoryOf(optionsOf(log)));
  mkdirSync(path, { recursive: true });
  return path;
}

function run(log: TestServer, text: string, options: Partial<PinoTransportOptions> = {}): Promise<void> {
  return new Promise(
    (resolve) =>
      void transport({
        ...optionsOf(log),
        directory: log.directory,
        closeMs: 60_000,
        transport: proxy,
        ...options,
      }).end(text, resolve),
  );
}

async function textsOf(log: TestServer, tenant?: string): Promise<unknown[]> {
  const texts = [];
  for await (const { text } of createClient(optionsOf(log)).find([], { tenant, order: 'asc' }))
    texts.push(text);
  return texts;
}

/** `alter` returns the body to forward, or a status to respond with. */
function intercept(alter: (body: string) => string | number): void {
  proxy = (method, url, headers, sent, signal) => {
    if (!headers['idempotency-key']) return httpTransport(method, url, headers, sent, signal);
    const text = new TextDecoder().decode(sent);
    const body = alter(text);
    return typeof body === 'number'
      ? Promise.resolve({ status: body, headers: {}, bytes: new Uint8Array(0) })
      : httpTransport(method, url, headers, body === text ? sent : Buffer.from(body), signal);
  };
}

it.each([
  ['user:mallory', 0],
  ['user:nobody', 1],
])('deletes an old line only if it is logged with its label: %s', (label, left) =>
  withTestServer(async (log) => {
    intercept((body) => body.replace('["user:mallory"]', `["${label}"]`));
    writeFileSync(join(spoolOf(log), ORPHAN), `${LINE}\n`);
    await run(log, '');
    await run(log, '');
    expect(await textsOf(log)).toEqual([LINE]);
    expect(readdirSync(spoolOf(log))).toHaveLength(left);
  }, stored),
);

it('stops at a failed receipt, and resumes once the batch has a new name', () =>
  withTestServer(async (log) => {
    const path = join(spoolOf(log), ORPHAN);
    intercept((body) => body.replace('theft', 'gift'));
    writeFileSync(path, 'theft\n');
    await run(log, 'later\n');
    expect(await textsOf(log)).toEqual(['gift']);
    proxy = undefined;
    renameSync(path, path.replace(/ab\.ndjson$/, 'abf.ndjson'));
    await run(log, '');
    expect(await textsOf(log)).toContain('theft');
  }, stored));

it('keeps a line that the log did not store, unless only digests are to be sent', () =>
  withTestServer(
    async (log) => {
      writeFileSync(join(spoolOf(log), ORPHAN), 'a\n');
      await run(log, '');
      expect(readdirSync(spoolOf(log))).toHaveLength(1);
      await run(log, '', { sendEvents: false });
      expect([readdirSync(spoolOf(log)), await textsOf(log)]).toEqual([[], [undefined]]);
    },
    { storeEvents: false },
  ));

it('does not resend a batch whose receipt is signed by another key', () =>
  withTestServer(async (log) => {
    const { vkey: trust } = createLogSigner(log.vkey.split('+')[0]!, keyOfSeed(77));
    let requests = 0;
    // A second request would end the run too, so that the test fails instead of timing out.
    await new Promise<void>((resolve) => {
      intercept((body) => (++requests > 1 && resolve(), body));
      void run(log, 'a\n', { trust }).then(resolve);
    });
    expect(requests).toBe(1);
    expect(readdirSync(join(log.directory, subdirectoryOf({ ...optionsOf(log), trust })))).toHaveLength(1);
  }, stored));

it('keeps a line whose receipt is signed by a key that an earlier process saw retired', () =>
  withTestServer(
    (log) =>
      withTestServer(async (thief) => {
        await run(log, 'a\n');
        const key = formatPrivateKey(keyOfSeed(2));
        writeFileSync(join(dirname(log.logKeyPath), 'key-2.pem'), key, { mode: 0o600 });
        await runCommand(addRotate, ['rotate', '--stolen', '--mgmt-endpoint', log.url, '-k', API_KEY]);
        await run(log, 'b\n');
        const spooled = () => readdirSync(spoolOf(log)).filter((name) => name.endsWith('.ndjson'));
        expect(spooled()).toEqual([]);
        let requests = 0;
        intercept((body) => (++requests > 1 ? 401 : body));
        const { directory } = log;
        const options = { ...optionsOf(log), endpoints: [thief.url], directory, closeMs: 0 };
        const stream = transport({ ...options, transport: proxy });
        stream.write('c\n');
        await until('the line is retried or deleted', () => requests > 1 || spooled().length === 0);
        await new Promise((resolve) => stream.end(resolve));
        expect(spooled()).toHaveLength(1);
      }, stored),
    stored,
  ));

it('rejects a key that a concurrent process saw retired', () =>
  withTestServer(
    (log) =>
      withTestServer(async (thief) => {
        const headStore = () => rotationStore(join(spoolOf(log), 'rotations.json'));
        const running = createClient({ ...optionsOf(thief), headStore: headStore() });
        await running.add('before the rotation');
        const key = formatPrivateKey(keyOfSeed(2));
        writeFileSync(join(dirname(log.logKeyPath), 'key-2.pem'), key, { mode: 0o600 });
        await run(log, 'a\n');
        await runCommand(addRotate, ['rotate', '--stolen', '--mgmt-endpoint', log.url, '-k', API_KEY]);
        await run(log, 'b\n');
        await expect(running.add('after it')).rejects.toThrow('cannot verify');
      }, stored),
    stored,
  ));

it('recovers a lost receipt with the persisted key, and logs an identical line again', () =>
  withTestServer(async (log) => {
    await createClient(optionsOf(log)).addBulk(['a', 'b'], { idempotencyKey: `qed/pino/${ORPHAN}` });
    writeFileSync(join(spoolOf(log), ORPHAN), 'a\nb\n');
    await run(log, 'b\n');
    expect(await textsOf(log)).toEqual(['a', 'b', 'b']);
  }, stored));

it('retries 429 and 503, and does not resend a misdated line', () =>
  withTestServer(
    async (log) => {
      const statuses = [429, 503];
      intercept((body) => statuses.shift() ?? body);
      await run(log, 'a\n');
      expect([statuses, await textsOf(log), readdirSync(spoolOf(log))]).toEqual([[], ['a'], []]);
    },
    { ...stored, now: () => Date.now() - 3_600_000 },
  ));

it('quarantines a rejected line, and delivers the others in order', () =>
  withTestServer(async (log) => {
    intercept((body) => (body.includes('poison') ? 413 : body));
    await run(log, 'a\npoison\nb\nc\n');
    expect(await textsOf(log)).toEqual(['a', expect.stringContaining('was rejected'), 'b', 'c']);
    expect(readdirSync(spoolOf(log))).toEqual([expect.stringMatching(/\.rejected$/)]);
  }, stored));

it.each([true, false])('keeps sendEvents: %s for spooled lines when the option changes', (sendEvents) =>
  withTestServer(async (log) => {
    intercept(() => 401);
    await run(log, 'a\nb\n', { sendEvents, closeMs: 0 });
    // As if an earlier process with this PID had written them.
    for (const name of readdirSync(spoolOf(log))) utimesSync(join(spoolOf(log), name), 0, 0);
    // The halves of a rejected batch keep the setting too.
    const statuses = [413];
    intercept((body) => statuses.shift() ?? body);
    await run(log, 'c\n', { sendEvents: !sendEvents });
    expect(await textsOf(log)).toEqual(sendEvents ? ['a', 'b', undefined] : [undefined, undefined, 'c']);
    expect(await createClient(optionsOf(log)).membership('b')).toMatchObject({ exists: true });
  }, stored),
);

it('takes the tenant from its option or a field, and never moves a line to another tenant', () =>
  withTestServer(async (log) => {
    writeFileSync(join(spoolOf(log), ORPHAN), 'of the default tenant\n');
    await run(log, 'fixed\n', { tenant: 'acme' });
    await run(log, '{"org":"acme"}\n{"org":7}\n{}\n{"org":["acme"]}\n', { tenant: { field: 'org' } });
    expect(await textsOf(log, 'acme')).toEqual(['fixed', '{"org":"acme"}']);
    expect(await textsOf(log, '7')).toEqual(['{"org":7}']);
    expect(await textsOf(log)).toEqual(['{}', expect.stringContaining('was rejected')]);
  }, stored));

it.each([{}, { trust: 'none' }])('never sends a line to another log that shares the directory: %j', (trust) =>
  withTestServer(
    (one) =>
      withTestServer(
        async (other) => {
          const { directory } = one;
          intercept(() => 401);
          await run(one, 'a\n', { ...trust, closeMs: 0 });
          for (const name of readdirSync(directory, { recursive: true, encoding: 'utf8' }))
            utimesSync(join(directory, name), 0, 0);
          proxy = undefined;
          await run(other, 'b\n', { ...trust, directory });
          await run(one, '', trust);
          expect([await textsOf(one), await textsOf(other)]).toEqual([['a'], ['b']]);
        },
        { ...stored, origin: 'example.org/other' },
      ),
    stored,
  ),
);

it('rejects a line whose tenant field cannot be read', () =>
  withTestServer(async (log) => {
    await run(log, '{,"org":"acme"}\n', { tenant: { field: 'org' } });
    expect(await textsOf(log)).toEqual([expect.stringContaining('was rejected')]);
  }, stored));

// pino writes the fields of a child logger, and then those of the call, without merging them.
it('rejects a line with two tenants, and combines repeated labels', () =>
  withTestServer(async (log) => {
    const line = '{"org":"acme","labels":["a"],"in":{"org":"globex"}, "org" : "acme","labels":["b"]}';
    await run(log, `{"org":"acme","\\u006frg":"globex"}\n${line}\n`, { tenant: { field: 'org' } });
    expect(await textsOf(log, 'globex')).toEqual([]);
    expect(await textsOf(log)).toEqual([expect.stringContaining('was rejected')]);
    const found = [];
    for await (const event of createClient(optionsOf(log)).find([], { tenant: 'acme' })) found.push(event);
    expect(found).toMatchObject([{ text: line, labels: expect.arrayContaining(['a', 'b']) as unknown }]);
  }, stored));

it.each([{ limitBytes: null }, { limitBytes: NaN }, { closeMs: '5s' }])('rejects %p', (invalid) =>
  withTempDir((directory) => {
    const options = { endpoints: ['http://127.0.0.1:1'], trust: 'none', directory, ...(invalid as object) };
    expect(() => transport(options)).toThrow('must be a non-negative number');
    return Promise.resolve();
  }),
);

it.each([{ name: 'acme' }, { field: undefined }, { field: '' }, 7, null])('rejects the tenant %j', (tenant) =>
  withTempDir((directory) => {
    const options = { endpoints: ['http://127.0.0.1:1'], trust: 'none', directory, tenant: tenant as never };
    expect(() => transport(options)).toThrow('"tenant" must be a name or { field }');
    return Promise.resolve();
  }),
);
