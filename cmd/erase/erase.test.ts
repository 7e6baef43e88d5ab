import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { readableText } from '../../testutils/reference/compact.ts';
import { QedError } from '../../src/base/errors.ts';
import { fieldOf, fieldsOf } from '../../src/base/json.ts';
import { type Client } from '../../src/client/client.ts';
import { type TransportResponse } from '../../src/client/transport/transport.ts';
import { countVersions, eraseLabel, splitErasures } from './erase-label.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';
import { addClient } from '../client/client.ts';
import { addErase } from './erase.ts';

const HOUR = 3_600_000;
const label = 'actor:alice';

async function setUp(api: TestApi, directory: string, clock: { lagMs: number }) {
  const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
  const key = await createBoundKey(api, 'acme', ['erase', 'read']);
  const client = clientOf(api, { apiKey: 'admin' });
  const file = join(directory, 'proof.json');
  const trust = `--vkey ${api.node.identity.signer.vkey}`;
  return {
    api,
    client,
    clock,
    file,
    add: async (text: string, tenant = 'acme', labels = [label]) =>
      (await client.add(text, { tenant, labels })).version,
    erase: (flags = `--label ${label}`, apiKey = key, endpoint = url) =>
      runCommand(
        addErase,
        `erase -e ${endpoint} -k ${apiKey} ${trust} --reason r --save ${file} ${flags}`.split(' '),
      ),
    verify: async (request = ` --label ${label}`) => {
      const { exitCode, out } = await runCommand(
        addClient,
        `client verify ${file} ${trust}${request} -k ${key} --json`.split(' '),
      );
      expect(exitCode).toBe(0);
      return (JSON.parse(out) as { events: { payload: string }[] }).events.map(({ payload }) => payload);
    },
  };
}

function withLog(work: (setup: Awaited<ReturnType<typeof setUp>>) => Promise<void>): Promise<void> {
  const clock = { lagMs: 2 * HOUR };
  return withApi({ now: () => Date.now() - clock.lagMs, api: { access: administrators('admin') } }, (api) =>
    withTempDir(async (directory) => work(await setUp(api, directory, clock))),
  );
}

it('erases one label of one tenant, saves a proof, and logs nothing in a dry or repeated run', () =>
  withLog(async ({ api: { node }, add, erase, verify, file, clock }) => {
    clock.lagMs = 0;
    const versions = [await add('a'), await add('a', 'globex'), await add('b', 'acme', []), await add('c')];
    const last = versions[3]!;
    const dry = await erase(`--label ${label} --dry-run`);
    expect(dry.out).toContain('Would erase 2 payloads');
    expect([dry.exitCode, node.reader.version, existsSync(file)]).toEqual([0, last, false]);
    for (const count of [2, 0]) {
      const { exitCode, out } = await erase();
      expect(out).toContain(`Erased ${count} payloads`);
      expect([exitCode, node.reader.version, await verify()]).toEqual([0, last + 1, ['erased', 'erased']]);
    }
    expect(versions.map(node.reader.erasedBy)).toEqual([last + 1, undefined, undefined, last + 1]);
    expect(await erase(`--label ${label}`, 'admin')).toMatchObject({ exitCode: 2 });
    expect(await erase(`--label ${label} --tenant globex`, 'admin')).toMatchObject({ exitCode: 0 });
    for (const flags of ['--version 0 --dry-run', '--version 0 --label a', '--label qed:erasure'])
      expect(await erase(flags)).toMatchObject({ exitCode: 64 });
  }));

it('respects an inherited hold and minimum age, resumes, and saves no remaining payload', () =>
  withLog(async ({ api, add, erase, verify, file, clock }) => {
    await postAs(api, 'admin', '/retention', { minimumAgeMs: HOUR, hold: true });
    await add('old');
    const held = await erase();
    expect(held.out).toContain('not erased: legal hold');
    expect(held.out).toContain('no proof was saved');
    expect([held.exitCode, existsSync(file)]).toEqual([2, false]);
    await postAs(api, 'admin', '/retention', { hold: false });
    // By the log's clock, the event is still too young.
    expect((await erase()).out).toMatch(/not erased: .*has not reached the minimum age/);
    clock.lagMs = 0;
    const young = await add('too young');
    const { exitCode, out } = await erase();
    expect(out).toContain(`(versions ${young}) not erased: minimum age`);
    expect([exitCode, await verify('')]).toEqual([2, ['erased']]);
    expect(readableText(readFileSync(file, 'utf8'))).not.toContain('too young');
  }));

