// One run of an import: starts or resumes it, and removes its progress file once it is complete.
import { existsSync, rmSync } from 'node:fs';
import { usage } from '../../core/base/errors.ts';
import { tenantName } from '../../core/verify/live/session.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { cutOf } from '../../core/verify/saved-key.ts';
import { appendLines, type AppendOptions, type BulkResult, type Source } from './append-lines.ts';
import { newProgress, readProgress, rewindProgress, type Progress } from './progress-file.ts';

interface ImportOptions extends AppendOptions {
  /** False if the client sends only digests. */
  readonly sendPayloads: boolean;
  readonly random: (length: number) => Uint8Array;
}

/** An interrupted run requires --resume, to prevent resuming or repeating it by accident. */
export function openProgress(
  path: string | undefined,
  isResumed: boolean,
  sendPayloads: boolean,
): Progress | undefined {
  const exists = path !== undefined && existsSync(path);
  if (isResumed && path === undefined)
    throw usage('--resume requires --progress-file when reading standard input');
  if (isResumed && exists) {
    const before = readProgress(path);
    if (before.sendEvents === sendPayloads) return before;
    throw usage(`the interrupted run used ${before.sendEvents ? '--send-payloads' : '--no-send-payloads'}`);
  }
  // The run may have completed, or have had other arguments. Starting again would duplicate it.
  if (isResumed)
    throw usage(`--resume: there is no interrupted run in ${path}`, {
      hint: 'If the run had other files, endpoints or tenant, pass its --progress-file.',
    });
  if (!exists) return undefined;
  throw usage(`an earlier run was interrupted: its progress is in ${path}`, {
    hint: 'Continue with --resume, or remove that file to add everything again.',
  });
}

/** `before` is the result of `openProgress`. */
export async function importEvents(
  source: Source,
  before: Progress | undefined,
  options: ImportOptions,
): Promise<BulkResult> {
  const { client, sendPayloads, random } = options;
  const tenant = tenantName(client.tenant) ?? null;
  const vkey = client.trust ? formatVkey(client.trust.log) : null;
  const progress = before
    ? resume(before, options)
    : newProgress(random(16), { vkey, tenant, sendEvents: sendPayloads });
  if (progress.tenant !== tenant)
    throw usage(`the interrupted run was adding to another tenant: ${progress.tenant ?? 'the default'}`);
  const done = await appendLines(source, progress, options);
  const { progressPath, reader } = source;
  if (progressPath !== undefined && !reader.wasInterrupted()) rmSync(progressPath, { force: true });
  return done;
}

function resume(before: Progress, { client: { trust }, warn }: ImportOptions): Progress {
  if (!trust || before.vkey === null) return before;
  const cut = cutOf(trust, before.vkey, 'the interrupted run');
  const progress = cut ? rewindProgress(before, cut, formatVkey(trust.log)) : before;
  if (progress.events < before.events)
    warn(
      `qed: a recovery lost events ${progress.events + 1} to ${before.events} of the input; the run resumes before them`,
    );
  return progress;
}
