import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { silent } from '../../../../testutils/fixtures/silent-logger.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { createRouter, type PeerRouter } from '../../consensus/peers/peer-call.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { PEER_API } from '../peer-api.ts';
import { KEYS_MAX, mergeKeyLists, NO_KEYS } from './key-list.ts';
import { openTokenKeys, type TokenKeysOptions } from './token-keys.ts';

const HOUR = 3_600_000;
const DIGEST = nativeDigest('claims');
let now: number;

beforeEach(() => {
  now = Date.UTC(2030, 0);
  jest.spyOn(Date, 'now').mockImplementation(() => now);
});
afterEach(() => jest.restoreAllMocks());

/** Members that call each other directly. One without a router is down. */
function clusterOf(...names: string[]) {
  const recordOf = (nodeId: string) => ({ nodeId, nodeKey: nativeDigest(nodeId) });
  const routers = new Map<string, PeerRouter>();
  const peerOf = (nodeId: string) => ({
    nodeId,
    async fetch(path: string) {
      cluster.calls++;
      return (await routers.get(nodeId)?.(path)) ?? Promise.reject(new Error('down'));
    },
  });
  async function open(name: string, more: Partial<TokenKeysOptions> = {}) {
    const keys = await openTokenKeys({
      path: undefined,
      self: recordOf(name),
      members: () => names.map(recordOf),
      peers: () => names.filter((other) => other !== name).map(peerOf),
      logger: silent,
      ...more,
    });
    routers.set(name, createRouter(keys.routes!));
    return keys;
  }
  const cluster = { calls: 0, routers, open };
  return cluster;
}

it('accepts each signature until its token expires, and no key for more than two hours', async () => {
  const a = await clusterOf('a').open('a');
  const issued = [];
  for (let step = 0; step < 20; step++, now += HOUR / 4) {
    issued.push({ at: now, signature: await a.sign(DIGEST, now + HOUR) });
    for (const { at, signature } of issued) {
      if (now < at + HOUR) expect(await a.check(DIGEST, signature)).toBe('valid');
      if (now >= at + 2 * HOUR) expect(await a.check(DIGEST, signature)).toBe('invalid');
    }
  }
  expect(new Set(issued.map(({ signature }) => signature.key)).size).toBe(4);
});

it('drops a key that was drawn while the clock was ahead', async () => {
  const a = await clusterOf('a').open('a');
  const early = await a.sign(DIGEST, now + HOUR);
  now -= 24 * HOUR;
  expect(await a.check(DIGEST, early)).toBe('invalid');
  expect(await a.check(DIGEST, await a.sign(DIGEST, now + HOUR))).toBe('valid');
});

it('learns a key from any peer while its issuer hangs, with one call for all requests', async () => {
  const cluster = clusterOf('a', 'b', 'c');
  await cluster.open('b');
  const signature = await (await cluster.open('a')).sign(DIGEST, now + HOUR);
  cluster.routers.set('a', () => new Promise(() => undefined));
  const c = await cluster.open('c');
  cluster.calls = 0;
  expect(await Promise.all([1, 2, 3].map(() => c.check(DIGEST, signature)))).toEqual([
    'valid',
    'valid',
    'valid',
  ]);
  expect(await c.check(nativeDigest('other claims'), signature)).toBe('invalid');
  expect(await c.check(DIGEST, { ...signature, value: '!'.repeat(86) })).toBe('invalid');
  expect(cluster.calls).toBe(2);
});

it('calls an unknown key invalid only once every peer has answered', async () => {
  const cluster = clusterOf('a', 'b', 'c');
  const signature = await (await cluster.open('a')).sign(DIGEST, now + HOUR);
  const madeUp = { ...signature, key: '0'.repeat(64) };
  const issuer = cluster.routers.get('a')!;
  cluster.routers.delete('a');
  await cluster.open('b');
  const c = await cluster.open('c');
  for (const one of [signature, madeUp]) expect(await c.check(DIGEST, one)).toBe('unconfirmed');
  cluster.routers.set('a', issuer);
  expect([await c.check(DIGEST, signature), await c.check(DIGEST, madeUp)]).toEqual(['valid', 'invalid']);
});

it('issues tokens although its file is corrupt or cannot be written', () =>
  withTempDir(async (directory) => {
    writeFileSync(join(directory, 'corrupt'), '{"keys":[');
    const warn = jest.spyOn(silent, 'warn');
    for (const name of ['corrupt', 'missing/file']) {
      const a = await clusterOf('a').open('a', { path: join(directory, name) });
      expect(await a.check(DIGEST, await a.sign(DIGEST, now + HOUR))).toBe('valid');
    }
    expect(warn.mock.calls.map((logged) => logged.at(-1))).toEqual([expect.stringContaining('cannot write')]);
  }));

it('keeps the newest keys that fit a response, and lets no peer prolong one', () => {
  const keys = Array.from({ length: KEYS_MAX + 1 }, (_, age) => {
    const publicKey = encodeHex(nativeDigest(String(age)));
    return { publicKey, nodeKey: publicKey, expiresAt: now + HOUR - age };
  });
  const list = mergeKeyLists(NO_KEYS, { ...NO_KEYS, keys }, now);
  expect(list.keys).toEqual(keys.slice(0, -1));
  expect(JSON.stringify(list).length).toBeLessThan(PEER_API.tokenKeys.limits.bytesMax);
  const prolonged = { keys: [{ ...keys[0]!, expiresAt: now + 2 * HOUR }] };
  expect(mergeKeyLists(list, prolonged, now)).toEqual(list);
});
