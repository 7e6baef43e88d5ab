// The snapshot store's HTTP API. POST /batch, GET /count, GET /snapshot?v=N and /alert follow
// BBVA's QED. Auditors also use /gaps, /conflicts and /snapshots?from=, which matches the log's
// route.
import { type FastifyBaseLogger } from 'fastify';
import { Registry } from 'prom-client';
import { z } from 'zod';
import { RESPONSE_BYTES_MAX } from '../../src/client/transport/transport.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { decodeDecimal } from '../../src/crypto/encoding.ts';
import { QedError } from '../../src/base/errors.ts';
import { formatLine, parseLine, SNAPSHOT_BYTES_MAX } from '../../src/gossip/snapshots.ts';
import { type Access } from '../../src/http/auth.ts';
import { validate } from '../../src/http/validation.ts';
import { createApp, JSON_TYPE, sendJson, type App, type HttpLimits } from '../../src/http/create-server.ts';
import { requestSeconds } from '../../src/http/metrics.ts';
import { documentApi } from '../../src/http/openapi.ts';
import { signedSnapshotResponse } from '../../src/http/schemas.ts';
import { counter, gauge } from '../../src/base/metrics.ts';
import { type SnapshotDatabase } from './database.ts';
import { bytesOf, checkMedia, DEFAULT_JSON_LIMITS, parseJson } from '../../src/http/request-body.ts';

const BATCH_MAX = 1_000;
/** A signed snapshot has up to 64 hashes and a few fields. */
const BATCH_VALUES_MAX = 80 * BATCH_MAX;
const ALERT_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 20_000 };
const LIST_MAX = 256;
const ALERT_BYTES_MAX = 256 * 1024;

export interface StoreApiOptions {
  readonly database: SnapshotDatabase;
  readonly access: () => Access;
  readonly logger: FastifyBaseLogger;
  readonly software: string;
  readonly limits?: Partial<HttpLimits>;
}

export type StoreMetrics = ReturnType<typeof createStoreMetrics>;

const batchBody = z
  .strictObject({
    snapshots: z.array(z.unknown()).min(1).max(BATCH_MAX).describe('signed snapshots, oldest first'),
    previous: z
      .int()
      .min(0)
      .nullable()
      .optional()
      .describe('version of the snapshot preceding this batch, if any'),
  })
  .meta({ id: 'Batch' });

const batchResponse = z.strictObject({ stored: z.int(), known: z.int() }).meta({ id: 'BatchStored' });
const decimalText = z.string().describe('decimal');
const byVersion = z.object({ v: decimalText });
const listQuery = z.object({ from: decimalText.optional(), limit: decimalText.optional() });
const listResponse = z.strictObject({ snapshots: z.array(signedSnapshotResponse) }).meta({ id: 'Published' });
const gapsResponse = z
  .strictObject({ gaps: z.array(z.strictObject({ missing: z.int(), before: z.int() })) })
  .meta({ id: 'Gaps' });
const conflictsResponse = z
  .strictObject({
    conflicts: z.array(
      z.strictObject({
        version: z.int(),
        stored: signedSnapshotResponse,
        refused: signedSnapshotResponse,
      }),
    ),
  })
  .meta({ id: 'Conflicts' });

export function createStoreMetrics(database: SnapshotDatabase) {
  const registry = new Registry();
  gauge(registry, 'qed_store_snapshots', 'Signed snapshots in the store.', () => database.stats().snapshots);
  gauge(registry, 'qed_store_events', 'Log size in the latest stored snapshot.', () => {
    return (database.stats().versionLast ?? -1) + 1;
  });
  gauge(
    registry,
    'qed_store_gaps',
    'Snapshots referenced by a publisher but missing from the store.',
    () => database.stats().gaps,
  );
  gauge(
    registry,
    'qed_store_conflicts',
    'Snapshots that contradict stored ones.',
    () => database.stats().conflicts,
  );
  gauge(registry, 'qed_store_alerts', 'Alerts in the store.', () => database.stats().alerts);
  return {
    registry,
    requestSeconds: requestSeconds([registry]),
    batches: counter(registry, 'qed_store_batches_stored_total', 'Batches that publishers delivered.'),
    retrieved: counter(registry, 'qed_store_snapshots_retrieved_total', 'Snapshots served.'),
    alerts: counter(registry, 'qed_store_alerts_generated_total', 'Alerts that agents delivered.'),
  };
}

export async function buildStoreApi(options: StoreApiOptions, metrics: StoreMetrics): Promise<App> {
  const { database } = options;
  // Store contents are public, so a proxy with a different host name is allowed.
  const allowedHosts = options.access().keys.length > 0 ? ['*'] : [];
  const app = await createApp({ ...options, metrics, allowedHosts });
  await documentApi(app, options.software);
  batchRoutes(app, database, metrics);
  readRoutes(app, database, metrics);
  alertRoutes(app, database, metrics);
  return app;
}

/** The access that a route needs, and its description in GET /openapi.json. */
function route(scope: 'read' | 'append', summary: string, schema: object = {}) {
  return { config: { scope }, schema: { tags: ['store'], summary, ...schema } };
}

function parseBounded(json: unknown): SignedSnapshot {
  const signed = parseSignedSnapshot(json);
  const bytes = Buffer.byteLength(formatLine(signed));
  if (bytes <= SNAPSHOT_BYTES_MAX) return signed;
  throw new QedError(
    'body-too-large',
    `the snapshot of version ${signed.snapshot.version} has ${bytes} bytes; the limit is ${SNAPSHOT_BYTES_MAX}`,
  );
}

