// Coalesced appends against an in-memory node, behind a proxy that loses or alters responses.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { digestOf, jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { postAs } from '../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { type QedError } from '../../base/errors.ts';
import { sleep } from '../../base/sleep.ts';
import { decodeJson, encodeHex } from '../../crypto/encoding.ts';
import { singleKey } from '../../http/auth.ts';
import { COALESCED_BYTES_MAX } from './coalesce.ts';
import {
  createClient,
  formatBoundCredential,
  type Added,
  type ClientOptions,
  type TransportResponse,
} from '../index-node.ts';
import { verifySaved } from '../../../testutils/fixtures/saved-proof.ts';

const MULTI = '/events/multi';
let api: TestApi;
let paths: string[];

async function open(tenantRateMax?: number): Promise<void> {
  paths = [];
  const access = () => ({ keys: [singleKey('key')], readsNeedKey: true });
  api = await openTestApi({ storeEvents: true, now: Date.now, tenantRateMax, api: { access } });
}
beforeEach(() => open());
afterEach(() => api.close());

type Proxy = (forward: () => Promise<TransportResponse>, path: string) => Promise<TransportResponse>;

const trust = () => ({ log: api.node.identity.signer.verifier });
const size = () => (api.node.reader.version ?? -1) + 1;

function clientOf(proxy: Proxy = (forward) => forward(), options: Partial<ClientOptions> = {}) {
  return createClient({
    endpoints: ['http://a.example'],
    discover: false,
    trust: trust(),
    apiKey: 'key',
    transport(method, url, ...rest) {
      const { pathname } = new URL(url);
      paths.push(pathname);
      return proxy(() => injectTransport(api.app)(method, url, ...rest), pathname);
    },
    ...options,
  });
}

async function outcomes(calls: readonly Promise<Added>[]): Promise<string[]> {
  return (await Promise.allSettled(calls)).map((one) =>
    one.status === 'fulfilled' ? one.value.verdict.status : (one.reason as QedError).code,
  );
}

interface MultiJson {
  results: { version: number; receipt: { seed: string }; snapshot: number }[];
  snapshots: { signedSnapshot: { checkpoint: string } }[];
}

function altering(change: (json: never) => unknown): Proxy {
  return async (forward) => {
    const json = decodeJson((await forward()).bytes);
    change(json as never);
    return jsonResponse(200, json);
  };
}

it('sends concurrent calls in one request, and each proof covers only its own call', async () => {
  const client = clientOf();
  await client.add('creates the tenant secret', { tenant: 'first' });
  paths = [];
  const names = ['alice', 'bobby', 'carol'];
  const added = await Promise.all(
    names.map((name) => client.add(`${name} pays`, { labels: [`user:${name}`], tenant: `${name}-org` })),
  );
  expect(paths).toEqual([MULTI]);
  const proofs = await Promise.all(added.map((one) => one.save()));
  for (const [i, name] of names.entries()) {
    const expected = { eventDigest: digestOf(`${name} pays`), tenant: `${name}-org` };
    const { version } = added[i]!;
    expect(verifySaved(proofs[i]!, expected, trust())).toMatchObject({ from: version, to: version });
    const secrets = [
      name,
      encodeHex(expected.eventDigest),
      encodeHex((await client.tenantKey(expected.tenant)).key),
      /"header":"[^"]+"/.exec(proofs[i]!)![0],
    ];
    for (const [j, proof] of proofs.entries())
      for (const secret of secrets) expect(proof.includes(secret)).toBe(i === j);
  }
});

it('logs binary, empty and large events and digests as sent', async () => {
  const client = clientOf();
  const events = [Uint8Array.of(0xff, 0), '', 'é', 'x'.repeat(COALESCED_BYTES_MAX + 1)];
  const calls = events.map((event) => client.add(event));
  await client.addDigests([digestOf('secret')]);
  expect(await outcomes(calls)).toEqual(events.map(() => 'verified'));
  expect(paths.filter((path) => path.startsWith('/events')).toSorted()).toEqual(['/events', MULTI]);
});

it('splits many calls into bounded requests, and can be disabled', async () => {
  const client = clientOf();
  await Promise.all(Array.from({ length: 70 }, (_, i) => client.add(`event ${i}`)));
  expect([size(), paths.filter((path) => path === MULTI).length]).toEqual([70, 3]);
  paths = [];
  const plain = clientOf(undefined, { coalesce: false });
  await Promise.all([plain.add('a'), plain.add('b')]);
  expect(paths).not.toContain(MULTI);
});

