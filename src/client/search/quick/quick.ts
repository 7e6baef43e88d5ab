// A quick search lets the node answer, and runs the complete search only where the node cannot.
// It is no `Source`, so erasures, feeds and saved proofs cannot build on the node's answer.
import { hasCode, QedError, reasonOf } from '../../../base/errors.ts';
import { isSize } from '../../../crypto/encoding.ts';
import { rejectUnknownOptions, SWITCH, type OptionNames } from '../../../base/options.ts';
import { BUCKETS_MAX, BY_FIELDS_MAX, TOP_MAX, type StatsOptions } from '../../../search/wire.ts';
import { selectTenant, type Session } from '../../session.ts';
import { type QuickSearch, type QuickSearchOptions } from '../api.ts';
import { namedKinds, readRequest } from '../request.ts';
import { CompleteRun } from './complete-run.ts';
import { parseCursor } from './cursor.ts';
import { NodeRun } from './node-run.ts';
import { type QuickRequest, type Run } from './run.ts';

const STATS: OptionNames<StatsOptions> = { by: true, top: true, buckets: true, fields: SWITCH };

export function quickSearch(session: Session, text: string, options: QuickSearchOptions): QuickSearch {
  const { fallback = true, cursor: given, onProgress: report, ...common } = options;
  const cursor = given === undefined ? undefined : parseCursor(given);
  const now = cursor?.now ?? Math.floor(session.now());
  const request: QuickRequest = { ...readRequest(text, common, now), now, cursor, report };
  // Throws now if the client cannot read that tenant.
  selectTenant(session, options.tenant);
  let latest: Run = new NodeRun(session, request);

  /** Replaces a run that the node cannot answer. Rethrows any other error. */
  function fallBack({ status }: Run, error: unknown, asked: QuickRequest): Run {
    if (!fallback || !hasCode(error, 'search-unsupported') || status.matches > 0) throw error;
    return (latest = new CompleteRun(session, asked, reasonOf(error)));
  }

  return {
    async *[Symbol.asyncIterator]() {
      const run = (latest = new NodeRun(session, request));
      try {
        requireNodeCanAnswer(session, request);
        yield* run.matches();
      } catch (error) {
        yield* fallBack(run, error, request).matches();
      }
    },
    get status() {
      return latest.status;
    },
    async stats(wanted = {}) {
      checkStatsOptions(rejectUnknownOptions('stats', wanted, STATS));
      const whole: QuickRequest = { ...request, sort: 'version', limit: Infinity, cursor: undefined };
      const statsOf = async (run: Run) => ({ ...(await run.stats(wanted)), status: run.status });
      const run = (latest = new NodeRun(session, whole));
      try {
        requireNodeCanAnswer(session, whole);
        return await statsOf(run);
      } catch (error) {
        return statsOf(fallBack(run, error, whole));
      }
    },
  };
}

function requireNodeCanAnswer(
  { payloadsAsOf }: Session,
  { query, system, strict, cursor }: QuickRequest,
): void {
  const unsupported = (task: string) =>
    new QedError('search-unsupported', `a node cannot ${task}`, { hint: 'Run a complete search.' });
  if (system || namedKinds(query).length > 0) throw unsupported('search system events');
  if (strict) throw unsupported('match strictly');
  if (payloadsAsOf) throw unsupported('account for payloads at a past date');
  if (cursor && cursor.next === undefined) throw unsupported('continue a complete search');
}

function checkStatsOptions({ by = [], top = 1, buckets = 2 }: StatsOptions): void {
  const invalid = (rule: string) => new QedError('bad-request', `stats: ${rule}`);
  // JavaScript callers are not type-checked.
  const isList: boolean = Array.isArray(by);
  if (!isList || by.length > BY_FIELDS_MAX || by.some((field) => typeof field !== 'string'))
    throw invalid(`by must be a list of at most ${BY_FIELDS_MAX} field names`);
  if (!isSize(top - 1) || top > TOP_MAX) throw invalid(`top must be from 1 to ${TOP_MAX}`);
  if (!isSize(buckets - 2) || buckets > BUCKETS_MAX)
    throw invalid(`buckets must be from 2 to ${BUCKETS_MAX}`);
}
