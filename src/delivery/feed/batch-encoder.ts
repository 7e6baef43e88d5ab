// Turns a feed's candidates into the events of one request: selects the matches, looks up their
// names, and encodes them. A step that is slow shortens the batch, so that it is still fresh.
import { type Match } from '../../core/search/verify/match.ts';
import { BATCH_BYTES_MAX } from './batches.ts';
import { NameLookup } from './names/lookup.ts';
import { type Names } from './names/parties.ts';
import { type Ask, type Failure } from './names/route.ts';
import { type Protocol } from './protocol.ts';
import { type Refusal } from './schedule.ts';
import { type Candidate } from './source.ts';
import { ThreadShare } from './thread-share.ts';

/** A batch with less time left may expire before its request starts. */
const LATE_MS = 3_000;
/** How long the results for a late batch can be reused. */
const REUSE_MS = 60_000;
/** A tenant keeps no further late results once it has this many bytes of them. */
const LATE_BYTES_MAX = 2 * BATCH_BYTES_MAX;

export interface Batch {
  readonly events: readonly Uint8Array[];
  /** The versions of the first and the last event, if there is any. */
  readonly first: number;
  readonly last: number;
  /** The number of candidates before the first match. */
  readonly skipped: number;
  /** The number of candidates that the batch covers. */
  readonly covered: number;
  /** The checkpoint that the destination has once it accepts the batch. */
  readonly checkpoint: string | undefined;
  /** Why the batch has no events, although a candidate matches. */
  readonly refusal?: Refusal;
  /** Instead of events, the candidates that do not match, if they are most of an early attempt. */
  readonly misses?: ReadonlySet<Candidate>;
}

/** The encoder keeps a feed's state for as long as this object exists. */
interface EncodedFeed {
  readonly tenant?: string | undefined;
  readonly destination: { readonly protocol: Protocol };
}

interface Attempt {
  readonly items: readonly Candidate[];
  readonly freshUntil: number;
  /** True if a few matches should wait for more. */
  readonly isEarly?: boolean;
  /** The last event carries its checkpoint, unless it is this one. */
  readonly delivered: string | undefined;
}

/** The result of the slow steps for one candidate. */
interface Prepared extends Pick<Candidate, 'version' | 'bytes'> {
  readonly match: Match | undefined;
  readonly names?: Names | undefined;
}

interface Late {
  readonly at: number;
  readonly prepared: readonly Prepared[];
  readonly bytes: number;
}

const bytesOf = (all: readonly Pick<Candidate, 'bytes'>[]): number =>
  all.reduce((sum, { bytes }) => sum + bytes, 0);

export class BatchEncoder {
  readonly #askNames: Ask | undefined;
  readonly #thread = new ThreadShare();
  readonly #lookups = new WeakMap<EncodedFeed, NameLookup>();
  /**
   * One query, or the wait for one lookup, can outlast a payload's freshness every time. So its
   * result serves the next attempt, which has read the event again. The oldest comes first.
   */
  readonly #late = new Map<EncodedFeed, Late>();

  /** One ID of the latest lookup that the route for names has answered. */
  #answered: { readonly tenant: string | null; readonly ids: readonly string[] } | undefined;

  constructor(askNames?: Ask) {
    this.#askNames =
      askNames &&
      (async (tenant, ids, signal) => {
        const reply = await askNames(tenant, ids, signal);
        if (reply.kind === 'found' && ids.length > 0) this.#answered = { tenant, ids: ids.slice(0, 1) };
        return reply;
      });
  }

