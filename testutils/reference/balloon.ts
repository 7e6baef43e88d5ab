// A log of bare digests with the fixtures' default seed, written straight from its definition.
// Unlike log.ts, it handles thousands of events.
import { hash } from 'node:crypto';
import {
  type IncrementalJson,
  type MembershipProofJson,
  type SnapshotJson,
} from '../../src/core/protocol/proofs/proof.ts';
import { referenceHistory, type ReferenceHistory } from './history.ts';
import { ReferenceHyper } from './hyper.ts';
import { H, hex, indexKey, uint } from './log.ts';

type ReferenceEntry = Omit<SnapshotJson, 'version' | 'historyDigest'>;

const SALT_KEY = H(hex('qed salt key v2\0') + '5e'.repeat(16) + uint(0, 16));

export class ReferenceBalloon {
  readonly entries: ReferenceEntry[] = [];
  readonly #hyper = new ReferenceHyper();
  readonly #history: ReferenceHistory = referenceHistory((version) =>
    entryBytes(this.entries[Number(version)]!),
  );

  apply({ eventDigests, time }: { readonly eventDigests: Uint8Array; readonly time: number }): SnapshotJson {
    const digests = hex(eventDigests).match(/.{64}/g) ?? [];
    for (const [i, digest] of digests.entries()) this.#hyper.add(digest, this.entries.length + i);
    const hyperDigest = this.#hyper.root();
    const index = new ReferenceHyper();
    index.add(indexKey({}), this.entries.length + digests.length - 1);
    for (const [offset, eventDigest] of digests.entries()) {
      const headerDigest = H(bareHeader(this.entries.length, offset));
      this.entries.push({ eventDigest, hyperDigest, time, indexDigest: index.root(), headerDigest, kind: 0 });
    }
    return this.snapshotAt(this.entries.length - 1);
  }

  snapshotAt(version: number): SnapshotJson {
    const historyDigest = hex(this.#history.mth(0n, BigInt(version) + 1n));
    return { version, historyDigest, ...this.entries[version]! };
  }

  audit(version: number): string[] {
    return this.#history.path(BigInt(version), BigInt(version) + 1n).map(hex);
  }

  membership(eventDigest: Uint8Array): MembershipProofJson {
    const { version, path, leaf } = this.#hyper.prove(hex(eventDigest));
    const hyper = { path, leaf: leaf && { eventDigest: leaf.key, version: leaf.version } };
    const common = { eventDigest: hex(eventDigest), exists: version !== null, version, hyper };
    if (version === null) return { ...common, entry: null, history: null };
    const { eventDigest: _, ...entry } = this.entries[version]!;
    const history = this.#history.path(BigInt(version), BigInt(this.entries.length)).map(hex);
    return { ...common, entry, history };
  }

  incremental(start: number, end: number): IncrementalJson {
    return { start, end, hashes: this.#history.proof(BigInt(start) + 1n, BigInt(end) + 1n).map(hex) };
  }
}

function bareHeader(version: number, offset: number): string {
  const salt = H(hex('qed header salt v2').padEnd(48, '0') + uint(offset) + SALT_KEY);
  return (
    hex('qed header v2\0') +
    salt +
    uint(0, 16 + 1 + 8 + 1) +
    uint(version) +
    uint(Math.max(0, version - 1)) +
    uint(0, 2)
  );
}

function entryBytes({
  eventDigest,
  hyperDigest,
  time,
  indexDigest,
  headerDigest,
  kind,
}: ReferenceEntry): Uint8Array {
  const bytes = Buffer.from(
    eventDigest + hyperDigest + uint(time) + indexDigest + headerDigest + uint(kind, 1),
    'hex',
  );
  return new Uint8Array(bytes);
}

/** SHA-256 of a text, so that tests can name event digests. */
export function digestOf(event: string): Uint8Array {
  return new Uint8Array(hash('sha256', event, 'buffer'));
}
