// Receipts, compound queries, tenants and payload accounting against an in-memory node.
import { editPages, readableText } from '../../testutils/reference/compact.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { decodeUtf8, encodeHex, encodeUtf8 } from '../crypto/encoding.ts';
import { eraseEvents } from '../features/erasure/service.ts';
import { setRetention } from '../features/retention/service.ts';
import { singleKey } from '../http/auth.ts';
import { createClient, type Client, type ClientOptions } from './client.ts';
import { verifyFile, type FileRequest } from './verify-file.ts';
import { verifySaved } from '../../testutils/fixtures/saved-proof.ts';

const START = 1_790_000_000_000;
const DAY_MS = 86_400_000;
let api: TestApi;
let requests: string[];

beforeEach(async () => {
  requests = [];
  api = await openTestApi({
    storeEvents: true,
    now: () => START,
    api: { access: () => ({ keys: [singleKey('key')], readsNeedKey: true }) },
  });
});
afterEach(() => api.close());

type Edit = (text: string) => string;
const trust = () => ({ log: api.node.identity.signer.verifier });
const edited = (bytes: Uint8Array, edit?: Edit) =>
  edit ? encodeUtf8(editPages(decodeUtf8(bytes)!, edit)) : bytes;

function clientOf(
  options: Partial<ClientOptions> = {},
  proxy: { request?: Edit; response?: Edit } = {},
): Client {
  return createClient({
    endpoints: ['http://node0.example'],
    discover: false,
    trust: trust(),
    allowIncomplete: true,
    primitives: NATIVE,
    apiKey: 'key',
    now: () => START,
    async transport(method, url, headers, body, signal) {
      requests.push(new URL(url).pathname);
      const response = await injectTransport(api.app)(
        method,
        url,
        headers,
        body && edited(body, proxy.request),
        signal,
      );
      return { ...response, bytes: edited(response.bytes, proxy.response) };
    },
    ...options,
  });
}

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = [];
  for await (const item of items) all.push(item);
  return all;
}

describe('a receipt', () => {
  const labels = ['a'];

  it('takes one request, also to extend the verified head', async () => {
    const client = clientOf({ writer: 'local:default' });
    for (let i = 1; i <= 4; i++)
      expect(
        (await client.addBulk(new Array<string>(i).fill('x'), { idempotencyKey: `order ${i}` })).verified,
      ).toBe(true);
    expect(requests).toHaveLength(4);
    await expect(clientOf({ writer: 'other' }).add('x')).rejects.toMatchObject({ kind: 'verification' });
  });

  it.each(['["a","b"]', '["b"]', '[]'])('is rejected if the log used the labels %s', async (other) => {
    expect((await clientOf().add('paid', { labels })).verified).toBe(true);
    const client = clientOf({}, { request: (text) => text.replace('["a"]', other) });
    await expect(client.add('paid', { labels })).rejects.toMatchObject({ kind: 'verification' });
  });

  it('is incomplete if the payload was replaced by its digest', async () => {
    const digest = encodeHex(NATIVE.hash.digest(encodeUtf8('paid')));
    const client = clientOf(
      {},
      { request: (text) => text.replace('"event":"paid"', `"eventDigest":"${digest}"`) },
    );
    const added = await client.add('paid', { labels });
    expect(added).toMatchObject({ included: true, verified: false });
    expect(added.verdict.checks.at(-1)?.code).toBe('payload-not-stored');
  });

  it.each([30, -30])("is incomplete if the log's clock is off by %i days", async (days) => {
    expect((await clientOf().add('paid')).verified).toBe(true);
    const added = await clientOf({ now: () => START + days * DAY_MS }).add('paid');
    expect(added).toMatchObject({ included: true, verified: false });
    expect(added.verdict.checks.at(-1)?.code).toBe('receipt-time');
  });

  it('is saved for one event of a request without anything on the others', async () => {
    const names = ['alice', 'bobby', 'carol', 'david', 'erica'];
    const added = await clientOf().addBulk(names, { labels: names.map((name) => [name]), tenants: names });
    expect(verifySaved(await added.save(), {}, trust())).toMatchObject({ from: 1, to: 5 });
    for (const [i, name] of names.entries()) {
      const text = await added.save(i);
      const request = { eventDigest: NATIVE.hash.digest(encodeUtf8(name)), tenant: name };
      expect(verifySaved(text, request, trust())).toMatchObject({ from: i + 1, to: i + 1 });
      expect(names.filter((other) => text.includes(other))).toEqual([name]);
      expect(text.match(/"(?:header|seed|idempotencyKey)"/g)).toEqual(['"header"']);
    }
    expect(await codeOfPromise(added.save(5))).toBe('bad-request');
  });

  it('verifies offline unless it is edited', async () => {
    const text = await (await clientOf().add('paid', { labels, tenant: 'acme' })).save();
    const verify = (file: string, request: FileRequest = {}) =>
      verifyFile(file, { ...request, allowIncomplete: true }, trust(), NATIVE);
    const eventDigest = NATIVE.hash.digest(encodeUtf8('paid'));
    expect((await verify(text, { eventDigest, tenant: 'acme' })).verified).toBe(true);
    expect(await codeOfPromise(verify(text, { eventDigest }))).toBe('tenant-unproven');
    expect((await verify(text, { eventDigest, tenant: 'acme', label: 'a' })).verified).toBe(true);
    expect((await verify(text, { eventDigest, tenant: 'acme', label: [['a'], ['b']] })).verified).toBe(false);
    expect((await verify(text, { tenant: 'acme', label: 'a' })).verified).toBe(false);
    for (const value of ['"a"', '"acme"'])
      expect(await codeOfPromise(verify(text.replace(value, '"b"')))).toBe('receipt-mismatch');
  });
});

