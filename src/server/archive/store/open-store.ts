// Opens a directory or s3://bucket/prefix. The AWS libraries are loaded only for a bucket.
import { openDirectory } from './directory.ts';
import { type ObjectStore } from './object-store.ts';

export async function openStore(location: string, flag?: string): Promise<ObjectStore> {
  if (!location.startsWith('s3://')) return openDirectory(location);
  const { resolveBucket } = await import('./s3-credentials.ts');
  const { openBucket } = await import('./s3.ts');
  return openBucket(await resolveBucket(location, flag));
}
