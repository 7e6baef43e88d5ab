// Mutation tests for the simulator: injects bugs seen in real systems, one at a time. Each must be
// detected. `npm run chaos sim-mutants -- [--seeds 2000] [--trace]` prints a seed that shows each
// bug, and the violated invariant.
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { AppliedRecords, RECORD_ROW_BYTES } from '../../src/server/state/applied-records.ts';
import { Balloon } from '../../src/server/state/balloon.ts';
import { IdempotencyIndex } from '../../src/server/state/idempotency-index.ts';
import { encodeHex, readU64, writeU64 } from '../../src/core/crypto/encoding.ts';
import { RaftStorage } from '../../src/server/consensus/embedded/raft-storage.ts';
import { type Engine } from '../../src/server/consensus/engine.ts';
import { decodeHead, encodeHead } from '../../src/server/runtime/catch-up/catch-up-protocol.ts';
import { isTransfer } from '../../src/server/consensus/raft/campaign.ts';
import { RaftLog } from '../../src/server/consensus/raft/log.ts';
import { noBytes, NONE, message, type Message } from '../../src/server/consensus/raft/message.ts';
import { RaftNode } from '../../src/server/consensus/raft/node.ts';
import { type StateMachine } from '../../src/server/state/state-machine.ts';
import { PeerDirectory } from '../../src/server/consensus/peers/peer-directory.ts';
import { changeMembers } from './membership.ts';
import { type Member } from './member.ts';
import { replaceMethod } from '../fakes/replace-method.ts';
import { type MutationHooks } from './mutation-hooks.ts';
import { describeFailure, simulate, type Outcome, type Scenario } from './simulate.ts';

export interface Mutant {
  readonly name: string;
  /** Called for each run, because some bugs keep state. */
  readonly make: () => MutationHooks;
  /**
   * A seed that shows the bug. If a change to the code makes it stale, the test searches for
   * another, which only takes time.
   */
  readonly seed: number;
  readonly scenario?: Scenario | undefined;
}

const bug = (name: string, make: () => MutationHooks, seed = 1, scenario?: Scenario): Mutant => ({
  name,
  make,
  seed,
  scenario,
});

