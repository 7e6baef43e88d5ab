// How a scenario lets time pass, and requires progress within a limit.
import { requestOf } from '../fixtures/records.ts';
import { type Cluster, type Member } from './member.ts';

const LIMIT_MS = 30_000;
const POLL_MS = 250;

export function wait({ env }: Cluster, ms: number): Promise<void> {
  const end = env.clock.now() + ms;
  return env.run(() => env.clock.now() >= end);
}

/** Appends through every running member, so each has also caught up. */
export async function expectAppend(cluster: Cluster): Promise<void> {
  await retry(cluster, 'a majority elects a leader', () => leader(cluster) !== undefined);
  const waiting = new Set(running(cluster));
  await retry(cluster, 'a majority appends', () => {
    for (const member of leader(cluster) ? waiting : [])
      member.add(requestOf({ eventDigests: cluster.env.random.bytes(32) }), (response) => {
        if (typeof response === 'object') waiting.delete(member);
      });
    return waiting.size === 0;
  });
}

export async function retry(cluster: Cluster, what: string, attempt: () => boolean): Promise<void> {
  for (let waitedMs = 0; !attempt(); waitedMs += POLL_MS) {
    if (waitedMs > LIMIT_MS || cluster.env.failure !== undefined)
      throw new Error(`not within ${LIMIT_MS} ms: ${what}`);
    await wait(cluster, POLL_MS);
  }
}

export const running = ({ members }: Cluster): readonly Member[] =>
  [...members.values()].filter(({ isRunning }) => isRunning);
export const leader = (cluster: Cluster): Member | undefined => running(cluster).find(({ leads }) => leads);
