// The flags of qed start. They are checked before anything is opened.
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join as joinPath, relative, resolve, sep } from 'node:path';
import type { Logger } from 'pino';
import { type InferredOptionTypes } from 'yargs';
import { readPassphrase } from '../cli/passphrase.ts';
import { isEmbedOrigin, isLoopbackUrl } from '../../src/core/base/address.ts';
import { memoryOption } from '../cli/memory-flag.ts';
import { CLUSTER_HINT, IDLE_CHECK_MS } from '../../src/server/archive/publish/sole-writer.ts';
import { dialAddress } from '../../src/server/gossip/address.ts';
import {
  hasKeys,
  isGuessable,
  readApiKeys,
  readDeniedKeys,
  singleKey,
  type Access,
} from '../../src/server/http-toolkit/auth.ts';
import { formatAddress, parseAddress, urlOf } from '../../src/server/http-toolkit/listen.ts';
import { checkProxyFor } from '../../src/server/http-toolkit/proxy-settings.ts';
import type { ServerOptions } from '../../src/server/api/server.ts';
import { openStoreAt } from '../archive/locations.ts';
import { logOption, readListenAddress } from '../cli/daemon.ts';
import {
  listOption,
  readPolicy,
  readSeconds,
  readSize,
  readText,
  readUrls,
  splitList,
  usage,
  readCa,
  readCertificates,
  inGroup,
} from '../cli/flags.ts';
import { tlsOptions } from '../cli/tls-flags.ts';
import { readDurations } from '../retention/durations.ts';
import { PRESET_NAMES, presetRules } from '../../src/server/administration/label-rules/presets.ts';
import { RULES_MAX } from '../../src/core/protocol/label-rules/rule.ts';
import { openMirrors } from './mirrors.ts';
import { oidcOptions } from './oidc-flags.ts';

