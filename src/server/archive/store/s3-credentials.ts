// Resolves the location of an S3 bucket and its credentials in the same way as the AWS SDKs.
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { getProfileName, parseKnownFiles } from '@smithy/core/config';
import { readFile } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { QedError, reasonOf, usage } from '../../../core/base/errors.ts';
import { isLoopbackUrl, trimTrailingSlashes } from '../../../core/base/address.ts';
import { parseDuration } from '../../../core/base/duration.ts';
import { createOutbound } from '../../http-toolkit/outbound.ts';
import { type LockClass } from './object-store.ts';
import { parseS3Url, type Credentials } from './s3-request.ts';

export interface Bucket {
  readonly bucket: string;
  /** Without leading or trailing slash; may be empty. */
  readonly prefix: string;
  /** How long Object Lock retains a sealed object after its upload. */
  readonly lockMs: Readonly<Partial<Record<LockClass, number>>>;
  /** The ID, ARN or alias of the KMS key for uploads. Default: as the bucket is configured. */
  readonly kmsKey?: string | undefined;
  readonly region: string;
  /** Undefined for AWS itself. */
  readonly endpoint: string | undefined;
  /** The CA certificates of the store, in PEM. Default: Node's trust store. */
  readonly ca?: string | undefined;
  /** Called for each request, because role credentials expire. Undefined means anonymous access. */
  readonly credentials: () => Promise<Credentials | undefined>;
}

/** What the process needs to assume a role. */
export interface AwsIdentity extends Pick<Bucket, 'region' | 'credentials'> {
  readonly stsUrl: string;
}

const KMS_KEY = /^[\w:/.-]{1,2048}$/;

/** If one of these is set, a failed lookup is an error and never falls back to anonymous access. */
const CREDENTIAL_SOURCES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_PROFILE',
  'AWS_WEB_IDENTITY_TOKEN_FILE',
  'AWS_CONTAINER_CREDENTIALS_FULL_URI',
  'AWS_CONTAINER_CREDENTIALS_RELATIVE_URI',
];

/** Outside EC2 a lookup waits for the instance metadata timeout, so "none" is cached. */
const ANONYMOUS_CACHE_MS = 60_000;

const CREDENTIALS_TIMEOUT_MS = 30_000;

/**
 * Resolves `s3://bucket/prefix` using the process environment and the files in ~/.aws. Errors in
 * the URL begin with `flag`.
 */
export async function resolveBucket(url: string, flag?: string): Promise<Bucket> {
  const invalid = `${flag === undefined ? '' : `${flag}: `}invalid S3 URL`;
  const location = parseS3Url(url);
  if (!location)
    throw usage(`${invalid} ${JSON.stringify(url.slice(0, 200))}`, {
      hint: 'Use s3://bucket/prefix, with letters, digits, dots, dashes and underscores.',
    });
  const { bucket, prefix, query } = location;
  const parameters = parseParameters(query, invalid);
  const { region, endpoint } = await readSettings('S3');
  const credentials = credentialProvider(url, region);
  return { bucket, prefix, ...parameters, region, endpoint, ca: await readCaBundle(), credentials };
}

/** Unlike NODE_EXTRA_CA_CERTS, this variable still applies if a command sets it after its start. */
async function readCaBundle(): Promise<string | undefined> {
  const path = process.env['AWS_CA_BUNDLE'];
  if (!path) return undefined;
  const hint =
    "Put the certificate of the store's CA there, in PEM format, and let every user read the file. Without a private CA, unset AWS_CA_BUNDLE. Under Compose, see docs/guides/one-machine.md#a-private-ca-for-the-bucket.";
  const text = await readFile(path, 'utf8').catch((cause: unknown) => {
    throw usage(`AWS_CA_BUNDLE: cannot read ${path}: ${reasonOf(cause)}`, { hint });
  });
  // Node.js would ignore other content, and then trust no server.
  if (text.includes('CERTIFICATE-----')) return text;
  throw usage(`AWS_CA_BUNDLE: ${path} contains no certificate`, { hint });
}

/** Resolves the identity of the process. Errors say that it was needed for `purpose`. */
export async function resolveIdentity(purpose: string): Promise<AwsIdentity> {
  const { region, endpoint = `https://sts.${region}.amazonaws.com` } = await readSettings('STS');
  return { region, stsUrl: `${endpoint}/`, credentials: credentialProvider(purpose, region) };
}

