// A log written straight from docs/reference/spec.md: hex strings, linear scans, and no code from
// src/ except the checkpoint signer. It enforces no rules, so tests can make it sign anything.
import { createHmac, hash } from 'node:crypto';
import { privateKeyFromSeed } from '../../src/core/crypto/ed25519-node.ts';
import { createLogSigner, type LogSigner } from '../../src/core/crypto/signer.ts';
import type { ChainBounds } from '../../src/core/protocol/proofs/chain-proof.ts';
import type { ChainRequest, ChainSelector } from '../../src/core/protocol/proofs/chain-query.ts';
import type { ListDetail } from '../../src/core/protocol/proofs/list-proof.ts';
import type { ListedEntryJson } from '../../src/core/protocol/proofs/listed-entry.ts';
import type { ErasuresJson } from '../../src/core/protocol/proofs/payloads.ts';
import type { SignedSnapshotJson } from '../../src/core/protocol/proofs/proof.ts';
import { referenceHistory } from './history.ts';
import { bitsOf, ReferenceHyper } from './hyper.ts';
import { type ChainJson, type ListJson } from '../fixtures/responses.ts';

export const SECRET = '5e'.repeat(32);
export const SEED = '01'.repeat(16);
export const IDEMPOTENCY_KEY = '02'.repeat(16);
export const START = 1_700_000_000_000;
const ZEROS = '00'.repeat(16);

export const hex = (data: string | Uint8Array): string => Buffer.from(data).toString('hex');
export const unhex = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'hex'));
export const base64 = (text: string): string => Buffer.from(text, 'hex').toString('base64');
export const H = (text: string): string => hash('sha256', unhex(text));
export const uint = (value: number, bytes = 8): string => value.toString(16).padStart(2 * bytes, '0');
const varint = (n: number): string =>
  n < 128 ? uint(n, 1) : uint((n % 128) + 128, 1) + varint(Math.floor(n / 128));

export const tenantKey = (name: string): string =>
  createHmac('sha256', unhex(SECRET)).update(`qed tenant key v2\0${name}`).digest('hex').slice(0, 32);
export const tenantId = (name?: string): string =>
  name ? H(hex('qed tenant id v2\0') + tenantKey(name) + hex(name)).slice(0, 32) : ZEROS;
export const blind = (digest: string, name?: string): string =>
  name ? H(hex('qed blinding v2\0') + tenantKey(name) + digest) : digest;
export const labelDigest = (label?: string, tenant?: string): string =>
  label ? blind(H(hex(`qed label v2\0${label}`)), tenant).slice(0, 32) : ZEROS;
export const indexKey = ({ label, kind = 0 }: ChainSelector, tenant?: string): string =>
  H(hex('qed index v2\0') + uint(kind, 1) + tenantId(tenant) + labelDigest(label, tenant));

export interface ReferenceEvent {
  readonly payload: string;
  readonly stored?: boolean;
  readonly tenant?: string | undefined;
  readonly labels?: readonly string[];
  readonly derived?: readonly string[];
  readonly lifetime?: number;
  /** Replaces the link of every label. */
  readonly falseLink?: { readonly position: number; readonly previous: number };
  /** Leaves the labels out of the index, though the header has their links. */
  readonly isUnindexed?: boolean;
}

export interface ReferenceRequest {
  readonly kind?: number;
  /** Default: one second per version after `START`. */
  readonly time?: number;
  readonly writer?: string;
  readonly key?: string;
  readonly gateway?: { readonly secret: string; readonly range: number; readonly offset: number };
}

interface Row extends ReferenceEvent {
  readonly keys: readonly string[];
  readonly header: string;
  readonly compact: string;
  readonly eventDigest: string;
  erasedBy?: number;
  isDeleted?: boolean;
}

