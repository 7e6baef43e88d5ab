// What a scan of several ranges requests.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { clientOf, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { type SearchOptions } from '../../index.ts';

async function run(api: TestApi, query: string, options: SearchOptions = {}) {
  const inject = injectTransport(api.app);
  const paths: string[] = [];
  const client = clientOf(api, {
    transport(...request) {
      paths.push(new URL(request[1]).pathname);
      return inject(...request);
    },
  });
  const versions = [];
  for await (const { version } of client.search(query, { allTenants: true, ...options }))
    versions.push(version);
  const countOf = (path: string) => paths.filter((one) => one === path).length;
  return {
    versions,
    blocks: countOf('/proofs/blocks'),
    pages: countOf('/events') + countOf('/proofs/events'),
  };
}

it('reads each range once, and none that a short search does not need', () =>
  withApi({}, async (api) => {
    const all = Array.from({ length: 10_000 }, (_, i) => i);
    await clientOf(api).addBulk(all.map((i) => `${i % 3 === 0 ? 'viewed' : 'edited'} ${i}`));
    await api.state.flush();
    const viewed = all.filter((i) => i % 3 === 0);
    const others = all.filter((i) => i % 3 > 0).toReversed();
    expect(await run(api, 'viewed', { order: 'asc' })).toEqual({ versions: viewed, blocks: 3, pages: 1 });
    expect(await run(api, 'NOT viewed')).toEqual({ versions: others, blocks: 3, pages: 1 });
    expect(await run(api, 'NOT viewed', { limit: 1_000 })).toMatchObject({ blocks: 1, pages: 1 });
  }));

it('reads no blocks if they would exclude nothing, and are too large to keep', () =>
  withApi({}, async (api) => {
    await clientOf(api).addBulk(Array.from({ length: 1_100 }, (_, i) => `${i} ${'x'.repeat(3_200)}`));
    expect(await run(api, 'NOT viewed')).toMatchObject({ versions: { length: 1_100 }, blocks: 0 });
    expect(await run(api, 'viewed')).toMatchObject({ versions: [], pages: 1 });
  }));