describe('without allowIncomplete', () => {
  const strict = { allowIncomplete: undefined };
  const withholding = { response: (text: string) => text.replace(/,"event":"paid"|,"labels":\["a"\]/g, '') };
  const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();

  it('every read throws before it returns a withheld payload', async () => {
    await clientOf(strict).add('paid', { labels: ['a'] });
    const client = clientOf(strict, withholding);
    const reads = [{}, { label: 'a' }].flatMap((selection) => [
      client.event(0, selection),
      first(client.list(selection)),
      first(client.search(selection.label ? 'label:a' : '').save()),
      first(client.search(selection.label ? 'label:a' : '', { from: 0 }).follow()),
    ]);
    for (const result of await Promise.allSettled([...reads, first(client.findByLabel('a'))]))
      expect(result).toMatchObject({ reason: { code: 'payload-withheld', kind: 'unavailable' } });
    expect(await collect(clientOf({ ...strict, trust: 'none' }, withholding).findByLabel('a'))).toHaveLength(
      1,
    );
  });

  it('an append with an inconclusive receipt says that it may be logged', async () => {
    const client = clientOf({ ...strict, now: () => START + DAY_MS });
    const appends = [client.add('x'), client.addBulk(['y', 'z'])];
    for (const result of await Promise.allSettled(appends))
      expect(result).toMatchObject({
        reason: { code: 'receipt-time', hint: expect.stringContaining('may be logged') as string },
      });
    expect(await collect(clientOf().list())).toHaveLength(3);
  });

  it('verifyFile throws if the file does not cover the request', async () => {
    const file = await (await clientOf().add('paid')).save();
    await expect(verifyFile(file, { label: 'a' }, trust(), NATIVE)).rejects.toMatchObject({
      kind: 'unavailable',
      message: 'could not verify the label: a file of kind receipt has no proof for the requested label',
    });
  });
});

it('does not verify a list, query or export from which label names were removed', async () => {
  await clientOf().add('paid', { labels: ['a', 'b'] });
  const strip: Edit = (text) => text.replace('"labels":["a","b"],', '').replace(',"labels":["a","b"]', '');
  const client = clientOf({}, { response: strip });
  expect(await codeOfPromise(collect(client.list()))).toBe('header-missing');
  expect(await codeOfPromise(collect(client.findByLabel('a')))).toBe('header-missing');
  const text = (await collect(clientOf().search('').save())).join('');
  expect(verifySaved(text, {}, trust())).toMatchObject({ eventCount: 1 });
  expect(await codeOfPromise(verifyFile(editPages(text, strip), {}, trust(), NATIVE))).toBe('header-missing');
});

