// qed store: runs or verifies the persistent snapshot and alert store.
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Argv, type InferredOptionTypes } from 'yargs';
import type { SnapshotDatabaseOptions } from '../../agents/store/database.ts';
import { singleKey, type ApiKey } from '../../src/http/auth.ts';
import { createLogger, hardenProcess, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { EXIT_FAILED, EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { readVkey, usage } from '../cli/flags.ts';
import { reportError } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { withSettings } from '../cli/settings.ts';
import { software } from '../version/version.ts';
import { NOT_CHECKED } from '../sink/sink.ts';

const sharedOptions = {
  path: { alias: 'p', type: 'string', default: './qed-store', describe: 'Data directory' },
  vkey: { type: 'string', demandOption: true, describe: 'Verifier key or key file of the log' },
} as const;

export const serveOptions = {
  'http-addr': { type: 'string', describe: 'HTTP API listen address', defaultDescription: '127.0.0.1:8888' },
  'metrics-addr': {
    type: 'string',
    describe: 'Metrics listen address',
    defaultDescription: '127.0.0.1:18888, or a free port',
  },
  ...logOption,
} as const;

const options = {
  ...sharedOptions,
  'api-key': {
    alias: 'k',
    type: 'string',
    describe: 'API key required for writes; prefer QED_API_KEY',
  },
  'allow-unauthenticated': { type: 'boolean', describe: 'Allow non-loopback addresses without an API key' },
  ...serveOptions,
} as const;

function build(command: Argv) {
  return withSettings(command, options).example(
    '$0 store -p /var/lib/qed-store --vkey log_key.pem.pub',
    'accept only snapshots signed by this log',
  );
}

export function addStore(main: Argv, context: ProcessContext): Argv {
  return main.command('store', 'Run a store for snapshots and alerts, on disk', (command) =>
    command
      .command(
        'verify',
        'Verify the contents of a stopped store',
        (argv: Argv) => withSettings(argv, sharedOptions),
        (flags) => verify(flags, context).catch((error: unknown) => reportError(error, flags, context)),
      )
      .command('$0', 'Run the store', build, serve),
  );
}

async function serve(flags: InferredOptionTypes<typeof options>): Promise<void> {
  hardenProcess('qed store');
  const { openLevelStore } = await import('../../src/storage/level.ts');
  const key = flags['api-key'];
  await runStore(flags, resolve(flags.path), {
    store: await openLevelStore(flags.path),
    trust: { log: readVkey(flags.vkey) },
    keys: key === undefined ? [] : [singleKey(key)],
    isGuarded: key !== undefined || flags['allow-unauthenticated'] === true,
  });
}

/** Runs a store until shutdown. `where` is the data location shown in the banner. */
export async function runStore(
  flags: InferredOptionTypes<typeof serveOptions>,
  where: string,
  {
    keys = [],
    isGuarded = true,
    ...rest
  }: SnapshotDatabaseOptions & {
    readonly keys?: readonly ApiKey[];
    readonly isGuarded?: boolean;
  },
): Promise<void> {
  const { serveStore } = await import('../../agents/store/serve.ts');
  const store = await serveStore({
    ...rest,
    http: readListenAddress('--http-addr', flags['http-addr'], 8888, { isGuarded }),
    metrics: readListenAddress('--metrics-addr', flags['metrics-addr'], 18_888, { allowPortFallback: true }),
    access: () => ({ keys, readsNeedKey: false }),
    logger: createLogger(flags.log),
    software,
  });
  console.log(`${software} keeps snapshots and alerts in ${where} at http://${store.httpAddr}`);
  await waitForShutdown();
  await store.close();
}

async function verify(
  { path, vkey }: InferredOptionTypes<typeof sharedOptions>,
  context: ProcessContext,
): Promise<void> {
  if (!existsSync(path)) throw usage(`--path: there is no store at ${path}`);
  hardenProcess('qed store verify');
  const { openSnapshotDatabase } = await import('../../agents/store/database.ts');
  const { verifySnapshotDatabase } = await import('../../agents/store/verify.ts');
  const { openLevelStore } = await import('../../src/storage/level.ts');
  const trust = { log: readVkey(vkey) };
  const ledger = await openSnapshotDatabase({ store: await openLevelStore(path), trust, binds: false });
  try {
    const { snapshots, first, last, gaps, conflicts } = await verifySnapshotDatabase(ledger, trust);
    context.out(
      `${snapshots} snapshots, versions ${first ?? '-'} to ${last ?? '-'}: all signed by ${trust.log.name}`,
    );
    for (const gap of gaps)
      context.out(`gap: the snapshot of version ${gap.missing}, before ${gap.before}, is missing`);
    for (const { version } of conflicts)
      context.out(`conflict: the log has signed two histories for version ${version}`);
    context.out(NOT_CHECKED);
    if (conflicts.length > 0) context.exit(EXIT_FAILED);
    else if (gaps.length > 0) context.exit(EXIT_INCOMPLETE);
  } finally {
    await ledger.close();
  }
}
