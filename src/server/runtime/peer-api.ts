// Every call that members make to each other. docs/reference/peer-protocol.md is generated from it.
//
// During a rolling upgrade, nodes of two releases use this table together. So a released row never
// changes its path or encoding: add a row with a higher `since`, and raise PEER_VERSION.
import { ByteWriter } from '../../core/base/bytes.ts';
import { EXPIRY_PAUSE_VERSION } from '../../core/base/versions.ts';
import { ENGINE_API, HANDSHAKE_CALL } from '../consensus/peers/engine-api.ts';
import { declareCall, NUMBER, U64, type Codec, type Parameter } from '../consensus/peers/peer-call.ts';
import {
  concat,
  concatAll,
  decodeHex,
  decodeJson,
  decodeUtf8,
  encodeHex,
  encodeU64,
  encodeUtf8,
  readU64,
  U64_BYTES,
} from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { RECORD_WINDOW } from '../state/applied-records.ts';
import { snapshotReader } from '../state/snapshot/format.ts';
import {
  readDescriptor,
  writeDescriptor,
  type Descriptor,
  type VersionRange,
} from '../storage/sealed/object.ts';
import { VALUE_BYTES_MAX } from '../storage/store.ts';
import { ENTRY_BYTES } from '../../core/trees/history/entry.ts';
import {
  decodeHead,
  decodeHeaderPage,
  decodePayloadPage,
  decodeProof,
  decodeRows,
  encodeHead,
  encodeHeaderPage,
  encodePayloadPage,
  encodeRows,
  ENTRIES_MAX,
  headBytesMax,
  PAGE_BYTES_MAX,
  PROOF_BYTES_MAX,
  ROWS_BYTES_MAX,
} from './catch-up/catch-up-protocol.ts';
import { type Gaps } from '../storage/sealed/gaps.ts';

/** Enough for a peer in another region to accept a new connection and apply the record. */
export const COSIGN_TIMEOUT_MS = 2_000;
export const SNAPSHOT_PART_BYTES = 4 * 1024 * 1024;
const DEFAULT_BYTES_MAX = 16 * 1024 * 1024;

/** Half-open. */
const RANGE = { from: NUMBER, to: NUMBER };
const TEXT: Parameter<string> = { format: (text) => text, parse: (text) => text };
const HEX: Parameter<Uint8Array> = { format: encodeHex, parse: (text) => decodeHex(text) };
const DIGEST_HEX: Parameter<Uint8Array> = {
  format: encodeHex,
  parse: (text) => decodeHex(text, DIGEST_BYTES),
};

const BYTES: Codec<Uint8Array, Uint8Array> = { encode: (bytes) => bytes, decode: (bytes) => bytes };
const DIGEST: Codec<Uint8Array> = {
  ...BYTES,
  decode: (bytes) => (bytes.length === DIGEST_BYTES ? bytes : undefined),
};
const UTF8: Codec<string> = { encode: encodeUtf8, decode: decodeUtf8 };
const JSON_VALUE: Codec<object, unknown> = {
  encode: (value) => encodeUtf8(JSON.stringify(value)),
  decode: decodeJson,
};
/** An empty response. */
const ACK: Codec<null, null> = { encode: () => new Uint8Array(0), decode: () => null };
const FLAG: Codec<boolean> = {
  encode: (isSet) => Uint8Array.of(isSet ? 1 : 0),
  decode: ([byte]) => (byte === 0 || byte === 1 ? byte === 1 : undefined),
};

interface Handshake {
  readonly counter: number;
  readonly checkpoint: Uint8Array;
}

const HANDSHAKE: Codec<Handshake, Handshake> = {
  encode: ({ counter, checkpoint }) => concat(encodeU64(counter), checkpoint),
  decode: (bytes) => ({ counter: readU64(bytes) ?? 0, checkpoint: bytes.subarray(U64_BYTES) }),
};

/** `VERSION_RANGE` and `GAPS` throw for a malformed response, like the rest of a state snapshot. */
const VERSION_RANGE: Codec<VersionRange, VersionRange> = {
  encode: ({ first, end }) => new ByteWriter().u64(first).u64(end).finish(),
  decode(bytes) {
    const reader = snapshotReader(bytes);
    return { first: reader.u64(), end: reader.u64() };
  },
};

const GAPS: Codec<Gaps, Gaps> = {
  encode: (gaps) => gaps.reduce((out, { first, end }) => out.u64(first).u64(end), new ByteWriter()).finish(),
  decode(bytes) {
    const reader = snapshotReader(bytes);
    return reader.repeat(() => ({ first: reader.u64(), end: reader.u64() }));
  },
};

const DESCRIPTORS: Codec<readonly Descriptor[], readonly Descriptor[]> = {
  encode: (descriptors) => descriptors.reduce(writeDescriptor, new ByteWriter()).finish(),
  decode(bytes) {
    const reader = snapshotReader(bytes);
    return reader.repeat(() => readDescriptor(reader));
  },
};

