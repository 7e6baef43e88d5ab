// The log client: appends events, fetches proofs and verifies every response.
//
// A result with `verified: true` is signed by the signing key, is consistent with every snapshot
// this client has verified, and matches the request. A failed check throws a `verification` error;
// a check that could not run throws another kind. Without trust, results have `verified: false`.
//
// Retried appends are logged once. A withheld payload, an inconclusive receipt or a denied tenant
// check makes a result incomplete. It is returned only with `allowIncomplete`.
import { trimTrailingSlashes } from '../core/base/address.ts';
import { sleep as defaultSleep, startTimer } from '../core/base/sleep.ts';
import { type SignedSnapshotJson } from '../core/protocol/proofs/proof.ts';
import { PORTABLE } from '../core/protocol/proofs/verify.ts';
import { toTrustRoot, type TrustInput, type TrustRoot } from '../core/verify/trust.ts';
import { QedError } from '../core/base/errors.ts';
import { isObject } from '../core/base/json.ts';
import { copyArgument, rejectUnknownOptions, SCOPE, SWITCH, type OptionNames } from '../core/base/options.ts';
import { administration, CHANGE_HINT } from './admin/administration.ts';
import { type Administration } from './admin/api.ts';
import { senderOf } from './admin/change.ts';
import { type AdminConnection } from './admin/submit.ts';
import { add, addBulk, addDigests, type AddOptions, type BulkOptions } from './append/append.ts';
import { record, RECORD_HINT, type RecordedEvent, type RecordOptions } from './append/record.ts';
import { type AuditEvent } from './audit-event.ts';
import { requireComplete, type Checked } from '../core/verify/checks.ts';
import { type Added, type AddedBulk } from './append/send.ts';
import { createCoalescer } from './append/coalesce.ts';
import { type Info } from './responses.ts';
import { incremental, info, snapshot, type Incremental, type SnapshotFound } from './proof-requests.ts';
import {
  membership,
  memberships,
  type EventsQuery,
  type Membership,
  type MembershipQuery,
  type Memberships,
} from './membership.ts';
import { createCaller } from './transport/request-retry.ts';
import { type Evidence } from '../core/verify/evidence/evidence.ts';
import { readCredential } from '../core/verify/live/bound-credential.ts';
import { type ProofFile } from '../core/verify/saved/format.ts';
import { refresh, type FileRequest } from './verify-file.ts';
import { type QuickSearch, type QuickSearchOptions, type Search, type SearchOptions } from './search/api.ts';
import { quickSearch } from './search/quick/quick.ts';
import { search } from './search/search.ts';
import { findByLabel, type FindOptions, type LabelResult } from './find.ts';
import { type HeadStore } from '../core/verify/live/verified-head.ts';
import { list, type ListOptions, event, type EventFound, type Selection } from './list.ts';
import { type ReadFrom } from './transport/node-pool.ts';
import { readingSession, type Payload, type Session } from './session.ts';
import { type ReadScope } from '../core/verify/live/read-scope.ts';
import { tenantName, type TenantOption } from '../core/verify/live/session.ts';
import { suggestLabels, suggestTenants } from './suggestions.ts';
import { createViewerToken, type ViewerToken, type ViewerTokenOptions } from './viewer-token.ts';
import { fetchTransport, type Transport } from './transport/transport.ts';
import { type LoggedEvent } from '../core/verify/logged-event.ts';
import { type LabelQuery } from '../core/verify/queries/label-run.ts';
import { detectMissingSuffix } from './tenants.ts';
import { type TenantKey } from '../core/protocol/tenant.ts';
import { type ErasurePreview, type ErasurePreviewOptions } from './erasure/api.ts';
import { previewErasure } from './erasure/erasure.ts';
import { type SearchPrimitives } from '../core/search/verify/source.ts';
import { withRecord } from '../core/verify/live/recorded-session.ts';
import { openVerifier } from '../core/verify/live/open-verifier.ts';

