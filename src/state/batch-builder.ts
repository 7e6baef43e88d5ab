// Turns the requests of one record into a batch: blinded digests, and headers whose links the label
// index fills in later. The result depends only on the requests, the time and the `LogView`.
import { concatAll } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { headerLength, writeHeader, type Header, type LabelLink } from '../protocol/header.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { deriveLabels } from '../protocol/label-rules/derive.ts';
import { areDistinctLabels, labelDigest } from '../protocol/labels.ts';
import { requestSaltKey, SALT_BYTES, saltsOf } from '../protocol/salt.ts';
import { type LogView } from '../protocol/system-events/index.ts';
import { expiresAtOf } from '../protocol/system-events/retention.ts';
import { effectiveRules } from '../protocol/system-events/label-rules.ts';
import { blindAll, tenantIdOf } from '../protocol/tenant.ts';
import { formatWriter } from '../protocol/writer-identity.ts';
import { type NewPayload } from '../storage/segments/types.ts';
import { type HeaderRun } from './chains/label-index.ts';
import { entryCountOf } from './request-codec.ts';
import { type AppendRequest } from './request.ts';
import { addRun, type WriterRun } from './table.ts';
import { type TenantOf } from '../protocol/tenant-cache.ts';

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
  /** Of client events only. */
  readonly payloads: readonly NewPayload[];
  readonly runs: readonly WriterRun[];
}

/** What the events of one tenant share within a batch. */
interface TenantContext {
  readonly id: Uint8Array;
  readonly expiresAt: number;
  readonly rules: ReturnType<typeof effectiveRules>;
  readonly digestOf: (label: string) => Uint8Array;
}

const NONE: readonly never[] = [];
const NO_LINK = { position: 0, previous: 0 };

export class BatchBuilder {
  readonly #context: BatchContext;
  readonly #tenants = new Map<string | undefined, TenantContext>();
  readonly #given = new Map<AppendRequest, readonly (readonly Uint8Array[])[]>();

  constructor(context: BatchContext) {
    this.#context = context;
  }

  /** Why the request cannot be given valid headers, if so. */
  violation(request: AppendRequest): string | undefined {
    if (!this.#context.view.tenantSecret && request.tenants?.some(Boolean))
      return 'the request names a tenant, but the log has no tenant secret';
    return this.#givenOf(request).every(areDistinctLabels)
      ? undefined
      : 'two labels of an event have the same digest';
  }

  /** The requests must have no violation. */
  build(requests: readonly AppendRequest[]): BuiltBatch {
    const { hash, tenantOf, versionFirst } = this.#context;
    const headers: Header[] = [];
    const payloads: NewPayload[] = [];
    const runs: WriterRun[] = [];
    for (const request of requests) {
      const writer = formatWriter({ credential: request.writer, range: request.gateway?.range });
      if (!request.kind) addRun(runs, writer, versionFirst + headers.length, entryCountOf(request));
      this.#addEvents(request, writer, headers, payloads);
    }
    const digests = requests.map(({ kind, tenants, eventDigests }) =>
      kind || !tenants ? eventDigests : blindAll(hash, eventDigests, tenants.map(tenantOf)),
    );
    const kind = requests[0]?.kind ?? KIND.client;
    return { eventDigests: concatAll(digests), headers: encodeRun(headers, kind), payloads, runs };
  }

  #addEvents(request: AppendRequest, writer: string, headers: Header[], payloads: NewPayload[]): void {
    const { hash, time, versionFirst } = this.#context;
    const { kind, gateway, tenants, labels, events } = request;
    const count = entryCountOf(request);
    const saltKey = gateway?.saltKey ?? requestSaltKey(hash, request.seed, request.key);
    const salts = saltsOf(hash, saltKey, gateway?.offset ?? 0, count);
    const allGiven = this.#givenOf(request);
    for (let i = 0; i < count; i++) {
      const tenant = tenants?.[i];
      const { id, rules, digestOf, expiresAt } = this.#tenant(tenant);
      const payload = events?.[i] ?? undefined;
      const given = allGiven[i] ?? NONE;
      const mayDerive = !kind && (gateway !== undefined || rules.length > 0);
      const derived = mayDerive
        ? deriveLabels({ rules, payload, given, range: gateway?.range }, digestOf)
        : NONE;
      if (payload && !kind) {
        const names = labels?.[i] ?? NONE;
        payloads.push({
          version: versionFirst + headers.length,
          payload,
          labels: derived.length > 0 ? [...names, ...derived.map(({ name }) => name)] : names,
          tenant,
          time,
          expiresAt,
        });
      }
      headers.push({
        salt: salts.subarray(i * SALT_BYTES, (i + 1) * SALT_BYTES),
        tenantId: id,
        stored: payload !== undefined,
        expiresAt: payload && !kind ? expiresAt : 0,
        writer,
        link: NO_LINK,
        given: given === NONE ? NONE : given.map(unlinked),
        derived: derived === NONE ? NONE : derived.map((label) => unlinked(label.labelDigest)),
      });
    }
  }

  #givenOf(request: AppendRequest): readonly (readonly Uint8Array[])[] {
    const { labels, tenants } = request;
    if (!labels) return NONE;
    const given =
      this.#given.get(request) ?? labels.map((names, i) => names.map(this.#tenant(tenants?.[i]).digestOf));
    this.#given.set(request, given);
    return given;
  }

  #tenant(name: string | undefined): TenantContext {
    let tenant = this.#tenants.get(name);
    if (!tenant) this.#tenants.set(name, (tenant = tenantContext(this.#context, name)));
    return tenant;
  }
}

function tenantContext(
  { hash, view, tenantOf, time }: BatchContext,
  name: string | undefined,
): TenantContext {
  const tenant = tenantOf(name);
  const id = tenantIdOf(tenant);
  const digests = new Map<string, Uint8Array>();
  function digestOf(label: string): Uint8Array {
    let digest = digests.get(label);
    if (!digest) digests.set(label, (digest = labelDigest(hash, label, tenant)));
    return digest;
  }
  return { id, digestOf, expiresAt: expiresAtOf(view, id, time), rules: effectiveRules(view, id) };
}

/** With literal zeros, V8 would migrate every object once a decoded link has held a double. */
function unlinked(digest: Uint8Array): LabelLink {
  return { labelDigest: digest, position: NO_LINK.position, previous: NO_LINK.previous };
}

function encodeRun(headers: readonly Header[], kind: number): HeaderRun {
  const bytes = new Uint8Array(headers.reduce((sum, header) => sum + headerLength(header), 0));
  let end = 0;
  const ends = headers.map((header) => (end = writeHeader(bytes, end, header)));
  return { bytes, ends, kinds: new Uint8Array(headers.length).fill(kind) };
}
