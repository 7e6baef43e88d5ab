// POST /events/multi: independent single appends in one HTTP request. Each has its own idempotency
// key, outcome and receipt. They share only the signed snapshots.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { errorTable } from '../base/errors.ts';
import { fieldOf, isObject } from '../base/json.ts';
import { errorBody, JSON_TYPE, sendJson, toPublicError, type App } from '../http/create-server.ts';
import { badRequest, bytesOf, checkMedia, parseJson } from '../http/request-body.ts';
import { addedMultiResponse, errorResponses, eventBody } from '../http/schemas.ts';
import { bindEvents } from '../http/tenant-access.ts';
import { type Node } from '../node/node.ts';
import { loadReceipt, withIncremental } from '../node/read/receipt-json.ts';
import { formatReceipt } from '../protocol/proofs/receipt.ts';
import { BULK_LIMITS, readAll, readEvent } from '../ingest/http/append-bodies.ts';
import { keyOf, rejectRequestTenant } from '../ingest/http/append-request.ts';
import { checkAdded, verifiedHeader, verifiedVersion } from './append-routes.ts';

const REQUESTS_MAX = 256;

const multiBody = z
  .strictObject({
    requests: z
      .array(z.strictObject({ idempotencyKey: z.string(), event: eventBody }))
      .min(1)
      .max(REQUESTS_MAX),
  })
  .meta({
    id: 'Appends',
    examples: [{ requests: [{ idempotencyKey: 'order-1', event: { event: 'paid' } }] }],
  });

export function multiAppendRoute(app: App, { reader, writer }: Node): void {
  async function append({ credential }: FastifyRequest, item: unknown) {
    const text = fieldOf(item, 'idempotencyKey');
    if (!isObject(item) || typeof text !== 'string' || !text.isWellFormed() || Object.keys(item).length !== 2)
      throw badRequest('a request must be {"idempotencyKey":"…","event":{…}} with no other fields');
    const key = keyOf(Buffer.from(text));
    const events = bindEvents(
      credential,
      readAll(1, reader, () => readEvent(item['event'])),
    );
    return checkAdded(await writer.add({ key, writer: credential.name, ...events }));
  }

  app.post(
    '/events/multi',
    {
      config: { scope: 'append' },
      schema: {
        tags: ['add'],
        summary: `Add up to ${REQUESTS_MAX} independent events`,
        description:
          'Each request succeeds or fails alone, and has its own idempotency key and receipt. The results are in the order of the requests.',
        headers: verifiedHeader,
        body: { content: { [JSON_TYPE]: { schema: multiBody } } },
        response: { 200: addedMultiResponse, ...errorResponses },
      },
    },
    async (request, reply) => {
      const verified = verifiedVersion(request);
      const snapshots: string[] = [];
      const indexes = new Map<number, number>();
      async function resultOf(item: unknown): Promise<object> {
        try {
          const added = await append(request, item);
          const { proof, signed } = await loadReceipt(reader, added, () => reader.receipt(added));
          let snapshot = indexes.get(added.snapshotVersion);
          if (snapshot === undefined) {
            const json = withIncremental(`{"signedSnapshot":${signed.json}}`, reader, added, verified);
            snapshot = snapshots.push(json) - 1;
            indexes.set(added.snapshotVersion, snapshot);
          }
          return { status: 201, version: added.versionFirst, receipt: formatReceipt(proof), snapshot };
        } catch (caught) {
          const error = toPublicError(caught, request);
          const { status } = errorTable[error.code];
          if (status === 403) app.countDenied?.(request);
          const retryAfter = error.retryAfterSeconds ?? (status === 503 ? 1 : undefined);
          return { status, retryAfter, error: errorBody(error) };
        }
      }
      const results = await Promise.all(requestsOf(request).map(resultOf));
      return sendJson(reply, `{"results":${JSON.stringify(results)},"snapshots":[${snapshots.join(',')}]}`);
    },
  );
}

function requestsOf(request: FastifyRequest): readonly unknown[] {
  rejectRequestTenant(request);
  checkMedia(request.mediaType, [JSON_TYPE]);
  if (request.headers['idempotency-key'] !== undefined || request.headers['qed-gateway'] !== undefined)
    throw badRequest('this route does not support the headers Idempotency-Key and Qed-Gateway');
  const json = parseJson(bytesOf(request.body), BULK_LIMITS);
  const requests = isObject(json) && Object.keys(json).length === 1 ? json['requests'] : undefined;
  if (Array.isArray(requests) && requests.length > 0 && requests.length <= REQUESTS_MAX) return requests;
  throw badRequest(
    `the body must be {"requests":[…]} with 1 to ${REQUESTS_MAX} requests and no other fields`,
  );
}
