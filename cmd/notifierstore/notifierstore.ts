// qed notifierstore: the demo store for snapshots and alerts, in memory.
import { type Argv } from 'yargs';
import { withSettings } from '../cli/settings.ts';
import { runStore, serveOptions } from '../store/store.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';

/** Beyond these, the oldest are evicted. */
const SNAPSHOTS_MAX = 100_000;
const ALERTS_MAX = 10_000;

const options = {
  ...serveOptions,
  trust: { ...trustOption, defaultDescription: 'accept any snapshot' },
} as const;

function build(command: Argv) {
  return withSettings(command, options)
    .example('$0 notifierstore', 'for demos; data is lost on exit')
    .epilogue('For production use qed store, which is persistent and always verifies signatures.');
}

export function addNotifierstore(main: Argv): Argv {
  return main.command(
    'notifierstore',
    'Run a demo store for snapshots and alerts, in memory',
    build,
    async (flags) => {
      const { openMemoryStore } = await import('../../src/storage/memory.ts');
      await runStore(flags, 'memory', {
        store: openMemoryStore(),
        trust: flags.trust === undefined ? undefined : { log: readTrust(flags.trust).log },
        snapshotsMax: SNAPSHOTS_MAX,
        alertsMax: ALERTS_MAX,
      });
    },
  );
}
