import { divideMemory, MEMORY_MIN, MIB } from '../../src/core/base/memory/budget.ts';
import { SHIPPED_BYTES_MAX } from '../../src/server/ingest/http/shipper-requests.ts';
import { checkAvailable, readMemory } from './memory-flag.ts';

const GIB = 1024 * MIB;
const MIN = `${MEMORY_MIN / MIB}M`;
const machine = (available: number) => ({ available, isContainer: false });
const container = (available: number) => ({ available, isContainer: true });

it('names the smallest workable value, and accepts it', () => {
  for (const text of ['1M', '80M', `${MEMORY_MIN / MIB - 1}M`])
    expect(() => readMemory(text)).toThrow(`too small: the smallest workable value is ${MIN}`);
  expect(readMemory(MIN)).toBe(MEMORY_MIN);
});

it('accepts the usual spellings of a size', () => {
  for (const text of ['1.5G', '1.5g', '1.5Gi', '1.5GB', '1.5 GiB', '1536m', '1536Mi'])
    expect(readMemory(text)).toBe(1536 * MIB);
  expect(Number.isInteger(readMemory('1.1G'))).toBe(true);
  for (const text of ['2048', '1,5G', '-2G', '2.G', '1e3M', '2GG'])
    expect(() => readMemory(text)).toThrow('--memory: expected a size');
});

it.each([
  ['lots', 'QED_MEMORY: expected a size'],
  ['1M', 'QED_MEMORY 1M is too small'],
  ['4G', 'QED_MEMORY is 4096M'],
])('names the variable that holds %s', (text, message) => {
  process.env['QED_MEMORY'] = text;
  try {
    expect(() => checkAvailable(readMemory(text), machine(GIB))).toThrow(message);
    expect(() => readMemory('2M')).toThrow('--memory 2M');
  } finally {
    delete process.env['QED_MEMORY'];
  }
});

it.each([
  [machine(16 * GIB), 4 * GIB],
  [machine(GIB), MEMORY_MIN],
  [container(2 * GIB), 2 * GIB],
])('has a workable default on %j', (place, expected) => {
  expect(readMemory(undefined, place)).toBe(expected);
  checkAvailable(expected, place);
});

it('refuses a limit that the process cannot get', () => {
  const small = container(256 * MIB);
  expect(() => checkAvailable(readMemory(undefined, small), small)).toThrow(
    `this container has 256M of memory, and the smallest workable value of --memory is ${MIN}`,
  );
  expect(() => checkAvailable(4 * GIB, machine(2 * GIB))).toThrow(
    '--memory is 4096M, but this machine has 2048M',
  );
});

it('charges the shares of the columns', () => {
  const { parts, searchThreads, columnBuilds, columnTables, ...others } = divideMemory(MEMORY_MIN);
  const { imageWrite, eviction, threads, snapshotPart, uploads } = others;
  const withoutColumns = 2 * (imageWrite + eviction + threads) + snapshotPart + uploads;
  expect(parts.background - withoutColumns).toBe(searchThreads + columnBuilds + columnTables);
});

it.each([1, 4, 64])("fits an audit's trees and those of a snapshot into %iG together", (gib) => {
  const { parts, trees, auditTrees, snapshotTrees } = divideMemory(gib * GIB);
  const others = parts.runtime + parts.caches + parts.database + parts.garbage;
  expect(auditTrees).toBeGreaterThan(trees + 250 * MIB);
  expect(others + auditTrees + 1.2 * snapshotTrees).toBeLessThan(gib * GIB);
});

it('divides every limit without remainder, and leaves room for the trees and the largest body', () => {
  let before = 16 * MIB;
  for (let limit = MEMORY_MIN; limit < 100 * GIB; limit = Math.ceil(1.1 * limit)) {
    const { parts, trees, bodies } = divideMemory(limit);
    expect(Object.values(parts).reduce((sum, bytes) => sum + bytes)).toBe(limit);
    expect(trees).toBeGreaterThan(before);
    expect(bodies).toBeGreaterThanOrEqual(SHIPPED_BYTES_MAX);
    before = trees;
  }
});
