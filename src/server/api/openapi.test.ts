// The OpenAPI document suits client generators, and lists every parameter that a route accepts.
import { administrators, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';

interface Schema {
  readonly $ref?: string;
  readonly examples?: readonly object[];
}

interface Operation {
  readonly operationId?: string;
  readonly requestBody?: { readonly content: Record<string, { readonly schema: Schema }> };
}

let api: TestApi;
let document: {
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema> };
};

beforeAll(async () => {
  api = await openTestApi({ api: { access: administrators('root') } });
  document = (await api.app.inject('/openapi.json')).json();
});
afterAll(() => api.close());

const get = (url: string) => api.app.inject({ url, headers: { 'api-key': 'root' } });
const operations = () =>
  Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ path, method, ...operation })),
  );

function exampleOf({ requestBody }: Operation): object | undefined {
  const name = requestBody?.content['application/json']?.schema.$ref?.split('/').at(-1);
  return document.components.schemas[name ?? '']?.examples?.[0];
}

it('names every operation, and has no tuples or unnamed parameters', () => {
  expect(operations().filter(({ operationId }) => !operationId)).toEqual([]);
  expect(new Set(operations().map(({ operationId }) => operationId)).size).toBe(operations().length);
  expect(JSON.stringify(document).match(/"items":false|prefixItems|"name":"\*"/g)).toBeNull();
});

it('starts with the everyday routes, whose examples succeed', async () => {
  const first = Object.keys(document.paths).slice(0, 4);
  expect(first).toEqual(['/audit-events', '/search', '/search/stats', '/tokens']);
  for (const path of first) {
    const response = await postAs(api, 'root', path, exampleOf(document.paths[path]!['post']!)!);
    expect(response.statusCode).toBeLessThan(300);
  }
});

it('has an example of every JSON body, except those of log shippers', () => {
  const lacking = operations().filter(
    (one) => one.requestBody?.content['application/json'] && !exampleOf(one),
  );
  expect(lacking.map(({ path }) => path)).toEqual(['/ingest', '/v1/logs']);
});

it.each([
  ['constructor=1', ['/ingest', '/v1/logs', '/health', '/checkpoint', '/tile/{path}']],
  ['stale=true', undefined],
])('lets only the expected routes ignore ?%s', async (query, expected) => {
  const accepting: string[] = [];
  for (const { path, method } of operations()) {
    const url = `${path.replace(/\{\w+\}/, '0')}?${query}`;
    const { body } = await (method === 'get' ? get(url) : postAs(api, 'root', url, []));
    if (!body.includes('unknown parameter')) accepting.push(path);
  }
  expect(accepting).toEqual(expected ?? operations().map(({ path }) => path));
});

it('points from a filter on the list of events to the search', async () => {
  const { statusCode, body } = await get('/events?tenant=acme');
  expect([statusCode, body]).toEqual([400, expect.stringMatching(/tenant.*GET \/search.*limit/)]);
  expect((await get('/nowhere?tenant=acme')).statusCode).toBe(404);
});
