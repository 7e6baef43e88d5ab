// Ends the work of a request whose client has gone.
import { type FastifyReply } from 'fastify';
import { QedError } from '../../../core/base/errors.ts';

/** Call before reserving anything that the `close` event releases. */
export function checkConnected({ raw }: FastifyReply): void {
  if (raw.destroyed) throw disconnected();
}

export const disconnected = (): QedError => new QedError('bad-request', 'the client has disconnected');