it('prints one JSON document and exits with 2 if the proof cannot be written', () =>
  withLog(async ({ add, erase, file }) => {
    await add('a');
    mkdirSync(file);
    const { exitCode, out, err } = await erase(`--label ${label} --json`);
    expect([exitCode, JSON.parse(out)]).toMatchObject([
      2,
      { complete: false, proof: null, verdict: { status: 'incomplete' } },
    ]);
    expect(err).toContain('the proof could not be saved');
  }));

it('reports the unindexed events that it erases', () =>
  withLog(async ({ api, add, erase, clock }) => {
    clock.lagMs = 0;
    await postAs(api, 'admin', '/rules', { rules: [{ name: 'actor', pointer: '/*', type: 'value' }] });
    const others = Array.from({ length: 20 }, (_, at) => at);
    const version = await add(JSON.stringify(['alice', ...others]), 'acme', []);
    await add(JSON.stringify(others), 'acme', []);
    await add('alice', 'acme', []);
    const { out, exitCode } = await erase();
    expect(out).toContain(`Erased 1 payload (versions ${version}) of 1 event`);
    expect(out).toContain('Verified: the log serves no payload');
    // The event is not in the label's chain, so there is no proof for --save.
    expect([exitCode, out]).toEqual([2, expect.stringContaining('no proof was saved')]);
    const labelled = await add('labelled');
    expect(JSON.parse((await erase(`--label ${label} --json`)).out)).toMatchObject({
      complete: true,
      erased: [[labelled, labelled]],
      verdict: { status: 'verified' },
    });
  }));

it('stays incomplete after erasing an unindexed event if an event precedes the rule', () =>
  withLog(async ({ api, add, erase }) => {
    await add('["alice"]', 'acme', []);
    await postAs(api, 'admin', '/rules', { rules: [{ name: 'actor', pointer: '/*', type: 'value' }] });
    await add(JSON.stringify(['alice', ...Array.from({ length: 20 }, (_, at) => at)]), 'acme', []);
    const { out, exitCode } = await erase();
    expect([exitCode, out]).toEqual([2, expect.stringContaining('logged before the rule')]);
  }));

it('does not report an unindexed event as erased if its payload is only withheld', () =>
  withLog(async ({ api, add }) => {
    await postAs(api, 'admin', '/rules', { rules: [{ name: 'actor', pointer: '/*', type: 'value' }] });
    const event = JSON.stringify(['alice', ...Array.from({ length: 20 }, (_, at) => at)]);
    const version = await add(event, 'acme', []);
    const inject = injectTransport(api.app);
    let isWithheld = false;
    const withhold = (_: string, value: unknown): unknown =>
      isWithheld && fieldOf(value, 'event') === event
        ? { ...fieldsOf(value), event: undefined, labels: undefined, tenant: undefined }
        : value;
    const client = clientOf(api, {
      apiKey: 'admin',
      async transport(...request) {
        const response = await inject(...request);
        const json: unknown = JSON.parse(readableText(Buffer.from(response.bytes).toString()));
        return { ...response, bytes: Buffer.from(JSON.stringify(json, withhold)) };
      },
    });
    function erase() {
      isWithheld = true;
      return Promise.resolve({ archived: true });
    }
    expect(
      await eraseLabel({ client, tenant: 'acme', label, now: Date.now(), isDryRun: false, erase }),
    ).toMatchObject({
      complete: false,
      events: 1,
      erased: [],
      remaining: [{ cause: 'the log has not proven the erasure', ranges: [[version, version]] }],
    });
  }));

