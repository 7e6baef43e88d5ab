// The field `ifAbsent` of a single event. It is in the body, where unknown fields are rejected, so
// a gateway or a bulk route cannot ignore it as they would a header.
import { z } from 'zod';
import { badRequest } from '../../../core/base/errors.ts';
import { isObject } from '../../../core/base/json.ts';
import { checkAccess, type Access, type Credential } from '../../http-toolkit/auth.ts';
import { eventBody } from '../../http-toolkit/schemas.ts';
import { readEvent, type ReadEvent } from '../../ingest/http/append-bodies.ts';

const condition = z
  .literal(true)
  .optional()
  .describe('append only if no entry has the digest of this event; needs access to membership proofs');

export const conditionalEventBody = z
  .union(eventBody.options.map(({ shape }) => z.strictObject({ ...shape, ifAbsent: condition })))
  .meta({ ...eventBody.meta(), id: 'ConditionalEvent' });

/** Reads one event, and authorizes its condition if it has one. */
export function readConditionalEvent(json: unknown, access: () => Access, credential: Credential): ReadEvent {
  if (!isObject(json) || !('ifAbsent' in json)) return readEvent(json);
  const { ifAbsent, ...event } = json;
  if (ifAbsent !== true) throw badRequest('"ifAbsent": expected true');
  // A refusal confirms a guessed payload, just as a membership proof does.
  checkAccess(access(), 'membership', credential);
  return { ...readEvent(event), ifAbsent };
}
