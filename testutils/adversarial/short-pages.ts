// An honest node may shorten any page, so that small results span several.
import { isObject } from '../../src/core/base/json.ts';
import { decodeJson, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { type Request } from './proxy.ts';

/** Lowers the limit of a request for a list or for a chain. */
export function withShortPages(request: Request, listMax: number, chainMax: number): Request {
  const url = request.url.replace(/(?<=\/events\?.*limit=)\d+/, (limit) =>
    String(Math.min(Number(limit), listMax)),
  );
  const query = url.includes('/proofs/label') && request.body && decodeJson(request.body);
  if (!isObject(query)) return { ...request, url };
  const limit = Math.min(Number(query['limit'] ?? chainMax), chainMax);
  return { ...request, body: encodeUtf8(JSON.stringify({ ...query, limit })) };
}
