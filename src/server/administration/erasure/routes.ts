// The routes that erase payloads. Their digests and proofs remain.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { QedError } from '../../../core/base/errors.ts';
import { tenantFor } from '../../http-toolkit/tenant-access.ts';
import { REAUTHORIZE_AFTER_MS, sendJson, type App } from '../../http-toolkit/create-server.ts';
import { DEFAULT_JSON_LIMITS, jsonBody } from '../../http-toolkit/request-body.ts';
import { decimal, systemEventResponse, tenant, TEXT_EXPECTED, version } from '../../http-toolkit/schemas.ts';
import { validate } from '../../http-toolkit/validation.ts';
import { type Node, type ArchiveProgress, type PurgeProgress } from '../../runtime/node.ts';
import { withSnapshot } from '../../runtime/read/snapshot-signer.ts';
import { ORIGIN_HEADER } from '../../../core/protocol/origin-header.ts';
import { nonceQuery, saltFor } from '../change-nonce.ts';
import { createArchiveWaits } from './archive-waits.ts';
import { eraseEvents } from './service.ts';

const JSON_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 4_000 };
const WAIT_SECONDS = 30;
const WAIT_SECONDS_MAX = 600;
const STORE_MS_MIN = 2_000;

const erasureBody = z
  .strictObject({
    ranges: z
      .array(z.tuple([version, version]))
      .describe('first and last versions, ascending and disjoint; up to 1,000 ranges and 10,000 versions'),
    reason: z.string(TEXT_EXPECTED).describe('logged permanently; up to 1,024 bytes'),
    tenant,
    wait: z
      .number()
      .min(0)
      .max(WAIT_SECONDS_MAX)
      .optional()
      .describe(`seconds to wait for the archive; default: ${WAIT_SECONDS}`),
    since: version.optional().describe('`locked` also covers the earlier erasure events from this version'),
  })
  .meta({ id: 'Erasure', examples: [{ ranges: [[0, 0]], reason: 'request of the data subject' }] });

export const erasedResponse = systemEventResponse
  .extend({
    archived: z.boolean().nullable().describe('null if the log has no archive'),
    revertible: z
      .boolean()
      .optional()
      .describe(
        'unless `archived`: true while the archive lacks the erasure event, so a restore could undo it; absent if the node cannot read the archive',
      ),
    purge: z
      .object({
        done: z.int(),
        total: z.int(),
        swept: z.int().optional().describe('leftover objects that this node has recently examined'),
      })
      .optional()
      .describe(
        'unless `archived`: the archived segments that the current purge has rewritten, and must rewrite',
      ),
    locked: z
      .object({
        objects: z.int(),
        until: z
          .int()
          .nullable()
          .describe('Unix time in milliseconds; null under a legal hold of the bucket'),
      })
      .optional()
      .describe('replaced objects that Object Lock retains, and that may still contain the payloads'),
    oldData: z
      .array(z.string())
      .readonly()
      .optional()
      .describe("folders that a recovery has set aside on the node's disk, which no erasure reaches"),
    ignored: z.array(version).describe('named versions that are not erased events of this tenant'),
  })
  .meta({ id: 'Erased' });

const archiveStatus = erasedResponse.pick({
  archived: true,
  revertible: true,
  purge: true,
  locked: true,
  oldData: true,
});
type ArchiveStatus = z.infer<typeof archiveStatus>;

const archiveQuery = z.strictObject({
  version: decimal(Number.MAX_SAFE_INTEGER).unwrap().describe('the last version whose erasures to report'),
  since: decimal(Number.MAX_SAFE_INTEGER).describe('as in POST /erasures'),
  wait: decimal(WAIT_SECONDS_MAX).describe('seconds to wait for the archive; default: 0'),
});