it('erases expired payloads', () =>
  withLog(async ({ api, add, erase, verify, clock }) => {
    await postAs(api, 'admin', '/retention', { lifetimeMs: HOUR });
    await add('expired');
    clock.lagMs = 0;
    expect([(await erase()).exitCode, await verify()]).toEqual([0, ['erased']]);
  }));

it('is incomplete if the log only claims an erasure, an event arrives, or the archive lags', () =>
  withLog(async ({ api, client, add }) => {
    await add('a');
    const options = { client, tenant: 'acme', label, now: Date.now(), isDryRun: false };
    expect(
      await eraseLabel({ ...options, erase: () => add('b').then(() => ({ archived: true })) }),
    ).toMatchObject({
      complete: false,
      verdict: { status: 'incomplete' },
      erased: [],
      remaining: [{ cause: 'the log has not proven the erasure' }, { cause: 'appended during this run' }],
      proof: undefined,
    });
    await expect(
      eraseLabel({ ...options, erase: () => Promise.reject(new QedError('forbidden', 'denied')) }),
    ).rejects.toThrow('denied');
    const erase = (ranges: unknown) =>
      postAs(api, 'admin', '/erasures', { ranges, reason: 'r', tenant: 'acme' }).then(() => ({
        archived: false,
      }));
    expect(await eraseLabel({ ...options, erase })).toMatchObject({ complete: false, remaining: [] });
  }));

it('rejects a final query that is older than the erasure that it confirmed', () =>
  withLog(async ({ api, add, erase }) => {
    await add('a');
    const inject = injectTransport(api.app);
    const recorded = new Map<string, TransportResponse>();
    // Replays the first response to the label query, and forwards everything else.
    const replay: RequestListener = (request, response) =>
      void buffer(request).then(async (body) => {
        const { method = '', url = '', headers } = request;
        const query = String(body).includes(label) ? url : undefined;
        const forwarded = headers as Record<string, string>;
        const reply =
          (query && recorded.get(query)) ||
          (await inject(method, `http://node${url}`, forwarded, body, new AbortController().signal));
        if (query) recorded.set(query, reply);
        response.writeHead(reply.status, reply.headers).end(reply.bytes);
      });
    const proxy = createServer(replay).listen(0, '127.0.0.1');
    try {
      await once(proxy, 'listening');
      const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
      const { exitCode, err } = await erase(`--label ${label}`, undefined, url);
      expect([exitCode, err]).toEqual([1, expect.stringContaining('head-rollback')]);
    } finally {
      proxy.close();
    }
  }));

it('proves the snapshot of its verdict if an event arrives before the query for the proof', () =>
  withLog(async ({ api, add }) => {
    await postAs(api, 'admin', '/rules', { rules: [{ name: 'actor', pointer: '/*', type: 'value' }] });
    await add('["alice"]', 'acme', []);
    await add(JSON.stringify(['alice', ...Array.from({ length: 20 }, (_, at) => at)]), 'acme', []);
    let late: Promise<number> | undefined;
    const find: Client['find'] = (query, options) => {
      if (options?.keepProof === true) late = add('["alice", "late"]', 'acme', []);
      return reader.find(query, options);
    };
    const inject = injectTransport(api.app);
    const reader = clientOf(api, {
      apiKey: 'admin',
      transport: (...request) => Promise.resolve(late).then(() => inject(...request)),
    });
    const { complete, proof } = await eraseLabel({
      client: { ...reader, find },
      tenant: 'acme',
      label,
      now: Date.now(),
      isDryRun: false,
      erase: (ranges) =>
        postAs(api, 'admin', '/erasures', { ranges, reason: 'r', tenant: 'acme' }).then(() => ({
          archived: null,
        })),
    });
    expect([complete, proof?.to]).toEqual([true, (await late)! - 1]);
  }));

it('splits versions by both limits of an erasure', () => {
  const split = (length: number, step: number) => splitErasures(Array.from({ length }, (_, at) => at * step));
  expect(split(10_002, 1)).toEqual([[[0, 9_999]], [[10_000, 10_001]]]);
  expect(split(2_001, 2).map(countVersions)).toEqual([1_000, 1_000, 1]);
});
