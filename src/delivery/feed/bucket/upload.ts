// Turns a batch into one PutObject request, and explains the store's refusals.
//
// An object's name ends in a hash of its body, so a repeated upload can replace an object only with
// the same bytes. The feed therefore needs no listing, no conditional write and no further state.
import { hash } from 'node:crypto';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { signedHeaders, type Credentials } from '../../../server/archive/store/s3-request.ts';
import { liveKey } from '../../../core/verify/saved-key.ts';
import { type TrustRoot } from '../../../core/verify/trust.ts';
import { type FeedBucket } from './settings.ts';

const compress = promisify(gzip);

export interface BucketObject {
  readonly generation: number;
  readonly first: number;
  readonly last: number;
  readonly lines: Uint8Array;
}

export interface HttpRequest {
  readonly method: 'POST' | 'PUT';
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** Counts the signing keys before the checkpoint's. A recovery reuses versions under a new key. */
export function generationOf(trust: TrustRoot, checkpoint: string | undefined): number {
  return trust.past.length + (liveKey(trust, { checkpoint }) === trust.log ? 0 : 1);
}

const padded = (value: number, digits: number): string => String(value).padStart(digits, '0');

export async function uploadRequest(
  { url: base, region }: FeedBucket,
  credentials: Credentials,
  { generation, first, last, lines }: BucketObject,
): Promise<HttpRequest> {
  const body = await compress(lines);
  const name = [
    padded(generation, 4),
    padded(first, 16),
    padded(last, 16),
    hash('sha256', body).slice(0, 32),
  ];
  const request = { method: 'PUT', url: `${base}${name.join('-')}.ndjson.gz`, body } as const;
  // With Content-Encoding, some readers would decompress twice. Object Lock requires the checksum.
  const headers = { 'content-type': 'application/gzip', 'content-md5': hash('md5', body, 'base64') };
  return {
    ...request,
    headers: await signedHeaders({ ...request, headers, service: 's3', region }, credentials),
  };
}

const WRONG_REGION = 'Check the region of the bucket';
const REMEDIES = new Map([
  ['AccessDenied', 'Allow s3:PutObject under the prefix, and kms:GenerateDataKey for any KMS key'],
  ['InvalidAccessKeyId', 'Check the access key ID'],
  ['SignatureDoesNotMatch', 'Check the secret access key'],
  ['NoSuchBucket', 'Check the name of the bucket'],
  ['PermanentRedirect', WRONG_REGION],
  ['AuthorizationHeaderMalformed', WRONG_REGION],
  ['IllegalLocationConstraintException', WRONG_REGION],
]);

/** Returns only the code of an error, because its other text can repeat the key and the token. */
export function errorCodeIn(body: Uint8Array): string | undefined {
  return /<Code>([A-Za-z.]{1,60})<\/Code>/.exec(new TextDecoder().decode(body))?.[1];
}

/** Returns the words that follow the HTTP status in a message. */
export function explainCode(code: string | undefined): string {
  if (code === undefined) return '';
  return REMEDIES.has(code) ? ` (${code}). ${REMEDIES.get(code)}` : ` (${code})`;
}
