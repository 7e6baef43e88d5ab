import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { EVENTS, fill, flipBit, read, segmentFiles } from '../../../../testutils/fixtures/damaged-log.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { add, isReady, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { replaceMethod } from '../../../../testutils/fakes/replace-method.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { append, exportBatches, openState } from '../../../../testutils/fixtures/test-state.ts';
import { encodeManifest } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { PayloadFiles } from '../../storage/segments/payload-files.ts';
import { verifiedPayloads } from '../read/payload-matches.ts';
import { sealedObjects } from './published-log.ts';

it('uploads the payloads that are restored while their segment is being sealed', async () => {
  const peer = await openState();
  const store = openMemoryStore(memoryDisk());
  const state = await openStateMachine({ tables: TABLES, store, hash: nativeHash, segmentLength: 256 });
  await append(peer, payloadRequest(versionsFrom(0, 256).map(String)));
  await state.importBatches(...(await exportBatches(peer)));
  const restored = verifiedPayloads(state, (await peer.payloads.page(0, 256, Infinity)).rows);
  const undo = replaceMethod(PayloadFiles.prototype, 'freeze', (freeze, range) =>
    freeze(range).finally(() => state.maintenance.add(restored)),
  );
  let count = 0;
  try {
    for await (const { descriptor } of sealedObjects(state, { first: 0, end: 256 }))
      if (descriptor.kind === 'payloads') count += descriptor.count;
  } finally {
    undo();
  }
  expect(count).toBe(256);
});

it('keeps the payloads of the tail that a new leader lacks', () =>
  withTestCluster(async (cluster) => {
    const store = memoryObjectStore();
    const archive = { store, everyMs: 20 };
    const a = await cluster.start('a', { archive });
    await add(a, 'only in the archive');
    await cluster.stop(a);

    const manifest = manifestIn(store)!;
    const tail = manifest.tail.map((part) => ({
      ...part,
      objects: part.objects.filter(({ kind }) => kind === 'entries'),
    }));
    const withholding = memoryObjectStore(new Map(store.content));
    withholding.content.set(MANIFEST, encodeManifest({ ...manifest, tail }, a.node.identity.signer));
    await recoverIn(cluster, 'b', { from: archiveFiles(withholding), archive: store, acceptsDataLoss: true });

    const b = await cluster.start('b', { archive, ...newKey(cluster) });
    await until('the tail is replaced', () => !store.content.has(manifest.tail[0]!.objects[1]!.name));
    expect(storeContains(store, 'only in the archive')).toBe(true);
    expect(await b.node.reader.payloads([0])).toMatchObject([{ version: 0 }]);
  }));

it.each(['objects', 'old versions'])('salvages unreferenced %s before it sweeps them', (place) =>
  withTestCluster(async ({ path, start, stop }) => {
    const store = memoryObjectStore();
    const archive = { store, everyMs: 20 };
    let a = await start('a', { archive });
    await fill(a);
    await stop(a);
    const { signer } = a.node.identity;
    const checkpoint = signer.signCheckpoint({ size: 0, root: new Uint8Array(32) });
    const empty = { ...manifestIn(store)!, checkpoint, size: 0, purged: 0, tail: [], snapshots: [] };
    store.content.set(MANIFEST, encodeManifest(empty, signer));
    const names = [...store.content.keys()].filter((name) => name.startsWith('payloads/'));
    for (const name of place === 'objects' ? [] : names) {
      store.oldVersions.set(name, [store.content.get(name)!]);
      store.content.delete(name);
    }
    flipBit(segmentFiles(join(path, 'a'), /payloads/)[0]!);

    a = await start('a', { archive });
    await until('the node is ready', () => isReady(a));
    await eraseEvents(a.node, { ranges: [[1099, 1099]], reason: 'request' });
    await until(
      'they are swept',
      () => !names.some((name) => store.content.has(name) || store.oldVersions.has(name)),
    );
    // The node may have published the payload again before the erasure. A purge then replaces it.
    await until('the archive lacks the erased payload', () => !storeContains(store, EVENTS[1099]!));
    expect(await read(a)).toEqual([...EVENTS.slice(0, -1), undefined]);
  }),
);
