// The routes on which the node evaluates a query. They prove at most that each match is in the log.
// A query can be confidential, so nothing here logs or stores one.
import { type FastifyReply, type FastifyRequest } from 'fastify';
import { QedError } from '../../core/base/errors.ts';
import { checkAccess, isApplication, isBound, type Access } from '../http-toolkit/auth.ts';
import { sendJson, type App } from '../http-toolkit/create-server.ts';
import { checkExpectedBinding, tenantFor } from '../http-toolkit/tenant-access.ts';
import { type Reader } from '../runtime/read/reader.ts';
import { decodeCursor, encodeCursor } from '../runtime/search/cursor.ts';
import { type FoundEvent } from '../runtime/search/read-matches.ts';
import { searchTimeout, type SearchControl, type SearchRequest } from '../runtime/search/run.ts';
import { statsOf } from '../runtime/search/stats.ts';
import { kindOfChainName } from '../../core/protocol/entry-kinds.ts';
import { formatPayload } from '../../core/protocol/proofs/listed-entry.ts';
import { checkTenantName } from '../../core/protocol/tenant.ts';
import { parseQuery, QueryError, termsOf, type Query } from '../../core/search/parse.ts';
import { countByNotes, timeNotes, type OptionNote } from '../../core/search/notes/option-notes.ts';
import { parseTime } from '../../core/search/time.ts';
import {
  LANGUAGE_VERSION,
  NOTES_MAX,
  NOTHING_UNSEARCHED,
  PAGE_EVENTS_DEFAULT,
  SEARCH_PATH,
  STATS_PATH,
  TIMEOUT_MS_DEFAULT,
  TOP_DEFAULT,
  type MatchJson,
  type SearchParameters,
  type SearchStats,
} from '../../core/search/wire.ts';
import { listJson } from './proof-json.ts';
import { type ScheduleRead } from './scheduled-reads.ts';
import {
  pageBody,
  pageParameters,
  pageResponse,
  readParameters,
  statsBody,
  statsParameters,
  statsResponse,
} from './search-schemas.ts';
import { checkConnected, disconnected } from '../http-toolkit/connections/disconnect.ts';

interface SearchContext {
  readonly reader: Pick<Reader, 'version' | 'searchPage' | 'searchStats' | 'columnBacklog'>;
  readonly access: () => Access;
  readonly schedule: ScheduleRead;
  readonly now: () => number;
}

const ROUTES = [
  {
    url: SEARCH_PATH,
    operationId: 'searchEvents',
    summary: 'Search events',
    description:
      'Returns a page of the events that match a query. Repeat the request with `cursor` until `next` is null. ' +
      'At the timeout, a page by version ends early, and a page by event time fails.',
    schemas: { querystring: pageParameters, body: pageBody, response: pageResponse },
    respond: respondWithPage,
  },
  {
    url: STATS_PATH,
    operationId: 'countEvents',
    summary: 'Count events, in total, by field and over time',
    description: 'Covers all events that match a query, or fails at the timeout.',
    schemas: { querystring: statsParameters, body: statsBody, response: statsResponse },
    respond: respondWithStats,
  },
];

export function searchRoutes(app: App, context: SearchContext): void {
  for (const { url, operationId, summary, description, schemas, respond } of ROUTES) {
    const { querystring, body, response } = schemas;
    const scope = 'read-tenant';
    const schema = {
      tags: ['audit trail'],
      description: `${description} Needs the scope \`read\`. Nothing proves that the result is complete.`,
      response: { 200: response },
    };
    const handler = async (_request: FastifyRequest, reply: FastifyReply) =>
      sendJson(reply, await respond(context, reply));
    app.get(
      url,
      {
        config: { scope, parameterHint: 'To filter by a field, write q=name:value.' },
        schema: { ...schema, operationId, summary, querystring },
      },
      handler,
    );
    app.post(
      url,
      {
        config: { scope, parameterHint: 'A POST takes its parameters in the JSON body.' },
        schema: {
          ...schema,
          operationId: `${operationId}ByPost`,
          summary: `${summary}, with a long or confidential query`,
          body,
        },
      },
      handler,
    );
  }
}

