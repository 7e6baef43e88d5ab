// Verified access to the private data of a tree, without a replay.
import { type Hash } from '../../core/crypto/hash.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { erasureCovers, erasureEvent } from '../../core/protocol/system-events/erasure.ts';
import { invalidItem, readEvents, type ReplayedEvent } from '../replay/events.ts';
import { createPayloadCheck, type AccountingOptions, type OnPage } from '../replay/payload-rules.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { readEntries, tileSource } from '../replay/tile-source.ts';
import { ENTRY_KIND_AT, ENTRY_BYTES } from '../../core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';
import { bundleEnd, bundleStart } from './chunks.ts';
import { type PrivateReaders } from './private-reader.ts';

export interface PrivateSource extends PrivateReaders {
  readonly hash: Hash;
  readonly tree: Tree;
  /** Proves erasures after `tree`. */
  readonly newestTree?: ((version?: number) => Promise<Tree>) | undefined;
}

export async function eventsIn(
  { headers, hash, tree }: PrivateSource,
  from: number,
  to: number,
): Promise<readonly ReplayedEvent[]> {
  return readEvents(headers, hash, from, await readEntries(tree, from, Math.min(to, tree.size)));
}

/** The events of one kind in [from, to). */
export async function* eventsOfKind(
  source: PrivateSource,
  kind: number,
  from: number,
  to: number,
): AsyncGenerator<ReplayedEvent> {
  for await (const { name, entries } of source.tree.bundles(Math.floor(from / TILE_WIDTH), to)) {
    for (let slot = 0; slot * ENTRY_BYTES < entries.length; slot++) {
      const version = name.index * TILE_WIDTH + slot;
      if (version >= from && version < to && entries[slot * ENTRY_BYTES + ENTRY_KIND_AT] === kind)
        yield* await eventsIn(source, version, version + 1);
    }
  }
}

/** Verifies and counts the payloads of consecutive events. Throws for a false tombstone. */
export function createAccounting(source: PrivateSource, options: AccountingOptions) {
  const { hash, tree, headers, payloads, newestTree } = source;
  const check = createPayloadCheck({
    ...options,
    hash,
    source: tileSource(tree, '', { headers, payloads, newestTree }),
  });
  return async (
    events: readonly ReplayedEvent[],
    tenantSecret: Uint8Array | undefined,
    onPage?: OnPage,
  ): Promise<void> => {
    const invalid = await check(events, { tenantSecret }, onPage);
    if (invalid) throw invalid.error;
  };
}

/** An event of any other kind has no ranges. */
function asErasure({ version, kind, header, payload }: ReplayedEvent) {
  const ranges = (kind === KIND.erasure && payload ? erasureEvent.decode(payload)?.ranges : undefined) ?? [];
  return { version, ranges, tenantId: header.tenantId };
}

/** The stored payloads that an event erases, as a non-empty list of versions for each bundle. */
async function* erasedBy(source: PrivateSource, erasing: ReplayedEvent): AsyncGenerator<readonly number[]> {
  const erasure = asErasure(erasing);
  const { version, ranges } = erasure;
  const starts = new Set<number>();
  for (const [first, last] of ranges)
    for (let at = bundleStart(first); at <= Math.min(last, version); at += TILE_WIDTH) starts.add(at);
  for (const start of starts) {
    const erased = (await eventsIn(source, start, bundleEnd(start))).filter(
      (event) => event.header.stored && erasureCovers(erasure, { ...event, tenantId: event.header.tenantId }),
    );
    if (erased.length > 0) yield erased.map((event) => event.version);
  }
}

/** Throws if the source still has a payload that this event erases. */
export async function checkErased(source: PrivateSource, event: ReplayedEvent): Promise<void> {
  const { payloads } = source;
  for await (const versions of erasedBy(source, event)) {
    const to = versions.at(-1)! + 1;
    for (let from = versions[0]!; from < to;) {
      const items = await payloads.items(from, to);
      const found = versions.find((version) => 'payload' in (items[version - from] ?? {}));
      if (found !== undefined) {
        const reason = `the payload at version ${found} is still stored, although version ${event.version} erases it`;
        throw invalidItem(payloads, found, 'erasure-mismatch', reason);
      }
      from += items.length;
    }
  }
}
