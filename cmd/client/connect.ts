// Creates a client from flags and selects the trusted log key.
//
// The vkey comes from, in order: --vkey, --policy, the pins file, the server. In the last case it
// is pinned and the user is notified.
//
// Loopback endpoints are pinned only with --pins, because local addresses are reused by different
// logs. Heads are stored by vkey, so they are kept for any endpoint if the user names the log.
import { join } from 'node:path';
import { type InferredOptionTypes, type Options } from 'yargs';
import { makeDirectorySync } from '../../src/base/make-directory.ts';
import { writeFileAtomicSync } from '../../src/base/atomic-file.ts';
import { nativeVerify } from '../../src/crypto/ed25519-node.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { formatVkey, parseVkey } from '../../src/crypto/vkey.ts';
import { coversLog, type Policy } from '../../src/crypto/policy.ts';
import { type Trust } from '../../src/protocol/proofs/verify.ts';
import { createClient, type Client, type ClientOptions } from '../../src/client/client.ts';
import { type Evidence } from '../../src/verify/evidence/evidence.ts';
import { isLoopbackUrl } from '../../src/base/address.ts';
import { nodeTransport } from '../../src/client/transport/transport-node.ts';
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { readCa, readPolicy, readSeconds, readUrls, readVkey, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type Cursor } from './feed/cursor.ts';
import { openPins, rejectOtherKeys, type Pins } from './pinned-keys.ts';
import { withRetryNotice } from './retry-notice.ts';
import { readMoment } from './range-flags.ts';
import { decodeHex } from '../../src/crypto/encoding.ts';
import { TENANT_KEY_BYTES } from '../../src/protocol/tenant.ts';

const YEAR_S = 365 * 86_400;
const CONNECTION = 'Connection:';
const CHECKS = 'Verification:';

/** Flags that identify the log; sufficient for offline verification. */
export const trustOptions = {
  endpoint: {
    group: CONNECTION,
    alias: ['endpoints', 'e'],
    type: 'string',
    array: true,
    // Otherwise yargs would consume the following arguments as endpoints.
    nargs: 1,
    default: ['http://127.0.0.1:8800'],
    describe: 'Log nodes, repeated or comma-separated',
  },
  vkey: { group: CHECKS, type: 'string', describe: "The log's verifier key, or a file that holds it" },
  pins: {
    group: CHECKS,
    type: 'string',
    describe: 'File of pinned vkeys and heads',
    defaultDescription: '~/.config/qed/pins.json; none on loopback without --vkey or --policy',
  },
  policy: {
    group: CHECKS,
    type: 'string',
    describe: 'C2SP tlog-policy listing the cosignatures that every checkpoint requires',
  },
  json: { type: 'boolean', default: false, describe: 'Print one JSON document' },
} as const satisfies Record<string, Options>;

export const connectionOptions = {
  ...trustOptions,
  'api-key': {
    group: CONNECTION,
    alias: 'k',
    type: 'string',
    describe: 'API key; prefer QED_API_KEY',
  },
  verify: {
    group: CHECKS,
    type: 'boolean',
    default: true,
    describe: 'Verify responses; disable with --no-verify',
  },
  forget: {
    group: CHECKS,
    type: 'boolean',
    default: false,
    describe: 'First clear the pins for these nodes',
  },
  'max-age': {
    group: CHECKS,
    type: 'number',
    describe: 'Reject a latest snapshot older than this many seconds',
  },
  discover: {
    group: CONNECTION,
    type: 'boolean',
    default: true,
    describe: 'Discover other cluster nodes; --no-discover uses only the given endpoints',
  },
  timeout: { group: CONNECTION, type: 'number', default: 30, describe: 'Timeout in seconds' },
  insecure: {
    group: CONNECTION,
    type: 'boolean',
    default: false,
    describe: 'Skip TLS certificate verification',
  },
  'tls-ca': {
    group: CONNECTION,
    type: 'string',
    describe: 'CA certificates for the server, PEM',
  },
} as const satisfies Record<string, Options>;

/** The flags of commands that only read. */
export const readOptions = {
  linearizable: {
    type: 'boolean',
    default: false,
    describe: 'Read a state that includes every previously acknowledged event',
  },
} as const satisfies Record<string, Options>;

export const tenantOptions = {
  tenant: { type: 'string', describe: 'Tenant name', defaultDescription: 'the default tenant' },
  'tenant-key': {
    type: 'string',
    implies: 'tenant',
    describe: 'Tenant key, 32 hex digits; unbound credentials derive it',
  },
} as const satisfies Record<string, Options>;

