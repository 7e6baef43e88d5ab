// The list of versions that precedes a block of payloads, in files and in responses.
import { type ByteReader, type ByteWriter } from '../../base/bytes.ts';

/** Writes ascending versions as runs: (length, gap before the run)*, then 0. */
export function writeVersions(writer: ByteWriter, versions: readonly number[]): ByteWriter {
  for (let from = 0, to = 1; from < versions.length; from = to++) {
    while (versions[to] === versions[to - 1]! + 1) to++;
    writer.varint(to - from).varint(versions[from]! - (from > 0 ? versions[from - 1]! : 0));
  }
  return writer.u8(0);
}

export function readVersions(reader: ByteReader, within = { first: 0, end: Infinity }): number[] {
  const versions: number[] = [];
  for (let length = reader.varint(); length > 0; length = reader.varint()) {
    const first = (versions.at(-1) ?? 0) + reader.varint();
    if (first === versions.at(-1) || first < within.first || first + length > within.end)
      reader.fail('invalid list of versions');
    for (let i = 0; i < length; i++) versions.push(first + i);
  }
  return versions;
}

/** Consumes a list like `readVersions`, but only reports whether it has this version. */
export function scanVersions(reader: ByteReader, version: number): boolean {
  let isFound = false;
  for (let last = 0, length = reader.varint(); length > 0; length = reader.varint()) {
    last += reader.varint() + length - 1;
    isFound ||= version > last - length && version <= last;
  }
  return isFound;
}
