// POST /ingest: each record of a log shipper's request becomes one event. See
// docs/guides/ingestion.md.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { QedError } from '../../../core/base/errors.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { errorBody, JSON_TYPE, NDJSON, sendJson, type App } from '../../http-toolkit/create-server.ts';
import { octets } from '../../http-toolkit/schemas.ts';
import { validate } from '../../http-toolkit/validation.ts';
import { EVENT_BYTES_MAX } from '../../../core/protocol/limits.ts';
import { RECORD_FORMATS, splitInSteps, type RecordFormat } from '../split.ts';
import { truncateRecord } from '../truncate.ts';
import {
  acceptGzip,
  createAppendRecords,
  setErrorStatus,
  SHIPPED_BYTES_MAX,
  type AddPart,
} from './shipper-requests.ts';

const RECORDS_MAX = 100_000;
const FORMATS = new Map<string, RecordFormat>([
  [JSON_TYPE, 'json'],
  [NDJSON, 'ndjson'],
  ['text/plain', 'text'],
]);

/** Other parameters are ignored: kube-apiserver adds `timeout`. */
const querystring = z.object({
  tenant: z.string().optional().describe('Default: the header Qed-Tenant, or the tenant of a bound key'),
  format: z.enum(RECORD_FORMATS).optional().describe('Overrides the content type'),
});

const schema = {
  tags: ['add'],
  operationId: 'ingestRecords',
  summary: 'Add the records of a log shipper',
  description:
    'Accepts NDJSON, JSON, text lines, a Kubernetes EventList or CloudTrail Records, optionally gzipped. ' +
    'Responds once all records are durable. Retries with the same Idempotency-Key are logged once.',
  querystring,
  body: { content: Object.fromEntries(Array.from(FORMATS.keys(), (type) => [type, { schema: octets }])) },
  response: { 200: z.object({ accepted: z.int() }) },
};

/** Needs its own Fastify scope, because it accepts every content type. */
export function ingestRoute(app: App, add: AddPart): void {
  const append = createAppendRecords(add, app.turns);
  app.addContentTypeParser('*', { parseAs: 'buffer' }, (_request, body, done) => done(null, body));
  acceptGzip(app);
  app.setErrorHandler((error, request, reply) => {
    void sendJson(reply, JSON.stringify(errorBody(setErrorStatus(error, request, reply))));
  });
  app.post(
    '/ingest',
    {
      config: { scope: 'append', skipsTurn: 'append', ignoresUnknownParameters: true },
      bodyLimit: SHIPPED_BYTES_MAX,
      schema,
    },
    async (request) => {
      const { body, format } = parseRequest(request);
      const decode = () => eventsOf(body, format);
      return { accepted: await append(request, { body, format, decode }) };
    },
  );
}

function* eventsOf(body: Uint8Array, format: RecordFormat): Generator<Uint8Array | undefined> {
  const records = yield* splitInSteps(body, format, RECORDS_MAX, 0, true);
  for (const record of records)
    yield record.length > EVENT_BYTES_MAX ? yield* truncateRecord(record, nativeHash) : record;
}

function parseRequest(request: FastifyRequest) {
  const { format = FORMATS.get(request.mediaType ?? '') ?? 'auto' } = validate(querystring, request.query);
  const body = request.body instanceof Uint8Array ? request.body : new Uint8Array(0);
  // Refuse a gzip body, which would be logged permanently as lines of binary text.
  if (body[0] === 0x1f && body[1] === 0x8b)
    throw new QedError('media-unsupported', 'the body is compressed', {
      hint: 'Set Content-Encoding: gzip.',
    });
  return { body, format };
}
