// UPDATE_DOCS=1 regenerates the table in docs/reference/peer-protocol.md.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readSources, ROOT } from '../../../testutils/project/sources.ts';
import { PEER_VERSION, PEER_VERSION_MIN } from '../../core/base/versions.ts';
import { call, createRouter, route, type PeerRoute } from '../consensus/peers/peer-call.ts';
import { type FetchOptions, type Peer } from '../consensus/peers/peer.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { PEER_API } from './peer-api.ts';

const PAGE = join(ROOT, 'docs', 'reference', 'peer-protocol.md');
const TABLE = /(?<=^\| path \|.*\n.*\n)(?:\|.*\n)*/m;
const calls = Object.values(PEER_API);
const product = [...readSources()].filter(([file]) => /^src\/(?!.*\.(test|suite)\.ts$)/.test(file));

/** Records what crosses the network. */
function peerWith(...routes: PeerRoute[]) {
  const serve = createRouter(routes);
  const exchanges: { path: string; options: FetchOptions | undefined; body: string }[] = [];
  const peer: Peer = {
    nodeId: 'peer',
    async fetch(path, options) {
      const bytes = (await serve(path))!;
      exchanges.push({ path, options, body: encodeHex(bytes) });
      return bytes;
    },
  };
  return { peer, serve, exchanges };
}

it('docs/reference/peer-protocol.md lists every call', () => {
  const rows = calls.map(({ name, parameters, summary, since, limits }) => {
    const path = [name, ...Object.keys(parameters).map((key) => `<${key}>`)].join('/');
    const bytes = limits.bytesMax.toLocaleString('en-US');
    return `| \`${path}\` | ${summary} | ${since} | ${bytes} | ${limits.timeoutMs / 1_000} s |\n`;
  });
  const page = readFileSync(PAGE, 'utf8');
  expect(page).toMatch(TABLE);
  const generated = page.replace(TABLE, rows.join(''));
  if (process.env['UPDATE_DOCS'] === '1') writeFileSync(PAGE, generated);
  else expect(page).toBe(generated);
});

it('gives each call its own name, and a version that exists', () => {
  for (const { name, since } of calls) {
    expect(calls.filter((other) => `${other.name}/`.startsWith(`${name}/`))).toHaveLength(1);
    expect(since).toBeGreaterThanOrEqual(PEER_VERSION_MIN);
    expect(since).toBeLessThanOrEqual(PEER_VERSION);
  }
});

it('has exactly one route for each call', () => {
  const routed = product.flatMap(([, source]) =>
    Array.from(source.matchAll(/\broute\(\s*(?:PEER|ENGINE)_API\.(\w+)/g), ([, key]) => key!),
  );
  expect(routed.sort()).toEqual(Object.keys(PEER_API).sort());
});

it('has no call outside the table', () => {
  const direct = product.filter(([, source]) => /\b(peer|leader)\.fetch\(|[{,] fetch \}: Peer/.test(source));
  expect(direct.map(([file]) => file)).toEqual(['src/server/consensus/peers/peer-call.ts']);
});

it('sends parameters in the path, with the limits of the table unless overridden', async () => {
  const { peer, exchanges } = peerWith(
    route(PEER_API.handshake, ({ member, counter }) => ({
      counter: member + counter,
      checkpoint: Uint8Array.of(255),
    })),
  );
  const request = { checkpoint: new Uint8Array(0), counter: 7, member: 2 };
  const response = await call(peer, PEER_API.handshake, request, { timeoutMs: 1 });
  expect([response.counter, ...response.checkpoint]).toEqual([9, 255]);
  expect(exchanges).toEqual([
    {
      path: 'handshake/2/7/',
      options: { bytesMax: 2_048, timeoutMs: 1, isFrequent: true },
      body: '0000000000000009ff',
    },
  ]);
});

it('passes the rest of the path to the last parameter, and serves false and 0', async () => {
  const names: string[] = [];
  const { peer } = peerWith(
    route(PEER_API.damaged, ({ name }) => {
      names.push(name);
      return null;
    }),
    route(PEER_API.diskFull, () => false),
    route(PEER_API.expiryCutoff, () => 0),
  );
  await call(peer, PEER_API.damaged, { name: 'payloads/256-a' });
  expect(names).toEqual(['payloads/256-a']);
  expect(await call(peer, PEER_API.diskFull, {})).toBe(false);
  expect(await call(peer, PEER_API.expiryCutoff, {})).toBe(0);
});

it.each([
  '',
  'entries',
  'entries/1',
  'entries/1/02',
  'entries/1/2/',
  'snapshot',
  'snapshot/range/',
  'constructor',
])('runs no handler for %j', async (path) => {
  const { serve } = peerWith(
    route(PEER_API.entries, () => Uint8Array.of(1)),
    route(PEER_API.snapshotRange, () => ({ first: 0, end: 0 })),
  );
  expect(await serve(path)).toBeUndefined();
});

it('rejects two routes for one call', () => {
  const clock = route(PEER_API.clock, () => 1);
  expect(() => createRouter([clock, clock])).toThrow('two routes');
});
