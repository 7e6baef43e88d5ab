// Persists signed snapshots that are neither verified nor conclusively refuted. Otherwise a log
// could hide a fork by withholding its proof until the agent restarts.
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { concat, encodeHex, encodeU64, encodeUtf8 } from '../../../src/crypto/encoding.ts';
import { formatLine, parseLine } from '../../../src/gossip/snapshots.ts';
import { type Store } from '../../../src/storage/store.ts';
import { type WatchContext } from '../log/watch-context.ts';
import { isSignedBy } from './signatures.ts';
import { textOf } from './snapshot-index.ts';

export interface Unsettled {
  /** Reads what an earlier run has left. */
  readonly load: () => Promise<readonly SignedSnapshot[]>;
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

  return {
    async load() {
      const found: SignedSnapshot[] = [];
      const range = { from: Uint8Array.of(PREFIX), to: Uint8Array.of(PREFIX + 1) };
      for await (const [key, value] of state.range(range)) {
        const signed = parseLine(textOf(value));
        if (isSignedBy(signed, log, primitives)) {
          saved.add(encodeHex(key));
          found.push(signed);
        } else {
          const message = `the saved snapshot of version ${signed.snapshot.version} is not signed by ${log.name}`;
          raise({ kind: 'inconsistent', subject: 'state', code: 'store-corrupt', message });
          await state.write([{ type: 'del', key }]);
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
      try {
        await state.write([{ type: 'put', key: keyOf(signed), value }], { durable });
      } catch (error) {
        // Otherwise a retry would succeed without writing.
        saved.delete(idOf(signed));
        throw error;
      }
    },
    async remove(signed) {
      if (saved.delete(idOf(signed))) await state.write([{ type: 'del', key: keyOf(signed) }], { durable });
    },
  };
}
