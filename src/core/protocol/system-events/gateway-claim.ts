// Assigns a gateway range to its owner. The first claim wins, and consumes no offset.
import { KIND } from '../entry-kinds.ts';
import { RANGE_MAX } from '../writer-identity.ts';
import { invalid, readBytes, readFields, readNumber, readString, saltedCodec, type Salted } from './codec.ts';
import { type SystemEvent } from './system-event.ts';
import { type RangeClaim } from './log-view.ts';

export const OWNER_BYTES = 16;
const WHY_BYTES_MAX = 1_024;

export const gatewayClaimEvent: SystemEvent<Salted<RangeClaim>> = {
  name: 'gateway-claim',
  kind: KIND['gateway-claim'],
  ...saltedCodec<RangeClaim>(({ follows, offset, owner, range }) => ({
    follows: follows === null ? null : readFollows(follows),
    offset: readNumber(offset, 'offset'),
    owner: readBytes(owner, 'owner', OWNER_BYTES),
    range: readRange(range),
  })),
  validate: ({ range }, _context, { claims }) =>
    claims.get(String(range)) && `claims range ${range}, which is taken`,
  apply: ({ salt: _, ...claim }, { version }, before) => ({
    ...before,
    claims: before.claims.with(String(claim.range), { ...claim, version }),
  }),
};

function readFollows(json: unknown): RangeClaim['follows'] {
  const { range, why } = readFields(json, 'follows');
  return { range: readRange(range), why: readString(why, 'follows.why', WHY_BYTES_MAX) };
}

function readRange(json: unknown): number {
  const range = readNumber(json, 'range');
  if (range > RANGE_MAX) throw invalid('range', `is greater than ${RANGE_MAX}`);
  return range;
}
