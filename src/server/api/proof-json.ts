// Serializes proofs of many events. The output equals `JSON.stringify` of the formatted proof, but
// its bulk, the compact events and the history proof, is encoded by Node and needs no escaping.
import { type ChainProof, mapBounds } from '../../core/protocol/proofs/chain-proof.ts';
import { type ListProof } from '../../core/protocol/proofs/list-proof.ts';
import { encodePageEvents, type PageEncoding } from '../../core/protocol/proofs/page-events.ts';
import { formatErasures } from '../../core/protocol/proofs/payloads.ts';
import { type ListedEntry, formatListedEntry } from '../../core/protocol/proofs/listed-entry.ts';
import { type MembershipsProof, formatTree } from '../../core/protocol/proofs/multiproof.ts';
import { type Signed } from '../runtime/read/snapshot-signer.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';

type Snapshot = Pick<Signed, 'json'>;

const HEX_DIGITS = 2 * DIGEST_BYTES;

/** The members of a JSON object, without its braces. */
const members = (fields: object): string => JSON.stringify(fields).slice(1, -1);

export function prunedJson({ tree, events, history }: MembershipsProof, signed: Snapshot): Uint8Array {
  const fields = { tree: formatTree(tree), events: events.map(formatListedEntry) };
  return finish(members(fields), history, signed);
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
  if (encoding !== 'compact') return members({ [name]: events.map(formatListedEntry), ...rest });
  const { buffer, byteOffset, length } = encodePageEvents(events);
  return `"${name}":"${Buffer.from(buffer, byteOffset, length).toString('base64')}",${members(rest)}`;
}

function finish(start: string, history: readonly Uint8Array[], { json }: Snapshot): Buffer {
  const hex = Buffer.concat(history).toString('hex');
  const hashes = history.map((_, at) => `"${hex.slice(at * HEX_DIGITS, (at + 1) * HEX_DIGITS)}"`);
  return Buffer.from(`{${start},"history":[${hashes.join()}],"signedSnapshot":${json}}`);
}