export const mutants: readonly Mutant[] = [
  // Peer admission
  bug(
    'admits only the members that it or its peers know',
    () => ({ patch: () => replaceMethod(PeerDirectory.prototype, 'addCertified', () => 'refused' as const) }),
    2,
    changeMembers,
  ),
  bug(
    'counts handshakes against its own membership',
    () => ({ patch: () => replaceMethod(PeerDirectory.prototype, 'addReport', () => undefined) }),
    2,
    changeMembers,
  ),
  // Votes
  bug('gives a second vote in a term', voteTwice, 7),
  bug(
    'votes for a log that is behind its own',
    () => ({
      patch: () => replaceMethod(RaftLog.prototype, 'isUpToDate', () => true),
    }),
    7,
  ),
  bug('forgets its vote when it restarts', () => ({ patch: forgetVote }), 138),
  bug(
    'does not step down for a higher term',
    () => ({
      receive: (member, m) => (member.leads ? { ...m, term: Math.min(m.term, termOf(member)) } : m),
    }),
    41,
  ),
  // Replication
  bug('acknowledges before fsync completes', () => ({ syncsLate: true }), 4),
  bug('commits an entry of an older term by counting', () => ({ patch: commitAnyTerm })),
  bug('appends without checking the preceding entry', () => ({ patch: appendUnchecked }), 46),
  bug('truncates its log after every append', () => ({ patch: appendAndCut }), 87),
  bug('sends a commit index beyond the match index', () => ({
    send: (member, m) =>
      m.type === 'MsgHeartbeat' ? { ...m, commit: member.status?.hardState.commit ?? 0 } : m,
  })),
  bug('needs one acknowledgement less than a majority', () => ({ send: acknowledgeForOneOther })),
  bug('ignores the term of an acknowledgement', ignoreAckTerm, 12),
  bug('applies before it is committed', () => ({ patch: commitAtOnce }), 17),
  // Membership
  bug('skips joint consensus', () => ({ patch: skipJoint }), 420),
  // Reads
  bug('serves linearizable reads from local state', () => ({
    engine: (_, engine) => ({ ...engine, readIndex: () => Promise.resolve(0) }),
  })),
  bug('serves reads without quorum confirmation', () => ({ send: confirmForOthers }), 40),
  bug(
    'trusts a lease although clocks run at different speeds',
    () => ({
      engine: (member, engine) => ({
        ...engine,
        readIndex: (signal) =>
          member.leads ? Promise.resolve(engine.status().committed) : engine.readIndex(signal),
      }),
    }),
    17,
  ),
  // State
  bug(
    'appends a retried request twice',
    () => ({
      patch: () => replaceMethod(IdempotencyIndex.prototype, 'find', () => undefined),
    }),
    7,
  ),
  bug('skips compacted records without fetching their state', () => ({ engine: skipMissing }), 12),
  bug('computes a nondeterministic state digest', () => ({ patch: digestOfItsOwn })),
  bug('timestamps entries with its local clock', () => ({ patch: timeOfItsOwn })),
  bug('exposes speculative state before commit', () => ({ state: showAhead }), 2),
  bug('keeps speculative state after a different record commits', () => ({ state: keepAhead }), 2),
  // Records that take effect once
  bug('applies a repeated record twice', () => ({ patch: applyTwice }), 3),
  bug('applies an expired duplicate', () => ({ patch: applyLate }), 48),
  bug('evicts record ids before their duplicates expire', () => ({ patch: forgetEarly }), 25),
  bug('loses the table of records when it restarts', () => ({ patch: loadOtherIds }), 12),
  bug('loses the table of records when it catches up', () => ({ fetched: sendOtherIds }), 12),
  bug('omits the row of a record that contains only duplicates', () => ({ patch: skipQuietRows }), 7),
  // Adds
  bug('re-encodes a record on each retry', () => ({ engine: renewSince }), 2),
  bug(
    'reports a timeout as a definite failure',
    () => ({
      mapErrorCode: (code) => (code === 'outcome-unknown' ? 'busy' : code),
    }),
    27,
  ),
  bug('repeats a record so fast that a stalled engine never recovers', () => ({ engine: repeatFast })),
];

const termOf = ({ status }: Member): number => status?.hardState.term ?? 0;

// --- messages

/** Treats a second candidate in a term as the one that received the first vote. */
function voteTwice(): MutationHooks {
  const candidates = new Map<string, number>();
  return {
    receive(member, m) {
      const vote = member.status?.hardState.vote ?? NONE;
      if (m.type !== 'MsgVote' || vote === NONE || vote === m.from || m.term !== termOf(member)) return m;
      candidates.set(`${member.id} ${vote} ${m.term}`, m.from);
      return { ...m, from: vote };
    },
    send(member, m) {
      const { env, members } = member.cluster;
      const to = candidates.get(`${member.id} ${m.to} ${m.term}`);
      if (m.type === 'MsgVoteResp' && to !== undefined)
        env.later(1, () => members.get(to)?.receive({ ...m, to }));
      return m;
    },
  };
}

/**
 * The bug shows when one follower's term is ahead, which pre-vote makes rare. So the network loses
 * the vote requests of leadership transfers, which a correct cluster tolerates.
 */
function ignoreAckTerm(): MutationHooks {
  return {
    send: (_, m) => (m.type === 'MsgVote' && isTransfer(m) ? { ...m, to: NONE } : m),
    receive: (member, m) => (m.type === 'MsgAppResp' && m.term > 0 ? { ...m, term: termOf(member) } : m),
  };
}

/** The leader assumes that one follower has stored the entries that are only now sent to it. */
function acknowledgeForOneOther(member: Member, m: Message): Message {
  const [first] = member.membership.voters.filter((id) => id !== member.id);
  const last = m.entries.at(-1);
  if (m.type === 'MsgApp' && m.to === first && last !== undefined)
    forgeResponse(member, m, { type: 'MsgAppResp', index: last.index });
  return m;
}

/** The leader assumes that all members have confirmed its leadership at once. */
function confirmForOthers(member: Member, m: Message): Message {
  if (m.type === 'MsgHeartbeat' && m.context.length > 0)
    forgeResponse(member, m, { type: 'MsgHeartbeatResp', context: m.context });
  return m;
}

