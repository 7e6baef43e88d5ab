// What the two modes of an erasure read, and what a dishonest node can make them do.
import { createHash } from 'node:crypto';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../../testutils/fixtures/bound-key.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { editPages } from '../../../testutils/reference/compact.ts';
import { NOTHING_UNSEARCHED, SEARCH_PATH } from '../../core/search/wire.ts';
import { describeTenants } from '../../core/verify/queries/erasure.ts';
import { openSession } from '../client.ts';
import { verifyFile, type Client, type ClientOptions, type ErasurePreviewOptions } from '../index.ts';
import { proofOfVersions } from './proof.ts';

const reason = 'case 17';
const ALL = { allTenants: true };
const QUICK = { allTenants: true, quick: true };

let api: TestApi;
let admin: Client;
let bytesRead = 0;

interface Proxy extends Partial<ClientOptions> {
  /** Changes what the node is asked to search, so its response is genuine but for another query. */
  readonly asked?: object;
  /** Replaces members of the response to a search. */
  readonly answered?: () => object;
}

function connect({ asked, answered, ...options }: Proxy = {}): Client {
  const inject = injectTransport(api.app);
  const merge = (bytes: Uint8Array, members?: object) =>
    Buffer.from(JSON.stringify({ ...(JSON.parse(Buffer.from(bytes).toString()) as object), ...members }));
  return clientOf(api, {
    apiKey: 'admin',
    async transport(method, url, headers, body, signal) {
      const isSearch = url.endsWith(SEARCH_PATH);
      const response = await inject(method, url, headers, isSearch ? merge(body!, asked) : body, signal);
      bytesRead += response.bytes.length;
      return isSearch ? { ...response, bytes: merge(response.bytes, answered?.()) } : response;
    },
    ...options,
  });
}

async function open(): Promise<void> {
  api = await openTestApi({ api: { access: administrators('admin') } });
  admin = connect();
}

async function erase(client: Client, query: string, options: ErasurePreviewOptions) {
  return (await client.previewErasure(query, options)).run({ reason });
}

async function provenBy({ save }: { readonly save: () => AsyncIterable<string> }) {
  let proof = '';
  for await (const line of save()) proof += line;
  return (await verifyFile(proof, {}, admin.trust!)).content;
}

describe('in a log that is sieved', () => {
  const EVENTS = 6_000;
  const MEMBERS = 3_000;
  const tenantOf = (n: number) => (n % 2 === 0 ? 'acme' : 'globex');

  beforeAll(async () => {
    await open();
    for (let first = 0; first < EVENTS; first += 1_000) {
      const numbers = Array.from({ length: 1_000 }, (_, i) => first + i);
      const events = numbers.map((n) => ({
        id: createHash('sha512').update(`${n}`).digest('hex'),
        email: `member${n % MEMBERS}@example.com`,
      }));
      await admin.addBulk(events, { tenants: numbers.map(tenantOf) });
    }
  });
  afterAll(() => api.close());

  async function bytesOf(work: () => Promise<unknown>): Promise<number> {
    bytesRead = 0;
    await work();
    return bytesRead;
  }

  it.each([
    ['member2000@example.com', ALL, 1.5],
    ['email=member2002@example.com', ALL, 1.5],
    ['member2004@example.com', { tenant: 'acme' }, 1.5],
    ['member2006@example.com', 'bound', 1.5],
    ['member2008@example.com', QUICK, 0.1],
    ['email=member2010@example.com', { tenant: 'acme', quick: true }, 0.1],
  ] as const)('erases %s in %j, and proves it, within %d of one search', async (query, given, share) => {
    const isBound = given === 'bound';
    const client = isBound
      ? connect({ apiKey: await createBoundKey(api, 'acme', ['read', 'erase']) })
      : admin;
    const options = isBound ? { tenant: 'acme' } : given;
    const scope = 'tenant' in options ? { tenant: options.tenant } : ALL;
    const searched = await bytesOf(() => client.search(query, { ...scope, strict: true }).count());
    const erased = await bytesOf(async () => {
      const result = await erase(client, query, options);
      expect(result).toMatchObject({ erased: 2, verdict: { status: share < 1 ? 'partial' : 'verified' } });
      expect(result.verdict.reliesOnIndex !== undefined).toBe(isBound);
      await provenBy(result);
    });
    expect(erased).toBeLessThan(share * searched);
  });

  it('lists near misses that the sieve of the query would skip', async () => {
    await admin.addBulk(['annabel', 'ann lee'], { tenant: 'acme' });
    const { nearMisses } = await admin.previewErasure('ann lee', ALL);
    expect(nearMisses.identifiers.values).toEqual([{ value: 'annabel', count: 1 }]);
  });
});

