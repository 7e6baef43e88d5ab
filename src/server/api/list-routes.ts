// Lists entries in order, as pages with proofs. A request can wait for its first entry.
import { type FastifyReply, type FastifyRequest } from 'fastify';
import { z } from 'zod';
import {
  LIST_ENTRIES_DEFAULT,
  LIST_ENTRIES_MAX,
  type ListProof,
  type ListQuery,
  type ListRequest,
} from '../../core/protocol/proofs/list-proof.ts';
import { withTimeout } from '../../core/base/clock.ts';
import { QedError } from '../../core/base/errors.ts';
import { hasValidKey, type Access, checkAccess, credentialOf, isPermitted } from '../http-toolkit/auth.ts';
import { ownerOf } from '../http-toolkit/owner.ts';
import { FairPool, RANK } from '../http-toolkit/connections/fair-pool.ts';
import { validate } from '../http-toolkit/validation.ts';
import { sendJson, type App } from '../http-toolkit/create-server.ts';
import { type Node } from '../runtime/node.ts';
import { checkLeaderContact } from '../http-toolkit/read-consistency.ts';
import { listResponse, pageEncoding, byVersion, versionOf, decimal } from '../http-toolkit/schemas.ts';
import { type Signed } from '../runtime/read/snapshot-signer.ts';
import { listJson } from './proof-json.ts';
import { type ScheduleRead } from './scheduled-reads.ts';
import { sleep } from '../../core/base/sleep.ts';
import { checkConnected } from '../http-toolkit/connections/disconnect.ts';

/** Maximum concurrent long polls. At the limit, whoever has the most loses one (fair-pool.ts). */
const READERS_MAX = 256;
const WAIT_SECONDS_MAX = 30;
/**
 * Delay before waking waiting readers, so that a busy log sends each at most ten responses per
 * second.
 */
const COALESCE_MS = 100;

const eventQuery = z.object({
  detail: z
    .enum(['entries', 'headers', 'payloads'])
    .optional()
    .describe('headers and payloads need the scope `read`; default: payloads'),
  at: decimal(Number.MAX_SAFE_INTEGER).describe(
    'prove the page in the first signed snapshot that covers this version, instead of the newest',
  ),
});

const listQuery = eventQuery.extend({
  from: decimal(Number.MAX_SAFE_INTEGER).describe('first version; default: 0'),
  order: z
    .enum(['asc', 'desc'])
    .optional()
    .describe('desc makes a page count down from `from`; default: asc'),
  encoding: pageEncoding,
  limit: decimal(LIST_ENTRIES_MAX).describe(`maximum entries per page; default: ${LIST_ENTRIES_DEFAULT}`),
  wait: decimal(WAIT_SECONDS_MAX).describe(
    `seconds to wait for the first version to exist; at most ${WAIT_SECONDS_MAX}`,
  ),
});

