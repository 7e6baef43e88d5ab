// What qed recover --deployment decides from a deployment folder, and what it tells the operator.
// Nothing here touches a file or the process.
import { join, resolve } from 'node:path';
import { QedError, usage, type Setting } from '../../src/core/base/errors.ts';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { type TrustRoot } from '../../src/core/verify/trust.ts';
import { type DirectoryState } from '../../src/server/runtime/startup/directory-state.ts';
import {
  ARCHIVE_SETTINGS,
  NODE_SETTINGS,
  OFFLINE,
  TRUST_FILE,
  type Variables,
} from '../generate/deployment-folder.ts';
import { RESUME_EXPIRY_STEP } from '../retention/expired-events.ts';

export interface FolderRequest {
  readonly folder: string;
  /** The operator's --path, if any. Only a dry run may use another directory than the node's. */
  readonly path?: string | undefined;
  readonly isDryRun: boolean;
}

export interface FolderContents {
  /** The variables that the node starts with. */
  readonly settings: Variables;
  /** The text of the trust file. */
  readonly trust: string;
}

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

export interface Recovered {
  /** The log's new origin. */
  readonly origin: string;
  /** The folders that this or an earlier recovery has set aside. */
  readonly oldData: readonly string[];
  readonly isExpiryPaused: boolean;
}

export function flagsOf(
  { settings, trust }: FolderContents,
  { folder, path: given, isDryRun }: FolderRequest,
  hasData: (path: string) => boolean,
): FolderFlags {
  const { QED_PATH: nodePath, QED_ARCHIVE: archive, QED_CACHE_SIZE: cacheSize } = settings;
  if (!nodePath || !archive)
    throw usage(`${folder} must set QED_PATH in ${NODE_SETTINGS}, and QED_ARCHIVE in ${ARCHIVE_SETTINGS}`);
  const path = given ?? nodePath;
  if (!isDryRun && resolve(path) !== resolve(nodePath))
    throw usage(`--path cannot be combined with --deployment, whose node uses ${nodePath}`, {
      hint: `Edit QED_PATH in ${join(folder, NODE_SETTINGS)}. Only --dry-run takes another directory.`,
    });
  return { path, archive, 'cache-size': cacheSize, from: hasData(path) ? undefined : archive, trust };
}

/** The environment of the recovery, which has the node's access to the bucket, not the shell's. */
export function environmentOf(settings: Variables, shell: Readonly<NodeJS.ProcessEnv>): NodeJS.ProcessEnv {
  return Object.fromEntries([
    ...Object.entries(shell).filter(([name]) => !name.startsWith('AWS_')),
    ...Object.entries(settings).filter(([name]) => !name.startsWith('QED_')),
  ]);
}

/** How far an earlier run has come. Once the node has started, the next run is a new recovery. */
export function phaseOf(
  directory: DirectoryState | undefined,
  { log }: TrustRoot,
  installedKey: () => string | undefined,
): 'unrecovered' | 'committed' | 'installed' {
  if (directory?.state !== 'recovered' || directory.vkey !== formatVkey(log)) return 'unrecovered';
  return installedKey() === directory.vkey ? 'installed' : 'committed';
}

/** Hints name flags and variables that the folder supplies, so this says what to do instead. */
export function withFolderHint(error: unknown, { folder, isDryRun }: FolderRequest, path: string): unknown {
  if (!(error instanceof QedError) || error.hint === undefined) return error;
  const { code, message, hint, settings = [] } = error;
  const equivalents: Record<Setting, string | undefined> = {
    // A dry run takes --path itself, and must not disturb the node's data.
    'empty-path': isDryRun
      ? undefined
      : `for an empty --path, move the contents of ${path} elsewhere, if it has any`,
    'path-in-use':
      'stop the node with docker compose stop node, or systemctl stop qed-node, because only --dry-run takes another --path',
    archive: `--archive is QED_ARCHIVE in ${join(folder, ARCHIVE_SETTINGS)}`,
    'lost-archive': `without --from, the location is QED_ARCHIVE in ${join(folder, ARCHIVE_SETTINGS)}; if the archive was being moved there, pass the old location as --from; only if the disk and the archive are both lost, see docs/guides/recovery.md#recover-from-the-backup, or without a backup docs/guides/one-machine.md#start-over`,
    'new-key-file': `FILE belongs in ${join(folder, OFFLINE)}`,
    'bucket-credentials': `the access key is the node's, not your shell's, so put a new one into ${join(folder, NODE_SETTINGS)}, and the reader's into backup.env and audit.env`,
    'bucket-address': `the bucket's address is in ${join(folder, ARCHIVE_SETTINGS)}`,
  };
  const added = [...new Set(settings)].flatMap((setting) => equivalents[setting] ?? []);
  if (added.length === 0) return error;
  return new QedError(code, message, {
    hint: `${hint} With --deployment: ${added.join('; ')}.`,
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