export const startOptions = {
  path: { alias: 'p', type: 'string', default: './qed-data', describe: 'Data directory' },
  ...memoryOption,
  raftpath: {
    type: 'string',
    describe: 'Directory of the replicated log',
    defaultDescription: '<path>/raft',
  },
  'private-key': {
    alias: 'y',
    type: 'string',
    describe: 'Ed25519 signing key; generated in the data directory by default',
  },
  origin: {
    type: 'string',
    describe: 'Name of the log, fixed at the first start',
    defaultDescription: 'that in <private-key>.pub, or qed.local/<key>',
  },
  'node-id': {
    type: 'string',
    describe: 'Name of the node, fixed at the first start',
    defaultDescription: 'node-<key>',
  },
  'mirror-url': {
    ...listOption,
    describe:
      'Stores and mirrors, comma-separated; URL/checkpoint is checked before the log signs, and qed status shows their alerts',
  },
  ...logOption,
  ...inGroup('Settings of a new log (later, use qed rules set and qed retention set):', {
    preset: {
      ...listOption,
      choices: PRESET_NAMES,
      describe: 'Begin a new log with the label rules for a log format',
    },
    lifetime: {
      type: 'string',
      describe: 'Time after which the payloads of a new log expire, such as 365d',
      defaultDescription: 'forever',
    },
    'minimum-age': {
      type: 'string',
      describe: 'Earliest erasure or expiry in a new log, such as 90d',
      defaultDescription: '0',
    },
  }),
  ...inGroup('Addresses:', {
    'http-addr': {
      type: 'string',
      describe: 'HTTP API listen address',
      defaultDescription: '127.0.0.1:8800',
    },
    'public-addr': {
      type: 'string',
      describe:
        "Listen address for a reverse proxy, such as 127.0.0.1:8880; serves only an application's and its customers' routes and credentials",
      defaultDescription: 'none',
    },
    'mgmt-addr': {
      type: 'string',
      describe: 'Management listen address',
      defaultDescription: '127.0.0.1:8700',
    },
    'metrics-addr': {
      type: 'string',
      describe: 'Metrics listen address',
      defaultDescription: '127.0.0.1:8600, or a free port',
    },
    'raft-addr': {
      type: 'string',
      describe: 'Listen address for peer traffic',
      defaultDescription: '127.0.0.1:8500, or a free port',
    },
    'gossip-addr': {
      type: 'string',
      describe: 'Gossip, which carries signed snapshots to agents; "off" for none',
      defaultDescription: '127.0.0.1:8400, or a free port',
    },
    'advertise-host': {
      type: 'string',
      describe: 'Host to advertise when listening on all interfaces',
      defaultDescription: 'the first address of this machine',
    },
    console: {
      type: 'boolean',
      default: true,
      describe: 'Serve the web console at / on the API address; disable with --no-console',
    },
  }),
  ...inGroup('Access control:', {
    'api-key': {
      alias: 'k',
      type: 'string',
      describe: 'API key with all scopes; prefer QED_API_KEY',
    },
    'api-keys-file': { type: 'string', describe: 'API key file, one per line: name scopes sha256' },
    'denied-keys-file': {
      type: 'string',
      describe: 'Logged keys and people to reject on this node, one name per line',
    },
    'public-proofs': {
      type: 'boolean',
      describe:
        'Serve tiles and membership proofs without an API key, even with a key file, logged keys or tenants',
    },
    'allow-unauthenticated': { type: 'boolean', describe: 'Allow non-loopback addresses without an API key' },
    'rate-limit': { type: 'number', describe: 'Maximum requests per second per client address' },
    'tenant-rate-limit': { type: 'number', describe: 'Maximum events per second per tenant on this node' },
    'log-access': {
      type: 'boolean',
      describe: 'Log reads, exports and denied requests per credential, tenant and minute',
    },
    'log-requests': {
      type: 'boolean',
      describe: 'Write the credential name, address, route, status and id of each request to standard error',
    },
    'cors-origin': {
      ...listOption,
      describe: 'Origins allowed read-only CORS access, comma-separated, or * for all',
      defaultDescription: 'none',
    },
    'embed-origin': {
      ...listOption,
      describe: 'Origin whose pages may embed the console in an iframe; repeatable',
      defaultDescription: 'none',
    },
    'allowed-host': {
      ...listOption,
      describe:
        'Host headers accepted besides localhost when no API key is set, comma-separated, or * for all',
      defaultDescription: 'that of --advertise-host',
    },
  }),
  ...oidcOptions,
  ...inGroup('Engine:', {
    engine: {
      choices: ['embedded', 'etcd'] as const,
      default: 'embedded' as const,
      describe: 'Replication engine: embedded Raft or an etcd cluster',
    },
    'etcd-endpoints': {
      ...listOption,
      describe: 'URLs of etcd members, comma-separated, such as https://10.0.0.1:2379',
    },
    'etcd-allow-http': { type: 'boolean', describe: 'Allow remote etcd endpoints without TLS' },
    'etcd-prefix': { type: 'string', default: 'qed', describe: 'Key prefix in etcd' },
    'etcd-user': { type: 'string', describe: 'etcd user name' },
    'etcd-password': { type: 'string', describe: 'etcd password; prefer QED_ETCD_PASSWORD' },
    'etcd-ca': { type: 'string', describe: 'CA certificates for etcd, PEM' },
    'etcd-cert': { type: 'string', describe: 'Client certificate for etcd, PEM' },
    'etcd-key': { type: 'string', describe: 'Client key for etcd, PEM' },
  }),
  ...inGroup('TLS:', {
    ...tlsOptions,
    'tls-ca': {
      type: 'string',
      describe: 'Additional CA certificates for --join-addr and --mirror-url, PEM',
    },
  }),
  ...inGroup('Archive:', {
    archive: {
      type: 'string',
      describe: 'Archive directory or s3://bucket/prefix, also checked before signing; none stops archiving',
    },
    'archive-every': {
      type: 'string',
      default: '5s',
      describe: 'Seconds between publications to the archive while events arrive',
    },
    'sole-writer': {
      type: 'boolean',
      describe:
        'For the node of qed generate deployment: never begin a log, and sign only once --archive shows that no copy of this node has written it',
    },
    'bootstrap-from': {
      type: 'string',
      describe: 'Archive from which a new node copies the log instead of from its peers',
      defaultDescription: '--archive',
    },
    'cache-size': {
      type: 'string',
      describe: 'Disk space for events, such as 100G; older events are then stored only in --archive',
      defaultDescription: 'keep all events',
    },
  }),
  ...inGroup('Cluster, agents and witnesses:', {
    'join-addr': {
      ...listOption,
      describe:
        'Management addresses of the cluster to join, comma-separated; a node that is alone in its log also checks them for a second log with its signing key',
    },
    'bootstrap-node': {
      type: 'string',
      describe:
        'ID of the node that bootstraps the cluster if no --join-addr responds; for the first start of identically configured nodes only',
    },
    'gossip-join-addr': {
      ...listOption,
      describe:
        'Nodes and agents to gossip with, comma-separated: host:port or multiaddr; qed status believes these agents',
    },
    'witness-policy': {
      type: 'string',
      describe:
        'C2SP tlog-policy with the URLs of outside witnesses: snapshots are published when its quorum has cosigned',
    },
    'witness-every': {
      type: 'string',
      // The SDKs wait 10 s for the receipt of one event. A new client with a maximum age can need
      // three publications in that time, and a follower lists each about a second late.
      default: '2s',
      describe:
        'Seconds between requests to outside witnesses; new snapshots, the archive and clients that require witnesses wait for the next one',
    },
    'witness-fail-open': {
      type: 'boolean',
      describe: 'Publish without cosignatures while the witness quorum is unavailable',
    },
    drills: {
      type: 'boolean',
      describe: 'Enable latency injection through POST /drills/delay on the management port',
    },
    trace: {
      type: 'string',
      describe: 'Record Raft messages, without payloads, to this file and show them in the console',
    },
  }),
} as const;

