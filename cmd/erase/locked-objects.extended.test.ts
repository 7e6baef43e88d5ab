import { openBucket } from '../../src/server/archive/store/s3.ts';
import { noObjectStore, startObjectStore } from '../../testutils/e2e/harness/object-store.ts';
import { describeUnless } from '../../testutils/fixtures/prerequisites.ts';
import { expectLocksReported } from './locked-objects.suite.ts';

describeUnless(noObjectStore)('SeaweedFS', () => {
  it('reports the objects that Object Lock retains, with their date', async () => {
    const server = await startObjectStore();
    const store = openBucket({ ...server.bucket('log', 'locked'), lockMs: { payloads: 86_400_000 } });
    try {
      await server.send('locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
      await expectLocksReported(store, async (name) => (await store.get(name))!.lockedUntil!);
    } finally {
      await store.close();
      await server.close();
    }
  });
});
