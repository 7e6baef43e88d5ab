// Collects label or tenant names from stored events. Appends do not touch it: each request scans a
// bounded number of headers, newest first, and reads a payload only if it has an unknown name.
import { setImmediate } from 'node:timers/promises';
import { encodeHex, equalBytes } from '../../../core/crypto/encoding.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { decodeHeader, type Header, type Link } from '../../../core/protocol/header.ts';
import { LABEL_BYTES_MAX } from '../../../core/protocol/labels.ts';
import { isDefaultTenant } from '../../../core/protocol/tenant.ts';
import { isRequired } from '../../state/retention.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { Names, type Name } from './names.ts';
import { type Reader } from '../../runtime/read/reader.ts';

export type DirectorySource = Pick<Reader, 'load' | 'header' | 'entry' | 'payloads' | 'erasedBy' | 'view'>;

/** What a directory lists. */
interface Subject {
  /** The event's link in the chain of each of its names, in the order of `namesOf`. */
  readonly linksOf: (header: Header) => readonly (readonly [key: string, link: Link])[];
  readonly namesOf: (row: StoredPayload) => readonly (string | undefined)[];
  /** The next version to scan, or -1. */
  readonly before: (
    version: number,
    header: Header,
    headerAt: (version: number) => Promise<Header>,
  ) => Promise<number>;
}

/** Follows the chain of one tenant, so the cost does not depend on other tenants. */
export const LABELS: Subject = {
  linksOf: ({ given, derived }) => [...given, ...derived].map((link) => [encodeHex(link.labelDigest), link]),
  namesOf: ({ labels }) => labels,
  before: (_version, { link }) => Promise.resolve(previousOf(link)),
};

const STRIDES = [65_536, 4_096, 256];

export const TENANTS: Subject = {
  linksOf: ({ tenantId, link }) => (isDefaultTenant(tenantId) ? [] : [[encodeHex(tenantId), link]]),
  namesOf: ({ tenant }) => [tenant],
  // Skips runs of one tenant, so that a large import does not hide the tenants before it.
  async before(version, { tenantId, link }, headerAt) {
    for (const stride of STRIDES) {
      if (version % stride !== 0 || link.position < stride) continue;
      const earlier = await headerAt(version - stride);
      if (equalBytes(earlier.tenantId, tenantId) && earlier.link.position === link.position - stride)
        return version - stride;
    }
    return version - 1;
  },
};

/** The limits of one request. The scan also stops early if its time or bytes are spent. */
export const SCAN_EVENTS_MAX = 8_192;
const SCAN_MS_MAX = 500;
const SCAN_BYTES_MAX = 8 * 1024 * 1024;
const STEP_EVENTS = 128;
/** Headers to read in search of readable events, for names whose event was erased or expired. */
const REPLACEMENT_EVENTS_MAX = 512;
const GAPS_MAX = 16;

/** The versions in (after, next] that have not been scanned. */
interface Gap {
  next: number;
  readonly after: number;
}

export class Directory {
  readonly #source: DirectorySource;
  readonly #subject: Subject;
  readonly #names: Names;
  /** Oldest first. */
  readonly #gaps: Gap[] = [];
  #head = -1;
  #scanning: Promise<void> | undefined;

  constructor(source: DirectorySource, subject: Subject, bytesMax: number) {
    this.#source = source;
    this.#subject = subject;
    this.#names = new Names(bytesMax);
  }

  get bytes(): number {
    return this.#names.bytes;
  }

