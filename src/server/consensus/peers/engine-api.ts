// The peer calls that an engine answers itself, even while its node is starting. They are the
// first rows of the table in src/server/runtime/peer-api.ts, which this layer cannot import.
import { U64_BYTES } from '../../../core/crypto/encoding.ts';
import { formatMemberState, parseMemberState } from './members.ts';
import { declareCall, U64 } from './peer-call.ts';

/**
 * The name of the only call that a guest may make, because no node votes before its handshakes. The
 * node answers it. The first parameter is the caller's id, and the response holds nothing private.
 */
export const HANDSHAKE_CALL = 'handshake';

export const ENGINE_API = {
  membership: declareCall({
    name: 'membership',
    parameters: {},
    response: { encode: formatMemberState, decode: parseMemberState },
    limits: { bytesMax: 256 * 1024, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'Embedded engine: the members that the node knows, as JSON',
  }),
  position: declareCall({
    name: 'position',
    parameters: {},
    response: U64,
    limits: { bytesMax: U64_BYTES, timeoutMs: 500, isFrequent: true },
    since: 10,
    summary: 'etcd: the applied index, as u64',
  }),
  durable: declareCall({
    name: 'durable',
    parameters: {},
    response: U64,
    limits: { bytesMax: U64_BYTES, timeoutMs: 5_000 },
    since: 10,
    summary: 'etcd: flushes the state, and returns the durable index, as u64',
  }),
  revision: declareCall({
    name: 'revision',
    parameters: {},
    response: U64,
    limits: { bytesMax: U64_BYTES, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'etcd: the highest revision at which the node has seen a record, as u64',
  }),
} as const;
