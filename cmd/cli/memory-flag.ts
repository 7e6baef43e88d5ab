// --memory: the limit of the whole process, for commands that maintain the trees.
import { MEMORY_MIN, memoryBudget, MIB, setMemoryLimit } from '../../src/core/base/memory/budget.ts';
import { defaultMemoryLimit, thisMachine } from '../../src/core/base/memory/machine.ts';
import { parseSize, usage } from './flags.ts';

const VARIABLE = 'QED_MEMORY';

const inMib = (bytes: number): string => `${Math.floor(bytes / MIB)}M`;

export const memoryOption = {
  memory: {
    type: 'string',
    describe: `Memory limit of the whole process, such as 4G; at least ${inMib(MEMORY_MIN)}`,
    defaultDescription: "the container's limit, or a quarter of the machine",
  },
} as const;

export function readMemory(text: string | undefined, machine = thisMachine()): number {
  if (text === undefined) return defaultMemoryLimit(machine);
  const bytes = parseSize(text);
  const source = process.env[VARIABLE] === text ? VARIABLE : '--memory';
  if (bytes === undefined) throw usage(`${source}: expected a size, such as 1500M or 4G`);
  if (bytes >= MEMORY_MIN) return bytes;
  throw usage(`${source} ${text} is too small: the smallest workable value is ${inMib(MEMORY_MIN)}`, {
    hint: `It covers the whole process. Set ${source} to ${inMib(MEMORY_MIN)} or more.`,
  });
}

/** A server that cannot get its limit would be killed, perhaps only after months of growth. */
export function checkAvailable(limit: number, { available, isContainer } = thisMachine()): void {
  if (limit <= available) return;
  const place = isContainer ? 'container' : 'machine';
  const has = `this ${place} has ${inMib(available)} of memory`;
  if (available < MEMORY_MIN)
    throw usage(`${has}, and the smallest workable value of --memory is ${inMib(MEMORY_MIN)}`, {
      hint: `Give the ${place} at least ${inMib(MEMORY_MIN)}.`,
    });
  const source = parseSize(process.env[VARIABLE] ?? '') === limit ? VARIABLE : '--memory';
  throw usage(`${source} is ${inMib(limit)}, but ${has}`, {
    hint: `Set ${source} to ${inMib(available)} or less, or omit it.`,
  });
}

/** Sizes everything that is opened afterwards. Returns the function that ends the limit. */
export async function limitMemory(limit: number, warn: (message: string) => void): Promise<() => void> {
  const { watchMemory } = await import('../../src/core/base/memory/garbage.ts');
  setMemoryLimit(limit);
  let hasWarned = false;
  const stop = watchMemory(memoryBudget(), (resident) => {
    if (!hasWarned) warn(`the process uses ${inMib(resident)}, more than --memory ${inMib(limit)}; raise it`);
    hasWarned = true;
  });
  return () => {
    stop();
    setMemoryLimit(undefined);
  };
}
