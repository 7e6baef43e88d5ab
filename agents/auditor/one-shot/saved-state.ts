// Persists the last verified checkpoint next to the replica, for incremental audits.
import { readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { QedError, reasonOf } from '../../../src/core/base/errors.ts';
import { writeFileAtomic } from '../../../src/core/base/atomic-file.ts';
import { CHANGES_PER_TYPE_MAX } from './changes.ts';
import { CHANGE_TYPES } from './describe-change.ts';
import { parseStored } from '../../../src/core/base/json.ts';

const size = z.int().min(0);
export const changeIndexSchema = z.strictObject({
  versions: z.partialRecord(z.enum(CHANGE_TYPES), z.array(size).max(CHANGES_PER_TYPE_MAX)),
  omitted: size,
});
const auditedSchema = z.strictObject({
  format: z.literal('qed audit v2'),
  /** Unix time in milliseconds, from the auditor's clock. */
  time: size,
  /** The size of the last complete audit. `note` is larger after an unfinished one. */
  size,
  /** The size of the last audit that included payloads. */
  payloadsSize: size,
  note: z.string(),
  firstTime: size.nullable(),
  changeIndex: changeIndexSchema,
});

export type SavedAudit = Omit<z.output<typeof auditedSchema>, 'format'>;

const FILE = 'audited.json';

/** Undefined before the first audit. */
export function readSavedAudit(directory: string): SavedAudit | undefined {
  const path = join(directory, FILE);
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (cause) {
    // An unreadable state must not pass as a first audit.
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new QedError('store-failed', `cannot read ${path}: ${reasonOf(cause)}`, { cause });
  }
  const hint = 'Remove the directory to audit from the beginning.';
  const { format: _, ...audited } = parseStored(path, bytes, auditedSchema, hint);
  return audited;
}

/** The directory exists, because it holds the replica. */
export async function writeSavedAudit(directory: string, audited: SavedAudit, file = FILE): Promise<void> {
  const path = join(directory, file);
  const text = `${JSON.stringify({ format: 'qed audit v2', ...audited }, undefined, 2)}\n`;
  await writeFileAtomic(path, text).catch((cause: unknown) => {
    throw new QedError('store-failed', `cannot write ${path}: ${reasonOf(cause)}`, { cause });
  });
}

/** Keeps the checkpoint of a lost history as evidence. Returns the path of its file. */
export async function setAsideSavedAudit(directory: string, audited: SavedAudit): Promise<string> {
  const file = `lost-${audited.time}.json`;
  await writeSavedAudit(directory, audited, file);
  await rm(join(directory, FILE));
  return join(directory, file);
}
