// Faults take effect as configured, and only on the peer they are set for.
import { generateKeyPairSync } from 'node:crypto';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { freePort } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { publicKeyOf } from '../../../core/crypto/ed25519-node.ts';
import { QedError } from '../../../core/base/errors.ts';
import { createDelayQueue } from './fault-injection.ts';
import { createCredentials } from './mutual-tls.ts';
import { type MemberRecord } from './members.ts';
import { openTransport, type Transport } from './transport.ts';
import { silent } from '../../../../testutils/fixtures/silent-logger.ts';

describe('delay queue', () => {
  it('preserves order when the delay changes and drops messages on a cut link', async () => {
    const random = seededRandom(3);
    const line = createDelayQueue(() => performance.now());
    const passed: number[] = [];
    const sent: number[] = [];
    for (let at = 0; at < 200; at++) {
      const isCut = random.chance(0.2);
      if (!isCut) sent.push(at);
      line.pass({ cutTo: isCut, delayMs: random.pick([0, 0, 1.3, 2.9, 0.4]) }, () => passed.push(at));
      if (random.chance(0.1)) await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await until('all messages', () => passed.length === sent.length);
    expect(passed).toEqual(sent);
    line.pass({ delayMs: 0 }, () => passed.push(-1));
    expect(passed.at(-1)).toBe(-1);
    line.pass({ delayMs: 1 }, () => passed.push(-2));
    line.close();
    await new Promise((resolve) => setTimeout(resolve, 5));
    expect(passed).not.toContain(-2);
  });
});

describe('two nodes', () => {
  const seen: string[] = [];
  let transports: [Transport, Transport];
  let records: [MemberRecord, MemberRecord];

  async function openBoth(): Promise<void> {
    const keys = [1, 2].map(() => generateKeyPairSync('ed25519').privateKey);
    const members = await Promise.all(
      keys.map(async (key, at) => ({
        id: at + 1,
        nodeId: `n${at + 1}`,
        nodeKey: publicKeyOf(key),
        raftAddr: `127.0.0.1:${await freePort()}`,
        httpAddr: '127.0.0.1:1',
        mgmtAddr: '127.0.0.1:2',
      })),
    );
    const opened = await Promise.all(
      members.map(async ({ id, raftAddr }, at) =>
        openTransport({
          credentials: createCredentials(keys[at]!),
          address: raftAddr,
          ownId: id,
          now: () => performance.now(),
          tickMs: 8,
          callersOf: (key) =>
            members
              .filter(({ nodeKey }) => Buffer.from(nodeKey).equals(key))
              .map(({ id: caller }) => ({ id: caller, role: 'member' })),
          onMessage: (from) => Boolean(seen.push(`message ${from} to ${id}`)),
          onCommand: () => Promise.resolve('done'),
          onFetch: () => Promise.resolve(new Uint8Array(1)),
          logger: silent,
          onUnreachable: () => undefined,
          onConnected: () => undefined,
          onRemoved: () => undefined,
        }),
      ),
    );
    const [a, b] = opened;
    transports = [a!, b!];
    records = [members[0]!, members[1]!];
    for (const transport of opened) transport.setPeers(members);
    await until('both streams', () => {
      for (const transport of opened) transport.ping();
      return a!.isConnected(2) && b!.isConnected(1);
    });
  }

  beforeAll(openBoth);
  afterAll(() => Promise.all(transports.map((transport) => transport.close())));

  async function roundTrip(): Promise<readonly [number, number]> {
    const [a, b] = transports;
    const before = [a.roundTripMs(2), b.roundTripMs(1)];
    await until('new round trips', () => {
      a.ping();
      b.ping();
      return a.roundTripMs(2) !== before[0] && b.roundTripMs(1) !== before[1];
    });
    // Pings sent before the change may still be in flight.
    await until('the last message', async () => {
      const last = [a.roundTripMs(2), b.roundTripMs(1)];
      await new Promise((resolve) => setTimeout(resolve, 60));
      return last[0] === a.roundTripMs(2) && last[1] === b.roundTripMs(1);
    });
    return [a.roundTripMs(2)!, b.roundTripMs(1)!];
  }

  it('measure a delay injected on either node', async () => {
    const [a, b] = transports;
    for (const [faultA, faultB, leastMs] of [
      [{ delayMs: 20 }, {}, 20],
      [{}, { delayMs: 20 }, 20],
      [{ delayMs: 12 }, { delayMs: 12 }, 24],
    ] as const) {
      a.setFault('n2', faultA);
      b.setFault('n1', faultB);
      // A pause of the process lengthens a round trip, so the upper limit gets several attempts.
      const measured: number[] = [];
      await until('both round trips are short', async () => {
        measured.push(...(await roundTrip()));
        return Math.max(...measured.slice(-2)) < leastMs + 500;
      });
      // Each timer may fire slightly more than a millisecond early, and a round trip passes two at
      // most.
      expect(Math.min(...measured)).toBeGreaterThan(leastMs - 5);
    }
    a.setFault('n2', {});
    b.setFault('n1', {});
  });

  it('drop messages in one-way and two-way partitions', async () => {
    const [a, b] = transports;
    const both = (): void => {
      a.send(2, new Uint8Array(1));
      b.send(1, new Uint8Array(1));
    };
    seen.length = 0;
    both();
    await until('both', () => seen.length === 2);
    a.setFault('n2', { cutTo: true });
    seen.length = 0;
    both();
    await until('the forward direction', () => seen.length === 1);
    expect(seen).toEqual(['message 2 to 1']);
    await expect(a.peer(records[1]).fetch('x')).rejects.toMatchObject({ code: 'unreachable' });
    a.setFault('n2', { cutFrom: true });
    seen.length = 0;
    both();
    await until('the reverse direction', () => seen.length === 1);
    expect(seen).toEqual(['message 1 to 2']);
    await expect(b.peer(records[0]).fetch('x')).rejects.toThrow(QedError);
    a.setFault('n2', {});
    expect(await b.peer(records[0]).fetch('x')).toHaveLength(1);
  });
});

it('starts no negative timer when a delay is lifted with messages queued', () => {
  const original = globalThis.setTimeout;
  const delays: number[] = [];
  Object.assign(globalThis, { setTimeout: (_run: unknown, ms: number) => void delays.push(ms) });
  let time = 0;
  const queue = createDelayQueue(() => (time += 10));
  for (const delayMs of [1, 0]) queue.pass({ delayMs }, () => undefined);
  globalThis.setTimeout = original;
  expect(delays).toEqual([1, 0]);
});
