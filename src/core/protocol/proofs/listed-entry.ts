// Events as listed in responses: an entry with its version, and optionally its header, payload and
// names. The entry is verified against the root, and everything else against the entry.
import { QedError } from '../../base/errors.ts';
import { decodeUtf8, encodeBase64, encodeHex, encodeUtf8, equalBytes } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { ENTRY_BYTES, writeEntry, type Entry } from '../../trees/history/entry.ts';
import { leafHashesTo } from '../../trees/history/merkle.ts';
import { checkInclusions, type IndexedLeaf } from '../../trees/history/verify.ts';
import { decodeHeader, DERIVED_LABELS_MAX, fitsKind, labelLinksOf, type Header } from '../header.ts';
import { KIND } from '../entry-kinds.ts';
import { RULES_MAX } from '../label-rules/rule.ts';
import { labelDigest, LABELS_MAX } from '../labels.ts';
import { NAMES_REQUIRED_BYTES } from '../limits.ts';
import {
  blind,
  isDefaultTenant,
  isTenantName,
  TENANT_KEY_BYTES,
  tenantFromKey,
  type Tenant,
  type TenantKey,
} from '../tenant.ts';
import {
  formatEntryRest,
  malformed,
  readBase64,
  readDigest,
  readFields,
  readNumber,
  readObject,
  readText,
  type Snapshot,
  ENTRY_REST,
  hex,
  list,
  object,
  type Json,
} from './proof.ts';

export interface ListedEntry extends Entry {
  readonly version: number;
  /** The encoded header. All the following fields require it. */
  readonly header?: Uint8Array | undefined;
  readonly payload?: Uint8Array | undefined;
  /** All label names, given then derived. Present only with a payload. */
  readonly labels?: readonly string[] | undefined;
  /** The tenant's name and key. Present only with the payload of a named tenant. */
  readonly tenant?: TenantKey | undefined;
  /** The version of the erasure that removed the payload. Present only without a payload. */
  readonly erasedBy?: number | undefined;
}

/** An event whose header, payload and names match its entry. `erasedBy` is not verified yet. */
export interface OpenedEvent extends ListedEntry {
  readonly decodedHeader?: Header | undefined;
}

export interface ListedEntryJson extends Json<Omit<ListedEntry, 'payload'>> {
  event?: string;
  eventBase64?: string;
}

export function formatListedEntry(entry: ListedEntry): ListedEntryJson {
  const { version, eventDigest, header, payload, labels, tenant, erasedBy } = entry;
  return {
    version,
    eventDigest: encodeHex(eventDigest),
    ...formatEntryRest(entry),
    ...(header && { header: encodeBase64(header) }),
    ...(payload && formatPayload(payload)),
    ...(labels && { labels: [...labels] }),
    ...(tenant && { tenant: { name: tenant.name, key: encodeHex(tenant.key) } }),
    ...(erasedBy !== undefined && { erasedBy }),
  };
}

/** Matches control characters, which take up to six times their length in JSON. */
const LONG_IN_JSON = /[\0-\x08\x0b\x0c\x0e-\x1f]/; // eslint-disable-line no-control-regex

export function formatPayload(payload: Uint8Array): Pick<ListedEntryJson, 'event' | 'eventBase64'> {
  const text = decodeUtf8(payload);
  return text === undefined || LONG_IN_JSON.test(text)
    ? { eventBase64: encodeBase64(payload) }
    : { event: text };
}

const readEntry = object('an event', { version: readNumber, eventDigest: readDigest, ...ENTRY_REST });
const readLabels = list(readText, LABELS_MAX + DERIVED_LABELS_MAX);

export function readListedEntry(json: unknown): ListedEntry {
  const { header, event, eventBase64, labels, tenant, erasedBy, ...entry } = readFields(json, 'an event');
  if ([event, eventBase64, erasedBy].filter((field) => field !== undefined).length > 1)
    throw malformed('an event', 'has more than one of event, eventBase64 and erasedBy');
  return {
    ...readEntry(entry),
    ...(header !== undefined && { header: readBase64(header, 'header') }),
    ...(event !== undefined && { payload: encodeUtf8(readText(event, 'event')) }),
    ...(eventBase64 !== undefined && { payload: readBase64(eventBase64, 'eventBase64') }),
    ...(labels !== undefined && { labels: readLabels(labels, 'labels') }),
    ...(tenant !== undefined && { tenant: readTenantKey(tenant) }),
    ...(erasedBy !== undefined && { erasedBy: readNumber(erasedBy, 'erasedBy') }),
  };
}

