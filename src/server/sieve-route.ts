// The route of a quick search. The node knows no query language: it looks for needles in bytes.
import { z } from 'zod';
import { QedError } from '../base/errors.ts';
import { checkAccess, type Access, type Credential } from '../http/auth.ts';
import { sendJson, type App } from '../http/create-server.ts';
import { DEFAULT_JSON_LIMITS, jsonBody } from '../http/request-body.ts';
import {
  listResponse,
  pageEncoding,
  pageEvents,
  tenant,
  TEXT_EXPECTED,
  time,
  version,
} from '../http/schemas.ts';
import { authorizeChains, checkExpectedBinding } from '../http/tenant-access.ts';
import { type Node } from '../node/node.ts';
import { LIST_ENTRIES_DEFAULT, LIST_ENTRIES_MAX } from '../protocol/proofs/list-proof.ts';
import { SIEVE_LABELS_MAX, SIEVE_PATH } from '../protocol/proofs/sieve-page.ts';
import { CLAUSE_NEEDLES_MAX, NEEDLE, SIEVE_CLAUSES_MAX } from '../search/sieve.ts';
import { type CandidateRequest } from '../node/read/candidates.ts';
import { sievePageJson } from './proof-json.ts';
import { scheduledReads, type ScheduleRead } from './scheduled-reads.ts';

const sieveBody = z
  .strictObject({
    sieve: z
      .array(z.array(z.string(TEXT_EXPECTED).regex(NEEDLE)).min(1).max(CLAUSE_NEEDLES_MAX))
      .min(1)
      .max(SIEVE_CLAUSES_MAX)
      .describe('an event passes if its payload or labels contain a needle from each list, in any case'),
    labels: z
      .array(z.string(TEXT_EXPECTED))
      .max(SIEVE_LABELS_MAX)
      .optional()
      .describe('an event without a payload passes if it has one of these labels'),
    tenant,
    label: z.string(TEXT_EXPECTED).optional().describe('selects only events with this label'),
    allTenants: z.literal(true).optional().describe('instead of tenant and label; needs an unbound key'),
    order: z.enum(['desc', 'asc']).optional().describe('default: desc, newest first'),
    from: version.optional().describe('first version, inclusive'),
    to: version.optional().describe('last version, inclusive'),
    since: time.optional().describe('earliest time, inclusive'),
    until: time.optional().describe('latest time, inclusive'),
    limit: z.int().min(1).max(LIST_ENTRIES_MAX).optional().describe(`default: ${LIST_ENTRIES_DEFAULT}`),
    at: version.optional().describe('pins the snapshot of an earlier response'),
    encoding: pageEncoding,
  })
  .meta({ id: 'SieveRequest', examples: [{ sieve: [['password'], ['failed']] }] });

const sieveResponse = listResponse
  .extend({
    entries: pageEvents.describe('the candidates, which need not match; may be empty before the end'),
    next: version.nullable().describe('the next `to`, or `from` in ascending order; null at the end'),
    unsearched: z.int().min(0).describe('the other events before `next` that have no payload; not proven'),
  })
  .meta({ id: 'SievePage' });

const BYTES_MAX = 256 * 1024;
const LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 2 * SIEVE_CLAUSES_MAX * CLAUSE_NEEDLES_MAX };

type Sent = z.infer<typeof sieveBody>;

function authorizeOwner(access: Access, credential: Credential, sent: Sent): CandidateRequest['owner'] {
  const { label } = sent;
  if (!sent.allTenants)
    return { tenant: authorizeChains(access, credential, { tenant: sent.tenant, label }).tenant, label };
  checkAccess(access, 'read-private', credential);
  if ((sent.tenant ?? label) === undefined) return undefined;
  throw new QedError('bad-request', 'allTenants cannot be combined with tenant or label');
}

export function sieveRoute(
  app: App,
  { reader }: Pick<Node, 'reader'>,
  access: () => Access,
  schedule: ScheduleRead,
): void {
  // Scans take turns among themselves, so that they cannot occupy the slots of short reads.
  const scheduleScan = scheduledReads();
  app.post(
    SIEVE_PATH,
    {
      config: { scope: 'read-tenant' },
      bodyLimit: BYTES_MAX,
      schema: {
        tags: ['read'],
        summary: 'Select the events that contain some text, without a completeness proof',
        description:
          'Needs the scope `read`. One request examines up to 65,536 versions. ' +
          'Each event comes with an inclusion proof, but the node could omit others.',
        body: sieveBody,
        response: { 200: sieveResponse },
      },
    },
    async (request, reply) => {
      const sent = jsonBody(sieveBody, request, LIMITS);
      const owner = authorizeOwner(access(), request.credential, sent);
      if (owner?.tenant !== sent.tenant) checkExpectedBinding(request.credential, request.headers);
      const { labels = [], from = 0, to = Infinity, order = 'desc', limit = LIST_ENTRIES_DEFAULT } = sent;
      const { at = reader.latest().signedSnapshot.snapshot.version, encoding } = sent;
      const cancel = new AbortController();
      reply.raw.once('close', () => cancel.abort(new QedError('bad-request', 'the client has disconnected')));
      const { versions, restOf } = await scheduleScan(reply, () =>
        reader.candidates({ ...sent, owner, labels, from, to, order, limit, at }, cancel.signal),
      );
      const json = await schedule(reply, async () => {
        const { proof, signed } = await reader.select(versions, at, encoding);
        // An empty page counts too: it tells that a text is absent.
        app.countRead?.(request, 'reads', proof.entries);
        return sievePageJson({ ...proof, ...restOf(proof.entries.length) }, signed, encoding);
      });
      return sendJson(reply, json);
    },
  );
}