export interface ClientOptions {
  /**
   * Base URLs of the log's nodes, such as `http://127.0.0.1:8800`. If one fails, the others are
   * tried.
   */
  readonly endpoints: readonly string[];
  /** Discovers and uses the other cluster members. Default: true. */
  readonly discover?: boolean | undefined;
  /**
   * Read preference. Default: round-robin over all nodes. Appends go to the leader if it is known,
   * but any node accepts them.
   */
  readonly readFrom?: ReadFrom | undefined;
  /**
   * Reads a node's local state, which may lack acknowledged changes. Works without a leader, for
   * public proofs and local keys. Default: false, so reads are linearizable.
   */
  readonly stale?: boolean | undefined;
  /** An API key or viewer token. A bound credential also selects its tenant. */
  readonly apiKey?: string | undefined;
  /**
   * The text of the log's trust file, or the vkey that `qed start` prints. `'none'` disables
   * verification.
   */
  readonly trust: TrustInput;
  /**
   * Returns a partly verified result instead of throwing. The caller must then read its `verdict`.
   * A failed check still throws. Default: false.
   */
  readonly allowIncomplete?: boolean | undefined;
  /** Persists the verified head across restarts. */
  readonly headStore?: HeadStore | undefined;
  /**
   * Called before the error is thrown when the log has signed conflicting statements. Store the
   * evidence.
   */
  readonly onEvidence?: ((evidence: Evidence) => void) | undefined;
  /** Rejects the latest snapshot if it is older than this. */
  readonly maxAgeMs?: number | undefined;
  /**
   * Timeout per call or page, including retries and verification. Default: 10 s for `record`, `add`
   * and `createViewerToken`, otherwise 30 s.
   */
  readonly timeoutMs?: number | undefined;
  /** Timeout per attempt. Default: 10 s. */
  readonly attemptMs?: number | undefined;
  /** If false, only digests and labels are sent. Default: true. */
  readonly sendPayloads?: boolean | undefined;
  /**
   * The tenant of appends and reads. Default: the tenant of a bound credential. See `ReadScope`.
   */
  readonly tenant?: TenantOption;
  /** The credential name that receipts must show. Default: not checked. */
  readonly writer?: string | undefined;
  /** Requires the payloads that had not expired at this past date. Default: now. */
  readonly payloadsAsOf?: Date | undefined;
  /** Runs a task after pending I/O. Default: `setImmediate` on Node, else a microtask. */
  readonly defer?: ((task: () => void) => void) | undefined;
  /** Hash and signature implementations. Default: OpenSSL on Node, else JavaScript. */
  readonly primitives?: SearchPrimitives | undefined;
  /** Sends the requests, for example through a proxy. Ignored with `transport`. */
  readonly fetch?: typeof fetch | undefined;
  /** Sends the HTTP requests. Default: `node:http` on Node, else `fetch`. */
  readonly transport?: Transport | undefined;
  /** The clock, in Unix milliseconds. Default: `Date.now`. */
  readonly now?: (() => number) | undefined;
  /** Returns secure random bytes. Default: `crypto.getRandomValues`. */
  readonly random?: ((length: number) => Uint8Array) | undefined;
  /** Waits, as between retries. Default: a timer. */
  readonly sleep?: ((milliseconds: number, signal?: AbortSignal) => Promise<void>) | undefined;
}

/**
 * A client of one log. Its methods throw a `QedError`, whose `kind` is `verification` if the log's
 * response must not be trusted. On a log with tenants, a read needs a `tenant`.
 */
