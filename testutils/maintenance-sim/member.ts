// A real node with all its maintenance loops, on a fake disk. Every write takes virtual time, so
// the loops interleave, and a crash can fall between any two writes.
import { createPrivateKey, type KeyObject } from 'node:crypto';
import { remoteSegments } from '../../src/server/archive/remote-segments.ts';
import { Mutex } from '../../src/core/base/mutex.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { TABLES } from '../../src/server/administration/tables.ts';
import { createMetrics, type Metrics } from '../../src/server/http-toolkit/metrics.ts';
import { type NodeArchive } from '../../src/server/runtime/archive/node-archive.ts';
import { composeNode } from '../../src/server/runtime/compose-node.ts';
import { type BackgroundTask, type Node } from '../../src/server/runtime/node.ts';
import { type RepairService } from '../../src/server/runtime/maintenance/repair/service.ts';
import { readState } from '../../src/server/state/balloon-rows.ts';
import { inlineJobs, type ColumnJobs, type JobName } from '../../src/server/storage/column-cache/jobs.ts';
import { openStateMachine } from '../../src/server/state/open-state-machine.ts';
import { type StateMachine } from '../../src/server/state/state-machine.ts';
import { crashDisk, memoryDisk, openMemoryStore, type MemoryDisk } from '../../src/server/storage/memory.ts';
import { uncompressedCodec } from '../../src/server/storage/sealed/codec.ts';
import { diskFiles } from '../../src/server/storage/segments/disk-files.ts';
import { type SegmentFiles } from '../../src/server/storage/segments/types.ts';
import { type Store } from '../../src/server/storage/store.ts';
import { createFakeDisk, type FakeDisk } from '../fakes/fake-disk.ts';
import { replaceMethod } from '../fakes/replace-method.ts';
import { type Random } from '../fixtures/random.ts';
import { SEGMENTS } from '../fixtures/segments.ts';
import { loggerTo, silent } from '../fixtures/silent-logger.ts';
import { testDisks } from '../fixtures/test-node.ts';
import { type Bucket } from './bucket.ts';
import { Place } from './place.ts';
import { nodeIdOf, type ReplicatedLog } from './replicated-log.ts';
import { treesWithImage, type ImagePart } from './tree-images.ts';
import { createMaintenance } from '../../src/server/runtime/maintenance/maintenance.ts';

export interface MemberOptions {
  readonly id: number;
  readonly random: Random;
  readonly log: ReplicatedLog;
  readonly bucket: Bucket;
  readonly evicts: boolean;
  /** The interval between publications. */
  readonly publishMs?: number;
  readonly onChange: () => void;
  readonly trace: ((line: string) => void) | undefined;
}

export interface Running {
  readonly node: Node;
  readonly state: StateMachine;
  readonly metrics: Metrics;
  readonly archive: NodeArchive;
  readonly archiving: BackgroundTask;
  readonly repair: RepairService;
}

const SEGMENT_LENGTH = 256;
/** As on four cores, bulk appends then wait at a lag of a quarter of a segment. */
const SCAN_RATE = SEGMENT_LENGTH;
const PUBLISH_MS = 1_000;
const LATENCY_MS_MAX = 10;
const SLOW_MS_MAX = 3_000;
/** PKCS #8, with a seed of zeros. */
const LOG_KEY: KeyObject = createPrivateKey({
  key: Buffer.from(`302e020100300506032b657004220420${'00'.repeat(32)}`, 'hex'),
  format: 'der',
  type: 'pkcs8',
});

export class Member {
  readonly id: number;
  readonly evicts: boolean;
  readonly place: Place;
  disk: FakeDisk = createFakeDisk();
  db: MemoryDisk = memoryDisk();
  /** Undefined while the node is down or starting. */
  running: Running | undefined;
  isDiskSlow = false;
  /** Runs before each write to the disk, which it may delay, or fail by rejecting. */
  beforeWrite: ((target: 'database' | 'segments' | 'probe') => Promise<void>) | undefined;
  /** The last checkpoint that witnesses have cosigned, if they have stopped. */
  stuckCheckpoint: string | undefined;
  /** Runs after a column job has read its events, and before its result is used. */
  afterJob: ((name: JobName, signal?: AbortSignal) => Promise<void>) | undefined;
  freeBytes = Infinity;
  /** After a crash, the node takes later events from the replicated log again. */
  durableSize = 0;
  /** The edits that the node has reported. Nobody edits its files, so each is a false alarm. */
  readonly allegedEdits: string[] = [];
  /** Writes to this node's disk that have begun but not ended. */
  writes = 0;
  readonly #options: MemberOptions;
  #image: ImagePart[] = [];

  constructor(options: MemberOptions) {
    this.#options = options;
    this.id = options.id;
    this.evicts = options.evicts;
    this.place = new Place(nodeIdOf(this.id), options.onChange);
  }

