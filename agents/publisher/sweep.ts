// Adds to the journal the snapshots that only some nodes list. The journal is filled from one node
// at a time. So if a leader crashes while the publisher is stopped, the journal passes over that
// leader's last snapshots. The sweep finds them when the node returns, which fills a store's gap.
//
// A node's list grows only at its end, so each list is read once, behind the journal. One position
// is saved for all lists, the lowest: a node may return under another address.
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { contradict } from '../../src/core/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { putNumber, readNumber, type Store } from '../../src/server/storage/store.ts';
import { type NodeList, type NodeLists } from '../runtime/log/node-lists.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { isSignedBy, withoutPadding } from '../runtime/snapshots/signatures.ts';
import { type Contradiction } from '../runtime/snapshots/snapshot-index.ts';

export interface SweepOptions extends Pick<WatchContext, 'log' | 'primitives'> {
  readonly state: Store;
  readonly journal: Pick<Journal, 'line' | 'add' | 'complete' | 'evicted'>;
  readonly nodeLists: NodeLists;
  readonly onAdded: (count: number) => void;
  readonly onContradiction: (found: Contradiction) => void;
  /** Called when a node does not respond, or the disk fails. The next sweep tries again. */
  readonly onFailure: (error: unknown) => void;
}

const PAGE = 256;
/** A node signs each snapshot that it lists, so a long list is spread over many sweeps. */
const PAGES_AT_ONCE = 8;
const TIMEOUT_MS = 3_000;

/** Returns a function that must be called regularly, and never rejects. */
export function createSweep(options: SweepOptions): (signal: AbortSignal) => Promise<void> {
  const { state, journal, log, primitives, onFailure } = options;
  const key = encodeUtf8(`xs${log.name}`);
  /** Every node's list was read below this version. */
  let sweptTo = readNumber(state, key) ?? 0;
  /** By URL: the version at which the next sweep continues. */
  let positions = new Map<string, number>();

  function isNew(signed: SignedSnapshot): boolean {
    const line = journal.line(signed.snapshot.version);
    return (line === undefined || contradict(parseLine(line), signed)) && isSignedBy(signed, log, primitives);
  }

  async function sweepNode({ url, published }: NodeList, signal: AbortSignal): Promise<void> {
    for (let pages = 0; pages < PAGES_AT_ONCE && !signal.aborted; pages++) {
      // An evicted snapshot would look new, and be delivered again.
      const from = Math.max(positions.get(url)!, journal.evicted + 1);
      if (from > journal.complete) return;
      const listed = await published(from, PAGE, TIMEOUT_MS);
      const page = listed.filter(({ snapshot }) => snapshot.version <= journal.complete);
      const last = page.at(-1);
      if (last === undefined) return;
      const found = page.filter(isNew).map((one) => withoutPadding(one, log));
      const { added, contradictions } = await journal.add(found);
      options.onAdded(added.length);
      contradictions.forEach(options.onContradiction);
      positions.set(url, last.snapshot.version + 1);
      if (page.length < PAGE) return;
    }
  }

  return async (signal) => {
    const nodes = await options.nodeLists();
    positions = new Map(nodes.map(({ url }) => [url, positions.get(url) ?? sweptTo]));
    await Promise.all(nodes.map((node) => sweepNode(node, signal).catch(onFailure)));
    const lowest = Math.min(...positions.values());
    if (nodes.length === 0 || lowest === sweptTo) return;
    sweptTo = lowest;
    await state.write([putNumber(key, sweptTo)], { durable: false }).catch(onFailure);
  };
}
