// Presents a saved checkpoint as a source of comparison.
import { open } from 'node:fs/promises';
import { CHECKPOINT } from '../../../src/server/archive/signed-notes.ts';
import { QedError, reasonOf } from '../../../src/core/base/errors.ts';
import { fieldOf } from '../../../src/core/base/json.ts';
import { decodeJson, decodeTextFile, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { type File } from '../../../src/server/storage/archive-files.ts';
import { startsProof } from '../../../src/core/verify/saved/format.ts';
import { type ExternalSource } from './external-checkpoints.ts';

/** Only the first line of a saved proof is needed, and an export can be larger than memory. */
const START_BYTES = 4 * 1024 * 1024;

/** The file is a signed checkpoint, or a saved proof, of which only the head is compared. */
export function checkpointFileSource(path: string): ExternalSource {
  async function get(wanted: string): Promise<File | undefined> {
    if (wanted !== CHECKPOINT) return undefined;
    // The signature is checked after the conversions below, so they cannot hide a change.
    const text = decodeTextFile(await readStart(path));
    const line = text.slice(0, text.indexOf('\n') + 1);
    const note = startsProof(line) && fieldOf(fieldOf(decodeJson(line), 'head'), 'checkpoint');
    // A note ends with one newline, which tools and editors drop or double.
    return { bytes: encodeUtf8(typeof note === 'string' ? note : `${text.trimEnd()}\n`) };
  }
  return { files: { name: path, get, close: () => Promise.resolve() }, isCompared: true, publishes: false };
}

async function readStart(path: string): Promise<Uint8Array> {
  try {
    const file = await open(path);
    const read = file.read(new Uint8Array(START_BYTES), 0, START_BYTES, 0);
    const { buffer, bytesRead } = await read.finally(() => file.close());
    return buffer.subarray(0, bytesRead);
  } catch (cause) {
    throw new QedError('store-failed', `cannot read the file: ${reasonOf(cause)}`, { cause });
  }
}
