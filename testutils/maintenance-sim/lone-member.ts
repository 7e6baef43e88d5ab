// One node of the simulation, without faults, for tests that count its work in virtual time.
import { sleep } from '../../src/core/base/sleep.ts';
import { readAll } from '../../src/server/ingest/http/append-bodies.ts';
import { seededRandom } from '../fixtures/random.ts';
import { Bucket } from './bucket.ts';
import { Member, type Running } from './member.ts';
import { payloadOf } from './place.ts';
import { ReplicatedLog } from './replicated-log.ts';
import { virtualProcess } from './virtual-process.ts';

export const SEGMENT_EVENTS = 256;

export interface LoneMember extends Running {
  readonly member: Member;
  /** Appends a segment's number of events so many times, and waits until the archive has them. */
  readonly archiveSegments: (count: number) => Promise<void>;
}

export async function withLoneMember<Result>(
  { evicts }: { readonly evicts: boolean },
  work: (lone: LoneMember) => Promise<Result>,
): Promise<Result> {
  const random = seededRandom(0);
  const time = virtualProcess(random);
  const onChange = (): void => undefined;
  const log = new ReplicatedLog(1, random);
  const bucket = new Bucket(random, onChange);
  const member = new Member({ id: 0, random, log, bucket, evicts, onChange, trace: undefined });

  async function archiveSegments(count: number): Promise<void> {
    const { node, state, archive } = member.running!;
    const read = (at: number) => ({ event: payloadOf(state.balloon.size + at), tenant: undefined });
    for (let i = 0; i < count; i++)
      await node.writer.add({ key: undefined, ...readAll(SEGMENT_EVENTS, read) });
    while (archive.pollProgress().size < state.balloon.size) await sleep(100);
  }

  let hasEnded = false;
  try {
    const result = member.start().then(() => work({ ...member.running!, member, archiveSegments }));
    void Promise.allSettled([result]).then(() => (hasEnded = true));
    await time.clock.run(() => hasEnded);
    return await result;
  } finally {
    time.restore();
  }
}
