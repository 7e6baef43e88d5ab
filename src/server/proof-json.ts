// Serializes proof responses. The output equals `JSON.stringify` of the formatted proof, but hex
// digits are written directly into the output buffer, which is three times as fast.
import { viewOf } from '../base/bytes.ts';
import { type ChainProof } from '../protocol/proofs/chain-proof.ts';
import { type ListProof } from '../protocol/proofs/list-proof.ts';
import { encodePageEvents, type PageEncoding } from '../protocol/proofs/page-events.ts';
import { formatErasures } from '../protocol/proofs/payloads.ts';
import { formatPayload, type ListedEntry } from '../protocol/proofs/listed-entry.ts';
import { type MembershipProof, type EntryRest } from '../protocol/proofs/proof.ts';
import { type MembershipsProof } from '../protocol/proofs/multiproof.ts';
import { type PrunedItem } from '../trees/hyper/multiproof.ts';
import { type Signed } from '../node/read/snapshot-signer.ts';

type Snapshot = Pick<Signed, 'json'>;

export function membershipJson(proof: MembershipProof, { json }: Snapshot): string {
  const { eventDigest, exists, version, hyper, entry, history } = proof;
  const text = new JsonWriter(sharedBuffer);
  text.add('{"eventDigest":').hash(eventDigest).add(`,"exists":${exists},"version":${version}`);
  text.add(',"hyper":{"path":').list(hyper.path, hashOrNull).add(',"leaf":');
  if (hyper.leaf) {
    text.add('{"eventDigest":').hash(hyper.leaf.eventDigest).add(`,"version":${hyper.leaf.version}}`);
  } else text.add('null');
  text.add('},"entry":');
  if (entry) entryRest(text.add('{'), entry).add('}');
  else text.add('null');
  text.add(',"history":');
  if (history) text.list(history, hashOrNull);
  else text.add('null');
  return text.add(`,"signedSnapshot":${json}}`).toString();
}

export function prunedJson({ tree, events, history }: MembershipsProof, { json }: Snapshot): Uint8Array {
  const items = tree.length + history.length + ITEMS_OF_EVENT * events.length;
  const text = new JsonWriter(Buffer.allocUnsafe(items * ITEM_BYTES + json.length + 1024));
  text.add('{"tree":').list(tree, prunedItem).add(',"events":').list(events, listedEntry);
  return text.add(',"history":').list(history, hashOrNull).add(`,"signedSnapshot":${json}}`).bytes;
}

export function listJson(proof: ListProof, signed: Snapshot, encoding?: PageEncoding): Uint8Array {
  return finishPage(startPage('entries', proof.entries, encoding), proof, signed);
}

export function chainJson(proof: ChainProof, signed: Snapshot, encoding?: PageEncoding): Uint8Array {
  const { index, heads, read, bounds } = proof;
  const text = startPage('events', proof.events, encoding).add(',"index":');
  if (index) text.list(index, prunedItem);
  else text.add('null');
  text.add(',"heads":').list(heads, listedEntry).add(`,"read":${read},"bounds":`);
  if (bounds) {
    listedEntry(text.add('{"before":'), bounds.before);
    listedEntry(text.add(',"first":'), bounds.first);
    listedEntry(text.add(',"last":'), bounds.last);
    listedEntry(text.add(',"after":'), bounds.after).add('}');
  } else text.add('null');
  return finishPage(text, proof, signed);
}

/** The events come first, where `decodeResponse` finds them. */
function startPage(
  name: string,
  events: readonly ListedEntry[],
  encoding: PageEncoding | undefined,
): JsonWriter {
  const text = new JsonWriter(Buffer.allocUnsafe(1024)).add(`{"${name}":`);
  return encoding === 'compact' ? text.base64(encodePageEvents(events)) : text.list(events, listedEntry);
}

function finishPage(
  text: JsonWriter,
  { erasures, history }: ListProof | ChainProof,
  { json }: Snapshot,
): Uint8Array {
  text.add(`,"erasures":${JSON.stringify(formatErasures(erasures))},"history":`).list(history, hashOrNull);
  return text.add(`,"signedSnapshot":${json}}`).bytes;
}

/** A leaf in JSON. Nothing else in a tree is longer. */
const ITEM_BYTES = 84;
/** The size of an entry without a payload, in items. */
const ITEMS_OF_EVENT = 5;

function hashOrNull(text: JsonWriter, hash: Uint8Array | null): void {
  if (hash) text.hash(hash);
  else text.add('null');
}

function prunedItem(text: JsonWriter, item: PrunedItem): void {
  if (item === 'node') text.add('"node"');
  else if (item === 'empty') text.add('"empty"');
  else if (item instanceof Uint8Array) text.hash(item);
  else text.hash(item.key, `:${item.version}`);
}

