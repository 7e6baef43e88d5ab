// POST /events/multi: independent single appends in one HTTP request. Each has its own idempotency
// key and outcome. Those that are logged together share a receipt. With `ordered`, none overtakes
// an earlier one of its tenant.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { badRequest, errorTable } from '../../../core/base/errors.ts';
import { fieldOf, isObject } from '../../../core/base/json.ts';
import { errorBody, JSON_TYPE, sendJson, toPublicError, type App } from '../../http-toolkit/create-server.ts';
import { bytesOf, checkMedia, parseJson } from '../../http-toolkit/request-body.ts';
import { addedMultiResponse } from '../../http-toolkit/schemas.ts';
import { type Access } from '../../http-toolkit/auth.ts';
import { bindEvents } from '../../http-toolkit/tenant-access.ts';
import { type Node } from '../../runtime/node.ts';
import { bulkReceiptJson, loadReceipt, withIncremental } from '../../runtime/read/receipt-json.ts';
import { type Added } from '../../runtime/write/proposer.ts';
import { createSequences, type Place } from '../../runtime/write/sequence.ts';
import { randomSeed } from '../../state/request.ts';
import { MULTI_REQUESTS_MAX } from '../../../core/protocol/limits.ts';
import { BULK_LIMITS, readAll } from '../../ingest/http/append-bodies.ts';
import { keyOf, rejectRequestTenant } from '../../ingest/http/append-request.ts';
import { RequestBudget } from '../../ingest/request-budget.ts';
import { receiptHeaders, verifiedVersion } from './append-routes.ts';
import { conditionalEventBody, readConditionalEvent } from './conditional-event.ts';
import { explainConflict } from './key-conflict.ts';
import { withUnindexed } from './unindexed.ts';

const multiBody = z
  .strictObject({
    requests: z
      .array(z.strictObject({ idempotencyKey: z.string(), event: conditionalEventBody }))
      .min(1)
      .max(MULTI_REQUESTS_MAX),
    ordered: z
      .boolean()
      .optional()
      .describe(
        'after a request fails with status 429 or 5xx, append no later request of its tenant ahead of it',
      ),
  })
  .meta({
    id: 'Appends',
    examples: [{ requests: [{ idempotencyKey: 'acme/order-1', event: { event: 'paid' } }] }],
  });

/** What the items of one HTTP request share. */
interface Shared {
  readonly seed: Uint8Array;
  readonly budget: RequestBudget;
  /** Returns the next place among the items of a tenant. Undefined without `ordered`. */
  readonly nextPlace: ((tenant: string | undefined) => Place) | undefined;
}

