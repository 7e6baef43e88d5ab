// A cluster of complete nodes with disks in memory and real connections.
import { joinAs, recordOf } from '../../../testutils/fixtures/engine-cluster.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { dumpIdempotency } from '../../../testutils/fixtures/dump-idempotency.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import {
  openTestNode,
  testDisks,
  type TestDisks,
  type TestNode,
} from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { privateKeyFromSeed } from '../../core/crypto/ed25519-node.ts';
import { type EmbeddedEngineOptions } from '../consensus/embedded/cluster.ts';
import { type Added } from './write/proposer.ts';

const logKey = privateKeyFromSeed(new Uint8Array(32).fill(1));
export const random = seededRandom(17);
/** Compact early, so that a stopped node needs a catch-up. */
const engine = { tickMs: 25, electionTicks: 13, tail: { records: 3, bytes: 1e6 }, segmentBytes: 2000 };

export interface TestMember {
  disks: TestDisks;
  readonly address: string;
  opened?: TestNode;
}

const testMembers: TestMember[] = [];

export async function closeAll(): Promise<void> {
  await Promise.all(testMembers.splice(0).map(close));
}

async function createPlace(nodeId: string): Promise<TestMember> {
  const testMember = { disks: testDisks(nodeId, logKey), address: `127.0.0.1:${await freePort()}` };
  testMembers.push(testMember);
  return testMember;
}

function selfOf({ disks, address }: TestMember): ReturnType<typeof recordOf> {
  return recordOf({ ...disks.identity, address });
}

export async function open(
  testMember: TestMember,
  start: EmbeddedEngineOptions['start'] = 'resume',
): Promise<TestNode> {
  const { nodeKey: _, ...self } = selfOf(testMember);
  const { disks, address } = testMember;
  testMember.opened = await openTestNode({ disks, engine: { ...engine, self, listen: address, start } });
  return testMember.opened;
}

export async function close(testMember: TestMember): Promise<void> {
  const { opened } = testMember;
  delete testMember.opened;
  await opened?.node.close();
}

export async function joinThrough(member: TestMember, testMember: TestMember): Promise<void> {
  await open(testMember, await joinAs(member.opened!.node.cluster.admin, selfOf(testMember)));
}

export async function startThree(): Promise<[TestMember, TestMember, TestMember]> {
  const a = await createPlace('a');
  const b = await createPlace('b');
  const c = await createPlace('c');
  await open(a, 'found');
  for (const testMember of [b, c]) await joinThrough(a, testMember);
  await until('all are voters', () => {
    const members = a.opened!.node.cluster.members();
    return members.length === 3 && members.every(({ isVoter }) => isVoter);
  });
  return [a, b, c];
}

/** Adds events, without an idempotency key unless one is given. */
export function add({ opened }: TestMember, events = 1, key?: Uint8Array): Promise<Added> {
  return opened!.node.writer.add({ key, eventDigests: random.bytes(32 * events) });
}

/** Adds so many records that the engines no longer have those that a stopped node needs. */
export async function addMuch(at: readonly TestMember[]): Promise<void> {
  for (let count = 0; count < 15; count++) await add(at[0]!, 20, random.bytes(16));
  for (const { opened } of at) {
    const { node, state, engine } = opened!;
    await node.reader.linearize();
    await engine.compact(state.position);
  }
}

export async function expectSame(all: readonly TestMember[]): Promise<void> {
  await Promise.all(all.map(({ opened }) => opened!.node.reader.linearize()));
  const [first, ...others] = all.map(({ opened }) => {
    const { balloon, count, stateDigest } = opened!.state;
    return {
      count,
      snapshot: balloon.snapshot,
      state: stateDigest(count),
      keys: dumpIdempotency(opened!.state),
    };
  });
  for (const other of others) expect(other).toEqual(first);
}

export const isCaughtUp = ({ opened }: TestMember): boolean => opened!.node.health.status().isReady;
export const loggedBy = ({ opened }: TestMember): string => opened!.logged.join('\n');
