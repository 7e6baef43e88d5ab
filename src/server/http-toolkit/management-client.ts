// Management API client for joining nodes. Rethrows the node's errors.
import { z } from 'zod';
import { directTransport, httpRequest, type HttpOptions } from '../../core/base/http/http-client.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import { isErrorCode, QedError } from '../../core/base/errors.ts';

interface ManagementRequestOptions extends Pick<HttpOptions, 'apiKey' | 'signal'> {
  /** Trusted CA certificates in PEM. Default: Node's trust store. */
  readonly ca?: string | undefined;
}

export interface ManagementResponse {
  readonly json: unknown;
  /** The address of this machine on the connection to the server. */
  readonly localHost: string;
}

const errorResponse = z.object({ code: z.string(), message: z.string(), hint: z.string().optional() });

/** Sends a GET, or a POST if there is a body. Throws `unreachable` without a valid response. */
export async function requestManagement(
  url: string,
  body: unknown,
  options: ManagementRequestOptions = {},
): Promise<ManagementResponse> {
  const { origin } = new URL(url);
  const {
    status,
    bytes,
    localAddress = '127.0.0.1',
  } = await httpRequest(url, {
    ...options,
    body: body === undefined ? undefined : JSON.stringify(body),
    transport: directTransport({ tls: { ca: options.ca, rejectUnauthorized: true } }),
    hint: 'Check that the node is running and that this is its management address (--mgmt-addr, port 8700 by default). With TLS, use https://.',
  });
  const json = decodeJson(bytes);
  const localHost = localAddress.replace(/^::ffff:/, '');
  if (status < 300 && json !== undefined) return { json, localHost };
  const parsed = errorResponse.safeParse(json);
  if (!parsed.success || !isErrorCode(parsed.data.code))
    throw new QedError('unreachable', `unexpected response from ${origin}: status ${status}`);
  const { code, message, hint } = parsed.data;
  throw new QedError(code, `${origin}: ${message}`, { hint });
}
