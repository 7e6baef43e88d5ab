// Injected faults and concurrent operator actions. They are temporary and can overlap.
import {
  isJoint,
  memberIds,
  noMembers,
  type Change,
  type ConfChange,
  type Membership,
} from '../../src/server/consensus/raft/membership.ts';
import { noBytes } from '../../src/server/consensus/raft/message.ts';
import { ascending } from '../../src/server/consensus/raft/quorum.ts';
import { Member, type Cluster } from './member.ts';

const MOST_MEMBERS = 7;

type Fault = (cluster: Cluster) => void;

/** Each fault with its weight: how often it happens relative to the others. */
const faults: readonly (readonly [number, Fault])[] = [
  [6, crash],
  [3, targetLeaders],
  [4, partition],
  [3, cutOneWay],
  [2, lossyNetwork],
  [2, slowNetwork],
  [2, slowDisk],
  [1, breakDisk],
  [2, skewClock],
  [3, transferLeadership],
  [1, forgetLeader],
  [1, reportUnreachable],
  [5, changeMembership],
  [2, compareStates],
];

/**
 * Causes one fault after another until `over` returns true. Each run has its own selection and
 * pace, because some bugs only show when certain other faults do not occur.
 */
export function injectFaults(cluster: Cluster, over: () => boolean): void {
  const { env } = cluster;
  const pace = env.random.pick([200, 750, 1_500]);
  const mixture = faults.flatMap(([weight, fault]) => {
    return Array<Fault>(weight * env.random.pick([0, 0, 1, 6])).fill(fault);
  });
  const next = (): void => {
    env.later(env.between(25, pace), () => {
      if (over() || mixture.length === 0) return;
      const fault = env.random.pick(mixture);
      env.count(fault.name);
      fault(cluster);
      next();
    });
  };
  next();
}

/** Ends all faults and starts all members. */
export function clearFaults(cluster: Cluster): void {
  const { env, members } = cluster;
  env.note(() => 'all faults end');
  env.network.cut.clear();
  env.network.loss = 0;
  env.network.repeats = 0;
  env.network.delayMax = 10;
  for (const member of members.values()) {
    member.speed = 1;
    member.slowness = 1;
    member.start();
  }
}

/** The member with the latest membership. */
export function mostAdvanced(cluster: Cluster): Member | undefined {
  return [...cluster.members.values()].sort((a, b) => b.committed - a.committed)[0];
}

function lasting(cluster: Cluster, undo: () => void): void {
  const { env } = cluster;
  env.later(env.between(100, 2_000), undo);
}

const running = ({ members }: Cluster): readonly Member[] =>
  [...members.values()].filter((member) => member.isRunning);

// --- machines

/** Crashes one process, or all at once as a power failure would. */
function crash(cluster: Cluster): void {
  const { random } = cluster.env;
  const alive = running(cluster);
  if (alive.length === 0) return;
  const victims = random.chance(0.15) ? alive : [random.pick(alive)];
  for (const member of victims) {
    member.crash();
    lasting(cluster, () => member.start());
  }
}

/** Temporarily crashes or isolates each new leader within milliseconds of its election. */
function targetLeaders(cluster: Cluster): void {
  const { env } = cluster;
  const struck = new Set<number>();
  let over = false;
  const look = (): void => {
    for (const leader of leaders(cluster)) {
      const term = leader.status?.hardState.term ?? 0;
      if (struck.has(term)) continue;
      struck.add(term);
      if (env.random.chance(0.8))
        env.later(env.between(0, env.random.pick([10, 50, 200])), () => strike(cluster, leader));
    }
    if (!over) env.later(10, look);
  };
  look();
  lasting(cluster, () => (over = true));
}

function strike(cluster: Cluster, member: Member): void {
  const { random, network } = cluster.env;
  if (random.chance(0.5)) {
    member.crash();
    lasting(cluster, () => member.start());
    return;
  }
  const links = [...cluster.members.keys()].flatMap((id) => [`${id}-${member.id}`, `${member.id}-${id}`]);
  for (const link of links) network.cut.add(link);
  cluster.env.note(() => `the leader ${member.id} is cut off`);
  lasting(cluster, () => links.forEach((link) => network.cut.delete(link)));
}

function slowDisk(cluster: Cluster): void {
  const member = cluster.env.random.pick([...cluster.members.values()]);
  member.slowness = 5 + cluster.env.random.below(40);
  cluster.env.note(() => `the disk of ${member.id} is slow`);
  lasting(cluster, () => (member.slowness = 1));
}

/** Makes the next sync of a disk fail, which ends its member. */
function breakDisk(cluster: Cluster): void {
  const { disk } = cluster.env.random.pick([...cluster.members.values()]);
  disk.faults = { failSync: disk.syncs + 1 };
}

