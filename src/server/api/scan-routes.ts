// The requests of a complete search: stored blocks, then the events that pass the client's sieve.
import { z } from 'zod';
import { OCTETS, sendJson, type App } from '../http-toolkit/create-server.ts';
import { DEFAULT_JSON_LIMITS, jsonBody } from '../http-toolkit/request-body.ts';
import { listResponse, octets, version } from '../http-toolkit/schemas.ts';
import { type Node } from '../runtime/node.ts';
import { LIST_ENTRIES_MAX } from '../../core/protocol/proofs/list-proof.ts';
import { encodeStoredRange, RANGE_EVENTS_MAX } from '../../core/protocol/blocks/stored-range.ts';
import { listJson } from './proof-json.ts';
import { type ScheduleRead } from './scheduled-reads.ts';

const at = version.describe('the version of the signed snapshot to prove them in');

const blocksBody = z
  .strictObject({ from: version, limit: z.int().min(1).max(RANGE_EVENTS_MAX), at })
  .meta({ id: 'BlocksRequest', examples: [{ from: 0, limit: 1, at: 0 }] });

const selectBody = z
  .strictObject({ versions: z.array(version).min(1).max(LIST_ENTRIES_MAX), at })
  .refine((body) => body.versions.every((one) => one <= body.at), 'a version is after the snapshot')
  .meta({ id: 'SelectRequest', examples: [{ versions: [0], at: 0 }] });

const SELECT_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 2 * LIST_ENTRIES_MAX };
const BODY_BYTES_MAX = 32 * 1024;

/** Both responses mix tenants: never allow a key bound to a tenant, or a viewer token. */
const config = { scope: 'read-private' } as const;

export function scanRoutes(app: App, node: Pick<Node, 'reader'>, schedule: ScheduleRead): void {
  app.post(
    '/proofs/blocks',
    {
      config,
      bodyLimit: BODY_BYTES_MAX,
      schema: {
        tags: ['prove'],
        operationId: 'proveBlocks',
        summary: 'Get consecutive events as stored blocks, with one inclusion proof',
        description: 'Large events shorten the range. A block with an erased payload is omitted.',
        body: blocksBody,
        response: { 200: { content: { [OCTETS]: { schema: octets } } } },
      },
    },
    async (request, reply) => {
      const query = jsonBody(blocksBody, request);
      const bytes = await schedule(reply, async () => {
        const range = await node.reader.storedRange(query);
        // Without the end, which every access event advances.
        await app.countRead?.(request, 'exports', `blocks ${range.first}`, 'all-tenants');
        return encodeStoredRange(range);
      });
      return reply.header('content-type', OCTETS).send(bytes);
    },
  );
  app.post(
    '/proofs/events',
    {
      config,
      bodyLimit: BODY_BYTES_MAX,
      schema: {
        tags: ['prove'],
        operationId: 'proveEvents',
        summary: 'Get the events at some versions, with one inclusion proof',
        description: 'The page has the compact encoding. Large payloads shorten it.',
        body: selectBody,
        response: { 200: listResponse },
      },
    },
    async (request, reply) => {
      const query = jsonBody(selectBody, request, SELECT_LIMITS);
      const json = await schedule(reply, async () => {
        const { proof, signed } = await node.reader.select(query.versions, query.at, 'compact');
        await app.countRead?.(request, 'exports', proof.entries, proof);
        return listJson(proof, signed, 'compact');
      });
      return sendJson(reply, json);
    },
  );
}