function forgeResponse(
  member: Member,
  { from, to, term }: Message,
  what: Parameters<typeof message>[0],
): void {
  member.cluster.env.later(0, () => member.receive(message({ ...what, term, from: to, to: from })));
}

// --- inside of the Raft core

const forgetVote = (): (() => void) =>
  replaceMethod(RaftStorage.prototype, 'initialState', (read) => {
    const { hardState, membership } = read();
    return { hardState: { ...hardState, vote: NONE }, membership };
  });

/** The bug shows only when entries travel one at a time, as large ones do. */
function commitAnyTerm(): () => void {
  const undo = [
    replaceMethod(RaftLog.prototype, 'entriesFrom', (read, from) => read(from, 0)),
    replaceMethod(RaftLog.prototype, 'commitInTerm', function (_, index) {
      if (index <= this.committed || this.term(index) === undefined) return false;
      this.commitTo(index);
      return true;
    }),
  ];
  return () => undo.forEach((one) => one());
}

const appendUnchecked = (): (() => void) =>
  replaceMethod(RaftLog.prototype, 'appendAfter', function (_, previous, entries, commit) {
    if (previous.index > this.lastIndex()) return undefined;
    const fresh = entries.findIndex((entry) => !this.matches(entry));
    if (fresh >= 0) this.unstable.append(entries.slice(fresh));
    const last = previous.index + entries.length;
    this.commitTo(Math.min(commit, last));
    return last;
  });

const appendAndCut = (): (() => void) =>
  replaceMethod(RaftLog.prototype, 'appendAfter', function (_, previous, entries, commit) {
    if (!this.matches(previous)) return undefined;
    if (entries.length > 0) this.unstable.append(entries);
    const last = previous.index + entries.length;
    this.commitTo(Math.min(commit, last));
    return last;
  });

const commitAtOnce = (): (() => void) =>
  replaceMethod(RaftLog.prototype, 'appendAfter', (append, previous, entries) =>
    append(previous, entries, Infinity),
  );

const skipJoint = (): (() => void) =>
  replaceMethod(RaftNode.prototype, 'applyConfChange', (apply, change, index) => {
    if (change.changes.length < 2) return apply(change, index);
    // The core ignores a change at an index that it has seen, so each gets a fraction of its own.
    const memberships = change.changes.map((one, at) =>
      apply({ transition: 'auto', changes: [one], context: noBytes }, index + at / 100),
    );
    return memberships.at(-1)!;
  });

// --- the engine

/** Skips the records that the engine no longer has, instead of fetching their entries. */
function skipMissing(_: Member, engine: Engine): Engine {
  return {
    ...engine,
    async committed(from) {
      const next = await engine.committed(from);
      return 'missing' in next ? { records: [], upTo: next.missing } : next;
    },
  };
}

function renewSince(member: Member, engine: Engine): Engine {
  const submitted = new WeakSet<Uint8Array>();
  return {
    ...engine,
    submit(record) {
      const copy = record.slice();
      if (submitted.has(record)) writeU64(copy, 1, member.state?.count ?? 0);
      submitted.add(record);
      return engine.submit(copy);
    },
  };
}

/** Submits a record again every 10 ms until there is another one. */
function repeatFast({ cluster }: Member, engine: Engine): Engine {
  let last: Uint8Array | undefined;
  const repeat = (record: Uint8Array): void => {
    if (record !== last) return;
    engine.submit(record);
    cluster.env.later(10, () => repeat(record));
  };
  return {
    ...engine,
    submit(record) {
      const isTaken = engine.submit(record);
      last = record;
      if (isTaken) cluster.env.later(10, () => repeat(record));
      return isTaken;
    },
  };
}

// --- the state

/** Gives each object a number, in the order in which they are first seen. */
function numbering(): (one: object) => number {
  const numbers = new WeakMap<object, number>();
  let next = 0;
  return (one) => {
    if (!numbers.has(one)) numbers.set(one, (next += 1));
    return numbers.get(one)!;
  };
}