it.each([ALL, QUICK])('bases no erasure on the claim that the log is empty, in %j', async (options) => {
  await open();
  const preview = admin.previewErasure('ann', options).finally(() => api.close());
  await expect(preview).rejects.toMatchObject({ code: 'log-empty' });
});

describe('in a small log', () => {
  let versions: number[];
  const erased = () => versions.map((version) => api.node.reader.erasedBy(version) !== undefined);

  beforeEach(async () => {
    await open();
    versions = [];
    for (const [event, tenant] of [
      ['ann', 'acme'],
      ['bob', 'acme'],
      ['to ann', 'globex'],
    ] as const)
      versions.push((await admin.add(event, { tenant })).version);
  });
  afterEach(() => api.close());

  it.each([
    ['a false match', QUICK, { q: 'ann OR bob' }],
    ['a match of another tenant', { tenant: 'acme', quick: true }, { tenant: 'globex' }],
  ])('erases nothing quickly if the node adds %s', async (_, options, asked) => {
    await expect(erase(connect({ asked }), 'ann', options)).rejects.toMatchObject({ code: 'query-mismatch' });
    expect(erased()).toEqual([false, false, false]);
  });

  it('refuses to be quick and to scan at once', async () => {
    await expect(erase(admin, 'ann', { ...QUICK, scan: true })).rejects.toThrow('exclude each other');
  });

  it('erases no false match of a node that claims another query language', async () => {
    await erase(connect({ asked: { q: 'ann OR bob' }, answered: () => ({ language: 0 }) }), 'ann', QUICK);
    expect(erased()).toEqual([true, false, true]);
  });

  it('finds out by the next complete run that the node has omitted a match', async () => {
    const client = connect({ asked: { q: 'ann NOT to' } });
    expect(await erase(client, 'ann', QUICK)).toMatchObject({
      erased: 1,
      verified: false,
      verdict: { status: 'partial' },
    });
    const complete = await erase(client, 'ann', ALL);
    expect([complete.erased, complete.verified, erased()]).toEqual([1, true, [true, false, true]]);
    expect(await provenBy(complete)).toMatchObject({ eventCount: 2 });
  });

  it('is incomplete if the node reports a withheld payload, before or after it erases', async () => {
    let withheld = 1;
    const client = connect({ answered: () => ({ unsearched: { ...NOTHING_UNSEARCHED, withheld } }) });
    await expect(erase(client, 'ann', QUICK)).rejects.toMatchObject({ code: 'payload-withheld' });
    withheld = 0;
    const { run } = await client.previewErasure('ann', QUICK);
    withheld = 1;
    expect((await run({ reason })).verdict.status).toBe('incomplete');
  });

  it('reports the expired events that the node could not search', async () => {
    const client = connect({ answered: () => ({ unsearched: { ...NOTHING_UNSEARCHED, expired: 3 } }) });
    const { status, checks } = (await erase(client, 'ann', QUICK)).verdict;
    expect(status).toBe('partial');
    expect(checks.find(({ name }) => name === 'erasure')?.message).toContain('3 expired events');
  });

  it.each([ALL, QUICK])('reports a match that was logged after the preview, in %j', async (options) => {
    const { run } = await admin.previewErasure('ann', options);
    await admin.add('ann again', { tenant: 'initech' });
    expect((await run({ reason })).verdict.checks).toContainEqual(
      expect.objectContaining({ message: '1 payload not erased: repeat the erasure' }),
    );
  });

  it.each([
    [ALL, false],
    [QUICK, false],
    [{ tenant: 'acme' }, true],
  ])('reports the previewed payloads that the log still serves, in %j', async (options, isBound) => {
    const apiKey = isBound ? await createBoundKey(api, 'acme', ['read', 'erase']) : 'admin';
    const { run, erasable } = await connect({ apiKey }).previewErasure('ann', options);
    await postAs(api, 'admin', '/retention', { hold: true });
    expect((await run({ reason })).verdict.checks.map(({ message }) => message)).toContainEqual(
      expect.stringMatching(`^${erasable} payloads? not erased`),
    );
  });

  it.each([ALL, { tenant: 'acme' }])(
    'searches %j again if a new rule selects older events',
    async (scope) => {
      await admin.addBulk([{ user: 'eve' }, { who: 'eve' }], { tenant: 'acme' });
      const { run, erasable } = await admin.previewErasure('user=eve', scope);
      const rules = [{ name: 'user', pointer: '/who', type: 'value' }];
      await postAs(api, 'admin', '/rules', { tenant: 'acme', rules });
      expect([erasable, (await run({ reason })).verdict.status]).toEqual([1, 'incomplete']);
    },
  );

  it('does not deny an earlier erasure that a repeated quick one has not looked for', async () => {
    await admin.add('zoe', { tenant: 'acme' });
    await erase(admin, 'zoe', QUICK);
    await expect(provenBy(await erase(admin, 'zoe', QUICK))).rejects.toThrow(/only in the tenants.*--quick/);
    await provenBy(await erase(admin, 'zoe', ALL));
  });

  it('saves no proof that lacks a required erasure', async () => {
    const { erasures } = await erase(admin, 'ann', ALL);
    const trust = admin.trust!;
    const options = { endpoints: ['http://127.0.0.1'], apiKey: 'admin', trust, discover: false };
    const session = openSession({ ...options, transport: injectTransport(api.app) });
    const save = () => proofOfVersions(session, reason, [...erasures, versions[1]!]);
    await expect(provenBy({ save })).rejects.toMatchObject({ code: 'result-incomplete' });
  });

  it('names the tenants that a quick proof covers', async () => {
    await admin.add('ann');
    const proven = await provenBy(await erase(admin, 'ann', QUICK));
    expect(proven.kind === 'erasure' && describeTenants(proven.tenants!)).toBe(
      'only "acme", "globex", the default tenant, according to the file',
    );
  });

  it('erases nothing if the log withholds an earlier erasure', async () => {
    const { version } = await admin.add('eve', { tenant: 'acme' });
    await postAs(api, 'admin', '/erasures', { ranges: [[version, version]], reason: 'x', tenant: 'globex' });
    const inject = injectTransport(api.app);
    const withhold = (key: string, value: unknown) =>
      key === 'event' && String(value).includes('"reason"') ? undefined : value;
    const transport: typeof inject = async (...request) => {
      const response = await inject(...request);
      const text = editPages(Buffer.from(response.bytes).toString(), (page) =>
        JSON.stringify(JSON.parse(page), withhold),
      );
      return { ...response, bytes: Buffer.from(text) };
    };
    await expect(erase(connect({ transport }), 'ann', ALL)).rejects.toMatchObject({
      code: 'payload-withheld',
    });
    expect(erased()).toEqual([false, false, false]);
  });

  it.each([
    ['as long as the purge advances', 40, undefined, true, 40],
    ['until the purge stalls', 3, undefined, false, 18],
    ['no longer than it was told', 40, 5, false, 2],
  ])('waits for the archive %s', async (_, doneMax, waitSeconds, archived, pollsExpected) => {
    const inject = injectTransport(api.app);
    let polls = 0;
    const status = () =>
      polls === 40
        ? { archived: true }
        : { archived: false, revertible: false, purge: { done: Math.min(polls, doneMax), total: 40 } };
    const transport: typeof inject = async (...request) => {
      if (request[1].includes('/erasures/archive')) return (polls++, jsonResponse(200, status()));
      const response = await inject(...request);
      if (!request[1].includes('/erasures?')) return response;
      const json = JSON.parse(Buffer.from(response.bytes).toString()) as object;
      return jsonResponse(201, { ...json, ...status() });
    };
    const purged: number[] = [];
    const { run } = await connect({ transport }).previewErasure('ann', ALL);
    const result = await run({
      reason,
      waitSeconds,
      onProgress({ phase, done }) {
        if (phase === 'purging') purged.push(done);
      },
    });
    expect([result.archived, result.verified, polls]).toEqual([archived, archived, pollsExpected]);
    expect(purged).toEqual(Array.from({ length: polls }, (__, poll) => Math.min(poll, doneMax)));
  });
});