async function respondWithPage(context: SearchContext, reply: FastifyReply): Promise<string | Uint8Array> {
  const { request } = reply;
  const sent = readParameters(pageParameters, request);
  const { sort = 'version', order = 'desc', limit = PAGE_EVENTS_DEFAULT, proofs = false, encoding } = sent;
  if (encoding && !proofs) throw new QedError('bad-request', '"encoding" applies only with proofs=true');
  const { q = '', tenant, since, until, time = 'event', from, to } = sent;
  const search = JSON.stringify([LANGUAGE_VERSION, q, tenant, since, until, time, from, to, sort, order]);
  const cursor = sent.cursor === undefined ? undefined : decodeCursor(sent.cursor, search);
  const startedAt = cursor?.startedAt ?? context.now();
  const selection = selectionOf(context, request, sent, startedAt);
  const at = sent.at ?? cursor?.at ?? context.reader.version;
  if (cursor && cursor.at !== at) throw new QedError('bad-request', '"at" is not the snapshot of the cursor');
  const page = { sort, order, limit, after: cursor?.after };
  const found = await runSearch(context, reply, sent, (query, control) =>
    at === undefined
      ? undefined
      : context.reader.searchPage({ ...selection, query, at, page, hasProof: proofs }, control),
  );
  if (at === undefined || found === undefined) {
    const empty = {
      events: [],
      next: null,
      at: null,
      language: LANGUAGE_VERSION,
      unsearched: NOTHING_UNSEARCHED,
      notes: [],
    };
    return JSON.stringify(proofs ? { ...empty, proof: null } : empty);
  }

  const { events, next: after, unsearched, notes, proven } = found;
  // An empty page counts too: it tells that something is absent.
  await request.server.countRead?.(request, 'reads', events, selection.owner ?? 'all-tenants');
  const next = after ? encodeCursor({ at, startedAt, after }, search) : null;
  const rest = JSON.stringify({
    next,
    at,
    language: LANGUAGE_VERSION,
    unsearched,
    notes: withNotes(notes, timeNotes(sent)),
  }).slice(1, -1);
  const start = `{"events":[${events.map((event) => matchJson(event, encoding !== 'compact')).join()}],${rest}`;
  if (!proven) return Buffer.from(`${start}}`);
  return Buffer.concat([
    Buffer.from(`${start},"proof":`),
    listJson(proven.proof, proven.signed, encoding),
    Buffer.from('}'),
  ]);
}

/** Copies a JSON payload into the response as text, so that its numbers keep their digits. */
function matchJson(
  { version, tenant, eventTime, time, labels, payload, json }: FoundEvent,
  hasContent: boolean,
): string {
  const content = hasContent && { ...(labels && { labels }), ...formatPayload(payload) };
  const match: MatchJson = { version, tenant: tenant?.name ?? null, eventTime, time, ...content };
  const text = JSON.stringify(match);
  return json === undefined || match.event === undefined ? text : `${text.slice(0, -1)},"json":${json}}`;
}

async function respondWithStats(context: SearchContext, reply: FastifyReply): Promise<string | Uint8Array> {
  const { request } = reply;
  const sent = readParameters(statsParameters, request);
  const selection = selectionOf(context, request, sent, context.now());
  const { by, top = TOP_DEFAULT, buckets, fields = false, at = context.reader.version } = sent;
  const aggregates = { by: [...new Set(by)], top, buckets, listsFields: fields };
  const found = await runSearch(context, reply, sent, (query, control) =>
    at === undefined
      ? statsOf(aggregates)
      : context.reader.searchStats({ ...selection, query, at, aggregates }, control),
  );
  await request.server.countRead?.(
    request,
    'reads',
    `${STATS_PATH} ${found.count}`,
    selection.owner ?? 'all-tenants',
  );
  const onFields = Object.entries(found.by).flatMap(([field, { missing }]) =>
    countByNotes(field, found.count, missing),
  );
  const notes = withNotes(found.notes, [...onFields, ...timeNotes(sent)]);
  return JSON.stringify({
    ...found,
    notes,
    at: at ?? null,
    language: LANGUAGE_VERSION,
  } satisfies SearchStats);
}