function digestOfItsOwn(): () => void {
  const numberOf = numbering();
  return replaceMethod(AppliedRecords.prototype, 'plan', function (plan, ...record) {
    const row = plan(...record);
    row[RECORD_ROW_BYTES - 1]! ^= numberOf(this);
    return row;
  });
}

function timeOfItsOwn(): () => void {
  const numberOf = numbering();
  return replaceMethod(Balloon.prototype, 'plan', function (plan, batch) {
    return plan({ ...batch, time: batch.time + numberOf(this) });
  });
}

/** Overrides `prepare` or `applyAll`. */
function changed(state: StateMachine, change: Partial<StateMachine>): StateMachine {
  return Object.create(state, Object.getOwnPropertyDescriptors(change)) as StateMachine;
}

const showAhead = (state: StateMachine): StateMachine =>
  changed(state, {
    prepare(payload) {
      void state.applyAll([{ index: state.position + 1, payload }]);
      return undefined;
    },
  });

function keepAhead(state: StateMachine): StateMachine {
  let ahead: Uint8Array | undefined;
  return changed(state, {
    prepare: (payload) => state.prepare((ahead = payload)),
    applyAll([first, ...others]) {
      const next = { ...first!, payload: ahead ?? first!.payload };
      ahead = undefined;
      return state.applyAll([next, ...others]);
    },
  });
}

const applyTwice = (): (() => void) =>
  replaceMethod(AppliedRecords.prototype, 'isNew', function (_, _id, since) {
    return since <= this.count && !this.isLate(since);
  });

const applyLate = (): (() => void) =>
  replaceMethod(AppliedRecords.prototype, 'isNew', function (_, id, since) {
    return since <= this.count && this.find(id) === undefined;
  });

/** Forgets an id after four more records. */
function forgetEarly(): () => void {
  const ids = new WeakMap<AppliedRecords, string[]>();
  const undo = [
    replaceMethod(AppliedRecords.prototype, 'isNew', function (_, id, since) {
      return since <= this.count && !this.isLate(since) && !ids.get(this)?.slice(-4).includes(id);
    }),
    replaceMethod(AppliedRecords.prototype, 'add', function (add, row) {
      add(row);
      ids.set(this, [...(ids.get(this) ?? []), encodeHex(row.subarray(0, ID_BYTES))]);
    }),
  ];
  return () => undo.forEach((one) => one());
}

const ID_BYTES = 16;

const loadOtherIds = (): (() => void) =>
  replaceMethod(AppliedRecords.prototype, 'load', (load, key, row) => load(key, withOtherIds(row)));

function sendOtherIds(path: string, bytes: Uint8Array): Uint8Array {
  const head = path.startsWith('head/') ? decodeHead(bytes) : undefined;
  return head ? encodeHead({ ...head, records: withOtherIds(head.records) }) : bytes;
}

function withOtherIds(rows: Uint8Array): Uint8Array {
  return rows.map((byte, at) => (at % RECORD_ROW_BYTES < ID_BYTES ? 255 - byte : byte));
}

const skipQuietRows = (): (() => void) =>
  replaceMethod(AppliedRecords.prototype, 'add', (add, row) => {
    if (readU64(row, ID_BYTES + 8) !== 0) add(row);
  });

// --- detection

/** Returns a failed run, from the mutant's own seed or else one of the first `most`. */
export async function find(mutant: Mutant, most: number): Promise<Outcome | undefined> {
  for (const seed of [mutant.seed, ...Array.from({ length: most }, (_, at) => at + 1)]) {
    const outcome = await simulate(seed, mutant.make(), false, mutant.scenario);
    if (outcome.failure !== undefined) return outcome;
  }
  return undefined;
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      seeds: { type: 'string', default: '2000' },
      trace: { type: 'boolean', default: false },
    },
  });
  for (const mutant of mutants) {
    const outcome = await find(mutant, Number(values.seeds));
    if (outcome === undefined) {
      process.exitCode = 1;
      console.log(`NOT FOUND in ${values.seeds} seeds: ${mutant.name}`);
      continue;
    }
    console.log(
      `seed ${String(outcome.seed).padEnd(8)}${mutant.name}\n             ${outcome.failure ?? ''}`,
    );
    if (values.trace) console.log(await describeFailure(outcome, mutant.make()));
  }
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) void main();
