// Decides how current a node must be to serve a read. By default a read is linearizable: it
// reflects every append, erasure and revocation that was acknowledged before the request.
import { type FastifyRequest, type FastifySchema } from 'fastify';
import { z } from 'zod';
import { fieldOf } from '../../core/base/json.ts';
import { decodeDecimal } from '../../core/crypto/encoding.ts';
import { isWritePermission, type Access, type Permission } from './auth.ts';
import { validate } from './validation.ts';

/** `stale` reads local state. A logged key or a token counts only if the leader confirms it. */
export type Consistency = 'linearizable' | 'stale';

const staleQuery = z.object({
  stale: z
    .enum(['true', 'false'], 'expected true or false')
    .optional()
    .describe(
      'true: read local state, which may lack acknowledged changes. ' +
        'Works without a leader, for public proofs and local keys.',
    ),
});

/** Undefined unless the route reads the log. */
export function defaultConsistency(method: string, scope: Permission): Consistency | undefined {
  const isRead = method === 'GET' || method === 'HEAD' || !isWritePermission(scope);
  return isRead && scope !== 'anyone' ? 'linearizable' : undefined;
}

export function consistencyOf({ routeOptions, query }: FastifyRequest): Consistency | undefined {
  const { consistency } = routeOptions.config;
  if (consistency !== 'linearizable' || fieldOf(query, 'stale') === undefined) return consistency;
  return validate(staleQuery, query).stale === 'true' ? 'stale' : consistency;
}

export function documentStale(schema: FastifySchema = {}): FastifySchema {
  const own = schema.querystring instanceof z.ZodObject ? schema.querystring.shape : {};
  return { ...schema, querystring: staleQuery.extend(own) };
}

/** Quotes inside JSON strings are escaped, so this matches only a key. */
const AT_FIELD = /[{,]\s*"at"\s*:\s*(\d+)\s*[,}]/;

/** The snapshot that a page is pinned to. The route validates the request later. */
export function pinnedVersion({ query, body }: FastifyRequest): number | undefined {
  const at = Buffer.isBuffer(body) ? AT_FIELD.exec(body.toString('latin1'))?.[1] : fieldOf(query, 'at');
  return typeof at === 'string' ? decodeDecimal(at) : undefined;
}

/** Ends a long poll on a node that no longer learns of appends and revocations. */
export async function checkLeaderContact({ barrier, keys }: Access, request: FastifyRequest): Promise<void> {
  const { name, isToken = false } = request.credential;
  const isLocal = name === '' || (!isToken && keys.some((key) => key.name === name));
  if (!isLocal || consistencyOf(request) === 'linearizable') await barrier?.recent();
}
