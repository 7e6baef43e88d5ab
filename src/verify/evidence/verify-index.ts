// Verifies evidence about links and the label index. Browser-safe.
import { QedError } from '../../base/errors.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { decodeEntry, type Entry } from '../../trees/history/entry.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { checkInclusion } from '../../trees/history/verify.ts';
import { checkPruned, keysQuery } from '../../trees/hyper/multiproof.ts';
import { decodeHeader, type Link } from '../../protocol/header.ts';
import { malformed } from '../../protocol/proofs/proof.ts';
import { type IndexBefore, type RawEvent } from './evidence.ts';
import { conclusive, voidEvidence, type Finding, type VerifyContext } from './finding.ts';
import { indexUpdates, keyedLinks, updatedRoot, type IndexedEvent } from './index-update.ts';
import { type EvidenceOf } from './parse.ts';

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

/** The root of the index after a batch, given its proven entries and the root before it. */
export function replayIndex(
  hash: Hash,
  entries: readonly Entry[],
  versionFirst: number,
  { headers, tree }: IndexBefore,
  root: Uint8Array,
): Uint8Array {
  if (headers.length !== entries.length)
    throw malformed('index.headers', 'must have one item for each entry');
  const events = entries.map((entry, at) => openHeader(hash, versionFirst + at, entry, headers[at]!));
  const updates = indexUpdates(hash, events);
  const keys = updates.map(({ key }) => key);
  if (!checkPruned(hash, keysQuery(keys), tree, root))
    throw new QedError('index-mismatch', 'the index proof does not match the signed index digest');
  return updatedRoot(hash, tree, updates);
}

function openMember(
  hash: Hash,
  { version, entry, header, history }: RawEvent,
  key: Uint8Array,
  { size, root }: { readonly size: number; readonly root: Uint8Array },
): Member {
  if (!checkInclusion(hash, leafHash(hash, entry), version, size, history, root))
    throw new QedError('history-mismatch', `the entry of version ${version} is not under the signed root`);
  const decoded = decodeEntry(entry);
  if (!decoded) throw malformed('an entry', 'has a time of 2^53 or more');
  return { version, link: keyedLinks(hash, openHeader(hash, version, decoded, header)).get(encodeHex(key)) };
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
