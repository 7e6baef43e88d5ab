import {
  batchAt,
  headerAt,
  openOnFakeDisk,
  payloadsAt,
  sequence,
  storedAt,
} from '../../../../testutils/fixtures/segments.ts';
import { splitHeaders } from '../../../../testutils/fixtures/split-headers.ts';
import { concatAll, encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { ENTRY_BYTES } from '../../../core/trees/history/entry.ts';
import { tileKey } from '../../../core/trees/history/store-layout.ts';
import { emptyTile, pushLeaves, storedTile } from '../../../core/trees/history/tile.ts';
import { type Log } from './crash.suite.ts';
import { split } from './layout.ts';
import { put } from '../store.ts';

export const SIZE = 600;
const [ENTRIES, JOINED] = batchAt(0, SIZE, headerAt, KIND.client);
export const HEADERS = splitHeaders(JOINED);
export const entriesOf = (from: number, to: number) => ENTRIES.subarray(from * ENTRY_BYTES, to * ENTRY_BYTES);
export const TILES = [0, 256].map((first) => {
  const tile = emptyTile();
  return { root: pushLeaves(hash, tile, entriesOf(first, first + 256))!, bytes: storedTile(tile) };
});

/** The versions with payloads. Odd ones expire at this time. */
export const STORED = sequence(0, SIZE / 25).map((i) => 25 * i);
export const EXPIRY = 1000;
export const HOLDS = { revision: 1, isHeld: (version: number) => version === 75 };

export const totalsOf = ({ sealed }: Log, first: number) =>
  (['count', 'erased', 'withheld'] as const).map((field) =>
    sealed.at(first)!.payloads.reduce((sum, { descriptor }) => sum + descriptor[field], 0),
  );

/** Two full segments and a tail, flushed every `step` events. */
export async function fullLog(step = SIZE, options: Parameters<typeof openOnFakeDisk>[0] = {}): Promise<Log> {
  const log = await openOnFakeDisk({ segmentLength: 256, ...options });
  log.writeBuffer.add(TILES.map(({ bytes }, i) => put(tileKey(0, i), bytes)));
  log.writeBuffer.add([put(tileKey(1, 0), concatAll(TILES.map(({ root }) => root)))]);
  for (const [from, to] of split(0, SIZE, step)) {
    const start = JOINED.ends[from - 1] ?? 0;
    const ends = sequence(from, to).map((version) => JOINED.ends[version]! - start);
    log.entries.append(entriesOf(from, to), { bytes: concatAll(HEADERS.slice(from, to)), ends });
    for (const version of STORED.filter((one) => one >= from && one < to))
      log.payloads.add(payloadsAt([version], (version % 2) * EXPIRY));
    await log.flush();
  }
  return log;
}

export async function expectContent({ entries, history, payloads }: Log, stored = STORED): Promise<void> {
  const digest = (...parts: Uint8Array[]) => encodeHex(hash.digest(concatAll(parts)));
  const tiles = TILES.map((_, i) => history.get(tileKey(0, i))!);
  expect(digest(entries.entries(0, entries.size), ...tiles)).toBe(
    digest(ENTRIES, ...TILES.map(({ bytes }) => bytes)),
  );
  expect(JSON.stringify(await payloads.read(stored))).toBe(JSON.stringify(stored.map(storedAt)));
}
