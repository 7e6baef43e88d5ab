// Verifies evidence about links, the label index and the hyper tree. Browser-safe.
import { QedError } from '../../base/errors.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { type Entry } from '../../trees/history/entry.ts';
import { checkPruned, keysQuery } from '../../trees/hyper/multiproof.ts';
import { decodeHeader, type Link } from '../../protocol/header.ts';
import { malformed } from '../../protocol/proofs/proof.ts';
import { type RawEvent } from './evidence.ts';
import {
  conclusive,
  voidEvidence,
  type Finding,
  type VerifyContext,
  checkEntry,
  readEntry,
} from './finding.ts';
import { indexUpdates, keyedLinks, updatedRoot, type IndexedEvent } from './index-update.ts';
import { type EvidenceOf } from './parse.ts';
import { type Checkpoint } from '../../crypto/checkpoint.ts';

/** A proven event with its link in one chain, if it is a member. */
interface Member {
  readonly version: number;
  readonly link: Link | undefined;
}

export function verifyFalseLink(
  { note, key, event, other }: EvidenceOf<'false-link'>,
  { open, hash }: VerifyContext,
): Finding {
  const head = open(note);
  const { version, link } = openMember(hash, event, key, head);
  if (!link) throw voidEvidence(`version ${version} is not in the chain`);
  const problem = linkProblem(version, link, other && openMember(hash, other, key, head));
  if (problem === undefined) throw voidEvidence('the link is consistent with the events');
  return conclusive(
    `${head.origin} has signed a false link: in chain ${encodeHex(key)}, version ${version} ${problem}`,
  );
}

function linkProblem(
  version: number,
  { position, previous }: Link,
  other: Member | null,
): string | undefined {
  if (position > 0 && previous >= version) return `follows version ${previous}, which is not earlier`;
  if (!other || other.version >= version) return undefined;
  if (position === 0 || other.version > previous) return other.link && `skips version ${other.version}`;
  if (other.version < previous) return undefined;
  if (!other.link) return `follows version ${previous}, which is not in the chain`;
  if (other.link.position === position - 1) return undefined;
  return `has position ${position}, but its predecessor has position ${other.link.position}`;
}

/** The root of the index or the hyper tree after a batch, given its proven entries. */
export function replayBatch(
  hash: Hash,
  entries: readonly Entry[],
  versionFirst: number,
  { headers, tree }: EvidenceOf<'false-batch'>,
  rootBefore: Uint8Array,
): Uint8Array {
  if (headers && headers.length !== entries.length)
    throw malformed('headers', 'must have one item for each entry');
  const events = headers?.map((header, at) => openHeader(hash, versionFirst + at, entries[at]!, header));
  const leaves = events
    ? indexUpdates(hash, events)
    : entries.map(({ eventDigest: key }, at) => ({ key, version: versionFirst + at }));
  const name = events ? 'index' : 'hyper';
  const found = checkPruned(hash, keysQuery(leaves.map(({ key }) => key)), tree, rootBefore);
  if (!found) throw new QedError(`${name}-mismatch`, `the proof does not match the signed ${name} digest`);
  if (events) return updatedRoot(hash, tree, leaves);
  // The hyper tree keeps the first version of each key.
  const added = new Map(leaves.toReversed().map((leaf) => [encodeHex(leaf.key), leaf]));
  for (const { key, version } of found) if (version !== null) added.delete(encodeHex(key));
  return updatedRoot(hash, tree, [...added.values()]);
}

function openMember(hash: Hash, event: RawEvent, key: Uint8Array, head: Checkpoint): Member {
  const { version, entry, header } = event;
  checkEntry(hash, event, head);
  const links = keyedLinks(hash, openHeader(hash, version, readEntry(entry), header));
  return { version, link: links.get(encodeHex(key)) };
}

function openHeader(
  hash: Hash,
  version: number,
  { kind, headerDigest }: Entry,
  bytes: Uint8Array,
): IndexedEvent {
  if (!equalBytes(hash.digest(bytes), headerDigest))
    throw voidEvidence(`the header of version ${version} does not match its entry`);
  const header = decodeHeader(bytes);
  if (!header) throw malformed(`the header of version ${version}`, 'cannot be decoded');
  return { version, kind, header };
}
