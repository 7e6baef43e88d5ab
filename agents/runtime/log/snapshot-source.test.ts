// Tests which URLs agents query and which receive the API key.
import { type Transport } from '../../../src/client/transport/transport.ts';
import { createSnapshotSource, type SnapshotSource } from './snapshot-source.ts';

function sourceOf(
  urls: readonly string[],
  apiKey?: string,
): { source: SnapshotSource; keys: Map<string, unknown> } {
  const keys = new Map<string, unknown>();
  const transport: Transport = (_method, url, headers) => {
    keys.set(new URL(url).origin, headers['api-key']);
    return Promise.reject(new Error('ECONNREFUSED'));
  };
  return { source: createSnapshotSource({ urls, apiKey, transport, now: () => 0 }), keys };
}

it('sends the key to configured and discovered nodes and ignores URLs from gossip', async () => {
  const { source, keys } = sourceOf(['http://given'], 'secret');
  source.addGossipUrls(['http://outsider']);
  source.addClusterUrls(['http://named']);
  await source.infos();
  expect([...keys]).toEqual([
    ['http://given', 'secret'],
    ['http://named', 'secret'],
  ]);
});

it('uses URLs from gossip when no key or no endpoint is configured', async () => {
  for (const { source, keys } of [sourceOf(['http://given']), sourceOf([], 'secret')]) {
    source.addGossipUrls(['http://outsider']);
    await source.infos();
    expect([...keys.keys()]).toContain('http://outsider');
    expect([...keys.values()].filter((key) => key !== undefined)).toEqual([]);
  }
});