export class ReferenceLog {
  readonly signer: LogSigner;
  readonly rows: Row[] = [];
  readonly entries: ListedEntryJson[] = [];
  readonly #hyper = new ReferenceHyper();
  readonly #history = referenceHistory((version) => {
    const { eventDigest, hyperDigest, time, indexDigest, headerDigest, kind } =
      this.entries[Number(version)]!;
    return unhex(eventDigest + hyperDigest + uint(time) + indexDigest + headerDigest + uint(kind, 1));
  });

  constructor(origin = 'example.org/log', keySeed = 1) {
    this.signer = createLogSigner(origin, privateKeyFromSeed(new Uint8Array(32).fill(keySeed)));
  }

  get last(): number {
    return this.entries.length - 1;
  }

  /** Appends one batch, and returns the response of a bulk append. */
  append(events: readonly ReferenceEvent[], request: ReferenceRequest = {}) {
    const first = this.rows.length;
    const { kind = 0, time = START + 1000 * first, writer = '', key = IDEMPOTENCY_KEY, gateway } = request;
    const saltKey = H(
      gateway
        ? hex('qed gateway salt v2\0') + gateway.secret + uint(gateway.range)
        : hex('qed salt key v2\0') + SEED + key,
    );
    const rows = events.map((event, i) => {
      const salt = H(hex('qed header salt v2').padEnd(48, '0') + uint((gateway?.offset ?? 0) + i) + saltKey);
      return this.#addRow(event, salt, { kind, time, writer });
    });
    const shared = { hyperDigest: this.#hyper.root(), indexDigest: this.#index().root(), time };
    const entries = rows.map(({ eventDigest, header }, i) => ({
      version: first + i,
      eventDigest,
      headerDigest: H(header),
      kind,
      ...shared,
    }));
    this.entries.push(...entries);
    const headers = base64(rows.map(({ compact }) => compact).join(''));
    const receipt = {
      version: first,
      seed: gateway ? null : SEED,
      writer,
      ...shared,
      headers,
      history: this.inclusion(entries),
    };
    return { versions: [first, this.last], receipt, signedSnapshot: this.signedSnapshot() };
  }

  erase(version: number, tenant?: string, request: ReferenceRequest = {}): void {
    const payload = JSON.stringify({ ranges: [[version, version]], reason: 'request', salt: SEED });
    this.append([{ payload, tenant }], { kind: 1, ...request });
    this.rows[version]!.erasedBy = this.last;
  }

  signedSnapshot(version = this.last): SignedSnapshotJson {
    const root = this.#history.mth(0n, BigInt(version + 1));
    return {
      snapshot: { ...this.entries[version]!, historyDigest: hex(root) },
      audit: this.#history.path(BigInt(version), BigInt(version + 1)).map(hex),
      checkpoint: this.signer.signCheckpoint({ size: version + 1, root }),
    };
  }

  consistency(start: number, end: number): string[] {
    return this.#history.proof(BigInt(start + 1), BigInt(end + 1)).map(hex);
  }

  inclusion(events: readonly (ListedEntryJson | null)[], at = this.last): string[] {
    return this.#history
      .beside(
        events.flatMap((event) => (event ? BigInt(event.version) : [])),
        BigInt(at + 1),
      )
      .map(hex);
  }

  event(version: number, detail: ListDetail = 'payloads'): ListedEntryJson {
    const {
      header,
      payload,
      stored = true,
      tenant,
      labels = [],
      derived = [],
      erasedBy,
      isDeleted,
    } = this.rows[version]!;
    if (detail === 'entries') return this.entries[version]!;
    const event = { ...this.entries[version]!, header: base64(header) };
    if (detail === 'headers' || !stored || isDeleted) return event;
    if (erasedBy !== undefined) return { ...event, erasedBy };
    if (event.kind !== 0) return { ...event, event: payload };
    return {
      ...event,
      event: payload,
      labels: [...labels, ...derived],
      ...(tenant && { tenant: { name: tenant, key: tenantKey(tenant) } }),
    };
  }

  list(from: number, limit: number, detail: ListDetail = 'payloads', at = this.last): ListJson {
    const entries = this.entries
      .slice(from, Math.min(from + limit, at + 1))
      .map(({ version, kind }) =>
        this.event(version, kind === 7 && detail === 'payloads' ? 'headers' : detail),
      );
    return {
      entries,
      erasures: this.#erasures(entries, at),
      history: this.inclusion(entries, at),
      signedSnapshot: this.signedSnapshot(at),
    };
  }

  /** `forged` replaces versions in the response, which still gets a valid inclusion proof. */
  chain(
    request: ChainRequest,
    forged: Partial<ChainBounds<number>> & { heads?: (number | null)[]; events?: number[] } = {},
  ): ChainJson {
    const {
      at = this.last,
      from = 0,
      to = Infinity,
      since = 0,
      until = Infinity,
      limit = 100,
      position,
    } = request;
    const keys = (request.chains ?? [request]).map((selector) => indexKey(selector, request.tenant));
    const chains = keys.map((key) => this.#versions(key).filter((version) => version <= at));
    const read =
      request.read ?? chains.findIndex((one) => chains.every((other) => one.length <= other.length));
    const chain = chains[read]!;
    const early = chain.filter((version) => version < from || this.entries[version]!.time < since);
    const inside = chain
      .slice(early.length)
      .filter((version) => version <= to && this.entries[version]!.time <= until);
    const ordered = request.order === 'asc' ? inside : inside.toReversed();
    const shown = {
      heads: request.at === undefined ? chains.map((one) => one.at(-1)) : [],
      before: early.at(-1),
      first: inside[0],
      last: inside.at(-1),
      after: chain[early.length + inside.length],
      events: ordered.slice(position === undefined ? 0 : ordered.indexOf(chain[position]!)).slice(0, limit),
      ...forged,
    };
    const bare = (version?: number | null) =>
      typeof version === 'number' ? this.event(version, 'headers') : null;
    const heads = shown.heads.map(bare);
    const bounds =
      position === undefined
        ? {
            before: bare(shown.before),
            first: bare(shown.first),
            last: bare(shown.last),
            after: bare(shown.after),
          }
        : null;
    const events = shown.events.map((version) =>
      this.event(version, this.#isRequired(version, request) ? 'payloads' : 'headers'),
    );
    return {
      index:
        request.at === undefined
          ? this.#index().prune((bits) => keys.some((key) => bitsOf(key).startsWith(bits)))
          : null,
      heads,
      read,
      bounds,
      events,
      erasures: this.#erasures(events, at),
      history: this.inclusion([...heads, ...events, ...(bounds ? Object.values(bounds) : [])], at),
      signedSnapshot: this.signedSnapshot(at),
    };
  }

  #isRequired(version: number, { payloads = true, match = [], tenant }: ChainRequest): boolean {
    return (
      payloads &&
      match.every((labels) =>
        labels.some((label) => this.rows[version]!.keys.includes(indexKey({ label }, tenant))),
      )
    );
  }

  #addRow(
    event: ReferenceEvent,
    salt: string,
    { kind, time, writer }: { kind: number; time: number; writer: string },
  ): Row {
    const { payload, stored = true, tenant, labels = [], derived = [], lifetime = 0, falseLink } = event;
    const version = this.rows.length;
    const linkOf = (label?: string) => {
      const earlier = this.#versions(indexKey({ label, kind }, tenant));
      return label && falseLink ? falseLink : { position: earlier.length, previous: earlier.at(-1) ?? 0 };
    };
    const full = (label?: string) => uint(linkOf(label).position) + uint(linkOf(label).previous);
    const short = (label?: string) =>
      varint(linkOf(label).position) +
      (linkOf(label).position > 0 ? varint(version - linkOf(label).previous) : '');
    const list = (names: readonly string[], link: typeof full) =>
      uint(names.length, 1) + names.map((name) => labelDigest(name, tenant) + link(name)).join('');
    const flag = stored ? '01' : '00';
    const start = hex('qed header v2\0') + salt + tenantId(tenant) + flag + uint(lifetime && time + lifetime);
    const indexed = event.isUnindexed ? [] : [...labels, ...derived];
    const row = {
      ...event,
      keys: [undefined, ...indexed].map((label) => indexKey({ label, kind }, tenant)),
      header:
        start + uint(writer.length, 1) + hex(writer) + full() + list(labels, full) + list(derived, full),
      compact: flag + varint(lifetime) + short() + labels.map(short).join('') + list(derived, short),
      eventDigest: blind(H(hex(payload)), kind === 0 ? tenant : undefined),
    };
    this.#hyper.add(row.eventDigest, version);
    this.rows.push(row);
    return row;
  }

  #versions(key: string): number[] {
    return this.rows.flatMap(({ keys }, version) => (keys.includes(key) ? version : []));
  }

  #index(): ReferenceHyper {
    const index = new ReferenceHyper();
    this.rows.forEach(({ keys }, version) => keys.forEach((key) => index.versions.set(key, version)));
    return index;
  }

  #erasures(page: readonly ListedEntryJson[], at: number): ErasuresJson | null {
    const events = this.entries
      .filter(({ version }) => page.some(({ erasedBy }) => erasedBy === version))
      .map(({ version }) => this.event(version));
    if (events.length === 0) return null;
    const consistency = this.consistency(at, this.last);
    return { events, history: this.inclusion(events), signedSnapshot: this.signedSnapshot(), consistency };
  }
}
