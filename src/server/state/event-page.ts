// Builds a page of events with their payloads and erasures, for lists and chain queries. Only the
// client verifies it: local blocks have checksums, and evicted ones are verified as they load.
import { QedError } from '../../core/base/errors.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { HEADER_STORED_AT } from '../../core/protocol/header.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { NAMES_REQUIRED_BYTES } from '../../core/protocol/limits.ts';
import { type ListedEntry } from '../../core/protocol/proofs/listed-entry.ts';
import { compactBytesMax, type PageEncoding } from '../../core/protocol/proofs/page-events.ts';
import { type SignedSnapshot, type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { type StoredPayload } from '../storage/segments/types.ts';
import { viewEntry, type Entry } from '../../core/trees/history/entry.ts';
import { entryAt, inclusionsProof } from '../../core/trees/history/reader.ts';
import { readEntry } from './balloon.ts';
import { type ChainSource } from './chains/chain.ts';
import { type StateReader } from './state-machine.ts';
import { corrupt } from '../storage/store.ts';

export interface ProofSource extends Pick<StateReader, 'balloon' | 'systemPayload' | 'tenantOf'> {
  readonly entries: ChainSource['entries'] & Pick<StateReader['entries'], 'headerBytes' | 'versionsAround'>;
  readonly payloads: Pick<StateReader['payloads'], 'read' | 'erasedBy'>;
}

export type Sign = (version: number) => SignedSnapshot;

/** A proof that lacks only client payloads. The log may grow before it is finished. */
export interface Draft<Proof> {
  /** The versions whose payloads to read. */
  readonly wanted: readonly number[];
  /** The versions that `finish` proves, apart from erasures. */
  readonly proven: readonly number[];
  /** Builds the page from the payloads of `wanted`. If `rows` is shorter, so is the page. */
  readonly finish: (
    rows: readonly (StoredPayload | undefined)[],
    sign: Sign,
  ) => { readonly proof: Proof; readonly snapshot: Snapshot };
}

/** Bounds the JSON of a page's events and erasures, unless its first event alone is larger. */
export const PAGE_BYTES = 2 * 1024 * 1024;
const ENTRY_JSON_BYTES = 600;
/** Longer names are omitted. The margin covers given labels and the prefixes of derived ones. */
const NAMES_LENGTH_MAX = NAMES_REQUIRED_BYTES + 50_000;

/** The current snapshot, or the one of the batch that ends with version `at`. */
export function pinSnapshot({ balloon }: ProofSource, at: number | undefined): Snapshot {
  const current = balloon.current();
  if (at === undefined || at === current.version) return current;
  const { snapshot } = balloon.snapshotAt(at);
  if (equalBytes(readEntry(balloon.view, at + 1).indexDigest, snapshot.indexDigest))
    throw new QedError('bad-request', `version ${at} is not the end of a batch`);
  return snapshot;
}

/** The event at a version. Its bytes are views of shared buffers. */
export function eventAt({ balloon, entries }: ProofSource, version: number, hasHeader = true): ListedEntry {
  const entry = viewEntry(entryAt(balloon.view, version));
  if (!entry) throw corrupt(`entry ${version} cannot be read`);
  return listed(version, entry, hasHeader ? entries.header(version) : undefined);
}

/** Gives all events one shape. With a spread, a node serves about 30 % fewer pages. */
function listed(
  version: number,
  { eventDigest, hyperDigest, time, indexDigest, headerDigest, kind }: Entry,
  header: Uint8Array | undefined,
  { payload, labels, tenant }: Pick<ListedEntry, 'payload' | 'labels' | 'tenant'> = {},
): ListedEntry {
  return {
    version,
    eventDigest,
    hyperDigest,
    time,
    indexDigest,
    headerDigest,
    kind,
    header,
    payload,
    labels,
    tenant,
  };
}

/** One inclusion proof for events in any order, possibly repeated. */
export function proveEvents(
  { balloon: { view } }: ProofSource,
  events: readonly ListedEntry[],
  snapshot: Pick<Snapshot, 'version'>,
): Uint8Array[] {
  const versions = [...new Set(events.map(({ version }) => version))].sort((a, b) => a - b);
  return inclusionsProof(view, versions, snapshot.version + 1);
}

/** Drafts a prefix of `candidates`, with the payloads of those that are requested. */
export function draftPage(
  source: ProofSource,
  snapshot: Snapshot,
  candidates: readonly ListedEntry[],
  isRequested: (event: ListedEntry) => boolean,
  encoding: PageEncoding = 'readable',
) {
  const isRequired = candidates.map((event) => event.header?.[HEADER_STORED_AT] === 1 && isRequested(event));
  const wanted = candidates
    .filter(({ kind }, i) => isRequired[i] && kind === KIND.client)
    .map(({ version }) => version);
  const bytesOf = encoding === 'compact' ? base64Bytes : jsonBytes;

  function fill(rows: readonly (StoredPayload | undefined)[], sign: Sign) {
    const events: ListedEntry[] = [];
    const erasures = new Map<number, ListedEntry>();
    let bytes = 0;
    let next = 0;
    for (const [i, candidate] of candidates.entries()) {
      const isWanted = candidate.version === wanted[next];
      if (isWanted && next === rows.length) break;
      const event = isRequired[i]
        ? withPayload(source, candidate, isWanted ? rows[next++] : undefined)
        : candidate;
      const { erasedBy } = event;
      const erasure =
        erasedBy !== undefined && !erasures.has(erasedBy) && withPayload(source, eventAt(source, erasedBy));
      bytes += bytesOf(event) + (erasure ? jsonBytes(erasure) : 0);
      if (bytes > PAGE_BYTES && events.length > 0) break;
      events.push(event);
      if (erasure) erasures.set(erasure.version, erasure);
    }
    return { events, erasures: proveErasures(source, [...erasures.values()], snapshot, sign) };
  }

  const prove = (events: readonly ListedEntry[]) => proveEvents(source, events, snapshot);
  return { wanted, fill, prove };
}

/** Returns the event unchanged if its payload has expired or is withheld. */
export function withPayload(source: ProofSource, event: ListedEntry, row?: StoredPayload): ListedEntry {
  const { balloon, payloads, systemPayload, tenantOf } = source;
  const { version } = event;
  if (event.kind !== KIND.client) return { ...event, payload: systemPayload(version) };
  // Checked after the read, during which the payload may have been erased.
  const erasedBy = payloads.erasedBy(version);
  if (erasedBy !== undefined && erasedBy < balloon.size) return { ...event, erasedBy };
  if (!row) return event;
  const { payload, labels } = row;
  const tenant = tenantOf(row.tenant);
  return listed(version, event, event.header, {
    payload,
    labels: namesLength(labels) <= NAMES_LENGTH_MAX ? labels : undefined,
    tenant: tenant && { name: tenant.name, key: tenant.key },
  });
}

/** Prefers the page's snapshot, which the verifier has to check anyway. */
function proveErasures(source: ProofSource, erasures: readonly ListedEntry[], page: Snapshot, sign: Sign) {
  if (erasures.length === 0) return null;
  const events = erasures.toSorted((a, b) => a.version - b.version);
  const snapshot = events.at(-1)!.version <= page.version ? page : source.balloon.current();
  return {
    events,
    history: proveEvents(source, events, snapshot),
    signedSnapshot: sign(snapshot.version),
    consistency: source.balloon.incremental(page.version, snapshot.version).hashes,
  };
}

const base64Bytes = (event: ListedEntry): number => (4 / 3) * compactBytesMax(event);

/** Escaping can double a payload, and turn a character of a name into six bytes. */
function jsonBytes({ header, payload, labels = [] }: ListedEntry): number {
  return (
    ENTRY_JSON_BYTES + 1.5 * (header?.length ?? 0) + 2 * (payload?.length ?? 0) + 6 * namesLength(labels)
  );
}

function namesLength(names: readonly string[]): number {
  return names.reduce((sum, { length }) => sum + length, 0);
}
