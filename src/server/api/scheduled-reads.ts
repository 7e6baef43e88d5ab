// Passes the expensive reads of the API through one scheduler.
import { type FastifyReply } from 'fastify';
import { nodeClock } from '../../core/base/clock.ts';
import { checkConnected } from '../http-toolkit/disconnect.ts';
import { ReadScheduler, type ReadOptions } from '../runtime/read/read-scheduler.ts';
import { ownerOf } from '../http-toolkit/owner.ts';

/** `read` should include serialization. It is skipped if the client has disconnected. */
export type ScheduleRead = <Result>(
  reply: FastifyReply,
  read: () => Result | Promise<Result>,
  options?: ReadOptions,
) => Promise<Result>;

export function scheduledReads(searchThreads = 1): ScheduleRead {
  const scheduler = new ReadScheduler(nodeClock, searchThreads);
  return (reply, read, options) => {
    const run = () => {
      checkConnected(reply);
      return read();
    };
    return scheduler.schedule(ownerOf(reply.request.credential) ?? '', run, options);
  };
}
