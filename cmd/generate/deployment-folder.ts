// The folder with the keys and settings of a deployment on one machine, usually /etc/qed.
// `qed generate deployment` writes it, and `qed recover --deployment` gives it the next key.
//
// Only its owner can open the folder. Compose and systemd hand each service its own files.
import { createHash, generateKeyPairSync, randomBytes, type KeyObject } from 'node:crypto';
import { chownSync } from 'node:fs';
import { isIP } from 'node:net';
import { publicKeyOf } from '../../src/core/crypto/ed25519-node.ts';
import { formatPrivateKey } from '../../src/core/crypto/keys.ts';
import { createVerifier, formatVkey, LOG_KEY, type Verifier } from '../../src/core/crypto/vkey.ts';
import { formatApiKey, KEY_RANDOM_BYTES } from '../../src/core/protocol/api-key.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { usage } from '../cli/flags.ts';

export const SIGNING_KEY = 'node/log_key.pem';
export const API_KEYS = 'node/api_keys';
export const NODE_SETTINGS = 'node.env';
/** The only file that names the archive, so that no job can go on checking an abandoned one. */
export const ARCHIVE_SETTINGS = 'archive.env';
/** The settings of the other services, and of the administrator's commands. */
export const SERVICE_SETTINGS = [
  'proxy.env',
  'backup.env',
  'audit.env',
  'relay.env',
  'feed.env',
  'admin.env',
];
export const TRUST_FILE = 'trust/trust.txt';
/** The subfolder that no service gets, and that the operator moves off the machine. */
export const OFFLINE = 'offline';
/** The key with which a log continues if its standby key is lost. */
export const NEW_KEY = `${OFFLINE}/new_key.pem`;

/** A service of another user must be able to open the subfolders that are mounted for it. */
export const FOLDER_MODES = { '.': 0o700, node: 0o755, trust: 0o755, [OFFLINE]: 0o700 } as const;
export const SECRET_MODE = 0o600;
export const PUBLIC_MODE = 0o644;

/** The user of the container image. */
const IMAGE_USER = 1000;

/** The least that each part needs. Backups and audits read the bucket, and so need no API key. */
const SCOPES = { admin: 'admin', application: 'application', relay: 'application', feed: 'read' } as const;

const RELAY_COMMENT =
  "The relay, here or beside your application. Add DATABASE_URL='postgres://…?sslmode=verify-full'. " +
  'Without QED_ENDPOINT, it uses the private address of this machine.';

export type Variables = Readonly<Record<string, string | undefined>>;

export interface DeploymentSettings {
  /** The absolute path of the folder. */
  readonly folder: string;
  readonly domain: string;
  readonly embedOrigins: readonly string[];
  readonly archive: string;
  readonly lifetime: string | undefined;
  readonly minimumAge: string | undefined;
  /** The AWS variables that say where the bucket is. */
  readonly bucket: Variables;
  /** The AWS variables with which the node writes the archive. */
  readonly writer: Variables;
  /** The AWS variables with which backups and audits read it. */
  readonly reader: Variables;
  /** The passphrase of the standby key. */
  readonly passphrase: string | undefined;
  /** The signing key of a new log, or the text of the trust file of a log whose folder is lost. */
  readonly log: { readonly key: SigningKey } | { readonly trust: string };
}

export interface FolderFile {
  /** The path within the folder. */
  readonly path: string;
  readonly content: string;
  readonly mode: number;
}

export interface SigningKey {
  readonly privateKey: KeyObject;
  readonly verifier: Verifier;
}

/** All files of a new deployment, with new secrets. */
export function newDeployment(settings: DeploymentSettings): readonly FolderFile[] {
  const { folder, domain, archive, reader, log, passphrase } = settings;
  // The relay has an API key of its own, so that a backlog cannot use up the application's limits.
  const keys = { admin: secret(), application: applicationKey(), relay: applicationKey(), feed: secret() };
  const [feedSecret, healthSecret] = [secret(), secret()];
  const hashes = (Object.keys(SCOPES) as (keyof typeof SCOPES)[]).map(
    (name) => `${name} ${SCOPES[name]} ${createHash('sha256').update(keys[name]).digest('hex')}\n`,
  );
  const publicAddress = `https://${domain}`;
  return [
    ...('key' in log ? keysOfNewLog(log.key, passphrase) : keysToContinue(log.trust, passphrase)),
    { path: API_KEYS, content: hashes.join(''), mode: PUBLIC_MODE },
    settingsFile(ARCHIVE_SETTINGS, 'Where the archive is, for the node, the backup and the audit.', {
      QED_ARCHIVE: archive,
      ...settings.bucket,
    }),
    settingsFile(
      NODE_SETTINGS,
      'The node. Any flag of qed start can be set here. The preset and the retention apply only to a new log.',
      {
        QED_PATH: '/var/lib/qed',
        QED_SOLE_WRITER: 'true',
        QED_EMBED_ORIGIN: settings.embedOrigins.join(',') || undefined,
        QED_PRESET: 'audit',
        QED_LIFETIME: settings.lifetime,
        QED_MINIMUM_AGE: settings.minimumAge,
        ...settings.writer,
      },
    ),
    settingsFile(
      'proxy.env',
      `The proxy. An uptime monitor polls https://DOMAIN/health/HEALTH_SECRET/SERVICE.`,
      { DOMAIN: domain, HEALTH_SECRET: healthSecret },
    ),
    settingsFile('backup.env', 'The daily backup. QED_TO can also be s3://bucket/prefix.', {
      QED_TO: '/var/lib/qed-backup/log',
      ...reader,
    }),
    settingsFile('audit.env', 'The weekly audit.', reader),
    settingsFile('relay.env', RELAY_COMMENT, {
      // The relay on a copy of this machine then delivers to the real log, and not to the copy.
      QED_ENDPOINT: isTrial(publicAddress) ? undefined : publicAddress,
      QED_API_KEY: keys.relay,
    }),
    settingsFile('feed.env', "The customers' feeds. To use them, add QED_LIST='https://…'.", {
      QED_API_KEY: keys.feed,
      QED_FEED_SECRET: feedSecret,
    }),
    settingsFile('application.env', `For your application, together with ${TRUST_FILE}.`, {
      QED_ENDPOINT: publicAddress,
      QED_API_KEY: keys.application,
      QED_FEED_SECRET: feedSecret,
    }),
    settingsFile('admin.env', "For the administrator's commands. No service gets this API key.", {
      QED_ENDPOINT: 'http://127.0.0.1:8800',
      QED_CONSOLE_URL: publicAddress,
      QED_MGMT_ENDPOINT: 'http://127.0.0.1:8700',
      QED_API_KEY: keys.admin,
      QED_TRUST: `${folder}/${TRUST_FILE}`,
    }),
  ];
}

