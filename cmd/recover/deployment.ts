// qed recover --deployment: recovers the node of a deployment folder under its standby key, and
// then gives the folder that signing key, the new trust file and the next standby key.
//
// Replacing the trust file is the commit point. Before it, a repeated command resumes the recovery.
// After it, the command only installs the signing key, without which the node does not start.
import { chmodSync, existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseEnv } from 'node:util';
import { writeFileAtomicSync } from '../../src/core/base/atomic-file.ts';
import { hasCode, QedError } from '../../src/core/base/errors.ts';
import { makeDirectorySync } from '../../src/core/base/make-directory.ts';
import { publicKeyOf } from '../../src/core/crypto/ed25519-node.ts';
import { equalBytes } from '../../src/core/crypto/encoding.ts';
import { readPrivateKey } from '../../src/core/crypto/keys.ts';
import { createLogSigner, type LogSigner } from '../../src/core/crypto/signer.ts';
import { formatVkey, type Verifier } from '../../src/core/crypto/vkey.ts';
import { readApiKeys } from '../../src/server/http-toolkit/auth.ts';
import { readState } from '../../src/server/runtime/startup/directory-state.ts';
import { hasIdentity, readLogKey } from '../../src/server/runtime/startup/identity.ts';
import { findOldData } from '../../src/server/runtime/startup/old-data.ts';
import { parseTrust, type TrustRoot } from '../../src/core/verify/trust.ts';
import { RESUME_EXPIRY_STEP } from '../retention/expired-events.ts';
import { readText, usage } from '../cli/flags.ts';
import { readPassphrase } from '../cli/passphrase.ts';
import {
  API_KEYS,
  ARCHIVE_SETTINGS,
  FOLDER_MODES,
  giveToImageUser,
  NEW_KEY,
  newSigningKey,
  nextOrigin,
  NODE_SETTINGS,
  OFFLINE,
  PUBLIC_MODE,
  SECRET_MODE,
  SERVICE_SETTINGS,
  SIGNING_KEY,
  signingKeyFiles,
  standbyFile,
  standbyPath,
  TRUST_FILE,
  trustFile,
  type FolderFile,
  type SigningKey,
  type Variables,
} from '../generate/deployment-folder.ts';

/** The flags of `qed recover` that a deployment folder decides. */
export interface FolderFlags {
  readonly path: string;
  readonly archive: string;
  readonly 'cache-size': string | undefined;
  /** The archive, if the node has no data. Otherwise the recovery compares the two. */
  readonly from: string | undefined;
  /** The text of the trust file. */
  readonly trust: string;
}

export interface DeploymentRecovery {
  readonly folder: string;
  /** The operator's --path, if any. Only a dry run may use another directory than the node's. */
  readonly path?: string | undefined;
  /** The path of a key to use instead of the standby key. */
  readonly keyPath: string | undefined;
  readonly isDryRun: boolean;
  /** Recovers the data directory, and resolves with the new trust file. */
  readonly recover: (flags: FolderFlags, signer: LogSigner) => Promise<string>;
}

export interface Recovered {
  /** The log's new origin. */
  readonly origin: string;
  /** The folders that this or an earlier recovery has set aside. */
  readonly oldData: readonly string[];
  readonly isExpiryPaused: boolean;
}

/** Resolves with undefined after a dry run. */
export async function recoverDeployment(options: DeploymentRecovery): Promise<Recovered | undefined> {
  const { folder, isDryRun } = options;
  const flags = readFolder(options);
  const trust = parseTrust(flags.trust);
  restoreModes(folder);
  checkFiles(folder, isDryRun);
  const phase = phaseOf(folder, flags.path, trust);
  if (phase !== 'unrecovered') {
    if (isDryRun)
      throw new QedError('node-mismatch', `nothing was tested: ${flags.path} is already recovered`, {
        hint: 'Repeat this command without --dry-run, which finishes that recovery and prints its remaining steps. Rehearse once the node has started.',
      });
    if (phase === 'committed') installKey(folder, readStandby(folder, trust.log));
    return describeRecovered(trust.log, flags.path);
  }
  const key = options.keyPath === undefined ? readStandby(folder, trust.next) : readKey(options.keyPath);
  const continued = await options
    .recover(flags, createLogSigner(key.verifier.name, key.privateKey))
    .catch((error: unknown) => {
      throw withFolderHint(error, options, flags.path);
    });
  if (isDryRun) return undefined;
  // A trust file that requires cosignatures cannot list a standby key.
  const next = /^quorum none$/m.test(continued) ? newSigningKey(nextOrigin(key.verifier.name)) : undefined;
  for (const kept of next ? [key, next] : [key]) write(folder, standbyFile(kept, readPassphrase()));
  write(folder, trustFile(continued, next?.verifier));
  installKey(folder, key);
  return describeRecovered(key.verifier, flags.path);
}

