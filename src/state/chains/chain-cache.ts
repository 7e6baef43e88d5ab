// Caches what chain queries read. The events of a chain are scattered, so each one would cost a
// block. Nothing here is trusted: every page is still verified against the roots.
import { Lru } from '../../base/lru.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { type ListedEntry } from '../../protocol/proofs/listed-entry.ts';
import { type ChainSource } from './chain.ts';
import { readEntry } from '../balloon.ts';
import { listed, type ProofSource } from '../event-page.ts';

const EVENTS_BYTES = 48 * 1024 * 1024;
/** The approximate memory of an event, without the bytes of its header. */
const EVENT_BYTES = 1400;
const CHAINS = 8192;

export interface ChainCache extends ChainSource {
  readonly eventAt: (version: number) => ListedEntry;
}

export function createChainCache(source: ProofSource): ChainCache {
  const events = new Lru<number, ListedEntry>(EVENTS_BYTES, {
    weigh: ({ header }) => EVENT_BYTES + header!.length,
  });
  const firsts = new Lru<string, { readonly version: number }>(CHAINS);
  return {
    balloon: source.balloon,
    entries: {
      header: (version) => events.peek(version)?.header ?? source.entries.header(version),
      kind: (version) => events.peek(version)?.kind ?? source.entries.kind(version),
      time: (version) => events.peek(version)?.time ?? source.entries.time(version),
    },
    firstOf: (key, find) => firsts.get(encodeHex(key), () => ({ version: find() })).version,
    eventAt: (version) =>
      events.peekOrLoad(version, () => {
        const entry = readEntry(source.balloon.view, version);
        // The copy does not retain the buffer that headers share.
        return listed(version, entry, new Uint8Array(source.entries.header(version)));
      }),
  };
}
