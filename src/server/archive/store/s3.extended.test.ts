import { noObjectStore, startObjectStore } from '../../../../testutils/e2e/harness/object-store.ts';
import { describeUnless } from '../../../../testutils/fixtures/prerequisites.ts';
import { type Bucket } from './s3-credentials.ts';
import { describeS3Server } from './s3.suite.ts';

describeUnless(noObjectStore)('SeaweedFS', () => {
  const open = describeS3Server(startObjectStore);

  const signedBy = (accessKeyId: string) => ({
    credentials: () => Promise.resolve({ accessKeyId, secretAccessKey: 'wrong' }),
  });

  it.each<[string, Partial<Bucket>]>([
    ['AWS_ACCESS_KEY_ID', signedBy('unknown')],
    ['AWS_SECRET_ACCESS_KEY', signedBy('test')],
    ['requests are anonymous', { credentials: () => Promise.resolve(undefined) }],
    ['the bucket exists', { bucket: 'missing' }],
  ])('explains a refusal with "%s"', async (hint, settings) => {
    const refusal = open(settings).checkWritable();
    await expect(refusal).rejects.toHaveProperty('code', 'store-failed');
    await expect(refusal).rejects.toHaveProperty('hint', expect.stringContaining(hint));
  });
});
