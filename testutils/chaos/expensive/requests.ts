// The most expensive legal requests that we know for each route of a node. The log has the preset
// `audit`. Appends come first, so that the reads find large events and many labels.
import { hash, randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { MIB } from '../../../src/core/base/memory/budget.ts';
import { BOUND_RANGE_MIN } from '../../../src/server/administration/gateway-ranges/claim-quota.ts';
import { NDJSON, OCTETS } from '../../../src/server/http-toolkit/create-server.ts';
import { VALUES_MAX } from '../../../src/server/ingest/otlp/messages.ts';
import { writeProtobuf } from '../../../src/server/ingest/otlp/protobuf.ts';
import { BATCH_EVENTS_MAX, DISTINCT_LABELS_MAX } from '../../../src/core/protocol/limits.ts';
import { QUERY_CHARS_MAX } from '../../../src/core/search/parse.ts';
import { BUCKETS_MAX, PAGE_EVENTS_MAX, TOP_MAX } from '../../../src/core/search/wire.ts';

export interface HttpRequest {
  /** Default: the path of the route. */
  readonly path?: string;
  /** Sent as JSON, unless it is bytes. */
  readonly body?: object;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface Attack {
  /** The method and path, as the route is registered. */
  readonly route: string;
  readonly name: string;
  /** `version` is that of the latest snapshot when the attack begins. */
  readonly request: (version: number) => HttpRequest;
  /** Default: 32. */
  readonly connections?: number;
  /** For a route that a tenant's key may not use. */
  readonly isUnbound?: boolean;
  /** For a route that needs the scope `application`. */
  readonly isApplication?: boolean;
  /** The status of a request that is meant to be refused. Otherwise it must succeed. */
  readonly refusal?: number;
}

type Options = Omit<Attack, 'route' | 'name' | 'request'>;

/** The log's default, which is the shortest plan that an application may set. */
export const DEFAULT_LIFETIME_MS = 30 * 86_400_000;

let serial = 0;
export const times = <Item>(length: number, item: (at: number) => Item): Item[] =>
  Array.from({ length }, (_, at) => item(at));
const repeat = (count: number, bytes: Uint8Array) => Buffer.alloc(count * bytes.length, bytes);
const scattered = (version: number): number[] => times(1_000, (at) => Math.floor((at * version) / 1_000));

/** Builds a new request each time. */
function fresh(route: string, name: string, request: Attack['request'], options?: Options): Attack {
  return { route, name, request, ...options };
}

/** Repeats one request. */
function same(route: string, name: string, build: Attack['request'], options?: Options): Attack {
  let request: HttpRequest | undefined;
  const encoded = ({ body, ...rest }: HttpRequest) => ({ ...rest, ...(body && { body: encodeBody(body) }) });
  return fresh(route, name, (version) => (request ??= encoded(build(version))), options);
}

export const encodeBody = (body: object): Uint8Array =>
  body instanceof Uint8Array ? body : Buffer.from(JSON.stringify(body));

function raw(type: string, body: string | Uint8Array): HttpRequest {
  return { body: Buffer.from(body), headers: { 'content-type': type } };
}

function zipped(type: string, body: string | Uint8Array): HttpRequest {
  return { body: gzipSync(body), headers: { 'content-type': type, 'content-encoding': 'gzip' } };
}

/** The preset derives 48 new labels from it. */
function labelled(): string {
  const list = () => times(16, () => serial++);
  return JSON.stringify({ action: list(), actor: { id: list() }, targets: [{ id: list() }] });
}
const LABELLED_MAX = Math.floor(DISTINCT_LABELS_MAX / 48);

const empties = (count: number) => times(count, () => ({}));
const keyed = (more = {}) => ({
  idempotencyKey: 'k',
  event: { event: JSON.stringify({ salt: '', occurredAt: '', ...more }) },
});
const AUDITED = { action: 'a', actor: { id: 'u' } };
const otlp = (body: Uint8Array) => zipped('application/x-protobuf', body);
const emptyFields = (count: number, number: number) => repeat(count, writeProtobuf({ [number]: '' }));
const resourceLogs = (resource: Uint8Array | '', records: Uint8Array) =>
  writeProtobuf({ 1: writeProtobuf({ 1: resource, 2: records }) });

const GATEWAY = `/gateways/${BOUND_RANGE_MIN}`;
const secret = 'a'.repeat(32);
const CLAIM = { path: `${GATEWAY}/claim`, body: { secret, offset: 0 } };

/** What the attacking tenant posts first. */
export function preparations(): HttpRequest[] {
  const events = times(BATCH_EVENTS_MAX, (at) => ({
    event: String(at),
    labels: times(8, (label) => `l${label}`),
  }));
  const headers = {
    'qed-gateway': String(BOUND_RANGE_MIN),
    'qed-gateway-secret': secret,
    'qed-gateway-offset': '0',
  };
  return [
    { path: '/events/multi', body: { requests: [keyed({ list: empties(340_000) })] } },
    CLAIM,
    { path: '/events/bulk', body: { events }, headers },
  ];
}

/** For requests that take seconds each. */
const FEW = { connections: 3 };
const MANY = { connections: 256 };
const UNBOUND = { isUnbound: true };

/** A line of 62 KB, whose 7,800 fields all repeat one long name in their paths. */
function wideLine(): string {
  const fields = Object.fromEntries(times(7_800, (at) => [at.toString(36), 1]));
  return `x ${JSON.stringify({ [`k${serial++}${'語'.repeat(490)}`]: fields })}`;
}

/** Each request has a wide line and an event that is too large for the columns: 3 MB in total. */
export function wideLines(): HttpRequest[] {
  return times(24, () => ({ path: '/events/bulk', body: { events: [wideLine(), 'x'.repeat(66_000)] } }));
}

const APPENDS = [
  same('POST /events', 'values', () => ({ body: { json: empties(9_990) } }), MANY),
  same('POST /events', 'conflicts', () => ({ body: keyed().event, headers: { 'idempotency-key': 'k' } }), {
    ...MANY,
    refusal: 409,
  }),
  same('POST /events', 'repeated label values', () =>
    raw(OCTETS, JSON.stringify({ action: times(500_000, (at) => at % 10) })),
  ),
  same(
    'POST /audit-events',
    'values',
    () => ({ body: { ...AUDITED, metadata: { list: empties(9_990) } } }),
    MANY,
  ),
  same('POST /audit-events', 'targets', () => ({
    body: { ...AUDITED, targets: times(9_990, (at) => ({ id: String(at) })) },
  })),
  same('POST /audit-events', 'conflicts', () => ({ body: AUDITED, headers: { 'idempotency-key': 'k' } }), {
    ...MANY,
    refusal: 409,
  }),
  same('POST /add', 'bytes', () => raw(OCTETS, randomBytes(MIB))),
  same('POST /events/multi', 'conflicts', () => ({ body: { requests: times(256, () => keyed()) } })),
  same('POST /events/multi', 'retries', () => ({
    body: { requests: times(256, (at) => ({ idempotencyKey: `r${at}`, event: { event: 'a' } })) },
  })),
  fresh(
    'POST /events/bulk',
    'derived labels',
    () => ({ body: { events: times(LABELLED_MAX, labelled) } }),
    FEW,
  ),
  same('POST /events/bulk', 'too many labels', () => ({ body: { events: times(8_000, labelled) } }), {
    refusal: 413,
  }),
  fresh(
    'POST /events/bulk',
    'given labels',
    () => ({
      body: {
        events: times(DISTINCT_LABELS_MAX / 4 - 2, () => ({
          event: String(serial),
          labels: times(9, (at) => (at < 4 ? String(serial++) : `l${at}`)),
        })),
      },
    }),
    FEW,
  ),
  same(
    'POST /events/bulk',
    'values, then an error',
    () => raw(NDJSON, `${JSON.stringify({ json: times(19_000, () => 0) })}\n`.repeat(100)),
    { refusal: 413 },
  ),
  fresh('POST /events/bulk/digests', 'full batches', () => raw(OCTETS, randomBytes(32 * BATCH_EVENTS_MAX))),
  same('POST /ingest', 'records', () => zipped('text/plain', 'a\n'.repeat(100_000)), FEW),
  same(
    'POST /ingest',
    'derived labels',
    () => zipped(NDJSON, times(2 * LABELLED_MAX, labelled).join('\n')),
    FEW,
  ),
  same(
    'POST /ingest',
    'an oversized record',
    () => zipped(NDJSON, `{"a":{"a":{"a":{"a":[${'0,'.repeat(8_000_000)}0]}}}}`),
    FEW,
  ),
  same('POST /ingest', 'empty arrays', () => zipped('application/json', '[]'.repeat(8_000_000)), FEW),
  same(
    'POST /ingest',
    'members',
    () => zipped('application/json', `{"a":{${'"":[],'.repeat(2_600_000)}"":1}}`),
    FEW,
  ),
  same('POST /v1/logs', 'records', () => otlp(resourceLogs('', emptyFields(VALUES_MAX - 3, 2))), FEW),
  same(
    'POST /v1/logs',
    'too many resource values',
    () => otlp(repeat(50, resourceLogs(emptyFields(VALUES_MAX, 3), emptyFields(1, 2)))),
    { ...FEW, refusal: 413 },
  ),
  same(
    'POST /v1/logs',
    'a repeated resource',
    () =>
      otlp(
        resourceLogs(writeProtobuf({ 1: writeProtobuf({ 1: 'x'.repeat(3_000) }) }), emptyFields(20_000, 2)),
      ),
    FEW,
  ),
  same(
    'POST /v1/logs',
    'an oversized record',
    () => otlp(resourceLogs('', writeProtobuf({ 2: writeProtobuf({ 3: new Uint8Array(16_000_000) }) }))),
    FEW,
  ),
  same(
    'POST /v1/logs',
    'JSON values',
    () => {
      const record = { body: { arrayValue: { values: empties(VALUES_MAX / 2 - 10) } } };
      return zipped(
        'application/json',
        JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords: times(20, () => record) }] }] }),
      );
    },
    FEW,
  ),
  same('POST /gateways/:range/claim', 'repeated', () => CLAIM),
  same(
    'POST /gateways/:range/receipt',
    'a full batch',
    () => ({ path: `${GATEWAY}/receipt`, body: { secret, offset: 0, limit: BATCH_EVENTS_MAX } }),
    MANY,
  ),
];

