// Finds the stored payloads that pass a sieve. The client verifies what it receives.
import { relocating } from '../cold/fetch-blocks.ts';
import { type LoaderParts } from '../cold/entry-loader.ts';
import { type PayloadLoader } from '../cold/payload-loader.ts';
import { type VersionRange } from '../sealed/object.ts';
import { bundleOf, split } from '../segments/layout.ts';
import { type PayloadBlock } from '../segments/payload-block.ts';
import { type PayloadFiles } from '../segments/payload-files.ts';
import { type Payloads } from '../segments/payloads.ts';
import { type RowFilter } from '../segments/types.ts';
import { batchesOf, sieveBatch } from './block-batches.ts';
import { compileFilter } from './row-filter.ts';
import { type SignatureFiles } from './signature-files.ts';

export interface Scan extends VersionRange, RowFilter {
  readonly order: 'asc' | 'desc';
  readonly limit: number;
  /** Rejects with its reason after the current step. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The first `limit` versions whose payloads pass, in order. An erased payload never does, so the
 * result reveals nothing of it before its purge either.
 */
export type ScanPayloads = (scan: Scan) => Promise<number[]>;

/** The versions that no scan can pass, ascending: system events, and those without a payload. */
export type ListAbsent = (range: VersionRange) => Promise<number[]>;

interface Parts extends Pick<LoaderParts, 'files' | 'sealed' | 'remote'> {
  readonly payloads: Pick<Payloads, 'read' | 'unflushed' | 'erasedBy' | 'erased'>;
  readonly payloadFiles: PayloadFiles;
  readonly loader: PayloadLoader;
  readonly signatures: SignatureFiles;
}

/** An evicted segment is read through the main thread, in steps of this size. */
const [READ_VERSIONS, READ_BYTES] = [1024, 1024 * 1024];

export function createScanner(parts: Parts): ScanPayloads {
  const { files, sealed, remote, payloads, payloadFiles, loader, signatures } = parts;

  async function scanLocal(scan: Scan): Promise<Set<number>> {
    const { first, end, order, limit, signal } = scan;
    const filter = { sieve: scan.sieve, owner: scan.owner };
    const overlaps = (range: VersionRange) => range.first < end && range.end > first;
    // In one tick, so that no payload moves from one of these places to another.
    const unflushed = payloads.unflushed(scan);
    const unsealed = payloadFiles.all().filter(overlaps);
    const blocks: PayloadBlock[] = [...payloadFiles.blocksOf(unsealed)];
    const sealedFiles = sealed.at(first)?.payloads ?? [];

    for (const file of sealedFiles.filter(({ descriptor }) => descriptor.count > 0 && overlaps(descriptor))) {
      signal?.throwIfAborted();
      const firsts = await signatures.candidates(file, filter);
      if (firsts?.length === 0) continue;
      const index = await loader.index(file, false);
      for (const block of firsts?.map((version) => index.block(version)!) ?? index.blocks(first, end))
        blocks.push(block);
      await files.pause();
    }

    const found = new Set<number>();
    const add = (version: number) => {
      if (version >= first && version < end && payloads.erasedBy(version) === undefined) found.add(version);
    };
    const sign = order === 'asc' ? 1 : -1;
    for (const batch of batchesOf(blocks.filter(overlaps).sort((a, b) => sign * (a.first - b.first)))) {
      signal?.throwIfAborted();
      // Blocks of different files interleave, but only within a bundle.
      const isEarlier = (version: number) => sign * bundleOf(version) < sign * bundleOf(batch[0]!.first);
      if (found.size >= limit && [...found].filter(isEarlier).length >= limit) break;
      for (const version of await sieveBatch(files, batch, filter)) add(version);
    }
    const { passes } = compileFilter(filter);
    for (const row of unflushed) {
      await files.pause();
      signal?.throwIfAborted();
      if (passes(row)) add(row.version);
    }
    return found;
  }

  async function scanEvicted(scan: Scan): Promise<Set<number>> {
    const { first, end, order, limit, signal } = scan;
    const { passes } = compileFilter(scan);
    const found = new Set<number>();
    for (let done = 0; done < end - first && found.size < limit;) {
      signal?.throwIfAborted();
      const length = Math.min(READ_VERSIONS, end - first - done);
      const versions = Array.from({ length }, (_, i) =>
        order === 'asc' ? first + done + i : end - 1 - done - i,
      );
      const rows = await payloads.read(versions, READ_BYTES);
      for (const row of rows) if (row && passes(row)) found.add(row.version);
      done += rows.length;
      await files.pause();
    }
    return found;
  }

  return async (scan) => {
    const isAscending = scan.order === 'asc';
    const ranges = [...split(scan.first, scan.end, sealed.segmentLength)];
    let versions: number[] = [];
    for (const [first, end] of isAscending ? ranges : ranges.toReversed()) {
      const part = { ...scan, first, end, limit: scan.limit - versions.length };
      if (part.limit <= 0) break;
      const found = await relocating(remote, () => (sealed.isEvicted(first) ? scanEvicted : scanLocal)(part));
      versions = versions.concat([...found].sort((a, b) => (isAscending ? a - b : b - a)));
    }
    return versions.slice(0, scan.limit);
  };
}

/** It reads footers, because asking for each version would take longer than the scan. */
export function createAbsentLister({
  files,
  sealed,
  remote,
  payloads,
  payloadFiles,
  loader,
}: Parts): ListAbsent {
  async function inSegment(first: number, end: number): Promise<number[]> {
    const overlaps = (range: VersionRange) => range.first < end && range.end > first;
    const isPresent = new Uint8Array(end - first);
    const mark = (versions: readonly number[], value = 1) => {
      for (const version of versions)
        if (version >= first && version < end) isPresent[version - first] = value;
    };
    // In one tick, so that no payload moves from one of these places to another.
    mark(payloads.unflushed({ first, end }).map(({ version }) => version));
    for (const { versions } of payloadFiles.blocksOf(payloadFiles.all().filter(overlaps))) mark(versions);
    const isEvicted = sealed.isEvicted(first);
    const objects = isEvicted
      ? await remote.objects(sealed.firstOf(first))
      : (sealed.at(first)?.payloads ?? []);

    for (const object of objects) {
      const { descriptor } = object;
      if (descriptor.kind !== 'payloads' || descriptor.count === 0 || !overlaps(descriptor)) continue;
      if (descriptor.count === descriptor.end - descriptor.first)
        isPresent.fill(1, Math.max(0, descriptor.first - first), descriptor.end - first);
      else
        for (const { versions } of (await loader.index(object, isEvicted)).blocks(first, end)) mark(versions);
      await files.pause();
    }
    mark(await payloads.erased({ first, end }), 0);
    const absent: number[] = [];
    for (let i = isPresent.indexOf(0); i >= 0; i = isPresent.indexOf(0, i + 1)) absent.push(first + i);
    return absent;
  }

  return async (range) => {
    let absent: number[] = [];
    for (const [first, end] of split(range.first, range.end, sealed.segmentLength))
      absent = absent.concat(await relocating(remote, () => inSegment(first, end)));
    return absent;
  };
}
