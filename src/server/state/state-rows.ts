// The state machine's own keys in the store.
import { QedError } from '../../core/base/errors.ts';
import { decodeUtf8 } from '../../core/crypto/encoding.ts';
import { type Store, readNumber } from '../storage/store.ts';

// 'b' 'p': applied position. 'b' 'a': set during an import. 'b' 'd': reason for a divergence.
// 'b' 'v': cluster version. 'b' 'f': archive floor. 'b' 'x': set while expiry is paused.
export const VERSION_KEY = Uint8Array.of(0x62, 0x76);
export const FLOOR_KEY = Uint8Array.of(0x62, 0x66);
export const EXPIRY_PAUSE_KEY = Uint8Array.of(0x62, 0x78);
export const POSITION_KEY = Uint8Array.of(0x62, 0x70);
/** Set while a state snapshot is installed (snapshot/install.ts). */
export const INSTALLING_KEY = Uint8Array.of(0x62, 0x6e);
export const IMPORTING_KEY = Uint8Array.of(0x62, 0x61);
export const DIVERGED_KEY = Uint8Array.of(0x62, 0x64);

export const storedPosition = (store: Store): number => readNumber(store, POSITION_KEY) ?? 0;
export const storedClusterVersion = (store: Store): number => readNumber(store, VERSION_KEY) ?? 0;

export function readDivergence(text: Uint8Array | undefined): QedError | undefined {
  return text && diverged(decodeUtf8(text) ?? 'the stored reason is unreadable');
}

export function diverged(text: string): QedError {
  return new QedError('diverged', `this node has diverged from the cluster: ${text}`, {
    hint: 'Stop the node and run qed rebuild to fetch its data from the cluster. The existing data is moved aside.',
  });
}
