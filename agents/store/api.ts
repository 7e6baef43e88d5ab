// The snapshot store's HTTP API. POST /batch, GET /count, GET /snapshot?v=N and /alert follow
// BBVA's QED. Auditors also use /gaps, /conflicts and /snapshots?from=, which matches the log's
// route.
import { type FastifyBaseLogger } from 'fastify';
import { Registry } from 'prom-client';
import { z } from 'zod';
import { RESPONSE_BYTES_MAX } from '../../src/core/base/http/transport.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { formatLine, parseLine, SNAPSHOT_BYTES_MAX } from '../../src/server/gossip/snapshots.ts';
import { type Access } from '../../src/server/http-toolkit/auth.ts';
import { refuseUnknownParameters, validate } from '../../src/server/http-toolkit/validation.ts';
import {
  createApp,
  sendJson,
  type App,
  type HttpLimits,
  type Tls,
} from '../../src/server/http-toolkit/create-server.ts';
import { requestSeconds } from '../../src/server/http-toolkit/metrics.ts';
import { decimal } from '../../src/server/http-toolkit/schemas.ts';
import { gauge } from '../../src/core/base/metrics.ts';
import { type SnapshotDatabase } from './database.ts';
import { DEFAULT_JSON_LIMITS, jsonBody } from '../../src/server/http-toolkit/request-body.ts';

const BATCH_MAX = 1_000;
/** A signed snapshot has up to 64 hashes and a few fields. */
const BATCH_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 80 * BATCH_MAX };
const ALERT_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 20_000 };
const LIST_MAX = 256;
const ALERT_BYTES_MAX = 256 * 1024;

export interface StoreApiOptions {
  readonly database: SnapshotDatabase;
  readonly access: () => Access;
  readonly logger: FastifyBaseLogger;
  readonly tls?: Tls | undefined;
  readonly limits?: Partial<HttpLimits>;
}

type StoreMetrics = ReturnType<typeof createStoreMetrics>;

const batchBody = z.strictObject({
  /** Oldest first. The publisher of an empty log sends none, to check its access. */
  snapshots: z.array(z.unknown()).max(BATCH_MAX),
  /** The version of the snapshot that precedes this batch, if any. */
  previous: z.int().min(0).nullable().optional(),
});
const byVersion = z.object({ v: decimal(Number.MAX_SAFE_INTEGER).unwrap() });
const listQuery = z.object({ from: decimal(Number.MAX_SAFE_INTEGER), limit: decimal(LIST_MAX) });

const reads = { config: { scope: 'read' } } as const;
const appends = { config: { scope: 'append' } } as const;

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
  };
}

export async function buildStoreApi(options: StoreApiOptions, metrics: StoreMetrics): Promise<App> {
  const { database } = options;
  // Store contents are public, so a proxy with a different host name is allowed.
  const allowedHosts = options.access().keys.length > 0 ? ['*'] : [];
  const keyHint = "Give the agent the store's key in QED_STORE_KEY.";
  const access = () => ({ ...options.access(), keyHint });
  const app = await createApp({ ...options, access, metrics, allowedHosts });
  refuseUnknownParameters(app);
  batchRoutes(app, database);
  readRoutes(app, database);
  alertRoutes(app, database);
  return app;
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

function batchRoutes(app: App, database: SnapshotDatabase): void {
  app.post('/batch', appends, async (request) => {
    const { snapshots, previous = null } = jsonBody(batchBody, request, BATCH_LIMITS);
    const { stored, known, conflicts } = await database.add(snapshots.map(parseBounded), previous);
    if (conflicts.length === 0) return { stored, known };
    const hint = 'GET /conflicts lists both snapshots. The rest of the batch was stored.';
    const message = `conflicting snapshots are stored for versions ${conflicts.slice(0, 10).join(', ')}`;
    request.log.error({ conflicts }, message);
    throw new QedError('snapshot-conflict', message, { hint });
  });
}

function readRoutes(app: App, database: SnapshotDatabase): void {
  app.get('/count', reads, () => String(database.stats().snapshots));
  app.get('/snapshot', { ...reads, schema: { querystring: byVersion } }, async (request, reply) => {
    const version = validate(byVersion, request.query).v;
    const [line] = await database.list(version, 1);
    if (line === undefined)
      throw new QedError('version-unknown', `no stored snapshot covers version ${version} yet`);
    return sendJson(reply, line);
  });
  // A log checks this before it resumes signing.
  app.get('/checkpoint', reads, async () => {
    const [line] = await database.list(database.stats().versionLast ?? 0, 1);
    if (line === undefined) throw new QedError('not-found', 'there is no snapshot yet');
    return parseLine(line).checkpoint;
  });
  app.get('/snapshots', { ...reads, schema: { querystring: listQuery } }, async (request, reply) => {
    const { from = 0, limit = LIST_MAX } = validate(listQuery, request.query);
    const lines = await database.list(from, limit);
    return sendJson(reply, `{"snapshots":[${lines.join(',')}]}`);
  });
  app.get('/gaps', reads, () => ({ gaps: database.gaps() }));
  app.get('/conflicts', reads, async (_request, reply) => {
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
  });
}

function alertRoutes(app: App, database: SnapshotDatabase): void {
  app.post('/alert', { ...appends, bodyLimit: ALERT_BYTES_MAX }, async (request) => {
    const json = JSON.stringify(jsonBody(z.unknown(), request, ALERT_LIMITS));
    await database.addAlert(json);
    request.log.warn({ alert: json.slice(0, 500) }, 'an agent raised an alert');
    return {};
  });
  app.get('/alert', reads, async (_request, reply) =>
    sendJson(reply, `[${(await database.alerts()).join(',')}]`),
  );
}