  async encode(feed: EncodedFeed, attempt: Attempt, signal: AbortSignal): Promise<Batch> {
    const { items, freshUntil } = attempt;
    const { protocol } = feed.destination;
    const reused = this.#takeLate(feed, items);
    if (reused && reused.length > 0) return batchOf(reused, attempt, protocol);
    // A late event that cannot be reused has no payload, so alone it is prepared in time.
    const candidates = reused ? items.slice(0, 1) : items;

    const halfway = () => (Date.now() + freshUntil) / 2;
    const selected = await this.#thread.run(feed.tenant ?? '', select(candidates, halfway(), signal));
    const misses = selected.flatMap(({ match }, at) => (match ? [] : items[at]!));
    if (attempt.isEarly && bytesOf(misses) > bytesOf(selected) / 2)
      return { ...batchOf([], attempt, protocol), misses: new Set(misses) };
    const { prepared, failure } = await this.#addNames(feed, selected, halfway(), signal);
    const batch = batchOf(prepared, attempt, protocol);
    if (Date.now() > freshUntil - LATE_MS) this.#keepLate(feed, prepared.slice(batch.skipped, batch.covered));
    if (!failure || batch.events.length > 0) return batch;
    const tenant = selected[batch.skipped]?.match?.tenant ?? null;
    const dependsOnData = failure.kind === 'failed' && (await this.#isRouteWorking(tenant, signal));
    const message = `The provider's route for names ${failure.reason}`;
    return { ...batch, refusal: { kind: 'provider', message, dependsOnData } };
  }

  /**
   * Repeats a lookup that has worked for another tenant. A request without IDs is the second
   * choice, because a route whose database is down may still answer it.
   */
  async #isRouteWorking(failing: string | null, signal: AbortSignal): Promise<boolean> {
    const known = this.#answered;
    const { tenant, ids } = known && known.tenant !== failing ? known : { tenant: failing, ids: [] };
    return (await this.#askNames?.(tenant, ids, signal))?.kind === 'found';
  }

  /** Late results outlive their batch, and so its account. A feed without room has a later turn. */
  #keepLate(feed: EncodedFeed, prepared: readonly Prepared[]): void {
    const kept = [...this.#late].flatMap(([{ tenant }, late]) => (tenant === feed.tenant ? late : []));
    if (bytesOf(kept) < LATE_BYTES_MAX)
      this.#late.set(feed, { at: Date.now(), prepared, bytes: bytesOf(prepared) });
  }

  /** If the items were late, returns the results for those first ones that are unchanged. */
  #takeLate(feed: EncodedFeed, items: readonly Candidate[]): readonly Prepared[] | undefined {
    for (const [owner, { at }] of this.#late) {
      if (Date.now() <= at + REUSE_MS) break;
      this.#late.delete(owner);
    }
    const late = this.#late.get(feed);
    this.#late.delete(feed);
    if (!late || late.prepared[0]?.version !== items[0]?.version) return undefined;
    const end = late.prepared.findIndex(
      ({ version, bytes, match }, at) =>
        version !== items[at]?.version ||
        bytes !== items[at].bytes ||
        // Without a payload, the size would not show an erasure of the labels.
        (match && !match.payload?.length),
    );
    return end < 0 ? late.prepared : late.prepared.slice(0, end);
  }

  async #addNames(
    feed: EncodedFeed,
    selected: readonly Prepared[],
    stopAt: number,
    signal: AbortSignal,
  ): Promise<{ readonly prepared: readonly Prepared[]; readonly failure?: Failure | undefined }> {
    if (!this.#askNames) return { prepared: selected };
    if (!this.#lookups.has(feed)) this.#lookups.set(feed, new NameLookup(this.#askNames));
    const matches = selected.flatMap(({ match }) => match ?? []);
    const { names, failure } = await this.#lookups.get(feed)!.find(matches, stopAt, signal);
    const prepared: Prepared[] = [];
    let named = 0;
    for (const one of selected) {
      if (one.match && named === names.length) break;
      prepared.push(one.match ? { ...one, names: names[named++] } : one);
    }
    return { prepared, failure };
  }
}

/** Evaluates the query for a prefix of the candidates: at least one, unless it is aborted. */
function* select(candidates: readonly Candidate[], stopAt: number, signal: AbortSignal) {
  const selected: Prepared[] = [];
  let payloadBytes = 0;
  for (const { version, bytes, match } of candidates) {
    const steps = match();
    let step: IteratorResult<void, Match | undefined> | undefined;
    while (!step?.done) {
      if (signal.aborted || (selected.length > 0 && Date.now() > stopAt)) return selected;
      step = steps.next();
      yield;
    }
    selected.push({ version, bytes, match: step.value });
    payloadBytes += step.value?.payload?.length ?? 0;
    if (payloadBytes > BATCH_BYTES_MAX) break;
  }
  return selected;
}

function batchOf(prepared: readonly Prepared[], { items, delivered }: Attempt, { encode }: Protocol): Batch {
  const events: Uint8Array[] = [];
  let last: Prepared | undefined;
  let checkpoint = delivered;
  let skipped = 0;
  let covered = 0;
  let bytes = 0;
  for (const one of prepared) {
    if (one.match) {
      const event = encode(one.match, undefined, one.names);
      bytes += event.length;
      if (last && bytes > BATCH_BYTES_MAX) break;
      events.push(event);
      last = one;
      ({ checkpoint } = items[covered]!);
    } else if (!last) skipped++;
    covered++;
  }
  if (last?.match && checkpoint !== delivered)
    events[events.length - 1] = encode(last.match, checkpoint, last.names);
  return {
    events,
    first: items[skipped]?.version ?? -1,
    last: last?.version ?? -1,
    skipped,
    covered,
    checkpoint,
  };
}
