// The OTLP/HTTP receiver: POST /v1/logs, as protobuf or JSON, optionally gzipped. Each log record
// becomes one event (otlp/events.ts).
import { type FastifyError, type FastifyReply, type FastifyRequest } from 'fastify';
import { QedError } from '../base/errors.ts';
import { JSON_TYPE, sendJson, type App } from '../http/create-server.ts';
import { openExport, readEvents } from '../otlp/events.ts';
import { readJson } from '../otlp/json.ts';
import { readProtobuf, writeProtobuf } from '../otlp/protobuf.ts';
import { EVENT_BYTES_MAX } from '../protocol/limits.ts';
import { octets } from '../http/schemas.ts';
import { bytesOf, checkMedia, parseJson, type JsonLimits } from '../http/request-body.ts';
import {
  acceptGzip,
  createAppendRecords,
  setErrorStatus,
  SHIPPED_BYTES_MAX,
  type AddPart,
  type AppendRecords,
} from './shipper-requests.ts';

const PROTOBUF = 'application/x-protobuf';
/** The reader limits the depth of each record, so that one value cannot fail the whole request. */
const JSON_LIMITS: JsonLimits = { depthMax: Infinity, valuesMax: 2_000_000 };

interface Outcome {
  /** The number of permanently rejected records. */
  readonly rejected: number;
  /** The first error. */
  readonly message: string | undefined;
}

export function otlpRoute(app: App, add: AddPart): void {
  const append = createAppendRecords(add);
  app.addContentTypeParser(PROTOBUF, { parseAs: 'buffer' }, (_request, body, done) => done(null, body));
  acceptGzip(app);
  app.post(
    '/v1/logs',
    {
      config: { scope: 'append' },
      bodyLimit: SHIPPED_BYTES_MAX,
      schema: {
        tags: ['add'],
        summary: 'Add OpenTelemetry log records (OTLP/HTTP)',
        description:
          'Each record becomes an event, in the tenant of a bound key, the header Qed-Tenant (percent-encoded) or ?tenant=. ' +
          'Returns an OTLP response in the media type of the request.',
        body: { content: { [PROTOBUF]: { schema: octets }, [JSON_TYPE]: { schema: octets } } },
        response: { 200: { content: { [PROTOBUF]: { schema: octets } } } },
      },
      errorHandler: sendOtlpError,
    },
    async (request, reply) => {
      checkMedia(request.mediaType, [PROTOBUF, JSON_TYPE]);
      const body = bytesOf(request.body);
      const { rejected, message } = await addExport(append, body, request);
      if (request.mediaType === JSON_TYPE) {
        const partialSuccess = { rejectedLogRecords: String(rejected), errorMessage: message };
        return sendJson(reply, JSON.stringify(message === undefined ? {} : { partialSuccess }));
      }
      const partialSuccess = message === undefined ? {} : { 1: writeProtobuf({ 1: rejected, 2: message }) };
      return reply.header('content-type', PROTOBUF).send(writeProtobuf(partialSuccess));
    },
  );
}

async function addExport(append: AppendRecords, body: Uint8Array, request: FastifyRequest): Promise<Outcome> {
  const { mediaType } = request;
  const groups =
    mediaType === JSON_TYPE
      ? openExport(readJson, parseJson(body, JSON_LIMITS))
      : openExport(readProtobuf, body);
  let rejected = 0;
  let message: string | undefined;

  function* validEvents(): Generator<string> {
    for (const read of readEvents(groups)) {
      const error = read instanceof QedError ? read.message : tooLong(Buffer.byteLength(read));
      if (read instanceof QedError || error !== undefined) {
        rejected += 1;
        message ??= error;
      } else yield read;
    }
  }

  await append(request, { body, format: mediaType, records: validEvents() });
  return { rejected, message };
}

function tooLong(bytes: number): string | undefined {
  if (bytes <= EVENT_BYTES_MAX) return undefined;
  return `a log record produces an event of ${bytes} bytes; the limit is ${EVENT_BYTES_MAX}`;
}

function sendOtlpError(error: FastifyError, request: FastifyRequest, reply: FastifyReply): void {
  const { message } = setErrorStatus(error, request, reply);
  // OTLP requires a google.rpc.Status message.
  if (request.mediaType === PROTOBUF)
    void reply.header('content-type', PROTOBUF).send(writeProtobuf({ 2: message }));
  else void sendJson(reply, JSON.stringify({ message }));
}
