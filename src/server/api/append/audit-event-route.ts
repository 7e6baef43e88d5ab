// POST /audit-events: `record` for applications without an SDK. The node adds the salt and the
// default time before it proposes, so its peers see an ordinary append.
import { randomBytes } from 'node:crypto';
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { fieldOf } from '../../../core/base/json.ts';
import { canonicalJson } from '../../../core/crypto/canonical.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { jsonBody } from '../../http-toolkit/request-body.ts';
import { tenant, unindexed, version as versionSchema } from '../../http-toolkit/schemas.ts';
import { bindEvents } from '../../http-toolkit/tenant-access.ts';
import { validate } from '../../http-toolkit/validation.ts';
import { EVENT_LIMITS, readAll } from '../../ingest/http/append-bodies.ts';
import { rejectRequestTenant, requestKey } from '../../ingest/http/append-request.ts';
import { type Node } from '../../runtime/node.ts';
import { auditFields, checkDefaultTime, PAYLOAD_SALT_BYTES } from '../../../core/protocol/audit-event.ts';
import { toJsonValue } from '../../../core/protocol/json-value.ts';
import { keyHeader } from './append-routes.ts';
import { explainConflict, keyReused } from './key-conflict.ts';
import { unindexedRules } from './unindexed.ts';

const anyJson = z.unknown();
const attributes = z.record(z.string(), anyJson).optional();
const withTenant = z.object({ tenant });

const entity = z
  .strictObject({
    id: z.string().min(1).describe('an opaque identifier: indexed values remain searchable after erasure'),
    type: z.string().optional(),
    name: z.string().optional(),
    email: z.string().optional(),
    metadata: attributes,
  })
  .meta({ id: 'Entity' });

/** Only for the OpenAPI document: `auditFields` validates the event. */
const auditEventBody = z
  .strictObject({
    tenant,
    action: z.string().min(1).describe('what happened, such as document.deleted'),
    actor: entity.describe('whoever really acted, even if they were signed in as someone else'),
    onBehalfOf: entity
      .optional()
      .describe('the user whom the actor impersonated, or for whom an AI agent worked'),
    targets: z.array(entity).optional().describe('what the actor acted on'),
    occurredAt: z.string().meta({ format: 'date-time' }).optional().describe('RFC 3339; default: now'),
    outcome: z.string().optional().describe('such as success or denied'),
    context: attributes.describe('the origin of the request, such as its IP address'),
    metadata: attributes.describe('any other data'),
  })
  .meta({
    id: 'AuditEvent',
    examples: [
      {
        tenant: 'acme',
        action: 'document.shared',
        actor: { id: 'usr_81' },
        targets: [{ type: 'document', id: 'doc_3' }],
      },
    ],
  });

const recordedResponse = z
  .strictObject({
    version: versionSchema,
    occurredAt: z.string().describe('the time in the event, in UTC'),
    unindexed,
  })
  .meta({ id: 'Recorded', examples: [{ version: 7, occurredAt: '2026-03-01T12:00:00.000Z' }] });

type Recorder = Pick<Node, 'reader' | 'writer' | 'clock'>;

export function auditEventRoute(app: App, node: Recorder): void {
  app.post(
    '/audit-events',
    {
      config: { scope: 'append', skipsTurn: 'append' },
      schema: {
        tags: ['audit trail'],
        operationId: 'recordEvent',
        summary: 'Record who did what',
        description:
          'Needs the scope `append`. Responds once the event is durable, without a proof. ' +
          'For ten minutes, a retry with the same `Idempotency-Key` and event returns the first response.',
        headers: keyHeader,
        body: auditEventBody,
        response: { 201: recordedResponse },
      },
    },
    async (request, reply) => {
      const recorded = await record(request, node);
      return reply.code(201).send(recorded);
    },
  );
}

async function record(request: FastifyRequest, node: Recorder): Promise<z.output<typeof recordedResponse>> {
  const { reader } = node;
  const { events, occurredAt, hasOwnTime } = readRequest(request, node);
  const added = await node.writer.add({
    key: requestKey(request),
    writer: request.credential.name,
    ...events,
  });
  const version = added.versionFirst;
  async function recordedAt(time: string) {
    const names = await reader.load([version], () => unindexedRules(reader, added, events.tenants));
    return { version, occurredAt: time, unindexed: names.length > 0 ? names : undefined };
  }
  if (added.kind !== 'conflict') return recordedAt(occurredAt);

  // Every attempt has a new salt, so a retry conflicts, and is compared with the stored payload.
  const conflict = await request.server.turns.exclusive(request, () =>
    explainConflict(request, reader, added, events),
  );
  const { original } = conflict;
  if (!original) throw conflict;
  if (!hasOwnTime) {
    const { time } = await reader.load([version], () => reader.entry(version));
    checkDefaultTime(original.occurredAt, { version, time });
  } else if (original.occurredAt !== occurredAt) throw keyReused();
  return recordedAt(original.occurredAt);
}

/** Returns none of the parsed JSON, which would stay in memory for as long as the append waits. */
function readRequest(request: FastifyRequest, { clock }: Recorder) {
  rejectRequestTenant(request);
  const body = jsonBody(anyJson, request, EVENT_LIMITS);
  const fields = auditFields(body, clock.now());
  const salt = randomBytes(PAYLOAD_SALT_BYTES).toString('hex');
  const event = { ...validate(withTenant, body), event: canonicalJson(toJsonValue({ ...fields, salt })) };
  const events = readAll(1, () => event);
  return {
    events: bindEvents(request.credential, events),
    occurredAt: fields.occurredAt,
    hasOwnTime: typeof fieldOf(body, 'occurredAt') === 'string',
  };
}
