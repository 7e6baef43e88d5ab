// The error class of qed and the closed list of its codes. docs/reference/errors.md shows the same
// table, and a test compares them.
//
// Every error has exactly one kind:
// - caller: The request is invalid. Retrying does not help.
// - unavailable: A disk, the network or another process failed. Nothing is known to be wrong with
//   the data, and trying again later may help.
// - verification: A proof, a signature or stored data failed verification.
// - bug: An internal invariant is violated.
//
// Callers compare `code`, never messages. A check that could not run is never `verification`.

export type ErrorKind = 'caller' | 'unavailable' | 'verification' | 'bug';

interface ErrorRow {
  readonly kind: ErrorKind;
  /** HTTP response status. */
  readonly status: number;
}

const rows = {
  // --- caller: events, versions, queries
  'bad-request': { kind: 'caller', status: 400 },
  'batch-empty': { kind: 'caller', status: 400 },
  'batch-too-large': { kind: 'caller', status: 413 },
  'digest-malformed': { kind: 'caller', status: 400 },
  'version-malformed': { kind: 'caller', status: 400 },
  'version-unknown': { kind: 'caller', status: 404 },
  'range-reversed': { kind: 'caller', status: 400 },
  'log-empty': { kind: 'caller', status: 404 },
  'system-event-rejected': { kind: 'caller', status: 409 },
  'confirmation-required': { kind: 'caller', status: 409 },
  'format-unsupported': { kind: 'caller', status: 409 },
  'time-backwards': { kind: 'caller', status: 400 },
  'record-out-of-order': { kind: 'caller', status: 400 },
  'record-malformed': { kind: 'caller', status: 400 },

  // --- caller: keys and notes that the caller configures
  'key-missing': { kind: 'caller', status: 400 },
  'key-malformed': { kind: 'caller', status: 400 },
  'key-weak': { kind: 'caller', status: 400 },
  'key-permissions': { kind: 'caller', status: 400 },
  'key-encrypted': { kind: 'caller', status: 400 },
  'key-exists': { kind: 'caller', status: 409 },
  'key-file-failed': { kind: 'unavailable', status: 503 },
  'name-malformed': { kind: 'caller', status: 400 },
  'trace-malformed': { kind: 'caller', status: 400 },

  // --- verification: proofs, signatures and heads
  'proof-malformed': { kind: 'verification', status: 422 },
  'query-mismatch': { kind: 'verification', status: 422 },
  'note-malformed': { kind: 'verification', status: 422 },
  'note-unsigned': { kind: 'verification', status: 422 },
  'signature-invalid': { kind: 'verification', status: 422 },
  'origin-mismatch': { kind: 'verification', status: 422 },
  'snapshot-mismatch': { kind: 'verification', status: 422 },
  'history-mismatch': { kind: 'verification', status: 422 },
  'hyper-mismatch': { kind: 'verification', status: 422 },
  'index-mismatch': { kind: 'verification', status: 422 },
  'header-mismatch': { kind: 'verification', status: 422 },
  'payload-mismatch': { kind: 'verification', status: 422 },
  'chain-broken': { kind: 'verification', status: 422 },
  'erasure-mismatch': { kind: 'verification', status: 422 },
  'receipt-mismatch': { kind: 'verification', status: 422 },
  'consistency-mismatch': { kind: 'verification', status: 422 },
  'head-rollback': { kind: 'verification', status: 422 },
  'history-lost': { kind: 'verification', status: 422 },
  'entry-backdated': { kind: 'verification', status: 422 },
  'log-invalid': { kind: 'verification', status: 422 },
  'evidence-void': { kind: 'verification', status: 422 },

  // --- client: the request or the verification could not run
  'head-stale': { kind: 'unavailable', status: 503 },
  'header-missing': { kind: 'unavailable', status: 503 },
  'tenant-key-missing': { kind: 'caller', status: 400 },
  'tenant-required': { kind: 'caller', status: 400 },
  'tenant-unproven': { kind: 'caller', status: 409 },
  'payload-withheld': { kind: 'unavailable', status: 503 },
  'payload-not-stored': { kind: 'caller', status: 409 },
  'receipt-time': { kind: 'unavailable', status: 503 },
  'receipt-keyless': { kind: 'caller', status: 400 },
  'erasure-time': { kind: 'unavailable', status: 503 },
  'result-incomplete': { kind: 'unavailable', status: 503 },
  'vkey-unknown': { kind: 'caller', status: 400 },
  'trust-outdated': { kind: 'caller', status: 409 },
  'key-revoked': { kind: 'caller', status: 409 },
  unreachable: { kind: 'unavailable', status: 503 },
  'server-failed': { kind: 'unavailable', status: 502 },

  // --- unavailable: storage
  'cosignatures-missing': { kind: 'unavailable', status: 503 },
  'store-locked': { kind: 'unavailable', status: 503 },
  'store-full': { kind: 'unavailable', status: 503 },
  'store-failed': { kind: 'unavailable', status: 503 },
  'store-stalled': { kind: 'unavailable', status: 503 },
  'store-closed': { kind: 'unavailable', status: 503 },
  'block-damaged': { kind: 'unavailable', status: 503 },
  'store-corrupt': { kind: 'verification', status: 500 },

  // --- the archive
  'archive-silent': { kind: 'unavailable', status: 503 },
  'archive-damaged': { kind: 'verification', status: 500 },
  'archive-foreign': { kind: 'verification', status: 422 },

  // --- unavailable: the replicated log
  'payloads-unavailable': { kind: 'unavailable', status: 503 },
  busy: { kind: 'unavailable', status: 503 },
  'outcome-unknown': { kind: 'unavailable', status: 503 },
  'not-attempted': { kind: 'unavailable', status: 503 },
  'key-unconfirmed': { kind: 'unavailable', status: 503 },
  'no-leader': { kind: 'unavailable', status: 503 },
  'clock-wrong': { kind: 'unavailable', status: 503 },
  'expiry-paused': { kind: 'unavailable', status: 503 },
  'etcd-refused': { kind: 'unavailable', status: 503 },
  'etcd-lost': { kind: 'verification', status: 500 },
  'engine-mismatch': { kind: 'caller', status: 409 },
  'read-only': { kind: 'unavailable', status: 503 },
  'upgrade-required': { kind: 'unavailable', status: 503 },
  'other-cluster': { kind: 'unavailable', status: 503 },
  'node-removed': { kind: 'unavailable', status: 503 },
  'join-outdated': { kind: 'caller', status: 409 },
  'leave-outdated': { kind: 'caller', status: 409 },
  diverged: { kind: 'verification', status: 500 },

  // --- caller: the HTTP API and the command line
  'body-too-large': { kind: 'caller', status: 413 },
  'media-unsupported': { kind: 'caller', status: 415 },
  'not-found': { kind: 'caller', status: 404 },
  'key-reused': { kind: 'caller', status: 409 },
  'digest-present': { kind: 'caller', status: 409 },
  'range-taken': { kind: 'caller', status: 409 },
  'offset-mismatch': { kind: 'caller', status: 409 },
  'spool-full': { kind: 'unavailable', status: 503 },
  'snapshot-conflict': { kind: 'caller', status: 409 },
  unauthorized: { kind: 'caller', status: 401 },
  forbidden: { kind: 'caller', status: 403 },
  'host-unknown': { kind: 'caller', status: 421 },
  'rate-limited': { kind: 'unavailable', status: 429 },
  'request-timeout': { kind: 'unavailable', status: 408 },
  'search-timeout': { kind: 'caller', status: 422 },
  'search-unsupported': { kind: 'caller', status: 400 },
  'option-malformed': { kind: 'caller', status: 400 },
  'node-mismatch': { kind: 'caller', status: 409 },
  'address-taken': { kind: 'unavailable', status: 503 },

  // --- bug
  bug: { kind: 'bug', status: 500 },
} as const satisfies Record<string, ErrorRow>;

