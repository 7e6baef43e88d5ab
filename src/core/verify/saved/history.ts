// The signed heads of one file. All heads that the result uses are prefixes of the largest, so one
// head of at least that size, with an unrevoked key and a quorum, authenticates the whole file.
import { describeVersions } from '../../base/describe-versions.ts';
import { unless } from '../../base/errors.ts';
import { type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import { checkCosignatures, notExtended, type Primitives } from '../../protocol/proofs/verify.ts';
import { checkConsistency } from '../../trees/history/verify.ts';
import { type Check } from '../checks.ts';
import { openHead, pastOf, type Head } from '../head.ts';
import { cutOf, isRevoked } from '../relate.ts';
import { openSnapshot } from '../snapshot-head.ts';
import { type TreeHead, type TrustRoot } from '../trust.ts';

type Hashes = readonly Uint8Array[];

export class FileHistory {
  readonly #trust: TrustRoot;
  readonly #primitives: Primitives;
  readonly #anchors: Head[] = [];
  readonly #used: Head[] = [];
  readonly head: Head;
  #largest: Head;

  /** `head` is a signed snapshot, or the bare checkpoint of a tlog-proof. */
  constructor(trust: TrustRoot, head: SignedSnapshot | string, primitives: Primitives) {
    this.#trust = trust;
    this.#primitives = primitives;
    this.head = this.#largest = this.#open(head);
  }

  get largest(): Head {
    return this.#largest;
  }

  get heads(): readonly Head[] {
    return [this.head, ...this.#used, ...this.#anchors];
  }

  /** Adds a snapshot that the result relies on. */
  use(signed: SignedSnapshot, consistency: Hashes): void {
    const head = this.#open(signed);
    checkLinked(this.#largest, head, consistency, this.#primitives);
    if (head.size !== this.#largest.size || head.origin !== this.#largest.origin) this.#used.push(head);
    if (head.size > this.#largest.size) this.#largest = head;
  }

  /**
   * Adds an anchor, a further snapshot that can authenticate the file. Call this after the last
   * `use`. The result can survive a recovery that lost an anchor.
   */
  anchor(signed: SignedSnapshot, consistency: Hashes): void {
    const head = this.#open(signed);
    checkLinked(this.#largest, head, consistency, this.#primitives);
    if (unless('history-lost', () => this.#checkPastLine(head))) this.#anchors.push(head);
  }

  /** Throws if a `past` line of the trust file excludes a head that the result relies on. */
  checkPastLines(): void {
    for (const head of [this.head, ...this.#used]) this.#checkPastLine(head);
  }

  /**
   * The signature check of a file that reaches beyond the cut of a recovery. The file is not false
   * for that, because the log has signed it. Undefined for any other file.
   */
  declaredLoss(): Check | undefined {
    for (const head of [this.head, ...this.#used]) {
      const cut = cutOf(this.#trust, head);
      if (!cut) continue;
      const versions = describeVersions(cut.size, head.size - 1);
      const thief = cut.isRevoked ? ', and revoked that key, which a thief may have used' : '';
      const message = `the old signing key of ${head.origin} signed these events, but the log has since declared ${versions} lost in a recovery${thief}. Keep the file`;
      return { name: 'signature', status: 'incomplete', code: 'history-lost', message };
    }
    return undefined;
  }

  /**
   * Finds the head that authenticates the file, or throws. Until this returns, the thief of a
   * revoked key could have forged the file.
   */
  authenticate(): { readonly by: Head; readonly quorumTime: number | null } {
    this.checkPastLines();
    const trusted = [...new Set([this.head, this.#largest, ...this.#anchors])]
      .filter((head) => !isRevoked(this.#trust, head))
      .flatMap((head) => unless('cosignatures-missing', () => this.#checkQuorum(head)) ?? []);
    // Without a trusted head, checking the largest again throws the reason.
    const { head: by } =
      trusted.find(({ head }) => head.size >= this.#largest.size) ??
      this.#checkQuorum(openHead(this.#trust, this.#largest.note, 'saved', this.#primitives.verify));
    // A larger checkpoint does not show how recent the result is.
    const times = trusted.filter(({ head }) => head.size <= this.head.size).flatMap(({ time }) => time ?? []);
    return { by, quorumTime: times.length > 0 ? Math.max(...times) : null };
  }

  #checkQuorum(head: Head) {
    const trust = { log: head.key, policy: this.#trust.policy };
    return { head, time: checkCosignatures(head.note, trust, this.#primitives.verify).quorumTime };
  }

  /** Applies the size and root of a `past` line, but leaves its revocation to `authenticate`. */
  #checkPastLine(head: Head): Head {
    if (pastOf(this.#trust, head))
      unless('key-revoked', () => openHead(this.#trust, head.note, 'saved', this.#primitives.verify));
    return head;
  }

  /** Opens a head under any listed key, so that the events of a disowned file can still be read. */
  #open(signed: SignedSnapshot | string): Head {
    return typeof signed === 'string'
      ? openHead(this.#trust, signed, 'stored', this.#primitives.verify)
      : openSnapshot(this.#trust, signed, 'stored', this.#primitives);
  }
}

/** Throws unless the smaller tree is a prefix of the other. */
export function checkLinked(one: TreeHead, other: TreeHead, consistency: Hashes, { hash }: Primitives): void {
  const [start, end] = one.size <= other.size ? [one, other] : [other, one];
  if (!checkConsistency(hash, start.size, start.root, end.size, end.root, consistency))
    throw notExtended(start.size - 1, end.size - 1);
}
