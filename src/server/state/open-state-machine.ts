// Opens the state machine specified in state-machine.ts, from three parts: the storage holds the
// log's content, `Progress` its place in the replicated log, and the `Executor` advances both.
//
// The trees are opened from the store, the hyper tree from its image and the entries after it, and
// the result is compared with the digest in the last entry.
import { assert, QedError } from '../../core/base/errors.ts';
import { checkClusterVersion } from '../../core/base/versions.ts';
import { Executor } from './apply/executor.ts';
import { Progress } from './apply/progress.ts';
import { findBatchBoundaries } from './batch-boundaries.ts';
import { importInto, loadEarlierScopes } from './import-batches.ts';
import { openStorage, type LogStorage } from './open-storage.ts';
import { type ImportingState, type StateMachine, type StateMachineOptions } from './state-machine.ts';
import { INSTALLING_KEY, storedClusterVersion } from './state-rows.ts';
import { readSystemEvents } from './system-rows.ts';

export async function openStateMachine(options: StateMachineOptions): Promise<StateMachine> {
  const { store, hash } = options;
  checkClusterVersion(storedClusterVersion(store));
  if (store.get(INSTALLING_KEY))
    throw new QedError('node-mismatch', 'cannot open the database: a state snapshot is partly installed', {
      hint: 'Repeat the interrupted command, with --join-addr if the node was joining.',
    });
  const storage = await openStorage(options);
  const { writeBuffer, entries, balloon, hyperStore, tables, payloads, tenantOf, flush, range } = storage;
  const progress = await Progress.open(options, storage);
  const executor = new Executor(hash, storage, progress);
  return {
    balloon,
    get position() {
      return progress.position;
    },
    get clusterVersion() {
      return progress.clusterVersion;
    },
    get archiveFloor() {
      return progress.archiveFloor;
    },
    get count() {
      return progress.seen.records.count;
    },
    entries,
    payloads,
    maintenance: payloads,
    tenantOf,
    sealed: storage.sealed,
    verifier: storage.verifier,
    columns: storage.columns,
    search: storage.columns.search,
    systemPayload: storage.systemPayload,
    systemEvents: (from, to) =>
      readSystemEvents({ get: writeBuffer.get, range }, from, Math.min(to, balloon.size)),
    applyAll: executor.applyAll,
    skipTo(index) {
      if (index > progress.position) progress.moveTo(index);
    },
    encode: executor.encode,
    prepare: executor.prepare,
    prefetch: hyperStore.prefetch,
    pinTreeFiles: hyperStore.pinTreeFiles,
    rows: () => range({}),
    imagedSize: hyperStore.imagedSize,
    imageTrees: hyperStore.imageTrees,
    keysPerGib: hyperStore.keysPerGib,
    onMalformed(listener) {
      executor.reportMalformed = listener;
    },
    find: executor.find,
    stateDigest: (number) => progress.seen.records.digestAt(number),
    compare: progress.compare,
    flush,
    ...createImporter(storage, progress, executor),
    get isImporting() {
      return progress.isImporting;
    },
    get expiryCutoff() {
      return progress.expiryCutoff;
    },
    get isExpiryPaused() {
      return progress.isExpiryPaused;
    },
    importExpiryPause: progress.setExpiryPause,
    get divergence() {
      return progress.divergence;
    },
    get records() {
      return progress.seen.records;
    },
    get idempotency() {
      return progress.seen.requests;
    },
    get view() {
      return storage.view();
    },
    table(type) {
      const found = tables.find((table) => table instanceof type);
      assert(found instanceof type, `the table ${type.name} is not configured`);
      return found;
    },
    ...findBatchBoundaries(balloon, entries),
    eventsBy: (index) => progress.sizes.at(index),
    close: storage.close,
  };
}

function createImporter(
  storage: LogStorage,
  progress: Readonly<Progress>,
  executor: Executor,
): Pick<ImportingState, 'importBatches' | 'importRequests' | 'importLastIndex' | 'finishImport'> {
  const { entries, balloon, hyperStore, flush } = storage;
  const target = { ...storage, write: progress.writeImported };

  function beginStep(): void {
    progress.checkUsable();
    executor.reset();
  }

  return {
    async importBatches(batches, systemPayloads = new Map(), appended) {
      const earlier = await loadEarlierScopes(entries, { batches, systemPayloads });
      beginStep();
      try {
        importInto(target, { batches, systemPayloads, earlier, appended });
      } finally {
        await flush();
        await hyperStore.maintain();
      }
    },
    async importRequests(first, pieces) {
      beginStep();
      await progress.importRequests(first, pieces);
    },
    importLastIndex(index) {
      progress.writeImported(balloon.renumber(index));
      progress.sizes.add(index, balloon.size);
    },
    async finishImport(...end) {
      beginStep();
      await progress.finishImport(...end);
    },
  };
}