export type ErrorCode = keyof typeof rows;
export const errorTable: Readonly<Record<ErrorCode, ErrorRow>> = rows;

/** Validates a code received from another process. */
export function isErrorCode(code: unknown): code is ErrorCode {
  return typeof code === 'string' && Object.hasOwn(rows, code);
}

/** The salt and time that `record` generated for the first attempt to send an audit event. */
export interface OriginalValues {
  readonly salt: string;
  readonly occurredAt: string;
}

/** Something of the operator's that a hint can ask to check or change. */
export type Setting =
  | 'empty-path'
  | 'path-in-use'
  | 'archive'
  | 'lost-archive'
  | 'new-key-file'
  | 'bucket-credentials'
  | 'bucket-address';

/** A hint, and the settings that it names. */
export interface Advice {
  readonly hint: string;
  readonly settings?: readonly Setting[];
}

export class QedError extends Error {
  override readonly name = 'QedError';
  /** The identifier to match on in a program, instead of the message. */
  readonly code: ErrorCode;
  /** What the user should do next, if the message does not make it clear. */
  readonly hint: string | undefined;
  /**
   * The settings that `hint` names. `qed recover --deployment` takes them from a folder, and adds
   * where to find each. Every error that a recovery can throw must list them.
   */
  declare readonly settings?: readonly Setting[];
  /** How long to wait before a retry. Sent as the Retry-After header. */
  declare readonly retryAfterSeconds?: number;
  /**
   * For `key-reused`: the salt and time of the first attempt, if the two events differ in nothing
   * else. These values are not verified.
   */
  declare readonly original?: OriginalValues;
  /** For an invalid query, the position of the error in the query's text. */
  declare readonly position?: number;

