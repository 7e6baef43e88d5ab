// Serializes proofs of many events. The output equals `JSON.stringify` of the formatted proof, but
// its bulk, the compact events and the history proof, is written directly into the output buffer.
//
// Gain: half the CPU time of serializing, and about a sixth of a request for 50 scattered events.
import { viewOf } from '../base/bytes.ts';
import { type ChainProof, mapBounds } from '../protocol/proofs/chain-proof.ts';
import { type ListProof } from '../protocol/proofs/list-proof.ts';
import { encodePageEvents, type PageEncoding } from '../protocol/proofs/page-events.ts';
import { formatErasures } from '../protocol/proofs/payloads.ts';
import { type ListedEntry, formatListedEntry } from '../protocol/proofs/listed-entry.ts';
import { type MembershipsProof, formatTree } from '../protocol/proofs/multiproof.ts';
import { type Signed } from '../node/read/snapshot-signer.ts';
import { DIGEST_BYTES } from '../crypto/hash.ts';

type Snapshot = Pick<Signed, 'json'>;

/** JSON text, bytes to write in base64, or a list of hashes. */
type Part = string | Uint8Array | Hashes;
type Hashes = readonly Uint8Array[];

/** The members of a JSON object, without its braces. */
const members = (fields: object): string => JSON.stringify(fields).slice(1, -1);

export function prunedJson({ tree, events, history }: MembershipsProof, signed: Snapshot): Uint8Array {
  const fields = { tree: formatTree(tree), events: events.map(formatListedEntry) };
  return finish([`{${members(fields)}`], history, signed);
}

export function listJson(
  { entries, erasures, history }: ListProof,
  signed: Snapshot,
  encoding?: PageEncoding,
): Uint8Array {
  const rest = { erasures: erasures && formatErasures(erasures) };
  return finish(startPage('entries', entries, rest, encoding), history, signed);
}

export function chainJson(
  { events, index, heads, read, bounds, erasures, history }: ChainProof,
  signed: Snapshot,
  encoding?: PageEncoding,
): Uint8Array {
  const rest = {
    index: index && formatTree(index),
    heads: heads.map((head) => head && formatListedEntry(head)),
    read,
    bounds: bounds && mapBounds(bounds, formatListedEntry),
    erasures: erasures && formatErasures(erasures),
  };
  return finish(startPage('events', events, rest, encoding), history, signed);
}

/** The events come first, where `decodeResponse` finds them. */
function startPage(name: string, events: readonly ListedEntry[], rest: object, encoding?: PageEncoding) {
  return encoding === 'compact'
    ? [`{"${name}":"`, encodePageEvents(events), `",${members(rest)}`]
    : [`{${members({ [name]: events.map(formatListedEntry), ...rest })}`];
}

function finish(start: readonly Part[], history: Hashes, { json }: Snapshot): Buffer {
  const parts = [...start, ',"history":', history, `,"signedSnapshot":${json}}`];
  const out = Buffer.allocUnsafe(parts.reduce((sum, part) => sum + bytesMax(part), 0));
  let at = 0;
  for (const part of parts) {
    if (typeof part === 'string') at += out.write(part, at);
    else at = part instanceof Uint8Array ? writeBase64(out, at, part) : writeHashes(out, at, part);
  }
  return out.subarray(0, at);
}

function bytesMax(part: Part): number {
  if (typeof part === 'string') return Buffer.byteLength(part);
  return part instanceof Uint8Array
    ? 4 * Math.ceil(part.length / 3)
    : 2 + part.length * (2 * DIGEST_BYTES + 3);
}

/** A multiple of 3. Longer strings are slow to allocate. */
const BASE64_CHUNK_BYTES = 48 * 1024;

function writeBase64(out: Buffer, start: number, { buffer, byteOffset, length }: Uint8Array): number {
  const bytes = Buffer.from(buffer, byteOffset, length);
  let at = start;
  for (let from = 0; from < length; from += BASE64_CHUNK_BYTES)
    at += out.write(bytes.toString('base64', from, from + BASE64_CHUNK_BYTES), at, 'latin1');
  return at;
}

const [QUOTE, COMMA] = [0x22, 0x2c];
/** The two hex digits of each byte, as a big-endian u16. */
const HEX_PAIRS = Uint16Array.from({ length: 256 }, (_, byte) =>
  Buffer.from(byte.toString(16).padStart(2, '0')).readUInt16BE(),
);

function writeHashes(out: Buffer, start: number, hashes: Hashes): number {
  const view = viewOf(out);
  let at = start + out.write('[', start);
  for (const hash of hashes) {
    if (at > start + 1) out[at++] = COMMA;
    out[at++] = QUOTE;
    for (let i = 0; i < DIGEST_BYTES; i += 2, at += 4)
      view.setInt32(at, (HEX_PAIRS[hash[i]!]! << 16) | HEX_PAIRS[hash[i + 1]!]!);
    out[at++] = QUOTE;
  }
  return at + out.write(']', at);
}
