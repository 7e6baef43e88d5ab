// Appends of the SDK.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { digestOf, jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { administrators, postAs } from '../../../testutils/fixtures/api-client.ts';
import { verifySaved } from '../../../testutils/fixtures/saved-proof.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { type QedError } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { decodeJson, decodeUtf8, encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { eraseEvents } from '../../server/administration/erasure/service.ts';
import { singleKey } from '../../server/http-toolkit/auth.ts';
import { parseSignedSnapshot } from '../../core/protocol/proofs/proof.ts';
import {
  createClient,
  formatBoundCredential,
  type Added,
  type AuditEvent,
  type ClientOptions,
  type Transport,
  type TransportResponse,
} from '../index-node.ts';
import { COALESCED_BYTES_MAX } from './append.ts';

// Coalesced appends against an in-memory node, behind a proxy that loses or alters responses.
describe('coalescing', () => {
  const MULTI = '/events/multi';
  let api: TestApi;
  let paths: string[];

  async function open(tenantRateMax?: number): Promise<void> {
    paths = [];
    const access = () => ({ keys: [singleKey('key')], readsNeedKey: true });
    api = await openTestApi({ now: Date.now, tenantRateMax, api: { access } });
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
    results: { versions: number[]; signedSnapshot?: { checkpoint: string } }[];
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
    expect(new Set(added.map((one) => one.signedSnapshot)).size).toBe(1);
    await expect(added[0]!.save(1)).rejects.toMatchObject({ code: 'bad-request' });
    expect(await added[1]!.save(0)).toBe(await added[1]!.save());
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
    expect(await outcomes(calls)).toEqual(events.map(() => 'verified'));
    expect(paths.filter((path) => path.startsWith('/events')).toSorted()).toEqual(['/events', MULTI]);
    const hashing = clientOf(undefined, { sendPayloads: false });
    expect(await outcomes([hashing.add('a'), hashing.add('b')])).toEqual(['verified', 'verified']);
  });

  it('splits many calls into bounded requests', async () => {
    const client = clientOf();
    await Promise.all(Array.from({ length: 70 }, (_, i) => client.add(`event ${i}`)));
    expect([size(), paths.filter((path) => path === MULTI).length]).toEqual([70, 3]);
  });

  it('logs each event once when responses are lost', async () => {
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
    expect(await outcomes(calls)).toEqual([
      'verified',
      'forbidden',
      'bad-request',
      'bad-request',
      'verified',
    ]);
    expect(paths.toSorted()).toEqual(['/events/bulk', MULTI]);
  });

  it('fails only the call with a wrong tenant key', async () => {
    const client = clientOf();
    await client.add('creates the tenant secret', { tenant: 'first' });
    const { key } = await client.tenantKey('other');
    const tenants = ['acme', { name: 'acme', key }, 'globex'];
    const calls = tenants.map((tenant) => client.add('a', { tenant }));
    expect(await outcomes(calls)).toEqual(['verified', 'receipt-mismatch', 'verified']);
  });

  it('checks the time for each call of a shared receipt', async () => {
    const client = clientOf(undefined, { allowIncomplete: true });
    const late = { idempotencyKey: 'late', keyCreatedAt: Date.now() + 86_400_000 };
    expect(await outcomes([client.add('a'), client.add('b', late)])).toEqual(['verified', 'incomplete']);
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

  it('reports an unknown outcome with its own key if the retry of a lost call is rejected', async () => {
    const client = clientOf(async (forward, path) => {
      if (path !== MULTI) return jsonResponse(403, { code: 'forbidden', message: 'revoked' });
      await forward();
      throw new Error('connection reset');
    });
    const keys = ['order-1', 'order-2'];
    const calls = keys.map((idempotencyKey) => client.add('a', { idempotencyKey }));
    expect(await outcomes(calls)).toEqual(['outcome-unknown', 'outcome-unknown']);
    for (const [i, key] of keys.entries())
      await expect(calls[i]).rejects.toHaveProperty('hint', expect.stringContaining(key));
  });

  it('lets one call time out while a later one of its group retries', async () => {
    let time = Date.now();
    const client = clientOf(
      async (forward, path) => {
        const response = await forward();
        if (path !== MULTI) return response;
        time += 5_000;
        throw new Error('connection reset');
      },
      { now: () => time },
    );
    const first = client.add('a');
    time += 5_000;
    expect([await outcomes([first, client.add('b')]), size()]).toEqual([['outcome-unknown', 'verified'], 2]);
  });

  it('does not accept a replayed receipt that is older than the head', async () => {
    let replayed: TransportResponse | undefined;
    const client = clientOf(async (forward, path) =>
      path === MULTI ? (replayed ??= await forward()) : forward(),
    );
    const addBoth = () =>
      Promise.all(['1', '2'].map((idempotencyKey) => client.add('a', { idempotencyKey })));
    await addBoth();
    await client.add('b');
    const signedSnapshot = { snapshot: { version: 2 } };
    expect(await addBoth()).toMatchObject([0, 1].map((version) => ({ version, signedSnapshot })));
  });

  it.each([403, 404, 413])('sends the calls separately if a proxy returns %i', async (status) => {
    const client = clientOf((forward, path) =>
      path === MULTI ? Promise.resolve(jsonResponse(status, '')) : forward(),
    );
    for (const _ of [1, 2])
      expect(await outcomes([client.add('a'), client.add('b')])).toEqual(['verified', 'verified']);
    expect([size(), paths.filter((path) => path === MULTI).length]).toEqual([4, status === 404 ? 1 : 2]);
  });

  const OK = 'verified';
  const MISMATCH = 'receipt-mismatch';
  const MALFORMED = 'proof-malformed';
  const all = (outcome: string) => [outcome, outcome, outcome, outcome];
  it.each<[string, (json: MultiJson) => unknown, string[]]>([
    ['swaps two receipts', (json) => (json.results = json.results.toReversed()), all(MISMATCH)],
    ['reuses a receipt', ({ results }) => (results[2] = results[0]!), [OK, OK, MISMATCH, MISMATCH]],
    ['omits a result', ({ results }) => results.pop(), all('outcome-unknown')],
    [
      'extends a receipt',
      (json) => (json.results = [{ ...json.results[0], versions: [0, 4] }]),
      all(MISMATCH),
    ],
    ['omits a snapshot', ({ results }) => delete results[2]!.signedSnapshot, [OK, OK, MALFORMED, MALFORMED]],
    [
      'alters the checkpoint',
      ({ results: [first] }) =>
        (first!.signedSnapshot!.checkpoint = first!.signedSnapshot!.checkpoint.replace('\n4\n', '\n5\n')),
      ['signature-invalid', 'signature-invalid', OK, OK],
    ],
  ])('detects a proxy that %s, even for identical events', async (_name, change, expected) => {
    const client = clientOf(altering(change));
    // The invalid call separates two receipts.
    const calls = [[], [], [''], [], []].map((labels) => client.add('same', { labels }));
    expect((await outcomes(calls)).toSpliced(2, 1)).toEqual(expected);
  });

  it('detects a proxy that swaps the keys of identical events', async () => {
    const swap = (text: string) =>
      text.replace(/a{32}|b{32}/g, (key) => (key.startsWith('a') ? 'b' : 'a').repeat(32));
    const client = clientOf(undefined, {
      transport: (method, url, headers, body, signal) =>
        injectTransport(api.app)(method, url, headers, encodeUtf8(swap(decodeUtf8(body!)!)), signal),
    });
    const calls = ['c', 'a', 'b'].map((digit) => client.add('same', { idempotencyKey: digit.repeat(32) }));
    expect(await outcomes(calls)).toEqual([MISMATCH, MISMATCH, MISMATCH]);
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
        // The third request looks for evidence of a fork.
        3,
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
    for await (const { text } of client.findByLabel('user:a', {
      tenant: null,
      loggedSince: new Date(Date.now() - 60_000),
    }))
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
});

// Every call has a new client and a later clock, as after a restart of the application.
describe('record', () => {
  const EVENT = { action: 'refund', actor: { id: 'u', metadata: { role: 'admin' } } };
  const KEY = { idempotencyKey: 'order-1' };
  let api: TestApi;
  let now: number;
  /** The bodies of all responses. */
  let responses: string;

  beforeEach(async () => {
    now = 1_790_000_000_000;
    responses = '';
    api = await openTestApi({ now: () => now, api: { access: administrators('root') } });
  });
  afterEach(() => api.close());

  const honest: Transport = async (...request) => {
    const response = await injectTransport(api.app)(...request);
    responses += decodeUtf8(response.bytes) ?? '';
    return response;
  };

  function restart(options: Partial<ClientOptions> = {}) {
    now += 60_000;
    const trust = { log: api.node.identity.signer.verifier };
    const connection = {
      endpoints: ['http://a.example'],
      discover: false,
      apiKey: 'root',
      transport: honest,
    };
    return createClient({ ...connection, trust, now: () => now, ...options });
  }

  /** Fails the first request with this response, without forwarding it. */
  function startingWith(status: number, json: object): Transport {
    const queue = [jsonResponse(status, json)];
    return async (...request) => queue.shift() ?? honest(...request);
  }

  const payloadAt = async (version: number) =>
    decodeJson((await api.node.reader.payloads([version]))[0]!.payload);
  const reused = (message = 'different events') => ({
    code: 'key-reused',
    message: expect.stringContaining(message) as string,
  });

  it.each<Partial<AuditEvent>>([{}, { tenant: 'acme' }, { occurredAt: '2001-01-01T00:00:00Z' }])(
    'logs a retry once, and verifies its receipt: %j',
    async (fields) => {
      const { version, eventDigest, time } = await restart().record({ ...EVENT, ...fields }, KEY);
      const again = await restart().record({ ...EVENT, ...fields }, KEY);
      expect(again).toMatchObject({ version, eventDigest, time, verified: true });
      expect(api.node.reader.version).toBe(version);
      expect(await payloadAt(version)).toMatchObject(EVENT);
    },
  );

  it('logs concurrent calls once per key, and every call without a key', async () => {
    const client = restart();
    const calls = [KEY, KEY, KEY, {}, {}].map((options) => client.record(EVENT, options));
    expect((await Promise.all(calls)).map(({ version }) => version)).toEqual([0, 0, 0, 1, 2]);
  });

  it('recognises a retry after a response that left its outcome unknown', async () => {
    await restart().record(EVENT, KEY);
    const transport = startingWith(502, {});
    expect(await restart({ transport }).record(EVENT, KEY)).toMatchObject({ version: 0, verified: true });
  });

  it('needs only the append scope, and survives the rotation of the API key', async () => {
    const secretOf = async (path: string, body: object) =>
      (await postAs(api, 'root', path, body)).json<{ key: string }>().key;
    const created = await secretOf('/keys', { name: 'app', scopes: ['append'] });
    const { version } = await restart({ apiKey: created }).record(EVENT, KEY);
    const rotated = await secretOf('/keys/app/rotate', {});
    expect(await restart({ apiKey: rotated }).record(EVENT, KEY)).toMatchObject({ version, verified: true });
    expect((await restart().record(EVENT, KEY)).version).toBeGreaterThan(version);
  });

  it.each<Partial<AuditEvent>>([
    { action: 'other' },
    { actor: { id: 'u' } },
    { outcome: 'denied' },
    { tenant: 'acme' },
  ])('rejects the key for another event, and does not reveal the salt: %j', async (change) => {
    await restart().record(EVENT, KEY);
    await expect(restart().record({ ...EVENT, ...change }, KEY)).rejects.toMatchObject(reused());
    expect(responses).not.toContain(fieldOf(await payloadAt(0), 'salt'));
  });

  it('rejects the key for another time', async () => {
    await restart().record({ ...EVENT, occurredAt: new Date(0) }, KEY);
    await expect(restart().record({ ...EVENT, occurredAt: new Date(1) }, KEY)).rejects.toMatchObject(
      reused(),
    );
    await expect(restart().record(EVENT, KEY)).rejects.toMatchObject(reused('occurred at 1970'));
    expect(api.node.reader.version).toBe(0);
  });

  it('does not derive the salt from the key, the credential or the event', async () => {
    const event = { ...EVENT, occurredAt: new Date(0) };
    const first = await restart().record(event, KEY);
    await api.close();
    api = await openTestApi({ now: () => now, api: { access: administrators('root') } });
    expect((await restart().record(event, KEY)).eventDigest).not.toEqual(first.eventDigest);
  });

  it('neither confirms a guess nor logs the event again after its erasure', async () => {
    await restart().record(EVENT, KEY);
    const salt = fieldOf(await payloadAt(0), 'salt');
    await eraseEvents(api.node, { ranges: [[0, 0]], reason: 'requested' });
    for (const event of [EVENT, { ...EVENT, action: 'other' }])
      await expect(restart().record(event, KEY)).rejects.toMatchObject(reused('cannot be compared'));
    expect(responses).not.toContain(salt);
    expect(api.node.reader.version).toBe(1);
  });

  it.each([
    ['', '2026-09-21T14:14:20.000Z'],
    [`${'0'.repeat(32)} fraud`, '2026-09-21T14:14:20.000Z'],
    ['0'.repeat(32), 'fraud'],
  ])('lets a dishonest log put no text into the event (%#)', async (salt, occurredAt) => {
    const transport = startingWith(409, {
      code: 'key-reused',
      message: 'no',
      original: { salt, occurredAt },
    });
    await expect(restart({ transport }).record(EVENT, KEY)).rejects.toMatchObject(reused('no'));
    expect(api.node.reader.version).toBeUndefined();
  });

  it('refuses a key if the log does not see payloads, and the options of add', async () => {
    await expect(restart({ sendPayloads: false }).record(EVENT, KEY)).rejects.toThrow(
      'payloads are not sent',
    );
    await expect(restart().record(EVENT, { tenant: 'acme' } as object)).rejects.toThrow('tenant');
  });

  it('serialises results with digests in hex', async () => {
    const client = restart();
    const added = await client.record(EVENT);
    const bulk = await client.addBulk(['a']);
    const json = decodeJson(JSON.stringify(added));
    expect(json).toMatchObject({
      version: 0,
      time: now,
      eventDigest: encodeHex(added.eventDigest),
      verified: true,
    });
    expect(parseSignedSnapshot(fieldOf(json, 'signedSnapshot'))).toEqual(added.signedSnapshot);
    expect(decodeJson(JSON.stringify(bulk))).toMatchObject({
      eventDigests: [encodeHex(bulk.eventDigests[0]!)],
    });
    expect(JSON.stringify([added, bulk])).not.toMatch(/"0":|Buffer/);
  });
});