export function multiAppendRoute(app: App, { reader, writer }: Node, access: () => Access): void {
  async function append(request: FastifyRequest, item: unknown, { seed, budget, nextPlace }: Shared) {
    const { credential } = request;
    const text = fieldOf(item, 'idempotencyKey');
    if (!isObject(item) || typeof text !== 'string' || !text.isWellFormed() || Object.keys(item).length !== 2)
      throw badRequest('a request must be {"idempotencyKey":"…","event":{…}} with no other fields');
    const key = keyOf(Buffer.from(text));
    const event = readConditionalEvent(item['event'], access, credential);
    const events = bindEvents(
      credential,
      readAll(1, () => event),
    );
    const added = await writer.add({
      key,
      seed,
      writer: credential.name,
      ifAbsent: event.ifAbsent,
      place: nextPlace?.(events.tenants?.[0]),
      ...events,
    });
    if (added.kind === 'conflict')
      throw await app.turns.exclusive(request, () => explainConflict(request, reader, added, events, budget));
    return { added, tenants: [events.tenants?.[0]] };
  }

  function errorJson(request: FastifyRequest, caught: unknown): string {
    const error = toPublicError(caught, request);
    const { status } = errorTable[error.code];
    if (status === 403) app.countDenied?.(request);
    const retryAfter = error.retryAfterSeconds ?? (status === 503 ? 1 : undefined);
    return JSON.stringify({ status, retryAfter, error: errorBody(error) });
  }

  app.post(
    '/events/multi',
    {
      config: { scope: 'append', skipsTurn: 'append' },
      schema: {
        tags: ['add'],
        operationId: 'addIndependentEvents',
        summary: `Add up to ${MULTI_REQUESTS_MAX} independent events`,
        description:
          'Each request succeeds or fails alone, and has its own idempotency key. The results are in the order of the requests: an error covers one, and a receipt one per version. With `ordered`, the requests of each tenant are appended in order, and those after a retryable failure get the error `not-attempted`, or one of their own.',
        headers: receiptHeaders,
        body: { content: { [JSON_TYPE]: { schema: multiBody } } },
        response: { 200: addedMultiResponse },
      },
    },
    async (request, reply) => {
      const verified = verifiedVersion(request);
      const { requests, ordered } = bodyOf(request);
      const shared = {
        // A receipt has one seed. The idempotency keys make the salts distinct.
        seed: randomSeed(),
        budget: new RequestBudget(),
        nextPlace: ordered ? createSequences() : undefined,
      };
      const outcomes = await Promise.allSettled(requests.map((item) => append(request, item, shared)));
      const results = joinAdjacent(outcomes).map(async (outcome) => {
        if (outcome.status === 'rejected') return [errorJson(request, outcome.reason)];
        const { added, tenants } = outcome.value;
        try {
          const receipt = () =>
            loadReceipt(reader, added, () => {
              const json = withUnindexed(bulkReceiptJson(reader, added), request, reader, added, tenants);
              return withIncremental(json, reader, added, verified);
            });
          // Retries share no receipt, so a request can need one for each event.
          return [
            await (outcomes.length > 1 && added.count === 1 ? app.turns.step(request, receipt) : receipt()),
          ];
        } catch (error) {
          return new Array<string>(added.count).fill(errorJson(request, error));
        }
      });
      return sendJson(reply, `{"results":[${(await Promise.all(results)).flat().join(',')}]}`);
    },
  );
}

/** `tenants` has the tenant of each added event. */
type Outcome = PromiseSettledResult<{ added: Added; readonly tenants: (string | undefined)[] }>;

function joinAdjacent(outcomes: readonly Outcome[]): readonly Outcome[] {
  const joined: Outcome[] = [];
  for (const next of outcomes) {
    const last = joined.at(-1);
    if (
      last?.status === 'fulfilled' &&
      next.status === 'fulfilled' &&
      isAdjacent(last.value.added, next.value.added)
    ) {
      const { added, tenants } = last.value;
      last.value.added = { ...added, count: added.count + 1 };
      tenants.push(...next.value.tenants);
    } else joined.push(next);
  }
  return joined;
}

/** A repeated request has the seed and batch of its first attempt. */
function isAdjacent(last: Added, next: Added): boolean {
  return (
    last.kind === 'logged' &&
    next.kind === 'logged' &&
    last.snapshotVersion === next.snapshotVersion &&
    last.versionFirst + last.count === next.versionFirst
  );
}

function bodyOf(request: FastifyRequest): {
  readonly requests: readonly unknown[];
  readonly ordered: boolean;
} {
  rejectRequestTenant(request);
  checkMedia(request.mediaType, [JSON_TYPE]);
  if (request.headers['idempotency-key'] !== undefined || request.headers['qed-gateway'] !== undefined)
    throw badRequest('this route does not support the headers Idempotency-Key and Qed-Gateway');
  const json = parseJson(bytesOf(request.body), BULK_LIMITS);
  const { requests, ordered = false, ...others } = isObject(json) ? json : {};
  const isList = Array.isArray(requests) && requests.length > 0 && requests.length <= MULTI_REQUESTS_MAX;
  if (isList && typeof ordered === 'boolean' && Object.keys(others).length === 0)
    return { requests, ordered };
  throw badRequest(
    `the body must be {"requests":[…]} with 1 to ${MULTI_REQUESTS_MAX} requests, and no other field but the boolean "ordered"`,
  );
}
