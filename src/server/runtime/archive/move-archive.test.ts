import { rmSync } from 'node:fs';
import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';
import { newKey } from '../../../../testutils/fixtures/recovery.ts';
import { withTestCluster, type TestCluster } from '../../../../testutils/fixtures/servers.ts';
import { type LogSigner } from '../../../core/crypto/signer.ts';
import { encodeManifest, parseManifest, type Closure } from '../../archive/manifest.ts';
import { COPY_MARK, MANIFEST } from '../../archive/object-names.ts';
import { readLocation } from '../../archive/publish/location-mark.ts';
import { emptyManifest } from '../../archive/publish/ownership.ts';
import { authorOf } from '../../archive/publish/sole-writer.ts';
import { readLogKey } from '../startup/identity.ts';
import { checkNotMoving, moveArchive, MoveLostError } from './move-archive.ts';
import { ownWritesFile, readOwnWrites, saveOwnWrites } from './own-writes-file.ts';

interface Written {
  readonly nonce?: string;
  readonly sequence?: number;
  readonly signer?: LogSigner;
  readonly closure?: Closure;
}

/** The mark with which earlier builds closed a location. */
function markLeft({ name, content }: MemoryObjectStore, movedTo: string): void {
  content.set(COPY_MARK, Buffer.from(JSON.stringify({ movedTo, movedFrom: name })));
}

/** The disk has written the manifest of sequence 5 to `old`, and its settings name `target`. */
async function setUp(cluster: TestCluster) {
  const { path } = cluster;
  const signerOf = (generation: number) => readLogKey(newKey(cluster, generation).logKeyPath, {});
  const old = Object.assign(memoryObjectStore(), { name: 'old' });
  const third = Object.assign(memoryObjectStore(), { name: 'third' });
  const openOther = (name: string) => (name === 'old' ? old : third);
  const target = Object.assign(memoryObjectStore(), { name: 'target', openOther });
  function write(store: MemoryObjectStore, written: Written = {}): void {
    const { nonce = 'own', sequence = 5, signer = signerOf(2), closure } = written;
    const manifest = {
      ...emptyManifest(signer, sequence),
      epoch: 1,
      writer: { nonce, isRunning: false },
      closure,
    };
    store.content.set(MANIFEST, encodeManifest(manifest, signer));
  }
  write(old);
  await saveOwnWrites(path, { location: 'old', sequence: 5, nonces: ['own'] });
  const lines: string[] = [];
  const logger = loggerTo((line) => lines.push(line));
  return {
    path,
    old,
    third,
    target,
    write,
    signerOf,
    lines,
    move: (isVouchedFor: boolean) =>
      moveArchive({ path, store: target, signer: signerOf(2), isVouchedFor, logger }),
    /** The location that the disk names, and whether the old one is closed. */
    outcome: async () => {
      old.onCall = undefined;
      return [(await readOwnWrites(path))!.location, (await readLocation(old)).use.kind];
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
    expect(lines.join()).toMatch(/cannot mark old as moved.*Only the procedure protects/);
  }),
);

const RIVALS: [string, Change][] = [
  ['the old writer', ({ old, write }) => write(old, { nonce: 'other', sequence: 6 })],
  ['a recovery', ({ old, write, signerOf }) => write(old, { nonce: 'other', signer: signerOf(3) })],
  [
    'a recovery on this disk into the same location',
    ({ old, write, signerOf }) =>
      write(old, { signer: signerOf(3), closure: { from: 'old', to: 'target', nonce: 'own' } }),
  ],
  [
    'the same move of a copy of this disk',
    ({ old, write }) => write(old, { closure: { from: 'old', to: 'target', nonce: 'other' } }),
  ],
];

describe.each(RIVALS)('loses to %s', (_, rival) => {
  it.each(['get', 'swap'])('that writes the old location before its %s', (before) =>
    withMove(async (setting) => {
      const { old, target, write, move, outcome } = setting;
      write(target);
      old.onCall = ({ method }) => {
        if (method === before) rival(setting);
        return undefined;
      };
      await expect(move(true)).rejects.toThrow(MoveLostError);
      expect((await outcome())[0]).toBe('old');
    }),
  );
});

it.each([
  ['get', 'lost'],
  ['swap', 'lost'],
  ['swap', 'done'],
] as const)('closes the old location although one %s is %s', (failed, fault) =>
  withMove(async ({ old, lines, move, outcome }) => {
    old.onCall = ({ method }) => (method === failed ? ((old.onCall = undefined), fault) : undefined);
    expect([await move(true), await outcome()]).toEqual([true, ['target', 'left']]);
    expect(lines.join()).not.toMatch('cannot mark');
  }),
);

it('resumes after a crash, also if replication has copied its closure', () =>
  withMove(async ({ path, old, target, write, move, outcome }) => {
    write(target);
    await move(false);
    await saveOwnWrites(path, { ...(await readOwnWrites(path))!, location: 'old' });
    const closed = old.content.get(MANIFEST)!;
    target.content.set(MANIFEST, closed);
    expect([await move(false), await outcome()]).toEqual([true, ['target', 'left']]);
    expect(old.content.get(MANIFEST)).toBe(closed);
    // A copy that arrives after the node's first writes is no sign of another machine.
    const authors = [
      { sequence: 5, nonces: ['own', 'first'] },
      { sequence: 6, nonces: ['first', 'second'] },
    ].map((own) => authorOf(parseManifest(closed), { ...own, location: 'target' }));
    expect(authors).toEqual(['self', 'outdated']);
  }));

it.each([2, 3])('also has to win where its interrupted move has pointed, which key %i has written', (key) =>
  withMove(async ({ old, third, write, signerOf, move, outcome }) => {
    write(old, { closure: { from: 'old', to: 'third', nonce: 'own' } });
    write(third, { signer: signerOf(key) });
    const result = await move(true).catch((error: unknown) => error instanceof MoveLostError && 'lost');
    expect([result, (await outcome())[0], (await readLocation(third)).use.kind]).toEqual(
      key === 2 ? [true, 'target', 'left'] : ['lost', 'third', 'open'],
    );
  }),
);

it('closes an empty old location, and says that it may be the wrong one', () =>
  withMove(async ({ old, lines, move, outcome }) => {
    old.content.clear();
    expect([await move(true), await outcome()]).toEqual([true, ['target', 'left']]);
    expect(lines.join()).toMatch(/in another store.*Only the procedure protects/);
  }));

it("resumes the move of an earlier build, and honours that build's mark of another move", () =>
  withMove(async ({ old, move }) => {
    markLeft(old, 'third');
    await expect(move(true)).rejects.toThrow('moved from old to "third"');
    markLeft(old, 'target');
    expect(await move(true)).toBe(true);
  }));

it('lets no new disk claim a location that it could not read, unless an operator vouches', () =>
  withMove(async ({ path, target, move }) => {
    rmSync(ownWritesFile(path));
    target.onCall = failing('get');
    expect([await move(false), await move(true)]).toEqual([false, true]);
  }));

it('lets a grown log move its archive as any cluster does, also after it has shrunk again', () =>
  withMove(async ({ path }) => {
    await expect(checkNotMoving(path, 'target', false)).rejects.toThrow('without --sole-writer');
    for (const isCluster of [true, false]) await checkNotMoving(path, 'target', isCluster);
    expect(await readOwnWrites(path)).toBeUndefined();
  }));
