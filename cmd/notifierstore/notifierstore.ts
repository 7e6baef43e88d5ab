// qed notifierstore: the demo store for snapshots and alerts, in memory.
import { runStore, serveOptions } from '../store/store.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { type Command } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';

/** Beyond these, the oldest are evicted. Thinning keeps an honest log below this for years. */
const SNAPSHOTS_MAX = 250_000;
const ALERTS_MAX = 10_000;

const options = {
  ...serveOptions,
  trust: { ...trustOption, defaultDescription: 'accept any snapshot' },
} as const;

export const notifierstoreCommand: Command<typeof options> = {
  command: 'notifierstore',
  describe: SUMMARIES.notifierstore,
  options,
  examples: [['$0 notifierstore', 'for demos; data is lost on exit']],
  epilogue: 'For production use qed store, which is persistent and always verifies signatures.',
  hasVerdict: false,
  async run(flags, context) {
    const { openMemoryStore } = await import('../../src/server/storage/memory.ts');
    await runStore(flags, context, 'memory', {
      store: openMemoryStore(),
      trust: flags.trust === undefined ? undefined : { log: readTrust(flags.trust).log },
      snapshotsMax: SNAPSHOTS_MAX,
      alertsMax: ALERTS_MAX,
    });
  },
};
