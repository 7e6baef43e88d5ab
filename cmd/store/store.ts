// qed store: runs the persistent snapshot and alert store.
import { resolve } from 'node:path';
import { type InferredOptionTypes } from 'yargs';
import type { SnapshotDatabaseOptions } from '../../agents/store/database.ts';
import { singleKey, type ApiKey } from '../../src/server/http-toolkit/auth.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import {
  createLogger,
  restrictNewFiles,
  logOption,
  readListenAddress,
  waitForShutdown,
} from '../cli/daemon.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { tlsOptions, watchTls } from '../cli/tls-flags.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { software } from '../version/version.ts';
import { type Command } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';

export const serveOptions = {
  'http-addr': { type: 'string', describe: 'HTTP API listen address', defaultDescription: '127.0.0.1:8888' },
  'metrics-addr': {
    type: 'string',
    describe: 'Metrics listen address',
    defaultDescription: '127.0.0.1:18888, or a free port',
  },
  ...tlsOptions,
  ...logOption,
} as const;

const options = {
  path: { alias: 'p', type: 'string', default: './qed-store', describe: 'Data directory' },
  trust: { ...trustOption, demandOption: true },
  'store-key': {
    type: 'string',
    describe: 'API key that agents need for writes; prefer QED_STORE_KEY',
  },
  'allow-unauthenticated': { type: 'boolean', describe: 'Allow non-loopback addresses without an API key' },
  ...serveOptions,
} as const;

export const storeCommand: Command<typeof options> = {
  command: 'store',
  describe: SUMMARIES.store,
  options,
  examples: [
    ['$0 store -p /var/lib/qed-store --trust log_key.pem.pub', 'accept only snapshots signed by this log'],
  ],
  hasVerdict: false,
  async run(flags, context) {
    restrictNewFiles();
    const { openLevelStore } = await import('../../src/server/storage/level.ts');
    const { CHECKED_LATER } = await import('../../agents/store/database.ts');
    const store = await openLevelStore(flags.path, { checkedLater: CHECKED_LATER });
    const key = flags['store-key'];
    await runStore(flags, context, resolve(flags.path), {
      path: flags.path,
      store,
      verifyDeferred: store.verifyDeferred,
      trust: { log: readTrust(flags.trust).log },
      keys: key === undefined ? [] : [singleKey(key)],
      isGuarded: key !== undefined || flags['allow-unauthenticated'] === true,
    });
  },
};

/** Runs a store until shutdown. `where` is the data location shown in the banner. */
export async function runStore(
  flags: InferredOptionTypes<typeof serveOptions>,
  context: ProcessContext,
  where: string,
  {
    keys = [],
    isGuarded = true,
    ...rest
  }: SnapshotDatabaseOptions & {
    readonly path?: string;
    readonly keys?: readonly ApiKey[];
    readonly isGuarded?: boolean;
    readonly verifyDeferred?: () => Promise<void>;
  },
): Promise<void> {
  const logger = createLogger(flags.log);
  const tls = watchTls(flags, logger, context);
  const { serveStore } = await import('../../agents/store/serve.ts');
  const store = await serveStore({
    ...rest,
    http: readListenAddress('--http-addr', flags['http-addr'], 8888, {
      isGuarded,
      keyFlag: '--store-key',
    }),
    metrics: readListenAddress('--metrics-addr', flags['metrics-addr'], 18_888, { allowPortFallback: true }),
    access: () => ({ keys }),
    tls: tls.current(),
    certificate: () => tls.current()?.cert,
    logger,
  });
  tls.attach(store.server);
  console.log(`${software} keeps snapshots and alerts in ${where} at ${tls.scheme}://${store.httpAddr}`);
  offerHealthCheck(store.metricsAddr);
  await waitForShutdown();
  await store.close();
}