export const payloadOptions = {
  'payloads-as-of': {
    group: CHECKS,
    type: 'string',
    describe: 'Require the payloads that had not expired at this date',
    defaultDescription: 'now',
  },
} as const satisfies Record<string, Options>;

export const sendOptions = {
  'send-events': {
    type: 'boolean',
    default: true,
    describe: 'Send payloads; --no-send-events sends only digests',
  },
} as const satisfies Record<string, Options>;

type ScopeFlags = Partial<InferredOptionTypes<typeof tenantOptions & typeof payloadOptions>>;

export function readScope(flags: ScopeFlags): Pick<ClientOptions, 'tenant' | 'payloadsAsOf'> {
  const { tenant: name, 'tenant-key': hex } = flags;
  const payloadsAsOf = readMoment(flags['payloads-as-of'], '--payloads-as-of');
  if (typeof payloadsAsOf === 'number') throw usage('--payloads-as-of: not a date');
  if (name === undefined || hex === undefined) return { tenant: name, payloadsAsOf };
  const key = decodeHex(hex, TENANT_KEY_BYTES);
  if (!key) throw usage('--tenant-key: not 32 lower-case hex digits');
  return { tenant: { name, key }, payloadsAsOf };
}

export type TrustFlags = InferredOptionTypes<typeof trustOptions>;
export type ConnectionFlags = InferredOptionTypes<typeof connectionOptions> & ScopeFlags;

export interface Connection {
  readonly client: Client;
  /** The vkey that verifies responses. Undefined with --no-verify. */
  readonly vkey: string | undefined;
  readonly close: () => Promise<void>;
}

/** Client options that do not depend on the trusted log. */
export function readConnection(flags: ConnectionFlags, context: ProcessContext) {
  const endpoints = readEndpoints(flags.endpoint);
  const pins = pinsFor(flags, endpoints, context);
  const deadlineMs = readSeconds(flags.timeout, '--timeout');
  const { transport, close } = nodeTransport({ ca: readCa(flags['tls-ca']), insecure: flags.insecure });
  // Scripts that use --json may treat any stderr output as a failure.
  const isQuiet = flags.json && !context.isTerminal;
  const waiting = { endpoints, timeoutMs: deadlineMs, notify: context.err };
  const options = {
    ...readScope(flags),
    endpoints,
    transport: isQuiet ? transport : withRetryNotice(transport, waiting),
    primitives: { hash: nativeHash, verify: nativeVerify },
    now: context.now,
    random: context.random,
    apiKey: flags['api-key'],
    discover: flags.discover,
    // Commands print the verdict, and derive their exit code from it.
    allowIncomplete: true,
    deadlineMs,
    maxAgeMs:
      flags['max-age'] === undefined ? undefined : readSeconds(flags['max-age'], '--max-age', 0, YEAR_S),
    onEvidence: (evidence: Evidence) => saveEvidence(evidence, context),
    ...context.network,
  };
  return { options, pins, close };
}

