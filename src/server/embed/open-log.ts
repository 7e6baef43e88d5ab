// A single-node log inside the calling process. It is the server of `qed start` on loopback ports,
// behind the verifying client, so it has the same durability, proofs and data directory.
import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { pino } from 'pino';
import { QedError } from '../../core/base/errors.ts';
import { rejectUnknownOptions, SWITCH, type OptionNames } from '../../core/base/options.ts';
import { createClient, type Client, type ClientOptions } from '../../client/index-node.ts';
import { nodeTransport } from '../../client/transport/transport-node.ts';
import { singleKey } from '../http-toolkit/auth.ts';
import { startServer } from '../api/server.ts';
import { openGuarded } from '../storage/disk.ts';
import { isEmbedOrigin } from '../../core/base/address.ts';
import { PRESETS } from '../administration/label-rules/presets.ts';
import { readConsole } from '../api/console-routes.ts';

export interface LogOptions extends Pick<ClientOptions, 'allowIncomplete'> {
  /** The data directory. It is created if it does not exist. */
  readonly path: string;
  /** The name of a new log. Default: derived from its key. */
  readonly origin?: string | undefined;
  /** The log's signing key file. Default: `log_key.pem`, generated in the data directory. */
  readonly privateKey?: string | undefined;
  /** The passphrase of encrypted key files. */
  readonly passphrase?: string | undefined;
  /** The label rules of a new log, as in `qed rules set --preset`. Use `audit` for `record`. */
  readonly preset?: keyof typeof PRESETS | undefined;
  /** The origins whose pages may embed the viewer. Only browsers on this machine can reach it. */
  readonly embedOrigins?: readonly string[] | undefined;
}

export interface Log extends Client {
  /** The key that verifies the log's proofs. */
  readonly vkey: string;
  /** Releases the data directory. Later calls fail with `store-closed`. */
  readonly close: () => Promise<void>;
}

const OPTIONS: OptionNames<LogOptions> = {
  path: true,
  origin: true,
  privateKey: true,
  passphrase: true,
  preset: Object.keys(PRESETS),
  embedOrigins: true,
  allowIncomplete: SWITCH,
};
const LOOPBACK = { address: { host: '127.0.0.1', port: 0 }, flag: 'openLog', allowPortFallback: false };
/** Bounds the replay after a crash, and the wait for a quorum that a cluster member never gets. */
const OPEN_TIMEOUT_MS = 60_000;
/** Concurrent appends share a batch only if each has a connection. */
const CONNECTIONS_MAX = 256;

/**
 * Opens or creates a single-node log inside this process. Resolves when every event that was
 * acknowledged before, even before a crash, is readable.
 *
 * @example
 * const log = await openLog({ path: 'audit-log', preset: 'audit' });
 * await log.record({ action: 'user.login', actor: { id: 'usr_81' } });
 * await log.close();
 */
export async function openLog(options: LogOptions): Promise<Log> {
  rejectUnknownOptions('openLog', options, OPTIONS);
  if (!options.path) throw new QedError('bad-request', 'openLog requires the path of a data directory');
  // An empty passphrase would silently produce unencrypted keys.
  if (options.passphrase === '') throw new QedError('bad-request', 'the passphrase is empty');
  const { embedOrigins = [] } = options;
  if (!Array.isArray(embedOrigins) || !embedOrigins.every(isEmbedOrigin))
    throw new QedError('bad-request', 'embedOrigins must list origins such as http://localhost:3000');
  // The application may change its working directory.
  const path = resolve(options.path);
  const privateKey = options.privateKey && resolve(options.privateKey);
  return openGuarded(path, () => startLog({ ...options, path, privateKey }));
}

async function startLog(options: LogOptions): Promise<Log> {
  const { path, origin, privateKey, passphrase, preset, embedOrigins, allowIncomplete } = options;
  // Other users of the machine can reach the ports.
  const apiKey = randomBytes(32).toString('hex');
  const key = singleKey(apiKey);
  const access = { keys: [key], readsNeedKey: true };
  const logger = pino({ name: 'qed', level: 'warn' }, process.stderr);
  const server = await startServer({
    path,
    origin,
    logKeyPath: privateKey,
    passphrase,
    initialSettings: preset && { rules: PRESETS[preset] },
    http: LOOPBACK,
    management: LOOPBACK,
    metrics: LOOPBACK,
    access: () => access,
    console: readConsole(),
    embedOrigins,
    now: Date.now,
    logger,
    software: 'qed (embedded)',
  });
  try {
    const { reader, writer } = server.node;
    await reader.linearize(AbortSignal.timeout(OPEN_TIMEOUT_MS));
    await writer.ensureInitialSettings();
  } catch (error) {
    await server.close();
    throw error;
  }

  let closing: Promise<void> | undefined;
  function whileOpen<Args extends unknown[], Result>(call: (...args: Args) => Promise<Result>) {
    return (...args: Args): Promise<Result> =>
      closing
        ? Promise.reject(new QedError('store-closed', `cannot use the log in ${path}: it was closed`))
        : call(...args);
  }
  const { vkey } = server.node.identity.signer;
  // The application may route Node's global agent through a proxy.
  const pool = nodeTransport({ connections: CONNECTIONS_MAX });
  const client = createClient({
    endpoints: [`http://${server.addresses.httpAddr}`],
    discover: false,
    apiKey,
    trust: vkey,
    allowIncomplete,
    // Another process may own the port by now, and must not receive events.
    transport: whileOpen(pool.transport),
  });
  return {
    ...client,
    vkey,
    // The client would report a transport error as `outcome-unknown`.
    record: whileOpen(client.record),
    add: whileOpen(client.add),
    addBulk: whileOpen(client.addBulk),
    addDigests: whileOpen(client.addDigests),
    close: () => (closing ??= server.close().finally(pool.close)),
  };
}