function withNotes(onQuery: SearchStats['notes'], onOptions: readonly OptionNote[]): SearchStats['notes'] {
  return [...onQuery, ...onOptions.map((note) => ({ ...note, query: null }))].slice(0, NOTES_MAX);
}

/** Authorizes and validates the scope and the time range. Ages count back from `now`. */
function selectionOf(
  { access }: SearchContext,
  request: FastifyRequest,
  sent: SearchParameters,
  now: number,
): Omit<SearchRequest, 'at' | 'query'> {
  const owner = authorizeOwner(access(), request, sent.tenant);
  const { time = 'event', from = 0, to = Infinity } = sent;
  const [since, until] = (['since', 'until'] as const).map((side) => {
    const value = sent[side];
    return value === undefined
      ? undefined
      : parseTime(typeof value === 'number' ? new Date(value) : value, side, now);
  });
  if (from > to) throw new QedError('range-reversed', '"from" is after "to"');
  if ((since ?? -Infinity) > (until ?? Infinity))
    throw new QedError('range-reversed', '"since" is after "until"');
  return { owner, range: { bounds: { since, until }, time }, from, to };
}

/** A token's label becomes part of the scope, where no operator of the query can reach it. */
function authorizeOwner(
  access: Access,
  { credential, headers }: FastifyRequest,
  requested: string | undefined,
): SearchRequest['owner'] {
  if (requested === undefined && isApplication(credential)) {
    // The default tenant would pass for all tenants, which other unbound keys get.
    if (access.hasTenants) {
      throw new QedError(
        'tenant-required',
        'a key with the scope application must name the tenant to search',
        {
          hint: 'Pass tenant=NAME, or an empty value for the default tenant.',
        },
      );
    }
  } else if (requested === undefined && !isBound(credential)) {
    checkAccess(access, 'read-private', credential);
    return undefined;
  }
  if (requested) checkTenantName(requested);
  else checkExpectedBinding(credential, headers);
  const isDefault = requested === '' && credential.tenant === undefined;
  return { tenant: isDefault ? undefined : tenantFor(credential, requested), label: credential.label };
}

function readQuery(text: string): Query {
  let query: Query;
  try {
    query = parseQuery(text);
  } catch (error) {
    if (!(error instanceof QueryError)) throw error;
    throw new QedError(error.code, error.message, { hint: error.hintFor('http'), position: error.position });
  }
  if (termsOf(query).some((term) => term.type === 'label' && kindOfChainName(term.label) !== undefined))
    throw new QedError('bad-request', 'the node does not search system events', {
      hint: 'Run the query with qed search, or read their chain with POST /proofs/label.',
    });
  return query;
}

/** Parses the query, and runs a search until its timeout, or until the client disconnects. */
async function runSearch<Result>(
  { reader, schedule, now }: SearchContext,
  reply: FastifyReply,
  { q = '', tenant, timeoutMs = TIMEOUT_MS_DEFAULT }: SearchParameters,
  search: (query: Query, control: SearchControl) => Result | Promise<Result>,
): Promise<Result> {
  checkConnected(reply);
  const cancel = new AbortController();
  const timeout = new AbortController();
  const disconnect = (): void => {
    cancel.abort(disconnected());
    timeout.abort(cancel.signal.reason);
  };
  const expire = () => timeout.abort(searchTimeout(timeoutMs, reader.columnBacklog() > 0));
  const timer = setTimeout(expire, timeoutMs);
  reply.raw.once('close', disconnect);
  try {
    // A long query takes milliseconds even to refuse, so it waits for its turn like any read.
    const query = await schedule(reply, () => readQuery(q), { signal: timeout.signal, tenant });
    return await search(query, {
      schedule: (read, options) => schedule(reply, read, { ...options, tenant }),
      cancelled: cancel.signal,
      deadline: timeout.signal,
      now,
    });
  } finally {
    clearTimeout(timer);
    reply.raw.off('close', disconnect);
  }
}
