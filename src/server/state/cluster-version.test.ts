// A node stops at what only a newer release can apply.
import { payloadRequest, recordBytes } from '../../../testutils/fixtures/records.ts';
import { START } from '../../../testutils/fixtures/test-state.ts';
import { PEER_VERSION, PEER_VERSION_MIN } from '../../core/base/versions.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { memoryDisk, openMemoryStore } from '../storage/memory.ts';
import { openStateMachine } from './open-state-machine.ts';
import { encodeVersionChange } from './record.ts';

const open = (disk = memoryDisk()) =>
  openStateMachine({ tables: [], store: openMemoryStore(disk), hash: nativeHash });
const record = (event: string, kind?: number) =>
  recordBytes({ time: START, requests: [payloadRequest([event], { kind })] });

it.each([
  ['record type', Uint8Array.of(200, 1)],
  ['event kind', record('{}', 200)],
  ['cluster version', encodeVersionChange({ clusterVersion: PEER_VERSION + 1 })],
])('stops before an unknown %s', async (_, unknown) => {
  const disk = memoryDisk();
  const state = await open(disk);
  const records = [record('a'), unknown, record('b')].map((payload, at) => ({ index: at + 1, payload }));
  expect(await state.applyAll(records)).toBe(1);
  await expect(state.applyAll(records.slice(1))).rejects.toMatchObject({ code: 'upgrade-required' });
  await state.close();
  const reopened = await open(disk);
  expect([reopened.position, reopened.balloon.size]).toEqual([1, 1]);
  await reopened.close();
});

it('applies a version that peers no longer speak, and never lowers it', async () => {
  const state = await open();
  const retired = PEER_VERSION_MIN - 1;
  const seen = [state.clusterVersion];
  for (const [at, clusterVersion] of [retired, PEER_VERSION, retired].entries()) {
    await state.applyAll([{ index: at + 1, payload: encodeVersionChange({ clusterVersion }) }]);
    seen.push(state.clusterVersion);
  }
  await state.close();
  expect(seen).toEqual([0, retired, PEER_VERSION, PEER_VERSION]);
});
