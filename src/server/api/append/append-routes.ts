// Append routes. Each hashes the body, appends the events and returns a receipt.
import { type FastifyReply, type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { decodeDecimal } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Added } from '../../runtime/write/proposer.ts';
import { readAll, type Events } from '../../ingest/http/append-bodies.ts';
import { bulkOf, digestsOf, eventOf, KEY_HEADER, requestKey } from '../../ingest/http/append-request.ts';
import { type AddPart } from '../../ingest/http/shipper-requests.ts';
import { JSON_TYPE, NDJSON, OCTETS, sendJson, type App } from '../../http-toolkit/create-server.ts';
import { gatewayHeaders, appendAsGateway } from '../../administration/gateway-ranges/routes.ts';
import { type Node } from '../../runtime/node.ts';
import { addedResponse, addedBulkResponse, bulkBody, octets } from '../../http-toolkit/schemas.ts';
import { type Access } from '../../http-toolkit/auth.ts';
import { bindEvents } from '../../http-toolkit/tenant-access.ts';
import {
  bulkReceiptJson,
  loadReceipt,
  singleReceiptJson,
  withIncremental,
} from '../../runtime/read/receipt-json.ts';
import { conditionalEventBody, readConditionalEvent } from './conditional-event.ts';
import { explainConflict, keyReused } from './key-conflict.ts';
import { withUnindexed } from './unindexed.ts';
import { REPORT_UNINDEXED_HEADER } from '../../../core/protocol/label-rules/unindexed.ts';

const VERIFIED_HEADER = 'qed-verified-version';

const config = { scope: 'append', skipsTurn: 'append' } as const;
export const receiptHeaders = z.object({
  [VERIFIED_HEADER]: z
    .string()
    .optional()
    .describe(
      'the last version that the client has verified; adds `incremental` unless the receipt proves consistency',
    ),
  [REPORT_UNINDEXED_HEADER]: z
    .string()
    .optional()
    .describe('`true` adds `unindexed` if a label rule could not index an event'),
});
export const keyHeader = z.object({
  [KEY_HEADER]: z
    .string()
    .optional()
    .describe(
      '1 to 200 bytes, such as acme/invoice-1002, which includes the tenant, or 32 random hex digits; retries with the same key are logged once',
    ),
});
const headers = receiptHeaders.extend(keyHeader.shape);

export function appendRoutes(app: App, node: Node, access: () => Access): void {
  const { reader } = node;

  async function add(request: FastifyRequest, events: Events, ifAbsent?: true): Promise<Added> {
    const { eventDigests, events: payloads, labels, tenants } = events;
    const key = requestKey(request);
    const writer = request.credential.name;
    const added = await node.writer.add({
      key,
      writer,
      eventDigests,
      events: payloads,
      labels,
      tenants,
      ifAbsent,
      sender: request,
    });
    if (added.kind === 'conflict')
      throw await app.turns.exclusive(request, () => explainConflict(request, reader, added, events));
    return added;
  }

  async function addOne(request: FastifyRequest): Promise<string> {
    const event = eventOf(request, (json) => readConditionalEvent(json, access, request.credential));
    const events = bindEvents(
      request.credential,
      readAll(1, () => event),
    );
    const verified = verifiedVersion(request);
    const added = await add(request, events, event.ifAbsent);
    return loadReceipt(reader, added, () => {
      const eventDigest = events.tenants ? reader.entry(added.versionFirst).eventDigest : events.eventDigests;
      const json = withUnindexed(
        singleReceiptJson(reader, added, eventDigest),
        request,
        reader,
        added,
        events.tenants,
      );
      return withIncremental(json, reader, added, verified);
    });
  }

  async function addMany(request: FastifyRequest, reply: FastifyReply, sent: Events): Promise<FastifyReply> {
    const events = bindEvents(request.credential, sent);
    if (request.headers['qed-gateway'] !== undefined)
      return created(reply, await appendAsGateway(request, events, node));
    const verified = verifiedVersion(request);
    const added = await add(request, events);
    const json = await loadReceipt(reader, added, () =>
      withUnindexed(bulkReceiptJson(reader, added), request, reader, added, events.tenants),
    );
    return created(reply, withIncremental(json, reader, added, verified));
  }

  app.post(
    '/events',
    {
      config,
      schema: {
        tags: ['add'],
        operationId: 'addEvent',
        summary: 'Add an event',
        description: 'Accepts JSON or raw bytes. Responds once the event is durable and provable.',
        headers,
        body: { content: { [JSON_TYPE]: { schema: conditionalEventBody }, [OCTETS]: { schema: octets } } },
        response: { 201: addedResponse },
      },
    },
    async (request, reply) => created(reply, await addOne(request)),
  );
  app.post(
    '/events/bulk',
    {
      config,
      schema: {
        tags: ['add'],
        operationId: 'addEvents',
        summary: 'Add up to 10,000 events at once',
        description:
          'Accepts one JSON document, or NDJSON with one POST /events body per line. The append is atomic.',
        headers: headers.extend(gatewayHeaders.shape),
        body: { content: { [JSON_TYPE]: { schema: bulkBody }, [NDJSON]: { schema: octets } } },
        response: { 201: addedBulkResponse },
      },
    },
    async (request, reply) => addMany(request, reply, await bulkOf(request)),
  );
  app.post(
    '/events/bulk/digests',
    {
      config,
      schema: {
        tags: ['add'],
        operationId: 'addDigests',
        summary: 'Add up to 10,000 events by their digests',
        description: 'The body is the concatenated 32-byte SHA-256 digests. Payloads never leave the client.',
        headers,
        body: { content: { [OCTETS]: { schema: octets } } },
        response: { 201: addedBulkResponse },
      },
    },
    (request, reply) => addMany(request, reply, digestsOf(request)),
  );
}

export function addTo({ writer: log }: Node): AddPart {
  return async (key, events, sender) => {
    const added = await log.add({ key, writer: sender.credential.name, sender, ...events });
    if (added.kind === 'conflict') throw keyReused();
    return added;
  };
}

export function verifiedVersion(request: FastifyRequest): number | undefined {
  const text = request.headers[VERIFIED_HEADER];
  if (text === undefined) return undefined;
  const version = decodeDecimal(String(text));
  if (version !== undefined) return version;
  throw new QedError('version-malformed', 'the header Qed-Verified-Version must be a decimal version');
}

function created(reply: FastifyReply, json: string): FastifyReply {
  return sendJson(reply.code(201), json);
}
