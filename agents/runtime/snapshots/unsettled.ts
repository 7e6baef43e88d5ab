// Persists signed snapshots that are neither verified nor conclusively refuted. Otherwise a log
// could hide a fork by withholding its proof until the agent restarts.
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { concat, encodeHex, encodeU64, encodeUtf8 } from '../../../src/crypto/encoding.ts';
import { formatLine, parseLine } from '../../../src/gossip/snapshots.ts';
import { type Store } from '../../../src/storage/store.ts';
import { type WatchContext } from '../log/watch-context.ts';
import { signatureOf, voidedAlert } from './saved-signatures.ts';
import { textOf } from './snapshot-index.ts';

export interface SavedSnapshot {
  readonly signed: SignedSnapshot;
  /** Its key was retired meanwhile. It must still be compared, but must not become the head. */
  readonly isRetired: boolean;
}

export interface Unsettled {
  /** Reads what an earlier run has left. */
  readonly load: () => Promise<readonly SavedSnapshot[]>;
  readonly add: (signed: SignedSnapshot) => Promise<void>;
  readonly remove: (signed: SignedSnapshot) => Promise<void>;
}

export const UNSETTLED_MAX = 4_096;
const PREFIX = 0x75; // u

/** Includes the root, so that a proof for one snapshot does not settle a fork of its version. */
function keyOf({ snapshot }: SignedSnapshot): Uint8Array {
  return concat(Uint8Array.of(PREFIX), encodeU64(snapshot.version), snapshot.historyDigest);
}

export function idOf(signed: SignedSnapshot): string {
  return encodeHex(keyOf(signed));
}

/** Calls `onFull` for each snapshot that exceeds the limit. */
export function openUnsettled(
  {
    log,
    primitives,
    state,
    raise,
  }: Pick<WatchContext, 'log' | 'primitives' | 'raise'> & { readonly state: Store },
  { durable, onFull }: { readonly durable: boolean; readonly onFull: () => void },
): Unsettled {
  const saved = new Set<string>();

  /** Undefined if a rotation has voided the signature. */
  function check(signed: SignedSnapshot): SavedSnapshot | undefined {
    const signature = signatureOf(signed, log, primitives);
    if (signature !== 'invalid') return { signed, isRetired: signature === 'retired' };
    raise(voidedAlert(log, signed.snapshot.version));
    return undefined;
  }

  return {
    async load() {
      const found: SavedSnapshot[] = [];
      const range = { from: Uint8Array.of(PREFIX), to: Uint8Array.of(PREFIX + 1) };
      for await (const [key, value] of state.range(range)) {
        const one = check(parseLine(textOf(value)));
        if (one === undefined) await state.write([{ type: 'del', key }]);
        else {
          saved.add(encodeHex(key));
          found.push(one);
        }
      }
      return found;
    },
    async add(signed) {
      if (saved.has(idOf(signed))) return;
      if (saved.size >= UNSETTLED_MAX) {
        onFull();
        return;
      }
      saved.add(idOf(signed));
      const value = encodeUtf8(formatLine(signed));
      await state.write([{ type: 'put', key: keyOf(signed), value }], { durable });
    },
    async remove(signed) {
      if (saved.delete(idOf(signed))) await state.write([{ type: 'del', key: keyOf(signed) }], { durable });
    },
  };
}