  /** Continues the scan, from the event at `head` if it is new. Concurrent calls share one scan. */
  update(head: number): Promise<void> {
    return (this.#scanning ??= this.#scan(head).finally(() => (this.#scanning = undefined)));
  }

  /** Returns only names of events that are readable now. */
  async suggest(text: string, limit: number): Promise<string[]> {
    const found: string[] = [];
    const budget = { events: REPLACEMENT_EVENTS_MAX };
    for (const name of this.#names.search(text)) {
      if (found.length === limit || budget.events === 0) break;
      if (await this.#confirm(name, budget)) found.push(name.text);
    }
    return found;
  }

  /** Moves back along the name's chain to a readable event. Forgets the name if there is none. */
  async #confirm(name: Name, budget: { events: number }): Promise<boolean> {
    // A long erased chain must not use up the budget of the other names.
    for (let left = REPLACEMENT_EVENTS_MAX / 8; left > 0 && budget.events > 0; left--) {
      const { version } = name;
      const header = await this.#header(version);
      if (await this.#isReadable(version, header)) return true;
      // A concurrent request may have moved it.
      if (name.version !== version) continue;
      budget.events -= 1;
      const [, link] = this.#subject.linksOf(header).find(([key]) => key === name.key)!;
      if (link.position === 0) {
        this.#names.delete(name.key);
        return false;
      }
      name.version = link.previous;
      // Lowers its rank, so that later requests reach the names behind it.
      name.count = 1;
    }
    return false;
  }

  async #scan(head: number): Promise<void> {
    const gaps = this.#gaps;
    if (head > this.#head) gaps.push({ next: head, after: this.#head });
    this.#head = Math.max(this.#head, head);
    // Merging two gaps only causes events to be scanned again.
    if (gaps.length > GAPS_MAX) gaps.splice(0, 2, { next: gaps[1]!.next, after: gaps[0]!.after });
    const deadline = performance.now() + SCAN_MS_MAX;
    for (let events = 0, bytes = 0; events < SCAN_EVENTS_MAX; events += STEP_EVENTS) {
      const gap = gaps.at(-1);
      if (!gap || bytes >= SCAN_BYTES_MAX || performance.now() > deadline) return;
      bytes += await this.#step(gap, SCAN_BYTES_MAX - bytes, deadline);
      if (gap.next <= gap.after) gaps.pop();
      await setImmediate();
    }
  }

  /** Scans the newest events of the gap. Returns the number of bytes read. */
  async #step(gap: Gap, bytesMax: number, deadline: number): Promise<number> {
    const wanted = new Map<number, ReturnType<Subject['linksOf']>>();
    const unknown = new Set<string>();
    let version = gap.next;
    for (let left = STEP_EVENTS; left > 0 && version > gap.after; left--) {
      const header = await this.#header(version);
      const links = this.#subject.linksOf(header);
      const isNews = ([key]: (typeof links)[number]) =>
        !unknown.has(key) && (this.#names.get(key)?.version ?? -1) < version;
      const news = links.filter(isNews);
      const isReadable = news.length > 0 && (await this.#isReadable(version, header));
      for (const [key, { position }] of isReadable ? news : []) {
        const known = this.#names.get(key);
        if (known) Object.assign(known, { version, count: position + 1 });
        else {
          unknown.add(key);
          wanted.set(version, links);
        }
      }
      version = await this.#subject.before(version, header, (at) => this.#header(at));
      if (performance.now() > deadline) break;
    }
    const versions = [...wanted.keys()];
    const rows = await this.#source.payloads(versions, bytesMax);
    gap.next = versions[rows.length] ?? version;
    let bytes = 0;
    for (const row of rows) {
      if (!row) continue;
      bytes += row.labels.reduce((sum, { length }) => sum + length, row.payload.length);
      const texts = this.#subject.namesOf(row);
      wanted.get(row.version)!.forEach(([key, { position }], i) => {
        const text = texts[i];
        if (text !== undefined && text.length <= LABEL_BYTES_MAX && unknown.delete(key))
          this.#names.add({ key, text, count: position + 1, version: row.version });
      });
    }
    return bytes;
  }

  #header(version: number): Promise<Header> {
    return this.#source.load([version], () => decodeHeader(this.#source.header(version))!);
  }

  /** Expiry counts at once, although the payload is deleted later. */
  #isReadable(version: number, { stored, given, derived }: Header): Promise<boolean> {
    const source = this.#source;
    return source.load(
      [version],
      () =>
        stored &&
        // Only client events have labels, and reading the entry is slow.
        (given.length + derived.length > 0 || source.entry(version).kind === KIND.client) &&
        isRequired({ entries: source, payloads: source, view: source.view }, version, Date.now()),
    );
  }
}

function previousOf({ position, previous }: Link): number {
  return position === 0 ? -1 : previous;
}
