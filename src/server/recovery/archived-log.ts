// Answers the read API from an archive, without a node or the signing key. The trees are restored
// to a scratch directory, and every proof refers to the checkpoint that the log has signed.
import { QedError } from '../../core/base/errors.ts';
import { type Logger } from '../../core/base/logger.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { directoryRoutes } from '../administration/directory/routes.ts';
import { TABLES } from '../administration/tables.ts';
import { type Access } from '../http-toolkit/auth.ts';
import { type App } from '../http-toolkit/create-server.ts';
import { createMetrics } from '../http-toolkit/metrics.ts';
import { watchHealth } from '../runtime/health.ts';
import { columnService } from '../runtime/maintenance/columns.ts';
import { type BackgroundTask } from '../runtime/node.ts';
import { SEARCH_PATH } from '../../core/search/wire.ts';
import { createNotifier } from '../../core/base/notifier.ts';
import { createReader } from '../runtime/read/reader.ts';
import { signedOf, type Signed } from '../runtime/read/snapshot-signer.ts';
import { labelRoutes } from '../api/label-routes.ts';
import { listRoutes } from '../api/list-routes.ts';
import { proofRoutes } from '../api/proof-routes.ts';
import { scanRoutes } from '../api/scan-routes.ts';
import { scheduledReads } from '../api/scheduled-reads.ts';
import { searchRoutes } from '../api/search-routes.ts';
import { openUnverifiedCopy, type RestoreOptions } from './restore.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { type Gaps } from '../storage/sealed/gaps.ts';

/** A log that was restored from an archive. It can prove events, but cannot sign. */
export interface ArchivedLog {
  /** The archive's last snapshot, to which every proof refers. */
  readonly snapshot: Snapshot;
  /** Adds the read API. */
  readonly addRoutes: (app: App, access: () => Access) => void;
  /** The versions whose entries the archive has lost. Reads that need them fail. */
  readonly lost: Gaps;
  readonly close: () => Promise<void>;
}

type Options = Pick<
  RestoreOptions,
  'files' | 'log' | 'laterKeys' | 'path' | 'now' | 'checkHistory' | 'onProgress'
> & {
  readonly software: string;
  readonly logger: Logger;
};

/** A state snapshot is not trusted here, because clients verify every response. */
export async function openArchivedLog(options: Options): Promise<ArchivedLog> {
  const { log, software, logger, now = Date.now } = options;
  const { state, size, note, lost } = await openUnverifiedCopy({ ...options, tables: TABLES, hash });
  const { snapshot, audit } = state.balloon.snapshotAt(size - 1);
  const signed = signedOf({ snapshot, audit, checkpoint: note });

  function at(version: number): Signed {
    if (version === snapshot.version) return signed;
    throw new QedError('not-found', `the archive has a signed snapshot only for version ${snapshot.version}`);
  }

  const reader = createReader(
    {
      state,
      signed: { at },
      health: watchHealth(),
      metrics: createMetrics(),
      pipeline: () => ({ applier: { linearize: () => Promise.resolve() } }),
    },
    createNotifier().next,
  );
  const info = { origin: log.name, vkey: formatVkey(log), role: 'archive', version: snapshot.version };
  let building: BackgroundTask | undefined;
  return {
    snapshot,
    lost,
    addRoutes: (app: App, access: () => Access) => {
      const schedule = scheduledReads(reader.searchThreads);
      app.get('/info', { config: { scope: 'anyone' } }, () => ({ ...info, software }));
      proofRoutes(app, { reader }, schedule);
      labelRoutes(app, { reader }, access, schedule);
      listRoutes(app, { reader }, access, schedule);
      scanRoutes(app, { reader }, schedule);
      searchRoutes(app, { reader, access, schedule, now });
      // Only a search on the node needs columns. Without them, each would download the archive.
      app.addHook('preHandler', ({ routeOptions }, _reply, done) => {
        if (routeOptions.url?.startsWith(SEARCH_PATH))
          building ??= columnService({ state, logger, now }, undefined).start?.();
        done();
      });
      directoryRoutes(app, { reader }, schedule);
    },
    async close() {
      await building?.close();
      await state.close();
    },
  };
}
