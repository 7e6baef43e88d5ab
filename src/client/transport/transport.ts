// The SDK's response limits, and its portable transport. transport-node.ts has a faster one.
import { concatAll } from '../../core/crypto/encoding.ts';
import { RESPONSE_BYTES_MAX, responseTooLarge, type Transport } from '../../core/base/http/transport.ts';

export type { Transport, TransportResponse } from '../../core/base/http/transport.ts';

/**
 * Maximum size of a bulk receipt. It covers the receipt of 10,000 events with the most labels that
 * rules can derive.
 */
const BULK_RECEIPT_BYTES_MAX = 128 * 1024 * 1024;
/**
 * Maximum size of a chunk of payloads. A chunk may end with a 1 MiB payload that each of 15 label
 * rules repeats in its label names.
 */
const PAYLOAD_CHUNK_BYTES_MAX = 20 * 1024 * 1024;

export function responseBytesMax(url: string): number {
  if (url.includes('/events/bulk')) return BULK_RECEIPT_BYTES_MAX;
  return url.includes('/private/payloads/') ? PAYLOAD_CHUNK_BYTES_MAX : RESPONSE_BYTES_MAX;
}

/** Creates a transport that sends a client's requests with `fetch`. */
export function fetchTransport(fetchWith: typeof fetch = fetch): Transport {
  return async (method, url, headers, body, signal) => {
    const content = body === undefined ? {} : { body: new Uint8Array(body) };
    const response = await fetchWith(url, { method, headers, ...content, signal, redirect: 'manual' });
    return {
      status: response.status,
      headers: Object.fromEntries(response.headers.entries()),
      bytes: await readAll(response.body, url),
    };
  };
}

async function readAll(body: ReadableStream<Uint8Array> | null, url: string): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  if (body === null) return new Uint8Array(0);
  const reader = body.getReader();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return concatAll(parts);
    length += value.length;
    if (length > responseBytesMax(url)) {
      await reader.cancel();
      throw responseTooLarge(url, responseBytesMax(url));
    }
    parts.push(value);
  }
}
