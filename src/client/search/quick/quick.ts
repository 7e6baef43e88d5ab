// A quick search lets the node answer, and verifies each match but not that there are no others. It
// is not a `Source`, so erasures, feeds and saved proofs cannot build on the node's answer.
import { QedError } from '../../../core/base/errors.ts';
import { isSize } from '../../../core/crypto/encoding.ts';
import { rejectUnknownOptions, SWITCH, type OptionNames } from '../../../core/base/options.ts';
import { BUCKETS_MAX, BY_FIELDS_MAX, TOP_MAX, type StatsOptions } from '../../../core/search/wire.ts';
import { type Session } from '../../session.ts';
import { selectTenant } from '../../../core/verify/live/session.ts';
import { type QuickSearch, type QuickSearchOptions } from '../api.ts';
import { readRequest } from '../request.ts';
import { parseCursor } from '../../../core/search/verify/quick/cursor.ts';
import { NodeRun } from '../../../core/search/verify/quick/node-run.ts';
import { type QuickRequest } from '../../../core/search/verify/quick/request.ts';
import { quickStatusOf } from './status.ts';

const STATS: OptionNames<StatsOptions> = { by: true, top: true, buckets: true, fields: SWITCH };

export function quickSearch(session: Session, text: string, options: QuickSearchOptions): QuickSearch {
  const { cursor: given, onProgress, ...common } = options;
  const cursor = given === undefined ? undefined : parseCursor(given);
  const now = cursor?.now ?? Math.floor(session.now());
  const request = { ...readRequest(text, common, now), now, cursor };
  // Throws now if the client cannot read that tenant.
  selectTenant(session, options.tenant);
  const statusOf = (run: NodeRun) => quickStatusOf(run.result, session.trust !== undefined);
  function start(current: Omit<QuickRequest, 'report'>): NodeRun {
    const run: NodeRun = new NodeRun(session, { ...current, report: () => onProgress?.(statusOf(run)) });
    return run;
  }
  let latest = start(request);

  return {
    [Symbol.asyncIterator]() {
      latest = start(request);
      return latest.matches();
    },
    get status() {
      return statusOf(latest);
    },
    async stats(wanted = {}) {
      checkStatsOptions(rejectUnknownOptions('stats', wanted, STATS));
      const run = start({ ...request, sort: 'version', limit: Infinity, cursor: undefined });
      latest = run;
      const statistics = await run.stats(wanted);
      return { ...statistics, status: statusOf(run) };
    },
  };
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
