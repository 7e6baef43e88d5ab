// Tampers with each object of an archive, then audits and restores it.
// Invariant: a result is true of the real log or is not a success, and nothing yields evidence.
import { join } from 'node:path';
import { trustKey } from '../../src/core/verify/trust.ts';
import { audit } from '../../agents/auditor/one-shot/audit.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { restore } from '../../src/server/recovery/restore.ts';
import { decodeUtf8, encodeUtf8, equalBytes } from '../../src/core/crypto/encoding.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { hyperInMemory } from '../../src/server/state/hyper-disk/in-memory.ts';
import { openLevelStore } from '../../src/server/storage/level.ts';
import { openStateMachine } from '../../src/server/state/open-state-machine.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { erasureOf, readersOf } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { TABLES } from '../../src/server/administration/tables.ts';
import { type PayloadItem } from '../../src/server/replay/log-source.ts';
import { type PayloadCounts, emptyCounts } from '../../src/server/replay/payload-rules.ts';
import { itemOf } from '../../testutils/fixtures/archived-payloads.ts';
import { diskFiles } from '../../src/server/storage/segments/disk-files.ts';
import { nodeDisk } from '../../src/server/storage/disk.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { KIND } from '../../src/core/protocol/entry-kinds.ts';
import { auditArchive } from '../../testutils/fixtures/audit-archive.ts';

type Mutation = readonly [description: string, bytes: Uint8Array | undefined];

const events = Array.from({ length: 265 }, (_, version) => `event ${version}`);
const batches = [payloadRequest(events.slice(0, 5)), payloadRequest(events.slice(5)), erasureOf(2)];
const signed = signedLog(batches);
const { log } = signed.trust;
const { size } = signed.balloon;
const truth: PayloadCounts = { present: 264, erased: 1, expired: 0, withheld: 0 };
const segmentLength = 256;
const honest = memoryObjectStore();
const older = memoryObjectStore();

async function archiveLog(): Promise<void> {
  await publishLog(older, signedLog(batches.slice(0, 1)), { segmentLength });
  await publishLog(honest, signed, { segmentLength });
}

function withoutOneSignature(text: string): string[] {
  return (text.match(/^— .*\n/gm) ?? []).map((line) => text.replace(line, ''));
}

function* mutationsOf(path: string, bytes: Uint8Array): Generator<Mutation> {
  yield ['removed', undefined];
  yield ['emptied', new Uint8Array(0)];
  yield ['truncated', bytes.subarray(0, bytes.length >> 1)];
  for (const at of [0, bytes.length >> 1, bytes.length - 10])
    yield [`byte ${at} modified`, bytes.with(at, bytes[at]! ^ 1)];
  // Objects of another kind do not parse, so the manifest represents them all.
  for (const [other, substitute] of [...honest.content, ...older.content])
    if (other.split('/')[0] === path.split('/')[0] || other === 'manifest')
      yield [`replaced by ${other}`, substitute];
  const text = decodeUtf8(bytes) ?? '';
  for (const changed of withoutOneSignature(text)) yield ['signature removed', encodeUtf8(changed)];
}

interface Claim {
  readonly size: number | undefined;
  readonly payloads: PayloadCounts | undefined;
}

const onProgress = (): void => undefined;

/**
 * Each operation resolves with what it claims on success, and with undefined or an error otherwise.
 */