function batchRoutes(app: App, database: SnapshotDatabase, metrics: StoreMetrics): void {
  app.post(
    '/batch',
    route('append', 'Store signed snapshots', {
      body: batchBody,
      response: { 200: batchResponse },
    }),
    async (request, reply) => {
      checkMedia(request.mediaType, [JSON_TYPE]);
      const { snapshots, previous = null } = validate(
        batchBody,
        parseJson(bytesOf(request.body), { ...DEFAULT_JSON_LIMITS, valuesMax: BATCH_VALUES_MAX }),
      );
      const { stored, known, conflicts } = await database.add(snapshots.map(parseBounded), previous);
      // An idle publisher probes the store with a duplicate.
      if (known < snapshots.length) metrics.batches.inc();
      if (conflicts.length === 0) return sendJson(reply, JSON.stringify({ stored, known }));
      const hint = 'GET /conflicts lists both snapshots. The rest of the batch was stored.';
      const message = `conflicting snapshots are stored for versions ${conflicts.slice(0, 10).join(', ')}`;
      request.log.error({ conflicts }, message);
      throw new QedError('snapshot-conflict', message, { hint });
    },
  );
}

function readRoutes(app: App, database: SnapshotDatabase, metrics: StoreMetrics): void {
  app.get('/count', route('read', 'How many snapshots are stored, as a decimal'), (_request, reply) =>
    reply.header('content-type', 'text/plain; charset=utf-8').send(String(database.stats().snapshots)),
  );
  app.get(
    '/snapshot',
    route('read', 'The first stored snapshot that covers version `v`', {
      querystring: byVersion,
      response: { 200: signedSnapshotResponse },
    }),
    async (request, reply) => {
      const version = numberOf(validate(byVersion, request.query).v, Number.MAX_SAFE_INTEGER);
      const [line] = await database.list(version, 1);
      if (line === undefined)
        throw new QedError('version-unknown', `no stored snapshot covers version ${version} yet`);
      metrics.retrieved.inc();
      return sendJson(reply, line);
    },
  );
  app.get(
    '/checkpoint',
    route(
      'read',
      'The latest stored checkpoint as a signed note; a log checks it before it resumes signing',
      {
        response: { 200: { content: { 'text/plain': { schema: z.string() } } } },
      },
    ),
    async (_request, reply) => {
      const [line] = await database.list(database.stats().versionLast ?? 0, 1);
      if (line === undefined) throw new QedError('not-found', 'there is no snapshot yet');
      const { checkpoint } = parseLine(line);
      return reply
        .header('content-type', 'text/plain; charset=utf-8')
        .header('cache-control', 'no-cache')
        .send(checkpoint);
    },
  );
  app.get(
    '/snapshots',
    route('read', 'Stored snapshots from a version on, oldest first', {
      querystring: listQuery,
      response: { 200: listResponse },
    }),
    async (request, reply) => {
      const { from = '0', limit = String(LIST_MAX) } = validate(listQuery, request.query);
      const lines = await database.list(numberOf(from, Number.MAX_SAFE_INTEGER), numberOf(limit, LIST_MAX));
      metrics.retrieved.inc(lines.length);
      return sendJson(reply, `{"snapshots":[${lines.join(',')}]}`);
    },
  );
  app.get(
    '/gaps',
    route('read', 'Snapshots that are known to be missing', { response: { 200: gapsResponse } }),
    (_request, reply) => sendJson(reply, JSON.stringify({ gaps: database.gaps() })),
  );
  app.get(
    '/conflicts',
    route('read', 'Pairs of conflicting snapshots, up to 4 MiB', { response: { 200: conflictsResponse } }),
    async (_request, reply) => {
      // A response that monitors reject would hide every conflict, and one is enough as evidence.
      let room = RESPONSE_BYTES_MAX - '{"conflicts":[]}'.length;
      const json: string[] = [];
      for (const { version, stored, refused } of await database.conflicts()) {
        const one = `{"version":${version},"stored":${stored},"refused":${refused}}`;
        const bytes = Buffer.byteLength(one) + 1;
        // If the only conflict is too large, an outage is better than an empty list.
        if (bytes > room && json.length > 0) break;
        json.push(one);
        room -= bytes;
      }
      return sendJson(reply, `{"conflicts":[${json.join(',')}]}`);
    },
  );
}

function alertRoutes(app: App, database: SnapshotDatabase, metrics: StoreMetrics): void {
  app.post(
    '/alert',
    {
      ...route('append', 'Store an alert (any JSON)', { body: z.unknown() }),
      bodyLimit: ALERT_BYTES_MAX,
    },
    async (request, reply) => {
      checkMedia(request.mediaType, [JSON_TYPE]);
      const json = JSON.stringify(parseJson(bytesOf(request.body), ALERT_LIMITS));
      await database.addAlert(json);
      metrics.alerts.inc();
      request.log.warn({ alert: json.slice(0, 500) }, 'an agent raised an alert');
      return sendJson(reply, '{}');
    },
  );
  app.get('/alert', route('read', 'The alerts, newest last'), async (_request, reply) =>
    sendJson(reply, `[${(await database.alerts()).join(',')}]`),
  );
}

function numberOf(text: string, max: number): number {
  const number = decodeDecimal(text);
  if (number !== undefined && number <= max) return number;
  throw new QedError(
    'version-malformed',
    `${JSON.stringify(text.slice(0, 40))} is not a plain decimal up to ${max}`,
  );
}
