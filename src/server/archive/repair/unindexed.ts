// Reads the payloads of a file or object whose footer is corrupt or cut off.
//
// Only the footer says where a block begins and which versions it has. But a DEFLATE stream marks
// its own end, and the log has the digests of each payload and its labels. So the blocks are
// decoded from the start, and each row is offered for the versions that have its digests. Like any
// copy, this one is not trusted.
import { Lru } from '../../../core/base/lru.ts';
import { concatAll, encodeHex } from '../../../core/crypto/encoding.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { labelDigest } from '../../../core/protocol/labels.ts';
import { eventDigestOf, isTenantName } from '../../../core/protocol/tenant.ts';
import { type NamedPayload } from '../../replay/log-source.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { payloadsAt, type ScannedPayloads } from '../../storage/scan/scan.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import { describeObject, SEGMENT_LENGTH, type VersionRange } from '../../storage/sealed/object.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { type Candidate, type Copy } from './copies.ts';

type Log = Pick<StateReader, 'entries' | 'tenantOf'>;

const CACHED_BLOCKS = 4;

/** Each object is read when it is first needed. An object with an intact footer yields nothing. */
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
): Promise<((key: string) => NamedPayload | undefined) | undefined> {
  const bytes = await unlessDamaged(read);
  if (!bytes || describeObject(nodeCodec, bytes)) return undefined;
  const locations = new Map<string, { readonly offset: number; readonly index: number }>();
  for (let offset = 0, count = 0; count < SEGMENT_LENGTH;) {
    const block = payloadsAt(bytes, offset);
    // Searching damaged bytes for the next block would stall a running node.
    if (!block) break;
    for (const [index, row] of block.rows.entries()) locations.set(keyOfRow(log, row), { offset, index });
    offset = offset + block.length;
    count = count + block.rows.length;
    await nodeCodec.pause();
  }
  if (locations.size === 0) return undefined;
  const blocks = new Lru<number, ScannedPayloads>(CACHED_BLOCKS);
  return (key) => {
    const at = locations.get(key);
    return at && blocks.get(at.offset, () => payloadsAt(bytes, at.offset)!).rows[at.index];
  };
}

function keyOfRow({ tenantOf }: Log, row: NamedPayload): string {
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
