// qed generate deployment: creates every key, secret and setting for production on one machine.
// It checks all input and the bucket first, so that a mistake leaves nothing to clean up. It then
// creates the log in the bucket, which the node never does: it cannot tell a first start from a
// loss.
import { chmodSync, existsSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseEnv } from 'node:util';
import { UNIT_MS } from '../../src/core/base/duration.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { makeDirectorySync } from '../../src/core/base/make-directory.ts';
import { writeNewFiles } from '../../src/core/crypto/keys.ts';
import { type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { readPassphrase } from '../cli/passphrase.ts';
import { readTrust, readTrustText } from '../cli/trust-flag.ts';
import { readDurations } from '../retention/durations.ts';
import { readEmbedOrigins, startOptions } from '../start/flags.ts';
import {
  FOLDER_MODES,
  giveToImageUser,
  NEW_KEY,
  newDeployment,
  newSigningKey,
  OFFLINE,
  SIGNING_KEY,
  TRUST_FILE,
  type DeploymentSettings,
  type FolderFile,
  type Variables,
} from './deployment-folder.ts';

const options = {
  domain: {
    type: 'string',
    demandOption: true,
    describe: 'Public host name of this machine, for your application and your customers',
  },
  archive: { type: 'string', demandOption: true, describe: 'Empty location, as s3://bucket/prefix' },
  lifetime: {
    type: 'string',
    demandOption: true,
    describe: 'Time after which payloads expire, such as 365d, or forever',
  },
  'minimum-age': {
    type: 'string',
    describe: 'Time before a payload can be erased, such as 90d',
    defaultDescription: 'none',
  },
  'embed-origin': {
    ...startOptions['embed-origin'],
    group: undefined,
    describe: 'Origin of your application, which embeds the viewer; repeatable',
  },
  continue: {
    type: 'string',
    describe:
      'Trust file of the log in --archive, if every copy of its folder is lost; qed recover comes next',
  },
  out: { alias: 'o', type: 'string', default: '/etc/qed', describe: 'Empty folder for the files' },
} as const;

/** The variables that say where the bucket is, and which CA vouches for it. */
const BUCKET_VARIABLES = [
  'AWS_REGION',
  'AWS_DEFAULT_REGION',
  'AWS_ENDPOINT_URL',
  'AWS_ENDPOINT_URL_S3',
  'AWS_ALLOW_HTTP',
  'AWS_CA_BUNDLE',
];

export const deploymentCommand: Command<typeof options> = {
  command: 'deployment',
  describe: 'Generate all keys, secrets and settings for production on one machine',
  options,
  examples: [
    [
      '$0 generate deployment --domain audit.example.org --archive s3://example-audit/log --lifetime 365d --embed-origin https://app.example.org',
      'then start the services',
    ],
  ],
  epilogue:
    'The node gets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Backups and audits get READER_ACCESS_KEY_ID and ' +
    "READER_SECRET_ACCESS_KEY. Without any, all use the machine's IAM role. QED_KEY_PASSPHRASE encrypts the standby key. " +
    'See docs/guides/production.md.',
  hasVerdict: false,
  async run(flags, { out, err }) {
    const folder = resolve(flags.out);
    const domain = readDomain(flags.domain);
    const lifetime = flags.lifetime === 'forever' ? undefined : flags.lifetime;
    checkRetention(flags);
    const access = readBucketAccess(process.env);
    const trust = flags.continue === undefined ? undefined : readTrust(flags.continue, '--continue');
    const log =
      flags.continue === undefined
        ? { key: newSigningKey(`${new URL(`https://${domain}`).hostname}/audit`) }
        : { trust: readTrustText(flags.continue, '--continue') };
    const files = newDeployment({
      folder,
      domain,
      embedOrigins: readEmbedOrigins(flags),
      archive: flags.archive,
      lifetime,
      minimumAge: flags['minimum-age'],
      passphrase: readPassphrase(),
      log,
      ...access,
    });
    checkEmptyFolder(folder);
    const { checkBucket, createLog } = await import('./check-bucket.ts');
    for (const warning of await checkBucket(flags.archive, access.reader, trust)) err(`Warning: ${warning}`);
    // If the folder cannot be written, a repeated command replaces the unused log.
    if ('key' in log) await createLog(flags.archive, log.key);
    writeFolder(folder, files);
    const proxy = parseEnv(files.find(({ path }) => path === 'proxy.env')!.content) as Variables;
    const recovery = `qed recover --deployment ${folder} --private-key ${join(folder, NEW_KEY)} --accept-data-loss`;
    out(
      `Created the keys and settings in ${folder}. ${trust ? `Run ${recovery}, start` : 'Start'} the services, and then:`,
    );
    out(
      `  1. Give your application the files application.env and ${TRUST_FILE}. Its relay gets relay.env and that trust file.`,
    );
    out(`  2. Copy the folder to a safe place off this machine, and delete ${join(folder, OFFLINE)} here.`);
    out(
      '  3. Have an uptime monitor poll this URL, and the same with backup and audit. Add relay and feed if they run here:',
    );
    out(`     https://${domain}/health/${proxy['HEALTH_SECRET']}/node`);
  },
};

function readDomain(given: string): string {
  const isHost = /^[a-z\d]([a-z\d.-]*[a-z\d])?(:\d+)?$/i.test(given) && URL.canParse(`https://${given}`);
  if (isHost) return given.toLowerCase();
  throw usage(`--domain: ${JSON.stringify(given)} is not a host name`, {
    hint: 'Example: audit.example.org, without https:// or a path.',
  });
}

/** The node logs the retention before any event, so a typo would be permanent. */
function checkRetention(flags: Parameters<typeof readDurations>[0]): void {
  const { lifetimeMs = 0, minimumAgeMs = 0 } = readDurations(flags);
  if (lifetimeMs > 0 && lifetimeMs < UNIT_MS.get('d')!)
    throw usage(`--lifetime: ${flags.lifetime} is less than a day`, {
      hint: 'The unit m means minutes. Give months and years in days, such as 180d or 2555d.',
    });
  if (lifetimeMs > 0 && minimumAgeMs > lifetimeMs) throw usage('--minimum-age exceeds --lifetime');
}

function readBucketAccess(env: Variables): Pick<DeploymentSettings, 'bucket' | 'writer' | 'reader'> {
  const personal = ['AWS_SESSION_TOKEN', 'AWS_PROFILE'].find((name) => env[name]);
  if (personal !== undefined)
    throw usage(`${personal} is set, but the services cannot use temporary credentials or your profile`, {
      hint: `Unset that variable, and use the access keys of IAM users, or the machine's IAM role.`,
    });
  const namesOf = (user: string) => [`${user}_ACCESS_KEY_ID`, `${user}_SECRET_ACCESS_KEY`] as const;
  const names = ['AWS', 'READER'].flatMap(namesOf);
  const missing = names.filter((name) => !env[name]);
  if (missing.length > 0 && missing.length < names.length)
    throw usage(`${missing.join(' and ')} must be set too`, {
      hint: 'Export AWS_* for a user who writes the archive, and READER_* for one who only reads it. docs/guides/production.md has their policy.',
    });
  const valueOf = (name: string) => env[name] || undefined;
  const bucket = Object.fromEntries(BUCKET_VARIABLES.map((name) => [name, valueOf(name)]));
  function accessOf(user: string): Variables {
    const [id, secret] = namesOf(user).map(valueOf);
    return { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret };
  }
  return { bucket, writer: accessOf('AWS'), reader: accessOf('READER') };
}

/** Empty subfolders are allowed: Docker creates them for a service that starts too early. */
function checkEmptyFolder(folder: string): void {
  const entries = inFolder(folder, () =>
    existsSync(folder) ? readdirSync(folder, { withFileTypes: true }) : [],
  );
  const used = entries.find((one) => !one.isDirectory() || readdirSync(join(folder, one.name)).length > 0);
  if (used)
    throw new QedError('key-exists', `${folder} is not empty: it has ${used.name}`, {
      hint: 'To change a setting, edit its .env file there. For another log, pass an empty folder as --out.',
    });
}

function writeFolder(folder: string, files: readonly FolderFile[]): void {
  inFolder(folder, () => {
    for (const [name, mode] of Object.entries(FOLDER_MODES)) {
      makeDirectorySync(join(folder, name));
      chmodSync(join(folder, name), mode);
    }
    writeNewFiles(files.map((file) => ({ ...file, path: join(folder, file.path) })));
    // A strict umask would hide the public files from the services.
    for (const { path, mode } of files) chmodSync(join(folder, path), mode);
    if (files.some(({ path }) => path === SIGNING_KEY)) giveToImageUser(join(folder, SIGNING_KEY));
  });
}

function inFolder<Result>(folder: string, action: () => Result): Result {
  try {
    return action();
  } catch (cause) {
    if (cause instanceof QedError) throw cause;
    throw new QedError('key-file-failed', `cannot write to ${folder}: ${reasonOf(cause)}`, {
      hint: 'Run the command as root, or pass another folder as --out.',
      cause,
    });
  }
}
