import { applyRecord, payloadRequest } from '../../../../testutils/fixtures/records.ts';
import {
  append,
  exportBatches,
  openState,
  saltedRequest,
  START,
} from '../../../../testutils/fixtures/test-state.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { type GatewayDelivery } from '../../state/request.ts';
import { memoryDisk } from '../../storage/memory.ts';
import { RangeTable } from './table.ts';

const owner = (byte: number): Uint8Array => new Uint8Array(16).fill(byte);
const claim = (byte: number) =>
  saltedRequest('gateway-claim', { range: 1, owner: encodeHex(owner(byte)), offset: 10, follows: null });
const delivery = (changed: Partial<GatewayDelivery> = {}) =>
  payloadRequest(['a', 'b'], {
    gateway: { range: 1, owner: owner(1), offset: 10, saltKey: new Uint8Array(32), ...changed },
  });

async function claimed(disk = memoryDisk()) {
  const log = await openState(disk);
  await append(log, claim(1));
  return log;
}

it('assigns a range to the first claim', async () => {
  const log = await claimed();
  expect((await append(log, claim(2))).kind).toBe('rejected');
  expect(log.table(RangeTable).list(0, 10)).toEqual([{ range: 1, owner: owner(1), offset: 10 }]);
});

it.each<[string, string, Partial<GatewayDelivery>]>([
  ['the next offset', 'logged', {}],
  ['another owner', 'conflict', { owner: owner(2) }],
  ['an unclaimed range', 'conflict', { range: 2 }],
  ['an earlier offset', 'conflict', { offset: 9 }],
  ['a gap', 'conflict', { offset: 11 }],
])('a delivery with %s has the outcome %s', async (_, kind, changed) => {
  expect((await append(await claimed(), delivery(changed))).kind).toBe(kind);
});

it('accepts each offset once, and finds its version after a restart and an import', async () => {
  const disk = memoryDisk();
  const log = await claimed(disk);
  const requests = [
    delivery(),
    delivery(),
    delivery({ offset: 12 }),
    payloadRequest(['other']),
    delivery({ offset: 14 }),
  ];
  const { outcomes } = await applyRecord(log, 2, { time: START, requests });
  expect(outcomes.map(({ count }) => count)).toEqual([2, 0, 2, 1, 2]);
  expect(await log.payloads.read([4, 5])).toMatchObject([{ labels: ['gateway:1'] }, { labels: [] }]);
  const copy = await openState();
  await copy.importBatches(...(await exportBatches(log)));
  await log.close();
  for (const state of [copy, await openState(disk)]) {
    const table = state.table(RangeTable);
    expect(table.get(1)).toEqual({ range: 1, owner: owner(1), offset: 16 });
    expect(await Promise.all([9, 11, 15, 16].map((offset) => table.runFrom(1, offset)))).toEqual([
      undefined,
      { offset: 11, versionFirst: 2, count: 3 },
      { offset: 15, versionFirst: 7, count: 1 },
      undefined,
    ]);
  }
});