it('takes a saved count for no proof of payloads', async () => {
  await clientOf().add('paid', { labels: ['a'] });
  const found = clientOf().findByLabel('a', { limit: 0, keepProof: true });
  await collect(found);
  const file = await found.save();
  const verify = (request: FileRequest) =>
    verifyFile(file, { ...request, allowIncomplete: true }, trust(), NATIVE);
  expect(await verify({})).toMatchObject({ verified: true, content: { count: 1, bounds: { limit: 0 } } });
  expect((await verify({ label: 'a' })).verified).toBe(false);
  expect((await verify({ payloadsAsOf: new Date(START) })).verified).toBe(false);
});

it('evaluates an AND of ORs like a model, online and offline', async () => {
  const random = seededRandom(29);
  const names = ['a', 'b', 'c', 'd'];
  const labels = Array.from({ length: 40 }, () => names.filter(() => random.pick([true, false])));
  await clientOf().addBulk(labels.map(String), { labels });
  const client = clientOf({}, { request: (text) => text.replace(/"limit":\d\d+/, '"limit":7') });
  const clause = () => Array.from({ length: random.pick([1, 2, 3]) }, () => random.pick([...names, 'none']));
  for (let i = 0; i < 15; i++) {
    const query = Array.from({ length: random.pick([0, 1, 2, 3]) }, clause);
    const options = {
      from: random.pick([0, 11]),
      to: random.pick([11, 30, 99]),
      limit: random.pick([0, 3, 99]),
      order: random.pick(['asc', 'desc'] as const),
    };
    const matches = [...labels.keys()].filter(
      (at) =>
        at >= options.from &&
        at <= options.to &&
        query.every((any) => any.some((one) => labels[at]!.includes(one))),
    );
    if (options.order === 'desc') matches.reverse();
    const found = client.findByLabel(query, { ...options, keepProof: true });
    const events = await collect(found);
    expect(events).toMatchObject(
      matches.slice(0, options.limit).map((version) => ({ version, text: String(labels[version]) })),
    );
    expect(found.verdict.status).toBe('verified');
    expect(options.limit === 3 ? [undefined, matches.length] : [matches.length]).toContain(found.count);
    expect(verifySaved(await found.save(), {}, trust(), NATIVE)).toMatchObject({ query, events });
  }
});

it('proves the count of a time interval in one request', async () => {
  await clientOf().addBulk(['1', '2', '3'], { labels: [['a'], [], ['a']] });
  const found = clientOf().findByLabel('a', {
    tenant: null,
    loggedSince: new Date(START),
    loggedUntil: new Date(START),
    limit: 1,
  });
  expect(await collect(found)).toMatchObject([{ text: '3', labels: ['a'], writer: 'local:default' }]);
  expect([found.count, requests]).toEqual([2, ['/events/bulk', '/proofs/label']]);
});

