// The explorer's query and its form in the URL fragment, which is never sent to the server.
import { type FindOptions } from '../../client/find.ts';
import { type Clauses } from '../../verify/queries/label-run.ts';
import { decodeDecimal } from '../../crypto/encoding.ts';
import { kindOfChainName } from '../../protocol/entry-kinds.ts';

export const COLUMNS_MAX = 12;

export interface ExplorerQuery {
  /** An AND of ORs, as `client.find` takes it. Empty for all events of the tenant. */
  readonly clauses: Clauses;
  readonly tenant: string | undefined;
  /** Inclusive bounds on the ingestion time, in Unix milliseconds. */
  readonly since: number | undefined;
  readonly until: number | undefined;
}

export const ALL_EVENTS: ExplorerQuery = {
  clauses: [],
  tenant: undefined,
  since: undefined,
  until: undefined,
};

export function findOptionsOf({ tenant, since, until }: ExplorerQuery): FindOptions {
  const dateOf = (time: number | undefined) => (time === undefined ? undefined : new Date(time));
  return { tenant, since: dateOf(since), until: dateOf(until) };
}

/** For example "actor:alice and (action:read or action:write)", or "all events". */
export function describeClauses(clauses: Clauses): string {
  const texts = clauses.map((labels) =>
    clauses.length > 1 && labels.length > 1 ? `(${labels.join(' or ')})` : labels.join(' or '),
  );
  return texts.length === 0 ? 'all events' : texts.join(' and ');
}

/** The clauses, tenant and time range. */
export function describe({ clauses, tenant, since, until }: ExplorerQuery): string {
  return [
    describeClauses(clauses),
    ...(tenant === undefined ? [] : [`in tenant ${tenant}`]),
    ...(since === undefined ? [] : [`from ${new Date(since).toISOString()}`]),
    ...(until === undefined ? [] : [`until ${new Date(until).toISOString()}`]),
  ].join(' ');
}

/** The part before the first colon, or '' if there is none. */
export const nameOf = (label: string): string => label.slice(0, Math.max(0, label.indexOf(':')));

/** A system chain cannot be combined with other labels. */
export const isSystem = (label: string): boolean => kindOfChainName(label) !== undefined;

/** Adds a label from the search bar. Labels with the same name are alternatives. */
export function addLabel(clauses: Clauses, label: string): Clauses {
  if (clauses.flat().includes(label)) return clauses;
  const at = clauses.findIndex(([first = '']) => nameOf(first) !== '' && nameOf(first) === nameOf(label));
  if (at < 0 || isSystem(label) || clauses.flat().some(isSystem)) return requireLabel(clauses, label);
  return clauses.with(at, [...clauses[at]!, label]);
}

/** Narrows the result to the events that have the label. */
export function requireLabel(clauses: Clauses, label: string): Clauses {
  if (isSystem(label) || clauses.flat().some(isSystem)) return [[label]];
  const at = clauses.findIndex((labels) => labels.includes(label));
  return at < 0 ? [...clauses, [label]] : clauses.with(at, [label]);
}

export function removeLabel(clauses: Clauses, label: string): Clauses {
  return clauses.map((labels) => labels.filter((one) => one !== label)).filter(({ length }) => length > 0);
}

/** Everything that a link to the explorer restores. */
export interface View {
  readonly query: ExplorerQuery;
  /** Label names and JSON pointers. Undefined selects them from the first page. */
  readonly columns: readonly string[] | undefined;
  readonly utc: boolean;
  /** The version of the open event. */
  readonly event: number | undefined;
}

/** `label=a&or=b&label=c` means (a or b) and c. */
export function formatView({ query, columns, utc, event }: View): string {
  const fields = new URLSearchParams();
  if (query.tenant !== undefined) fields.set('tenant', query.tenant);
  for (const labels of query.clauses) labels.forEach((label, i) => fields.append(i ? 'or' : 'label', label));
  for (const name of ['since', 'until'] as const) {
    const time = query[name];
    if (time !== undefined) fields.set(name, new Date(time).toISOString());
  }
  for (const column of columns?.length === 0 ? [''] : (columns ?? [])) fields.append('column', column);
  if (!utc) fields.set('zone', 'local');
  if (event !== undefined) fields.set('event', String(event));
  return fields.toString().replaceAll('%3A', ':').replaceAll('%2F', '/');
}

/** Ignores malformed fields. The page always displays the query that it ran. */
export function parseView(fields: URLSearchParams): View {
  const clauses: string[][] = [];
  fields.forEach((label, name) => {
    if (label === '' || (name !== 'label' && name !== 'or')) return;
    if (name === 'label' || clauses.length === 0) clauses.push([]);
    clauses.at(-1)!.push(label);
  });
  const timeOf = (name: string): number | undefined => {
    const time = Date.parse(fields.get(name) ?? '');
    return time >= 0 ? time : undefined;
  };
  const columns = [...new Set(fields.getAll('column'))].filter((column) => column !== '');
  return {
    query: {
      clauses,
      tenant: fields.get('tenant') || undefined,
      since: timeOf('since'),
      until: timeOf('until'),
    },
    columns: fields.has('column') ? columns.slice(0, COLUMNS_MAX) : undefined,
    utc: fields.get('zone') !== 'local',
    event: decodeDecimal(fields.get('event') ?? ''),
  };
}
