// Invariants checked after every step, against the history of everything observed on any member.
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { type Added } from '../../src/server/runtime/write/proposer.ts';
import { encodeHex, equalBytes, readU64 } from '../../src/core/crypto/encoding.ts';
import { type RaftLog } from '../../src/server/consensus/raft/log.ts';
import { type Entry } from '../../src/server/consensus/raft/message.ts';
import { type Status } from '../../src/server/consensus/raft/node.ts';
import { type Ready } from '../../src/server/consensus/raft/ready.ts';
import { type StateMachine } from '../../src/server/state/state-machine.ts';
import { digestsOf } from '../fakes/memory-state.ts';
import { type AppendRequest } from '../../src/server/state/request.ts';

/** A client's add request and its response. */
export interface Call {
  readonly name: string;
  readonly request: AppendRequest;
  /** Lower bound on the log size when the call began, from completed operations. */
  readonly begun: number;
  /** Undefined if the client does not know the outcome. */
  response?: Added | 'refused';
}

interface Committed {
  readonly entry: Entry;
  /** The entry was committed in this term or earlier. */
  by: number;
  /** How many records have taken effect up to this entry. */
  readonly count: number;
}

/** A node repeats a record at most 20 times in 10 s, and the network may duplicate some of them. */
const COPIES_MAX = 30;
const RECORD = 5;

export class Invariants {
  readonly #fail: (why: string) => void;
  readonly #recordWindow: number;
  readonly #leaders = new Map<number, number>();
  /** The commit index of each term's leader. */
  readonly #leaderCommits = new Map<number, number>();
  readonly #entries = new Map<string, { readonly data: Uint8Array; readonly previous: number }>();
  readonly #committed = new Map<number, Committed>();
  /** How often each record occurs in the log. */
  readonly #copies = new Map<string, number>();
  readonly #digests = new Map<number, string>();
  readonly #calls: Call[] = [];
  /** The log is at least this long, as seen by a completed operation. */
  #seen = 0;
  /** Index of the last record that is known to be committed. */
  lastRecord = 0;

  constructor(fail: (why: string) => void, recordWindow: number) {
    this.#fail = fail;
    this.#recordWindow = recordWindow;
  }

  get electionCount(): number {
    return this.#leaders.size;
  }

  get calls(): readonly Call[] {
    return this.#calls;
  }

  // --- the log

  /** Checks a core's output before the driver processes it. */
  decides({ id, hardState, softState }: Status, ready: Ready, log: RaftLog): void {
    const [first] = ready.entries;
    if (first) this.#appends(id, ready.entries, log.term(first.index - 1) ?? 0);
    for (const entry of ready.committedEntries) this.#commits(id, entry, hardState.term);
    if (softState.role !== 'leader') return;
    this.#leads(id, hardState.term, log);
    this.#advances(id, hardState.term, log);
  }

  /**
   * A leader commits up to an entry of its own term. A violation loses an entry only after two more
   * elections in a particular order, which few seeds have.
   */
  #advances(id: number, term: number, log: RaftLog): void {
    const { committed } = log;
    if (committed > (this.#leaderCommits.get(term) ?? Infinity) && log.term(committed) !== term)
      this.#fail(`${id} commits up to ${log.term(committed)}/${committed} as the leader of term ${term}`);
    this.#leaderCommits.set(term, committed);
  }

  /**
   * Election safety: a term has at most one leader. Leader completeness: a leader has all entries
   * that were committed in earlier terms.
   */
  #leads(id: number, term: number, log: RaftLog): void {
    const other = this.#leaders.get(term);
    if (other === id) return;
    if (other !== undefined) this.#fail(`both ${other} and ${id} are leader in term ${term}`);
    this.#leaders.set(term, id);
    for (const [index, { entry, by }] of this.#committed) {
      // Entries that were dropped from the log were committed, so there is nothing to compare.
      if (by >= term || index < log.firstIndex() - 1 || log.term(index) === entry.term) continue;
      this.#fail(`${id} leads term ${term} without entry ${entry.term}/${index}, committed by term ${by}`);
    }
  }

