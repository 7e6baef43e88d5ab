// Verifies what a new manifest changes in a copy: its entries and payloads against the checkpoint,
// and every removal of a payload against the logged retention policies.
import { isDeepStrictEqual } from 'node:util';
import { QedError } from '../../../core/base/errors.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { payloadStatus } from '../../../core/protocol/proofs/payloads.ts';
import { EMPTY_VIEW, type LogView } from '../../../core/protocol/system-events/index.ts';
import { outlivesExpiry } from '../../../core/protocol/system-events/retention.ts';
import { type ReplayedEvent } from '../../replay/events.ts';
import { checkHeaders, expiryViolation } from '../../replay/header-rules.ts';
import { emptyCounts, type OnPage, type PayloadCounts } from '../../replay/payload-rules.ts';
import { corruptFile } from '../../storage/archive-files.ts';
import { bundleEnd } from '../chunks.ts';
import { type Contents, type Part } from '../manifest.ts';
import { COPY_MARK } from '../object-names.ts';
import { createAccounting, eventsIn, type PrivateSource } from '../private-source.ts';
import { ObjectReader } from '../read/object-reader.ts';
import { type Destination, type Mark } from './destination.ts';
import { invalidSnapshot } from '../../state/snapshot/format.ts';
import { planSystemEvent, type SystemRow } from '../../state/system-rows.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import { aroundGaps, describeGaps, gapAt, gapsWithin, splitAtGaps } from '../../storage/sealed/gaps.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { lostSystemEvents } from './lost-config.ts';
import { loadPolicies, savePolicies } from './saved-policies.ts';

export interface Verification {
  readonly destination: Destination;
  readonly archive: Contents;
  /** Reads `archive` from the destination. */
  readonly source: PrivateSource;
  readonly now: () => number;
  readonly onProgress?: (events: number, of: number) => void;
}

const CONFIG_KINDS: readonly number[] = [KIND.retention, KIND['tenant-secret']];

/** Counts the payloads of the parts that it reads. */
export async function verifyCopy(
  verification: Verification,
): Promise<{ mark: Omit<Mark, 'checkedAt'>; payloads: PayloadCounts }> {
  const { destination, archive, source, now, onProgress } = verification;
  // A separate pass, because a hold also covers earlier events.
  const { view, config, policies } = await checkRetention(verification);
  const counts = emptyCounts();
  const account = createAccounting(source, {
    counts,
    now,
    rejectsExtraItems: true,
    isHeld: (event) => Promise.resolve(outlivesExpiry(event, view, now())),
  });
  const incomplete: number[] = [];
  for (const part of unverifiedParts(destination, archive)) {
    const { withheld } = counts;
    const checkLosses = createLossCheck(verification, part, view);
    for (const { first, end } of aroundGaps(archive.lost, part))
      for await (const events of bundlesIn(source, first, end))
        await account(events, view.tenantSecret, checkLosses);
    if (counts.withheld > withheld) incomplete.push(part.first);
    onProgress?.(part.end, archive.size);
  }
  return {
    mark: { size: archive.size, config, policies: savePolicies(policies), incomplete },
    payloads: counts,
  };
}

/** Checks the new erasures and expiry times against the policies before them. */
async function checkRetention({ destination: { store, mark }, archive, source, now }: Verification) {
  const { lost } = archive;
  const eventAt = async (version: number) => (await eventsIn(source, version, version + 1))[0]!;
  /** The event before a gap is as young as any that an erasure up to there can still remove. */
  async function timeAt(version: number): Promise<number> {
    const intact = (gapAt(lost, version)?.first ?? version + 1) - 1;
    return intact < 0 ? 0 : (await eventAt(intact)).time;
  }
  const config: number[] = [];
  const policies: SystemRow[] = [];
  let view = EMPTY_VIEW;

  async function apply(event: ReplayedEvent): Promise<void> {
    const { systemEvents, invalid } = await checkHeaders([event], view, {
      hash: source.hash,
      now: now(),
      timeAt,
    });
    if (invalid) throw invalid.error;
    view = systemEvents[0]!.view;
    if (CONFIG_KINDS.includes(event.kind)) config.push(event.version);
    if (event.kind === KIND.retention) policies.push(rowOf(systemEvents[0]!));
  }

  function applyRow(row: SystemRow): void {
    const planned = planSystemEvent(source.hash, row, view);
    if (typeof planned === 'string') throw invalidSnapshot(planned);
    view = planned.view;
    config.push(row.version);
  }

  let claimed: Promise<SystemRow[]> | undefined;
  async function applyLost({ first, end }: VersionRange): Promise<void> {
    for (const event of await (claimed ??= lostSystemEvents(store, archive))) {
      if (event.version >= first && event.version < end && CONFIG_KINDS.includes(event.kind)) applyRow(event);
    }
  }

  const saved = loadPolicies(mark.policies);
  for (const version of mark.config) {
    const policy = saved.get(version);
    if (policy) {
      applyRow(policy);
      policies.push(policy);
      continue;
    }
    if (version < mark.size && gapAt(lost, version)) {
      await applyLost({ first: version, end: version + 1 });
      continue;
    }
    const event = version < mark.size && (await eventAt(version));
    if (!event || !CONFIG_KINDS.includes(event.kind))
      throw corruptFile(store, COPY_MARK, `version ${version} is not a policy`);
    await apply(event);
  }
  const added = { first: mark.size, end: source.tree.size };
  for (const range of splitAtGaps(lost, added)) {
    if (gapAt(lost, range.first)) await applyLost(range);
    else
      for await (const events of bundlesIn(source, range.first, range.end))
        for (const event of events) {
          if (event.kind === KIND.erasure || CONFIG_KINDS.includes(event.kind)) await apply(event);
          const invalid = event.kind === KIND.client && expiryViolation(event, view);
          if (invalid) throw invalid.error;
        }
  }
  return { view, config, policies };
}

