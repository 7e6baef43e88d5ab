// Derives memory limits from the machine or the container.
import { totalmem } from 'node:os';
import { divideMemory, MEMORY_MIN, memoryBudget, type MemoryBudget } from './budget.ts';

export interface Machine {
  /** The most memory that this process can get, in bytes. */
  readonly available: number;
  /** True if `available` is the limit of a container, or of another control group. */
  readonly isContainer: boolean;
}

export function thisMachine(): Machine {
  const container = process.constrainedMemory() || Infinity;
  return { available: Math.min(container, totalmem()), isContainer: container < totalmem() };
}

const quarterOf = (bytes: number): number => Math.max(MEMORY_MIN, Math.floor(bytes / 4));

/**
 * The default limit: all memory of a container, which runs only the server, but a quarter of a
 * machine, which also runs other programs.
 */
export const defaultMemoryLimit = ({ available, isContainer }: Machine): number =>
  isContainer ? Math.max(MEMORY_MIN, available) : quarterOf(available);

/**
 * The memory budget of the trees. They use all that they get, so they need a limit even in a
 * process without one.
 */
export function treesBudget(): Pick<
  MemoryBudget,
  'trees' | 'auditTrees' | 'snapshotTrees' | 'eviction' | 'limit'
> {
  const budget = memoryBudget(divideMemory(quarterOf(thisMachine().available)));
  // This variable lets tests with real processes make small trees evict leaves to disk.
  const forTests = process.env['UNSAFE_QED_TEST_TREE_BYTES'];
  if (forTests === undefined) return budget;
  const trees = Number(forTests);
  return { ...budget, trees, auditTrees: trees, snapshotTrees: trees };
}