/** The timeout only shortens the run: a longer search takes more steps of the same cost. */
const SEARCH = { q: times(100, (at) => `*x*${at}*y*`).join(' OR '), timeoutMs: 2_000 };
const PAGE = { sort: 'time', limit: PAGE_EVENTS_MAX, proofs: true, timeoutMs: 2_000 };
const STATS = { top: TOP_MAX, buckets: BUCKETS_MAX, fields: true, timeoutMs: 2_000 };
const BRACKETS = { q: `/${'['.repeat(QUERY_CHARS_MAX - 1)}` };

export function query(path: string, parameters: object): HttpRequest {
  const pairs = Object.entries(parameters).map(
    ([name, value]) => `${name}=${encodeURIComponent(String(value))}`,
  );
  return { path: `${path}?${pairs.join('&')}` };
}

const READS = [
  same('GET /search', 'a sorted page with proofs', () => query('/search', PAGE)),
  same('POST /search', 'patterns', () => ({ body: SEARCH })),
  same('GET /search/stats', 'patterns', () => query('/search/stats', SEARCH)),
  same('POST /search/stats', 'distinct values', () => ({
    body: { ...STATS, by: ['action', 'actor.id', 'targets.id'] },
  })),
  same('POST /search', 'open brackets', () => ({ body: BRACKETS }), { ...MANY, refusal: 400 }),
  same('POST /search/stats', 'open brackets', () => ({ body: BRACKETS }), { ...MANY, refusal: 400 }),
  same('POST /proofs/label', 'chains', () => ({
    body: { chains: times(256, (at) => ({ label: `l${at}` })), read: 0, limit: 1_000 },
  })),
  same('POST /proofs/membership', 'bytes', () => ({ body: { event: 'x'.repeat(65_000) } }), MANY),
  same('POST /proofs/membership/bulk', 'digests', () => ({
    body: { eventDigests: times(1_000, (at) => hash('sha256', String(10 * at))) },
  })),
  fresh(
    'POST /proofs/incremental',
    'scattered',
    (end) => ({ body: { start: (7_919 * serial++) % end, end } }),
    MANY,
  ),
  same('POST /proofs/events', 'scattered', (at) => ({ body: { versions: scattered(at), at } }), UNBOUND),
  same(
    'POST /proofs/blocks',
    'large events',
    (at) => ({ body: { from: BATCH_EVENTS_MAX, limit: 4_096, at } }),
    UNBOUND,
  ),
  same('GET /events', 'a full page', () => query('/events', { from: 100, limit: 1_000 }), UNBOUND),
  fresh('GET /events/:version', 'a large event', () => ({ path: `/events/${serial++ % 8}` }), UNBOUND),
  same('GET /private/*', 'a large event', () => ({ path: '/private/payloads/000/0' }), UNBOUND),
  same('GET /tile/*', 'entries', () => ({ path: '/tile/entries/000' }), UNBOUND),
  same(
    'GET /tile/*',
    'spaces in a header',
    () => ({ path: '/tile/entries/000', headers: { 'accept-encoding': `a${' '.repeat(15_000)}b` } }),
    { ...MANY, ...UNBOUND },
  ),
  same('GET /snapshots', 'a full page', () => ({}), MANY),
  fresh(
    'GET /snapshots/:version',
    'scattered',
    (end) => ({ path: `/snapshots/${(7_919 * serial++) % end}` }),
    MANY,
  ),
  same('POST /suggestions/labels', 'a common substring', () => ({ body: { text: '1' } }), MANY),
  same('POST /suggestions/tenants', 'all', () => ({ body: {} }), UNBOUND),
  same('POST /tokens', 'a long label', () => ({ body: { label: 'x'.repeat(1_024) } })),
  same('GET /gateways/:range', 'plain', () => ({ path: GATEWAY })),
  same('GET /erasures/archive', 'plain', (version) => query('/erasures/archive', { version })),
  ...'/info /info/shards /health /healthcheck /livez /readyz /openapi.json /whoami /checkpoint /snapshots/latest /gateways /archive'
    .split(' ')
    .map((path) => same(`GET ${path}`, 'plain', () => ({}), MANY)),
];

export const ATTACKS: readonly Attack[] = [
  ...APPENDS,
  ...READS,
  same('POST /erasures', 'scattered', (version) => ({
    body: { ranges: scattered(version).map((first) => [first, first + 8]), reason: 'test' },
  })),
  // Each downgrade searches the tenant's events under its earlier plans.
  fresh(
    'POST /retention',
    'upgrades and downgrades',
    () => ({ body: { tenant: 'flooding', lifetimeMs: (2 + (serial++ % 64)) * DEFAULT_LIFETIME_MS } }),
    { isApplication: true },
  ),
];
