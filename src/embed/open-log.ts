// A single-node log inside the calling process. It is the server of `qed start` on loopback ports,
// behind the verifying client, so it has the same durability, proofs and data directory.
import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { pino } from 'pino';
import { QedError } from '../base/errors.ts';
import { rejectUnknownOptions, SWITCH, type OptionNames } from '../base/options.ts';
import { createClient, type Client, type ClientOptions } from '../client/index-node.ts';
import { nodeTransport } from '../client/transport/transport-node.ts';
import { singleKey } from '../http/auth.ts';
import { startServer } from '../server/server.ts';
import { openGuarded } from '../storage/disk.ts';

export interface LogOptions extends Pick<ClientOptions, 'allowIncomplete'> {
  /** The data directory. It is created if it does not exist. */
  readonly path: string;
  /** The name of a new log. Default: derived from its key. */
  readonly origin?: string | undefined;
  /** The log's private key file. Default: `log_key.pem`, generated in the data directory. */
  readonly privateKey?: string | undefined;
  /** The passphrase of encrypted key files. */
  readonly passphrase?: string | undefined;
}

export interface Log extends Pick<
  Client,
  | 'record'
  | 'add'
  | 'addBulk'
  | 'findByLabel'
  | 'list'
  | 'search'
  | 'quickSearch'
  | 'membership'
  | 'incremental'
  | 'snapshot'
> {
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
  allowIncomplete: SWITCH,
};
const LOOPBACK = { address: { host: '127.0.0.1', port: 0 }, flag: 'openLog', allowPortFallback: false };
/** Bounds the replay after a crash, and the wait for a quorum that a cluster member never gets. */
const OPEN_TIMEOUT_MS = 60_000;
/** Concurrent appends share a batch only if each has a connection. */
const CONNECTIONS_MAX = 256;

/** Resolves when every event that was acknowledged before, even before a crash, is readable. */
export async function openLog(options: LogOptions): Promise<Log> {
  rejectUnknownOptions('openLog', options, OPTIONS);
  if (!options.path) throw new QedError('bad-request', 'openLog requires the path of a data directory');
  // An empty passphrase would silently produce unencrypted keys.
  if (options.passphrase === '') throw new QedError('bad-request', 'the passphrase is empty');
  // The application may change its working directory.
  const path = resolve(options.path);
  const privateKey = options.privateKey && resolve(options.privateKey);
  return openGuarded(path, () => startLog({ ...options, path, privateKey }));
}

async function startLog({ path, origin, privateKey, passphrase, allowIncomplete }: LogOptions): Promise<Log> {
  // Other users of the machine can reach the ports.
  const apiKey = randomBytes(32).toString('hex');
  const access = { keys: [singleKey(apiKey)], readsNeedKey: true };
  const logger = pino({ name: 'qed', level: 'warn' }, process.stderr);
  const server = await startServer({
    path,
    origin,
    logKeyPath: privateKey,
    passphrase,
    http: LOOPBACK,
    management: LOOPBACK,
    metrics: LOOPBACK,
    access: () => access,
    now: Date.now,
    logger,
    software: 'qed (embedded)',
  });
  try {
    await server.node.reader.linearize(AbortSignal.timeout(OPEN_TIMEOUT_MS));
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
    vkey,
    // The client would report a transport error as `outcome-unknown`.
    record: whileOpen(client.record),
    add: whileOpen(client.add),
    addBulk: whileOpen(client.addBulk),
    findByLabel: client.findByLabel,
    list: client.list,
    search: client.search,
    quickSearch: client.quickSearch,
    membership: client.membership,
    incremental: client.incremental,
    snapshot: client.snapshot,
    close: () => (closing ??= server.close().finally(pool.close)),
  };
}
