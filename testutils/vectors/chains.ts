// Vectors for chain queries. Forged pages have valid signatures and inclusion proofs.
import { compact } from '../reference/compact.ts';
import { type ChainRequest } from '../../src/core/protocol/proofs/chain-query.ts';
import { START, type ReferenceEvent, type ReferenceLog } from '../reference/log.ts';
import { caseOf, NOW, sampleLog, tenantJson, VKEY, type Outcome } from './cases.ts';
import { type ChainJson } from '../fixtures/responses.ts';

const A = { label: 'a' };
const BROKEN = 'chain-broken';

function make(
  why: string,
  code: Outcome,
  request: ChainRequest,
  responses: ChainJson[],
  result?: { versions: number[]; count: number },
) {
  return {
    ...caseOf(why, code),
    query: { ...request, tenant: tenantJson(request.tenant), now: NOW },
    responses: responses.map(compact),
    result,
  };
}

/** The sample log with one more event, at version 12. */
function logWith(event: Partial<ReferenceEvent>, time = NOW): ReferenceLog {
  const log = sampleLog();
  log.append([{ payload: 'x', labels: ['a'], ...event }], { time });
  return log;
}

function signed(why: string, event: Partial<ReferenceEvent>, time = NOW) {
  return make(why, BROKEN, A, [logWith(event, time).chain(A)]);
}

/** These pages omit the head's predecessor, so only the link itself shows that it is false. */
function impossibleLinks() {
  const linked = (why: string, request: ChainRequest, position: number, previous: number) =>
    make(why, BROKEN, request, [logWith({ falseLink: { position, previous } }).chain(request)]);
  return [
    linked('a count inflated by a link to a later version', { ...A, limit: 0 }, 1000, 2000),
    linked('a link to itself', { ...A, limit: 0 }, 5, 12),
    linked('more predecessors than versions', { ...A, from: 13 }, 10, 8),
  ];
}

/** Version 12 is linked correctly, but the signed index hides it. */
function staleHeads() {
  const labels = ['a', 'new'];
  const honest = logWith({ labels });
  const stale = logWith({ labels, isUnindexed: true });
  const known = { ...A, from: 8, to: 11 };
  const absent = { label: 'new', to: 11 };
  return [
    make('the head as a neighbour', null, known, [honest.chain(known)], { versions: [8], count: 1 }),
    make('an event that follows the head', BROKEN, known, [stale.chain(known, { after: 12 })]),
    make('an event of a chain without a head', BROKEN, absent, [stale.chain(absent, { after: 12 })]),
  ];
}

