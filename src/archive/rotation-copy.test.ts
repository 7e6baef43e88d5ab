// A source cannot make an archive unreadable through its list of key rotations.
import { codeOfPromise as codeOf } from '../../testutils/fixtures/error-code.ts';
import { filesOfLog, memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { retiredKeyLogs } from '../../testutils/fixtures/rotated-log.ts';
import { keyOfSeed, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { rotationsJson } from '../protocol/system-events/rotation.ts';
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { createLogSigner, signRotation, signSuccession } from '../crypto/signer.ts';
import { createArchiver } from './archiver.ts';
import { deleteBackup, verifyBackup } from './backups.ts';
import { readClosure, SUCCESSOR } from './successor-file.ts';
import { type Files } from '../storage/archive-files.ts';
import { resolveCurrentKey, ROTATIONS } from './rotations.ts';

const { before, after, forgedFiles, files: honest } = retiredKeyLogs();
const { log } = before.trust;

const rotation = (version: number, from = 1, to = 2) => ({
  version,
  event: encodeUtf8(signRotation(log.name, keyOfSeed(from), keyOfSeed(to), 0)),
});
const listOf = (...rows: ReturnType<typeof rotation>[]) => encodeUtf8(JSON.stringify(rotationsJson(rows)));
const serving = (source: Files, bytes: Uint8Array): Files => ({
  ...source,
  get: (path) => (path === ROTATIONS ? Promise.resolve({ bytes, tag: '' }) : source.get(path)),
});
const archiver = (source: Files, files: MemoryFiles) => createArchiver({ source, files, log, hash });
const withoutNext = (files: Files): Files => ({
  ...files,
  get: (path) => (path === 'next' ? Promise.resolve(undefined) : files.get(path)),
});
/** An unfinished `next` would make the result incomplete. */
const verify = async (files: Files) =>
  verifyBackup(
    { files: withoutNext(files), hash, log: await resolveCurrentKey(files, log) },
    undefined,
    () => undefined,
  );

async function archiveOf(source: Files): Promise<MemoryFiles> {
  const files = memoryFiles();
  await archiver(source, files).advance();
  return files;
}

it.each([1, 4, 1000])('does not store a rotation with the false version %i', async (version) => {
  const files = await archiveOf(filesOfLog(before));
  const source = serving(honest, listOf(rotation(version)));
  expect(await codeOf(archiver(source, files).advance())).toBe('archive-damaged');
  expect(await verify(files)).toMatchObject({ size: 3 });
  await archiver(honest, files).advance();
  expect(await codeOf(archiver(source, files).advance())).toBe(
    version < 7 ? 'archive-damaged' : 'archive-foreign',
  );
  expect(await verify(files)).toMatchObject({ size: 7 });
});

it.each(['advance', 'repair'] as const)(
  '%s rejects a longer list signed with a retired key',
  async (operation) => {
    const files = await archiveOf(honest);
    const forged = filesOfLog(signedLog([[hash.digest(encodeUtf8('forged'))]], { seed: 8 }));
    for (const [source, code] of [
      [serving(forged, listOf(rotation(3, 1, 7), rotation(5, 7, 8))), 'archive-foreign'],
      [serving(honest, listOf(rotation(0, 7, 1), rotation(3))), 'archive-damaged'],
    ] as const)
      expect(await codeOf(archiver(source, files)[operation]())).toBe(code);
    expect(await verify(files)).toMatchObject({ size: 7 });
  },
);

it('rejects a history signed with a stolen key, even if the version of its rotation is raised', async () => {
  const forged = serving(forgedFiles, listOf(rotation(1e9)));
  const copy = (source: Files) =>
    createArchiver({ source, files: memoryFiles(), log: after.trust.log, hash }).advance();
  expect(await copy(honest)).toMatchObject({ size: 7 });
  await expect(copy(forged)).rejects.toMatchObject({ cause: { code: 'key-retired' } });
  expect(await codeOf(verify(forged))).toBe('key-retired');
});

it('keeps the stored checkpoint verifiable if copying fails after a rotation', async () => {
  const { content } = await archiveOf(filesOfLog(before));
  const files = memoryFiles({ content, onPut: (path) => (path.startsWith('tile/') ? 'lost' : undefined) });
  expect(await codeOf(archiver(honest, files).advance())).toBe('store-failed');
  expect(await verify(files)).toMatchObject({ size: 3 });
});

it.each([
  ['a false version', listOf(rotation(1)), 'archive-damaged'],
  ['a truncated list', listOf(rotation(3)).subarray(0, 40), 'proof-malformed'],
])('repairs %s', async (_name, bytes, code) => {
  const files = await archiveOf(honest);
  files.content.set(ROTATIONS, bytes);
  expect(await codeOf(verify(files))).toBe(code);
  expect(await archiver(honest, files).repair()).toEqual([ROTATIONS]);
  expect(await verify(files)).toMatchObject({ size: 7 });
});

it('completes the copy of an archive whose archiver crashed before a rotation', async () => {
  const { content } = await archiveOf(filesOfLog(before));
  const source = memoryFiles({ content, onPut: (path) => (path === ROTATIONS ? 'lost' : undefined) });
  expect(await codeOf(archiver(honest, source).advance())).toBe('store-failed');
  const files = memoryFiles();
  const copy = archiver(source, files);
  expect((await copy.advance())?.shortfall).toContain('has signed 7 entries');
  files.content.set('backups/old', files.content.get('checkpoint')!);
  await archiver(honest, memoryFiles({ content })).advance();
  expect(await copy.advance()).toMatchObject({ size: 7, shortfall: undefined });
  const options = { files, hash, log: await resolveCurrentKey(files, log) };
  expect(await verifyBackup(options, 'old', () => undefined)).toMatchObject({ size: 3 });
  await deleteBackup(options, 'old');
  expect(files.content.has('backups/old')).toBe(false);
});

it('stays verifiable if a copy fails before the rotation that the successor file needs', async () => {
  const source = await archiveOf(honest);
  const key = await resolveCurrentKey(source, log);
  const last = openCheckpoint(decodeUtf8(source.content.get('checkpoint')!)!, key);
  const successor = createLogSigner('example.org/next', keyOfSeed(9)).verifier;
  const note = signSuccession(keyOfSeed(2), { successor, last });
  source.content.set(SUCCESSOR, encodeUtf8(JSON.stringify({ note })));
  const files = await archiveOf(filesOfLog(before));
  const failingAt = (prefix: string) =>
    memoryFiles({ content: files.content, onPut: (path) => (path.startsWith(prefix) ? 'lost' : undefined) });
  expect(await codeOf(archiver(source, failingAt('tile/')).advance())).toBe('store-failed');
  expect(await verify(files)).toMatchObject({ size: 3 });
  expect(await codeOf(archiver(source, failingAt('checkpoint')).advance())).toBe('store-failed');
  expect(await readClosure(files, log)).toMatchObject({ size: 7 });
});

it.each(['public', 'payloads'] as const)(
  'rejects a backup if a later rotation is not listed (%s)',
  async (scope) => {
    const files = await archiveOf(filesOfLog(before));
    files.content.set('backups/early', files.content.get('checkpoint')!);
    await archiver(honest, files).advance();
    files.content.delete(ROTATIONS);
    // The old key usually keeps signing for a while.
    const checkpoint = openCheckpoint(decodeUtf8(files.content.get('checkpoint')!)!, after.trust.log);
    const note = encodeUtf8(before.signer.signCheckpoint(checkpoint));
    for (const path of ['checkpoint', 'next']) files.content.set(path, note);
    await expect(verifyBackup({ files, hash, log, scope }, 'early', () => undefined)).rejects.toThrow(
      /rotation at version 3 is missing/,
    );
  },
);
