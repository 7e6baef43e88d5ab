// state.json: what must happen before a data directory is an ordinary member of a cluster. It keeps
// a node from signing a second history under one key. An ordinary directory has no such file.
import { existsSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { syncDirectory, writeFileAtomic } from '../../../core/base/atomic-file.ts';
import { QedError } from '../../../core/base/errors.ts';
import { parseStored } from '../../../core/base/json.ts';

const recoveryPlan = z.strictObject({
  previousVkey: z.string(),
  vkey: z.string(),
  cut: z.int().min(0),
  acceptsDataLoss: z.boolean(),
  isRevoked: z.boolean(),
  /** The new trust file. */
  trust: z.string(),
  warnings: z.array(z.string()),
  /** The recovered log expires nothing until an administrator confirms. */
  isExpiryPaused: z.literal(true).optional(),
  /** For a copy of a damaged directory: what was found there, and the erasures to log again. */
  notes: z.array(z.string()).optional(),
  erasures: z
    .array(
      z.strictObject({
        ranges: z.array(z.tuple([z.int(), z.int()])),
        reason: z.string(),
        tenant: z.string().optional(),
      }),
    )
    .optional(),
});
export type RecoveryPlan = z.output<typeof recoveryPlan>;

const directoryState = z.strictObject({
  state: z.enum([
    // Has asked to join a cluster, so it must never bootstrap one.
    'joining',
    'restoring',
    // Restored from an archive, which may lack acknowledged events.
    'read-only',
    'recovering',
    // Bootstraps a cluster at its next start, on either engine.
    'recovered',
    // Holds a second log under the signing key of another cluster, so it must not sign again.
    'yielded',
  ]),
  /** The public key of the log that the data belongs to. */
  vkey: z.string(),
  /** The restore has relied on that key for a state snapshot. */
  isFromSnapshot: z.boolean().optional(),
  /** Set once a recovery has passed its checks. An interrupted run resumes from it. */
  plan: recoveryPlan.optional(),
  /** The cluster that the node has yielded to, and how to join it, for every later start. */
  why: z.strictObject({ message: z.string(), hint: z.string() }).optional(),
});
export type DirectoryState = z.output<typeof directoryState>;

const CORRUPT_HINT =
  'Do not start the node without it. Repeat the join, restore or recovery with an empty --path, or see "Lost keys and identity" in docs/guides/recovery.md.';

const fileIn = (path: string): string => join(path, 'state.json');

export function readState(path: string): DirectoryState | undefined {
  const file = fileIn(path);
  return existsSync(file) ? parseStored(file, readFileSync(file), directoryState, CORRUPT_HINT) : undefined;
}

export const stateOf = (path: string): DirectoryState['state'] | undefined => readState(path)?.state;

export function writeState(path: string, state: DirectoryState): Promise<void> {
  return writeFileAtomic(fileIn(path), `${JSON.stringify(state, undefined, 2)}\n`);
}

export async function clearState(path: string): Promise<void> {
  if (!existsSync(fileIn(path))) return;
  await rm(fileIn(path));
  await syncDirectory(path);
}

export function checkRestoreFinished(path: string): void {
  if (stateOf(path) !== 'restoring') return;
  throw new QedError('node-mismatch', `cannot open ${path}: the restore is incomplete`, {
    hint: 'Wait for qed archive restore or qed recover to finish. If it was interrupted, repeat it to resume.',
  });
}

export function checkNotYielded(path: string): void {
  const { state, why } = readState(path) ?? {};
  if (state === 'yielded') throw yieldedError(path, why);
}

export function yieldedError(path: string, why: DirectoryState['why']): QedError {
  const { message = 'this node has yielded to another cluster', hint } = why ?? {};
  return new QedError('other-cluster', `cannot serve ${path}: ${message}`, { hint });
}

export function readOnlyError(operation: string): QedError {
  return new QedError(
    'read-only',
    `cannot ${operation}: the log was restored from an archive that may lack acknowledged events`,
    { hint: 'Continue it under a new signing key with qed recover. See docs/guides/recovery.md.' },
  );
}