export interface Client extends Administration {
  /**
   * Appends a standard audit event, and verifies the log's receipt. Each call logs a new event,
   * unless it repeats an `idempotencyKey`.
   *
   * @example
   * const { version } = await log.record({
   *   tenant: 'acme',
   *   action: 'document.deleted',
   *   actor: { id: 'usr_81' },
   *   targets: [{ type: 'document', id: 'doc_3' }],
   * });
   */
  readonly record: (event: AuditEvent, options?: RecordOptions) => Promise<RecordedEvent>;
  /**
   * Appends text, bytes or an object as one event, and verifies the log's receipt. The event is
   * logged once, even if the client has to retry. Concurrent calls are logged in any order.
   *
   * @example
   * const { version } = await log.add('alice pays bob 10', { labels: ['user:alice'] });
   */
  readonly add: (payload: Payload, options?: AddOptions) => Promise<Added>;
  /**
   * Appends up to 10,000 events in order, either all or none, and verifies the log's receipt.
   *
   * @example
   * const { versions } = await log.addBulk(['alice signs in', 'bob signs in'], {
   *   labels: [['user:alice'], ['user:bob']],
   * });
   */
  readonly addBulk: (payloads: readonly Payload[], options?: BulkOptions) => Promise<AddedBulk>;
  /**
   * Appends up to 10,000 events by the SHA-256 digests of their payloads, like `addBulk`. The log
   * can prove their membership, but has no payloads to return or search.
   */
  readonly addDigests: (eventDigests: readonly Uint8Array[], options?: BulkOptions) => Promise<AddedBulk>;
  /**
   * Proves that a payload is in the log, or that it is not. Absence is not an error, so test
   * `exists`. Wrap an object as `{ payload: object }`.
   *
   * @example
   * const { exists, version } = await log.membership('alice pays bob 10');
   */
  readonly membership: (query: MembershipQuery, options?: ReadScope) => Promise<Membership>;
  /**
   * Proves the membership of up to 1,000 payloads in one request. The result's `events` has null
   * for each one that is absent.
   */
  readonly memberships: (payloads: EventsQuery, options?: ReadScope) => Promise<Memberships>;
  /**
   * Finds all events that match a query, newest first, and proves that none is missing. The search
   * runs when you iterate over it, or call a method such as `count`. Pass any value that comes from
   * outside through `quoteValue`.
   *
   * @example
   * const denied = log.search('actor.id=usr_81 denied', { tenant: 'acme', since: '1h' });
   * for await (const { version, text } of denied) console.log(version, text);
   */
  readonly search: (query: string, options?: SearchOptions) => Search;
  /**
   * Lets the node find the matches, which is many times faster than a `search` that must scan. Each
   * match is verified, but others may be missing and counts are not proven, so the verdict is at
   * best `partial`.
   *
   * @example
   * const failures = log.quickSearch('outcome:failure', { tenant: 'acme', limit: 50 });
   * for await (const { version, text } of failures) console.log(version, text);
   */
  readonly quickSearch: (query: string, options?: QuickSearchOptions) => QuickSearch;
  /**
   * Finds the events that carry the labels, newest first, and proves that none in the log's index
   * is missing. `['a', ['b', 'c']]` means a AND (b OR c). To look inside payloads, use `search`.
   *
   * @example
   * for await (const { text } of log.findByLabel('user:alice', { limit: 50 })) console.log(text);
   */
  readonly findByLabel: (query: LabelQuery, options?: FindOptions) => LabelResult;
  /**
   * Reads the events of the versions `from` to `to`, both inclusive, oldest first, and proves that
   * none is missing. With a tenant or a label, it reads only their events, by the log's index.
   *
   * @example
   * for await (const event of log.list({ tenant: 'acme', from: 0, to: 99 }))
   *   console.log(event.version, event.payloadStatus, event.text);
   */
  readonly list: (options?: ListOptions) => AsyncGenerator<LoggedEvent, void>;
  /**
   * Shows what erasing the matches of a strict search would remove, and changes nothing until its
   * `run` is called. The query `*` selects a whole tenant. Needs the scopes read and erase.
   *
   * @example
   * const preview = await log.previewErasure('alice@acme.example', { tenant: 'acme' });
   * console.log(preview.erasable, preview.actors.values);
   * await preview.run({ reason: 'request 17' });
   */
  readonly previewErasure: (query: string, options?: ErasurePreviewOptions) => Promise<ErasurePreview>;
  /** Streams a copy of a saved proof that is linked to the current log, after a key is revoked. */
  readonly refresh: (file: ProofFile, request?: FileRequest) => AsyncGenerator<string, void>;
  /**
   * Proves that the log only grew between two versions. Each is rounded up to the end of its batch.
   */
  readonly incremental: (start: number, end: number) => Promise<Incremental>;
  /** Fetches and verifies the newest signed snapshot, or the first one that covers a version. */
  readonly snapshot: (version?: number) => Promise<SnapshotFound>;
  /**
   * Reads the event at a version, and proves that it is in the log. Throws `version-unknown` if the
   * log, or the selected tenant or label, has none there.
   *
   * @example
   * const { payload, payloadStatus } = await log.event(17);
   * console.log(payload ? `${payload.length} bytes` : payloadStatus);
   */
  readonly event: (version: number, options?: Selection) => Promise<EventFound>;
  /** Derives a tenant's key from the proven tenant secret, for use with a bound credential. */
  readonly tenantKey: (name: string) => Promise<TenantKey>;
  /** The name of the client's tenant, from the options or a bound credential. */
  readonly tenant: string | undefined;
  /**
   * Suggests labels that contain the text, ignoring case, or common ones for empty text. The list
   * is neither proven nor complete.
   */
  readonly suggestLabels: (text: string, options?: ReadScope) => Promise<readonly string[]>;
  /**
   * Suggests up to `limit` tenant names that contain the text, without a proof: 20 by default, and
   * at most 500. Needs an API key that is not bound to a tenant.
   */
  readonly suggestTenants: (text: string, limit?: number) => Promise<readonly string[]>;
  /**
   * Fetches what a node reports about itself. Nothing in it is verified, so never use its `vkey` as
   * `trust`.
   */
  readonly info: () => Promise<Info>;
  /**
   * Creates a short-lived read token and a console link for one tenant, or one label in it.
   *
   * @example
   * const { link } = await log.createViewerToken({ tenant: 'acme' });
   */
  readonly createViewerToken: (options?: ViewerTokenOptions) => Promise<ViewerToken>;
  /**
   * The trust configuration, also usable for files: `verifyFile(file, {}, client.trust)`.
   * Undefined if verification is disabled.
   */
  readonly trust: TrustRoot | undefined;
  /** Returns the latest snapshot that this client has verified, if any. Sends no request. */
  readonly head: () => Promise<SignedSnapshotJson | undefined>;
}

