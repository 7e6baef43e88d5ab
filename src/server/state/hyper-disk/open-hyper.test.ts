import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { openStateMachine } from '../open-state-machine.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';
import { TABLES } from '../../administration/tables.ts';
import { add, leafFiles, MEMORY, open, progress, rootOf } from './open-hyper.suite.ts';

it('loads the image, and rebuilds if it is corrupt or from another log', async () => {
  await withTempDir(async (dir) => {
    const path = join(dir, 'hyper');
    const image = join(path, 'image');
    const disk = memoryDisk();
    const { log } = await open(disk, path);
    await add(log, 1);
    const root = rootOf(log);
    await log.close();
    const whole = readFileSync(image);
    const headBytes = 18 + 8 + whole.readUInt32BE(18);

    const flip = (at: number): Buffer => {
      const changed = Buffer.from(whole);
      changed[at]! ^= 1;
      return changed;
    };
    // A modified value with a valid checksum would only surface in the next batch, so the image is
    // compared with the log before use. Checksums cover the rest.
    const foreign = Buffer.from(whole);
    const digestAt = foreign.indexOf('"digest":"') + 10;
    foreign[digestAt] = foreign[digestAt] === 0x30 ? 0x31 : 0x30;
    foreign.writeUInt32BE(crc32(foreign.subarray(18 + 8, headBytes)), 18 + 4);

    const other = Buffer.from(whole);
    other.write('9', whole.indexOf('\n') - 1);

    const cases: readonly (readonly [
      what: string,
      bytes: Buffer,
      outcome: 'used' | 'damaged' | 'left out',
    ])[] = [
      ['whole', whole, 'used'],
      ['a value flipped', flip(headBytes + 1000), 'damaged'],
      ['a checksum flipped', flip(headBytes + 7), 'damaged'],
      ['a length flipped', flip(headBytes), 'damaged'],
      ['the title flipped', flip(3), 'damaged'],
      ['of another version of qed', other, 'left out'],
      ['the state of another log', foreign, 'damaged'],
      ['cut', whole.subarray(0, headBytes + 1000), 'damaged'],
      ['empty', whole.subarray(0, 0), 'damaged'],
    ];
    for (const [what, bytes, outcome] of cases) {
      writeFileSync(image, bytes);
      const { log: again, events } = await open(disk, path);
      const damage = events.some(({ kind }) => kind === 'image-corrupt');
      expect([what, rootOf(again), damage]).toEqual([what, root, outcome === 'damaged']);
      expect([what, progress(events)]).toEqual([what, outcome === 'used' ? Infinity : 1_000]);
      await again.close();
      expect(existsSync(image)).toBe(true);
    }
  });
});

it('ignores an image that is ahead of a rolled-back log', async () => {
  await withTempDir(async (dir) => {
    const path = join(dir, 'hyper');
    const first = await open(memoryDisk(), path);
    await add(first.log, 2);
    await first.log.close();
    const disk = memoryDisk();
    const shorter = await openStateMachine({
      tables: TABLES,
      store: openMemoryStore(disk),
      hash: nativeHash,
    });
    await add(shorter, 1);
    await shorter.close();
    const { log, events } = await open(disk, path);
    expect([log.balloon.size, events.map(({ kind }) => kind)]).toEqual([1000, ['rebuilding']]);
    await log.close();
  });
});

describe('with little memory', () => {
  const disk = memoryDisk();
  const last: Uint8Array[] = [];
  let path = '';
  let root = '';

  // A log with most leaves in files, compared with the same one in memory.
  beforeAll(async () => {
    path = mkdtempSync(join(tmpdir(), 'qed-test-'));
    const { log } = await open(disk, path, MEMORY);
    const inMemory = await openStateMachine({ tables: TABLES, store: openMemoryStore(), hash: nativeHash });
    for (let seed = 0; seed < 2; seed++) {
      last.push(...(await add(log, 5, seed)));
      await add(inMemory, 5, seed);
      expect(rootOf(log)).toBe(rootOf(inMemory));
    }
    for (const [i, digest] of last.entries())
      expect(log.balloon.membership(digest).proof.version).toBe(1000 * (i + 1) - 1);
    root = rootOf(log);
    await log.close();
  });
  afterAll(() => rmSync(path, { recursive: true }));

  it('evicts leaves without changing roots or proofs, including after reopening', async () => {
    await withTempDir(async (dir) => {
      cpSync(path, dir, { recursive: true });
      expect(leafFiles(dir).length).toBeGreaterThan(0);
      const again = await open(disk, dir, MEMORY);
      expect([rootOf(again.log), again.events]).toEqual([root, []]);
      for (const [i, digest] of last.entries())
        expect(again.log.balloon.membership(digest).proof.version).toBe(1000 * (i + 1) - 1);
      await again.log.close();
      expect(leafFiles(dir).length).toBeLessThan(4);
    });
  });

  it('detects corrupt leaves before use and rebuilds on restart', async () => {
    await withTempDir(async (dir) => {
      const damages: readonly ((file: string) => void)[] = [
        (file) =>
          writeFileSync(
            file,
            readFileSync(file).map((byte, at) => (at % 29 === 17 ? byte ^ 4 : byte)),
          ),
        (file) => truncateSync(file, 40),
        (file) => rmSync(file),
      ];
      for (const [i, damage] of damages.entries()) {
        const hurtPath = join(dir, `hurt-${i}`);
        cpSync(path, hurtPath, { recursive: true });
        for (const name of leafFiles(hurtPath)) damage(join(hurtPath, name));
        const hurt = await open(disk, hurtPath, MEMORY);
        const codes = last.map((digest) => codeOf(() => hurt.log.balloon.membership(digest)));
        const isHealed = hurt.events.some(({ kind }) => kind === 'image-corrupt');
        expect(isHealed || codes.includes('store-corrupt')).toBe(true);
        await hurt.log.close();
        expect(existsSync(join(hurtPath, 'image.damaged'))).toBe(true);
        // Once the image is quarantined, the rebuild is the same for any damage.
        if (i > 0) continue;
        const healed = await open(disk, hurtPath, MEMORY);
        expect(rootOf(healed.log)).toBe(root);
        for (const digest of last) expect(healed.log.balloon.membership(digest).proof.exists).toBe(true);
        await healed.log.close();
      }
    });
  });
});