export function makeChainVectors() {
  const log = sampleLog();
  const honest = (why: string, request: ChainRequest, versions: number[], count = versions.length) =>
    make(why, null, request, [log.chain(request)], { versions, count });
  const forged = (
    why: string,
    request: ChainRequest,
    change: Parameters<ReferenceLog['chain']>[1],
    code: Outcome = BROKEN,
  ) => make(why, code, request, [log.chain(request, change)]);
  const rewritten = (why: string, code: Outcome, request: ChainRequest, change: ChainRequest) =>
    make(why, code, request, [log.chain({ ...request, ...change })]);
  const whole = log.chain(A);
  const edited = (why: string, code: Outcome, change: Partial<ChainJson>) =>
    make(why, code, A, [{ ...whole, ...change }]);
  const middle = { ...A, from: 3, to: 6 };
  const paged = { ...A, limit: 2 };
  const both = { chains: [A, { label: 'b' }] };
  const ascending = { ...middle, limit: 2, order: 'asc' as const };
  const page = (position: number, request: ChainRequest = paged) =>
    log.chain({ at: 11, head: 8, position, ...request });
  const further = (why: string, change: Partial<ChainJson>) =>
    make(why, 'query-mismatch', paged, [log.chain(paged), { ...page(2), ...change }, page(0)]);
  const newer = log.event(4, 'headers');
  const older = log.event(3, 'headers');
  const nothing = { first: null, last: null, events: [] };
  const chains = [
    honest('a label', A, [8, 6, 4, 3, 1]),
    { ...honest('the readable encoding', A, [8, 6, 4, 3, 1]), responses: [whole] },
    honest('a derived label', { label: 'user:é' }, [4]),
    honest('an absent label', { label: 'none' }, []),
    honest('a label of a tenant', { ...A, tenant: 'acme' }, [9, 5]),
    honest('all events of a tenant', { tenant: 'acme', order: 'asc' }, [5, 9]),
    honest('the erasures of a tenant', { tenant: 'acme', kind: 1 }, [11]),
    honest('the tenant secret', { kind: 7 }, [0]),
    honest('only the count', { ...middle, limit: 0 }, [], 3),
    honest('no payloads', { ...middle, payloads: false }, [6, 4, 3]),
    honest('a time interval', { ...A, since: START + 3000, until: START + 4000 }, [4, 3]),
    honest('empty between two events', { ...A, from: 5, to: 5 }, []),
    honest('empty before the chain', { ...A, to: 0 }, []),
    honest('empty after the chain', { ...A, from: 9 }, []),
    honest('disjoint version and time bounds', { ...A, from: 6, until: START + 1000 }, []),
    honest('an AND on the shortest chain', { ...both, match: [['a'], ['b']] }, [8, 3], 3),
    honest('an AND on a chosen chain', { ...both, read: 0, match: [['b', 'user:é']] }, [8, 4, 3], 5),
    make('three pages', null, paged, [log.chain(paged), page(2), page(0)], {
      versions: [8, 6, 4, 3, 1],
      count: 5,
    }),
    make('a short page', null, A, [log.chain(paged), page(2, A)], { versions: [8, 6, 4, 3, 1], count: 5 }),
    make('ascending pages', null, ascending, [log.chain(ascending), page(3, ascending)], {
      versions: [3, 4, 6],
      count: 3,
    }),
    make('a gap between pages', BROKEN, paged, [log.chain(paged), page(1)]),
    make('overlapping pages', BROKEN, paged, [log.chain(paged), page(3)]),
    make('an empty further page', BROKEN, paged, [log.chain(paged), page(2, { ...A, limit: 0 })]),
    make('a page of another snapshot', 'query-mismatch', paged, [
      log.chain(paged),
      page(2, { ...paged, at: 10 }),
    ]),
    forged('an omitted event', A, { events: [8, 6, 3, 1] }),
    forged('an omitted newest event', A, { events: [6, 4, 3, 1] }),
    forged('a repeated event', A, { events: [8, 8] }),
    forged('an event of another tenant', A, { events: [8, 6, 5] }),
    forged('an empty page', A, { events: [] }),
    forged('an event beyond the far bound', middle, { events: [6, 4, 3, 1] }),
    forged('an older head', A, { heads: [6], last: 6, events: [6] }, 'index-mismatch'),
    forged('a denied head', A, { heads: [null], ...nothing }, 'index-mismatch'),
    forged('no bounds in a chain with a head', A, nothing),
    forged('an empty result between unlinked neighbours', middle, nothing),
    forged('a late first event', A, { first: 3, events: [8] }),
    forged('an early last event', A, { last: 6, events: [6] }),
    forged('an omitted neighbour', middle, { before: null }),
    rewritten('a raised lower bound', BROKEN, middle, { from: 4 }),
    rewritten('a lowered upper bound', BROKEN, middle, { to: 5 }),
    rewritten('a removed lower bound', BROKEN, middle, { from: 0 }),
    rewritten('a removed upper bound', BROKEN, middle, { to: 9 }),
    rewritten('a raised limit', BROKEN, paged, { limit: 3 }),
    rewritten('the other order', BROKEN, A, { order: 'asc' }),
    rewritten('another label', 'index-mismatch', A, { label: 'none' }),
    rewritten('another tenant', 'index-mismatch', A, { tenant: 'acme' }),
    rewritten('another chain to read', 'query-mismatch', both, { read: 0 }),
    rewritten('an added filter', 'payload-withheld', A, { match: [['b']] }),
    edited('no index', 'index-mismatch', { index: null }),
    edited('null bounds', 'query-mismatch', { bounds: null }),
    edited('a head without its header', 'header-missing', { heads: [log.event(8, 'entries')] }),
    edited('two entries for one version', 'history-mismatch', {
      heads: [{ ...log.event(8, 'headers'), time: NOW }],
    }),
    signed('a link to another predecessor', { falseLink: { position: 5, previous: 7 } }),
    signed('a link that skips a position', { falseLink: { position: 6, previous: 8 } }),
    signed('a time before the predecessor', {}, START),
    ...impossibleLinks(),
    ...staleHeads(),
    edited('a head with its payload', 'proof-malformed', { heads: [log.event(8)] }),
    edited('a bound that claims an erasure', 'proof-malformed', {
      bounds: { ...whole.bounds!, first: { ...log.event(1, 'headers'), erasedBy: 10 } },
    }),
    edited('an index leaf without a version', 'proof-malformed', {
      index: whole.index!.map((item) => item.replace(':8', ':')),
    }),
    further('a further page with an index', { index: whole.index }),
    further('a further page with a head', { heads: [newer] }),
    further('a further page with bounds', {
      bounds: { before: null, first: older, last: newer, after: null },
    }),
  ];
  return {
    about: 'the consecutive pages of chain queries; `result` has the matching versions and the count',
    vkey: VKEY,
    chains,
  };
}
