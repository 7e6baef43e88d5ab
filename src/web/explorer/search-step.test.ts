// The transitions of a search, one input at a time, without a node.
import { QedError, type ErrorCode } from '../../core/base/errors.ts';
import { EMPTY_TALLY } from '../../core/search/notes/note.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { countTimes } from './histogram/buckets.ts';
import { parseView } from './query.ts';
import { LIMITS, NO_COUNTS } from './results.ts';
import { initialState, resultsOf, scanOf, type Request, type SearchState } from './search-state.ts';
import { step, type Input } from './search-step.ts';
import { summarize } from './summary.ts';

const { query } = parseView(new URLSearchParams('q=denied'));
const VERIFIED = { status: 'verified', checks: [], notChecked: [] } as ClientVerdict;
const GAP = { ...VERIFIED, status: 'incomplete' } as ClientVerdict;
const UNSEARCHED = { erased: 0, expired: 0, notStored: 0, withheld: 0 };

const rowsOf = (versions: readonly number[]) =>
  versions.map((version) => ({ version, searchTime: version, payloadStatus: 'present', labels: [] }));

/** A page of the node's, over the versions `from` to `to` of a log that ends at version 9. */
function quickPage(versions: readonly number[], from = 0, to = 9) {
  const status = {
    searched: { from, to },
    snapshotVersion: 9,
    isSameLanguage: true,
    unsearched: UNSEARCHED,
    rules: [],
    hints: [],
    notes: [],
    verdict: { ...VERIFIED, status: 'partial' },
  };
  return { events: rowsOf(versions), isLast: from === 0, status, bytes: 0 };
}

const stats = (count: number) => ({ count, status: quickPage([]).status });

/** A page of the complete search. */
function page(versions: readonly number[], from = 0, to = 9, changes = {}) {
  const status = {
    ...NO_COUNTS,
    searched: { from, to },
    matches: versions.length,
    read: to - from + 1,
    total: 10,
    tally: EMPTY_TALLY,
    rules: [],
    hints: [],
    isScopeEmpty: false,
    verdict: VERIFIED,
    ...changes,
  };
  return { events: rowsOf(versions), times: countTimes([]), status, bytes: status.read };
}

/** Holds a search's state. Each function returns the actions of its input, as text. */
function search(limits = LIMITS) {
  let state: SearchState = initialState(query, limits);
  function send(input: Input): string[] {
    const before = Object.freeze(state);
    const next = step(before, input, 0);
    state = next.state;
    const typeOf = (id: number) => [before.searching, before.loading].find((one) => one?.id === id)?.type;
    return next.actions.map((one) => (one.type === 'start' ? one.request.type : `abort ${typeOf(one.id)}`));
  }
  return {
    state: () => state,
    status: () => summarize(query, resultsOf(state), state.error, true, 0).status,
    send,
    follow: (version = 9, isLive = false) => send({ type: 'follow', head: { version, time: 0 }, isLive }),
    respond: (value: object, { id }: Request = state.searching!, isAborted = false) =>
      send({ type: 'response', id, value: value as never, isAborted }),
    reject: (code: ErrorCode, { id }: Request = state.searching!, isAborted = false) =>
      send({ type: 'error', id, error: new QedError(code, 'refused'), isAborted }),
  };
}

/** A search that shows the node's `first` page, and has started its complete search. */
function comparing(first = quickPage([7, 3])) {
  const run = search();
  run.follow();
  run.respond(first);
  run.respond(stats(2));
  return run;
}

/** A search without a quick result, which has requested its first step. */
function scanning(limits = LIMITS) {
  const run = search(limits);
  run.follow();
  run.reject('search-unsupported');
  return run;
}