it('logs each event once when responses are lost and retries are regrouped', async () => {
  let losses = 3;
  const client = clientOf(async (forward) => {
    const response = await forward();
    if (losses-- > 0) throw new Error('connection reset');
    return response;
  });
  const added = await Promise.all(Array.from({ length: 8 }, () => client.add('same')));
  expect(added.map(({ version }) => version)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  expect(size()).toBe(8);
});

it("gives a caller's key the same meaning alone and coalesced", async () => {
  const client = clientOf();
  const add = (event: string, idempotencyKey: string) => client.add(event, { idempotencyKey });
  await add('a', 'café/1');
  const calls = [add('a', 'café/1'), add('other', 'café/1'), add('b', '2'), add('b', '2')];
  expect(await outcomes(calls)).toEqual(['verified', 'key-reused', 'verified', 'verified']);
  expect([(await calls[0]!).version, (await add('b', '2')).version, size()]).toEqual([0, 1, 2]);
});

it('fails only the invalid or forbidden calls', async () => {
  const body = { name: 'acme', tenant: 'acme', scopes: ['append'] };
  const { key } = (await postAs(api, 'key', '/keys', body)).json<{ key: string }>();
  const client = clientOf(undefined, {
    apiKey: formatBoundCredential(key, await clientOf().tenantKey('acme')),
  });
  paths = [];
  const calls = [
    client.add('a'),
    client.add('b', { tenant: 'globex' }),
    client.add('c', { labels: [''] }),
    client.add('d', { idempotencyKey: new Uint8Array(16) }),
    client.add('e'),
  ];
  expect(await outcomes(calls)).toEqual(['verified', 'forbidden', 'bad-request', 'bad-request', 'verified']);
  expect(paths).toEqual([MULTI]);
});

it('fails only the rate-limited call, and passes on its delay', async () => {
  await api.close();
  await open(1);
  const client = clientOf();
  await client.addBulk(Array.from({ length: 100 }, String), { tenant: 'noisy' });
  paths = [];
  const calls = ['noisy', 'quiet'].map((tenant) => client.add('a', { tenant }));
  expect(await outcomes(calls)).toEqual(['rate-limited', 'verified']);
  expect(paths).toEqual([MULTI]);
});

it('lets one call time out while another still waits for the shared response', async () => {
  const timers: (() => void)[] = [];
  const [stalled, clock] = [new AbortController(), { skewMs: 0 }];
  const client = clientOf(
    async (forward) => {
      const response = await forward();
      await sleep(60_000, stalled.signal);
      return response;
    },
    {
      now: () => Date.now() + clock.skewMs,
      deadlineMs: 1_000,
      sleep: () => new Promise((wake) => timers.push(wake)),
    },
  );
  const [first, second] = [client.add('a'), client.add('b')];
  await until('both are logged', () => size() === 2);
  clock.skewMs = 1_000;
  timers[0]!();
  expect(await outcomes([first])).toEqual(['outcome-unknown']);
  stalled.abort();
  expect([await outcomes([second]), paths]).toEqual([['verified'], [MULTI]]);
});

it.each([403, 404, 413])('sends the calls separately if a proxy returns %i', async (status) => {
  const client = clientOf((forward, path) =>
    path === MULTI ? Promise.resolve(jsonResponse(status, '')) : forward(),
  );
  for (const _ of [1, 2])
    expect(await outcomes([client.add('a'), client.add('b')])).toEqual(['verified', 'verified']);
  expect([size(), paths.filter((path) => path === MULTI).length]).toEqual([4, status === 404 ? 1 : 2]);
});

const [MISMATCH, UNKNOWN] = ['receipt-mismatch', 'outcome-unknown'];
it.each<[string, (json: MultiJson) => unknown, string[]]>([
  [
    'swaps two receipts',
    ({ results }) => results.unshift(...results.splice(1, 1)),
    [MISMATCH, MISMATCH, 'verified'],
  ],
  ['reuses a receipt', ({ results }) => (results[1] = results[0]!), ['verified', MISMATCH, 'verified']],
  ['omits a result', ({ results }) => results.pop(), [UNKNOWN, UNKNOWN, UNKNOWN]],
  [
    'names a missing snapshot',
    ({ results }) => (results[2]!.snapshot = 9),
    ['verified', 'verified', 'proof-malformed'],
  ],
  [
    'alters the checkpoint',
    ({ snapshots: [first] }) =>
      (first!.signedSnapshot.checkpoint = first!.signedSnapshot.checkpoint.replace('\n3\n', '\n4\n')),
    Array.from({ length: 3 }, () => 'signature-invalid'),
  ],
])('detects a proxy that %s, even for identical events', async (_name, change, expected) => {
  const client = clientOf(altering(change));
  expect(await outcomes([1, 2, 3].map(() => client.add('same')))).toEqual(expected);
});

describe('with another writer', () => {
  const appendOther = () => postAs(api, 'key', '/events/bulk', { events: ['x', 'y', 'z'] });

  it('needs one request per append', async () => {
    const client = clientOf();
    for (const append of [
      () => client.add('a'),
      () => client.add('b'),
      () => client.add('c', { labels: ['l'] }),
      () => Promise.all([client.add('d'), client.add('e')]),
    ]) {
      await append();
      await appendOther();
    }
    expect(paths).toEqual(['/events', '/events', '/events/bulk', MULTI]);
  });

  it.each<[string, (json: { incremental?: { hashes: string[] } }) => unknown, string, number]>([
    [
      'rejects a forged',
      ({ incremental }) => incremental?.hashes.fill('0'.repeat(64)),
      'consistency-mismatch',
      2,
    ],
    ['fetches an omitted', (json) => delete json.incremental, 'verified', 3],
  ])('%s consistency proof', async (_name, change, outcome, requests) => {
    const client = clientOf(altering(change));
    await client.add('a');
    await appendOther();
    expect([await outcomes([client.add('b')]), paths.length]).toEqual([[outcome], requests]);
  });
});

it('finds the events since a time in one request', async () => {
  const client = clientOf();
  await client.addBulk(['a', 'b'], { labels: [['user:a'], ['user:b']] });
  await client.add('c', { labels: ['user:a'] });
  paths = [];
  const texts = [];
  for await (const { text } of client.find('user:a', { since: new Date(Date.now() - 60_000) }))
    texts.push(text);
  expect([texts, paths]).toEqual([['c', 'a'], ['/proofs/label']]);
});

it.each([
  ['no requests', { requests: [] }, {}],
  ['too many requests', { requests: Array.from({ length: 257 }, () => ({})) }, {}],
  ['a key for the whole body', { requests: [{}] }, { 'idempotency-key': 'k' }],
  ['a malformed version', { requests: [{}] }, { 'qed-verified-version': '-1' }],
])('the route rejects %s', async (_name, body, headers) => {
  expect((await postAs(api, 'key', MULTI, body, headers)).statusCode).toBe(400);
});
