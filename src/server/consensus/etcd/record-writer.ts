// Writes records to etcd. Writes are idempotent: the key is the record's hash and is created only
// if absent. No result is returned, because nodes resubmit a record until it commits.
//
// etcd buffers requests in memory, so in-flight bytes are limited.
import {
  isAbsent,
  isPresent,
  one,
  put,
  range,
  splitRecord,
  type SplitRecord,
  modRevision,
} from './key-layout.ts';
import { type RecordReaderOptions } from './record-reader.ts';

export interface WriterOptions extends Pick<RecordReaderOptions, 'client' | 'keys' | 'epoch' | 'mac'> {
  /**
   * The epoch key and its mod revision. Writes fail if it has changed, because the epoch may be
   * closed.
   */
  readonly log: () => { readonly key: string; readonly revision: number };
  /** Revision of the last record that this node has read. */
  readonly seen: () => number;
  readonly onError: (error: unknown) => void;
  /** Called when a write precondition fails unexpectedly. */
  readonly onConflict: () => void;
}

const IN_FLIGHT_BYTES_MAX = 8 * 1024 * 1024;

/** False when the record was not sent. */
export function createWriter(options: WriterOptions): (record: Uint8Array) => boolean {
  const { client, keys, epoch, mac, onError, onConflict } = options;
  /**
   * Keyed by client generation and record name, so a record can be resent right after a failover.
   */
  const inFlight = new Set<string>();
  let bytes = 0;

  async function send({ name, parts, value }: SplitRecord): Promise<void> {
    const key = keys.records + name;
    const partKeys = parts.map((_, at) => `${keys.parts}${name}/${at}`);
    for (const [at, part] of parts.entries()) {
      const compare = [isAbsent(partKeys[at]!), isAbsent(key)];
      await client.txn({ compare, success: [put(partKeys[at]!, part)] });
    }
    const { key: logKey, revision } = options.log();
    const seen = options.seen();
    // Prevents an etcd restored from a backup from reusing the revisions of lost records.
    const isBehind = modRevision(one(keys.last), 'GREATER', seen - 1);
    const response = await client.txn({
      compare: [
        isAbsent(key),
        modRevision(one(logKey), 'EQUAL', revision),
        ...partKeys.map(isPresent),
        ...(seen > 0 ? [isBehind] : []),
      ],
      success: [put(key, value), put(keys.last, name)],
      failure: [range({ ...one(key), keys_only: true })],
    });
    if (!response.succeeded && response.responses[0]?.kvs.length === 0) onConflict();
  }

  return (record) => {
    const split = splitRecord(epoch, record, mac);
    const name = `${client.generation} ${split.name}`;
    if (inFlight.has(name)) return true;
    if (bytes > 0 && bytes + record.length > IN_FLIGHT_BYTES_MAX) return false;
    inFlight.add(name);
    bytes += record.length;
    send(split)
      .catch(onError)
      .finally(() => {
        inFlight.delete(name);
        bytes -= record.length;
      });
    return true;
  };
}