function listedEntry(text: JsonWriter, entry: ListedEntry | null): JsonWriter {
  if (!entry) return text.add('null');
  const { header, payload, labels, tenant, erasedBy } = entry;
  text.add(`{"version":${entry.version},"eventDigest":`).hash(entry.eventDigest);
  entryRest(text.add(','), entry);
  if (header) text.add(',"header":').base64(header);
  if (payload) text.add(',').add(JSON.stringify(formatPayload(payload)).slice(1, -1));
  if (labels) text.add(',"labels":').add(JSON.stringify(labels));
  if (tenant)
    text
      .add(`,"tenant":{"name":${JSON.stringify(tenant.name)},"key":`)
      .hash(tenant.key)
      .add('}');
  if (erasedBy !== undefined) text.add(`,"erasedBy":${erasedBy}`);
  return text.add('}');
}

function entryRest(text: JsonWriter, entry: EntryRest): JsonWriter {
  text.add('"hyperDigest":').hash(entry.hyperDigest).add(',"indexDigest":').hash(entry.indexDigest);
  return text
    .add(',"headerDigest":')
    .hash(entry.headerDigest)
    .add(`,"kind":${entry.kind},"time":${entry.time}`);
}

const QUOTE = 0x22;
const COMMA = 0x2c;
/** The two hex digits of each byte, as a big-endian u16. */
const HEX_PAIRS = Uint16Array.from({ length: 256 }, (_, byte) =>
  Buffer.from(byte.toString(16).padStart(2, '0')).readUInt16BE(),
);

/** Up to this length, a loop is faster than a native call. */
const SHORT = 40;
/** A multiple of 3. Longer strings are slow to allocate. */
const BASE64_CHUNK_BYTES = 48 * 1024;

/** Reused for all responses that are returned as strings. */
const sharedBuffer = Buffer.allocUnsafeSlow(64 * 1024);

/** An append-only JSON buffer. */
class JsonWriter {
  #buffer: Buffer;
  #view: DataView;
  #used = 0;

  /** Starts with this buffer and reallocates when it is full. */
  constructor(buffer: Buffer) {
    this.#buffer = buffer;
    this.#view = viewOf(buffer);
  }

  get bytes(): Uint8Array {
    return this.#buffer.subarray(0, this.#used);
  }

  toString(): string {
    return this.#buffer.toString('utf8', 0, this.#used);
  }

  add(text: string): this {
    // A character has at most three bytes in UTF-8.
    this.#reserve(3 * text.length);
    if (text.length > SHORT || !this.#addAscii(text)) this.#used += this.#buffer.write(text, this.#used);
    return this;
  }

  /** Returns false and appends nothing if the text is not ASCII. */
  #addAscii(text: string): boolean {
    const buffer = this.#buffer;
    const at = this.#used;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code > 127) return false;
      buffer[at + i] = code;
    }
    this.#used += text.length;
    return true;
  }

  /** Appends a JSON string: the hash (of even length) in hex, followed by `after`. */
  hash(hash: Uint8Array, after = ''): this {
    this.#reserve(2 * hash.length + 2);
    const view = this.#view;
    let at = this.#used;
    view.setUint8(at++, QUOTE);
    for (let i = 0; i < hash.length; i += 2, at += 4)
      view.setInt32(at, (HEX_PAIRS[hash[i]!]! << 16) | HEX_PAIRS[hash[i + 1]!]!);
    this.#used = at;
    if (after !== '') this.add(after);
    return this.#byte(QUOTE);
  }

  base64({ buffer, byteOffset, length }: Uint8Array): this {
    const bytes = Buffer.from(buffer, byteOffset, length);
    this.#byte(QUOTE).#reserve(4 * Math.ceil(length / 3));
    for (let at = 0; at < length; at += BASE64_CHUNK_BYTES)
      this.#used += this.#buffer.write(
        bytes.toString('base64', at, at + BASE64_CHUNK_BYTES),
        this.#used,
        'latin1',
      );
    return this.#byte(QUOTE);
  }

  list<Item>(items: readonly Item[], write: (text: this, item: Item) => void): this {
    this.add('[');
    for (let i = 0; i < items.length; i++) {
      if (i > 0) this.#byte(COMMA);
      write(this, items[i]!);
    }
    return this.add(']');
  }

  #byte(byte: number): this {
    this.#reserve(1);
    this.#buffer[this.#used++] = byte;
    return this;
  }

  #reserve(bytes: number): void {
    if (this.#used + bytes <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(2 * (this.#used + bytes));
    larger.set(this.bytes);
    this.#buffer = larger;
    this.#view = viewOf(larger);
  }
}
