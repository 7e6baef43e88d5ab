// Liveness during catch-ups: the leader fails while others copy from it, and stays down. The
// remaining majority must append. In faults.ts every member returns, which hides a wait for one.
import { DIGEST_BYTES } from '../../src/core/crypto/hash.ts';
import { NONCE_BYTES } from '../../src/server/state/record.ts';
import { requestOf } from '../fixtures/records.ts';
import { START_TIME, type Cluster, type Member } from './member.ts';
import { bootstrap } from './simulate.ts';
import { expectAppend, leader, running, wait } from './waiting.ts';

const ROUNDS = 3;
const APPENDS_MAX = 20;
/** How long the scenario waits for an event that may not happen in this run. */
const STEP_MS = 3_000;
const LARGE_BATCH = 48;
/** An import takes whole batches, so its chunks must be larger than any batch. */
const CHUNK_ENTRIES = 64;

export async function failDuringCatchUp(base: Cluster): Promise<void> {
  const { random } = base.env;
  // Logs are compacted early, and an import takes several writes.
  const settings = {
    ...base.settings,
    tail: { records: random.pick([0, 2]), bytes: 1e6 },
    syncBytes: 200,
    chunkEntries: CHUNK_ENTRIES,
  };
  const cluster = { ...base, settings };
  await bootstrap(cluster, random.pick([3, 3, 5]));
  for (let round = 0; round < ROUNDS; round++) {
    for (const member of cluster.members.values()) member.start();
    await expectAppend(cluster);
    await loseLeader(cluster);
  }
}

async function loseLeader(cluster: Cluster): Promise<void> {
  const { env, members } = cluster;
  const { random } = env;
  const minority = members.size >> 1;
  const lagging = pickSome(
    cluster,
    running(cluster).filter(({ leads }) => !leads),
    minority,
  );
  for (const member of lagging) member.crash();
  for (let left = 4 + random.below(APPENDS_MAX); left > 0; left--)
    await append(cluster, 1, 1 + random.below(8));
  await append(cluster, random.pick([1, 3, 5]), LARGE_BATCH);

  // A follower that crashes now has the last records, but may not know that they are committed.
  const source = leader(cluster);
  const followers = running(cluster).filter((member) => member !== source);
  for (const member of followers) if (random.chance(0.8)) member.crash();
  const received = (): number => env.tally.get('Raft snapshot received') ?? 0;
  const before = received();
  const end = env.clock.now() + STEP_MS;
  for (const member of lagging) member.start();
  await env.run(() => received() > before || env.clock.now() >= end);
  await interruptCatchUp(cluster, lagging[0]!, source?.state?.balloon.size ?? 0);
  source?.crash();

  for (const member of lagging) if (random.chance(0.3)) member.crash();
  const lost = [source, ...pickSome(cluster, followers, random.below(minority))];
  for (const member of members.values())
    if (lost.includes(member)) member.crash();
    else member.start();
  if (random.chance(0.5)) await restartAfterImport(cluster, lagging[0]!);
  await expectAppend(cluster);
}

/** Restarts a member just when its database has got records that its WAL may lack. */
async function restartAfterImport({ env }: Cluster, member: Member): Promise<void> {
  const end = env.clock.now() + 3 * STEP_MS;
  const finished = (): number => env.tally.get('caught up') ?? 0;
  const before = finished();
  await env.run(() => finished() > before || env.clock.now() >= end);
  member.crash();
  member.start();
}

/** Waits for a random moment of the catch-up, or for its last events, which few moments hit. */
async function interruptCatchUp(cluster: Cluster, member: Member, size: number): Promise<void> {
  const { env } = cluster;
  if (env.random.chance(0.5)) return wait(cluster, env.between(0, env.random.pick([10, 50, 300])));
  const almost = size - env.random.below(3) * LARGE_BATCH;
  const end = env.clock.now() + STEP_MS;
  return env.run(() => (member.state?.balloon.size ?? 0) >= almost || env.clock.now() >= end);
}

/** Proposes the records together. Returns once the leader has applied them, before the others. */
async function append(cluster: Cluster, records: number, events: number): Promise<void> {
  const { clock, random } = cluster.env;
  const { state, driver } = leader(cluster) ?? {};
  if (!state || !driver) return;
  const size = state.balloon.size + records * events;
  for (let count = 0; count < records; count++) {
    const requests = [requestOf({ eventDigests: random.bytes(events * DIGEST_BYTES) })];
    driver.propose(
      state.encode({ time: START_TIME + Math.floor(clock.now()), requests }, random.bytes(NONCE_BYTES))
        .payload,
    );
  }
  const end = clock.now() + STEP_MS;
  await cluster.env.run(() => state.balloon.size >= size || clock.now() >= end);
}

function pickSome({ env }: Cluster, members: readonly Member[], count: number): readonly Member[] {
  const picked = new Set<Member>();
  while (picked.size < Math.min(count, members.length)) picked.add(env.random.pick(members));
  return [...picked];
}
