// The names of the objects in an archive. Only the manifest is ever overwritten.
import { encodeHex } from '../../core/crypto/encoding.ts';
import { idBytes, type Verifier } from '../../core/crypto/vkey.ts';

export const MANIFEST = 'manifest';
/**
 * Marks the destination of `qed archive copy`, or a location that an earlier build has left. Nodes
 * never publish there.
 */
export const COPY_MARK = 'copy';
export const CHECKPOINTS = 'checkpoints/';

/** What an object contains. */
export type ObjectClass =
  | 'catalog'
  | 'state'
  | { readonly kind: 'entries' | 'payloads'; readonly first: number };

export interface ObjectId {
  readonly epoch: number;
  readonly counter: number;
  /** Keeps names unique even if a rollback of the manifest repeats an epoch. */
  readonly random: Uint8Array;
}

export type ParsedName =
  | { readonly kind: 'catalog' | 'state'; readonly epoch: number; readonly counter: number }
  | {
      readonly kind: 'entries' | 'payloads';
      readonly first: number;
      readonly epoch: number;
      readonly counter: number;
    };

export const ID_RANDOM_BYTES = 8;

const OBJECT = /^(?:(catalog|state)\/|(entries|payloads)\/(\d{16})-)(\d{1,15})-(\d{1,15})-[0-9a-f]{16}$/;
const CHECKPOINT = /^checkpoints\/(\d{16})-([0-9a-f]{8})$/;

export function objectName(of: ObjectClass, { epoch, counter, random }: ObjectId): string {
  const prefix = typeof of === 'string' ? `${of}/` : `${of.kind}/${sortable(of.first)}-`;
  return `${prefix}${epoch}-${counter}-${encodeHex(random)}`;
}

/** Undefined for the manifest, checkpoints and unknown names, which are never swept. */
export function parseObjectName(name: string): ParsedName | undefined {
  const match = OBJECT.exec(name);
  if (!match) return undefined;
  const [, plain, ranged, first, epoch, counter] = match;
  const id = { epoch: Number(epoch), counter: Number(counter) };
  if (plain === 'catalog' || plain === 'state') return { kind: plain, ...id };
  return { kind: ranged === 'entries' ? ranged : 'payloads', first: Number(first), ...id };
}

export function checkpointName(size: number, { id }: Pick<Verifier, 'id'>): string {
  return `${CHECKPOINTS}${sortable(size)}-${encodeHex(idBytes(id))}`;
}

export function parseCheckpointName(name: string): { size: number; keyId: number } | undefined {
  const match = CHECKPOINT.exec(name);
  return match ? { size: Number(match[1]), keyId: parseInt(match[2]!, 16) } : undefined;
}

/** Whether the name shows that a log has published to the location. */
export function isArchiveContent(name: string): boolean {
  return (parseObjectName(name) ?? parseCheckpointName(name)) !== undefined;
}

function sortable(version: number): string {
  return String(version).padStart(16, '0');
}