describe('phases', () => {
  it('asks for rows, totals and proofs in turn, and is verified only at the end', () => {
    const { state, status, send, follow, respond } = search();
    const seen = (actions: string[]) => [state().phase.name, status(), ...actions].join(' ');
    expect([
      seen(send({ type: 'follow', head: undefined, isLive: false })),
      seen(follow()),
      seen(follow()),
      seen(respond(quickPage([7, 3]))),
      seen(respond(stats(2))),
      seen(respond(page([7], 5, 9, { next: { to: 4 } }))),
      seen(respond(page([3], 0, 4))),
    ]).toEqual([
      'rows pending',
      'rows pending rows',
      'rows pending',
      'stats partial stats',
      'compare partial step',
      'compare partial step',
      'done verified',
    ]);
  });

  it.each([
    [5, ['step'], 'running'],
    [6, [], 'paused'],
  ])('plans a large log, and starts a search of %i events only if it is short', (total, actions, scan) => {
    const { state, follow, respond } = search({ ...LIMITS, unaskedBytes: 5, eventBytes: 3 });
    follow();
    respond(quickPage([7, 3]));
    expect(respond(stats(2))).toEqual(['plan']);
    expect(respond(page([], 0, 9, { total }))).toEqual(actions);
    expect(scanOf(state())).toMatchObject({ state: scan, kind: 'complete', total });
  });

  it('pauses a scan without a quick result at its budget, and continues on request', () => {
    const { status, send, respond } = scanning({ ...LIMITS, unaskedBytes: 5, eventBytes: 3 });
    expect([respond(page([7], 5, 9, { next: { to: 4 } })), status()]).toEqual([[], 'partial']);
    expect(send({ type: 'resume' })).toEqual(['step']);
    expect([respond(page([3], 0, 4)), status()]).toEqual([[], 'verified']);
  });

  it('searches an unused scope afresh when the log grows', () => {
    const { status, follow, respond } = scanning();
    respond(page([], 0, 9, { isScopeEmpty: true, verdict: { ...VERIFIED, status: 'partial' } }));
    expect([status(), follow(9, true), follow(10, true)]).toEqual(['partial', [], ['step']]);
    expect([respond(page([10], 0, 10)), status()]).toEqual([[], 'verified']);
  });
});

describe('a row that the node has left out', () => {
  it('fails the search if a second read confirms it', () => {
    const { status, respond } = comparing(quickPage([7]));
    expect([respond(page([7, 3])), status()]).toEqual([['recheck'], 'partial']);
    expect([respond(page([3], 3, 3)), status()]).toEqual([[], 'failed']);
  });

  it.each([
    [VERIFIED, 'verified'],
    [GAP, 'incomplete'],
  ])('is accepted if it has gone since, with the verdict of that read', (verdict, expected) => {
    const { status, respond } = comparing(quickPage([7]));
    respond(page([7, 3]));
    respond(page([], 3, 3, { verdict }));
    expect(status()).toBe(expected);
  });

  it('keeps the search unverified until the second read succeeds', () => {
    const { state, status, send, respond, reject } = comparing(quickPage([7]));
    respond(page([7, 3]));
    send({ type: 'pause' });
    respond(page([], 3, 3), state().searching, true);
    expect([status(), send({ type: 'resume' })]).toEqual(['partial', ['recheck']]);
    reject('unreachable');
    expect([send({ type: 'retry' }), status()]).toEqual([['recheck'], 'partial']);
  });
});

describe('pausing and cancelling', () => {
  it.each([
    [5, 5],
    [0, undefined],
  ])('keeps an aborted step that has read %i events only if it proves something', (read, kept) => {
    const { state, send, respond } = scanning();
    expect(send({ type: 'pause' })).toEqual(['abort step']);
    expect(respond(page([], 5, 9, { read, next: { to: 4 } }), state().searching, true)).toEqual([]);
    expect([resultsOf(state())?.read, scanOf(state()).state]).toEqual([kept, 'paused']);
  });

  it('repeats an aborted request after it has ended, without an error', () => {
    const { state, send, follow, reject } = search();
    follow();
    expect([send({ type: 'pause' }), send({ type: 'resume' })]).toEqual([['abort rows'], []]);
    expect(reject('bug', state().searching, true)).toEqual(['rows']);
    expect(state().budget).toBe(LIMITS.unaskedBytes);
  });

  it('aborts both requests when it is cancelled, and starts no other', () => {
    const { state, send, follow, respond } = comparing();
    follow(10, true);
    const { searching } = state();
    expect(send({ type: 'cancel' })).toEqual(['abort step', 'abort proven-rows']);
    expect([respond(page([7, 3]), searching), state().phase.name]).toEqual([[], 'compare']);
  });
});

describe('an unasked check', () => {
  /** Half of the log is read, which has spent the first budget. */
  function halfRead(input?: Input) {
    const run = search({ ...LIMITS, unaskedBytes: 5, checkBytes: 20, eventBytes: 3 });
    run.follow();
    run.respond(quickPage([7, 3]));
    run.respond(stats(2));
    run.respond(page([], 0, 9));
    if (input) run.send(input);
    const half = page([7], 5, 9, { next: { to: 4 } });
    return { ...run, actions: run.respond(half, run.state().searching, input !== undefined) };
  }

  it('continues with the larger budget, and is verified only at its end', () => {
    const { state, status, respond, actions } = halfRead();
    expect([actions, status()]).toEqual([['step'], 'partial']);
    expect(state().searching?.input).toMatchObject({ bytesMax: 15 });
    expect([respond(page([3], 0, 4)), status()]).toEqual([[], 'verified']);
  });

  it('does not start after Stop', () => {
    expect(halfRead({ type: 'pause' }).actions).toEqual([]);
  });

  it('ends with the next search', () => {
    expect(halfRead().send({ type: 'cancel' })).toEqual(['abort step']);
  });
});