export const CLIENT_OPTIONS: OptionNames<ClientOptions> = {
  endpoints: true,
  discover: SWITCH,
  readFrom: true,
  stale: SWITCH,
  apiKey: true,
  trust: true,
  allowIncomplete: SWITCH,
  headStore: true,
  onEvidence: true,
  maxAgeMs: true,
  timeoutMs: true,
  attemptMs: true,
  sendPayloads: SWITCH,
  tenant: SCOPE,
  writer: true,
  payloadsAsOf: true,
  defer: true,
  primitives: true,
  fetch: true,
  transport: true,
  now: true,
  random: true,
  sleep: true,
};

// The options of each method.
const ORDERS = ['asc', 'desc'];
const ADD: OptionNames<AddOptions> = {
  idempotencyKey: true,
  labels: true,
  tenant: SCOPE,
  keyCreatedAt: true,
};
const RECORD: OptionNames<RecordOptions> = { idempotencyKey: true };
const BULK: OptionNames<BulkOptions> = { ...ADD, tenants: true };
const TENANT_READ: OptionNames<ReadScope> = { tenant: SCOPE };
const EVENT: OptionNames<Selection> = { ...TENANT_READ, label: SCOPE };
const FIND: OptionNames<FindOptions> = {
  ...TENANT_READ,
  from: true,
  to: true,
  loggedSince: true,
  loggedUntil: true,
  order: ORDERS,
  limit: true,
  digestsOnly: SWITCH,
  keepProof: SWITCH,
};
const ANY_SEARCH: OptionNames<Omit<SearchOptions, 'scan' | 'budget' | 'notes'>> = {
  strict: SWITCH,
  tenant: SCOPE,
  allTenants: SWITCH,
  system: SWITCH,
  from: true,
  to: true,
  since: true,
  until: true,
  time: ['event', 'log'],
  sort: ['version', 'time'],
  order: ORDERS,
  limit: true,
  signal: true,
  onProgress: true,
};
const SEARCH: OptionNames<SearchOptions> = { ...ANY_SEARCH, scan: SWITCH, budget: true, notes: SWITCH };
const QUICK_SEARCH: OptionNames<QuickSearchOptions> = { ...ANY_SEARCH, cursor: true };
const LIST: OptionNames<ListOptions> = {
  ...EVENT,
  allTenants: SWITCH,
  from: true,
  to: true,
};
const ERASURE: OptionNames<ErasurePreviewOptions> = {
  ...TENANT_READ,
  allTenants: SWITCH,
  quick: SWITCH,
  scan: SWITCH,
  signal: true,
  onProgress: true,
};
const VIEWER_TOKEN: OptionNames<ViewerTokenOptions> = {
  tenant: SCOPE,
  label: SCOPE,
  ttlSeconds: true,
  consoleUrl: true,
};

