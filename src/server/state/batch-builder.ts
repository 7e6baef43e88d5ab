// Turns the requests of one record into a batch: blinded digests, and headers whose links the label
// index fills in later. The result depends only on the requests, the time and the `LogView`.
//
// A batch has thousands of labels, so those of a request are hashed together, and headers are
// written straight into their buffer.
import { copyWords, setU64, viewOf } from '../../core/base/bytes.ts';
import { assert } from '../../core/base/errors.ts';
import { concatAll } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import {
  HEADER_EXPIRES_AT,
  HEADER_FIXED_BYTES,
  HEADER_SALT_AT,
  HEADER_STORED_AT,
  HEADER_TAG,
  HEADER_TENANT_AT,
  HEADER_WRITER_AT,
  LABEL_LINK_BYTES,
  LINK_BYTES,
} from '../../core/protocol/header.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { candidateLabels } from '../../core/protocol/label-rules/derive.ts';
import { LABEL_DIGEST_BYTES, labelDigest, labelDigests, NO_LABEL } from '../../core/protocol/labels.ts';
import { requestSaltKey, SALT_BYTES, saltsOf } from '../../core/protocol/salt.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { expiresAtOf } from '../../core/protocol/system-events/retention.ts';
import { effectiveRules } from '../../core/protocol/system-events/label-rules.ts';
import { blindAll, tenantIdOf, type Tenant } from '../../core/protocol/tenant.ts';
import { formatWriter } from '../../core/protocol/writer-identity.ts';
import { type NewPayload } from '../storage/segments/types.ts';
import { type HeaderRun } from './chains/label-index.ts';
import { entryCountOf } from './request-codec.ts';
import { countedLabels } from './chains/request-labels.ts';
import { type AppendRequest } from './request.ts';
import { addRun, type WriterRun } from './table.ts';
import { type TenantOf } from '../../core/protocol/tenant-cache.ts';

export interface BatchContext {
  readonly hash: Hash;
  /** The configuration before the batch. */
  readonly view: LogView;
  readonly tenantOf: TenantOf;
  readonly versionFirst: number;
  readonly time: number;
}

export interface BuiltBatch {
  readonly eventDigests: Uint8Array;
  readonly headers: HeaderRun;
  /** The payloads of the client events. */
  readonly payloads: readonly NewPayload[];
  readonly runs: readonly WriterRun[];
}

/** What the events of one tenant share within a batch. */
interface TenantContext {
  readonly tenant: Tenant | undefined;
  readonly id: Uint8Array;
  readonly expiresAt: number;
  readonly rules: ReturnType<typeof effectiveRules>;
  readonly digestOf: (label: string) => Uint8Array;
}

/** The labels of one request. Lists have one item per event. */
interface Labelled {
  readonly tenants: readonly TenantContext[];
  /** The given labels, and then the derived ones. */
  readonly names: readonly (readonly string[])[];
  /** The digests of all names in order, one every DIGEST_BYTES. */
  readonly digests: DataView;
  readonly count: number;
}

/** The parts of a batch, while its requests are added. */
interface Output {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly ends: number[];
  readonly payloads: NewPayload[];
}

const NONE: readonly never[] = [];

export class BatchBuilder {
  readonly #context: BatchContext;
  readonly #tenants = new Map<string | undefined, TenantContext>();
  /** Undefined if two given labels of an event collide. */
  readonly #labelled = new Map<AppendRequest, Labelled | undefined>();

  constructor(context: BatchContext) {
    this.#context = context;
  }

  /** Why the request cannot be given valid headers, if so. */
  violation(request: AppendRequest): string | undefined {
    if (!this.#context.view.tenantSecret && request.tenants?.some(Boolean))
      return 'the request names a tenant, but the log has no tenant secret';
    return this.#labelsOf(request) ? undefined : 'two labels of an event have the same digest';
  }

  /** The requests must have no violation. */
  build(requests: readonly AppendRequest[]): BuiltBatch {
    const { hash, versionFirst } = this.#context;
    const parts = requests.map((request) => {
      const labelled = this.#labelsOf(request);
      assert(labelled !== undefined, 'a request with colliding labels was admitted');
      const writer = formatWriter({ credential: request.writer, range: request.gateway?.range });
      const size =
        entryCountOf(request) * (HEADER_FIXED_BYTES + writer.length) + labelled.count * LABEL_LINK_BYTES;
      return { request, labelled, writer, size };
    });
    const bytes = new Uint8Array(parts.reduce((sum, { size }) => sum + size, 0));
    const out: Output = { bytes, view: viewOf(bytes), ends: [], payloads: [] };
    const runs: WriterRun[] = [];
    for (const { request, labelled, writer } of parts) {
      if (!request.kind) addRun(runs, writer, versionFirst + out.ends.length, entryCountOf(request));
      this.#addEvents(out, request, labelled, writer);
    }
    const digests = parts.map(({ request: { kind, tenants, eventDigests }, labelled }) =>
      kind || !tenants
        ? eventDigests
        : blindAll(
            hash,
            eventDigests,
            labelled.tenants.map(({ tenant }) => tenant),
          ),
    );
    const { ends, payloads } = out;
    const kinds = new Uint8Array(ends.length).fill(requests[0]?.kind ?? KIND.client);
    return { eventDigests: concatAll(digests), headers: { bytes, ends, kinds }, payloads, runs };
  }

  /** Writes the layout of protocol/header.ts. The buffer is zeroed, as unassigned links are. */
  #addEvents(
    out: Output,
    request: AppendRequest,
    { tenants, names, digests }: Labelled,
    writer: string,
  ): void {
    const { hash, time, versionFirst } = this.#context;
    const { kind, events } = request;
    const { bytes, view, ends } = out;
    const salts = viewOf(requestSalts(hash, request, names.length));
    for (let i = 0, at = ends.at(-1) ?? 0, label = 0; i < names.length; i++) {
      const { id, expiresAt } = tenants[i]!;
      const payload = events?.[i];
      const labels = names[i]!;
      bytes.set(HEADER_TAG, at);
      copyWords(salts, i * SALT_BYTES, view, at + HEADER_SALT_AT, SALT_BYTES);
      bytes.set(id, at + HEADER_TENANT_AT);
      if (payload) bytes[at + HEADER_STORED_AT] = 1;
      if (payload && !kind) {
        setU64(view, at + HEADER_EXPIRES_AT, expiresAt);
        const version = versionFirst + ends.length;
        const tenant = request.tenants?.[i];
        out.payloads.push({ version, payload, labels, tenant, time, expiresAt });
      }
      at += HEADER_WRITER_AT;
      bytes[at++] = writer.length;
      for (let j = 0; j < writer.length; j++) bytes[at++] = writer.charCodeAt(j);
      const given = request.labels?.[i]?.length ?? 0;
      at = writeLabels(view, at + LINK_BYTES, digests, label, given);
      at = writeLabels(view, at, digests, label + given, labels.length - given);
      label += labels.length;
      ends.push(at);
    }
  }

