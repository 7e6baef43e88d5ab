// Validates where a feed's bucket is, and whose credentials write to it. A list's entry is a
// customer's input: it takes nothing from the environment, and never has the access `process`.
import { z } from 'zod';
import { bucketUrl, parseS3Url, type Credentials } from '../../../server/archive/store/s3-request.ts';
import { trimTrailingSlashes } from '../../../core/base/address.ts';
import { usage } from '../../../core/base/errors.ts';
import { checkProxyFor } from '../../../server/http-toolkit/proxy-settings.ts';

/** An object's key has at most 1,024 bytes, including the name that the feed adds. */
const URL_CHARS_MAX = 900;
/** A region of AWS becomes part of a host name, where other text could select another service. */
const AWS_REGION = /^[a-z]{2,4}(?:-[a-z]{1,12}){1,2}-\d{1,2}$/;

export interface Role {
  readonly kind: 'role';
  readonly arn: string;
  readonly externalId: string;
}

export type Access =
  | Role
  | { readonly kind: 'keys'; readonly credentials: Credentials }
  | { readonly kind: 'process' };

export interface FeedBucket {
  /** The HTTP URL to which an object's name is appended. */
  readonly url: string;
  readonly region: string;
  readonly access: Access;
}

const matching = (pattern: RegExp) => z.string().trim().regex(pattern).nullish();

/** The members that an entry may have only with an `s3://` URL. */
export const bucketSchema = z.object({
  region: matching(/^[\w-]{1,40}$/),
  endpoint: matching(/^https?:\/\/[\w[][\w.:/[\]-]{0,500}$/).refine((url) => !url || URL.canParse(url)),
  roleArn: matching(/^arn:aws[a-z-]{0,20}:iam::\d{12}:role\/[\w+=,.@/-]{1,576}$/),
  externalId: matching(/^[\w+=,.@:/-]{16,1224}$/),
  accessKeyId: matching(/^[\w+=.@:$-]{1,256}$/),
  secretAccessKey: matching(/^[!-~]{1,256}$/),
});

type Members = z.infer<typeof bucketSchema>;

export const BUCKET_EXPECTED: Readonly<Record<keyof Members, string>> = {
  region: 'the region of the bucket, such as eu-west-1',
  endpoint: 'an HTTP or HTTPS URL without a user or a query',
  roleArn: 'of the form arn:aws:iam::123456789012:role/NAME',
  externalId: 'at least 16 letters, digits or "-", such as a UUID',
  accessKeyId: 'the ID of an access key',
  secretAccessKey: 'the secret of an access key',
};

export const isBucketUrl = (url: string): boolean => url.startsWith('s3://');

/** Reads the bucket of a list's entry. */
export function readCustomerBucket(url: string, members: Members): FeedBucket {
  const endpoint = members.endpoint ? trimTrailingSlashes(members.endpoint) : undefined;
  // Stores that have no regions expect this one in a signature.
  const region = members.region ?? (endpoint === undefined ? '' : 'us-east-1');
  return { url: baseOf(url, region, endpoint), region, access: readAccess(members) };
}

/** Resolves the bucket of a single feed with the AWS settings of the process, like an archive. */
export async function resolveOwnBucket(url: string): Promise<FeedBucket> {
  const { resolveBucket } = await import('../../../server/archive/store/s3-credentials.ts');
  const { region, endpoint } = await resolveBucket(url);
  return { url: baseOf(url, region, endpoint), region, access: { kind: 'process' } };
}

function baseOf(url: string, region: string, endpoint: string | undefined): string {
  const location = url.length > URL_CHARS_MAX ? undefined : parseS3Url(url);
  if (location?.query !== '')
    throw usage(
      `a bucket must be s3://bucket/prefix, with up to ${URL_CHARS_MAX} letters, digits, ".", "_", "-" or "/"`,
    );
  if (endpoint === undefined && !AWS_REGION.test(region))
    throw usage('a bucket at AWS requires its region, such as eu-west-1');
  const { bucket, prefix } = location;
  const base = `${bucketUrl(bucket, region, endpoint)}/${prefix === '' ? '' : `${prefix}/`}`;
  // AWS reserves names that begin with "xn--", which only some versions of Node refuse as a host.
  const isReserved = endpoint === undefined && bucket.startsWith('xn--');
  if (isReserved || !URL.canParse(base)) throw usage('the name of the bucket is invalid');
  checkProxyFor([base]);
  return base;
}

function readAccess({ roleArn, externalId, accessKeyId, secretAccessKey }: Members): Access {
  if (roleArn && externalId && !accessKeyId && !secretAccessKey)
    return { kind: 'role', arn: roleArn, externalId };
  if (accessKeyId && secretAccessKey && !roleArn)
    return { kind: 'keys', credentials: { accessKeyId, secretAccessKey } };
  throw usage('a bucket requires either "roleArn" and "externalId", or "accessKeyId" and "secretAccessKey"');
}
