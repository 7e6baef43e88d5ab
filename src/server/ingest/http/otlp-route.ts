// The OTLP/HTTP receiver: POST /v1/logs, as protobuf or JSON, optionally gzipped. Each log record
// becomes one event (otlp/events.ts).
import { isUtf8 } from 'node:buffer';
import { type FastifyError, type FastifyReply, type FastifyRequest } from 'fastify';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { JSON_TYPE, sendJson, type App } from '../../http-toolkit/create-server.ts';
import { truncateRecord } from '../truncate.ts';
import { openExport, readEvents } from '../otlp/events.ts';
import { parseEnvelope, readJsonText } from '../otlp/json-text.ts';
import { readProtobuf, writeProtobuf } from '../otlp/protobuf.ts';
import { EVENT_BYTES_MAX } from '../../../core/protocol/limits.ts';
import { octets } from '../../http-toolkit/schemas.ts';
import { badRequest } from '../../../core/base/errors.ts';
import { bytesOf, checkMedia } from '../../http-toolkit/request-body.ts';
import {
  acceptGzip,
  createAppendRecords,
  setErrorStatus,
  SHIPPED_BYTES_MAX,
  type AddPart,
  type AppendRecords,
} from './shipper-requests.ts';

const PROTOBUF = 'application/x-protobuf';

export function otlpRoute(app: App, add: AddPart): void {
  const append = createAppendRecords(add, app.turns);
  app.addContentTypeParser(PROTOBUF, { parseAs: 'buffer' }, (_request, body, done) => done(null, body));
  acceptGzip(app);
  app.post(
    '/v1/logs',
    {
      config: { scope: 'append', skipsTurn: 'append', ignoresUnknownParameters: true },
      bodyLimit: SHIPPED_BYTES_MAX,
      schema: {
        tags: ['add'],
        operationId: 'ingestOtlpLogs',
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
      const message = await addExport(append, body, request);
      if (request.mediaType === JSON_TYPE) {
        const partialSuccess = { errorMessage: message };
        return sendJson(reply, JSON.stringify(message === undefined ? {} : { partialSuccess }));
      }
      const partialSuccess = message === undefined ? {} : { 1: writeProtobuf({ 2: message }) };
      return reply.header('content-type', PROTOBUF).send(writeProtobuf(partialSuccess));
    },
  );
}

/** Returns a warning about the first record that was not logged in its normal form. */
async function addExport(
  append: AppendRecords,
  body: Uint8Array,
  request: FastifyRequest,
): Promise<string | undefined> {
  const { mediaType } = request;
  const isJson = mediaType === JSON_TYPE;
  if (isJson && !isUtf8(body)) throw badRequest('the body is not UTF-8');
  let warning: string | undefined;

  function* events(): Generator<string | Uint8Array | undefined> {
    const count = { values: 0 };
    const input = isJson ? yield* parseEnvelope(body, count) : body;
    const groups = [];
    for (const group of openExport(isJson ? readJsonText : readProtobuf, input, count.values)) {
      groups.push(group);
      yield;
    }
    for (const { event, error, cutFrom } of readEvents(groups)) {
      if (error !== undefined) warning ??= `a log record was logged as qed:invalid: ${error}`;
      const isOversized = cutFrom !== undefined || Buffer.byteLength(event) > EVENT_BYTES_MAX;
      if (isOversized) warning ??= `a log record was truncated: the limit is ${EVENT_BYTES_MAX} bytes`;
      // Decoding it may have used up the turn.
      if (isOversized) yield;
      yield isOversized ? yield* truncateRecord(Buffer.from(event), nativeHash, cutFrom) : event;
    }
  }

  await append(request, { body, format: mediaType, decode: events });
  return warning;
}

function sendOtlpError(error: FastifyError, request: FastifyRequest, reply: FastifyReply): void {
  const { message } = setErrorStatus(error, request, reply);
  // OTLP requires a google.rpc.Status message.
  if (request.mediaType === PROTOBUF)
    void reply.header('content-type', PROTOBUF).send(writeProtobuf({ 2: message }));
  else void sendJson(reply, JSON.stringify({ message }));
}