  #labelsOf(request: AppendRequest): Labelled | undefined {
    if (!this.#labelled.has(request)) this.#labelled.set(request, this.#label(request));
    return this.#labelled.get(request);
  }

  #label(request: AppendRequest): Labelled | undefined {
    const { kind, gateway, labels, events } = request;
    const tenants: TenantContext[] = [];
    const names: (readonly string[])[] = [];
    const counted = countedLabels(this.#context.view, request);
    const all: string[] = [];
    const keys: (Tenant | undefined)[] = [];
    for (let i = 0, count = entryCountOf(request); i < count; i++) {
      const context = this.#tenant(request.tenants?.[i]);
      const { tenant, rules, digestOf } = context;
      let own = labels?.[i] ?? NONE;
      if (!kind && (gateway || rules.length > 0)) {
        const derived =
          counted?.[i] ??
          candidateLabels({ rules, payload: events?.[i] ?? undefined, range: gateway?.range }, digestOf);
        own = own.length > 0 ? own.concat(derived) : derived;
      }
      tenants.push(context);
      names.push(own);
      for (const name of own) {
        all.push(name);
        if (request.tenants) keys.push(tenant);
      }
    }
    const digests = viewOf(labelDigests(this.#context.hash, all, keys));
    const count = dropRepeated(names, digests, labels);
    return count === undefined ? undefined : { tenants, names, digests, count };
  }

  #tenant(name: string | undefined): TenantContext {
    let tenant = this.#tenants.get(name);
    if (!tenant) this.#tenants.set(name, (tenant = tenantContext(this.#context, name)));
    return tenant;
  }
}

/** The salts of a request's first `count` events, concatenated. */
export function requestSalts(hash: Hash, { gateway, seed, key }: AppendRequest, count: number): Uint8Array {
  const saltKey = gateway?.saltKey ?? requestSaltKey(hash, seed, key);
  return saltsOf(hash, saltKey, gateway?.offset ?? 0, count);
}

function tenantContext(
  { hash, view, tenantOf, time }: BatchContext,
  name: string | undefined,
): TenantContext {
  const tenant = tenantOf(name);
  const id = tenantIdOf(tenant);
  const digestOf = (label: string) => labelDigest(hash, label, tenant);
  return { tenant, id, digestOf, expiresAt: expiresAtOf(view, id, time), rules: effectiveRules(view, id) };
}

/**
 * Removes, in place, each derived label whose digest is zero or already in its header, as
 * `deriveLabels` does. Returns how many labels remain, or undefined if a given label is like that.
 */
function dropRepeated(
  names: (readonly string[])[],
  digests: DataView,
  given: AppendRequest['labels'],
): number | undefined {
  let from = 0;
  let to = 0;
  for (let i = 0; i < names.length; i++) {
    const own = names[i]!;
    let kept: string[] | undefined;
    for (let j = 0, first = to; j < own.length; j++, from += DIGEST_BYTES) {
      if (isRepeated(digests, from, first, to)) {
        if (j < (given?.[i]?.length ?? 0)) return undefined;
        names[i] = kept ??= own.slice(0, j);
        continue;
      }
      kept?.push(own[j]!);
      if (to < from) copyWords(digests, from, digests, to, LABEL_DIGEST_BYTES);
      to += DIGEST_BYTES;
    }
  }
  return to / DIGEST_BYTES;
}

const ZERO = viewOf(NO_LABEL);

/** True if the label digest at `at` is zero, or equals one of those in [from, to). */
function isRepeated(digests: DataView, at: number, from: number, to: number): boolean {
  for (let other = from; other < to; other += DIGEST_BYTES)
    if (isSame(digests, at, digests, other)) return true;
  return isSame(digests, at, ZERO, 0);
}

function isSame(a: DataView, aAt: number, b: DataView, bAt: number): boolean {
  for (let i = 0; i < LABEL_DIGEST_BYTES; i += 4)
    if (a.getInt32(aAt + i, true) !== b.getInt32(bAt + i, true)) return false;
  return true;
}

/** Writes a list of labels from number `first` on, and returns the offset after it. */
function writeLabels(out: DataView, at: number, digests: DataView, first: number, count: number): number {
  out.setUint8(at, count);
  for (let i = 0; i < count; i++)
    copyWords(digests, (first + i) * DIGEST_BYTES, out, at + 1 + i * LABEL_LINK_BYTES, LABEL_DIGEST_BYTES);
  return at + 1 + count * LABEL_LINK_BYTES;
}
