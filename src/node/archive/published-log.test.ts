import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { add, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { encodeManifest } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { archiveFiles } from '../../archive/open-archive.ts';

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
