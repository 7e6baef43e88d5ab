// Routes that return pruned trees: label queries and bulk membership proofs.
import { z } from 'zod';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { MEMBERSHIPS_MAX } from '../../core/protocol/proofs/multiproof.ts';
import { decodeHex } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { sendJson, type App } from '../http-toolkit/create-server.ts';
import { type Node } from '../runtime/node.ts';
import { chainJson, prunedJson } from './proof-json.ts';
import {
  digest,
  versionedEntry,
  signedSnapshotResponse,
  version,
  erasures,
  history,
  kind,
  pageEncoding,
  pageEvents,
  tenant,
  TEXT_EXPECTED,
  time,
} from '../http-toolkit/schemas.ts';
import { DEFAULT_JSON_LIMITS, jsonBody } from '../http-toolkit/request-body.ts';
import { type Access } from '../http-toolkit/auth.ts';
import {
  authorizeChains,
  checkExpectedBinding,
  checkUnusableBinding,
  authorizeGapProof,
} from '../http-toolkit/tenant-access.ts';
import { type ScheduleRead } from './scheduled-reads.ts';

const selector = {
  label: z
    .string(TEXT_EXPECTED)
    .optional()
    .describe('omit label and kind for all client events of the tenant'),
  kind: kind.optional().describe('selects the system events of this kind'),
};

const labelBody = z
  .strictObject({
    tenant,
    ...selector,
    chains: z
      .array(
        z.strictObject({
          ...selector,
          inherited: z.boolean().optional().describe('with kind 6: the rules of the default tenant'),
          tenantId: z
            .string(TEXT_EXPECTED)
            .optional()
            .describe(
              'with kind 5 or 6 and an unbound credential: the chain of the tenant with this ID, in hex',
            ),
        }),
      )
      .min(1)
      .optional()
      .describe('instead of label or kind: up to 256 chains whose heads are proven together'),
    read: z.int().optional().describe('the index of the chain to read; default: the shortest'),
    among: z.int().optional().describe('restricts the default of `read` to this many leading chains'),
    order: z.enum(['desc', 'asc']).optional().describe('default: desc, newest first'),
    from: version.optional().describe('first version, inclusive'),
    to: version.optional().describe('last version, inclusive'),
    since: time.optional().describe('earliest time, inclusive'),
    until: time.optional().describe('latest time, inclusive'),
    limit: z.int().optional().describe('0 to 1,000 events; default: 100'),
    payloads: z.boolean().optional().describe('default: true'),
    encoding: pageEncoding,
    match: z
      .array(z.array(z.string(TEXT_EXPECTED)))
      .optional()
      .describe('returns payloads only for events with a label from each list'),
    at: version.optional().describe('pins the snapshot of an earlier response; needs `head`'),
    head: version.optional().describe('the head of the chain in that snapshot'),
    position: version.optional().describe('continues a pinned query at this position in the chain'),
  })
  .meta({ id: 'LabelRequest', examples: [{ label: 'user:alice' }] });

const membershipsBody = z.strictObject({ eventDigests: z.array(digest).min(1).max(MEMBERSHIPS_MAX) }).meta({
  id: 'MembershipsRequest',
  examples: [{ eventDigests: ['2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824'] }],
});

const pruned = {
  tree: z
    .array(z.string())
    .describe('the hyper tree pruned to the query, in preorder: node, empty, leaf or hash'),
  events: z.array(versionedEntry).describe('the newest first'),
  history: z.array(digest).describe('inclusion proof of these entries in the snapshot'),
  signedSnapshot: signedSnapshotResponse,
};

const boundary = versionedEntry.nullable();

export const labelResponse = z
  .strictObject({
    index: z.array(z.string()).nullable().describe('the label index pruned to the chains; null if pinned'),
    heads: z.array(boundary).describe('the newest event of each chain; null if it is empty'),
    read: z.int().describe('the index of the chain that was read'),
    bounds: z
      .strictObject({ before: boundary, first: boundary, last: boundary, after: boundary })
      .nullable()
      .describe('the ends of the chain inside the interval, and their neighbours outside it'),
    events: pageEvents,
    erasures,
    history,
    signedSnapshot: signedSnapshotResponse,
  })
  .meta({ id: 'Label' });

export const membershipsResponse = z.strictObject(pruned).meta({ id: 'Memberships' });

/** 1,000 digests have 67 KB in JSON. */
const MEMBERSHIPS_BYTES_MAX = 128 * 1024;
const MEMBERSHIPS_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 2 * MEMBERSHIPS_MAX };

/** For 256 chains and as many labels to match. */
const LABEL_BYTES_MAX = 256 * 1024;
const LABEL_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 2_000 };

const config = { scope: 'membership' } as const;

export function labelRoutes(
  app: App,
  node: Pick<Node, 'reader'>,
  access: () => Access,
  schedule: ScheduleRead,
): void {
  app.post(
    '/proofs/label',
    {
      // The handler authorizes each chain.
      config: { scope: 'verify' },
      bodyLimit: LABEL_BYTES_MAX,
      schema: {
        tags: ['prove'],
        operationId: 'findByLabel',
        summary: 'Find events by label, with a proof that none with the label is missing',
        description:
          'Needs the scope `read`. Large payloads shorten a page. ' +
          'An event lacks the label of a rule that is newer than the event, or could not index it. ' +
          'For the next page, add `at`, `head` and `position`.',
        body: labelBody,
        response: { 200: labelResponse },
      },
    },
    async (request, reply) => {
      const sent = jsonBody(labelBody, request, LABEL_LIMITS);
      const query = authorizeChains(access(), request.credential, sent);
      if (query.tenant !== sent.tenant) checkExpectedBinding(request.credential, request.headers);
      const read = async () => {
        const { proof, signed } = await node.reader.chain(query);
        await authorizeGapProof(request.credential, query, (name, rule) =>
          node.reader.hasEventsWithoutRule(name, rule, app.turns.pauseFor(request)),
        );
        const isTrail = (query.chains ?? [query]).some(({ kind = KIND.client }) => kind === KIND.client);
        await app.countRead?.(
          request,
          'reads',
          proof.events,
          isTrail ? { tenant: query.tenant } : 'system-events',
        );
        return chainJson(proof, signed, query.encoding);
      };
      return sendJson(reply, await schedule(reply, read, { tenant: query.tenant }));
    },
  );
  app.post(
    '/proofs/membership/bulk',
    {
      config,
      bodyLimit: MEMBERSHIPS_BYTES_MAX,
      schema: {
        tags: ['prove'],
        operationId: 'proveMemberships',
        summary: `Prove membership or absence of up to ${MEMBERSHIPS_MAX} events`,
        description: 'Returns one combined proof. `events` contains the first entry of each logged event.',
        body: membershipsBody,
        response: { 200: membershipsResponse },
      },
    },
    async (request, reply) => {
      checkUnusableBinding(request.credential, request.headers);
      const { eventDigests } = jsonBody(membershipsBody, request, MEMBERSHIPS_LIMITS);
      const response = await schedule(reply, async () => {
        const { reader } = node;
        const digests = eventDigests.map((one) => decodeHex(one, DIGEST_BYTES)!);
        const versions = digests.flatMap((one) => reader.firstVersion(one) ?? []);
        const { proof, signed } = await reader.load(versions, () => reader.memberships(digests));
        return prunedJson(proof, signed);
      });
      return sendJson(reply, response);
    },
  );
}
