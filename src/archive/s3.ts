// S3 backend. Conditional writes guard against concurrent archivers, and make it safe to retry a
// request whose outcome is unknown.
import { AwsV4Signer } from 'aws4fetch';
import { hash } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import { Agent, type Dispatcher } from 'undici';
import { backoffMs, isTransientStatus } from '../base/retry.ts';
import { readLimited } from '../base/read-limited.ts';
import { decodeUtf8, encodeHex } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { QedError, reasonOf } from '../base/errors.ts';
import { type Bucket } from './store/s3-credentials.ts';
import {
  checkPath,
  corruptFile,
  FILE_BYTES_MAX,
  type Condition,
  type File,
  type WritableFiles,
} from '../storage/archive-files.ts';

export interface S3Options {
  /** False for stores without conditional writes, which allow only one archiver. */
  readonly isConditional: boolean;
}

interface S3Response {
  readonly status: number;
  readonly tag: string;
  readonly bytes: Uint8Array;
}

const TRIES = 6;
const BACKOFF = { initialMs: 200, maxMs: 10_000 };
const CONNECTIONS = 32;
const TIMEOUT_MS = 30_000;

export function openBucket(location: Bucket, { isConditional }: S3Options): WritableFiles {
  const { bucket, prefix, region, endpoint, credentials } = location;
  const name = `s3://${bucket}${prefix === '' ? '' : `/${prefix}`}`;
  const agent = new Agent({ connections: CONNECTIONS, headersTimeout: TIMEOUT_MS, bodyTimeout: TIMEOUT_MS });
  const base = endpoint === undefined ? awsUrl(bucket, region) : `${endpoint}/${bucket}`;
  const inPrefix = prefix === '' ? '' : `${prefix}/`;

  async function send(
    method: Dispatcher.HttpMethod,
    path: string,
    headers: Readonly<Record<string, string>> = {},
    body?: Uint8Array,
  ): Promise<S3Response> {
    const url = base + path;
    const sum = encodeHex(nativeDigest(body ?? new Uint8Array(0)));
    const keys = await credentials();
    const signed = keys
      ? await new AwsV4Signer({
          ...keys,
          method,
          url,
          headers: { ...headers, 'x-amz-content-sha256': sum },
          service: 's3',
          region,
          allHeaders: true,
        }).sign()
      : { headers: new Headers(headers) };
    const { origin, pathname, search } = new URL(url);
    const response = await agent.request({
      origin,
      path: pathname + search,
      method,
      headers: Object.fromEntries(signed.headers),
      body: body ?? null,
    });
    const bytes = await readLimited(response.body, FILE_BYTES_MAX, () =>
      corruptFile(files, path, `it has more than ${FILE_BYTES_MAX} bytes`),
    );
    const { etag } = response.headers;
    return { status: response.statusCode, tag: typeof etag === 'string' ? etag : '', bytes };
  }

  /** Retries on server and network errors. */
  async function sendRequest(...request: Parameters<typeof send>): Promise<S3Response> {
    for (let tries = 1; ; tries++) {
      const result = await send(...request).catch((error: unknown) => {
        if (error instanceof QedError) throw error;
        return error;
      });
      const hasResponse = isS3Response(result);
      // 409: another conditional write of the same object is in flight.
      const isOver = hasResponse && !isTransientStatus(result.status) && result.status !== 409;
      if (hasResponse && (isOver || result.status === 501)) return result;
      if (tries === TRIES) {
        const reason = hasResponse ? `status ${result.status}${reasonIn(result)}` : reasonOf(result);
        throw new QedError('unreachable', `request to ${name} failed: ${reason}`, {
          cause: hasResponse ? undefined : result,
        });
      }
      await wait(backoffMs(tries - 1, BACKOFF, Math.random));
    }
  }

  function requestError(doing: string, response: S3Response): QedError {
    const hints: Readonly<Record<number, string>> = {
      403: 'Check the AWS credentials, AWS_REGION and the bucket policy. Without credentials, requests are anonymous.',
      404: 'Check that the bucket exists. For a non-AWS store, set AWS_ENDPOINT_URL.',
      501: 'This store has no conditional writes: pass --no-conditional-writes and run only one archiver.',
    };
    return new QedError(
      'store-failed',
      `cannot ${doing} in ${name}: status ${response.status}${reasonIn(response)}`,
      { hint: hints[response.status] },
    );
  }

  const pathOf = (path: string): string => `/${inPrefix}${path}`;

  async function get(path: string): Promise<File | undefined> {
    checkPath(path);
    const response = await sendRequest('GET', pathOf(path));
    if (response.status === 200) return response;
    // Without list permission, a missing object returns 403.
    if (isAbsent(response)) return undefined;
    throw requestError(`read ${path}`, response);
  }

  async function put(path: string, bytes: Uint8Array, condition: Condition): Promise<boolean> {
    checkPath(path);
    if (!isConditional && !(await holds(path, condition))) return false;
    // Buckets with Object Lock reject uploads that have no checksum header.
    const headers = {
      'content-md5': hash('md5', bytes, 'base64'),
      ...(isConditional && headersOf(condition)),
    };
    const response = await sendRequest('PUT', pathOf(path), headers, bytes);
    if (response.status === 200) return true;
    const isRejected = response.status === 412 || (typeof condition === 'object' && isAbsent(response));
    // Callers retry after a conflict, and would do so forever if the store rejected every write.
    if (isRejected && !(await holds(path, condition))) return false;
    throw requestError(`write ${path}`, response);
  }

  async function holds(path: string, condition: Condition): Promise<boolean> {
    const found = await get(path);
    return condition === 'new' ? found === undefined : found?.tag === condition.tag;
  }

  async function* list(under: string): AsyncGenerator<string> {
    for (let token: string | undefined = ''; token !== undefined;) {
      const query = new URLSearchParams({ 'list-type': '2', prefix: inPrefix + under });
      if (token !== '') query.set('continuation-token', token);
      // SigV4 requires spaces to be encoded as %20.
      const response = await sendRequest('GET', `/?${query.toString().replaceAll('+', '%20')}`);
      if (response.status !== 200) throw requestError('list files', response);
      const xml = decodeUtf8(response.bytes) ?? '';
      token = /<NextContinuationToken>([^<]+)<\/NextContinuationToken>/.exec(xml)?.[1];
      if (!xml.includes('</ListBucketResult>') || (token === undefined && xml.includes('<IsTruncated>true<')))
        throw new QedError(
          'store-failed',
          `cannot list files in ${name}: the response is not a complete list`,
          {
            hint: 'Check AWS_ENDPOINT_URL. The store must support ListObjectsV2.',
          },
        );
      for (const [, key = ''] of xml.matchAll(/<Key>([^<]*)<\/Key>/g)) {
        const path = key.slice(inPrefix.length);
        // Omits dotfiles, and the markers that consoles create for folders.
        if (key.startsWith(inPrefix) && !/\/(?:\.|$)/.test(path)) yield path;
      }
    }
  }

  const files: WritableFiles = {
    name,
    get,
    put,
    list,
    async remove(path) {
      checkPath(path);
      const response = await sendRequest('DELETE', pathOf(path));
      if (response.status >= 300 && !isAbsent(response)) throw requestError(`remove ${path}`, response);
    },
    // Uploads are atomic and leave no temporary files.
    removeTemporary: () => Promise.resolve(0),
    close: () => agent.close(),
  };
  return files;
}

/** Bucket names with dots do not match AWS's wildcard certificates, so they use path-style URLs. */
function awsUrl(bucket: string, region: string): string {
  const host = `s3.${region}.amazonaws.com`;
  return bucket.includes('.') ? `https://${host}/${bucket}` : `https://${bucket}.${host}`;
}

function headersOf(condition: Condition): Record<string, string> {
  return condition === 'new' ? { 'if-none-match': '*' } : { 'if-match': condition.tag };
}

function reasonIn({ bytes }: S3Response): string {
  const [, code] = /<Code>([^<]{1,80})<\/Code>/.exec(decodeUtf8(bytes.subarray(0, 4_096)) ?? '') ?? [];
  return code === undefined ? '' : ` (${code})`;
}

/** A missing bucket and a misrouted request also return 404. */
function isAbsent(response: S3Response): boolean {
  return response.status === 404 && reasonIn(response) === ' (NoSuchKey)';
}

function isS3Response(result: unknown): result is S3Response {
  return typeof result === 'object' && result !== null && 'status' in result && 'bytes' in result;
}
