// Validates the arguments of a search.
import { QedError } from '../../core/base/errors.ts';
import { isSize } from '../../core/crypto/encoding.ts';
import { checkVersion } from '../../core/protocol/arguments.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { parseQuery } from '../../core/search/parse.ts';
import { parseTime } from '../../core/search/time.ts';
import { checkInterval, timeOf } from '../query-pages.ts';
import { checkScope } from '../read-scope.ts';
import { type SearchOptions } from './api.ts';
import { type SearchRequest } from '../../core/search/verify/source.ts';
import { namedKinds } from '../../core/search/verify/scope.ts';
import { otherSpellings } from '../../core/search/notes/query-notes.ts';
import { requiredLabels } from '../../core/search/plan.ts';

const SYSTEM_KINDS = Object.values(KIND).filter((kind) => kind !== KIND.client);

export function readRequest(text: string, options: SearchOptions, now: number): SearchRequest {
  const { tenant, system, time = 'event', sort = 'version', order = 'desc', signal } = options;
  // JavaScript callers are not type-checked.
  if (typeof text !== 'string') throw new QedError('bad-request', 'search: the query must be a string');
  checkScope('search', options);
  const query = parseQuery(text);
  const named = namedKinds(query);
  const notes = (options.notes ?? true) && !options.strict;
  return {
    text,
    query,
    strict: options.strict ?? false,
    scan: options.scan ?? false,
    bounds: readBounds(options, now),
    time,
    sort,
    order,
    ...(tenant !== undefined && { tenant }),
    allTenants: options.allTenants,
    system: system ?? false,
    kinds: SYSTEM_KINDS.filter((kind) => system ?? named.includes(kind)),
    limit: readMaximum('limit', options.limit),
    budget: readMaximum('budget', options.budget),
    notes,
    extraLabels: notes ? otherSpellings(query).flatMap(requiredLabels) : [],
    signal,
  };
}

function readBounds(options: SearchOptions, now: number): SearchRequest['bounds'] {
  const { from, to } = options;
  for (const version of [from, to]) checkVersion(version ?? 0);
  const [since, until] = (['since', 'until'] as const).map((name) =>
    options[name] === undefined ? undefined : new Date(parseTime(options[name], name, now)),
  );
  checkInterval(from ?? 0, to);
  checkInterval(since ?? 0, until);
  return { from, to, since: since && timeOf(since), until: until && timeOf(until) };
}

function readMaximum(name: string, value = Infinity): number {
  if (value === Infinity || isSize(value)) return value;
  throw new QedError('bad-request', `search: the ${name} must be a non-negative integer`);
}
