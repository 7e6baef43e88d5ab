// Opens a log location: a directory, s3://bucket/prefix, or the URL of a node or mirror.
import { isLoopbackUrl } from '../../src/base/address.ts';
import type { ArchiverOptions } from '../../src/archive/archiver.ts';
import type { CopyScope } from '../../src/archive/private-source.ts';
import type { Files, WritableFiles } from '../../src/storage/archive-files.ts';
import type { ObjectStore } from '../../src/archive/store/object-store.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { readCa, readUrls, splitList, usage } from '../cli/flags.ts';
import type { LogSource } from './archive-source.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export const locationOptions = {
  'api-key': {
    alias: 'k',
    type: 'string',
    describe: 'API key, if the node requires one; prefer QED_API_KEY',
  },
  'tls-ca': { type: 'string', describe: 'CA certificates for HTTPS servers, PEM' },
} as const;

export const payloadOptions = {
  events: {
    type: 'boolean',
    default: true,
    describe: 'Include payloads; --no-events covers only entries, headers and system events',
  },
} as const;

export const scopeOptions = {
  ...payloadOptions,
  'public-only': {
    type: 'boolean',
    default: false,
    describe: 'Omit headers and payloads. Needs no read key, but cannot be restored',
  },
} as const;

export interface ScopeFlags {
  readonly events?: boolean;
  readonly 'public-only'?: boolean;
}

export function readScope(flags: ScopeFlags): CopyScope {
  if (flags['public-only']) return 'public';
  return flags.events === false ? 'headers' : 'payloads';
}

export const writingOptions = {
  'conditional-writes': {
    type: 'boolean',
    default: true,
    describe:
      'Protect an object store from concurrent archivers; --no-conditional-writes requires a single writer',
  },
} as const;

export interface LocationFlags {
  readonly 'api-key'?: string | undefined;
  readonly 'tls-ca'?: string | undefined;
  readonly 'conditional-writes'?: boolean | undefined;
}

export const isUrl = (target: string): boolean => /^https?:\/\//i.test(target);

/** Opens a location read-only. Comma-separated URLs are nodes of the same log. */
export async function openFiles(
  target: string,
  flag: string,
  flags: LocationFlags,
  network?: ProcessContext['network'],
): Promise<Files> {
  if (!isUrl(target)) {
    const { archiveFiles } = await import('../../src/archive/open-archive.ts');
    return archiveFiles(await openStoreAt(target, flag));
  }
  const { openHttpFiles } = await import('../../src/archive/http-files.ts');
  const { nodeTransport } = await import('../../src/client/transport/transport-node.ts');
  const { transport, close } = nodeTransport({ ca: readCa(flags['tls-ca']) });
  return openHttpFiles({
    urls: readUrls(splitList(target), flag),
    apiKey: flags['api-key'],
    fetch: network?.transport ?? transport,
    sleep: network?.sleep,
    close,
  });
}

/** As in `qed client`, the key of a node on this machine is trusted for one command. */
export async function localVkey(
  target: string,
  flags: LocationFlags,
  context: ProcessContext,
): Promise<Verifier> {
  const endpoints = isUrl(target) ? readUrls(splitList(target), '--from') : [];
  if (endpoints.length === 0 || !endpoints.every(isLoopbackUrl))
    throw usage('--trust must be given, unless --from is a node on this machine');
  const { nodeTransport } = await import('../../src/client/transport/transport-node.ts');
  const { loopbackTrust } = await import('../client/connect.ts');
  const { transport, close } = nodeTransport({ ca: readCa(flags['tls-ca']) });
  try {
    const options = { endpoints, transport, discover: false, ...context.network };
    return (await loopbackTrust(options, context)).log;
  } finally {
    await close();
  }
}

export interface Source extends Pick<ArchiverOptions, 'source' | 'checkpointAt'> {
  readonly close: () => Promise<void>;
}

/** Opens a node, mirror or archive for an archiver. */
export async function openSource(
  target: string,
  flag: string,
  log: Verifier,
  flags: LocationFlags,
  network?: ProcessContext['network'],
): Promise<Source> {
  const source = await openFiles(target, flag, flags, network);
  let node: LogSource | undefined;
  if (isUrl(target)) {
    const { openLogSource } = await import('./archive-source.ts');
    const urls = readUrls(splitList(target), flag);
    node = await openLogSource(source, {
      urls,
      apiKey: flags['api-key'],
      ca: readCa(flags['tls-ca']),
      log,
      network,
    });
  }
  return {
    source,
    checkpointAt: node?.checkpointAt,
    async close() {
      await Promise.all([source.close(), node?.close()]);
    },
  };
}

/** Opens a directory or a bucket. */
export async function openStoreAt(target: string, flag: string): Promise<ObjectStore> {
  // Otherwise a copy that is meant to be remote would be written to the working directory.
  if (!target.startsWith('s3://') && /^\s*[a-z][a-z0-9+.-]+:\//i.test(target))
    throw usage(`${flag}: unsupported location ${JSON.stringify(target)}`, {
      hint: 'Specify s3://bucket/prefix (with AWS_ENDPOINT_URL for non-AWS stores), or begin a directory with ./ or /.',
    });
  const { openStore } = await import('../../src/archive/store/open-store.ts');
  return openStore(target);
}

export async function openWritable(
  target: string,
  flag: string,
  flags: LocationFlags,
): Promise<WritableFiles> {
  if (isUrl(target)) {
    throw usage(`${flag}: files cannot be written over HTTP`, {
      hint: 'Specify a directory or s3://bucket/prefix (with AWS_ENDPOINT_URL for non-AWS stores).',
    });
  }
  if (!target.startsWith('s3://')) {
    // Otherwise a copy that is meant to be remote would be written to the working directory.
    if (/^\s*[a-z][a-z0-9+.-]+:\//i.test(target))
      throw usage(`${flag}: unsupported location ${JSON.stringify(target)}`, {
        hint: 'Specify s3://bucket/prefix (with AWS_ENDPOINT_URL for non-AWS stores), or begin a directory with ./ or /.',
      });
    const { openDirectory } = await import('../../src/archive/directory.ts');
    return openDirectory(target);
  }
  const { resolveBucket } = await import('../../src/archive/store/s3-credentials.ts');
  const { openBucket } = await import('../../src/archive/s3.ts');
  const location = await resolveBucket(target);
  return openBucket(location, { isConditional: flags['conditional-writes'] ?? true });
}
