// Compresses the responses to customers on the public address.
//
// The proxy cannot: it compresses as it sends, so each unread response would keep a compressor, of
// about 2 MB. A response is complete here, so a compressor lives only while it works.
import { type FastifyInstance } from 'fastify';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { createSemaphore } from '../../../core/base/concurrency-limit.ts';
import { hasValidKey } from '../auth.ts';
import { isFromPublicAddress } from './public-address.ts';

/** A smaller response fits one packet anyway. */
const BYTES_MIN = 1024;
/** Compression shares the four threads of the pool with disk writes. */
const COMPRESSORS_MAX = 2;
const LEVEL = 4;

const compress = promisify(gzip);

export function acceptsGzip(accepted: string | string[] | undefined): boolean {
  const codings = String(accepted ?? '')
    .split(',')
    .map((coding) => coding.split(';', 2).map((part) => part.trim()));
  return codings.some(([name, quality]) => name === 'gzip' && !/^q=0(\.0*)?$/.test(quality ?? ''));
}

/** Call after the hook that reserves memory, which then bounds the responses that wait here. */
export function compressPublicResponses(app: FastifyInstance): void {
  const compressors = createSemaphore(() => COMPRESSORS_MAX);
  app.addHook('onSend', (request, reply, payload, done) => {
    const isLarge = (typeof payload === 'string' || Buffer.isBuffer(payload)) && payload.length >= BYTES_MIN;
    // A stranger gets only hashes, and pages that are already compressed.
    const isForCustomer = isLarge && isFromPublicAddress(request.raw) && hasValidKey(request.credential);
    const isPlain =
      reply.statusCode === 200 && request.method !== 'HEAD' && !reply.hasHeader('content-encoding');
    if (!isForCustomer || !isPlain || !acceptsGzip(request.headers['accept-encoding'])) {
      done();
      return;
    }
    const vary = [reply.getHeader('vary') ?? [], 'accept-encoding'].flat().join(', ');
    reply.headers({ 'content-encoding': 'gzip', vary });
    // After a disconnect, the payload is no longer reserved, and nobody reads the result.
    const task = async () => (reply.raw.destroyed ? '' : compress(payload, { level: LEVEL }));
    // Owners take turns: each has one response at a time in the queue of the compressors. The size
    // of the request is left out, because it would give an owner a second place there.
    app.turns
      .exclusive({ credential: request.credential, body: undefined }, () => compressors.run(task), 'compress')
      .then((compressed) => done(null, compressed), done);
  });
}