async function describeRecovered({ name }: Verifier, path: string): Promise<Recovered> {
  const isExpiryPaused = readState(path)?.plan?.isExpiryPaused === true;
  return { origin: name, oldData: await findOldData(path), isExpiryPaused };
}

/** Hints name flags and variables that the folder supplies, so this says what to do instead. */
function withFolderHint(error: unknown, { folder, isDryRun }: DeploymentRecovery, path: string): unknown {
  if (!(error instanceof QedError) || error.hint === undefined) return error;
  const { code, message, hint } = error;
  const equivalents = Object.entries({
    // A dry run takes --path itself, and must not disturb the node's data.
    ...(!isDryRun && {
      'empty --path': `for an empty --path, move the contents of ${path} elsewhere, if it has any`,
    }),
    '--archive': `--archive is QED_ARCHIVE in ${join(folder, ARCHIVE_SETTINGS)}`,
    'restore --replay':
      'if the archive was being moved here, pass the old location as --from; if the disk and the archive are both lost, see deploy/README.md#recover-from-the-backup, or without a backup deploy/README.md#start-over',
    '-o FILE': `FILE belongs in ${join(folder, OFFLINE)}`,
    'AWS_ACCESS_KEY_ID|AWS_SECRET_ACCESS_KEY|AWS credentials': `the access key is the node's, not your shell's, so put a new one into ${join(folder, NODE_SETTINGS)}, and the reader's into backup.env and audit.env`,
    'AWS_REGION|AWS_ENDPOINT_URL|AWS_ALLOW_HTTP': `the bucket's address is in ${join(folder, ARCHIVE_SETTINGS)}`,
  }).flatMap(([advice, equivalent]) =>
    advice.split('|').some((one) => hint.includes(one)) ? equivalent : [],
  );
  if (equivalents.length === 0) return error;
  return new QedError(code, message, {
    hint: `${hint} With --deployment: ${equivalents.join('; ')}.`,
    cause: error,
  });
}

export function deploymentSteps(
  folder: string,
  { oldData, isExpiryPaused }: Recovered,
  { 'accept-data-loss': mayHaveLost, revoke }: Readonly<Record<'accept-data-loss' | 'revoke', boolean>>,
): string[] {
  return [
    'Restart the services: docker compose up --detach --wait --force-recreate, or systemctl restart qed.target',
    `Give your application ${join(folder, TRUST_FILE)}, and restart it. Its API key still works. Do the same for a relay that runs beside it.`,
    `The next standby key is in ${join(folder, OFFLINE)}. Save ${folder} off this machine again, and delete that subfolder here. Your earlier copy is out of date.`,
    ...(mayHaveLost
      ? [
          'Repeat any erasures, holds, retention policies and revocations since the last entry. The relay repeats its events by itself.',
          'API keys from qed key create are suspended. Review qed key list, then run qed key confirm.',
        ]
      : []),
    ...(isExpiryPaused ? [RESUME_EXPIRY_STEP] : []),
    ...oldData.map(
      (path) =>
        `The node's old data is in ${path}. Delete that data once you no longer need it: erasures do not reach it.`,
    ),
    ...(revoke ? ["Replace the API keys and the bucket's access keys, if they were exposed too."] : []),
  ];
}

/** Runs `work` as the owner of a data directory, so that the node can open what root recovers. */
export async function asOwnerOf<Result>(path: string, work: () => Promise<Result>): Promise<Result> {
  const owner = statSync(path, { throwIfNoEntry: false });
  if (!owner || process.geteuid?.() !== 0) return work();
  const group = process.getegid!();
  process.setegid!(owner.gid);
  process.seteuid!(owner.uid);
  try {
    return await work();
  } finally {
    process.seteuid!(0);
    process.setegid!(group);
  }
}

/** Also gives this process the node's access to the bucket, instead of that of the user's shell. */
function readFolder({ folder, path: given, isDryRun }: DeploymentRecovery): FolderFlags {
  const hint = `Copy your saved folder back to ${folder}, and run this command as root. If you have no copy, repeat qed generate deployment with --continue and your application's trust file.`;
  const read = (name: string) => readText(join(folder, name), '--deployment', hint);
  const settings = parseEnv([ARCHIVE_SETTINGS, NODE_SETTINGS].map(read).join('\n')) as Variables;
  const { QED_PATH: nodePath, QED_ARCHIVE: archive, QED_CACHE_SIZE: cacheSize } = settings;
  if (!nodePath || !archive)
    throw usage(`${folder} must set QED_PATH in ${NODE_SETTINGS}, and QED_ARCHIVE in ${ARCHIVE_SETTINGS}`);
  const path = given ?? nodePath;
  if (!isDryRun && resolve(path) !== resolve(nodePath))
    throw usage(`--path cannot be combined with --deployment, whose node uses ${nodePath}`, {
      hint: `Edit QED_PATH in ${join(folder, NODE_SETTINGS)}. Only --dry-run takes another directory.`,
    });
  for (const name of Object.keys(process.env))
    if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
  for (const [name, value] of Object.entries(settings))
    if (!name.startsWith('QED_')) process.env[name] = value;
  const from = hasIdentity(path) ? undefined : archive;
  return { path, archive, 'cache-size': cacheSize, from, trust: read(TRUST_FILE) };
}