describe('errors and gaps', () => {
  it('starts nothing after a transient error until it is retried', () => {
    const { status, send, follow, reject } = comparing();
    expect([reject('unreachable'), follow(10, true), status()]).toEqual([[], [], 'incomplete']);
    expect(send({ type: 'retry' })).toEqual(['step', 'proven-rows']);
  });

  it('never leaves a failed verification', () => {
    const { state, status, send, follow, reject } = comparing();
    follow(10, true);
    reject('query-mismatch');
    reject('unreachable', state().loading);
    expect([send({ type: 'retry' }), status()]).toEqual([[], 'failed']);
  });

  it('fails for a request that is no longer wanted, but ignores its other errors', () => {
    const { state, status, follow, respond, reject } = comparing(quickPage([7, 3]));
    follow(10, true);
    const { loading } = state();
    respond(page([7, 3]));
    reject('unreachable', loading, true);
    expect(status()).toBe('verified');
    reject('query-mismatch', loading, true);
    expect(status()).toBe('failed');
  });

  it('keeps the gap of another read through every later success', () => {
    const { status, send, respond } = comparing();
    for (const verdict of [GAP, VERIFIED]) send({ type: 'verdict', verdict });
    respond(page([7, 3]));
    expect(status()).toBe('incomplete');
  });

  it('shows a gap of the complete search while the quick result is still on the screen', () => {
    const { state, status, respond } = comparing();
    respond(page([7], 5, 9, { next: { to: 4 }, verdict: GAP }));
    expect([state().phase.name, status()]).toEqual(['compare', 'incomplete']);
  });
});

describe('further rows', () => {
  it('loads one page at a time, and none beyond the ends', () => {
    const { state, send, respond } = comparing(quickPage([7], 7));
    const move = (to: 'older' | 'newer') => send({ type: 'move', move: to });
    expect([move('newer'), move('older'), move('older')]).toEqual([[], ['quick-rows'], []]);
    respond(quickPage([3], 0, 6), state().loading);
    // The table asks on every render, so an unchanged state must not cause another.
    expect(step(state(), { type: 'move', move: 'older' }, 0).state).toBe(state());
  });

  it('lets scrolling replace a live request, and repeats that afterwards', () => {
    const { state, send, follow, respond } = comparing(quickPage([7], 7));
    follow(10, true);
    expect(send({ type: 'move', move: 'older' })).toEqual(['abort proven-rows', 'quick-rows']);
    expect(respond(quickPage([3], 0, 6), state().loading)).toEqual(['proven-rows']);
  });

  it('never adds a late page of the node to the proven rows', () => {
    const { state, send, respond } = comparing(quickPage([7], 7));
    send({ type: 'move', move: 'older' });
    const { loading } = state();
    expect(respond(page([7, 3]))).toEqual(['abort quick-rows']);
    const done = state();
    respond(quickPage([5], 0, 6), loading);
    expect(state()).toBe(done);
  });

  it('reads live events again for the complete result', () => {
    const { state, follow, respond } = comparing();
    expect([follow(10), follow(10, true)]).toEqual([[], ['proven-rows']]);
    expect(respond(page([10], 10, 10), state().loading)).toEqual([]);
    expect(respond(page([7, 3]))).toEqual(['proven-rows']);
    expect(state().loading?.input).toMatchObject({ options: { from: 10 } });
  });
});

it('shows the progress of a long count, and only a lower bound once it is stopped', () => {
  const run = search();
  run.follow();
  run.respond(quickPage([7, 3], 3));
  run.send({ type: 'progress', id: run.state().searching!.id, progress: { read: 4, total: 10, matches: 0 } });
  expect(scanOf(run.state())).toMatchObject({ state: 'running', kind: 'quick', read: 4, total: 10 });
  expect(run.send({ type: 'pause' })).toEqual(['abort stats']);
  run.reject('bug', undefined, true);
  const { title } = summarize(query, resultsOf(run.state()), run.state().error, true, 0);
  expect(title).toBe('At least 2 events for denied');
  expect(run.send({ type: 'resume' })).toEqual(['stats']);
});
