import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';
import { newKey } from '../../../../testutils/fixtures/recovery.ts';
import { withTestCluster, type TestCluster } from '../../../../testutils/fixtures/servers.ts';
import { encodeManifest } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { markLeft, readUse } from '../../archive/publish/location-mark.ts';
import { emptyManifest } from '../../archive/publish/ownership.ts';
import { readLogKey } from '../startup/identity.ts';
import { moveArchive } from './move-archive.ts';
import { readOwnWrites, saveOwnWrites } from './own-writes-file.ts';

/** The disk has written the manifest of sequence 5 to `old`, and its settings name `target`. */
async function setUp(cluster: TestCluster) {
  const { path } = cluster;
  const signerOf = (generation: number) => readLogKey(newKey(cluster, generation).logKeyPath, {});
  const old = Object.assign(memoryObjectStore(), { name: 'old' });
  const target = Object.assign(memoryObjectStore(), { name: 'target', openOther: () => old });
  function write(store: MemoryObjectStore, { nonce = 'own', sequence = 5, signer = signerOf(2) } = {}): void {
    const manifest = { ...emptyManifest(signer, sequence), writer: { nonce, isRunning: false } };
    store.content.set(MANIFEST, encodeManifest(manifest, signer));
  }
  write(old);
  await saveOwnWrites(path, { location: 'old', sequence: 5, nonces: ['own'] });
  const lines: string[] = [];
  const logger = loggerTo((line) => lines.push(line));
  return {
    old,
    target,
    write,
    signerOf,
    lines,
    move: (isVouchedFor: boolean) =>
      moveArchive({ path, store: target, key: signerOf(2).verifier, isVouchedFor, logger }),
    /** The location that the disk names, and what the mark of the old one says. */
    outcome: async () => {
      old.onCall = undefined;
      return [(await readOwnWrites(path))!.location, (await readUse(old)).kind];
    },
  };
}

type Setting = Awaited<ReturnType<typeof setUp>>;
type Change = (setting: Setting) => unknown;

const withMove = (work: (setting: Setting) => Promise<void>) =>
  withTestCluster(async (cluster) => work(await setUp(cluster)));

it('moves to a current replica, and only once', () =>
  withMove(async ({ old, target, write, move, outcome }) => {
    write(target);
    expect([await move(false), await outcome()]).toEqual([true, ['target', 'left']]);
    old.calls.length = 0;
    expect([await move(false), old.calls]).toEqual([true, []]);
  }));

it.each<[string, Change]>([
  ['is empty', () => undefined],
  ['lags', ({ target, write }) => write(target, { nonce: 'earlier', sequence: 4 })],
])("needs the operator's word if the new location %s", (_, change) =>
  withMove(async (setting) => {
    const { move, outcome } = setting;
    change(setting);
    expect([await move(false), await outcome()]).toEqual([false, ['old', 'open']]);
    expect([await move(true), await outcome()]).toEqual([true, ['target', 'left']]);
  }),
);

const failing =
  (failed: string): MemoryObjectStore['onCall'] =>
  ({ method }) =>
    method === failed ? 'lost' : undefined;

it.each<[string, string, Change]>([
  [
    'the new location cannot be written',
    'unreachable',
    ({ target }) => (target.onCall = failing('checkWritable')),
  ],
  ['the new location cannot be read', 'unreachable', ({ target }) => (target.onCall = failing('get'))],
  ['the log has left the new location', 'archive-foreign', ({ target }) => markLeft(target, 'third')],
  [
    'another key has written the new location',
    'archive-foreign',
    ({ target, write, signerOf }) => write(target, { signer: signerOf(3) }),
  ],
  [
    'another machine has written the new location',
    'archive-foreign',
    ({ target, write }) => write(target, { nonce: 'other' }),
  ],
  [
    'another machine has written the old location',
    'archive-foreign',
    ({ old, write }) => write(old, { nonce: 'other' }),
  ],
])("changes nothing, even on the operator's word, if %s", (_, code, change) =>
  withMove(async (setting) => {
    await change(setting);
    expect([await codeOfPromise(setting.move(true)), await setting.outcome()]).toEqual([
      code,
      ['old', 'open'],
    ]);
  }),
);

it.each(['get', 'swap'])('moves with a warning if the old location fails to %s', (method) =>
  withMove(async ({ old, lines, move, outcome }) => {
    old.onCall = failing(method);
    expect([await move(true), await outcome()]).toEqual([true, ['target', 'open']]);
    expect(lines.join()).toMatch('cannot mark old as moved');
  }),
);