describe('tenants', () => {
  beforeEach(() =>
    clientOf().addBulk(['1', '2', '3'], {
      labels: [['a'], ['a'], ['a']],
      tenants: ['acme', undefined, 'globex'],
    }),
  );

  it('have separate chains and digests, by name or by key', async () => {
    for (const tenant of ['acme', await clientOf().tenantKey('acme')]) {
      const client = clientOf({ tenant });
      expect(await collect(client.findByLabel('a'))).toMatchObject([
        { text: '1', tenant: 'acme', verified: true },
      ]);
      expect((await client.membership('1')).exists).toBe(true);
      expect((await client.memberships(['1', '2', '3'])).events.map(Boolean)).toEqual([true, false, false]);
    }
    expect(await collect(clientOf().findByLabel('a', { tenant: null }))).toMatchObject([{ text: '2' }]);
  });

  it('are exported without the secret', async () => {
    const text = (await collect(clientOf().search('', { allTenants: true }).save())).join('');
    expect(verifySaved(text, {}, trust())).toMatchObject({
      eventCount: 4,
      payloads: { present: 3, withheld: 0 },
    });
    expect(readableText(text)).not.toContain(encodeHex(api.node.reader.view.tenantSecret!));
  });

  it('cannot be proven empty with the key in a file', async () => {
    const found = clientOf({ tenant: 'acme' }).findByLabel('unused', { keepProof: true });
    await collect(found);
    const file = await found.save();
    const verify = (tenant: FileRequest['tenant']) =>
      verifyFile(file, { label: 'unused', tenant, allowIncomplete: true }, trust(), NATIVE);
    expect((await verify(await clientOf().tenantKey('acme'))).verified).toBe(true);
    expect((await verify('acme')).verdict.status).toBe('incomplete');
    expect(await codeOfPromise(verify(undefined))).toBe('tenant-unproven');
    for (const other of ['globex', { name: 'acme', key: new Uint8Array(16) }])
      expect(await codeOfPromise(verify(other))).toBe('query-mismatch');
  });
});

describe('payloads', () => {
  beforeEach(async () => {
    await setRetention(api.node, { lifetimeMs: DAY_MS, minimumAgeMs: 0, hold: false });
    await clientOf().addBulk(['theft', 'card'], { labels: [['a'], ['a']] });
    await eraseEvents(api.node, { ranges: [[2, 2]], reason: 'requested' });
  });
  const replace =
    (fields: string): Edit =>
    (text) =>
      text.replace(/,"event":"theft","labels":\["a"\]/, fields);
  const later = () => START + 2 * DAY_MS;

  it.each<[string, Partial<ClientOptions>]>([
    ['present', {}],
    ['withheld', {}],
    ['expired', { now: later }],
    ['withheld', { now: later, payloadsAsOf: new Date(START) }],
    ['withheld', { payloadsAsOf: new Date(later()) }],
  ])('are reported as %s by every reader (%#)', async (payload, options) => {
    const client = clientOf(options, payload === 'present' ? {} : { response: replace('') });
    const event = { payload, verified: payload !== 'withheld' };
    const verdict = {
      status: event.verified ? 'verified' : 'incomplete',
      payloads: { erased: 1, [payload]: 1 },
    };
    const found = client.findByLabel('a', { order: 'asc', keepProof: true });
    const verdicts: unknown[] = [];
    const range = { from: 1, to: 2 };
    expect([
      (await collect(found))[0],
      (await collect(client.list(range)))[0],
      await client.event(1),
      (await client.search('', { from: 1 }).follow().next()).value,
    ]).toMatchObject([event, event, event, event]);
    const saving = client.search('', { from: 1, to: 2 });
    const request = { now: options.now?.() ?? START, payloadsAsOf: options.payloadsAsOf };
    for (const file of [await found.save(), await collect(saving.save())] as const)
      verdicts.push((await verifyFile(file, { ...request, allowIncomplete: true }, trust(), NATIVE)).verdict);
    expect([found.verdict, saving.status.verdict, ...verdicts]).toMatchObject(new Array(4).fill(verdict));
  });

  it('cannot be called erased without an erasure that names them', async () => {
    expect(
      await codeOfPromise(collect(clientOf({}, { response: replace(',"erasedBy":3') }).findByLabel('a'))),
    ).toBe('erasure-mismatch');
    const text = (
      await collect(
        clientOf({}, { response: replace('') })
          .search('')
          .save(),
      )
    ).join('');
    const verify = (file: string) => codeOfPromise(verifyFile(file, { now: START }, trust(), NATIVE));
    const adding = (member: string) =>
      editPages(text, (page) => page.replace('{"version":1,', `$&${member},`));
    expect(await verify(text)).toBe('payload-withheld');
    expect(await verify(adding('"payload":"erased"'))).toBe('proof-malformed');
    expect(await verify(adding('"erasedBy":3'))).toBe('erasure-mismatch');
  });
});