export function listRoutes(
  app: App,
  node: Pick<Node, 'reader'>,
  access: () => Access,
  schedule: ScheduleRead,
  readersMax = READERS_MAX,
): void {
  const readers = new Set<AbortController>();
  const pool = new FairPool<AbortController>(readersMax);
  let isClosing = false;
  app.addHook('preClose', (done) => {
    isClosing = true;
    for (const reader of readers) reader.abort();
    done();
  });

  /**
   * Registers a reader. The signal aborts on disconnect or shutdown. If the reader is evicted or
   * loses access, the reason of the abort is the error to respond with.
   */
  function registerReader(reply: FastifyReply, detail: ListQuery['detail']): AbortSignal {
    const { raw, request } = reply;
    const { credential } = request;
    checkConnected(reply);
    const reader = new AbortController();
    if (isClosing) reader.abort();
    readers.add(reader);
    pool.offer(reader, ownerOf(credential), RANK.active)?.abort(
      new QedError('busy', `too many waiting readers (${readersMax})`, {
        hint: 'Use another node, or poll without waiting.',
      }),
    );
    app.openRequests.watch(reply, {
      check: () => reauthorize(request, detail),
      end: (reason) => reader.abort(reason),
    });
    raw.once('close', () => {
      readers.delete(reader);
      pool.delete(reader);
      reader.abort();
    });
    return reader.signal;
  }

  const hasVersion = (from: number): boolean =>
    node.reader.version !== undefined && node.reader.version >= from;

  /** Resolves when the log reaches version `from`, on timeout, or on abort. */
  async function waitFor(from: number, milliseconds: number, signal: AbortSignal): Promise<void> {
    await withTimeout(milliseconds, signal, async (timeout) => {
      while (!hasVersion(from) && !timeout.aborted) await node.reader.nextAppend(timeout);
    });
    if (signal.reason instanceof QedError) throw signal.reason;
    if (hasVersion(from)) await sleep(COALESCE_MS, signal);
  }

  function authorize({ credential }: Pick<FastifyRequest, 'credential'>, detail: ListQuery['detail']): void {
    checkAccess(access(), detail === 'entries' ? 'read' : 'read-private', credential);
  }

  /** Throws if the credential has ended while the reader was waiting, even for public entries. */
  async function reauthorize(request: FastifyRequest, detail: ListQuery['detail']): Promise<void> {
    await checkLeaderContact(access(), request);
    if (!hasValidKey(request.credential)) {
      authorize(request, detail);
      return;
    }
    const credential = await credentialOf(access(), request.headers);
    if (credential.rejection) throw credential.rejection();
    authorize({ credential }, detail);
  }

  async function pageOf(
    reply: FastifyReply,
    { at, ...query }: ListRequest & { readonly at?: number | undefined },
    format: (proof: ListProof, signed: Signed) => Uint8Array,
    list = node.reader.list,
  ): Promise<Uint8Array> {
    const { request } = reply;
    const { reader } = node;
    const { limit, detail } = query;
    authorize(request, detail);
    return schedule(reply, async () => {
      const end = at === undefined ? undefined : (await reader.covering(at)).signedSnapshot.snapshot.version;
      const { proof, signed } = await list(query, end);
      if (detail !== 'entries' && proof.entries.length > 0)
        await app.countRead?.(request, limit === 1 ? 'reads' : 'exports', proof.entries, proof);
      return format(proof, signed);
    });
  }

  app.get(
    '/events',
    {
      config: { scope: 'read', parameterHint: 'To filter by tenant, field or time, use GET /search.' },
      schema: {
        tags: ['read'],
        operationId: 'listEvents',
        summary: 'List entries',
        description:
          'Returns a page with one proof. To follow the log, repeat the request with `wait`. ' +
          'For a caller that may not read payloads, `detail` defaults to entries.',
        querystring: listQuery,
        response: { 200: listResponse },
      },
    },
    async (request, reply) => {
      const permitted = isPermitted(access(), 'read-private', request.credential) ? 'payloads' : 'entries';
      const {
        from = 0,
        limit = LIST_ENTRIES_DEFAULT,
        detail = permitted,
        at,
        order,
        encoding,
        wait = 0,
      } = validate(listQuery, request.query);
      if (wait > 0 && !hasVersion(from)) {
        authorize(request, detail);
        await waitFor(from, wait * 1000, registerReader(reply, detail));
        await reauthorize(request, detail);
      }
      const format = (proof: ListProof, signed: Signed) => listJson(proof, signed, encoding);
      return sendJson(reply, await pageOf(reply, { from, limit, detail, order, at, encoding }, format));
    },
  );
  app.get(
    '/events/:version',
    {
      config: { scope: 'read' },
      schema: {
        tags: ['read'],
        operationId: 'getEvent',
        summary: 'Get the event at a version, as a page with one entry',
        description: 'An erased payload is replaced by the proof of its erasure.',
        querystring: eventQuery,
        params: byVersion,
        response: { 200: listResponse },
      },
    },
    async (request, reply) => {
      const { detail = 'payloads', at } = validate(eventQuery, request.query);
      const from = versionOf(request);
      const format = (proof: ListProof, signed: Signed) => {
        if (proof.entries.length > 0) return listJson(proof, signed);
        const { version } = signed.signedSnapshot.snapshot;
        throw new QedError('version-unknown', `the log ends at version ${version}, before ${from}`);
      };
      return sendJson(
        reply,
        await pageOf(reply, { from, limit: 1, detail, at }, format, node.reader.verifiedList),
      );
    },
  );
}
