// Scenarios for the commands that audit or copy a log from a URL. The claim of a copy is what it
// left on disk.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { decodeJson } from '../../src/core/crypto/encoding.ts';
import { type Entry } from '../../src/core/trees/history/entry.ts';
import { openLevelStore } from '../../src/server/storage/level.ts';
import { openStateMachine } from '../../src/server/state/open-state-machine.ts';
import { qed } from './command-scenarios.ts';
import { eventsOf, type Context, type Scenario } from './scenario.ts';
import { eventClaim, primitives } from './sdk-scenarios.ts';
import { TABLES } from '../../src/server/administration/tables.ts';
import { diskFiles } from '../../src/server/storage/segments/disk-files.ts';
import { nodeDisk } from '../../src/server/storage/disk.ts';

const { hash } = primitives;
const urlOf = ({ log }: Context): string => log.url;
const sizeOf = (out: string): number => z.object({ size: z.int() }).parse(decodeJson(out)).size;

function storedEvents(entries: readonly Entry[], payloads: readonly unknown[]) {
  return entries.map((entry, version) => {
    const payload = payloads[version];
    return eventClaim({ ...entry, version, payload: payload instanceof Uint8Array ? payload : undefined });
  });
}

/** The command has reported success by now, so an unreadable copy is a false claim. */
const unreadable = (error: unknown) => ({ unreadable: String(error) });

async function readDataDirectory({ directory }: Context) {
  const store = await openLevelStore(join(directory, 'db'));
  const state = await openStateMachine({
    tables: TABLES,
    store,
    hash,
    files: diskFiles(nodeDisk, join(directory, 'segments')),
  });
  try {
    const { balloon, payloads: kept } = state;
    const entries = Array.from({ length: balloon.size }, (_, version) => balloon.entry(version));
    const rows = await kept.read([...entries.keys()]);
    const payloads = rows.map((row, version) => row?.payload ?? state.systemPayload(version));
    return { events: storedEvents(entries, payloads) };
  } finally {
    await state.close();
  }
}

export const ARCHIVE_SCENARIOS: readonly Scenario[] = [
  {
    operation: 'qed audit',
    profiles: ['key'],
    async run(c) {
      mkdirSync(join(c.directory, 'qed'), { recursive: true });
      const evidence = join(c.directory, 'qed', 'evidence.json');
      const out = await qed({ ...c, profile: 'fresh' }, [
        'audit',
        urlOf(c),
        '--wait=0',
        '--evidence',
        evidence,
      ]);
      return z
        .object({ size: z.int(), vkey: z.string(), lastTime: z.int().default(0) })
        .parse(decodeJson(out));
    },
    truth: ({ size, events }, { log }) => ({ size, vkey: log.vkey, lastTime: events.at(-1)?.time ?? 0 }),
  },
  {
    operation: 'qed archive restore',
    profiles: ['key'],
    async run(c) {
      const size = sizeOf(await qed(c, ['archive', 'restore', '--from', urlOf(c), '--path', c.directory]));
      return { size, ...(await readDataDirectory(c).catch(unreadable)) };
    },
    truth: (state) => ({ size: state.size, events: eventsOf(state) }),
  },
];