/** Allows for peers that are still starting. */
const BOOTSTRAP_WAIT_MS = 10_000;

export type StartFlags = InferredOptionTypes<typeof startOptions>;

/** The options that qed start and qed recover share. */
export async function readNodeOptions(flags: StartFlags) {
  return {
    path: flags.path,
    raftPath: readRaftPath(flags),
    logKeyPath: flags['private-key'],
    passphrase: readPassphrase(),
    origin: flags.origin,
    nodeId: flags['node-id'],
    cacheBytes: readCacheSize(flags),
    etcd: readEtcd(flags),
    witnesses: await readWitnesses(flags),
    mirrors: await openMirrors(readUrls(flags['mirror-url'], '--mirror-url'), readCa(flags['tls-ca'])),
    archive: await readArchive(flags),
    isArchiveDisabled: flags.archive === 'none',
  };
}

export function readInitialSettings(flags: StartFlags): ServerOptions['initialSettings'] {
  const rules = flags.preset && presetRules(flags.preset);
  if (rules && rules.length > RULES_MAX)
    throw usage(`--preset: got ${rules.length} rules; the maximum is ${RULES_MAX}`);
  if ((flags.lifetime ?? flags['minimum-age']) === undefined) return rules && { rules };
  const { lifetimeMs = 0, minimumAgeMs = 0 } = readDurations(flags);
  return { rules, retention: { lifetimeMs, minimumAgeMs } };
}

/** A rebuild renames this directory, so it must not contain the node's keys. */
function readRaftPath({ path, raftpath }: StartFlags): string | undefined {
  if (raftpath === undefined) return undefined;
  if (relative(followLinks(raftpath), followLinks(path)).split(sep)[0] === '..') return resolve(raftpath);
  throw usage('--raftpath must not be or contain the data directory');
}

/** Resolves the symbolic links in the part of a path that exists. */
function followLinks(given: string): string {
  const path = resolve(given);
  return existsSync(path) ? realpathSync(path) : joinPath(followLinks(dirname(path)), basename(path));
}

export function readHost(host: string | undefined): string | undefined {
  if (host !== undefined) parseAddress(formatAddress({ host, port: 1 }), '--advertise-host');
  return host;
}

async function readWitnesses(flags: StartFlags): Promise<ServerOptions['witnesses']> {
  const policy = readPolicy(flags['witness-policy'], '--witness-policy');
  if (policy === undefined) return undefined;
  checkProxyFor(policy.witnesses.map(({ url }) => url));
  const { createOutbound } = await import('../../src/server/http-toolkit/outbound.ts');
  const { transport } = createOutbound({ connections: 2 });
  const headers = { 'content-type': 'text/plain' };
  return {
    policy,
    isOpen: flags['witness-fail-open'] ?? false,
    everyMs: readSeconds(flags['witness-every'], '--witness-every', 1),
    post: (url, body, signal) => transport('POST', url, headers, body, signal),
  };
}