  /**
   * Log matching: if two logs have an entry with the same index and term, the entries are equal,
   * and so are all entries before them.
   */
  #appends(id: number, entries: readonly Entry[], previous: number): void {
    let before = previous;
    for (const { term, index, data } of entries) {
      const key = `${term}/${index}`;
      const known = this.#entries.get(key);
      if (known === undefined) this.#entries.set(key, { data, previous: before });
      else if (known.previous !== before || !isSame(known.data, data))
        this.#fail(`entry ${key} of ${id} follows term ${before}, and another one term ${known.previous}`);
      if (term < before) this.#fail(`entry ${key} of ${id} follows one of term ${before}`);
      before = term;
    }
  }

  /** State machine safety: no two members ever commit different entries at the same index. */
  #commits(id: number, entry: Entry, term: number): void {
    const { index } = entry;
    const known = this.#committed.get(index);
    if (known === undefined) {
      const count = this.#committed.get(index - 1)?.count ?? 0;
      this.#committed.set(index, { entry, by: term, count: count + (this.#isNew(entry, count) ? 1 : 0) });
    } else if (known.entry.term !== entry.term || !isSame(known.entry.data, entry.data))
      this.#fail(`${id} commits ${entry.term}/${index}, where ${known.entry.term}/${index} was committed`);
    else known.by = Math.min(known.by, term);
  }

  /** The rule of applied-records.ts, except that this table never forgets a record. */
  #isNew({ type, data, index }: Entry, count: number): boolean {
    if (type !== 'EntryNormal' || data.length === 0) return false;
    this.lastRecord = index;
    if (data[0] !== RECORD) return false;
    const name = encodeHex(data);
    const copies = 1 + (this.#copies.get(name) ?? 0);
    this.#copies.set(name, copies);
    if (copies > COPIES_MAX) this.#fail(`a record appears in the log ${copies} times`);
    const since = readU64(data, 1)!;
    return copies === 1 && since <= count && count - since < this.#recordWindow;
  }

  // --- the state

  /** Checks that each record took effect once and that all members reached the same state. */
  reaches(id: number, { position, count, stateDigest }: StateMachine): void {
    if (position === 0) return;
    const expected = this.#committed.get(position)?.count;
    if (expected !== count)
      this.#fail(`on ${id}, ${count} records took effect up to ${position}, and not ${expected}`);
    const digest = encodeHex(stateDigest(count)!);
    const known = this.#digests.get(count) ?? digest;
    if (known !== digest) this.#fail(`the state of ${id} diverges after ${count} records`);
    this.#digests.set(count, digest);
  }

  // --- client responses

  /** Registers an add that begins now. */
  begins(name: string, request: AppendRequest): Call {
    const call: Call = { name, request, begun: this.#seen };
    this.#calls.push(call);
    return call;
  }

  /** Linearizability: an operation must see everything that completed before it began. */
  added({ name, begun }: Call, { kind, versionFirst, count, snapshotVersion }: Added): void {
    if (kind === 'conflict') this.#fail(`${name} reused an idempotency key for different events`);
    if (versionFirst < begun) this.#fail(`${name} got version ${versionFirst}, but began at ${begun}`);
    if (snapshotVersion < versionFirst + count - 1) this.#fail(`${name} got a snapshot without its events`);
    this.#seen = Math.max(this.#seen, versionFirst + count);
  }

  get seen(): number {
    return this.#seen;
  }

  read(size: number, begun: number): void {
    if (size < begun) this.#fail(`a read saw ${size} events, but began at ${begun}: a stale read`);
    this.#seen = Math.max(this.#seen, size);
  }

  /**
   * Final check. Acknowledged events appear only at their reported version, with the payload if one
   * was sent. Rejected events are absent. Events with an unknown outcome appear at most once.
   */
  async holds(
    id: number,
    events: readonly string[],
    { payloads }: Pick<StateMachine, 'payloads'>,
  ): Promise<void> {
    const stored = await payloads.read(versionsFrom(0, events.length));
    const places = new Map<string, number[]>();
    for (const [version, event] of events.entries())
      places.set(event, [...(places.get(event) ?? []), version]);
    for (const { name, request, response } of this.#calls) {
      const digests = digestsOf(request.eventDigests);
      const isAdded = typeof response === 'object';
      const versions = isAdded ? versionsFrom(response.versionFirst, digests.length) : undefined;
      for (const [at, digest] of digests.entries()) {
        const found = places.get(digest) ?? [];
        const version = versions?.[at];
        const isTrue =
          version !== undefined
            ? found.length === 1 && found[0] === version
            : found.length <= (response === 'refused' ? 0 : 1);
        const reported = version !== undefined ? `at ${version}` : isAdded ? '' : (response ?? 'unknown');
        if (!isTrue) this.#fail(`${id} has an event of ${name} at [${found.join()}], and it was ${reported}`);
        const event = request.events?.[at];
        if (!event || version === undefined) continue;
        const there = stored[version]?.payload;
        if (!there || !equalBytes(there, event))
          this.#fail(`${id} has no payload for event ${version} of ${name}`);
      }
    }
  }
}

const isSame = (a: Uint8Array, b: Uint8Array): boolean => a === b || equalBytes(a, b);
