// Passes the expensive reads of the API through one scheduler.
import { type FastifyReply } from 'fastify';
import { nodeClock } from '../../core/base/clock.ts';
import { checkConnected } from '../http-toolkit/connections/disconnect.ts';
import { ReadScheduler, type ReadOptions } from '../runtime/read/read-scheduler.ts';
import { readOwnerOf } from '../http-toolkit/owner.ts';

/**
 * `read` should include serialization. It is skipped if the client has disconnected. `tenant` is
 * the tenant that the request names.
 */
export type ScheduleRead = <Result>(
  reply: FastifyReply,
  read: () => Result | Promise<Result>,
  options?: ReadOptions & { readonly tenant?: string | undefined },
) => Promise<Result>;

export function scheduledReads(searchThreads = 1): ScheduleRead {
  const scheduler = new ReadScheduler(nodeClock, searchThreads);
  return (reply, read, options) => {
    const run = () => {
      checkConnected(reply);
      return read();
    };
    return scheduler.schedule(readOwnerOf(reply.request.credential, options?.tenant) ?? '', run, options);
  };
}
