// A search across tenants proves the rules of many tenants in one request.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { decodeJson, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { CHAINS_MAX, type ChainSelector } from '../../core/protocol/proofs/chain-query.ts';

interface Request {
  readonly chains?: readonly ChainSelector[];
}

interface Response {
  readonly heads: readonly unknown[];
}

interface Lie {
  readonly request?: (chains: readonly ChainSelector[]) => readonly ChainSelector[];
  readonly response?: (response: Response) => object;
}

const TENANTS = Array.from({ length: CHAINS_MAX + 10 }, (_, i) => `t${i}`);

let api: TestApi;
let from: number;

// The field `user` is /who by default, and /by or /for in two tenants. Their rules come after the
// events, so no derived label and no event in the range would reveal that they were hidden.
beforeAll(async () => {
  api = await openTestApi({ api: { access: administrators('k') } });
  const { versions } = await clientOf(api, { apiKey: 'k' }).addBulk(
    TENANTS.map(() => ({ who: 'ann', by: 'bob', for: 'eve' })),
    { tenants: TENANTS },
  );
  from = versions[0]!;
  for (const [pointer, tenant] of [['/who'], ['/by', 't3'], ['/for', 't5']]) {
    const response = await postAs(api, 'k', '/rules', {
      tenant,
      rules: [{ name: 'user', pointer, type: 'value' }],
    });
    expect(response.statusCode).toBeLessThan(300);
  }
});
afterAll(() => api.close());

async function run(query: string, { request = (same) => same, response = (same) => same }: Lie = {}) {
  const inject = injectTransport(api.app);
  const encode = (value: object) => encodeUtf8(JSON.stringify(value));
  let requests = 0;
  const client = clientOf(api, {
    apiKey: 'k',
    async transport(method, url, headers, body, signal) {
      requests++;
      const { chains, ...rest } = (body ? decodeJson(body) : {}) as Request;
      if (chains?.length !== CHAINS_MAX) return inject(method, url, headers, body, signal);
      const answer = await inject(method, url, headers, encode({ ...rest, chains: request(chains) }), signal);
      return { ...answer, bytes: encode(response(decodeJson(answer.bytes) as Response)) };
    },
  });
  const tenants = [];
  const range = { from, to: from + TENANTS.length - 1 };
  for await (const { tenant } of client.search(query, { ...range, allTenants: true, order: 'asc' }))
    tenants.push(tenant);
  return { tenants, requests };
}

it('gives each tenant its own rules, without a request for each', async () => {
  expect((await run('user:bob')).tenants).toEqual(['t3']);
  expect((await run('user:eve')).tenants).toEqual(['t5']);
  const { tenants, requests } = await run('user:ann');
  expect(tenants).toHaveLength(TENANTS.length - 2);
  expect(requests).toBeLessThan(15);
});

it.each<[string, Lie]>([
  ['says that it has none', { response: (one) => ({ ...one, heads: one.heads.with(3, null) }) }],
  ['shortens the list of heads', { response: (one) => ({ ...one, heads: one.heads.slice(0, 3) }) }],
  [
    'omits the proof of the index',
    { response: (one) => ({ ...one, index: null, heads: one.heads.map(() => null) }) },
  ],
  [
    'proves that another tenant has none',
    { request: (chains) => chains.with(3, { ...chains[3], tenantId: 'ab'.repeat(16) }) },
  ],
  [
    "answers with another tenant's rules",
    { request: (chains) => chains.with(3, chains[5]!).with(5, chains[3]!) },
  ],
])("fails if the node hides a tenant's rules, and %s", async (_, lie) => {
  await expect(run('user:bob', lie)).rejects.toMatchObject({ kind: 'verification' });
});
