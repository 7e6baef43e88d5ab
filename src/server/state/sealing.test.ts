import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { append, erasureRequest } from '../../../testutils/fixtures/test-state.ts';
import { verifyStore } from '../../../testutils/reference/verify-store.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { memoryDisk, openMemoryStore } from '../storage/memory.ts';
import { nodeCodec } from '../storage/sealed/codec-node.ts';
import { entriesFooter } from '../storage/sealed/entries-object.ts';
import { readBlock } from '../storage/sealed/object.ts';
import { inclusionProof, rootAt } from '../../core/trees/history/reader.ts';
import { openStateMachine } from './open-state-machine.ts';
import { versionsFrom } from './payloads.ts';

it('restarts with every event sealed, then proves and appends as before', async () => {
  const disk = memoryDisk();
  const open = () => openStateMachine({ tables: [], store: openMemoryStore(disk), hash, segmentLength: 512 });
  const before = await open();
  await append(before, payloadRequest(versionsFrom(0, 511).map(String)));
  await append(before, erasureRequest(1));
  const proof = inclusionProof(before.balloon.view, 3, 512);
  await before.sealed.seal();
  await before.close();

  const state = await open();
  const { entries } = state.sealed.at(0)!;
  const index = await readBlock(entries, entriesFooter(nodeCodec, entries));
  const { systemPayloads } = await readBlock(entries, index.bundle(511));
  expect([...systemPayloads]).toEqual([[511, state.systemPayload(511)]]);
  await append(state, payloadRequest(['next']));
  expect(entries.descriptor.root).toEqual(rootAt(state.balloon.view, 512));
  expect(inclusionProof(state.balloon.view, 3, 512)).toEqual(proof);
  expect((await state.payloads.read([0, 1, 512])).map((row) => row?.version)).toEqual([0, undefined, 512]);
  await state.close();
  expect((await verifyStore(openMemoryStore(disk), Infinity)).problems).toEqual([]);
});
