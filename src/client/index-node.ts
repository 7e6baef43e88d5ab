// The client library on Node.js: the exports of index.ts, with OpenSSL and node:http as defaults.
import { rejectUnknownOptions } from '../base/options.ts';
import { rememberValid } from '../crypto/ed25519.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { opensslHash } from '../crypto/hash-openssl.ts';
import {
  CLIENT_OPTIONS,
  createClient as createPortableClient,
  type Client,
  type ClientOptions,
} from './client.ts';
import { httpTransport } from './http-transport-node.ts';
import { openSeries as openPortableSeries, SERIES_OPTIONS } from './series.ts';

export * from './index.ts';

const PRIMITIVES = { hash: opensslHash, verify: rememberValid(nativeVerify) };

/** The options must be validated first, because the copy omits inherited ones. */
function withDefaults<Options extends Pick<ClientOptions, 'primitives' | 'transport' | 'defer'>>(
  options: Options,
): Options {
  const { primitives = PRIMITIVES, transport = httpTransport, defer = setImmediate } = options;
  return { ...options, primitives, transport, defer };
}

export function createClient(options: ClientOptions): Client {
  return createPortableClient(withDefaults(rejectUnknownOptions('createClient', options, CLIENT_OPTIONS)));
}

export const openSeries: typeof openPortableSeries = (options) =>
  openPortableSeries(withDefaults(rejectUnknownOptions('openSeries', options, SERIES_OPTIONS)));
