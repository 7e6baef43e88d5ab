// Each invariant must notice a bug that breaks it. The same steps pass without the bug.
import { rmSync } from 'node:fs';
import { QedError } from '../../src/core/base/errors.ts';
import { parseNote } from '../../src/core/crypto/note.ts';
import { findProblems } from '../../src/server/api/status/health-route.ts';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { COPY_MARK, MANIFEST } from '../../src/server/archive/object-names.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { recover } from '../../src/server/recovery/recover.ts';
import { readOwnWrites } from '../../src/server/runtime/archive/own-writes-file.ts';
import { type Mutation } from './mutation.ts';
import { overlaps, type Pairing } from './overlap.ts';
import { simulate, simulateChoices, type Step } from './simulate.ts';

const deletesDisk: Mutation = {
  recover(options) {
    rmSync(options.path, { recursive: true, force: true });
    return recover({ ...options, from: archiveFiles(options.archive!) });
  },
};

const deletesOldArchive: Mutation = {
  async recover(options) {
    const { location } = (await readOwnWrites(options.path))!;
    const report = await recover(options);
    if (location !== options.archive!.name) await options.archive!.openOther!(location)!.remove(MANIFEST);
    return report;
  },
};

/** Sees the first manifest's tag for ever, and replaces whichever manifest is there. */
const replacesAnyManifest: Mutation = {
  async recover(options) {
    const store = options.archive!;
    const { tag } = (await store.get(MANIFEST))!;
    const get: typeof store.get = async (name) => {
      const stored = await store.get(name);
      return stored && name === MANIFEST ? { ...stored, tag } : stored;
    };
    const swap: typeof store.swap = async (name, bytes) =>
      store.swap(name, bytes, (await store.get(name))?.tag);
    return recover({ ...options, archive: { ...store, get, swap } });
  },
};

/** Takes an old location that another key has written for one that is out of reach. */
const ignoresRecovery: Mutation = {
  changeOldLocation: (store) => ({
    ...store,
    async get(name) {
      const stored = await store.get(name);
      const signer = stored && name === MANIFEST ? parseNote(stored.bytes).signatures[0]!.name : '';
      if (signer.endsWith('/2')) throw new QedError('unreachable', 'a deliberate failure');
      return stored;
    },
  }),
};

/** Writes a mark beside the manifest, which a recovery that has begun does not notice. */
const marksBesideManifest: Mutation = {
  changeOldLocation: (store) => ({
    ...store,
    swap(_name, bytes) {
      const mark = { movedFrom: store.name, movedTo: parseManifest(bytes).closure!.to };
      return store.swap(COPY_MARK, Buffer.from(JSON.stringify(mark)), undefined);
    },
  }),
};

/** Checks the old location, and then replaces whichever manifest is there. */
const closesUnconditionally: Mutation = {
  changeOldLocation: (store) => ({
    ...store,
    swap: async (name, bytes) => store.swap(name, bytes, (await store.get(name))?.tag),
  }),
};

/** Only reads the location that it leaves. */
const leavesSourceOpen: Mutation = {
  recover({ from, ...options }) {
    const { store } = from as ReturnType<typeof archiveFiles>;
    return recover({ ...options, from: archiveFiles({ ...store, swap: () => Promise.resolve('tag') }) });
  },
};

const rehearsesForReal: Mutation = { recover: (options) => recover({ ...options, isDryRun: false }) };

const busy = () => new QedError('busy', 'a deliberate failure');

/** The node stops after its second event, and its health URL does not look. */
const hidesStop: Mutation = {
  findProblems: () => Promise.resolve([]),
  changeNode({ node }) {
    const { status } = node.health;
    const stopped = () => ({
      ...status(),
      isReady: status().isReady && (node.reader.version ?? 0) < size + 2,
    });
    const size = node.reader.version ?? 0;
    Object.assign(node.health, { status: stopped });
  },
};

const refusesAfterRestart: Mutation = {
  changeNode({ node }) {
    if (node.reader.version !== undefined) Object.assign(node.writer, { add: () => Promise.reject(busy()) });
  },
};

const neverRecovers: Mutation = {
  findProblems: async (...args) => [
    ...(await findProblems(...args)),
    { code: 'archive-failing', message: 'an old failure', remedy: 'Retry later.' },
  ],
};

test.each<[bug: string, steps: Step[], mutation: Mutation, violation: string]>([
  [
    'a recovery that ignores a later disk',
    ['clone', 'append'],
    deletesDisk,
    'the log has lost an event unasked',
  ],
  [
    'a recovery that sets nothing aside',
    ['clone', 'append@1', 'append'],
    deletesDisk,
    "the choice has deleted the disk's history",
  ],
  [
    'a recovery that empties the old location',
    ['clone', 'append@1', 'append'],
    deletesOldArchive,
    "the choice has deleted the archive's history",
  ],
  [
    'a recovery that checks only at its start',
    ['begin-recovery', 'return', 'finish-recovery'],
    replacesAnyManifest,
    'a manifest that it did not find silent',
  ],
  [
    'a move that ignores an earlier recovery',
    ['prepare-move', 'begin-recovery', 'finish-recovery'],
    ignoresRecovery,
    'two machines still sign',
  ],
  [
    'a move that a running recovery does not notice',
    ['prepare-move', 'begin-recovery', 'return'],
    marksBesideManifest,
    'two machines still sign',
  ],
  [
    'a rehearsal that is a recovery',
    ['rehearse'],
    rehearsesForReal,
    'a rehearsal fails beside a healthy log',
  ],
  [
    'a health URL that passes for a stopped node',
    ['append', 'append'],
    hidesStop,
    'has stopped, but its health URL passes',
  ],
  ['a ready node that refuses events', ['restart'], refusesAfterRestart, 'is ready, but refuses an event'],
  ['a health URL that never passes again', [], neverRecovers, 'following the messages does not end healthy'],
])('detects %s', async (_bug, steps, mutation, violation) => {
  expect((await simulateChoices(steps, { mutation })).violation).toMatch(violation);
  expect((await simulate(steps)).violation).toBeUndefined();
});

test.each<[bug: string, pairing: Pairing, mutation: Mutation]>([
  [
    'a move that checks, and then writes unconditionally',
    { move: 'replica', recovery: 'in-place', paused: 'move' },
    closesUnconditionally,
  ],
  [
    'a recovery into another location that leaves the old one open',
    { move: 'replica', recovery: 'third-location', paused: 'move' },
    leavesSourceOpen,
  ],
])(
  'detects %s, at some request to the bucket',
  async (_bug, pairing, mutation) => {
    let violation: string | undefined;
    for await ({ violation } of overlaps(pairing, { mutation })) if (violation !== undefined) break;
    expect(violation).toBe('a move and a recovery have both won');
  },
  120_000,
);
