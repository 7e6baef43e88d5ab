// Joins verified entries with their headers and system payloads.
import { QedError, type ErrorCode } from '../../core/base/errors.ts';
import { equalBytes, readU64 } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, digestEach, type Hash } from '../../core/crypto/hash.ts';
import { isSameAt } from '../../core/base/bytes.ts';
import { decodeHeader, fitsKind, type Header } from '../../core/protocol/header.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import {
  ENTRY_BYTES,
  ENTRY_HEADER_AT,
  ENTRY_HYPER_AT,
  ENTRY_KIND_AT,
  ENTRY_TIME_AT,
} from '../../core/trees/history/entry.ts';
import { type HeaderReader, type LogSource } from './log-source.ts';
import { violation, type Violation } from './public-rules.ts';

export interface ReplayedEvent {
  readonly version: number;
  readonly kind: number;
  readonly time: number;
  readonly eventDigest: Uint8Array;
  readonly header: Header;
  readonly headerBytes: Uint8Array;
  /** The payload of a system event. Undefined for a client event. */
  readonly payload: Uint8Array | undefined;
}

/** Reads the events of these entries, up to the first with a signed but malformed header. */
export async function readWellFormed(
  reader: HeaderReader,
  hash: Hash,
  from: number,
  entries: Uint8Array,
): Promise<{ readonly events: ReplayedEvent[]; readonly invalid?: Violation }> {
  const events: ReplayedEvent[] = [];
  for (let version = from, to = from + entries.length / ENTRY_BYTES; version < to;) {
    const items = (await reader.items(version, to)).slice(0, to - version);
    if (items.length === 0)
      throw new QedError('header-missing', `cannot read the header of version ${version}`);
    const first = version;
    const digests = new Uint8Array(items.length * DIGEST_BYTES);
    digestEach(
      hash,
      items.map(({ header }) => header),
      digests,
    );
    for (const item of items) {
      const at = (version - from) * ENTRY_BYTES;
      if (!isSameAt(digests, (version - first) * DIGEST_BYTES, entries, at + ENTRY_HEADER_AT, DIGEST_BYTES))
        throw invalidItem(
          reader,
          version,
          'header-mismatch',
          `the header at version ${version} does not match its entry`,
        );
      const kind = entries[at + ENTRY_KIND_AT]!;
      const header = decodeHeader(item.header);
      if (!header || !fitsKind(header, kind))
        return {
          events,
          invalid: violation(
            'header',
            version,
            'log-invalid',
            `the header at version ${version} is malformed`,
          ),
        };
      const eventDigest = entries.subarray(at, at + ENTRY_HYPER_AT);
      const payload = kind === KIND.client ? undefined : (item.payload ?? missingSystemPayload(version));
      if (payload && !equalBytes(hash.digest(payload), eventDigest))
        throw invalidItem(
          reader,
          version,
          'payload-mismatch',
          `the system payload at version ${version} does not match its entry`,
        );
      const time = readU64(entries, at + ENTRY_TIME_AT) ?? Infinity;
      events.push({ version: version++, kind, time, eventDigest, header, headerBytes: item.header, payload });
    }
  }
  return { events };
}

/** Reads the events of verified, concatenated entries that start at version `from`. */
export async function readEvents(
  reader: HeaderReader,
  hash: Hash,
  from: number,
  entries: Uint8Array,
): Promise<ReplayedEvent[]> {
  const { events, invalid } = await readWellFormed(reader, hash, from, entries);
  if (invalid) throw invalid.error;
  return events;
}

/** Undefined if the source cannot prove that version. */
export async function readEvent(
  { headers, provenEntry }: Pick<LogSource, 'headers' | 'provenEntry'>,
  hash: Hash,
  version: number,
): Promise<ReplayedEvent | undefined> {
  const entry = await provenEntry?.(version);
  return entry && headers && (await readEvents(headers, hash, version, entry))[0];
}

/** The error for unsigned data that contradicts the log. It implicates only the source. */
export function invalidItem(
  reader: Pick<HeaderReader, 'corruptionError'>,
  version: number,
  code: ErrorCode,
  reason: string,
): QedError {
  return reader.corruptionError?.(version, reason) ?? new QedError(code, reason);
}

function missingSystemPayload(version: number): never {
  throw new QedError('payload-withheld', `the payload of the system event at version ${version} is missing`);
}
