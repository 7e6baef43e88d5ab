// Labels are strings that index events. The events of one kind, tenant and label form a chain, and
// the label index maps each chain's key to its latest version.
import { copyWords, viewOf } from '../base/bytes.ts';
import { badRequest } from '../base/errors.ts';
import { concat, encodeUtf8, equalBytes, isUnicode } from '../crypto/encoding.ts';
import { DIGEST_BYTES, digestMany, type Hash } from '../crypto/hash.ts';
import { blind, blindAll, TENANT_ID_BYTES, type TenantKey } from './tenant.ts';

/** Maximum given labels per event. */
export const LABELS_MAX = 15;
/** Maximum size of a given label. Derived labels can be longer. */
export const LABEL_BYTES_MAX = 256;
export const LABEL_DIGEST_BYTES = 16;
/** The label digest that selects the chain of all events of a kind and tenant. */
export const NO_LABEL: Uint8Array = new Uint8Array(LABEL_DIGEST_BYTES);
const GATEWAY_LABELS = 'gateway:';
const RESERVED_LABELS = ['qed:', GATEWAY_LABELS];

const LABEL_TAG = encodeUtf8('qed label v2\0');
const labelBuffer = concat(LABEL_TAG, new Uint8Array(LABEL_BYTES_MAX));
const labelHash = new Uint8Array(DIGEST_BYTES);
const INDEX_TAG = encodeUtf8('qed index v2\0');
const keyInput = concat(INDEX_TAG, new Uint8Array(1 + TENANT_ID_BYTES), NO_LABEL);
const keyView = viewOf(keyInput);

/** Identifies a chain. */
export interface ChainId {
  readonly kind: number;
  readonly tenantId: Uint8Array;
  readonly labelDigest: Uint8Array;
}

/** The digest of a given or derived label. Does not validate or normalise it. */
export function labelDigest(hash: Hash, label: string, tenant: TenantKey | undefined): Uint8Array {
  hash.digestTo(labelInput(label), labelHash, 0);
  return blind(hash, labelHash, tenant).slice(0, LABEL_DIGEST_BYTES);
}

/**
 * Like `labelDigest` for many labels, each with its tenant. In the result, a digest starts every 32
 * bytes.
 */
export function labelDigests(
  hash: Hash,
  labels: readonly string[],
  tenants: readonly (TenantKey | undefined)[],
): Uint8Array {
  const digests = new Uint8Array(labels.length * DIGEST_BYTES);
  digestMany(hash, digests, (add) => {
    for (let i = 0; i < labels.length; i++) {
      const label = labels[i]!;
      if (bufferLabel(label)) add(labelBuffer, 0, LABEL_TAG.length + label.length, i * DIGEST_BYTES);
      else hash.digestTo(labelInput(label), digests, i * DIGEST_BYTES);
    }
  });
  return blindAll(hash, digests, tenants);
}

function labelInput(label: string): Uint8Array {
  return bufferLabel(label)
    ? labelBuffer.subarray(0, LABEL_TAG.length + label.length)
    : concat(LABEL_TAG, encodeUtf8(label));
}

/**
 * Writes a short ASCII label to the shared buffer, or returns false for any other label. This
 * avoids `TextEncoder`, which costs as much as the hash.
 */
function bufferLabel(label: string): boolean {
  if (label.length > LABEL_BYTES_MAX) return false;
  for (let i = 0; i < label.length; i++) {
    const code = label.charCodeAt(i);
    if (code > 0x7f) return false;
    labelBuffer[LABEL_TAG.length + i] = code;
  }
  return true;
}

export function indexKey(hash: Hash, chain: ChainId): Uint8Array {
  keyInput[INDEX_TAG.length] = chain.kind;
  keyInput.set(chain.tenantId, INDEX_TAG.length + 1);
  keyInput.set(chain.labelDigest, INDEX_TAG.length + 1 + TENANT_ID_BYTES);
  return hash.digest(keyInput);
}

/**
 * The size of an encoded chain ID: a tenant ID, a label digest, and the kind as a little-endian
 * u32.
 */
export const CHAIN_ID_BYTES = TENANT_ID_BYTES + LABEL_DIGEST_BYTES + 4;

/** Fills `keys` with the index keys of concatenated chain IDs. */
export function indexKeys(hash: Hash, ids: DataView, keys: Uint8Array): void {
  const kindAt = TENANT_ID_BYTES + LABEL_DIGEST_BYTES;
  digestMany(hash, keys, (add) => {
    for (let at = 0, from = 0; at < keys.length; at += DIGEST_BYTES, from += CHAIN_ID_BYTES) {
      keyInput[INDEX_TAG.length] = ids.getUint8(from + kindAt);
      copyWords(ids, from, keyView, INDEX_TAG.length + 1, kindAt);
      add(keyInput, 0, keyInput.length, at);
    }
  });
}

/** Validates a label in a query, where derived labels are allowed. */
export function checkLabelText(label: string): void {
  if (label === '') throw badRequest('a label is empty');
  if (!isUnicode(label)) throw badRequest('a label is not valid Unicode: it contains a lone surrogate');
}

/** Validates the labels that a writer gives to one event. */
export function checkGivenLabels(labels: readonly string[]): void {
  if (labels.length > LABELS_MAX)
    throw badRequest(`an event has ${labels.length} labels; the maximum is ${LABELS_MAX}`);
  labels.forEach((label, i) => {
    checkLabelText(label);
    const bytes = 3 * label.length > LABEL_BYTES_MAX ? encodeUtf8(label).length : 0;
    if (bytes > LABEL_BYTES_MAX)
      throw badRequest(`a label has ${bytes} bytes; the maximum is ${LABEL_BYTES_MAX}`);
    const prefix = reservedPrefix(label);
    if (prefix !== undefined) throw badRequest(`labels that start with "${prefix}" are reserved`);
    if (labels.indexOf(label) < i) throw badRequest('an event has a duplicate label');
  });
}

/**
 * True if the digests are nonzero and distinct, as a header requires. Distinct names can collide.
 */
export function areDistinctLabels(digests: readonly Uint8Array[]): boolean {
  for (let i = 0; i < digests.length; i++) {
    if (equalBytes(digests[i]!, NO_LABEL)) return false;
    for (let j = 0; j < i; j++) if (equalBytes(digests[i]!, digests[j]!)) return false;
  }
  return true;
}

/** The label's reserved prefix, or undefined if clients may use the label. */
export function reservedPrefix(label: string): string | undefined {
  for (const start of RESERVED_LABELS) if (label.startsWith(start)) return start;
  return undefined;
}

export function gatewayLabel(range: number): string {
  return `${GATEWAY_LABELS}${range}`;
}
