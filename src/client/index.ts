// The client library: what a program or a web page needs to add events, to ask for proofs and to
// check them. Everything that is imported from here loads in a browser. Programs for Node can add
// the faster transport of transport-node.ts.
export {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
  type MembershipQuestion as VerifierQuestion,
  type Primitives,
  type Trust,
  type VerifiedMembership,
  type VerifiedSnapshot,
} from '../balloon/verify.ts';
export {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
  formatSnapshot,
  parseIncremental,
  parseMembership,
  parseSignedSnapshot,
  parseSnapshot,
  type IncrementalJson,
  type IncrementalProof,
  type MembershipJson,
  type MembershipProof,
  type SignedMembership,
  type SignedSnapshot,
  type SignedSnapshotJson,
  type Snapshot,
  type SnapshotJson,
} from '../balloon/proof.ts';
export {
  verifyLabel,
  verifyMemberships,
  type FoundEvent,
  type LabelJson,
  type LabelProof,
  type LabelQuestion,
  type MembershipsJson,
  type MembershipsProof,
  type MembershipsQuestion,
  type VerifiedLabel,
  type VerifiedMemberships,
} from '../balloon/tree-proof.ts';
export {
  verifyList,
  type ListJson,
  type ListProof,
  type ListQuestion,
  type VerifiedList,
} from '../balloon/list-proof.ts';
export { labelDigest } from '../balloon/labels.ts';
export { canonicalJson } from '../crypto/canonical.ts';
export { confirmRetired, type RootAt } from '../crypto/retired-key.ts';
export { openCheckpoint, openCosignatures, type Checkpoint, type Cosignature } from '../crypto/checkpoint.ts';
export { decodeHex, encodeHex } from '../crypto/encoding.ts';
export { portableHash, type Hash } from '../crypto/hash.ts';
export { formatVkey, parseVkey, type Verifier } from '../crypto/vkey.ts';
export { QedError, type ErrorCode, type ErrorKind } from '../errors.ts';
export { type Added, type AddedBulk, type AddOptions, type BulkOptions } from './add.ts';
export { type Info } from './answers.ts';
export {
  type CheckpointFound,
  type EventFound,
  type Health,
  type Incremental,
  type Membership,
  type MembershipQuestion,
  type ReadOptions,
  type SnapshotFound,
} from './ask.ts';
export {
  formatIncrementalBundle,
  formatMembershipBundle,
  formatSnapshotBundle,
  verifyBundle,
  type BundleQuestion,
  type VerifiedBundle,
} from './bundle.ts';
export { createClient, type Client, type ClientOptions } from './client.ts';
export {
  openSeries,
  type Series,
  type SeriesEvent,
  type SeriesLog,
  type SeriesMembership,
  type SeriesOptions,
} from './series.ts';
export { type End } from '../balloon/succession.ts';
export { falseMap, splitView, twoAnswers, type Evidence } from '../balloon/evidence.ts';
export { verifyEvidence, type CheckedEvidence } from '../balloon/evidence-check.ts';
export { parsePolicy, thresholdPolicy, type Policy } from '../crypto/policy.ts';
export {
  type EventsAsked,
  type FindOptions,
  type Found,
  type Label,
  type Memberships,
  type Proven,
} from './find.ts';
export { verifyExport, type ExportFormat, type ExportOptions, type VerifiedExport } from './export.ts';
export { type VerifiedFind } from './saved-label.ts';
export { type HeadStore } from './head.ts';
export { type FollowOptions, type ListOptions, type LoggedEvent, type Moment } from './list.ts';
export { type ReadFrom } from './nodes.ts';
export { type Content, type Event } from './session.ts';
export { fetchTransport, type Transport, type TransportAnswer } from './transport.ts';
export {
  formatTlogProof,
  parseTlogProof,
  tlogProofOf,
  verifyTlogProof,
  type TlogProof,
  type VerifiedTlogProof,
} from './tlog-proof.ts';
export { type Check, type Checked, type CheckName, type ClientVerdict } from './checks.ts';
export { type QuorumProof } from './quorum-proof.ts';
export { verifyFile, type CheckedFile, type FileRequest, type ProofFile } from './verify-file.ts';