  async start(): Promise<void> {
    const { id, log, bucket, evicts, publishMs = PUBLISH_MS, trace } = this.#options;
    const { disk } = this;
    const isCurrent = (): boolean => this.disk === disk;
    const store = bucket.connect(isCurrent);
    const state = await openStateMachine({
      tables: TABLES,
      hash: nativeHash,
      store: this.#database(isCurrent),
      files: this.#files(isCurrent),
      segmentLength: SEGMENT_LENGTH,
      columnJobs: (files) => this.#jobs(files),
      remote: remoteSegments(store),
      openHyper: treesWithImage(this.#image),
    });
    replaceMethod(state.verifier, 'watch', (watch, onEdit) =>
      watch((error) => {
        if (isCurrent()) this.allegedEdits.push(error.message);
        onEdit(error);
      }),
    );
    const { node, context, start } = await composeNode(
      {
        identity: testDisks(nodeIdOf(id), LOG_KEY).identity,
        state,
        openLog: (hooks) => Promise.resolve(log.open(id, hooks)),
        storageBytes: () => Promise.resolve({ database: 0, log: 0 }),
      },
      {
        archive: { store },
        cacheBytes: evicts ? 0 : undefined,
        now: () => Date.now(),
        metrics: createMetrics(),
        logger: trace ? loggerTo((line) => isCurrent() && trace(`${nodeIdOf(id)}: ${line}`)) : silent,
      },
    );
    const maintenance = createMaintenance(node, context, {
      archive: { store, everyMs: publishMs },
      reserve: { bytes: 1, available: () => this.freeBytes },
      probeDisk: async () => this.beforeWrite?.('probe'),
    });
    await start([maintenance]);
    // Stands in for the time that a node saves in its data directory.
    await node.clock.confirm(Date.now());
    const { reader } = node;
    const archiving = maintenance.startArchiving(
      () =>
        this.stuckCheckpoint ??
        (reader.version === undefined ? undefined : reader.latest().signedSnapshot.checkpoint),
    );
    this.running = {
      node,
      state,
      metrics: context.metrics,
      archive: maintenance.archive!,
      archiving,
      repair: maintenance.repair,
    };
  }

  /** Cuts the power. The old process is cut off, and winds down on storage that nothing reads. */
  async crash(): Promise<void> {
    const { random, log } = this.#options;
    const { node, archiving } = this.running!;
    this.running = undefined;
    this.writes = 0;
    this.disk = this.disk.restart('synced', random);
    this.db = { values: new Map(this.db.values), undo: [...this.db.undo], holder: undefined };
    crashDisk(this.db, random.below(this.db.undo.length + 1));
    this.#image = [...this.#image];
    log.disconnect(this.id);
    void Promise.allSettled([archiving.close(), node.close()]);
    for (const name of new Set([...this.place.names(), ...(await this.disk.list(SEGMENTS))]))
      await this.#observe(name);
  }

  async #observe(name: string): Promise<void> {
    const exists = (await this.disk.list(SEGMENTS)).includes(name);
    this.place.update(name, exists ? this.disk.contents(`${SEGMENTS}/${name}`) : undefined);
  }

  #delay(): Promise<void> {
    return sleep(this.#options.random.below(this.isDiskSlow ? SLOW_MS_MAX : LATENCY_MS_MAX));
  }

  async #write(isCurrent: () => boolean, write: () => Promise<void>): Promise<void> {
    if (isCurrent()) this.writes += 1;
    await this.#delay()
      .then(write)
      .finally(() => isCurrent() && (this.writes -= 1));
  }

  #jobs(files: SegmentFiles): ColumnJobs {
    const jobs = inlineJobs(files);
    const run: ColumnJobs['run'] = async (name, input, signal) => {
      const output = await jobs.run(name, input, signal);
      await this.afterJob?.(name, signal);
      return output;
    };
    return { ...jobs, scanRate: SCAN_RATE, run };
  }

  #database(isCurrent: () => boolean): Store {
    const store = openMemoryStore(this.db);
    const inOrder = new Mutex();
    const write: Store['write'] = async (writes, options) => {
      if (this.beforeWrite) await this.beforeWrite('database');
      await store.write(writes, options);
      if (!isCurrent() || this.db.undo.length > 0) return;
      this.durableSize = readState(store).size;
      this.#options.onChange();
    };
    return { ...store, write: (...args) => inOrder.run(() => this.#write(isCurrent, () => write(...args))) };
  }

  #files(isCurrent: () => boolean): SegmentFiles {
    const files = diskFiles(this.disk, SEGMENTS);
    const change = async (name: string, write: () => Promise<void>): Promise<void> => {
      if (this.beforeWrite) await this.beforeWrite('segments');
      await this.#write(isCurrent, () => write().then(() => (isCurrent() ? this.#observe(name) : undefined)));
    };
    return {
      ...files,
      compress: uncompressedCodec.compress,
      pause: () => Promise.resolve(),
      read: (...range) => sleep(1).then(() => files.read(...range)),
      write: (name, ...rest) => change(name, () => files.write(name, ...rest)),
      truncate: (name, size) => change(name, () => files.truncate(name, size)),
      remove: (name) => change(name, () => files.remove(name)),
    };
  }
}
