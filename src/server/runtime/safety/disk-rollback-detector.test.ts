// Handshake counters between two nodes whose disks lose unsynced data or are rolled back.
import { createFakeDisk, type FakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../../core/base/errors.ts';
import {
  createRollbackDetector,
  mayParticipate,
  openHandshakeCounters,
  TIMEOUT_MS,
  type RollbackDetector,
} from './disk-rollback-detector.ts';
import { createRouter } from '../../consensus/peers/peer-call.ts';

// Each letter is a node, and the node under test is a.
it.each([
  ['', 'a', '', 0, true],
  ['bc', 'abc', 'bc', 0, true],
  ['bc', 'abc', 'b', TIMEOUT_MS - 1, false],
  ['bc', 'abc', 'b', TIMEOUT_MS, true],
  ['bc', 'abc', '', Infinity, false],
  ['b', 'ab', '', Infinity, false],
  ['bcde', 'abcde', 'b', Infinity, false],
  ['bcde', 'abcde', 'bc', TIMEOUT_MS, true],
  // Learners and removed members count neither for nor against a majority.
  ['bcd', 'abc', 'b', TIMEOUT_MS, true],
  ['bcd', 'abc', 'd', Infinity, false],
  ['bcd', 'bcd', 'b', Infinity, false],
  ['de', 'ade', 'bc', Infinity, false],
])(
  'participates with peers %j, voters %j and responses %j after %d ms: %s',
  (peers, voters, responded, waitedMs, expected) => {
    const named = (names: string) =>
      Array.from(names, (nodeId) => ({ nodeId, id: 1 + 'abcde'.indexOf(nodeId) }));
    const cluster = { ownId: 1, peers: named(peers), voters: named(voters) };
    expect(mayParticipate({ ...cluster, responded: new Set(responded), waitedMs })).toBe(expected);
  },
);

interface Side {
  readonly nodeId: string;
  /** Changes when the node rejoins. */
  ownId: number;
  disk: FakeDisk;
  detector?: RollbackDetector;
  rollbacks: number;
  /** What happens to its messages. */
  way: 'open' | 'closed' | 'responses are lost';
  responded: number;
  lost: number;
}

const random = seededRandom(41);
const sides: Side[] = [];
afterEach(async () => {
  await Promise.all(sides.splice(0).map(stop));
});

function side(nodeId: string): Side {
  const ownId = sides.length + 1;
  const made: Side = {
    nodeId,
    ownId,
    disk: createFakeDisk(),
    rollbacks: 0,
    way: 'open',
    responded: 0,
    lost: 0,
  };
  sides.push(made);
  return made;
}

async function stop(one: Side): Promise<void> {
  await one.detector?.close();
  delete one.detector;
}

async function start(one: Side, other: Side): Promise<void> {
  const members = ['a', 'b'].map((nodeId, at) => ({ nodeId, id: at + 1 }));
  async function query(path: string): Promise<Uint8Array> {
    const response =
      one.way === 'closed' ? undefined : await createRouter(other.detector?.routes ?? [])(path);
    if (response && one.way === 'responses are lost') one.lost += 1;
    if (!response || one.way !== 'open') throw new QedError('unreachable', 'no response');
    one.responded += 1;
    return response;
  }
  one.detector = createRollbackDetector({
    engine: {
      ownId: one.ownId,
      peers: () => [{ nodeId: other.nodeId, fetch: query }],
      members: () => members,
      voters: () => members,
    },
    book: await openHandshakeCounters('/raft', one.disk),
    isNew: false,
    everyMs: 1,
    onCheckpoint: () => Promise.resolve(true),
    onLacking: () => undefined,
    onRollback: () => (one.rollbacks += 1),
  });
  one.detector.start(() => undefined);
}

async function awaitHandshakes(one: Side, more: number): Promise<void> {
  const wanted = one.responded + more;
  await until(`${one.nodeId} completes a handshake`, () => one.responded >= wanted || one.rollbacks > 0);
}

/** Two nodes after a handshake. The first is stopped. */
async function connectedPair(): Promise<[Side, Side]> {
  const a = side('a');
  const b = side('b');
  await start(b, a);
  await start(a, b);
  await awaitHandshakes(a, 3);
  await stop(a);
  return [a, b];
}

it('never mistakes a crash or a lost response for a rollback', async () => {
  const a = side('a');
  const b = side('b');
  await start(b, a);
  for (let life = 0; life < 8; life++) {
    await start(a, b);
    await awaitHandshakes(a, 3);
    a.way = 'responses are lost';
    const { lost } = a;
    await until('one is lost', () => a.lost > lost);
    await stop(a);
    a.way = 'open';
    a.disk = a.disk.restart('any', random);
  }
  await start(a, b);
  await awaitHandshakes(a, 3);
  expect([a.rollbacks, b.rollbacks]).toEqual([0, 0]);
  expect(a.detector?.mayParticipate()).toBe(true);
});

it('detects a rollback, even after a start without its peer', async () => {
  const [a, b] = await connectedPair();
  const copy = a.disk.restart('written', random);
  // A single start after the copy was made is enough to tell the two apart.
  await start(a, b);
  await awaitHandshakes(a, 2);
  await stop(a);
  a.disk = copy;
  a.way = 'closed';
  for (let life = 0; life < 3; life++) {
    await start(a, b);
    expect(a.detector?.mayParticipate()).toBe(false);
    await stop(a);
  }
  a.way = 'open';
  await start(a, b);
  await until('a detects the rollback', () => a.rollbacks > 0);
  expect(a.detector?.mayParticipate()).toBe(false);
  expect(b.rollbacks).toBe(0);
});

it('reports no rollback while a rejoined node replays its old membership', async () => {
  const [a, b] = await connectedPair();
  a.disk = createFakeDisk();
  a.ownId = 3;
  await start(a, b);
  await until('the node participates', () => a.detector?.mayParticipate() === true);
  await awaitHandshakes(b, 5);
  expect(a.rollbacks).toBe(0);
});
