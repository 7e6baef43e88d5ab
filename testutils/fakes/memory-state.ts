// A minimal in-memory state machine for proposer and applier tests: a list of events and each
// record's result.
import { createHash } from 'node:crypto';
import {
  decodeRecord,
  encodeRecord,
  type LogRecord,
  type AppendRequest,
} from '../../src/server/state/record.ts';
import { type Outcome } from '../../src/server/state/idempotency.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../src/core/crypto/hash.ts';
import { type CommittedRecord } from '../../src/server/consensus/engine.ts';
import { type ProposedRecord } from '../../src/server/runtime/write/proposer.ts';
import { type ApplierState } from '../../src/server/runtime/write/applier.ts';

interface Applied {
  readonly outcomes: readonly Outcome[];
  readonly snapshot: { readonly version: number };
}

const GROUP_RECORDS = 3;

export class MemoryState implements ApplierState {
  readonly isImporting = false;
  readonly divergence = undefined;
  position = 0;
  /** Digests, by their versions. */
  events: string[] = [];
  /** Records passed to `prepare`. */
  readonly prepared: Uint8Array[] = [];
  /** Records that took effect, by their ids. */
  #applied = new Map<string, Applied>();
  #keys = new Map<string, Outcome>();
  readonly #window: number;

  /** `window`: the number of applied records after which a proposal expires. */
  constructor(window: number) {
    this.#window = window;
  }

  makeRecord(record: LogRecord, nonce: Uint8Array): ProposedRecord {
    const since = this.#applied.size;
    const { payload, front } = encodeRecord(record, { since, nonce });
    return { payload, id: idOf(front), since };
  }

  applyAll(records: readonly CommittedRecord[]): Promise<number> {
    const group = records.slice(0, GROUP_RECORDS);
    for (const record of group) this.#apply(record);
    return Promise.resolve(group.length);
  }

  find(id: string): Applied | undefined {
    return this.#applied.get(id);
  }

  isLate(since: number): boolean {
    return this.#applied.size - since >= this.#window;
  }

  skipTo(index: number): void {
    this.position = Math.max(this.position, index);
  }

  get count(): number {
    return this.#applied.size;
  }

  prepare(payload: Uint8Array): void {
    this.prepared.push(payload);
  }

  flush(): Promise<void> {
    return Promise.resolve();
  }

  /** Imports another node's state. */
  importFrom(other: MemoryState): void {
    this.position = other.position;
    this.events = [...other.events];
    this.#applied = new Map(other.#applied);
    this.#keys = new Map(other.#keys);
  }

  #apply({ index, payload }: CommittedRecord): void {
    this.position = index;
    const { since, requests, front } = decodeRecord(payload);
    const id = idOf(front);
    if (this.#applied.has(id) || this.isLate(since)) return;
    const outcomes = requests.map((request) => this.#log(request));
    this.#applied.set(id, { outcomes, snapshot: { version: this.events.length - 1 } });
  }

  #log({ key, eventDigests }: AppendRequest): Outcome {
    const name = key && encodeHex(key);
    const before = name === undefined ? undefined : this.#keys.get(name);
    if (before) return { ...before, kind: 'repeated' };
    const digests = digestsOf(eventDigests);
    const outcome: Outcome = { versionFirst: this.events.length, count: digests.length, kind: 'logged' };
    if (name !== undefined) this.#keys.set(name, outcome);
    this.events.push(...digests);
    return outcome;
  }
}

function idOf(front: Uint8Array): string {
  return createHash('sha256').update(front).digest('hex');
}

export function digestsOf(eventDigests: Uint8Array): string[] {
  const digests: string[] = [];
  for (let at = 0; at < eventDigests.length; at += DIGEST_BYTES)
    digests.push(encodeHex(eventDigests.subarray(at, at + DIGEST_BYTES)));
  return digests;
}
