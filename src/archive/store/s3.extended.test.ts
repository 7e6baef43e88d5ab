import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  noObjectStore,
  startObjectStore,
  type ObjectStore,
} from '../../../testutils/e2e/harness/object-store.ts';
import { describeFiles } from './files.suite.ts';
import { openBucket } from './s3.ts';

if (noObjectStore === undefined) {
  describe('with an object store', () => {
    let store: ObjectStore;
    let number = 0;
    let path = '';

    beforeAll(async () => {
      path = await mkdtemp(join(tmpdir(), 'qed-test-'));
      store = await startObjectStore(path);
    });
    afterAll(async () => {
      await store.close();
      await rm(path, { recursive: true, force: true });
    });

    describeFiles('a bucket', async (work) => {
      const location = store.bucket(String(number++));
      const [one, other] = [0, 1].map(() => openBucket(location, { isConditional: true }));
      try {
        await work(one!, other!);
      } finally {
        await Promise.all([one, other].map((files) => files!.close()));
      }
    });
  });
} else it.skip(`a bucket as an archive backend: ${noObjectStore}`, () => undefined);
