// Logs for the tests of the hyper tree on disk.
import { readdirSync } from 'node:fs';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { applyRecord } from '../../../../testutils/fixtures/records.ts';
import { type StateMachine } from '../state-machine.ts';
import { openStateMachine } from '../open-state-machine.ts';
import { openMemoryStore, type MemoryDisk } from '../../storage/memory.ts';
import { hyperOnDisk, type BalloonEvent } from './open-hyper.ts';
import { TABLES } from '../../administration/tables.ts';

export const START = 1_700_000_000_000;
/** Small files, and an image only on close. */
export const TUNING = {
  movedLeaves: 5_000,
  imageAfter: [Infinity, Infinity],
  imageAtClose: 0,
  diskMs: 0.05,
  retryMs: 0,
} as const;

interface Opened {
  readonly log: StateMachine;
  readonly events: readonly BalloonEvent[];
}

export async function open(disk: MemoryDisk, path: string, memory?: number): Promise<Opened> {
  const events: BalloonEvent[] = [];
  const log = await openStateMachine({
    tables: TABLES,
    store: openMemoryStore(disk),
    hash: nativeHash,
    openHyper: hyperOnDisk(path, memory, TUNING),
    onEvent: (event) => void events.push(event),
  });
  return { log, events };
}

/** Adds records of 1,000 events, and returns the last event of each. */
export async function add(log: StateMachine, records: number, seed = 21): Promise<readonly Uint8Array[]> {
  const random = seededRandom(seed);
  const last: Uint8Array[] = [];
  for (let i = 0; i < records; i++) {
    const eventDigests = random.bytes(32 * 1000);
    last.push(eventDigests.slice(-32));
    await applyRecord(log, log.position + 1, { time: START, requests: [{ key: undefined, eventDigests }] });
  }
  return last;
}

export const rootOf = ({ balloon }: StateMachine): string =>
  Buffer.from(balloon.snapshot?.hyperDigest ?? []).toString('hex');
export const progress = (events: readonly BalloonEvent[]): number =>
  events.flatMap((event) => (event.kind === 'rebuilding' ? [event.versions] : []))[0] ?? Infinity;

/** Little enough to evict most leaves. */
export const MEMORY = 83_333;

export const leafFiles = (path: string): string[] =>
  readdirSync(path).filter((name) => name.startsWith('leaves-'));
