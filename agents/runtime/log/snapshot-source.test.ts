// Tests which URLs agents query, which receive the API key, and which lists they accept.
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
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

describe('a page of up to two snapshots from version 1', () => {
  const log = logOf(4);
  const listOf = (...versions: number[]) => versions.map(log.signedSnapshot);

  function read(snapshots: unknown) {
    const bytes = encodeUtf8(JSON.stringify({ snapshots }));
    const transport: Transport = () =>
      Promise.resolve({ status: 200, headers: { 'content-type': 'application/json' }, bytes });
    return createSnapshotSource({ urls: ['http://log'], transport, now: () => 0 }).published(1, 2, 1_000);
  }

  it('may skip a version, or repeat one to show a fork', async () => {
    for (const list of [listOf(1, 3), listOf(2, 2)]) expect(await read(list)).toHaveLength(2);
  });

  it.each([
    ['is not a list', {}, 'server-failed', 'malformed'],
    ['is too long', listOf(1, 2, 3), 'server-failed', 'malformed'],
    ['starts too early', listOf(0, 1), 'proof-malformed', 'not in order'],
    ['goes backwards', listOf(3, 2), 'proof-malformed', 'not in order'],
  ])('is refused if it %s', (_, list, code, reason) =>
    expect(read(list)).rejects.toMatchObject({
      code,
      message: `the list of published snapshots is ${reason}`,
    }),
  );
});

describe('an overloaded node', () => {
  /** The seconds at which a loop that polls every second for two minutes sends a request. */
  async function requestsOf(respond: (second: number) => ReturnType<Transport>): Promise<number[]> {
    let second = 0;
    const sent: number[] = [];
    const transport: Transport = () => {
      sent.push(second);
      return respond(second);
    };
    const source = createSnapshotSource({ urls: ['http://log'], transport, now: () => second * 1000 });
    for (; second < 120; second++) await source.published(0, 256, 1).catch(() => undefined);
    return sent;
  }
  const response = (status: number, json: object, headers = {}) =>
    Promise.resolve({
      status,
      headers: { 'content-type': 'application/json', ...headers },
      bytes: encodeUtf8(JSON.stringify(json)),
    });
  const busy = { code: 'busy', message: 'busy' };

  it.each([
    ['responds with 503', () => response(503, busy)],
    ['does not respond in time', () => new Promise<never>(() => undefined)],
  ])('is asked less and less often if it %s', async (_name, respond) => {
    const { length } = await requestsOf(respond);
    expect(length).toBeGreaterThanOrEqual(10);
    expect(length).toBeLessThanOrEqual(16);
  });

  it.each([
    ['7', 8],
    ['999999', 31],
  ])('is left alone for a Retry-After of %s, within a limit', async (seconds, next) => {
    const sent = await requestsOf((second) =>
      second === 0 ? response(429, busy, { 'retry-after': seconds }) : response(200, { snapshots: [] }),
    );
    expect(sent.slice(0, 3)).toEqual([0, next, next + 1]);
  });

  it('is not confused with one that is down', async () => {
    expect(await requestsOf(() => Promise.reject(new Error('ECONNREFUSED')))).toHaveLength(120);
  });
});