const APPEND_HINT = 'The events may be logged. Request a membership proof before you add them again.';

/**
 * The default timeout of calls that block a web request. A failover takes longest with etcd, whose
 * lease is 4 s.
 */
export const INTERACTIVE_TIMEOUT_MS = 10_000;

/** The calls that only read. A bundle with `createReadClient` has no code to append or erase. */
export type ReadClient = Omit<
  Client,
  'record' | 'add' | 'addBulk' | 'addDigests' | 'previewErasure' | 'createViewerToken' | keyof Administration
>;

const known: typeof rejectUnknownOptions = (subject, given, names) =>
  copyArgument(rejectUnknownOptions(subject, given, names));

const completeIn =
  (session: Session) =>
  <Result extends Checked>(result: Result, hint?: string): Result => {
    requireComplete(session, result.verdict.checks, hint);
    return result;
  };

/**
 * Creates a client that verifies the log's responses against `trust`. It connects on the first
 * call. Create one and share it, so that concurrent appends share requests.
 *
 * @example
 * const log = createClient({ endpoints: ['http://127.0.0.1:8800'], trust: vkey, apiKey });
 */
export function createClient(options: ClientOptions): Client {
  const session = openSession(rejectUnknownOptions('createClient', options, CLIENT_OPTIONS));
  const interactive = { ...session, timeoutMs: options.timeoutMs ?? INTERACTIVE_TIMEOUT_MS };
  const coalesce = createCoalescer(interactive);
  const complete = completeIn(session);
  return {
    ...readCalls(session),
    ...administration(adminConnection(session, options), session),
    async record(one, given) {
      const scope = known('record', isObject(one) && 'tenant' in one ? { tenant: one.tenant } : {}, ADD);
      const settings = { ...known('record', given, RECORD), ...scope };
      return complete(await record(interactive, coalesce, one, settings), RECORD_HINT);
    },
    add: async (one, given) =>
      complete(await add(interactive, coalesce, one, known('add', given, ADD)), APPEND_HINT),
    addBulk: async (events, given) =>
      complete(await addBulk(session, events, known('addBulk', given, BULK)), APPEND_HINT),
    addDigests: async (digests, given) =>
      complete(await addDigests(session, digests, known('addDigests', given, BULK)), APPEND_HINT),
    previewErasure: async (query, given) =>
      previewErasure(session, query, known('previewErasure', given, ERASURE)),
    createViewerToken: async (given) =>
      createViewerToken(interactive, options.endpoints[0]!, known('createViewerToken', given, VIEWER_TOKEN)),
  };
}

function adminConnection(session: Session, options: ClientOptions): AdminConnection {
  return {
    client: readCalls(readingSession(session)),
    send: senderOf(session, 'the change', CHANGE_HINT),
    // Only the credential changes: the verified head stays shared.
    reconnect: (apiKey) =>
      readCalls(readingSession({ ...session, caller: openSession({ ...options, apiKey }).caller })),
  };
}

export function createReadClient(options: ClientOptions): ReadClient {
  return readCalls(openSession(options));
}