/** True for a host that has no public certificate, so that the relay could not verify the proxy. */
function isTrial(publicAddress: string): boolean {
  const { hostname } = new URL(publicAddress);
  const isReserved = /\.(?:localhost|local|internal|home\.arpa)$/.test(hostname);
  return isReserved || !hostname.includes('.') || isIP(hostname) !== 0;
}

function keysOfNewLog(log: SigningKey, passphrase: string | undefined): readonly FolderFile[] {
  const standby = newSigningKey(nextOrigin(log.verifier.name));
  return [
    ...signingKeyFiles(log),
    standbyFile(standby, passphrase),
    trustFile(`log ${formatVkey(log.verifier)}\nquorum none\n`, standby.verifier),
  ];
}

/** The node gets no signing key, and cannot start, until a recovery installs the new one. */
function keysToContinue(trust: string, passphrase: string | undefined): readonly FolderFile[] {
  // The lost standby key may have signed, if the trust file is from before the last recovery.
  const { log, next = log } = parseTrust(trust);
  const { privateKey, verifier } = newSigningKey(nextOrigin(next.name));
  return [
    { path: NEW_KEY, content: formatPrivateKey(privateKey, passphrase), mode: SECRET_MODE },
    { path: `${NEW_KEY}.pub`, content: `${formatVkey(verifier)}\n`, mode: PUBLIC_MODE },
    trustFile(trust, undefined),
  ];
}

export function newSigningKey(origin: string): SigningKey {
  const { privateKey } = generateKeyPairSync('ed25519');
  return { privateKey, verifier: createVerifier(origin, LOG_KEY, publicKeyOf(privateKey)) };
}

/** Origins are numbered: example.org/audit, example.org/audit/2, example.org/audit/3. */
export function nextOrigin(origin: string): string {
  const [, name = origin, number = '1'] = /^(.+)\/(\d{1,9})$/.exec(origin) ?? [];
  return `${name}/${Number(number) + 1}`;
}

/** The public key comes last, so that it shows whether an installation is complete. */
export function signingKeyFiles({ privateKey, verifier }: SigningKey): readonly FolderFile[] {
  return [
    { path: SIGNING_KEY, content: formatPrivateKey(privateKey), mode: SECRET_MODE },
    { path: `${SIGNING_KEY}.pub`, content: `${formatVkey(verifier)}\n`, mode: PUBLIC_MODE },
  ];
}

/** A standby key is named by its ID, so that copying one folder over another replaces none. */
export function standbyPath({ id }: Verifier): string {
  return `${OFFLINE}/standby-${id.toString(16).padStart(8, '0')}.pem`;
}

export function standbyFile({ privateKey, verifier }: SigningKey, passphrase?: string): FolderFile {
  const content = formatPrivateKey(privateKey, passphrase);
  return { path: standbyPath(verifier), content, mode: SECRET_MODE };
}

/** `trust` begins with its `log` line, and lists no standby key yet. */
export function trustFile(trust: string, standby: Verifier | undefined): FolderFile {
  const content = standby ? trust.replace('\n', () => `\nnext ${formatVkey(standby)}\n`) : trust;
  return { path: TRUST_FILE, content, mode: PUBLIC_MODE };
}

/** Lets the node's container read a key that root has written. systemd reads it as root. */
export function giveToImageUser(path: string): void {
  if (process.geteuid?.() === 0) chownSync(path, IMAGE_USER, IMAGE_USER);
}

const applicationKey = (): string => formatApiKey({ scopes: ['application'] }, randomBytes(KEY_RANDOM_BYTES));
const secret = (): string => randomBytes(32).toString('hex');

/** Single quotes mean the same to Compose, systemd and a shell, unless a value needs escapes. */
function settingsFile(path: string, comment: string, variables: Variables): FolderFile {
  const lines = Object.entries(variables).map(([name, value]) => {
    if (value === undefined) return '';
    if (/['\\\p{Cc}]/u.test(value))
      throw usage(`cannot write ${name} to ${path}: it has a quote, a backslash or a control character`);
    return `${name}='${value}'\n`;
  });
  return { path, content: `# ${comment}\n${lines.join('')}`, mode: SECRET_MODE };
}