export function eraseRoute(app: App, node: Node, archive: ArchiveProgress): void {
  const { archivedSize, archivePurged, archivePurgeProgress, archiveLastErasure, archiveLocks } = archive;
  const { turns } = app;
  const waits = createArchiveWaits(app);
  const lookUpProgress = waits.createLookup<PurgeProgress>();
  const lookUpLocks = waits.createLookup<ArchiveStatus>();

  /** The status of an erasure that is not known to be complete in the archive. */
  async function pendingStatus(request: FastifyRequest, version: number): Promise<ArchiveStatus> {
    const progress = await lookUpProgress(request, String(version), STORE_MS_MIN, async (pause) => {
      try {
        return await archivePurgeProgress?.(pause);
      } catch (err) {
        app.log.debug({ err }, 'cannot read the progress of the purge');
        return undefined;
      }
    });
    // `archivedSize` is a lower bound, so it cannot show that the archive lacks the erasure.
    if (!progress)
      return { archived: false, ...((archivedSize?.() ?? 0) > version && { revertible: false }) };
    const { size, ...purge } = progress;
    return { archived: false, revertible: size <= version, purge };
  }

  /** In a large archive this outlasts a request, so the client's next request joins it. */
  function findLocks(request: FastifyRequest, first: number, end: number, timeoutMs: number) {
    return lookUpLocks(request, `${first}-${end}`, timeoutMs, async (pause) => {
      try {
        const locks = await archiveLocks?.({ first, end }, pause);
        const until = locks?.until === Infinity ? null : (locks?.until ?? null);
        return { archived: true, ...(locks && { locked: { objects: locks.objects, until } }) };
      } catch (err) {
        app.log.warn({ err }, 'cannot list locked objects');
        return undefined;
      }
    });
  }

  async function waitForArchive(
    request: FastifyRequest,
    since: number,
    version: number,
    seconds: number,
  ): Promise<ArchiveStatus> {
    if (archivePurged?.() === undefined) return { archived: null };
    const deadline = performance.now() + seconds * 1000;
    const isPurged = () => (archivePurged() ?? 0) > version;
    await waits.until(request, isPurged, seconds * 1000);
    if (request.socket.destroyed) return { archived: false };
    if (!isPurged()) return pendingStatus(request, version);
    const timeoutMs = Math.max(STORE_MS_MIN, deadline - performance.now());
    const status = await findLocks(request, Math.min(since, version), version + 1, timeoutMs);
    // Without the store's answer, a copy may remain that the response would not mention.
    return status ?? { archived: false, revertible: false };
  }

  async function withOldData(status: Promise<ArchiveStatus>): Promise<ArchiveStatus> {
    const [known, oldData = []] = await Promise.all([status, node.oldData?.().catch(() => undefined)]);
    return oldData.length > 0 ? { ...known, oldData } : known;
  }

  async function statusOfErasures(request: FastifyRequest): Promise<ArchiveStatus> {
    const { version, since = version, wait = 0 } = validate(archiveQuery, request.query);
    const purged = archivePurged?.();
    if (purged === undefined) return { archived: null };
    // The request waits and lists the store, as an erasure does.
    if (request.credential.tenant !== undefined) node.writer.chargeErasure(request.credential.tenant);
    // A follower finds the locks only for erasures that it has applied.
    await node.reader.linearize();
    if (!archiveLastErasure || purged > version) return waitForArchive(request, since, version, wait);
    // Events after the last erasure need not be archived.
    const scan = () => archiveLastErasure({ first: purged, end: version + 1 }, turns.pauseFor(request));
    const last = await turns.exclusive(request, scan, 'last erasure');
    // A log without erasures has no locks to list, and its archive may have no manifest yet.
    if (last === undefined && purged === 0) return { archived: true };
    return waitForArchive(request, since, last ?? purged - 1, wait);
  }

  app.get(
    '/erasures/archive',
    {
      config: { scope: 'erase' },
      schema: {
        tags: ['add'],
        operationId: 'getErasureArchiveStatus',
        summary: 'Report whether the erasures up to a version are in the archive',
        querystring: archiveQuery,
        response: { 200: archiveStatus },
      },
    },
    (request) => withOldData(statusOfErasures(request)),
  );

  app.post(
    '/erasures',
    {
      config: { scope: 'erase' },
      schema: {
        tags: ['add'],
        operationId: 'eraseEvents',
        summary: 'Erase payloads from every node, and log the erasure and its reason',
        description:
          'Requires the header Qed-Origin: the percent-encoded origin that the versions were read from. ' +
          'Ignores system events and events of other tenants. Fails under a hold or before the minimum age. ' +
          '`archived` is false if the erasure is in effect on the nodes, but not yet in the archive.',
        querystring: nonceQuery,
        body: erasureBody,
        response: { 201: erasedResponse },
      },
    },
    async (request, reply) => {
      const {
        wait = WAIT_SECONDS,
        since = Infinity,
        ...erasure
      } = jsonBody(erasureBody, request, JSON_LIMITS);
      erasure.tenant = tenantFor(request.credential, erasure.tenant);
      if (request.headers[ORIGIN_HEADER] === undefined)
        throw new QedError('bad-request', 'an erasure requires the Qed-Origin header', {
          hint: 'Name the origin that you read the versions from: a recovery can assign them to other events.',
        });
      // Erasures are permanent events, so a bound key could otherwise grow the log at any rate.
      if (request.credential.tenant !== undefined) node.writer.chargeErasure(request.credential.tenant);
      // An erasure reads up to 10,000 scattered headers before it is proposed.
      const erase = async () => {
        if (reply.elapsedTime >= REAUTHORIZE_AFTER_MS) await request.reauthorize();
        return eraseEvents(node, { ...erasure, salt: saltFor(request) }, request.credential.name);
      };
      const { version, ignored } = await turns.exclusive(request, erase, 'erasure');
      const signed = node.reader.signed(version);
      const status = await withOldData(waitForArchive(request, since, version, wait));
      return sendJson(reply.code(201), withSnapshot({ version, ...status, ignored }, signed));
    },
  );
}
