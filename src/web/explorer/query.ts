// The explorer's query and its form in the URL fragment, which is never sent to the server.
import { omitUndefined } from '../../core/base/options.ts';
import { type SearchOptions } from '../../client/search/api.ts';
import { tenantOrAll } from '../../client/read-scope.ts';
import { readFilter, type ViewerFilter } from '../../client/viewer/messages.ts';
import { decodeDecimal } from '../../core/crypto/encoding.ts';
import { type PlainText } from '../shared/texts/texts.ts';

export const COLUMNS_MAX = 12;

/** `null` is the default tenant, and undefined is all tenants. */
export type Scope = string | null | undefined;

export interface ExplorerQuery {
  /** The query text, as `client.search` takes it. */
  readonly text: string;
  readonly tenant: Scope;
  /** What to call the scope, for a reader who does not know the names of the tenant and label. */
  readonly scopeName?: 'this audit trail' | 'this part of the audit trail' | undefined;
  /** True if the page draws no chart, and so needs no statistics beside a proven total. */
  readonly omitsChart?: boolean;
  /** What the reader typed, if the viewer has derived `text` from it. */
  readonly typedText?: string;
  /** Why the lookup of names is known to have left some out. */
  readonly nameGap?: PlainText | undefined;
  /** True if the viewer has compared the words with the host's names, and none fits. */
  readonly matchesNoName?: boolean | undefined;
  /** True if `text` finds actions on behalf of the chosen person only where they are indexed. */
  readonly omitsUnindexedRole?: boolean;
  /** Inclusive bounds, in Unix milliseconds. */
  readonly since: number | undefined;
  readonly until: number | undefined;
  readonly time: 'event' | 'log';
  /** The direction of a sort by time. Undefined is log order, newest first. */
  readonly sort?: 'asc' | 'desc' | undefined;
  /** True if the chart of a view without filters covers all events, and not only the latest. */
  readonly isWhole?: boolean | undefined;
}

export const UNFILTERED: Partial<ExplorerQuery> = {
  text: '',
  since: undefined,
  until: undefined,
  time: 'event',
};

type ScopeOptions = Pick<SearchOptions, 'tenant' | 'allTenants' | 'time' | 'since' | 'until'>;

export function searchOptionsOf({ tenant, since, until, time }: ExplorerQuery): ScopeOptions {
  const dateOf = (bound: number | undefined) => (bound === undefined ? undefined : new Date(bound));
  return omitUndefined({ ...tenantOrAll(tenant), time, since: dateOf(since), until: dateOf(until) });
}

export const hasRange = ({ since, until }: ExplorerQuery): boolean => (since ?? until) !== undefined;

/** True if the reader has asked for nothing in particular. */
export const isUnfiltered = (query: ExplorerQuery): boolean =>
  query.text === '' && !hasRange(query) && !query.sort;

export function describeScope({ tenant, scopeName }: ExplorerQuery): string {
  if (scopeName !== undefined) return scopeName;
  if (tenant === undefined) return 'all tenants';
  return tenant === null ? 'the default tenant' : `tenant ${tenant}`;
}

/** Everything that a link to the explorer restores. */
export interface View {
  readonly query: ExplorerQuery;
  /** Field names. Undefined selects them from the first page. */
  readonly columns: readonly string[] | undefined;
  readonly utc: boolean;
  /** The version of the open event. */
  readonly event: number | undefined;
}

export function formatView({ query, columns, utc, event }: View): string {
  const fields = new URLSearchParams();
  if (query.tenant !== undefined) fields.set('tenant', query.tenant ?? '');
  if (query.text !== '') fields.set('q', query.text);
  for (const name of ['since', 'until'] as const) {
    const time = query[name];
    if (time !== undefined) fields.set(name, new Date(time).toISOString());
  }
  if (query.time === 'log') fields.set('time', 'log');
  if (query.sort) fields.set('sort', query.sort);
  if (query.isWhole && isUnfiltered(query)) fields.set('range', 'all');
  for (const column of columns?.length === 0 ? [''] : (columns ?? [])) fields.append('column', column);
  if (!utc) fields.set('zone', 'local');
  if (event !== undefined) fields.set('event', String(event));
  return fields.toString().replaceAll('%3A', ':').replaceAll('%2F', '/');
}

/** Ignores malformed fields. The page always displays the query that it ran. */
export function parseView(fields: URLSearchParams): View {
  const timeOf = (name: string): number | undefined => {
    const time = Date.parse(fields.get(name) ?? '');
    return time >= 0 ? time : undefined;
  };
  const columns = [...new Set(fields.getAll('column'))].filter((column) => column !== '');
  return {
    query: {
      text: fields.get('q') ?? '',
      tenant: fields.has('tenant') ? fields.get('tenant') || null : undefined,
      since: timeOf('since'),
      until: timeOf('until'),
      time: fields.get('time') === 'log' ? 'log' : 'event',
      sort: (['asc', 'desc'] as const).find((order) => order === fields.get('sort')),
      ...(fields.get('range') === 'all' && { isWhole: true }),
    },
    columns: fields.has('column') ? columns.slice(0, COLUMNS_MAX) : undefined,
    utc: fields.get('zone') !== 'local',
    event: decodeDecimal(fields.get('event') ?? ''),
  };
}

/** A query and its open event as the viewer reports them to its host, without the tenant. */
export function filterOf(query: ExplorerQuery, event?: number): ViewerFilter {
  const fields = new URLSearchParams(formatView({ query, columns: undefined, utc: true, event }));
  return readFilter((name) => (name === 'query' ? (query.typedText ?? query.text) : fields.get(name)));
}

/** The view with which a viewer starts. */
export function viewOf({ query = '', ...others }: ViewerFilter): View {
  return parseView(new URLSearchParams({ ...others, q: query, zone: 'local' }));
}
