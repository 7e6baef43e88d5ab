// Members connected through a fake relay, on a virtual clock.
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { virtualClock } from '../../../testutils/fakes/virtual-clock.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { memoryDisk, openMemoryStore } from '../../server/storage/memory.ts';
import { TabMember, type RelayConnection, type RelayConnectionOptions } from './tab-member.ts';
import { describeAgreement, describeCluster, viewOf, type View } from './view-model.ts';

interface Connection extends RelayConnectionOptions {
  readonly number: number;
  readonly life: Uint8Array;
}

function open() {
  const clock = virtualClock();
  const random = seededRandom(1);
  const connections = new Map<number, Connection>();
  /** Hooks for tampering with in-flight messages, and for delaying those of a member. */
  const relay = { pass: (message: Uint8Array) => message, delayMs: (_from: number) => 2 };
  let last = 0;

  function broadcastPeers(): void {
    const present = Array.from(connections, ([connection, { number, key, life }]) => ({
      connection,
      number,
      key: encodeHex(key),
      life: encodeHex(life),
    }));
    for (const [own, { onList, life }] of connections) onList(JSON.stringify({ own, present }), life);
  }

  const connectAs =
    (number: number) =>
    (options: RelayConnectionOptions): RelayConnection => {
      last += 1;
      const own = last;
      clock.soon(() => {
        connections.set(own, { ...options, number, life: random.bytes(16) });
        broadcastPeers();
      });
      return {
        send(to, bytes) {
          clock.after(relay.delayMs(number), () => connections.get(to)?.onBytes(own, relay.pass(bytes)));
          return true;
        },
        close() {
          connections.delete(own);
          broadcastPeers();
        },
      };
    };

  const openTab = (number: number, disk = memoryDisk()): Promise<TabMember> =>
    TabMember.open({
      number,
      room: 'main',
      store: openMemoryStore(disk),
      connect: connectAs(number),
      clock,
      random: (length) => random.bytes(length),
      now: () => 1_000_000 + Math.floor(clock.now()),
      onChange: () => undefined,
    });
  /** Polls every 100 ms of virtual time, for up to a minute. */
  const until = async (condition: () => boolean): Promise<void> => {
    const end = clock.now() + 60_000;
    while (clock.now() < end && !condition()) {
      const next = clock.now() + 100;
      await clock.run(() => clock.now() >= next);
    }
    expect(condition()).toBe(true);
  };
  return { relay, clock, sit: openTab, until };
}

const sizeOf = (tab: TabMember): number => viewOf(tab)?.size ?? 0;
const isAgreed = (tab: TabMember): boolean => describeAgreement(viewOf(tab)!).isGood;

it('bootstraps with member 0, joins others, and rejects a duplicate member number', async () => {
  const { sit: openTab, until } = open();
  const one = await openTab(1);
  const disk = memoryDisk();
  const zero = await openTab(0, disk);
  await until(() => viewOf(one)?.members.length === 2);
  void one.member!.add('a', 1);
  await until(() => isAgreed(zero) && isAgreed(one));
  expect(describeAgreement(viewOf(zero)!).text).toBe('Members 0 and 1 have signed the same state');

  const forged = await openTab(1);
  await until(() => forged.failure !== undefined);
  expect(forged.failure?.code).toBe('node-mismatch');
  expect(forged.member).toBeUndefined();
  expect(viewOf(zero)).toMatchObject({ refused: [1], size: 1 });

  await zero.close();
  await until(() => describeCluster(viewOf(one)!) === 'No leader: quorum requires 2 of 2 members, 1 online');
  const again = await openTab(0, disk);
  await until(() => sizeOf(again) === 1 && isAgreed(again) && isAgreed(one));
  expect(again.publicKey).toEqual(zero.publicKey);
});

it('shows a tab that joins late that the others have signed its state', async () => {
  const { relay, sit: openTab, until } = open();
  relay.delayMs = () => 150;
  const first = await openTab(0);
  await until(() => first.member?.log.status().isLeader === true);
  void first.member!.add('a', 1);
  await until(() => sizeOf(first) === 1);
  const late = await openTab(1);
  await until(() => sizeOf(late) === 1 && isAgreed(late) && isAgreed(first));
});

it.each([
  [2, 1_000],
  [1_000, 2],
  // The following delays outlast the timeout of a request.
  [2, 15_000],
  [15_000, 2],
])('admits a third tab once if its join requests take %i and %i ms', async (first, second) => {
  const { relay, clock, sit: openTab, until } = open();
  const tabs = [await openTab(0), await openTab(1)];
  await until(() => tabs.every((tab) => viewOf(tab)?.members.length === 2));
  const delays = [first, second];
  relay.delayMs = (from) => (from === 2 ? delays.shift() : undefined) ?? 2;
  tabs.push(await openTab(2));
  const settled = clock.now() + first + second + 1_000;
  await until(() => clock.now() > settled);
  void tabs[0]!.member!.add('a', 1);
  await until(() => tabs.every((tab) => sizeOf(tab) === 1));
  expect(tabs[0]!.member!.known().map(({ id }) => id)).toEqual([1, 2, 3]);
});

it('converges although the relay corrupts messages', async () => {
  const { relay, sit: openTab, until } = open();
  const tabs = [await openTab(0), await openTab(1), await openTab(2)];
  await until(() => tabs.every((tab) => viewOf(tab)?.members.length === 3));
  const random = seededRandom(2);
  relay.pass = (message) =>
    random.chance(0.3)
      ? message.map((byte, at) => (at === random.below(message.length) ? byte + 1 : byte))
      : message;
  for (const [at, tab] of tabs.entries()) void tab.member!.add('from', at);
  await until(() => tabs.every((tab) => sizeOf(tab) === 3 && isAgreed(tab)));
  expect(new Set(tabs.map((tab) => JSON.stringify(viewOf(tab)!.events))).size).toBe(1);
});

it('reports no quorum size before it knows the voters', () => {
  const view: Partial<View> = { members: [], term: 0 };
  expect(describeCluster(view as View)).toBe('Joining the cluster');
});
