import { type Transport } from '../../../src/client/transport/transport.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { discoverNodeLists } from './node-lists.ts';

it('has a list for each member, and keeps the members while no node names them', async () => {
  let members: readonly string[] | undefined = ['b:80', 'c:80'];
  const asked: string[] = [];
  const transport: Transport = (_method, url) => {
    const { origin, pathname } = new URL(url);
    if (pathname === '/snapshots') {
      asked.push(origin);
      return Promise.resolve(jsonResponse(200, { snapshots: [] }));
    }
    if (!members) return Promise.resolve(jsonResponse(403, { code: 'forbidden', message: 'no' }));
    const shards = Object.fromEntries(members.map((httpAddr) => [httpAddr, { httpAddr }]));
    return Promise.resolve(jsonResponse(200, { nodeId: 'a', uriScheme: 'http', shards }));
  };
  const source = { urls: ['http://a'], apiKey: undefined };
  const nodeLists = discoverNodeLists({ source, transport, now: Date.now });
  async function askAll(): Promise<string[]> {
    for (const { published } of await nodeLists()) await published(0, 1, 1_000);
    return asked.splice(0);
  }

  expect(await askAll()).toEqual(['http://a', 'http://b', 'http://c']);
  members = undefined;
  expect(await askAll()).toEqual(['http://a', 'http://b', 'http://c']);
  members = ['c:80'];
  expect(await askAll()).toEqual(['http://a', 'http://c']);
});