/** Drops the view, which would keep every earlier state of the policies in memory. */
function rowOf({ kind, version, time, tenantId, payload }: SystemRow): SystemRow {
  return { kind, version, time, tenantId: Uint8Array.from(tenantId), payload: Uint8Array.from(payload) };
}

function unverifiedParts({ archive: old, mark }: Destination, archive: Contents): Part[] {
  const verified = new Map(partsOf(old).map((part) => [part.first, part]));
  for (const first of mark.incomplete) verified.delete(first);
  return partsOf(archive).filter(
    (part) => part.end > mark.size || !isDeepStrictEqual(part, verified.get(part.first)),
  );
}

/** Throws if the previous copy has intact entries in a gap of `archive`. */
export async function checkKeepsEntries(
  { store, archive: old }: Destination,
  archive: Contents,
): Promise<void> {
  const reader = new ObjectReader(store);
  for (const gap of archive.lost.flatMap((one) => aroundGaps(old?.lost ?? [], one)))
    for (const part of partsOf(old))
      for (const { first, end } of gapsWithin([gap], part))
        for (let at = first; at < end; at = bundleEnd(at))
          if (await unlessDamaged(() => reader.bundle(part, at)))
            throw new QedError(
              'block-damaged',
              `${store.name} would lose intact entries: in the source, ${describeGaps([gap])}`,
              {
                hint: 'The copy is unchanged. Run qed archive repair --from with the copy. If the gap remains, keep this copy, and copy to a new location.',
              },
            );
}

/** Throws for a withheld payload that the previous copy has. */
function createLossCheck(
  { destination: { store, archive }, now }: Verification,
  part: Part,
  view: LogView,
): OnPage {
  const reader = new ObjectReader(store);
  const previous = partsOf(archive)
    .filter(({ first, end }) => first < part.end && end > part.first)
    .flatMap(({ objects }) => objects.filter((object) => object.kind === 'payloads'));

  function isRequired({ version, kind, header }: ReplayedEvent): boolean {
    if (kind !== KIND.client) return false;
    const status = payloadStatus({ version, kind }, header, undefined, { now: now() });
    return (
      status === 'withheld' || (status === 'expired' && outlivesExpiry({ ...header, version }, view, now()))
    );
  }

  /** A copy that is damaged in the same place would otherwise never be updated again. */
  const hasIntact = (object: (typeof previous)[number], version: number) =>
    unlessDamaged(async () => {
      const block = (await reader.payloadsIndex(object)).block(version);
      return block && (await reader.read(object, block));
    });

  return async (events, items) => {
    for (const { version } of events.filter((event, at) => !items[at] && isRequired(event)))
      for (const object of previous)
        if (await hasIntact(object, version))
          throw new QedError(
            'payload-withheld',
            `${store.name} would lose the payload at version ${version}, which is neither erased nor expired`,
            {
              hint: 'The copy is intact. Retry; if this persists, check both clocks and run qed archive repair --from with the copy. If that restores nothing, copy to a new location.',
            },
          );
  };
}

async function* bundlesIn(source: PrivateSource, from: number, to: number) {
  for (let at = from; at < to; at = bundleEnd(at)) yield eventsIn(source, at, Math.min(to, bundleEnd(at)));
}

function partsOf(contents: Contents | undefined): Part[] {
  return contents ? [...contents.segments, ...contents.tail] : [];
}