function readCalls(session: Session): ReadClient {
  const complete = completeIn(session);
  return {
    membership: async (query, given) =>
      membership(withRecord(session), query, known('membership', given, TENANT_READ)).then(complete),
    memberships: async (events, given) =>
      memberships(withRecord(session), events, known('memberships', given, TENANT_READ)).then(complete),
    search: (query, given = {}) => search(session, query, known('search', given, SEARCH)),
    quickSearch: (query, given = {}) =>
      quickSearch(session, query, known('quickSearch', given, QUICK_SEARCH)),
    findByLabel: (query, given) =>
      findByLabel(session, copyArgument(query), known('findByLabel', given, FIND)),
    list: (given) => list(withRecord(session), known('list', given, LIST)),
    refresh: (file, request) => refresh(session, file, request),
    incremental: async (start, end) => incremental(session, start, end).then(complete),
    snapshot: async (version) => snapshot(session, version).then(complete),
    event: async (version, given) =>
      event(withRecord(session), version, known('event', given, EVENT)).then(complete),
    tenantKey: async (name) => ({
      name,
      key: copyArgument((await session.resolveTenant(name, { refetch: true }))!.key),
    }),
    tenant: tenantName(session.tenant),
    suggestLabels: async (text, given) =>
      suggestLabels(session, text, known('suggestLabels', given, TENANT_READ)),
    suggestTenants: (text, limit) => suggestTenants(session, text, limit),
    info: () => info(session),
    trust: session.trust,
    head: async () => session.head?.signedSnapshot(),
  };
}

export function openSession(options: ClientOptions): Session {
  const { now = Date.now, random = randomBytes, sleep = defaultSleep } = options;
  const primitives = options.primitives ?? PORTABLE;
  const trust = readTrust(options.trust);
  const { secret, tenant } = readCredential(options.apiKey, copyArgument(options.tenant));
  const { transport: plain = fetchTransport(options.fetch), defer = queueMicrotask } = options;
  const transport = trust ? detectMissingSuffix(plain, secret, tenant) : plain;
  const caller = createCaller({
    endpoints: checkEndpoints(options.endpoints),
    apiKey: secret,
    transport,
    now,
    sleep,
    after: options.sleep ? undefined : startTimer,
    jitter: () => random(1)[0]! / 256,
    attemptMs: options.attemptMs ?? 10_000,
    readFrom: options.readFrom ?? 'any',
    stale: options.stale,
    discover: options.discover ?? true,
  });
  const verifier = openVerifier(caller, {
    ...options,
    trust,
    tenant,
    primitives,
    now,
    sleep,
    // Browsers reject `queueMicrotask` as a method.
    defer: (task) => defer(task),
    timeoutMs: options.timeoutMs ?? 30_000,
  });
  return { ...verifier, caller, primitives, random, sendPayloads: options.sendPayloads ?? true };
}

/** Rejects a missing or empty `trust`, which JavaScript callers can pass by accident. */
function readTrust(trust: TrustInput | undefined): TrustRoot | undefined {
  if (trust === 'none') return undefined;
  if (trust !== undefined && trust !== '') return toTrustRoot(trust);
  throw new QedError('vkey-unknown', 'createClient requires the trust option', {
    hint: "Set trust to the log's vkey, which qed start prints. With trust: 'none', responses are not verified.",
  });
}

function randomBytes(length: number): Uint8Array {
  return crypto.getRandomValues(new Uint8Array(length));
}

/** True for an HTTP(S) URL without credentials, query or fragment. */
export function isBaseUrl(url: string): boolean {
  return /^https?:\/\/[^/\s?#@]+(?:\/[^\s?#]*)?$/.test(url);
}

function checkEndpoints(endpoints: readonly string[]): readonly string[] {
  // JavaScript callers are not type-checked.
  const isList: boolean = Array.isArray(endpoints);
  if (!isList || endpoints.length === 0) {
    throw new QedError('bad-request', 'endpoints must be a non-empty array of URLs', {
      hint: "Write endpoints: ['http://127.0.0.1:8800'].",
    });
  }
  return endpoints.map((endpoint) => {
    if (!isBaseUrl(endpoint)) {
      throw new QedError('bad-request', `invalid endpoint URL ${JSON.stringify(endpoint)}`, {
        hint: 'Use a URL such as http://127.0.0.1:8800.',
      });
    }
    return trimTrailingSlashes(endpoint);
  });
}
