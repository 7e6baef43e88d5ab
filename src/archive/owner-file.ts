// `log.vkey`: names the log that an archive belongs to.
import { QedError } from '../base/errors.ts';
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { type Verifier, formatVkey } from '../crypto/vkey.ts';
import { type Files, type WritableFiles } from '../storage/archive-files.ts';
import { FORMAT, FORMAT_CONTENT } from './format-file.ts';

export const OWNER = 'log.vkey';

/** Binds the archive to this log and checks that the store enforces conditional writes. */
export async function claimArchive(files: WritableFiles, log: Verifier): Promise<void> {
  const vkey = formatVkey(log);
  await files.put(FORMAT, FORMAT_CONTENT, 'new');
  await files.put(OWNER, encodeUtf8(`${vkey}\n`), 'new');
  const found = await files.get(OWNER);
  if (!found || decodeUtf8(found.bytes)?.trimEnd() !== vkey) throw foreignArchive(files);
  const isIgnored =
    (await files.put(OWNER, found.bytes, 'new')) ||
    (await files.put(OWNER, found.bytes, { tag: '"another"' }));
  if (isIgnored)
    throw new QedError('store-failed', `${files.name} does not enforce conditional writes`, {
      hint: 'Pass --no-conditional-writes and run only one archiver.',
    });
}

/** Throws if the archive names another log. An unreadable archive is left to `claimArchive`. */
export async function rejectForeignArchive(files: Files, log: Verifier): Promise<void> {
  const found = await files.get(OWNER).catch(() => undefined);
  if (found && decodeUtf8(found.bytes)?.trimEnd() !== formatVkey(log)) throw foreignArchive(files);
}

function foreignArchive({ name }: Files): QedError {
  return new QedError('archive-foreign', `${name} is the archive of another log`, {
    hint: `Use the key that its ${OWNER} names, or another directory or prefix.`,
  });
}
