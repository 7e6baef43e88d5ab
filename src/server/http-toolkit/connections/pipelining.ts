// Handles the pipelined requests of a connection one at a time. Node would start all of them at
// once, and never closes a response that is still queued when the client disconnects, so whatever
// it had reserved would stay reserved.
import { type RequestListener } from 'node:http';
import { type Socket } from 'node:net';
import { type Pacing } from './pacing.ts';

/** A connection with more waiting requests is closed, because Node keeps reading them. */
export const PIPELINED_MAX = 32;

export function oneAtATime(listener: RequestListener, pacing: Pick<Pacing, 'start'>): RequestListener {
  const waiting = new WeakMap<Socket, number>();
  return (request, response) => {
    if (response.socket) {
      listener(request, response);
      return;
    }
    const { socket } = request;
    const count = (waiting.get(socket) ?? 0) + 1;
    waiting.set(socket, count);
    if (count > PIPELINED_MAX) socket.destroy();
    const start = (): void => {
      waiting.set(socket, waiting.get(socket)! - 1);
      if (!socket.destroyed) listener(request, response);
    };
    // Node finishes attaching the response after this event.
    response.once('socket', () => queueMicrotask(() => pacing.start(socket, start)));
  };
}