function readCacheSize({ archive = 'none', 'cache-size': size }: StartFlags): number | undefined {
  if (size !== undefined && archive === 'none') throw usage('--cache-size requires --archive');
  return readSize(size, '--cache-size');
}

async function readArchive(flags: StartFlags): Promise<ServerOptions['archive']> {
  const { archive: target = 'none' } = flags;
  const everyMs = readSeconds(flags['archive-every'], '--archive-every', 0.1);
  return target === 'none' ? undefined : { store: await openStoreAt(target, '--archive'), everyMs };
}

export function readSoleWriter(flags: StartFlags, env = process.env): ServerOptions['soleWriter'] {
  if (!flags['sole-writer']) return undefined;
  if (flags['join-addr'] !== undefined || flags.engine === 'etcd')
    throw usage('--sole-writer cannot be combined with --join-addr or etcd', { hint: CLUSTER_HINT });
  if ((flags.archive ?? 'none') === 'none' || flags['private-key'] === undefined)
    throw usage('--sole-writer requires --archive and --private-key', {
      hint: 'Run qed generate deployment first: see docs/guides/production.md.',
    });
  if (readSeconds(flags['archive-every'], '--archive-every', 0.1) > IDLE_CHECK_MS)
    throw usage(`--sole-writer requires an --archive-every of at most ${IDLE_CHECK_MS / 1000} s`, {
      hint: 'Lower --archive-every. After a longer silence, a recovery assumes that the machine has stopped.',
    });
  return {
    recoverCommand: env['QED_RECOVER_COMMAND'] || 'qed recover --deployment /etc/qed --accept-data-loss',
  };
}

export async function readBootstrap(flags: StartFlags): Promise<ServerOptions['bootstrapFrom']> {
  const { 'bootstrap-from': target } = flags;
  return target === undefined ? undefined : openStoreAt(target, '--bootstrap-from');
}

export function readJoin(flags: StartFlags, isTls: boolean): ServerOptions['join'] {
  const { 'join-addr': text, 'api-key': apiKey } = flags;
  if (text === undefined) return undefined;
  const addresses = splitList(text);
  for (const address of addresses) urlOf(address, { flag: '--join-addr', isTls });
  const ca = readCa(flags['tls-ca']);
  const isBootstrapNode =
    flags['bootstrap-node'] !== undefined && flags['bootstrap-node'] === flags['node-id'];
  return { addresses, apiKey, isTls, ca, foundsAfterMs: isBootstrapNode ? BOOTSTRAP_WAIT_MS : undefined };
}

function readEtcd(flags: StartFlags): ServerOptions['etcd'] {
  const endpoints = readUrls(flags['etcd-endpoints'], '--etcd-endpoints');
  if (endpoints.length === 0 && flags.engine === 'etcd')
    throw usage('--engine etcd requires --etcd-endpoints', {
      hint: 'Such as --etcd-endpoints https://10.0.0.1:2379,https://10.0.0.2:2379',
    });
  if (endpoints.length === 0) return undefined;
  // A proxy could read payloads, and acknowledge records that etcd never stored.
  const plain = endpoints.find((url) => new URL(url).protocol === 'http:' && !isLoopbackUrl(url));
  if (plain !== undefined && !flags['etcd-allow-http'])
    throw usage(`--etcd-endpoints: ${new URL(plain).host} is remote, and does not use TLS`, {
      hint: 'Use https://. On a trusted network, pass --etcd-allow-http.',
    });
  const { 'etcd-user': user, 'etcd-password': password, 'etcd-cert': cert, 'etcd-key': key } = flags;
  if ((cert === undefined) !== (key === undefined))
    throw usage('--etcd-cert and --etcd-key must be used together');
  const read = (path: string | undefined, flag: string) =>
    path === undefined ? undefined : readText(path, flag, 'Expected a PEM file.');
  const tls = {
    ca: readCertificates(flags['etcd-ca'], '--etcd-ca'),
    cert: read(cert, '--etcd-cert'),
    key: read(key, '--etcd-key'),
  };
  return { endpoints, prefix: flags['etcd-prefix'], user, password, tls };
}

