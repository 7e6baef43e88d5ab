// The only way in which a running node gets back a payload that it lacks.
//
// A payload goes missing when a rewrite drops a corrupt block, or when a catch-up cannot obtain
// it. The node then lists its version as missing, in the same write that creates the gap. That
// entry is all that protects the remaining copies: the archive's writer refills the listed
// payloads from an object before it deletes the object. So an entry goes only when the payload is
// stored again, is erased, or is no longer required (missing-payloads.ts).
//
// Sources are not trusted. A copy counts only if it matches the local entry and header, and they
// match the history tree. Storage ignores a copy whose erasure was applied meanwhile.
//
// Calls may overlap each other and any rewrite, and need no lock: adding is synchronous, and adds
// only what is absent.
import { type Copy } from '../../archive/repair/copies.ts';
import { assert } from '../../../core/base/errors.ts';
import { type MaintainedState, type StateReader } from '../../state/state-machine.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { bundleOf } from '../../storage/segments/layout.ts';
import { type NewPayload } from '../../storage/segments/types.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { verifiedPayloads } from '../read/payload-matches.ts';

/** Local files, objects of an archive or a backup, or peers. Rejects only for an outage. */
export type PayloadSource = Pick<Copy, 'payloads'>;

/** Called at most once, and only if something is missing. The sources are tried in order. */
export type OpenSources = () => readonly PayloadSource[] | Promise<readonly PayloadSource[]>;

export interface Refilled {
  /** How many payloads were stored. They are durable, so their source may be deleted. */
  readonly refilled: number;
  readonly missing: number;
  /** The first failure of a source, which may have more of the missing payloads. */
  readonly outage: { readonly error: unknown } | undefined;
}

/** Tries once to store each payload of the range that is listed as missing. */
export async function refill(
  state: MaintainedState,
  range: VersionRange,
  openSources: OpenSources,
  signal?: AbortSignal,
): Promise<Refilled> {
  let refilled = 0;
  let missing = 0;
  let outage: Refilled['outage'];
  let sources: readonly PayloadSource[] | undefined;
  const onOutage = (error: unknown): void => void (outage ??= { error });
  for await (const versions of missingByBundle(state, range)) {
    signal?.throwIfAborted();
    sources ??= (await openSources()).map((source) => untilOutage(source, onOutage));
    const found = await findCopies(state, versions, sources);
    if (found.length > 0) await store(state, found);
    refilled += found.length;
    missing += versions.length - found.length;
  }
  return { refilled, missing, outage };
}

/** The local versions of the range that are listed as missing. Each step reads the list anew. */
export async function* missingByBundle(
  { payloads }: StateReader,
  { first, end }: VersionRange,
): AsyncGenerator<number[]> {
  for (let from = first; from < end;) {
    const listed = await payloads.missing(from, TILE_WIDTH);
    const versions = listed.filter((version) => version < end && bundleOf(version) === bundleOf(listed[0]!));
    if (versions.length === 0) return;
    yield versions;
    from = versions.at(-1)! + 1;
  }
}

/** At most one verified copy for each of the ascending versions, which are of one bundle. */
export async function findCopies(
  state: StateReader,
  versions: readonly number[],
  sources: readonly PayloadSource[],
): Promise<NewPayload[]> {
  assert(
    versions.every((version) => bundleOf(version) === bundleOf(versions[0]!)),
    'a source reads within one bundle',
  );
  const found = new Map<number, NewPayload>();
  for (const source of sources) {
    const wanted = versions.filter((version) => !found.has(version));
    if (wanted.length === 0) break;
    const offered = await source.payloads({ first: wanted[0]!, end: wanted.at(-1)! + 1 });
    const rows = offered.filter(({ version }) => wanted.includes(version));
    // Without a copy no entry is read, so a damaged one cannot stop the deletion of an object.
    if (rows.length === 0) continue;
    for (const row of await state.verifier.withVerifiedEntries(wanted[0]!, () =>
      verifiedPayloads(state, rows),
    ))
      found.set(row.version, row);
  }
  return [...found.values()].sort((a, b) => a.version - b.version);
}

async function store(
  { payloads, maintenance, flush }: MaintainedState,
  found: readonly NewPayload[],
): Promise<void> {
  // A corrupt block is listed before it is dropped, and until then `add` ignores its versions.
  const stored = found.find(({ version }) => payloads.has(version));
  if (stored) await maintenance.discardDamaged(stored.version);
  maintenance.add(found);
  await flush({ durable: true });
}

/** A source that has failed is not asked again, so that it costs one timeout at most. */
function untilOutage(source: PayloadSource, onOutage: (error: unknown) => void): PayloadSource {
  let hasFailed = false;
  return {
    async payloads(range) {
      try {
        return hasFailed ? [] : await source.payloads(range);
      } catch (error) {
        hasFailed = true;
        onOutage(error);
        return [];
      }
    },
  };
}
