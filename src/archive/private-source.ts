// Verified access to the private data of a tree, for copies that do not replay the log.
import { QedError } from '../base/errors.ts';
import { type Hash } from '../crypto/hash.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { erasureCovers, erasureEvent } from '../protocol/system-events/erasure.ts';
import { tenantSecretEvent } from '../protocol/system-events/tenant-secret.ts';
import { invalidItem, readEvents, type ReplayedEvent } from '../replay/events.ts';
import { createPayloadCheck, type AccountingOptions, type OnPage } from '../replay/payload-rules.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { readEntries, tileSource } from '../replay/tile-source.ts';
import { ENTRY_KIND_AT } from '../trees/history/entry.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { bundleEnd, bundleStart } from './chunks.ts';
import { type PrivateReaders } from './private-reader.ts';

/** What a copy includes. Each scope includes the previous one. */
export type CopyScope = 'public' | 'headers' | 'payloads';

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

/** The events of each bundle in [from, to). */
export async function* bundlesIn(
  source: PrivateSource,
  from: number,
  to = Infinity,
): AsyncGenerator<readonly ReplayedEvent[]> {
  for (let at = from; at < Math.min(to, source.tree.size); at = bundleEnd(at))
    yield eventsIn(source, at, Math.min(to, bundleEnd(at)));
}

/** The events of these kinds in [size, laterSize), each with a source that has it. */
export async function* eventsAfter(
  older: PrivateSource,
  laterSize: number,
  kinds: readonly number[],
  size: number,
): AsyncGenerator<readonly [PrivateSource, ReplayedEvent]> {
  if (laterSize <= size) return;
  const tree = await older.newestTree?.();
  if (!tree || tree.size < laterSize)
    throw new QedError('archive-damaged', 'the newest tiles are missing, corrupt or from another history');
  const source = { ...older, tree };
  for await (const { name, entries } of tree.bundles(Math.floor(size / TILE_WIDTH), laterSize)) {
    for (const [slot, entry] of entries.entries()) {
      const version = name.index * TILE_WIDTH + slot;
      if (version >= size && version < laterSize && kinds.includes(entry[ENTRY_KIND_AT]!))
        yield [source, (await eventsIn(source, version, version + 1))[0]!];
    }
  }
}

export function tenantSecretIn(events: readonly ReplayedEvent[]): Uint8Array | undefined {
  const payload = events.find(({ kind }) => kind === tenantSecretEvent.kind)?.payload;
  return payload && tenantSecretEvent.decode(payload)?.secret;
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
export function asErasure({ version, kind, header, payload }: ReplayedEvent) {
  const ranges = (kind === KIND.erasure && payload ? erasureEvent.decode(payload)?.ranges : undefined) ?? [];
  return { version, ranges, tenantId: header.tenantId };
}

/** The stored payloads that an event erases, as a non-empty list of versions for each bundle. */
export async function* erasedBy(
  source: PrivateSource,
  erasing: ReplayedEvent,
): AsyncGenerator<readonly number[]> {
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
