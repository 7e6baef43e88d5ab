// The relay's client for the log, under one version of the trust file.
import { z } from 'zod';
import { QedError } from '../../core/base/errors.ts';
import { isApplicationKey } from '../../core/protocol/api-key.ts';
import { type CallResult, type IndexReport } from '../../client/append/send.ts';
import { openSession } from '../../client/client.ts';
import { withOrigin, type Session } from '../../client/session.ts';
import { deadline, tenantName } from '../../core/verify/live/session.ts';
import { get } from '../../core/verify/live/caller.ts';
import { type Caller } from '../../client/transport/request-retry.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { rememberValid } from '../../core/crypto/ed25519.ts';
import { nativeVerify } from '../../core/crypto/ed25519-node.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { APPLY_SETTINGS } from '../../server/http-toolkit/apply-settings.ts';
import { appendInOrder, type Append, type Outcome } from './append-in-order.ts';
import { lookUp, type Lookup } from './lookup.ts';
import { type LogPosition, type OutboxRow } from './outbox.ts';

export interface Connection {
  readonly endpoints: readonly string[];
  readonly apiKey: string | undefined;
  readonly discover: boolean;
  readonly transport: Transport;
  /** Unix milliseconds. */
  readonly now: () => number;
}

/** Every position is proven, and all are in one history. */
export interface LogClient {
  /** The tenant of a bound API key. */
  readonly tenant: string | undefined;
  /** A lower bound of the archived entries, by the node's word. Infinity without an archive. */
  readonly archivedSize: () => Promise<number>;
  readonly lookUp: (rows: readonly OutboxRow[]) => Promise<readonly Lookup[]>;
  /** Makes one request, in which no row overtakes an earlier one of its tenant. */
  readonly append: (appends: readonly Append[]) => Promise<readonly Outcome<LogPosition & IndexReport>[]>;
}

const REQUEST_MS = 10_000;
/** Less than the shortest Retry-After. */
const RETRY_MS = 900;

const USE_PRIVATE_ADDRESS =
  "If this relay is on the log's own machine, and that machine cannot reach its public address, " +
  `delete QED_ENDPOINT from /etc/qed/relay.env to use the private one. ${APPLY_SETTINGS}`;

const nodeInfo = z.object({ vkey: z.string() });
const archiveStatus = z.object({ archivedSize: z.int().nullable() });

function payloadsNotStored(): QedError {
  return new QedError('payload-not-stored', 'the log did not store the payload of an event', {
    hint: 'The relay deletes delivered events from the database, so find the node or proxy that dropped the payload. Then restart the relay.',
  });
}

/**
 * Adds the remedy for a machine that cannot reach its own public address. An error without a cause
 * is a response, so the address was reached.
 */
function withPrivateAddressHint(error: unknown, { endpoints, apiKey }: Connection): unknown {
  const mayBePublic = isApplicationKey(apiKey) && endpoints.every((url) => url.startsWith('https:'));
  if (!mayBePublic || !(error instanceof QedError) || error.code !== 'unreachable' || !error.cause)
    return error;
  return new QedError(error.code, error.message, {
    hint: [error.hint, USE_PRIVATE_ADDRESS].join(' ').trim(),
    cause: error.cause,
  });
}

/** Returns a check that a node responds. It yields the unverified vkey. */
export function createNodeCheck(connection: Connection): () => Promise<string> {
  const session = openSession({ ...connection, trust: 'none', readFrom: 'leader', timeoutMs: REQUEST_MS });
  return async () => {
    const json = await session.caller.callJson(get('/info'), deadline(session)).catch((error: unknown) => {
      throw withPrivateAddressHint(error, connection);
    });
    const { data } = nodeInfo.safeParse(json);
    if (!data) throw new QedError('server-failed', 'invalid response from the log for /info');
    return data.vkey;
  };
}

export function createLogClient(connection: Connection, trust: string): LogClient {
  const session = withBriefRetries(
    openSession({
      ...connection,
      trust,
      primitives: { hash: nativeHash, verify: rememberValid(nativeVerify) },
      defer: setImmediate,
      readFrom: 'leader',
      timeoutMs: REQUEST_MS,
    }),
  );
  return {
    tenant: tenantName(session.tenant),
    archivedSize: () => readArchivedSize(session),
    lookUp: (rows) => lookUp(session, rows),
    append: async (appends) => (await appendInOrder(session, appends)).map(requirePayload),
  };
}

function requirePayload(outcome: Outcome<CallResult>): Outcome<LogPosition & IndexReport> {
  if (!outcome || 'error' in outcome) return outcome;
  const { versionFirst: version, time, verdict, unindexed } = outcome.result;
  // A wrong log time also makes a receipt incomplete, but appending again would not correct it.
  if (verdict.checks.some(({ code }) => code === 'payload-not-stored')) return { error: payloadsNotStored() };
  return { result: { version, time, unindexed: unindexed! } };
}

async function readArchivedSize(session: Session): Promise<number> {
  const until = deadline(session);
  const json = await withOrigin(session, until, (headers) =>
    session.caller.callJson({ ...get('/archive'), headers }, until),
  );
  const { data } = archiveStatus.safeParse(json);
  if (!data) throw new QedError('server-failed', 'the log returned an invalid archive size');
  return data.archivedSize ?? Infinity;
}

/** Makes appends fail instead of waiting out a rate limit, which would delay all other tenants. */
function withBriefRetries(session: Session): Session {
  const { caller, now } = session;
  const callJson: Caller['callJson'] = (request, until) =>
    request.isWrite
      ? caller.callJson({ ...request, waitMs: REQUEST_MS }, now() + RETRY_MS)
      : caller.callJson(request, until);
  return { ...session, caller: { ...caller, callJson } };
}
