// The `format` file. An archiver writes it first, before any other file.
import { QedError } from '../base/errors.ts';
import { PROOF_VERSION } from '../base/versions.ts';
import { encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { type Files } from '../storage/archive-files.ts';

export const FORMAT = 'format';
export const FORMAT_CONTENT = encodeUtf8(`qed archive v${PROOF_VERSION}\n`);

/** Accepts an empty location. Never writes. */
export async function checkArchiveFormat(files: Files): Promise<void> {
  let file = await files.get(FORMAT);
  if (!file && !(await files.get('checkpoint')) && !(await files.get('log.vkey'))) return;
  // Another archiver may have created the archive in the meantime.
  file ??= await files.get(FORMAT);
  if (file && equalBytes(file.bytes, FORMAT_CONTENT)) return;
  const found = file ? 'an unknown format' : 'no "format" file';
  throw new QedError('node-mismatch', `${files.name} has ${found}, but format ${PROOF_VERSION} is required`, {
    hint: file
      ? 'Use the release that wrote it. Formats are not converted.'
      : 'Check the location, or replace the file from a copy.',
  });
}
