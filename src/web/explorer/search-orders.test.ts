// Every order of responses, errors and moves, up to a small depth, against an honest log.
import { QedError } from '../../core/base/errors.ts';
import { EMPTY_TALLY } from '../../core/search/notes/note.ts';
import { type SearchOptions } from '../../client/search/api.ts';
import { countTimes } from './histogram/buckets.ts';
import { parseView } from './query.ts';
import { addPage, hasOlder, LIMITS, NO_COUNTS, type Page } from './results.ts';
import { initialState, resultsOf, type Request, type SearchState } from './search-state.ts';
import { step, type Input } from './search-step.ts';
import { summarize } from './summary.ts';

const DEPTH = 6;
const NEWEST = 23;
/** The window holds two pages, and each byte is one event that was read. */
const SMALL = { ...LIMITS, first: 2, page: 2, rows: 4, step: 6, eventBytes: 1, wholeBytes: 0 };
const VERIFIED = { status: 'verified', checks: [], notChecked: [] };

/** Two of three versions match, apart from a stretch in which a page runs out of bytes. */
const isMatch = (version: number): boolean => version % 3 !== 0 && (version < 6 || version > 11);

function matchesIn(from: number, to: number): number[] {
  return Array.from({ length: to - from + 1 }, (_, i) => to - i).filter(isMatch);
}

/** Reads versions in the order of the request, until its limit or its budget. */
function scan({ from = 0, to = Infinity, order, limit, budget = Infinity }: SearchOptions, newest: number) {
  const last = Math.min(to, newest);
  const total = last - from + 1;
  const found: number[] = [];
  let read = 0;
  for (; read < Math.min(total, budget) && found.length !== limit; read++) {
    const version = order === 'asc' ? from + read : last - read;
    if (isMatch(version)) found.push(version);
  }
  const searched = order === 'asc' ? { from, to: from + read - 1 } : { from: last - read + 1, to: last };
  const rest = order === 'asc' ? { from: from + read, to: last } : { from, to: last - read };
  const events = found.map((version) => ({ version, payloadStatus: 'present', labels: [] }));
  const next = read < total ? rest : undefined;
  return { events, status: { searched, next, read, total, matches: found.length, rules: [], hints: [] } };
}

function provenPage(options: SearchOptions, newest: number): Page {
  const { events, status } = scan(options, newest);
  return {
    events: options.limit === undefined ? [] : events,
    status: { ...NO_COUNTS, ...status, tally: EMPTY_TALLY, verdict: VERIFIED },
    times: countTimes([]),
    bytes: status.read,
  } as never;
}

function responseTo({ id, job, input, head }: Request): Input {
  const respond = (value: object): Input => ({
    type: 'response',
    id,
    value: value as never,
    isAborted: false,
  });
  if (job === 'readPage') return respond(provenPage(input.options, head.version));
  const { events, status } = scan(input, head.version);
  const quick = {
    ...status,
    snapshotVersion: head.version,
    isSameLanguage: true,
    unsearched: { erased: 0, expired: 0, notStored: 0, withheld: 0 },
    notes: [],
    verdict: { ...VERIFIED, status: 'partial' },
  };
  return respond({ events, count: events.length, isLast: !status.next, status: quick, bytes: 0 });
}

/** A search, and the jobs that have not ended. An aborted job can still respond. */
interface World {
  readonly state: SearchState;
  readonly jobs: readonly Request[];
  readonly path: string;
}

function after(world: World, name: string, input: Input): World {
  const { state, actions } = step(world.state, input, 0);
  const started = actions.flatMap((action) => (action.type === 'start' ? [action.request] : []));
  const running = world.jobs.filter(({ id }) => !('id' in input && input.id === id));
  return { state, jobs: [...running, ...started], path: `${world.path}, ${name}` };
}

function inputsOf({ state, jobs }: World): [string, Input][] {
  const error = new QedError('unreachable', 'refused');
  const inputs: [string, Input][] = [
    ['older', { type: 'move', move: 'older' }],
    ['newer', { type: 'move', move: 'newer' }],
    ['retry', { type: 'retry' }],
  ];
  if (state.budget !== Infinity) inputs.push(['resume', { type: 'resume' }]);
  if (!state.isLive)
    inputs.push(['live', { type: 'follow', head: { version: NEWEST + 3, time: 0 }, isLive: true }]);
  for (const job of jobs) {
    const name = `${job.type} ${job.id}`;
    inputs.push([`response to ${name}`, responseTo(job)]);
    inputs.push([`error of ${name}`, { type: 'error', id: job.id, error, isAborted: false }]);
  }
  return inputs;
}

/** Returns what is wrong with the rows on the screen, if anything. */
function faultOf(state: SearchState): string | undefined {
  if (state.error && state.error.code !== 'unreachable') return state.error.message;
  const results = resultsOf(state);
  if (!results) return undefined;
  const { rows, skipped, from, to, listing } = results;
  const all = matchesIn(from, to);
  const shown = rows.map(({ version }) => version);
  if (shown.join() !== all.slice(skipped, skipped + rows.length).join())
    return `the rows after ${skipped} others are ${shown.join()}`;
  if (!hasOlder(results) && skipped + rows.length < all.length) return 'older rows cannot be loaded';
  const { status } = summarize(state.query, results, state.error, true, 0);
  return status === 'verified' && listing === 'quick' ? "the node's rows are verified" : undefined;
}

/** Returns the number of orders. */
function explore(world: World, depth: number): number {
  const fault = faultOf(world.state);
  if (fault) throw new Error(`${fault}, after: ${world.path}`);
  if (depth === 0) return 1;
  let orders = 0;
  for (const [name, input] of inputsOf(world)) {
    const next = after(world, name, input);
    if (next.state !== world.state) orders += explore(next, depth - 1);
  }
  return orders;
}

function settle(world: World): World {
  const [job] = world.jobs;
  return job ? settle(after(world, `response to ${job.type}`, responseTo(job))) : world;
}

describe.each([
  ['an exact value', 'q=a=b', { unaskedBytes: 4 }],
  ['a word', 'q=word', { unaskedBytes: 4 }],
  ['a word that is checked unasked', 'q=word', { unaskedBytes: 1, checkBytes: 40 }],
  ['a word that is never proven unasked', 'q=word', { unaskedBytes: 0.5 }],
])('a search for %s', (_, view, limits) => {
  it.each([0, 1, 2, 3, 4])('lists one run of matches in every order, after %i pages', (pages) => {
    const state = initialState(parseView(new URLSearchParams(view)).query, { ...SMALL, ...limits });
    const head = { version: NEWEST, time: 0 };
    let world = after({ state, jobs: [], path: 'start' }, 'head', { type: 'follow', head, isLive: false });
    for (let page = 0; page < pages; page++)
      world = after(settle(world), 'older', { type: 'move', move: 'older' });
    expect(explore(world, DEPTH)).toBeGreaterThan(500);
  });
});

it.each([
  ['older', { to: 16 }],
  ['older', { to: 19 }],
  ['scan', { to: 16 }],
  ['newer', { from: 25, order: 'asc' }],
  ['live', { from: 25, order: 'asc' }],
] as const)('refuses to join an "%s" page of %j that does not adjoin the rows', (kind, bounds) => {
  const results = addPage(undefined, provenPage({ limit: 4 }, NEWEST), 'scan', 0);
  const page = provenPage({ ...bounds, limit: 2 }, 30);
  expect(() => addPage(results, page, kind, 0)).toThrow('does not adjoin');
});
