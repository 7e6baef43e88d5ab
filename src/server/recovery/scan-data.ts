// Finds the damaged entries and missing payloads that a recovered log would continue with.
import { objectsOf, type Part } from '../archive/manifest.ts';
import { findMissingObject } from '../archive/read/missing-object.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';
import { QedError } from '../../core/base/errors.ts';
import { hasMissing } from '../runtime/maintenance/unreferenced-objects.ts';
import { payloadMatches } from '../runtime/read/payload-matches.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { decodeHeader } from '../../core/protocol/header.ts';
import { SKEW_MS } from '../../core/protocol/limits.ts';
import { isRequired } from '../state/retention.ts';
import { type StateReader } from '../state/state-machine.ts';
import { DamageError } from '../storage/sealed/damage.ts';
import { describeGaps, gapAt } from '../storage/sealed/gaps.ts';
import { split } from '../storage/segments/layout.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';

const SCAN_BYTES = 4 * 1024 * 1024;

/**
 * Reads all local data, because the other nodes will copy it from this one. Damage does not end the
 * recovery: the log opens, so it can continue around the lost blocks.
 */
export async function scanData(
  state: StateReader,
  now: number,
  erased?: ReadonlySet<number>,
): Promise<string[]> {
  let missing = 0;
  const damage: DamageError[] = [];
  const lost = state.sealed.lost();
  for (const [first, end] of split(state.sealed.evictedEnd, state.balloon.size, TILE_WIDTH)) {
    if (gapAt(lost, first)) continue;
    try {
      missing += (await missingIn(state, first, end, now)).filter((version) => !erased?.has(version)).length;
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      damage.push(error);
    }
  }
  return [
    lost.length > 0 && describeGaps(lost),
    missing > 0 && `missing payloads that are neither erased nor expired: ${missing}`,
    damage.length > 0 &&
      `damaged bundles of ${TILE_WIDTH} events: ${damage.length}, such as "${damage[0]!.message}". After the start, run qed archive repair`,
  ].filter((warning) => warning !== false);
}

/** Checks segments that a restore has left in the archive, and which `scanData` therefore skips. */
export async function scanEvicted(store: ObjectStore, segments: readonly Part[]): Promise<string[]> {
  const missing = await findMissingObject(store, objectsOf({ segments, tail: [], snapshots: [] }));
  const incomplete = segments.filter(hasMissing).length;
  return [
    missing !== undefined && `${missing} of ${store.name} is missing or has the wrong length`,
    incomplete > 0 && `evicted segments with missing payloads: ${incomplete}`,
  ].filter((loss) => loss !== false);
}

async function missingIn(state: StateReader, first: number, end: number, now: number): Promise<number[]> {
  const { entries, payloads } = state;
  // The list of missing payloads would lack those that were deleted while the clock was ahead.
  const mustExist = (version: number): boolean =>
    entries.kind(version) === KIND.client &&
    decodeHeader(entries.header(version))!.stored &&
    isRequired(state, version, now - SKEW_MS);
  const missing: number[] = [];
  for (let from = first; from < end;) {
    const { rows, next } = await payloads.page(from, end, SCAN_BYTES);
    entries.headerBytes(from, next);
    const wrong = rows.find((row) => !payloadMatches(state, row));
    if (wrong)
      throw new QedError(
        'store-corrupt',
        `the payload of version ${wrong.version} does not match its digest`,
      );
    const present = new Set(rows.map(({ version }) => version));
    for (; from < next; from++) if (!present.has(from) && mustExist(from)) missing.push(from);
  }
  return missing;
}
