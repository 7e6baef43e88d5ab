import { replaceMethod } from '../../../../testutils/fakes/replace-method.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { append, exportBatches, openState } from '../../../../testutils/fixtures/test-state.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { refill, type PayloadSource } from './refill.ts';

const ALL = { first: 0, end: 300 };

/** A node that lacks every payload of two bundles, and a source that has them. */
async function withoutPayloads() {
  const peer = await openState();
  const state = await openState();
  await append(peer, payloadRequest(versionsFrom(0, ALL.end).map(String)));
  await state.importBatches(...(await exportBatches(peer)));
  const intact: PayloadSource = {
    payloads: async ({ first, end }) => (await peer.payloads.page(first, end, Infinity)).rows,
  };
  return { state, intact };
}

it('refills only the range, and opens no source if nothing is missing there', async () => {
  const { state, intact } = await withoutPayloads();
  const range = { first: 1, end: 299 };
  expect(await refill(state, range, () => [intact])).toEqual({ refilled: 298, missing: 0 });
  expect(await state.payloads.missing(0, 10)).toEqual([0, 299]);
  expect(await refill(state, range, () => Promise.reject(new Error()))).toEqual({ refilled: 0, missing: 0 });
});

it('continues past an outage and a forged copy, and reports the outage', async () => {
  const { state, intact } = await withoutPayloads();
  const requests: unknown[] = [];
  const error = new Error('unreachable');
  const down: PayloadSource = { payloads: (range) => (requests.push(range), Promise.reject(error)) };
  const forging: PayloadSource = {
    payloads: async (range) =>
      (await intact.payloads(range)).map((row) => (row.version === 7 ? { ...row, labels: ['x'] } : row)),
  };
  const outage = { error };
  expect(await refill(state, ALL, () => [down, forging])).toEqual({ refilled: 299, missing: 1, outage });
  expect(requests).toHaveLength(1);
  expect(await refill(state, ALL, () => [forging, intact])).toEqual({ refilled: 1, missing: 0 });
});

it('refills nothing on the word of entries that contradict the history tree', async () => {
  const { state, intact } = await withoutPayloads();
  replaceMethod(state.entries, 'entries', (entries, from, to) => entries(from, to).map((byte) => byte ^ 1));
  await expect(refill(state, ALL, () => [intact])).rejects.toMatchObject({ damage: { kind: 'entries' } });
  expect(await state.payloads.missing(0, 1)).toEqual([0]);
});
