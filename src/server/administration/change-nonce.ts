// Binds a system event to its request, so that a proxy cannot pass off an identical earlier change.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { validate } from '../http-toolkit/validation.ts';
import { NONCE_BYTES } from '../../core/protocol/system-events/codec.ts';
import { randomSeed } from '../state/request.ts';

export const nonceQuery = z.object({
  nonce: z
    .string()
    .regex(new RegExp(`^[0-9a-f]{${2 * NONCE_BYTES}}$`), `expected ${2 * NONCE_BYTES} lower-case hex digits`)
    .optional()
    .describe('random; the salt of the logged event starts with it'),
});

/** The rest of the salt stays random, so that a repeated nonce cannot repeat an event's digest. */
export function saltFor(request: FastifyRequest): Uint8Array {
  const { nonce = '' } = validate(nonceQuery, request.query);
  const salt = randomSeed();
  salt.set(Buffer.from(nonce, 'hex'));
  return salt;
}
