// Validates events as a node does. An event that the log would permanently reject must be rejected
// before the gateway acknowledges it.
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { randomSeed } from '../../server/state/request.ts';
import { checkRequest } from '../../server/runtime/write/validate-request.ts';
import { type Events } from '../../server/ingest/http/append-bodies.ts';
import { type SpoolRequest } from './spool.ts';

/** `request` comes from the body parser that nodes use. */
export function toSpoolRequest(key: Uint8Array | undefined, request: Events): SpoolRequest {
  checkRequest({ ...request, key, seed: randomSeed(), writer: '' });
  const { eventDigests, events, labels, tenants } = request;
  return {
    key,
    events: Array.from({ length: eventDigests.length / DIGEST_BYTES }, (_, i) => ({
      eventDigest: eventDigests.slice(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES),
      labels: labels?.[i] ?? [],
      tenant: tenants?.[i],
      event: events?.[i] ?? undefined,
    })),
  };
}
