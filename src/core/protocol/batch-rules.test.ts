// Batches that no honest log writes. Entries of zeros are client events of one batch.
import { ENTRY_BYTES, ENTRY_HYPER_AT, ENTRY_INDEX_AT, ENTRY_KIND_AT } from '../trees/history/entry.ts';
import { shapeViolation } from './batch-rules.ts';
import { BATCH_EVENTS_MAX } from './limits.ts';

const batchOf = (count: number) => new Uint8Array(count * ENTRY_BYTES);

it('limits the size of a batch', () => {
  expect(shapeViolation(batchOf(BATCH_EVENTS_MAX))).toBeUndefined();
  expect(shapeViolation(batchOf(BATCH_EVENTS_MAX + 1))).toBe('has more than 10000 entries');
});

it.each([
  ['kind', ENTRY_KIND_AT, 'has a system event that is not alone'],
  ['hyper digest', ENTRY_HYPER_AT, 'has unequal times or hyper digests'],
  ['time', ENTRY_INDEX_AT - 1, 'has unequal times or hyper digests'],
])('rejects a last entry with another %s', (_, at, violation) => {
  expect(shapeViolation(batchOf(2).with(ENTRY_BYTES + at, 1))).toBe(violation);
});