/**
 * Throws unless the node could start from the folder. A rehearsal requires the files of the other
 * services too, whose loss must not hold up a real recovery.
 */
function checkFiles(folder: string, isDryRun: boolean): void {
  const hint = `Restore what is missing or damaged from the log's machine, or from a complete saved folder. If ${API_KEYS} is lost everywhere, see deploy/README.md#replace-a-generated-api-key.`;
  const missing = [API_KEYS, ...(isDryRun ? SERVICE_SETTINGS : [])].filter(
    (name) => !statSync(join(folder, name), { throwIfNoEntry: false })?.size,
  );
  if (missing.length > 0)
    throw new QedError('not-found', `${folder} lacks ${missing.join(', ')}, which the set-up needs`, {
      hint,
    });
  withRemedy(hint, () => readApiKeys(join(folder, API_KEYS)));
}

/** A reader's own hint is about a new file, whereas a damaged file of the folder must come back. */
function withRemedy<Result>(hint: string, read: () => Result): Result {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof QedError) || hasCode(cause, 'key-encrypted')) throw cause;
    throw new QedError(cause.code, cause.message, { hint, cause });
  }
}

/** How far an earlier run has come. Once the node has started, the next run is a new recovery. */
function phaseOf(
  folder: string,
  path: string,
  { log }: TrustRoot,
): 'unrecovered' | 'committed' | 'installed' {
  const { state, vkey } = readState(path) ?? {};
  if (state !== 'recovered' || vkey !== formatVkey(log)) return 'unrecovered';
  const publicKey = join(folder, `${SIGNING_KEY}.pub`);
  return existsSync(publicKey) && readFileSync(publicKey, 'utf8').trim() === vkey ? 'installed' : 'committed';
}

function readStandby(folder: string, verifier: Verifier | undefined): SigningKey {
  const instead = `run qed generate keypair --origin NEW_ORIGIN -o ${join(folder, NEW_KEY)}, and pass that file as --private-key. Clients then stop until they have the new trust file.`;
  if (!verifier)
    throw usage(`${join(folder, TRUST_FILE)} lists no standby key`, { hint: `Instead, ${instead}` });
  const path = join(folder, standbyPath(verifier));
  const hint = `Copy the subfolder ${OFFLINE} back from your saved folder. If it is lost, ${instead}`;
  if (!existsSync(path)) throw new QedError('key-missing', `the standby key ${path} is missing`, { hint });
  // The key has been on other machines and media, which may not keep modes.
  chmodSync(path, SECRET_MODE);
  const passphrase = readPassphrase();
  const privateKey = withRemedy(hint, () => readPrivateKey(path, passphrase));
  if (equalBytes(publicKeyOf(privateKey), verifier.publicKey)) return { privateKey, verifier };
  throw new QedError('key-malformed', `${path} is not the signing key that the trust file lists`, {
    hint: `Copy the subfolder ${OFFLINE} back from your saved folder.`,
  });
}

function readKey(path: string): SigningKey {
  const passphrase = readPassphrase();
  return {
    privateKey: readPrivateKey(path, passphrase),
    verifier: readLogKey(path, { passphrase }).verifier,
  };
}

/** A folder that was copied back may have any modes. */
function restoreModes(folder: string): void {
  for (const [name, mode] of Object.entries(FOLDER_MODES)) {
    makeDirectorySync(join(folder, name));
    chmodSync(join(folder, name), mode);
  }
  if (existsSync(join(folder, API_KEYS))) chmodSync(join(folder, API_KEYS), PUBLIC_MODE);
}

function installKey(folder: string, key: SigningKey): void {
  for (const file of signingKeyFiles(key)) {
    write(folder, file);
    giveToImageUser(join(folder, file.path));
  }
  rmSync(join(folder, standbyPath(key.verifier)));
}

function write(folder: string, { path, content, mode }: FolderFile): void {
  // With the command's strict umask, a service would find a new public file unreadable.
  const umask = process.umask(0o022);
  try {
    writeFileAtomicSync(join(folder, path), content, mode);
  } finally {
    process.umask(umask);
  }
}
