// The client library: appends events, fetches proofs and verifies them. All exports are
// browser-safe. Node.js loads index-node.ts instead, which has faster defaults.
export {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
  type MembershipQuery as VerifierQuery,
  type Primitives,
  type Trust,
  type VerifiedMembership,
  type VerifiedSnapshot,
} from '../core/protocol/proofs/verify.ts';
export {
  formatSignedSnapshot,
  parseSignedSnapshot,
  type IncrementalJson,
  type IncrementalProof,
  type MembershipJson,
  type MembershipProof,
  type SignedMembership,
  type SignedSnapshot,
  type SignedSnapshotJson,
  type Snapshot,
  type SnapshotJson,
} from '../core/protocol/proofs/proof.ts';
export { type FoundEvent } from '../core/protocol/proofs/multiproof.ts';
export { canonicalJson } from '../core/crypto/canonical.ts';
export { salted, type AuditEvent } from './audit-event.ts';
export { decodeHex, encodeHex } from '../core/crypto/encoding.ts';
export { portableHash, type Hash } from '../core/crypto/hash.ts';
export { formatVkey, parseVkey, type Verifier as PublicKey } from '../core/crypto/vkey.ts';
export { QedError, type ErrorCode, type ErrorKind } from '../core/base/errors.ts';
export { type RecordedEvent, type RecordOptions } from './append/record.ts';
export { type Added, type AddedBulk } from './append/send.ts';
export { type AddOptions, type BulkOptions } from './append/append.ts';
export { type Info } from './responses.ts';
export { type Incremental, type SnapshotFound } from './proof-requests.ts';
export { type EventsQuery, type Membership, type MembershipQuery, type Memberships } from './membership.ts';
export { createClient, type Client, type ClientOptions } from './client.ts';
export {
  createGatewayClient,
  type GatewayClient,
  type GatewayClientOptions,
  type Queued,
} from './append/gateway-client.ts';
export type * from './admin/api.ts';
export type * from './erasure/api.ts';
export { type Evidence } from '../core/verify/evidence/evidence.ts';
export { verifyEvidence, type CheckedEvidence } from '../core/verify/evidence/verify.ts';
export { loadAlgorithms, parsePolicy, thresholdPolicy, type Policy } from '../core/crypto/policy.ts';
export { type FindOptions, type LabelResult } from './find.ts';
export { parseTrust, type TrustInput, type TrustRoot } from '../core/verify/trust.ts';
export { HistoryLostError, type HeadStore } from '../core/verify/live/verified-head.ts';
export { type ListOptions, type EventFound, type Selection } from './list.ts';
export { type WideScope } from '../core/verify/live/read-scope.ts';
export { type ReadFrom } from './transport/node-pool.ts';
export { type Payload } from './session.ts';
export { type ReadScope } from '../core/verify/live/read-scope.ts';
export { type TenantOption } from '../core/verify/live/session.ts';
export { fetchTransport, type Transport, type TransportResponse } from './transport/transport.ts';
export { type Check, type Checked, type CheckName, type ClientVerdict } from '../core/verify/checks.ts';
export { type Caveat, type CaveatCode, type CaveatDetail, type NotChecked } from '../core/verify/caveats.ts';
export { describeCaveat, describeNotChecked } from './display/describe-caveat.ts';
export { type IndexClaim } from '../core/verify/index-reliance.ts';
export { verifyFile, type FileRequest } from './verify-file.ts';
export { type CheckedFile, type FileContent } from '../core/verify/saved/file.ts';
export { type ProofFile } from '../core/verify/saved/format.ts';
export { type LoggedEvent } from '../core/verify/logged-event.ts';
export { type LabelQuery } from '../core/verify/queries/label-run.ts';
export { type PayloadCounts, type PayloadStatus } from '../core/protocol/proofs/payloads.ts';
export { KIND, kindName } from '../core/protocol/entry-kinds.ts';
export { type TenantKey } from '../core/protocol/tenant.ts';
export { formatBoundCredential } from '../core/verify/live/bound-credential.ts';
export { type ViewerToken, type ViewerTokenOptions } from './viewer-token.ts';
export { quoteValue } from '../core/search/print.ts';
export type * from './search/api.ts';
export { type Match } from '../core/search/verify/match.ts';