export function readTenantKey(json: unknown): TenantKey {
  const { name, key } = readObject(json, 'tenant', ['name', 'key']);
  if (!isTenantName(name)) throw malformed('tenant.name', 'is not a valid tenant name');
  return { name, key: hex(TENANT_KEY_BYTES)(key, 'tenant.key') };
}

/**
 * Throws unless the events are in the tree and pass `openEvent`. They may be in any order and
 * repeat a version; `history` proves the distinct versions.
 */
export function checkListedEntries(
  hash: Hash,
  entries: readonly ListedEntry[],
  history: readonly Uint8Array[],
  snapshot: Pick<Snapshot, 'version' | 'historyDigest'>,
): readonly OpenedEvent[] {
  const sorted = entries.toSorted((a, b) => a.version - b.version);
  const bytes = new Uint8Array(sorted.length * ENTRY_BYTES);
  sorted.forEach((entry, i) => writeEntry(bytes, entry, i * ENTRY_BYTES));
  // Hash in place: each leaf hash overwrites bytes that were already hashed.
  leafHashesTo(hash, bytes, bytes, 0);
  const leaves: IndexedLeaf[] = [];
  for (const [i, entry] of sorted.entries()) {
    const leaf = bytes.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES);
    const last = leaves.at(-1);
    if (last?.version !== entry.version) leaves.push({ version: entry.version, leaf });
    else if (!equalBytes(last.leaf, leaf))
      throw new QedError('history-mismatch', `version ${entry.version} has two different entries`);
  }
  const size = snapshot.version + 1;
  if (!checkInclusions(hash, leaves, size, history, snapshot.historyDigest))
    throw new QedError('history-mismatch', `the entries do not match the signed root of size ${size}`);
  return openEvents(hash, entries);
}

/** Throws unless the events pass `openEvent`. The caller must have proven their entries. */
export function openEvents(hash: Hash, entries: readonly ListedEntry[]): readonly OpenedEvent[] {
  const names = new VerifiedNames(hash);
  return entries.map((entry) => openEvent(hash, entry, names));
}

interface VerifiedLabel {
  readonly label: string;
  readonly tenant: Tenant | undefined;
  readonly digest: Uint8Array;
}

const LABEL_SLOTS = 1024;

/**
 * Caches verified tenants and labels. The events of a page share most of them, so they need not be
 * hashed again.
 */
class VerifiedNames {
  readonly #hash: Hash;
  readonly #tenants = new Map<string, Tenant>();
  /**
   * Verified labels, indexed by bits of their digest. A Map keyed by name would cost as much as it
   * saves.
   */
  readonly #labels = new Array<VerifiedLabel | undefined>(LABEL_SLOTS);

  constructor(hash: Hash) {
    this.#hash = hash;
  }