export function readAccess(flags: StartFlags, logger: Logger): Access {
  const single = flags['api-key'];
  if (single !== undefined && isGuessable(single)) {
    logger.warn('the API key is short enough to be guessed; make one with: openssl rand -hex 32');
  }
  const file = flags['api-keys-file'];
  const keys = [
    ...(single === undefined ? [] : [singleKey(single)]),
    ...(file === undefined ? [] : readApiKeys(file)),
  ];
  const publicProofs = flags['public-proofs'] ?? false;
  const { 'denied-keys-file': denied } = flags;
  const deniedKeys = denied === undefined ? undefined : readDeniedKeys(denied);
  const hasKeyFile = file !== undefined;
  if (hasKeyFile && keys.length === 0) logger.warn(`${file} has no keys: only logged keys are accepted`);
  return { keys, hasKeyFile, publicProofs, deniedKeys };
}

export function readListeners(
  flags: StartFlags,
  access: Access,
): Pick<ServerOptions, 'http' | 'public' | 'management' | 'metrics' | 'raft'> {
  const isGuarded = hasKeys(access) || flags['allow-unauthenticated'] === true;
  const allowPortFallback = true;
  const { 'public-addr': forProxy } = flags;
  return {
    http: readListenAddress('--http-addr', flags['http-addr'], 8800, { isGuarded }),
    // Needs no API key: without one, this listener refuses every write and every read of events.
    public: forProxy === undefined ? undefined : readListenAddress('--public-addr', forProxy, 8880),
    management: readListenAddress('--mgmt-addr', flags['mgmt-addr'], 8700, { isGuarded, allowPortFallback }),
    metrics: readListenAddress('--metrics-addr', flags['metrics-addr'], 8600, {
      isGuarded,
      allowPortFallback,
    }),
    // Needs no API key: peers authenticate with their node keys.
    raft: readListenAddress('--raft-addr', flags['raft-addr'], 8500, { allowPortFallback }),
  };
}

/** Gossip needs no API key, because it only carries what the log has signed. */
export function readGossip(flags: StartFlags): ServerOptions['gossip'] {
  const { 'gossip-addr': text } = flags;
  if (text === 'off') return undefined;
  const join = splitList(flags['gossip-join-addr']);
  for (const one of join) dialAddress(one, '--gossip-join-addr');
  return { ...readListenAddress('--gossip-addr', text, 8400, { allowPortFallback: true }), join };
}

export function readAllowedHosts(
  flags: Partial<Pick<StartFlags, 'allowed-host' | 'advertise-host'>>,
): readonly string[] {
  const hosts = [...(flags['allowed-host'] ?? []), flags['advertise-host'] ?? ''];
  return splitList(hosts).map((host) => host.toLowerCase());
}

export function readTrace({ trace, engine }: StartFlags): string | undefined {
  if (trace === undefined || engine === 'embedded') return trace;
  throw usage('--trace: nodes on etcd exchange no Raft messages to record');
}

export function readRateLimit({ 'rate-limit': rate = 0 }: StartFlags): number {
  if (rate >= 0) return rate;
  throw usage('--rate-limit: not a number of requests per second');
}

export function readTenantRateLimit({ 'tenant-rate-limit': rate = 0 }: StartFlags): number {
  if (Number.isSafeInteger(rate) && rate >= 0) return rate;
  throw usage('--tenant-rate-limit: not a whole number of events per second');
}

export function readOrigins(list: readonly string[] | undefined): readonly string[] | undefined {
  return (
    list &&
    splitList(list).map((origin) => {
      if (origin === '*' || isOrigin(origin)) return origin;
      throw usage(`--cors-origin: ${JSON.stringify(origin)} is not an origin`, {
        hint: 'Example: https://example.org, without a path.',
      });
    })
  );
}

export function readEmbedOrigins({
  'embed-origin': lists = [],
}: Pick<StartFlags, 'embed-origin'>): readonly string[] {
  return lists
    .flatMap((list) => list.split(','))
    .map((origin) => {
      if (isEmbedOrigin(origin)) return origin;
      throw usage(`--embed-origin: ${JSON.stringify(origin)} is not an origin`, {
        hint: 'Example: https://example.org, without a path or wildcard.',
      });
    });
}

function isOrigin(text: string): boolean {
  return URL.canParse(text) && new URL(text).origin === text;
}
