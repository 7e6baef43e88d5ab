// Reads the payloads of a file or object whose footer is corrupt or cut off.
//
// Only the footer says where a block begins and which versions it has. But a DEFLATE stream marks
// its own end, and the log has the digests of each payload and its labels. So the blocks are
// decoded from the start, and each row is offered for the versions that have its digests. Like any
// copy, this one is not trusted.
import { inflateRawSync } from 'node:zlib';
import { Lru } from '../../base/lru.ts';
import { concatAll, decodeJson, encodeHex } from '../../crypto/encoding.ts';
import { decodeHeader } from '../../protocol/header.ts';
import { labelDigest } from '../../protocol/labels.ts';
import { eventDigestOf, isTenantName } from '../../protocol/tenant.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import { CHECKSUM_BYTES } from '../../storage/sealed/codec.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import { describeObject, parserOf, SEGMENT_LENGTH, type VersionRange } from '../../storage/sealed/object.ts';
import { decodePayloads, PLAIN_BYTES_MAX } from '../../storage/segments/payload-block.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { TILE_WIDTH } from '../../trees/history/position.ts';
import { type Candidate, type Copy } from './copies.ts';

type Log = Pick<StateMachine, 'entries' | 'tenantOf'>;

interface ScannedBlock {
  /** Their versions count from 0. */
  readonly rows: readonly StoredPayload[];
  readonly end: number;
}

const CACHED_BLOCKS = 4;
const COMPRESSED = 1;
const OPENING_BRACKET = 0x5b;

/** Each object is read when it is first needed. One with an intact footer yields nothing. */
export function unindexedCopies(log: Log, candidates: readonly Candidate[]): Copy[] {
  return candidates
    .filter(({ kind }) => kind === 'payloads')
    .map((candidate) => {
      let scanned: ReturnType<typeof scan> | undefined;
      async function payloads({ first, end }: VersionRange): Promise<StoredPayload[]> {
        const find = end > candidate.first && (await (scanned ??= scan(log, candidate)));
        if (!find) return [];
        const versions = versionsFrom(first, end - first);
        const match = () =>
          versions.flatMap((version) => {
            const row = find(keyOfVersion(log, version));
            return row ? [{ ...row, version }] : [];
          });
        return (await unlessDamaged(() => log.entries.loadHeaders(versions, match))) ?? [];
      }
      return { bundle: () => Promise.resolve(undefined), payloads };
    });
}

/** Keeps only the locations of rows, because an object may expand to many times its size. */
async function scan(
  log: Log,
  { read }: Candidate,
): Promise<((key: string) => StoredPayload | undefined) | undefined> {
  const bytes = await unlessDamaged(read);
  if (!bytes || describeObject(nodeCodec, bytes)) return undefined;
  const locations = new Map<string, { readonly offset: number; readonly index: number }>();
  for (let offset = 0, count = 0; count < SEGMENT_LENGTH;) {
    const block = blockAt(bytes, offset);
    if (!block) break;
    for (const [index, row] of block.rows.entries()) locations.set(keyOfRow(log, row), { offset, index });
    [offset, count] = [block.end, count + block.rows.length];
    await nodeCodec.pause();
  }
  if (locations.size === 0) return undefined;
  const blocks = new Lru<number, ScannedBlock>(CACHED_BLOCKS);
  return (key) => {
    const at = locations.get(key);
    return at && blocks.get(at.offset, () => blockAt(bytes, at.offset)!).rows[at.index];
  };
}

/** Undefined at the footer, at the end of the bytes, and for a block that cannot be decoded. */
function blockAt(bytes: Uint8Array, offset: number): ScannedBlock | undefined {
  if (bytes[offset] !== COMPRESSED) return undefined;
  try {
    const options = { info: true, maxOutputLength: PLAIN_BYTES_MAX };
    // The type declarations ignore `info`.
    const { buffer, engine } = inflateRawSync(bytes.subarray(offset + 1), options) as unknown as {
      readonly buffer: Uint8Array;
      readonly engine: { readonly bytesWritten: number };
    };
    const indexes = versionsFrom(0, countRows(buffer));
    const rows = indexes.map(decodePayloads(buffer, indexes));
    return { rows, end: offset + 1 + engine.bytesWritten + CHECKSUM_BYTES };
  } catch {
    return undefined;
  }
}

/** The payloads end where the rest is a JSON array with the names of as many rows. */
function countRows(plain: Uint8Array): number {
  const reader = parserOf(plain);
  for (let count = 1; count <= TILE_WIDTH; count++) {
    reader.skip(reader.varint());
    const rest = plain.subarray(plain.length - reader.remaining);
    const names = rest[0] === OPENING_BRACKET ? decodeJson(rest) : undefined;
    if (Array.isArray(names) && names.length === count) return count;
  }
  return reader.fail('a block exceeds its bundle');
}

function keyOfRow({ tenantOf }: Log, row: StoredPayload): string {
  const { hash } = nodeCodec;
  const tenant = isTenantName(row.tenant) ? tenantOf(row.tenant) : undefined;
  const labels = row.labels.map((label) => labelDigest(hash, label, tenant));
  return encodeHex(concatAll([eventDigestOf(hash, row.payload, tenant), ...labels]));
}

function keyOfVersion({ entries }: Log, version: number): string {
  const { given = [], derived = [] } = decodeHeader(entries.header(version)) ?? {};
  const labels = [...given, ...derived].map((link) => link.labelDigest);
  return encodeHex(concatAll([entries.eventDigest(version), ...labels]));
}