const operations = {
  async audit(files) {
    const result = await audit({
      files,
      trust: trustKey(log),
      hash,
      others: [],
      isArchive: true,
      now: Date.now,
      onProgress,
    });
    expect(result.checks.filter(({ evidence }) => evidence)).toEqual([]);
    if (result.status !== 'verified') return undefined;
    expect(result.note).toBe(signed.signedSnapshot(size - 1).checkpoint);
    return result;
  },
  restore: (files) =>
    withTempDir(async (directory) => {
      const restored = await restore({ tables: TABLES, files, path: join(directory, 'data'), log, hash });
      if (restored.payloads.withheld > 0) return undefined;
      expect(restored.size).toBe(size);
      const store = await openLevelStore(join(directory, 'data', 'db'));
      const state = await openStateMachine({
        tables: TABLES,
        store,
        files: diskFiles(nodeDisk, join(directory, 'data', 'segments')),
        hash,
        openHyper: hyperInMemory,
      });
      const payloads = emptyCounts();
      for (const [version, row] of (await state.payloads.read(versionsFrom(0, size))).entries()) {
        const { eventDigest, kind } = state.balloon.entry(version);
        if (row) payloads.present += Number(equalBytes(hash.digest(row.payload), eventDigest));
        else if (kind === KIND.client)
          payloads[state.payloads.erasedBy(version) ? 'erased' : 'withheld'] += 1;
      }
      await state.close();
      return { size, payloads };
    }),
} satisfies Record<string, (files: Files) => Promise<Claim | undefined>>;

function isTrue(claim: Claim): boolean {
  return claim.size === size && JSON.stringify(claim.payloads) === JSON.stringify(truth);
}

function tampered(path: string, bytes: Uint8Array | undefined): Files {
  const content = new Map(honest.content);
  if (bytes) content.set(path, bytes);
  else content.delete(path);
  return archiveFiles(memoryObjectStore(content));
}

/** A well-formed archive, as a malicious operator could publish it. */
async function withItem(version: number, item: PayloadItem): Promise<Files> {
  const store = memoryObjectStore();
  const { headers, payloads } = readersOf(() => signed);
  const items = async (from: number, to: number) =>
    (await payloads.items(from, to)).map((one, at) => (from + at === version ? item : one));
  await publishLog(store, signed, { segmentLength, readers: { headers, payloads: { items } } });
  return archiveFiles(store);
}

/** Applies one in `stride` of the generated mutations, and all targeted ones. */
export function describeTampering(stride: number): void {
  beforeAll(archiveLog);

  describe.each(Object.entries(operations))('%s', (_name, operation) => {
    async function outcome(files: Files): Promise<'true' | 'false' | 'rejected'> {
      try {
        const claim = await operation(files);
        return claim ? (isTrue(claim) ? 'true' : 'false') : 'rejected';
      } catch (error) {
        // A consistency mismatch would accuse the log of a fork.
        if (!(error instanceof QedError) || ['bug', 'consistency-mismatch'].includes(error.code)) throw error;
        return 'rejected';
      }
    }

    it('makes no false claim about a tampered archive', async () => {
      const control = memoryObjectStore(honest.content);
      expect(await operation(archiveFiles(control))).toMatchObject({ size, payloads: truth });
      const falseClaims: string[] = [];
      let count = 0;
      // A file that the operation never reads cannot affect it.
      for (const [path, bytes] of honest.content) {
        if (!control.calls.some(({ name }) => name === path)) continue;
        for (const [description, changed] of mutationsOf(path, bytes)) {
          if (changed && equalBytes(changed, bytes)) continue;
          if (count++ % stride !== 0) continue;
          if ((await outcome(tampered(path, changed))) === 'false')
            falseClaims.push(`${path}: ${description}`);
        }
      }
      expect(falseClaims).toEqual([]);
    });

    it.each(['manifest', 'catalog', 'entries', 'payloads'])('rejects an archive without %s', async (kind) => {
      const path = [...honest.content.keys()].find((name) => name.startsWith(kind))!;
      expect(await outcome(tampered(path, undefined))).toBe('rejected');
    });

    it('does not succeed without a stored payload', async () => {
      expect(await outcome(await withItem(1, undefined))).toBe('rejected');
    });

    it('rejects a tombstone without a logged erasure', async () => {
      const files = await withItem(1, { erasedBy: 9 });
      expect(await outcome(files)).toBe('rejected');
    });
  });

  it('rejects an archive in which an erased payload has reappeared', async () => {
    const files = await withItem(2, itemOf('event 2'));
    await expect(auditArchive({ files, log })).rejects.toMatchObject({ code: 'archive-damaged' });
  });
}
