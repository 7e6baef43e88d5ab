// What a replay reads from: tiles (tile-source.ts) or a peer.
import { encodeHex } from '../../core/crypto/encoding.ts';
import { type SignedSnapshot } from '../../core/protocol/proofs/proof.ts';
import { type Tree } from './tile-reader.ts';
import { type QedError } from '../../core/base/errors.ts';
import { type StoredPayload } from '../storage/segments/types.ts';

/** A tree head whose signature the source has verified. */
export interface SignedHead {
  readonly size: number;
  readonly root: Uint8Array;
  readonly note: string;
}

export function headOf(signed: SignedSnapshot): SignedHead {
  const { version, historyDigest: root } = signed.snapshot;
  return { size: version + 1, root, note: signed.checkpoint };
}

export function describeCheckpoint({ size, root }: Pick<SignedHead, 'size' | 'root'>): string {
  return `checkpoint of size ${size} with root ${encodeHex(root)}`;
}

export interface HeaderItem {
  /** The canonical encoding. */
  readonly header: Uint8Array;
  /** The payload, only for a system event. */
  readonly payload?: Uint8Array | undefined;
}

export interface HeaderReader {
  /**
   * Returns one item per version for a non-empty prefix of [from, to). Also reads beyond the head.
   */
  readonly items: (from: number, to: number) => Promise<readonly HeaderItem[]>;
  /** The error for an invalid item, if the source can name the file. */
  readonly corruptionError?: (version: number, reason: string) => QedError;
}

/** A client event's payload with its label and tenant names. */
export type NamedPayload = Omit<StoredPayload, 'version'>;

/** A payload, a tombstone with the version of its erasure, or undefined if there is neither. */
export type PayloadItem = NamedPayload | { readonly erasedBy: number } | undefined;

export interface PayloadReader {
  /** Returns one item per version for a non-empty prefix of [from, to). */
  readonly items: (from: number, to: number) => Promise<readonly PayloadItem[]>;
  /** The error for an invalid payload, if the source can name the file. */
  readonly corruptionError?: (version: number, reason: string) => QedError;
}

/** Everything except `head`, `tree` and `provenEntry` is untrusted. */
export interface LogSource {
  readonly head: SignedHead;
  /** The entries in [from, to), concatenated. */
  readonly entries: (from: number, to: number) => Promise<Uint8Array>;
  /** Proof from a smaller size to the head. */
  readonly consistency: (size: number) => Promise<readonly Uint8Array[]>;
  /** Reads the headers. Without it, only the public rules are checked. */
  readonly headers?: HeaderReader | undefined;
  /** Reads the payloads, and needs `headers`. Without it, they are neither checked nor counted. */
  readonly payloads?: PayloadReader | undefined;
  /** Random access to the head's tree, for evidence. */
  readonly tree?: Tree;
  /**
   * An entry of the head's tree or of a signed extension: a tombstone may name a later erasure.
   * Undefined if no checkpoint covers it. Without this function, no tombstone is accepted.
   */
  readonly provenEntry?: (version: number) => Promise<Uint8Array | undefined>;
}
