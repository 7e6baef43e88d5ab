// One node of the simulation, without faults, for tests that count its work in virtual time.
import { sleep } from '../../src/core/base/sleep.ts';
import { readAll } from '../../src/server/ingest/http/append-bodies.ts';
import { seededRandom } from '../fixtures/random.ts';
import { Bucket } from './bucket.ts';
import { Member, type MemberOptions, type Running } from './member.ts';
import { payloadOf } from './place.ts';
import { ReplicatedLog } from './replicated-log.ts';
import { virtualProcess } from './virtual-process.ts';

export const SEGMENT_EVENTS = 256;

export interface LoneMember extends Running {
  readonly member: Member;
  readonly bucket: Bucket;
  readonly log: ReplicatedLog;
  /** Advances both clocks, but no timer. */
  readonly skip: (ms: number) => void;
  /** Appends so many events in one request. */
  readonly append: (count: number) => Promise<void>;
  /** Appends a segment's number of events so many times, and waits until the archive has them. */
  readonly archiveSegments: (count: number) => Promise<void>;
}

export interface LoneOptions extends Pick<MemberOptions, 'evicts' | 'publishMs'> {
  readonly locksCheckpoints?: boolean;
}

export async function withLoneMember<Result>(
  { locksCheckpoints = false, ...options }: LoneOptions,
  work: (lone: LoneMember) => Promise<Result>,
): Promise<Result> {
  const random = seededRandom(0);
  const time = virtualProcess(random);
  const onChange = (): void => undefined;
  const log = new ReplicatedLog(1, random);
  const bucket = new Bucket(random, onChange);
  bucket.locksCheckpoints = locksCheckpoints;
  const member = new Member({ ...options, id: 0, random, log, bucket, onChange, trace: undefined });

  async function append(count: number): Promise<void> {
    const { node, state } = member.running!;
    const read = (at: number) => ({ event: payloadOf(state.balloon.size + at), tenant: undefined });
    await node.writer.add({ key: undefined, ...readAll(count, read) });
  }

  async function archiveSegments(count: number): Promise<void> {
    const { state, archive } = member.running!;
    for (let i = 0; i < count; i++) await append(SEGMENT_EVENTS);
    while (archive.pollProgress().size < state.balloon.size) await sleep(100);
  }

  let hasEnded = false;
  try {
    const result = member
      .start()
      .then(() =>
        work({ ...member.running!, member, bucket, log, skip: time.skip, append, archiveSegments }),
      );
    void Promise.allSettled([result]).then(() => (hasEnded = true));
    await time.clock.run(() => hasEnded);
    return await result;
  } finally {
    time.restore();
  }
}
