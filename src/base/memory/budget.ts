// Divides the memory limit of a process (--memory) among everything that holds memory. The trees
// get what the rest leaves, because only they can use any amount.
//
// The limit belongs to the process, so it is module state. Read a size when you create its cache
// or buffer, not at import: a command sets the limit after it has parsed its flags.
import { assert } from '../errors.ts';

export const MIB = 2 ** 20;
const GIB = 2 ** 30;

/** With less, the trees would get too little to append at a useful rate. */
export const MEMORY_MIN = GIB;

/**
 * What does not depend on the limit: Node and its code, the live heap with the young generation,
 * connections, the first thread of each pool, the records in flight, and one segment being sealed.
 * The young generation has the size that Node 24 gives it, 96 MiB more than Node 20 does. A running
 * process cannot limit its own.
 */
const RUNTIME_BYTES = 360 * MIB;

/** Shares grow with the limit beyond this, or the smallest limit would leave the trees nothing. */
const UNSHARED_BYTES = 256 * MIB;

type Part = 'requests' | 'caches' | 'database' | 'background' | 'garbage';

/** In MiB: the size for each GiB that is shared, and its bounds. It is charged `copies` times. */
type Share = readonly [perGib: number, max: number, copies?: number, min?: number];

const SHARES = {
  requests: {
    /**
     * Also held as chunks, in a parsing thread, parsed and in a record. The minimum fits the
     * largest body (16 MiB) and another client's largest append (4 MiB).
     */
    bodies: [24, 256, 5, 21],
    unauthenticatedBodies: [4, 32],
    responses: [32, 256],
    unauthenticatedResponses: [8, 128],
    /** Records on their way to a follower that lags. */
    replication: [8, 32],
  },
  caches: {
    sealedEntries: [16, 64],
    unsealedEntries: [4, 16],
    entryTiles: [6, 27],
    entryFooters: [6, 16],
    payloads: [10, 40],
    payloadFooters: [14, 20],
    historyTiles: [10, 32],
    archiveWindows: [16, 64],
    suggestions: [8, 32],
    raftEntries: [8, 16],
  },
  database: {
    /** LevelDB maps its open tables, so they count as resident once they are read. */
    tables: [64, 2048, 1, 64],
    /** Two memtables, and the tables that they have just become. */
    writeBuffer: [8, 16, 3],
  },
  background: {
    /** One write of an image, for each tree. */
    imageWrite: [8, 32, 2],
    /** The leaves on their way to a file, for each tree. */
    eviction: [12, 48, 2],
    snapshotPart: [16, 64],
    /** Objects on their way to the archive. */
    uploads: [48, 48],
    /** For a pool, beyond its first thread. About two pools grow at a time. */
    threads: [24, 96, 2],
    /** The threads that answer searches. The minimum allows two. */
    searchThreads: [48, 192, 1, 48],
    /** The threads that build the columns of sealed segments. The minimum allows one. */
    columnBuilds: [60, 320, 1, 80],
    /** The row tables of column files. */
    columnTables: [4, 32],
  },
  garbage: {
    /** What awaits collection in the main thread (garbage.ts). */
    garbage: [48, 1024],
  },
} as const satisfies Record<Part, Record<string, Share>>;

/** Copy-on-write during an image takes up to a fifth more (`isCopyLarge`). */
const TREE_COPIES = 1.2;

type Name = { [Of in Part]: keyof (typeof SHARES)[Of] }[Part];

/** All numbers are bytes. */
export interface MemoryBudget extends Readonly<Record<Name | 'trees' | 'limit', number>> {
  /** They add up to the limit. */
  readonly parts: Readonly<Record<Part | 'runtime' | 'trees', number>>;
}

export function divideMemory(limit: number): MemoryBudget {
  assert(limit >= MEMORY_MIN, `a memory limit of ${limit} bytes is not workable`);
  const sharedGib = (limit - UNSHARED_BYTES) / GIB;
  const sizes = {} as Record<Name, number>;
  const parts = { runtime: RUNTIME_BYTES, trees: limit - RUNTIME_BYTES } as Record<
    keyof MemoryBudget['parts'],
    number
  >;
  for (const [part, shares] of Object.entries(SHARES) as [Part, Record<string, Share>][]) {
    parts[part] = 0;
    for (const [name, [perGib, max, copies = 1, min = 0]] of Object.entries(shares) as [Name, Share][]) {
      sizes[name] = Math.floor(MIB * Math.max(min, Math.min(max, perGib * sharedGib)));
      parts[part] += copies * sizes[name];
    }
    parts.trees -= parts[part];
  }
  return { ...sizes, limit, parts, trees: Math.floor(parts.trees / TREE_COPIES) };
}

/** A library, a browser and a short command have no limit of their own. */
const UNLIMITED = divideMemory(UNSHARED_BYTES + 8 * GIB);

let chosen: MemoryBudget | undefined;

/** Affects only what is created afterwards. */
export function setMemoryLimit(limit: number | undefined): void {
  chosen = limit === undefined ? undefined : divideMemory(limit);
}

/** `otherwise` applies to a process without a limit. */
export const memoryBudget = (otherwise = UNLIMITED): MemoryBudget => chosen ?? otherwise;
