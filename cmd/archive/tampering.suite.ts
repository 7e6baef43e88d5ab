// Tampers with each file of an archive, then audits, copies and restores it.
// Invariant: a result is true of the real log or is not a success, and nothing yields evidence.
import { join } from 'node:path';
import { trustKey } from '../../src/verify/trust.ts';
import { audit } from '../../agents/auditor/one-shot/audit.ts';
import { createArchiver } from '../../src/archive/archiver.ts';
import { openTileSource } from '../../src/node/archive/tile-source.ts';
import { restore } from '../../src/recovery/restore.ts';
import { concatAll, decodeUtf8, encodeUtf8, equalBytes } from '../../src/crypto/encoding.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { thresholdPolicy, type Policy } from '../../src/crypto/policy.ts';
import { parseVkey, type Verifier } from '../../src/crypto/vkey.ts';
import { QedError } from '../../src/base/errors.ts';
import { hyperInMemory } from '../../src/state/hyper-disk/in-memory.ts';
import { openLevelStore } from '../../src/storage/level.ts';
import { openStateMachine } from '../../src/state/open-state-machine.ts';
import { memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { withTestCluster } from '../../testutils/fixtures/servers.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { found } from '../../testutils/fixtures/wait-until.ts';
import { eraseEvents } from '../../src/features/erasure/service.ts';
import { TABLES } from '../../src/features/tables.ts';
import { type PayloadItem } from '../../src/replay/log-source.ts';
import { type PayloadCounts, emptyCounts } from '../../src/replay/payload-rules.ts';
import { itemOf } from '../../testutils/fixtures/archived-payloads.ts';
import { diskFiles } from '../../src/storage/segments/disk-files.ts';
import { nodeDisk } from '../../src/storage/disk.ts';
import { decodeChunk, encodeChunk, PAYLOADS } from '../../src/archive/chunks.ts';
import { versionsFrom } from '../../src/state/payloads.ts';
import { KIND } from '../../src/protocol/entry-kinds.ts';
import { copyVerdict } from '../../src/archive/copy-verdict.ts';
import { auditArchive } from '../../testutils/fixtures/audit-archive.ts';

type Content = Map<string, Uint8Array>;
type Mutation = readonly [description: string, bytes: Uint8Array | undefined];

const honest = memoryFiles();
const older: Content[] = [];
/** The real payload counts at each size that was archived. */
const truth = new Map<number, PayloadCounts>();
let size = 0;
let log: Verifier;
let policy: Policy;

function archiveLog(): Promise<void> {
  return withTestCluster(async ({ start }) => {
    const { node, addresses } = await start('node', { storeEvents: true });
    const location = { files: honest, log: node.identity.signer.verifier, hash };
    let note: string | undefined;
    const archiver = createArchiver({
      ...location,
      source: openTileSource(node, () => note),
    });

    async function append(count: number): Promise<void> {
      const events = Array.from({ length: count }, (_, index) => encodeUtf8(`event ${size + index}`));
      await node.writer.add({ key: undefined, eventDigests: concatAll(events.map(hash.digest)), events });
    }

    async function archive(present: number): Promise<void> {
      older.push(new Map(honest.content));
      size = node.reader.version! + 1;
      note = await found('the checkpoint is published', async () => {
        const text = await (await fetch(`http://${addresses.httpAddr}/checkpoint`)).text();
        return text.includes(`\n${size}\n`) ? text : undefined;
      });
      await archiver.advance();
      truth.set(size, { present, erased: 1, expired: 0, withheld: 0 });
    }

    await append(5);
    await archive(4);
    await append(260);
    await eraseEvents(node, { ranges: [[2, 2]], reason: 'on request' });
    await archive(264);
    log = parseVkey(node.identity.signer.vkey);
    policy = thresholdPolicy([parseVkey(node.identity.cosigner.vkey)], 1);
  });
}

function withoutOneSignature(text: string): string[] {
  return (text.match(/^— .*\n/gm) ?? []).map((line) => text.replace(line, ''));
}

function* mutationsOf(path: string, bytes: Uint8Array): Generator<Mutation> {
  yield ['removed', undefined];
  yield ['emptied', new Uint8Array(0)];
  yield ['truncated', bytes.subarray(0, bytes.length >> 1)];
  for (const content of older) if (content.has(path)) yield ['older version', content.get(path)];
  // Files of another kind do not parse, so the checkpoint represents them all.
  const kindOf = (name: string): string | undefined => /^(tile\/entries|tile|private\/\w+)\//.exec(name)?.[1];
  for (const [other, substitute] of honest.content)
    if (kindOf(other) === kindOf(path) || other === 'checkpoint') yield [`replaced by ${other}`, substitute];
  const text = decodeUtf8(bytes) ?? '';
  for (const changed of withoutOneSignature(text)) yield ['signature removed', encodeUtf8(changed)];
}

interface Claim {
  readonly size: number | undefined;
  readonly payloads: PayloadCounts | undefined;
}

const onProgress = (): void => undefined;

/** Each resolves with what it claims on success, and with undefined or an error otherwise. */
const operations = {
  async audit(files) {
    const others = [{ files, paths: ['next'], publishes: false }];
    const result = await audit({
      files,
      trust: trustKey(log, policy),
      hash,
      others,
      isArchive: true,
      now: Date.now,
      onProgress,
    });
    expect(result.checks.filter(({ evidence }) => evidence)).toEqual([]);
    if (result.status !== 'verified') return undefined;
    expect(result.note).toBe(decodeUtf8(honest.content.get('checkpoint')!));
    return result;
  },
  async archive(source) {
    const files = memoryFiles();
    const copy = await createArchiver({ source, files, log, hash }).advance();
    if (!copy || copyVerdict(copy, 'payloads').status !== 'verified') return undefined;
    // The copy is judged by its content: erasures are applied after payloads are counted.
    const content = auditArchive({ files, log });
    await expect(content).resolves.toMatchObject({ size: copy.size, payloads: { withheld: 0 } });
    return content;
  },
  restore: (files) =>
    withTempDir(async (directory) => {
      const restored = await restore({ tables: TABLES, files, path: join(directory, 'data'), log, hash });
      if (restored.signed > restored.size || restored.payloads.withheld > 0) return undefined;
      expect(restored.size).toBe(size);
      const store = await openLevelStore(join(directory, 'data', 'db'));
      const state = await openStateMachine({
        tables: TABLES,
        store,
        files: diskFiles(nodeDisk, join(directory, 'data', 'segments')),
        hash,
        openHyper: hyperInMemory,
        durable: false,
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
} satisfies Record<string, (files: MemoryFiles) => Promise<Claim | undefined>>;

function isTrue({ size = -1, payloads }: Claim): boolean {
  return truth.has(size) && JSON.stringify(payloads) === JSON.stringify(truth.get(size));
}

function tampered(path: string, bytes: Uint8Array | undefined): MemoryFiles {
  const content = new Map(honest.content);
  if (bytes) content.set(path, bytes);
  else content.delete(path);
  return memoryFiles({ content });
}

function withItem(slot: number, item: PayloadItem): MemoryFiles {
  const items = decodeChunk(PAYLOADS, honest.content.get('private/payloads/000/0')!)!;
  return tampered('private/payloads/000/0', encodeChunk(PAYLOADS, items.with(slot, item)));
}

/** Applies one in `stride` of the generated mutations, and all targeted ones. */
export function describeTampering(stride: number): void {
  beforeAll(archiveLog);

  describe.each(Object.entries(operations))('%s', (_name, operation) => {
    async function outcome(files: MemoryFiles): Promise<'true' | 'false' | 'rejected'> {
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
      const control = memoryFiles({ content: new Map(honest.content) });
      expect(await operation(control)).toMatchObject({ size, payloads: truth.get(size) });
      const falseClaims: string[] = [];
      let count = 0;
      // A file that the operation never reads cannot affect it.
      for (const [path, bytes] of honest.content) {
        if (!control.reads.includes(path)) continue;
        for (const [description, changed] of mutationsOf(path, bytes)) {
          if (changed && equalBytes(changed, bytes)) continue;
          if (count++ % stride !== 0) continue;
          if ((await outcome(tampered(path, changed))) === 'false')
            falseClaims.push(`${path}: ${description}`);
        }
      }
      expect(falseClaims).toEqual([]);
    });

    it.each(['format', 'private/headers/000/0', 'private/payloads/000/0'])(
      'rejects an archive without %s',
      async (path) => {
        expect(await outcome(tampered(path, undefined))).toBe('rejected');
      },
    );

    it('does not succeed without a stored payload', async () => {
      expect(await outcome(withItem(1, undefined))).toBe('rejected');
    });

    it('rejects a tombstone without a logged erasure', async () => {
      const files = withItem(1, { erasedBy: 9 });
      expect(await outcome(files)).toBe('rejected');
    });
  });

  it('rejects an archive in which an erased payload has reappeared', async () => {
    const files = withItem(2, itemOf('event 2'));
    await expect(auditArchive({ files, log })).rejects.toMatchObject({ code: 'archive-damaged' });
  });
}