  constructor(
    code: ErrorCode,
    message: string,
    options: {
      readonly hint?: string | undefined;
      readonly settings?: readonly Setting[] | undefined;
      readonly cause?: unknown;
      readonly retryAfterSeconds?: number | undefined;
      readonly original?: OriginalValues | undefined;
      readonly position?: number | undefined;
    } = {},
  ) {
    super(message, 'cause' in options ? { cause: options.cause } : undefined);
    this.code = code;
    this.hint = options.hint;
    // `settings` is not enumerable, because it only repeats the hint.
    if (options.settings) Object.defineProperty(this, 'settings', { value: options.settings });
    if (options.retryAfterSeconds !== undefined) this.retryAfterSeconds = options.retryAfterSeconds;
    if (options.position !== undefined) this.position = options.position;
    // `original` is not enumerable, so that logging the error does not keep a salt beyond its
    // erasure.
    if (options.original) Object.defineProperty(this, 'original', { value: options.original });
  }

  /** The category of the error. Only `verification` means that a check has failed. */
  get kind(): ErrorKind {
    return errorTable[this.code].kind;
  }
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): boolean {
  return error instanceof QedError && codes.includes(error.code);
}

/** The result of a parser or verifier, or undefined if it throws any `QedError`. */
export function ifValid<Result>(run: () => Result): Result | undefined {
  try {
    return run();
  } catch (error) {
    if (error instanceof QedError) return undefined;
    throw error;
  }
}

/** The result of `run`, or undefined if it throws this code. */
export function unless<Result>(code: ErrorCode, run: () => Result): Result | undefined {
  try {
    return run();
  } catch (error) {
    if (hasCode(error, code)) return undefined;
    throw error;
  }
}

/** Throws `bug` if an invariant is violated. Also runs in production. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new QedError('bug', message);
}

/** Creates a usage error. */
export function usage(
  message: string,
  details: {
    readonly hint?: string | undefined;
    readonly settings?: readonly Setting[];
    readonly cause?: unknown;
  } = {},
): QedError {
  return new QedError('option-malformed', message, details);
}

/** Creates the error for invalid input in a request. */
export function badRequest(message: string): QedError {
  return new QedError('bad-request', message);
}

/** Descriptions of common system error codes. */
const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused',
  ECONNRESET: 'connection reset',
  ENOTFOUND: 'no such host',
  EAI_AGAIN: 'DNS lookup failed',
};

/** Matches OpenSSL's error for a plain HTTP response. The wording depends on OpenSSL's version. */
const PLAIN_HTTP = /SSL routines.{0,100}(?:wrong version number|packet length too long)/;

/** The cause of a system or network error, for a message that already names the file or address. */
export function reasonOf(thrown: unknown): string {
  if (!isError(thrown)) return String(thrown);
  // `fetch` throws an error without a code. The reason is in its cause.
  const { code, message } = thrown.code === undefined && isError(thrown.cause) ? thrown.cause : thrown;
  if (PLAIN_HTTP.test(message)) return 'the server does not use TLS';
  const reason = REASONS[String(code)];
  if (reason !== undefined) return `${reason} (${String(code)})`;
  return /^E[A-Z]+: (.*?), [a-z]+(?: '|$)/s.exec(message)?.[1] ?? message;
}

/**
 * Error codes for a proxy that fails or refuses before the request is sent. Only a refusal is
 * permanent.
 */
export const PROXY_FAILED = 'ERR_PROXY_FAILED';
export const PROXY_REFUSED = 'ERR_PROXY_REFUSED';

/**
 * The remedy for a failed TLS handshake or a proxy's refusal. The request was not sent, and a retry
 * would not help. `caSetting` names the caller's setting for a private CA.
 */
export function connectionHint(thrown: unknown, caSetting = '--tls-ca'): string | undefined {
  if (!isError(thrown)) return undefined;
  const { code, message, cause } = thrown;
  if (typeof code !== 'string') return connectionHint(cause, caSetting);
  if (code === PROXY_REFUSED) return 'Check HTTPS_PROXY and HTTP_PROXY, or list the host in NO_PROXY.';
  if (PLAIN_HTTP.test(message)) return 'Use http://, or give the server a certificate.';
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'Use a host name that the certificate lists.';
  if (/^CERT_(?:HAS_EXPIRED|NOT_YET_VALID)/.test(code)) return 'Renew the certificate, or correct the clock.';
  if (!/SELF_SIGNED_CERT|^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)/.test(code)) return undefined;
  return `Pass the certificate of the server's CA with ${caSetting} or NODE_EXTRA_CA_CERTS.`;
}

interface ErrorLike {
  readonly message: string;
  readonly code?: unknown;
  readonly cause?: unknown;
}

/**
 * True for anything with a message. Unlike `instanceof`, this recognizes errors of another realm,
 * such as a frame or a test environment.
 */
function isError(thrown: unknown): thrown is ErrorLike {
  return (
    typeof thrown === 'object' && thrown !== null && 'message' in thrown && typeof thrown.message === 'string'
  );
}