async function readSettings(service: 'S3' | 'STS'): Promise<Pick<Bucket, 'region' | 'endpoint'>> {
  const { env } = process;
  const profile = (await parseKnownFiles({}))[getProfileName({})] ?? {};
  const endpoint = env[`AWS_ENDPOINT_URL_${service}`] ?? env['AWS_ENDPOINT_URL'] ?? profile['endpoint_url'];
  if (endpoint !== undefined) checkEndpoint(service, endpoint);
  const region = env['AWS_REGION'] ?? env['AWS_DEFAULT_REGION'] ?? profile['region'] ?? 'us-east-1';
  return { region, endpoint: endpoint && trimTrailingSlashes(endpoint) };
}

function parseParameters(query: string, invalid: string): Pick<Bucket, 'lockMs' | 'kmsKey'> {
  const lockMs: Partial<Record<LockClass, number>> = {};
  let kmsKey: string | undefined;
  for (const [name, value] of new URLSearchParams(query)) {
    const period = parseDuration(value);
    if (name === 'lock' && period) lockMs.entries = period;
    else if (name === 'lock-payloads' && period) lockMs.payloads = period;
    else if (name === 'kms-key' && KMS_KEY.test(value)) kmsKey = value;
    else
      throw usage(`${invalid} parameter ${JSON.stringify(`${name}=${value}`)}`, {
        hint: 'The parameters are Object Lock periods and a KMS key, such as ?lock=365d&lock-payloads=30d&kms-key=alias/qed.',
      });
  }
  return { lockMs, kmsKey };
}

/** Objects hold payloads, and S3 does not sign the responses that acknowledge writes. */
function checkEndpoint(service: string, endpoint: string): void {
  const name = `the ${service} endpoint ${JSON.stringify(endpoint)}`;
  if (!/^https?:\/\/[^/]/.test(endpoint) || !URL.canParse(endpoint))
    throw usage(`${name} is not an HTTP URL`);
  if (endpoint.startsWith('http:') && !isLoopbackUrl(endpoint) && process.env['AWS_ALLOW_HTTP'] !== 'true')
    throw usage(`${name} does not use TLS`, {
      hint: 'Use https://. On a trusted network, set AWS_ALLOW_HTTP=true.',
      settings: ['bucket-address'],
    });
}

function credentialProvider(purpose: string, region: string): Bucket['credentials'] {
  const provide = defaultProvider({ clientConfig: { region, requestHandler: awsRequestHandler() } });
  let isRequired = CREDENTIAL_SOURCES.some((name) => process.env[name]);
  let anonymousUntil = 0;
  return async () => {
    if (performance.now() < anonymousUntil) return undefined;
    try {
      const credentials = await provide();
      isRequired = true;
      return credentials;
    } catch (cause) {
      if (isRequired)
        throw new QedError('unreachable', `cannot load AWS credentials for ${purpose}: ${reasonOf(cause)}`, {
          cause,
          hint: 'Set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or check the profile or role with aws sts get-caller-identity.',
          settings: ['bucket-credentials'],
        });
      anonymousUntil = performance.now() + ANONYMOUS_CACHE_MS;
      return undefined;
    }
  };
}

interface AwsRequest {
  readonly method: string;
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
}

/**
 * Sends the provider's requests to STS and IAM Identity Center, for which the AWS SDK would ignore
 * the proxy. It does not use this handler for the instance and container metadata services.
 */
function awsRequestHandler() {
  const { transport } = createOutbound({ connections: 2 });
  return {
    async handle({ method, protocol, hostname, port, path, query, headers, body }: AwsRequest) {
      const url = new URL(`${protocol}//${hostname}${port ? `:${port}` : ''}${path}`);
      url.search = new URLSearchParams(query).toString();
      const content = typeof body === 'string' ? Buffer.from(body) : body;
      const signal = AbortSignal.timeout(CREDENTIALS_TIMEOUT_MS);
      const { status, headers: fields, bytes } = await transport(method, url.href, headers, content, signal);
      return { response: { statusCode: status, headers: fields, body: Readable.from([bytes]) } };
    },
  };
}