  tenantOf(given: TenantKey): Tenant {
    const known = this.#tenants.get(given.name);
    if (known && equalBytes(known.key, given.key)) return known;
    const tenant = tenantFromKey(this.#hash, given);
    this.#tenants.set(given.name, tenant);
    return tenant;
  }

  hasDigest(label: string, tenant: Tenant | undefined, digest: Uint8Array): boolean {
    const slot = (256 * digest[0]! + digest[1]!) % LABEL_SLOTS;
    const known = this.#labels[slot];
    if (known && known.tenant === tenant && equalBytes(known.digest, digest) && known.label === label)
      return true;
    if (!equalBytes(labelDigest(this.#hash, label, tenant), digest)) return false;
    this.#labels[slot] = { label, tenant, digest };
    return true;
  }
}

/** Verifies whichever of header, payload and names the event has against its entry. */
function openEvent(hash: Hash, event: ListedEntry, names: VerifiedNames): OpenedEvent {
  const { version, header, payload, labels, tenant, erasedBy } = event;
  if (!payload && (labels || tenant)) throw malformed(`version ${version}`, 'has names without a payload');
  if (!header) {
    if (payload || erasedBy !== undefined) throw headerMissing(version);
    return event;
  }
  const decodedHeader = openHeader(hash, event, header);
  checkPayload(hash, event, decodedHeader, names);
  return openedCopy(event, decodedHeader, undefined);
}

/**
 * Copies an event, adding its header and status. The fields are listed because a spread that adds
 * members would cost as much as hashing the event.
 */
export function openedCopy<Status>(event: ListedEntry, decodedHeader: Header, status: Status) {
  return {
    version: event.version,
    eventDigest: event.eventDigest,
    hyperDigest: event.hyperDigest,
    time: event.time,
    indexDigest: event.indexDigest,
    headerDigest: event.headerDigest,
    kind: event.kind,
    header: event.header,
    payload: event.payload,
    labels: event.labels,
    tenant: event.tenant,
    erasedBy: event.erasedBy,
    decodedHeader,
    status,
  };
}

const scratch = new Uint8Array(DIGEST_BYTES);

/** Hashes into a shared buffer. The result is valid until the next call. */
function scratchDigest(hash: Hash, bytes: Uint8Array): Uint8Array {
  hash.digestTo(bytes, scratch, 0);
  return scratch;
}

function openHeader(hash: Hash, { version, kind, headerDigest }: ListedEntry, bytes: Uint8Array): Header {
  if (!equalBytes(scratchDigest(hash, bytes), headerDigest))
    throw new QedError('header-mismatch', `the header of version ${version} does not match its entry`);
  const header = decodeHeader(bytes);
  if (header && fitsKind(header, kind)) return header;
  throw new QedError('log-invalid', `the entry of version ${version} commits to a malformed header`);
}

/** Throws unless the payload, if any, and its names match the entry and the verified header. */
function checkPayload(hash: Hash, event: ListedEntry, header: Header, names: VerifiedNames): void {
  const { version, payload, labels } = event;
  if (!payload) return;
  const tenant = event.tenant && names.tenantOf(event.tenant);
  if (tenant && !equalBytes(tenant.id, header.tenantId))
    throw new QedError('header-mismatch', `the tenant of version ${version} does not match its header`);
  // Only the header may decide whether the digest is blinded. Otherwise a log could omit the tenant
  // and serve the input of the blinding hash, which hashes to the same digest, as the payload.
  const isBlinded = event.kind === KIND.client && !isDefaultTenant(header.tenantId);
  if (isBlinded && !tenant)
    throw new QedError(
      'tenant-key-missing',
      `cannot verify the payload of version ${version}: its tenant key is missing`,
    );
  if (
    !equalBytes(blind(hash, scratchDigest(hash, payload), isBlinded ? tenant : undefined), event.eventDigest)
  )
    throw new QedError('payload-mismatch', `the payload of version ${version} does not match its digest`);
  const links = labelLinksOf(header);
  if (!labels) {
    if (links.length === 0 || mayOmitNames(header, payload)) return;
    throw new QedError('header-missing', `cannot verify version ${version}: its label names are missing`);
  }
  const matches = (label: string, i: number) => names.hasDigest(label, tenant, links[i]!.labelDigest);
  if (labels.length !== links.length || !labels.every(matches))
    throw new QedError('header-mismatch', `the labels of version ${version} do not match its header`);
}

/**
 * True if a response may omit the label names. Each rule can repeat the whole payload in its
 * labels, which may not fit in a response.
 */
function mayOmitNames({ derived }: Header, payload: Uint8Array): boolean {
  return Math.min(derived.length, RULES_MAX) * payload.length > NAMES_REQUIRED_BYTES;
}

/** The header of an event, for a caller that requested headers. Throws if it is missing. */
export function headerOf({ version, decodedHeader }: Pick<OpenedEvent, 'version' | 'decodedHeader'>): Header {
  if (!decodedHeader) throw headerMissing(version);
  return decodedHeader;
}

function headerMissing(version: number): QedError {
  return new QedError('header-missing', `cannot verify version ${version}: its header is missing`);
}
