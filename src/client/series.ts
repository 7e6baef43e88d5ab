// Queries a log and its successors as one series, starting from the log that the caller trusts.
// Each log names its successor, which must prove that it starts from that log's final state. A
// third party therefore cannot insert a log.
//
// Absence must be proven by every log. Closed logs must prove it in their final snapshot, because
// an earlier one could hide later events. An unreachable log is an error unless another log has the
// event.
//
// Every node has the log key, so a single node can forge a closure. With a policy, the quorum must
// therefore cosign the final snapshot. Without one, a majority of the endpoints that report the
// log must agree. An unreachable endpoint does not count, because it may serve another log.
import { type Predecessor, encodePredecessor, isClosed } from '../protocol/system-events/closing.ts';
import { twoSuccessors } from '../protocol/evidence/evidence.ts';
import { parseSignedSnapshot, type Snapshot } from '../protocol/proofs/proof.ts';
import { isSameEnd, type LogEnd } from '../protocol/proofs/succession.ts';
import { type Trust } from '../protocol/proofs/verify.ts';
import { isOrSucceeds } from '../crypto/log-key.ts';
import { policyFor, type Policy } from '../crypto/policy.ts';
import { formatVkey, parseVkey, type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { copyArgument, rejectUnknownOptions, SWITCH, type OptionNames } from '../base/options.ts';
import { isObject } from '../base/json.ts';
import { bytesOf } from './session.ts';
import { type EventQuery, type Membership } from './proof-requests.ts';
import {
  conclude,
  needsQuorum,
  passed,
  QUORUM_CHECK,
  requirePassed,
  type Check,
  type ClientVerdict,
} from './checks.ts';
import { createClient, isBaseUrl, SHARED_OPTIONS, type Client, type ClientOptions } from './client.ts';
import { changedField, type FieldRule } from './field-query.ts';
import { type FindOptions } from './find.ts';
import { isSameState, type HeadStore, type SavedHead } from './verified-head.ts';
import { type LoggedEvent } from './logged-event.ts';
import { resolveEndpoints, fetchOrigin } from './endpoint-resolver.ts';
import { successorMissing } from './successor.ts';
import { readCredential } from './tenants.ts';
import { fetchTransport } from './transport.ts';
import { type LabelQuery } from './query.ts';
import { portableHash } from '../crypto/hash.ts';
import { equalBytes } from '../crypto/encoding.ts';

export interface SeriesOptions extends Omit<ClientOptions, 'trust' | 'headStore'> {
  /** Nodes and archives of all logs in the series. Each is probed for its origin. */
  readonly endpoints: readonly string[];
  /** The vkey of the first log. A parsed key file also carries its rotations. */
  readonly trust: string | Verifier;
  /**
   * Witness policies. Each log uses the policy that names it in a `log` line, or else one without
   * such lines. If policies are given, a log that matches none is rejected.
   */
  readonly policies?: readonly Policy[] | undefined;
  /**
   * The current vkeys of successors that replace a log that lost its latest events. Get them from
   * the operator: anyone with a current or retired key of that log can sign a note that names
   * another. The series must reach each of them.
   */
  readonly acceptLoss?: readonly string[] | undefined;
  /**
   * Falls back to `https://<origin>`, without the API key, if no endpoint serves a log. Unsafe on
   * servers: an attacker with an old log's key controls the address. Default: false.
   */
  readonly findByName?: boolean | undefined;
  /** Persists the verified head of each log across restarts. */
  readonly headStoreOf?: ((vkey: string) => HeadStore | undefined) | undefined;
}

export interface SeriesLog {
  readonly origin: string;
  readonly vkey: string;
  readonly client: Client;
  /** Undefined while the log is open. */
  readonly end: LogEnd | undefined;
}

export type SeriesMembership =
  | {
      readonly exists: true;
      /** The log that contains the event. */
      readonly log: SeriesLog;
      readonly membership: Membership;
      /** Earlier logs that could not be queried, and may also contain the event. */
      readonly unavailable: readonly string[];
    }
  | {
      readonly exists: false;
      /** The logs that proved its absence. */
      readonly logs: readonly SeriesLog[];
      /** The time of the last log's snapshot, in Unix milliseconds. */
      readonly time: number;
      /** Logs that have lost their newest events. The event may have been among these. */
      readonly lost: readonly string[];
    };

export interface SeriesEvent extends LoggedEvent {
  /** The origin of the log that contains the event. */
  readonly origin: string;
}

export { type EventQuery };
export interface SeriesFindOptions extends Pick<FindOptions, 'limit' | 'digestsOnly' | 'byField'> {
  /** Called after the last event of each log. */
  readonly onVerdict?: ((verdict: ClientVerdict, origin: string) => void) | undefined;
}

export interface Series {
  /** All logs, the oldest first. Throws if one of them cannot be reached. */
  readonly logs: () => Promise<readonly SeriesLog[]>;
  /** Whether an event was ever logged, and where first. */
  readonly membership: (query: EventQuery) => Promise<SeriesMembership>;
  /** All events with a label, newest first, with a proof of completeness from each log. */
  readonly find: (label: LabelQuery, options?: SeriesFindOptions) => AsyncGenerator<SeriesEvent, void>;
}

/** Stops an attacker from serving an endless chain of successors. */
const LOGS_MAX = 100;
/** `confirm` applies `acceptLoss`, after it has compared the notes of all endpoints. */
const ANY_END = { acceptNote: true };
export const SERIES_OPTIONS: OptionNames<SeriesOptions> = {
  ...SHARED_OPTIONS,
  policies: true,
  acceptLoss: true,
  findByName: SWITCH,
  headStoreOf: true,
};
const FIND_OPTIONS: OptionNames<SeriesFindOptions> = {
  limit: true,
  digestsOnly: SWITCH,
  byField: SWITCH,
  onVerdict: true,
};

export function openSeries(options: SeriesOptions): Series {
  return openPrefix(options, Infinity);
}

/** The trusted log and its verified successor, if any. Later logs need not be reachable. */
export function logAndSuccessor(options: SeriesOptions): Promise<readonly SeriesLog[]> {
  return openPrefix(options, 2).logs();
}

export function readAcceptLoss(vkeys: readonly string[] = []): readonly Verifier[] {
  // JavaScript callers are not type-checked.
  const isList: boolean = Array.isArray(vkeys) && vkeys.every((one) => typeof one === 'string');
  if (!isList) throw new QedError('bad-request', 'acceptLoss must be an array of vkeys');
  return vkeys.map((one) => parseVkey(one));
}

/** The first `length` logs of a series. */
function openPrefix(options: SeriesOptions, length: number): Series {
  const {
    endpoints: givenEndpoints,
    trust,
    policies: givenPolicies = [],
    headStoreOf,
    acceptLoss,
    findByName = false,
    ...shared
  } = rejectUnknownOptions('openSeries', options, SERIES_OPTIONS);
  const [endpoints, policies] = [copyArgument(givenEndpoints), [...givenPolicies]];
  const transport = options.transport ?? fetchTransport();
  const first = typeof trust === 'object' ? trust : parseVkey(trust);
  const accepted = readAcceptLoss(acceptLoss);
  // A gateway, which opens a prefix, keeps the option after it has switched to that successor.
  if (length === Infinity && accepted.some(({ name }) => name === first.name))
    throw new QedError(
      'bad-request',
      `acceptLoss names the first log, ${first.name}: trust that key instead`,
    );
  /** Applies to every log, also to one that does not get the bound credential. */
  const { tenant } = readCredential(shared.apiKey, copyArgument(shared.tenant));
  /** The verified part of the chain. Safe to cache, because closed logs are immutable. */
  const known: SeriesLog[] = [];

  /** Extends the chain of successors. Returns the error if it cannot reach the last log. */
  async function follow(): Promise<QedError | undefined> {
    const resolved = await resolveEndpoints(transport, endpoints);

    async function open(log: Verifier): Promise<SeriesLog> {
      const vkey = formatVkey(log);
      const found = { origin: log.name, vkey, end: undefined };
      const own = resolved.get(log.name);
      if (own) return { ...found, client: clientOf(log, { endpoints: own }) };
      const url = `https://${log.name}`;
      if (findByName && isBaseUrl(url) && (await fetchOrigin(transport, url)) === log.name)
        return { ...found, client: clientOf(log, { endpoints: [url], apiKey: undefined }) };
      // An unreachable endpoint may serve this log. Trying it yields a more useful error.
      const unreachable = resolved.get(undefined);
      if (unreachable) return { ...found, client: clientOf(log, { endpoints: unreachable }) };
      throw new QedError('unreachable', `no endpoint serves ${log.name}`, {
        hint: `Add an endpoint for ${vkey}.`,
      });
    }

    if (known.length === 0) known.push(await open(first));
    while (known.length < length) {
      const last = known.at(-1)!;
      const end = last.end ?? (await last.client.end(ANY_END));
      if (!end) return findUnreached();
      if (!last.end) await confirm(last, end, [...new Set(resolved.get(last.origin))]);
      known.splice(-1, 1, { ...last, end });
      // A gateway, which opens a prefix, may have verified the events that it redelivers.
      if (length === Infinity) await checkWithinEnd(last, end, headStoreOf?.(last.vkey));
      if (!end.successor) return findUnreached();
      checkNext(end.successor);
      try {
        const next = await open(end.successor);
        await checkPredecessor(next, { ...end, origin: last.origin });
        checkConfirmedKey(next);
        known.push(next);
      } catch (error) {
        if (!(error instanceof QedError) || error.kind === 'verification') throw error;
        return queryFailed(end.successor.name, error);
      }
    }
    return undefined;
  }

  /** A proxy can hide a successor note, because no entry records it. */
  function findUnreached(): QedError | undefined {
    const unreached = accepted.find(({ name }) => !known.some(({ origin }) => origin === name));
    if (!unreached || length !== Infinity) return undefined;
    return new QedError(
      'unreachable',
      `the series ends at ${known.at(-1)!.origin}, before ${unreached.name}`,
      {
        hint: 'Use a node or archive of that log that has its successor note.',
      },
    );
  }

  /** A log is named by its first key, which may be stolen. A query has followed its rotations. */
  function checkConfirmedKey({ origin, client }: SeriesLog): void {
    const other = accepted.find((one) => one.name === origin && !isOrSucceeds(client.trust!.log, one));
    if (other)
      throw new QedError(
        'note-unsigned',
        `${origin} does not sign with the confirmed key ${formatVkey(other)}`,
        {
          hint: 'The endpoint may serve a fork. Contact the log operator.',
        },
      );
  }

  function clientOf(log: Verifier, own: Partial<ClientOptions>): Client {
    const vkey = formatVkey(log);
    const trusted: Trust = { log, policy: policyFor(policies, log) };
    const store = headStoreOf?.(vkey);
    const headStore: HeadStore = {
      load: async () => store?.load(),
      async save(head, previous) {
        const end = known.find(({ origin }) => origin === log.name)?.end;
        if (end) requireFinal(snapshotOf(head), end);
        await store?.save(head, previous);
      },
    };
    return createClient({ ...shared, tenant, endpoints, transport, trust: trusted, headStore, ...own });
  }

  /** Throws unless the witness quorum or a majority of endpoints confirms the final state. */
  async function confirm(
    { origin, vkey, client }: SeriesLog,
    end: LogEnd,
    resolved: readonly string[],
  ): Promise<void> {
    const log = parseVkey(vkey);
    const isCosigned = end.note === undefined && needsQuorum(policyFor(policies, log));
    const others = isCosigned || resolved.length < 2 ? [] : resolved;
    // One endpoint must not change the stored head: it may be outvoted.
    const headStore: HeadStore = { load: () => client.head(), save: () => Promise.resolve() };
    const own = { trust: client.trust!, headStore, discover: false, onRotated: undefined };
    const responses = await Promise.allSettled(
      others.map((endpoint) => clientOf(log, { ...own, endpoints: [endpoint] }).end(ANY_END)),
    );
    for (const one of responses)
      if (one.status === 'rejected' && isContradiction(one.reason)) throw one.reason;
    const ends = responses.flatMap((one) => (one.status === 'fulfilled' && one.value ? [one.value] : []));
    for (const other of ends) checkSameSuccessor(log, end, other);
    if (end.closedAt === null && !accepted.some(({ name }) => name === end.successor!.name))
      throw new QedError(
        'query-mismatch',
        `a note claims that ${origin} has lost its newest events, and names the unconfirmed successor ${end.successor!.name}`,
        {
          hint: "Get the successor's current vkey from the log operator, and pass it as acceptLoss (--accept-loss).",
        },
      );
    if (others.length === 0) return;
    const matching = ends.filter((other) => isSameEnd(other, end));
    if (matching.length * 2 > resolved.length) return;
    throw new QedError(
      'busy',
      `only ${matching.length} of ${resolved.length} endpoints of ${origin} confirm its final state`,
      {
        hint: 'A single node could forge it. Retry when more endpoints are reachable.',
      },
    );
  }

  /** Two signed notes with different successors are evidence, whichever has the majority. */
  function checkSameSuccessor(log: Verifier, one: LogEnd, other: LogEnd): void {
    if (one.note === undefined || other.note === undefined) return;
    const vkeys = new Set([one, other].map(({ successor }) => successor && formatVkey(successor)));
    if (vkeys.size === 1) return;
    options.onEvidence?.(twoSuccessors(log, one.note, other.note));
    throw new QedError(
      'consistency-mismatch',
      `${log.name} has named two successors: ${[...vkeys].join(' and ')}`,
    );
  }

  function checkNext({ name, publicKey }: Verifier): void {
    const isKnown = known.some(({ vkey }) => parseVkey(vkey).publicKey.join() === publicKey.join());
    if (isKnown) throw new QedError('query-mismatch', `${name} reuses the key of an earlier log`);
    if (known.length < LOGS_MAX) return;
    throw new QedError('query-mismatch', `the series has more than ${LOGS_MAX} logs`);
  }

  /**
   * A wrong tenant key proves every query empty, and a successor may have another tenant secret.
   * The caller's key therefore counts only for the log that the caller trusts.
   */
  function unprovenTenant({ origin }: SeriesLog, position: number): QedError | undefined {
    if (position === 0 || typeof tenant !== 'object') return undefined;
    return new QedError('tenant-unproven', `cannot prove that the tenant key is valid in ${origin}`, {
      hint: 'Select the tenant by name with an unbound read key, or query each log with a key that it issued.',
    });
  }

  let following: ReturnType<typeof follow> | undefined;
  const followOnce = (): ReturnType<typeof follow> =>
    (following ??= follow().finally(() => (following = undefined)));

  async function logs(): Promise<readonly SeriesLog[]> {
    const failure = await followOnce();
    if (failure) throw failure;
    return [...known];
  }

  async function membership(query: EventQuery, given?: object): Promise<SeriesMembership> {
    // An ignored `tenant` would prove absence in another tenant.
    rejectUnknownOptions('membership', given, {});
    const failure = await followOnce();
    // Only a confirmed successor authenticates the logs before it, whose keys may be stolen.
    if (failure && findUnreached()) throw failure;
    const all = [...known];
    const responses = await Promise.all(
      all.map(async (log, i) => {
        const response = await queryLog(log, query);
        return response instanceof QedError || response.exists
          ? response
          : (unprovenTenant(log, i) ?? response);
      }),
    );
    for (const [i, response] of responses.entries()) {
      if (response instanceof QedError || !response.exists) continue;
      const unavailable = all.slice(0, i).filter((_, before) => responses[before] instanceof QedError);
      return {
        exists: true,
        log: all[i]!,
        membership: response,
        unavailable: unavailable.map(({ origin }) => origin),
      };
    }
    let time = 0;
    for (const response of responses) {
      if (response instanceof QedError) throw response;
      ({ time } = response.signedSnapshot.snapshot);
    }
    if (failure) throw failure;
    await checkStillOpen(all.at(-1)!);
    const lost = all.filter(({ end }) => end?.closedAt === null).map(({ origin }) => origin);
    return { exists: false, logs: all, time, lost };
  }

  async function* find(label: LabelQuery, given: SeriesFindOptions = {}) {
    const { limit = Infinity, onVerdict, ...rest } = rejectUnknownOptions('find', given, FIND_OPTIONS);
    let left = limit;
    const rules: FieldRule[] = [];
    let unproven: QedError | undefined;
    for (const [i, log] of [...(await logs()).entries()].toReversed()) {
      unproven ??= unprovenTenant(log, i);
      const { origin, client, end } = log;
      const found = client.find(label, { ...rest, limit: left, linearizable: end !== undefined });
      const checkFinal = async (): Promise<void> => {
        if (end && (found.proven?.to !== end.size - 1 || !isFinal(await headOf(client), end)))
          throw queryFailed(origin, finalSnapshotMissing(end));
      };
      let count = 0;
      for await (const event of found) {
        // Also before the first event, or an old snapshot would leave a gap in the stream.
        if (count++ === 0) await checkFinal();
        left -= 1;
        yield { ...event, origin };
      }
      await checkStillOpen(log);
      await checkFinal();
      requirePassed(found.verdict.checks.filter(({ name }) => name === 'label'));
      onVerdict?.(found.verdict, origin);
      rules.push(...found.rules);
      if (left <= 0) break;
    }
    if (unproven) throw unproven;
    const name = changedField(rules);
    if (name === undefined) return;
    const message = `rule "${name}" is absent or different in some logs, so matches may be missing`;
    requirePassed([{ name: 'label', status: 'incomplete', message }]);
  }

  return {
    logs,
    membership: async (query, given?: object) => membership(copyEventQuery(query), given),
    find: (label, given) => find(copyArgument(label), copyArgument(given)),
  };
}

/**
 * The verdict on logs that a series has returned, and on the results from them. Following a series
 * applies the policy of each log and the maximum age, and throws if one is not satisfied.
 */
export function seriesVerdict(
  logs: readonly SeriesLog[],
  maxAgeMs: number | undefined,
  results: readonly Check[],
): ClientVerdict {
  const policies = logs.map(({ client }) => client.trust?.policy);
  const policy = policies.every(needsQuorum) ? policies[0] : undefined;
  const checks = logs.map(({ vkey }) => passed('signature', `trusted key ${vkey}`));
  if (policy) checks.push(QUORUM_CHECK);
  if (maxAgeMs !== undefined)
    checks.push(passed('freshness', `the last log is closed or at most ${maxAgeMs / 1000} s old`));
  checks.push(passed('series', logs.map(({ origin }) => origin).join(', then ')), ...results);
  const caveats = logs
    .filter(({ end }) => end?.closedAt === null)
    .map(({ origin }) => `events that ${origin} has lost`);
  // No entry records an end after a loss, so no snapshot can prove that there is none.
  for (const { origin } of logs.filter(({ end }) => !end))
    caveats.push(`whether a successor unknown to its nodes has replaced ${origin} after a loss`);
  return conclude({ trust: { policy }, maxAgeMs }, ['series'], checks, caveats).verdict;
}

/** Throws if a response from the supposedly last log came from its closed state. */
async function checkStillOpen({ origin, client, end }: SeriesLog): Promise<void> {
  if (!end && isClosed(await headOf(client))) throw successorMissing(origin);
}

async function headOf(client: Client): Promise<Snapshot> {
  return parseSignedSnapshot(await client.head()).snapshot;
}

/**
 * `end` cannot compare a note with a larger head. That head may be from a fork, and so may the
 * predecessor that was proven in it.
 */
async function checkWithinEnd(
  { origin, client }: SeriesLog,
  end: LogEnd,
  store: HeadStore | undefined,
): Promise<void> {
  // Another client may have changed the store.
  const heads = [await client.head(), (await store?.load()) as SavedHead | undefined];
  const version = Math.max(...heads.map((head) => (head ? snapshotOf(head).version : -1)));
  if (version >= end.size)
    throw new QedError(
      'head-rollback',
      `${origin} ends at size ${end.size}, but version ${version} was verified`,
      {
        hint: 'If those events were lost, use a node restored from the archive, and a new pins file or head store.',
      },
    );
}

/** An endpoint that is only behind may be an honest node that lags. */
function isContradiction(error: unknown): boolean {
  if (!(error instanceof QedError) || error.kind !== 'verification') return false;
  return error.code !== 'head-rollback' && error.code !== 'head-stale';
}

function snapshotOf({ rotations: _, ...signed }: SavedHead): Snapshot {
  return parseSignedSnapshot(signed).snapshot;
}

/** A successor note does not become the head, so a key holder could otherwise extend or fork it. */
function requireFinal(snapshot: Snapshot, end: LogEnd): void {
  // An honest node can lag, or still have the lost events.
  if (snapshot.version !== end.size - 1) throw finalSnapshotMissing(end);
  if (!isFinal(snapshot, end))
    throw new QedError('consistency-mismatch', `version ${snapshot.version} contradicts the end of the log`);
}

function isFinal(snapshot: Snapshot, { size, root }: LogEnd): boolean {
  return isSameState(snapshot, { version: size - 1, historyDigest: root });
}

/** Throws unless the log's first event references its predecessor's final state. */
async function checkPredecessor({ origin, client }: SeriesLog, old: Predecessor): Promise<void> {
  // Any writer can log the same bytes, so the kind decides.
  const expected = portableHash.digest(encodePredecessor(old));
  for await (const { version, eventDigest } of client.find('qed:predecessor', { digestsOnly: true }))
    if (version === 0 && equalBytes(eventDigest, expected)) return;
  throw new QedError('query-mismatch', `${origin} does not start from the final state of ${old.origin}`);
}

function copyEventQuery(query: EventQuery): EventQuery {
  const hasEvent = isObject(query) && 'event' in query;
  return copyArgument(hasEvent ? { ...query, event: bytesOf(query.event) } : query);
}

/** Throws verification failures. Returns other errors, which mean that the log is unavailable. */
async function queryLog(
  { origin, client, end }: SeriesLog,
  query: EventQuery,
): Promise<Membership | QedError> {
  try {
    // A lagging node may lack the last entries.
    const found = await client.membership(query, { linearizable: end !== undefined });
    requirePassed(found.verdict.checks);
    if (!end || isFinal(found.signedSnapshot.snapshot, end)) return found;
    return queryFailed(origin, finalSnapshotMissing(end));
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'verification') throw error;
    return queryFailed(origin, error);
  }
}

function finalSnapshotMissing({ size }: LogEnd): QedError {
  return new QedError('busy', `its nodes did not return its final snapshot of size ${size}`);
}

/** An archive has all entries but no hyper tree, so it cannot serve queries. */
function queryFailed(origin: string, cause: QedError): QedError {
  return cause.code === 'not-found'
    ? new QedError('unreachable', `cannot query ${origin}: only its archive is available`, {
        cause,
        hint: 'Run qed archive restore and start the node. It serves the log read-only.',
      })
    : new QedError('unreachable', `cannot query ${origin}: ${cause.message}`, {
        cause,
        hint: cause.hint,
      });
}
