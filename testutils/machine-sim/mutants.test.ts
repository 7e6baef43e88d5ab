// Each invariant must notice a bug that breaks it. The same steps pass without the bug.
import { rmSync } from 'node:fs';
import { QedError } from '../../src/core/base/errors.ts';
import { findProblems } from '../../src/server/api/status/health-route.ts';
import { MANIFEST } from '../../src/server/archive/object-names.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { recover } from '../../src/server/recovery/recover.ts';
import { readOwnWrites } from '../../src/server/runtime/archive/own-writes-file.ts';
import { type Mutation } from './mutation.ts';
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