function skewClock(cluster: Cluster): void {
  const member = cluster.env.random.pick([...cluster.members.values()]);
  member.speed = cluster.env.random.pick([0.25, 0.5, 2, 3]);
  cluster.env.note(() => `the clock of ${member.id} goes ${member.speed} times as fast`);
  lasting(cluster, () => (member.speed = 1));
}

// --- network

function partition(cluster: Cluster): void {
  const { random, network } = cluster.env;
  const ids = [...cluster.members.keys()];
  const away = ids.filter(() => random.chance(0.4));
  const links = ids
    .flatMap((a) => ids.map((b) => [a, b] as const))
    .filter(([a, b]) => away.includes(a) !== away.includes(b))
    .map(([a, b]) => `${a}-${b}`);
  for (const link of links) network.cut.add(link);
  cluster.env.note(() => `members ${away.join(' ')} are cut off`);
  lasting(cluster, () => links.forEach((link) => network.cut.delete(link)));
}

function cutOneWay(cluster: Cluster): void {
  const { random, network } = cluster.env;
  const ids = [...cluster.members.keys()];
  const link = `${random.pick(ids)}-${random.pick(ids)}`;
  network.cut.add(link);
  cluster.env.note(() => `the way ${link} is cut`);
  lasting(cluster, () => network.cut.delete(link));
}

function lossyNetwork(cluster: Cluster): void {
  const { network, random } = cluster.env;
  network.loss = random.below(30) / 100;
  network.repeats = random.below(30) / 100;
  lasting(cluster, () => {
    network.loss = 0;
    network.repeats = 0;
  });
}

function slowNetwork(cluster: Cluster): void {
  const { network, random } = cluster.env;
  network.delayMax = 50 + random.below(600);
  lasting(cluster, () => (network.delayMax = 10));
}

// --- operators

function leaders(cluster: Cluster): readonly Member[] {
  return running(cluster).filter(({ leads }) => leads);
}

function transferLeadership(cluster: Cluster): void {
  const to = cluster.env.random.pick([...cluster.members.keys()]);
  for (const member of leaders(cluster)) member.order((node) => node.transferLeadership(to));
}

function forgetLeader(cluster: Cluster): void {
  cluster.env.random.pick([...cluster.members.values()]).order((node) => node.forgetLeader());
}

function reportUnreachable(cluster: Cluster): void {
  const id = cluster.env.random.pick([...cluster.members.keys()]);
  for (const leader of leaders(cluster)) leader.order((node) => node.reportUnreachable(id));
}

function changeMembership(cluster: Cluster): void {
  for (const leader of leaders(cluster)) {
    const change = randomChange(cluster, leader.membership);
    for (const { id } of change.changes) startMember(cluster, id);
    cluster.env.note(() => `an operator asks ${leader.id} for ${JSON.stringify(change.changes)}`);
    leader.order((node) => node.proposeConfChange(change));
  }
}

/** Makes the leader compare states. Members without a bug find no difference. */
function compareStates(cluster: Cluster): void {
  for (const leader of leaders(cluster)) leader.compare();
}

function startMember(cluster: Cluster, id: number): void {
  if (cluster.members.has(id)) return;
  const member = new Member(id, cluster);
  cluster.members.set(id, member);
  member.start();
}

/** Always leaves at least two voters. If the membership is joint, the change is to leave it. */
function randomChange(cluster: Cluster, membership: Membership): ConfChange {
  if (isJoint(membership)) return { transition: 'auto', changes: [], context: noBytes };
  const { random } = cluster.env;
  const count = random.chance(0.6) ? 1 : 2 + random.below(3);
  let voters = membership.voters;
  const changes: Change[] = [];
  for (let left = count; left > 0; left -= 1) {
    const id = 1 + random.below(MOST_MEMBERS);
    const others = voters.filter((voter) => voter !== id);
    const type = others.length < 2 ? 'voter' : random.pick(['voter', 'voter', 'learner', 'remove'] as const);
    voters = type === 'voter' ? ascending([...voters, id]) : others;
    changes.push({ type, id });
  }
  return { transition: random.pick(['auto', 'auto', 'implicit', 'explicit']), changes, context: noBytes };
}

/** Leaves a joint membership, so that the run does not end with one. */
export function settleMembership(cluster: Cluster): void {
  for (const leader of leaders(cluster)) {
    if (isJoint(leader.membership)) {
      leader.order((node) => node.proposeConfChange({ transition: 'auto', changes: [], context: noBytes }));
    }
  }
}

/** Starts all members and stops removed ones, which would otherwise campaign forever. */
export function matchProcesses(cluster: Cluster): void {
  const ids = memberIds(mostAdvanced(cluster)?.membership ?? noMembers);
  // No running member has opened its log yet.
  if (ids.length === 0) return;
  for (const member of cluster.members.values()) {
    if (!ids.includes(member.id)) member.crash();
    else member.start();
  }
}
