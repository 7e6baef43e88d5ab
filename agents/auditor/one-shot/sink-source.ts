// Presents a publisher's file or SQLite sink as a source of comparison.
import { CHECKPOINT } from '../../../src/server/archive/signed-notes.ts';
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { parseLine } from '../../../src/server/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { type File } from '../../../src/server/storage/archive-files.ts';
import { readSink, type StoredSink } from '../../publisher/read-sink.ts';
import { type ExternalSource } from './external-checkpoints.ts';

export function sinkSource(sink: StoredSink): ExternalSource {
  /** The only file of a sink is its largest checkpoint, which need not have arrived last. */
  async function get(path: string): Promise<File | undefined> {
    if (path !== CHECKPOINT) return undefined;
    let largest: SignedSnapshot | undefined;
    for await (const line of readSink(sink)) {
      const signed = parseLine(line);
      if (signed.snapshot.version > (largest?.snapshot.version ?? -1)) largest = signed;
    }
    return largest && { bytes: encodeUtf8(largest.checkpoint) };
  }
  const files = { name: `${sink.kind}:${sink.path}`, get, close: () => Promise.resolve() };
  return { files, isCompared: true, publishes: true, lines: () => readSink(sink) };
}