export const PEER_API = {
  ...ENGINE_API,

  // Catch-up and repair (catch-up/catch-up-server.ts)
  head: declareCall({
    name: 'head',
    parameters: { index: NUMBER },
    response: { encode: encodeHead, decode: decodeHead },
    limits: { bytesMax: headBytesMax(RECORD_WINDOW), timeoutMs: 30_000 },
    since: 10,
    summary: 'The positions, signed snapshot and record table, once record `index` is applied',
  }),
  requests: declareCall({
    name: 'requests',
    parameters: RANGE,
    response: { encode: encodeRows, decode: decodeRows },
    limits: { bytesMax: ROWS_BYTES_MAX, timeoutMs: 30_000, isFrequent: true },
    since: 10,
    summary: 'The first of these rows of the idempotency table',
  }),
  entries: declareCall({
    name: 'entries',
    parameters: RANGE,
    response: BYTES,
    limits: { bytesMax: ENTRIES_MAX * ENTRY_BYTES, timeoutMs: 30_000 },
    since: 10,
    summary: 'The entries of these versions',
  }),
  headers: declareCall({
    name: 'headers',
    parameters: RANGE,
    response: { encode: encodeHeaderPage, decode: decodeHeaderPage },
    limits: { bytesMax: PAGE_BYTES_MAX, timeoutMs: 30_000, isFrequent: true },
    since: 10,
    summary: 'The headers and system payloads of the first of these versions',
  }),
  payloads: declareCall({
    name: 'events',
    parameters: RANGE,
    response: { encode: encodePayloadPage, decode: decodePayloadPage },
    limits: { bytesMax: PAGE_BYTES_MAX, timeoutMs: 30_000, isFrequent: true },
    since: 10,
    summary: 'The stored payloads of the first of these versions, and where to continue',
  }),
  proof: declareCall({
    name: 'proof',
    parameters: { start: NUMBER, end: NUMBER },
    response: { encode: (hashes: readonly Uint8Array[]) => concatAll(hashes), decode: decodeProof },
    limits: { bytesMax: PROOF_BYTES_MAX, timeoutMs: 30_000 },
    since: 10,
    summary: 'The consistency proof between two sizes',
  }),
  stateDigest: declareCall({
    name: 'state',
    parameters: { number: NUMBER },
    response: DIGEST,
    limits: { bytesMax: DIGEST_BYTES, timeoutMs: 5_000 },
    since: 10,
    summary: 'The state digest after this many records',
  }),

  // Maintenance
  purgeLease: declareCall({
    name: 'purge-lease',
    parameters: {},
    response: ACK,
    limits: { bytesMax: 1, timeoutMs: 30_000 },
    since: 10,
    summary: 'Defers the purge of the replicated log while the caller catches up',
  }),
  expiryCutoff: declareCall({
    name: 'expiry-cutoff',
    parameters: {},
    response: U64,
    limits: { bytesMax: U64_BYTES, timeoutMs: 5_000, isFrequent: true },
    since: 10,
    summary: 'The leader proposes a cutoff, and returns it as u64; 0 if it cannot',
  }),
  expiryPaused: declareCall({
    name: 'expiry-paused',
    parameters: {},
    response: FLAG,
    limits: { bytesMax: 1, timeoutMs: 30_000 },
    since: EXPIRY_PAUSE_VERSION,
    summary: 'For a catch-up, one byte: 1 while expiry is paused after a recovery, else 0',
  }),
  resumeExpiry: declareCall({
    name: 'resume-expiry',
    parameters: {},
    response: ACK,
    limits: { bytesMax: 0, timeoutMs: 5_000 },
    since: EXPIRY_PAUSE_VERSION,
    summary: 'The leader proposes the end of that pause, which an administrator has confirmed',
  }),
  damaged: declareCall({
    name: 'damaged',
    parameters: { name: TEXT },
    response: ACK,
    limits: { bytesMax: 0, timeoutMs: 5_000 },
    since: 10,
    summary: 'Reports a damaged object of the archive to the leader',
  }),
  columnsBehind: declareCall({
    name: 'columns-behind',
    parameters: {},
    response: FLAG,
    limits: { bytesMax: 1, timeoutMs: 5_000, isFrequent: true },
    since: 10,
    summary: 'One byte: 1 if bulk appends should wait for the columns of this node, else 0',
  }),

  // State snapshots (snapshot/transfer.ts)
  snapshotRange: declareCall({
    name: 'snapshot/range',
    parameters: {},
    response: VERSION_RANGE,
    limits: { bytesMax: DEFAULT_BYTES_MAX, timeoutMs: 2_000 },
    since: 10,
    summary: 'The first version and the end of the full local segments, each as u64',
  }),
  snapshotGaps: declareCall({
    name: 'snapshot/gaps',
    parameters: {},
    response: GAPS,
    limits: { bytesMax: DEFAULT_BYTES_MAX, timeoutMs: 2_000 },
    since: 10,
    summary: 'The first version and the end of each gap in the local segments, as u64',
  }),
  snapshotPart: declareCall({
    name: 'snapshot/part',
    parameters: { id: TEXT, number: NUMBER },
    response: BYTES,
    limits: { bytesMax: SNAPSHOT_PART_BYTES + VALUE_BYTES_MAX, timeoutMs: 60_000 },
    since: 10,
    summary: 'A part of a state snapshot, or nothing after the last; part 0 starts a transfer',
  }),
  snapshotSegment: declareCall({
    name: 'snapshot/segment',
    parameters: { first: NUMBER },
    response: DESCRIPTORS,
    limits: { bytesMax: DEFAULT_BYTES_MAX, timeoutMs: 30_000 },
    since: 10,
    summary: 'The descriptors of a local sealed segment',
  }),
  snapshotObject: declareCall({
    name: 'snapshot/object',
    parameters: { first: NUMBER, sha256: DIGEST_HEX },
    response: BYTES,
    limits: { bytesMax: DEFAULT_BYTES_MAX, timeoutMs: 60_000 },
    since: 10,
    summary: 'One of its files; the caller expects the length in its descriptor',
  }),

  // Publishing (publish/cosigning.ts)
  cosign: declareCall({
    name: 'cosign',
    parameters: { size: NUMBER, root: DIGEST_HEX },
    response: UTF8,
    limits: { bytesMax: 1_024, timeoutMs: COSIGN_TIMEOUT_MS, isFrequent: true },
    since: 10,
    summary: 'A cosignature line; `diverged` if the node has another root',
  }),
  published: declareCall({
    name: 'published',
    parameters: { from: NUMBER },
    response: JSON_VALUE,
    limits: { bytesMax: DEFAULT_BYTES_MAX, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'The latest published checkpoints from this version on, as a JSON list',
  }),

  // Safety (safety/)
  handshake: declareCall({
    name: HANDSHAKE_CALL,
    parameters: { member: NUMBER, counter: NUMBER, checkpoint: HEX },
    response: HANDSHAKE,
    // The timeout covers a slow link, the peer's fsyncs and its comparison of the checkpoint.
    limits: { bytesMax: 2_048, timeoutMs: 5_000, isFrequent: true },
    since: 10,
    summary: 'The highest stored counter as u64, then a checkpoint; either checkpoint may be empty',
  }),
  clock: declareCall({
    name: 'clock',
    parameters: {},
    response: U64,
    // Short, because a record may wait for a peer that is down.
    limits: { bytesMax: U64_BYTES, timeoutMs: 1_000 },
    since: 10,
    summary: 'The time that the node would give a record, as u64',
  }),
  trustedTime: declareCall({
    name: 'trusted-time',
    parameters: {},
    response: U64,
    limits: { bytesMax: U64_BYTES, timeoutMs: 5_000, isFrequent: true },
    since: 10,
    summary: 'The trusted time, as u64; 0 if there is none',
  }),
  diskFull: declareCall({
    name: 'disk-full',
    parameters: {},
    response: FLAG,
    limits: { bytesMax: 1, timeoutMs: 5_000, isFrequent: true },
    since: 10,
    summary: 'One byte: 1 if the disk is full, else 0',
  }),

  // Viewer tokens (token-keys/token-keys.ts)
  tokenKeys: declareCall({
    name: 'token-keys',
    parameters: {},
    response: JSON_VALUE,
    limits: { bytesMax: 128 * 1024, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'The public token keys that the node knows, as JSON',
  }),
  tokenKeysChanged: declareCall({
    name: 'token-keys-changed',
    parameters: { nodeId: TEXT },
    response: ACK,
    limits: { bytesMax: 0, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'The node fetches `token-keys` from this member, and stores them',
  }),

  // The cluster
  peerVersion: declareCall({
    name: 'peer-version',
    parameters: {},
    response: U64,
    limits: { bytesMax: U64_BYTES, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'The newest peer version that the node supports, as u64',
  }),
  gossip: declareCall({
    name: 'gossip',
    parameters: {},
    response: UTF8,
    limits: { bytesMax: 300, timeoutMs: 2_000, isFrequent: true },
    since: 10,
    summary: 'The gossip address, once gossip has started',
  }),
  report: declareCall({
    name: 'report',
    parameters: {},
    response: JSON_VALUE,
    limits: { bytesMax: 256 * 1024, timeoutMs: 3_000, isFrequent: true },
    since: 10,
    summary: 'What `GET /members` returns',
  }),
} as const;