export async function connect(
  flags: ConnectionFlags,
  context: ProcessContext,
  extra: Pick<ClientOptions, 'sendEvents'> = {},
  cursor?: Cursor,
): Promise<Connection> {
  if (!flags.verify && (flags.policy !== undefined || flags['max-age'] !== undefined))
    throw usage('--no-verify cannot be combined with --policy or --max-age');
  const given = givenVkey(flags);
  const policy = readPolicy(flags.policy, '--policy');
  const { options: shared, pins, close } = readConnection(flags, context);
  const options = { ...shared, ...extra };
  const { endpoints } = options;
  if (flags.forget) pins?.forget(endpoints, given ?? logOf(policy));
  try {
    if (!flags.verify) return { client: createClient({ ...options, trust: 'none' }), vkey: undefined, close };
    const vkey =
      given ??
      logOf(policy) ??
      cursor?.vkey ??
      pinned(pins, endpoints) ??
      (await trustOnFirstUse(options, pins, endpoints, context));
    // Before the check, so that the store notices any key that is added after it.
    const heads = pins?.headStore(vkey);
    // Local logs reuse their origins, so on loopback other keys count only with --pins.
    if (pins && (flags.pins !== undefined || !endpoints.every(isLoopbackUrl)))
      rejectOtherKeys(vkey, pins.otherKeys(vkey));
    const headStore = cursor?.headStore(heads) ?? heads;
    return { client: createClient({ ...options, trust: trustOf(vkey, policy), headStore }), vkey, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/**
 * For commands whose response is unsigned: applies the given trust settings to the log's latest
 * snapshot instead. An empty log has none, so only its reported key can be compared.
 */
export async function checkGivenTrust(flags: ConnectionFlags, context: ProcessContext): Promise<void> {
  const needsSnapshot = (flags.policy ?? flags['max-age']) !== undefined;
  if (!needsSnapshot && (flags.vkey ?? flags.pins) === undefined) return;
  const { client, vkey, close } = await connect(flags, context);
  try {
    if (flags.verify) await client.snapshot();
  } catch (error) {
    if (needsSnapshot || !(error instanceof QedError) || error.code !== 'log-empty') throw error;
    if ((await client.info()).vkey !== vkey)
      throw new QedError('vkey-unknown', `the node is empty and does not report the key ${vkey}`);
  } finally {
    await close();
  }
}

/** Saves the signed statements so that the user can prove tampering to third parties. */
function saveEvidence(evidence: Evidence, context: ProcessContext): void {
  const directory = join(context.configHome, 'qed');
  const path = join(directory, `evidence-${evidence.kind}-${context.now()}.json`);
  try {
    makeDirectorySync(directory);
    writeFileAtomicSync(path, `${JSON.stringify(evidence, null, 2)}\n`);
    context.err(`Evidence saved to ${path}\nVerify it with qed client verify-evidence.`);
  } catch (error) {
    context.err(`Cannot save evidence to ${path}: ${reasonOf(error)}`);
  }
}

/**
 * Resolves the trusted log offline. `claimedVkey` comes from the file being verified, so it is
 * untrusted and only displayed.
 */
export function readTrust(
  flags: TrustFlags,
  context: ProcessContext,
  claimedVkey: string | undefined,
): { readonly trust: Trust; readonly pins: Pins } {
  const endpoints = readEndpoints(flags.endpoint);
  const policy = readPolicy(flags.policy, '--policy');
  const pins = pinsFor(flags, endpoints, context);
  const vkey = givenVkey(flags) ?? logOf(policy) ?? pinned(pins, endpoints);
  if (pins && vkey !== undefined) return { trust: trustOf(vkey, policy), pins };
  throw new QedError('vkey-unknown', 'cannot verify: no vkey is known for the log', {
    hint:
      claimedVkey === undefined
        ? 'Pass it with --vkey.'
        : `The file names ${claimedVkey}; confirm it with the log operator, then pass it with --vkey.`,
  });
}

function trustOf(vkey: string, policy: Policy | undefined): Trust {
  const log = parseVkey(vkey);
  if (policy && !coversLog(policy, log)) throw usage(`--policy: the policy does not cover the log ${vkey}`);
  return { log, policy };
}

/** The log of a policy that names only one. */
function logOf(policy: Policy | undefined): string | undefined {
  const [only, ...others] = policy?.logs ?? [];
  return only && others.length === 0 ? formatVkey(only.verifier) : undefined;
}

function givenVkey({ vkey }: TrustFlags): string | undefined {
  return vkey === undefined ? undefined : formatVkey(readVkey(vkey));
}

function pinsFor(flags: TrustFlags, endpoints: readonly string[], context: ProcessContext): Pins | undefined {
  if (flags.pins !== undefined) return openPins(flags.pins);
  const isNamed = (flags.vkey ?? flags.policy) !== undefined;
  if (!isNamed && endpoints.every(isLoopbackUrl)) return undefined;
  return openPins(join(context.configHome, 'qed', 'pins.json'));
}

function pinned(pins: Pins | undefined, endpoints: readonly string[]): string | undefined {
  const [vkey, ...others] = pins?.vkeys(endpoints) ?? [];
  if (others.length === 0) return vkey;
  throw usage('different logs are pinned for these endpoints', {
    hint: 'Specify nodes of a single log, pass its --vkey, or clear the pins with --forget.',
  });
}

/** Trust on first use: fetches the server's vkey and pins it. */
export async function trustOnFirstUse(
  options: Omit<ClientOptions, 'trust'>,
  pins: Pins | undefined,
  endpoints: readonly string[],
  context: ProcessContext,
): Promise<string> {
  const { vkey } = await createClient({ ...options, trust: 'none', maxAgeMs: undefined }).info();
  try {
    parseVkey(vkey);
  } catch (cause) {
    throw new QedError('vkey-unknown', 'the server returned an invalid vkey', { cause });
  }
  pins?.pin(endpoints, vkey);
  const scope = pins === undefined ? 'for this command only' : `and pinned in ${pins.path}`;
  context.err(`No vkey was given: the server's key is trusted ${scope}:\n  ${vkey}`);
  return vkey;
}

export function readEndpoints(given: readonly string[]): readonly string[] {
  return readUrls(given, '--endpoint');
}
