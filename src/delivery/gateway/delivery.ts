// Delivers spooled events exactly once, in order. It runs in steps, so that tests can interrupt it
// between any two.
//
//   locate   compare the log with the spool; after a restore, rewind to the first missing event
//   recover  the receipts of events that the log already has
//   send     the next events, and verify their receipt
//   release  events that are archived, or all proven events if the log has no archive
//
// There is no other state: after a crash, a lost response or an error, it restarts at `locate`.
import { ownerOf, SECRET_BYTES } from '../../core/protocol/gateway-owner.ts';
import { isRejection } from '../../client/transport/classify-response.ts';
import { decodeHex, encodeHex, equalBytes } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { hasCode, QedError } from '../../core/base/errors.ts';
import { NOT_INCLUDED, type Inclusion, type RangePosition } from './log-reader.ts';
import {
  endOfPrefix,
  leaveReasons,
  rejectionNotice,
  saltSecretOf,
  type LeaveReason,
  type RangeStatus,
} from './reconcile.ts';
import { type AcceptedEvent, type Spool, type SpoolEvent, type SpoolState, type Location } from './spool.ts';
import { BATCH_EVENTS_MAX, REQUEST_LABELS_MAX } from '../../core/protocol/limits.ts';

/** The log operations that a gateway uses. */
export interface LogClient {
  /** Whether the log still has an event that was proven earlier. */
  readonly has: (location: Location) => Promise<boolean>;
  /**
   * Proves a prefix of the events, which is empty if the log has no such offset. Throws
   * `receipt-mismatch` if it has other events there.
   */
  readonly recover: (events: readonly AcceptedEvent[], at: RangePosition) => Promise<Inclusion>;
  readonly position: (range: number) => Promise<RangeStatus>;
  /** The range of this owner, or else an unclaimed one. */
  readonly rangeFor: (owner: Uint8Array) => Promise<number>;
  readonly claim: (at: RangePosition, follows: SpoolState['follows']) => Promise<void>;
  /** Logs all events or none, and verifies the receipt. */
  readonly send: (events: readonly AcceptedEvent[], at: RangePosition) => Promise<Inclusion>;
}

export type DeliveryEvent =
  | { readonly kind: 'claimed'; readonly range: number }
  /** The gateway switches to a new range. An operator should investigate. */
  | { readonly kind: 'left'; readonly range: number; readonly why: LeaveReason }
  /** The log no longer has `count` retained events. They are delivered again. */
  | { readonly kind: 'rewound'; readonly offset: number; readonly count: number }
  /** The log no longer has some released events: at least the one just before `offset`. */
  | { readonly kind: 'lost'; readonly offset: number }
  /** Events are in the log, but misdated or without their payloads. */
  | { readonly kind: 'alert'; readonly error: QedError }
  | { readonly kind: 'refused'; readonly offset: number; readonly error: QedError };

export interface DeliveryOptions {
  readonly spool: Spool;
  readonly log: LogClient;
  readonly hash: Hash;
  readonly random: (length: number) => Uint8Array;
  /** Milliseconds since 1970. */
  readonly now: () => number;
  readonly onEvent: (event: DeliveryEvent) => void;
  /** Resumes in a new range if delivery had stopped before this start. */
  readonly abandonRange?: boolean | undefined;
  /** Accepts receipts for events whose spooled payloads the log has not stored. */
  readonly allowNotStored?: boolean | undefined;
  /** Stores an event that the log permanently rejects. */
  readonly storeRejected: (event: SpoolEvent, offset: number, reason: string) => Promise<void>;
}

/** Alerts with the same code are all counted, but reported only this often. */
const ALERT_MS = 60_000;
/** The JSON of a batch must fit the API's body limit. */
const BYTES_MAX = 3.9 * 1024 * 1024;
/** How often the archived size is polled while there are events in the spool. */
export const POLL_MS = 1_000;

/** Compares the log with the spool, and decides in which range and where delivery continues. */
export class Delivery {
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  /** The operator's consent to leave a disputed range. It ends with the dispute. */
  #mayAbandon: boolean;
  /** True while the log is expected to be at the first pending event. */
  #isLocated = false;
  #locatedAt = -Infinity;

  constructor(options: DeliveryOptions) {
    this.#options = options;
    this.#sender = new Sender(options);
    this.#mayAbandon = options.abandonRange === true && isDisputed(options.spool);
  }

  /** Runs one step. Returns false if idle. After an error, retry with backoff. */
  async step(): Promise<boolean> {
    const { spool } = this.#options;
    const needsLocate = !this.#isLocated || this.#isPollDue();
    if (!needsLocate && spool.proven.offset === spool.next.offset) return false;
    // Remains false after an error.
    this.#isLocated = false;
    this.#isLocated = await (needsLocate ? this.#locate() : this.#sender.send(spool.state.range!));
    return true;
  }

  #isPollDue(): boolean {
    const { spool, now } = this.#options;
    const { released, proven } = spool.state;
    if (released.offset < proven.offset && isOverLimit(spool, released.offset)) return true;
    // The clock may have been set back.
    return released.offset < spool.next.offset && Math.abs(now() - this.#locatedAt) >= POLL_MS;
  }

  async #locate(): Promise<boolean> {
    const { spool, log, hash, onEvent } = this.#options;
    const { range, isOurs, wanted, follows } = spool.state;
    const owner = ownerOf(hash, secretOf(spool));
    if (range === undefined) {
      await spool.save({ range: (follows ? undefined : wanted) ?? (await log.rangeFor(owner)) });
      return false;
    }
    // Read the position before rewinding, so that the archived size refers to a history that has
    // the retained events.
    const position = await log.position(range);
    if (await this.#rewind()) return false;
    this.#sender.hasArchive = position.archivedSize !== undefined;
    await this.#release(position.archivedSize ?? Infinity);
    if (!position.owner) {
      if (isOurs) return this.#leave(range, 'log-put-back');
      await log.claim(positionIn(this.#options, range), follows).catch(async (error: unknown) => {
        // The range may stay unclaimed, if it is not the one that a bound key can claim.
        if (hasCode(error, 'range-taken')) await spool.save({ range: undefined });
        throw error;
      });
      return false;
    }
    if (!equalBytes(position.owner, owner)) return this.#leave(range, 'taken');
    if (!isOurs) {
      await spool.save({ isOurs: true });
      onEvent({ kind: 'claimed', range });
    }
    return this.#resumeAt(range, position.next);
  }

  /** The offset that the log reports is unsigned, so only receipts advance the spool. */
  async #resumeAt(range: number, offset: number): Promise<boolean> {
    const { spool, now } = this.#options;
    if (offset < spool.proven.offset) return this.#leave(range, 'log-put-back');
    const end = Math.min(offset, spool.next.offset);
    await this.#sender.recover(range, end);
    this.#locatedAt = now();
    const { proven, rangeStart, follows } = spool.state;
    // A range that replaced a shared one has a new secret, so no copy explains another mismatch.
    const isRepeated = proven.offset === rangeStart && follows?.why === leaveReasons['spool-copied'];
    if (proven.offset < end && isRepeated) await spool.save({ disputedEnd: end });
    if (isDisputed(spool)) return this.#leave(range, 'abandoned');
    this.#mayAbandon = false;
    return (
      proven.offset === offset || this.#leave(range, proven.offset < end ? 'spool-copied' : 'spool-put-back')
    );
  }

  #checkUndisputed(): void {
    const { spool } = this.#options;
    if (!isDisputed(spool) || this.#mayAbandon) return;
    throw new QedError(
      'receipt-mismatch',
      `delivery is stopped: no receipt matches the event at offset ${spool.proven.offset} and its payload`,
      {
        hint: 'Find the node or proxy that altered it, then restart once with --abandon-range.',
      },
    );
  }

  /**
   * Makes proven events pending again if the log no longer has them, and returns whether it did. A
   * restore truncates the log, so the events that survive are a prefix.
   */
  async #rewind(): Promise<boolean> {
    const { spool, log, now, onEvent } = this.#options;
    const { released, proven, logStart, rangeStart } = spool.state;
    const end = await endOfPrefix(Math.max(released.offset - 1, logStart), proven.offset, (offset) =>
      log.has(spool.locationOf(offset)),
    );
    if (end === proven.offset) return false;
    const isLost = end < released.offset;
    const offset = Math.max(end, released.offset);
    // A range has no gaps, and no events from before its claim.
    const isLeft = isLost || offset < rangeStart;
    const range = spool.state.range ?? spool.locationOf(end).range;
    await spool.save({
      proven: spool.cursorAt(offset),
      disputedEnd: undefined,
      ...(isLeft ? this.#newRange(range, 'log-put-back', offset) : {}),
      ...(isLost ? { logStart: offset, lostAt: now() } : {}),
    });
    if (isLost) onEvent({ kind: 'lost', offset });
    if (offset < proven.offset) onEvent({ kind: 'rewound', offset, count: proven.offset - offset });
    if (isLeft) onEvent({ kind: 'left', range, why: 'log-put-back' });
    return true;
  }

  /** Only after `rewind`: nothing is released while the log is unreachable, as it may be lost. */
  async #release(archivedSize: number): Promise<void> {
    const { spool } = this.#options;
    const { released, proven } = spool.state;
    const end = await endOfPrefix(
      released.offset,
      proven.offset,
      (offset) => spool.locationOf(offset).version < archivedSize || isOverLimit(spool, offset),
    );
    if (end > released.offset) await spool.save({ released: spool.cursorAt(end) });
  }

  async #leave(range: number, why: LeaveReason): Promise<false> {
    const { spool, onEvent } = this.#options;
    const { isOurs, wanted, follows } = spool.state;
    if (!isOurs && why === 'taken') {
      if (range === wanted && !follows) {
        throw new QedError('range-taken', `range ${range} belongs to another gateway`, {
          hint: 'Start this one with --range auto, or with a free number: qed gateway ranges.',
        });
      }
      await spool.save({ range: undefined });
      return false;
    }
    this.#checkUndisputed();
    await spool.save(this.#newRange(range, why, spool.proven.offset));
    onEvent({ kind: 'left', range, why });
    return false;
  }

  #newRange(old: number, why: LeaveReason, rangeStart: number): Partial<SpoolState> {
    return {
      range: undefined,
      isOurs: false,
      // A copy of this spool must not take part in the new range.
      secret: encodeHex(this.#options.random(SECRET_BYTES)),
      disputedEnd: undefined,
      follows: { range: old, why: leaveReasons[why] },
      rangeStart,
    };
  }
}

/** Turns pending events into proven ones, by sending them or by recovering their receipts. */
class Sender {
  /** Whether the log had an archive when last located. If not, proven events are released. */
  hasArchive = true;
  readonly #options: DeliveryOptions;
  /** When each code of alert was last reported. */
  readonly #alertedAt = new Map<string, number>();
  /** The batch size, which halves after an error and doubles after a success. */
  #eventsMax = BATCH_EVENTS_MAX;

  constructor(options: DeliveryOptions) {
    this.#options = options;
  }

  async send(range: number): Promise<boolean> {
    const { spool, log } = this.#options;
    const at = positionIn(this.#options, range);
    const events = await readBatch(spool, this.#eventsMax);
    try {
      await this.#confirm(this.#requireStored(await log.send(events, at)));
      this.#eventsMax = Math.min(2 * this.#eventsMax, BATCH_EVENTS_MAX);
      return true;
    } catch (error) {
      // An unparseable response counts as a lost one, whose receipt the next step recovers.
      if (hasCode(error, 'receipt-mismatch')) await spool.save({ disputedEnd: at.offset + events.length });
      // After any error: a proxy may also drop the connection of a request that is too large.
      this.#eventsMax = Math.ceil(events.length / 2);
      if (!isRejection(error)) throw error;
      if (events.length === 1) await this.#setAside(events[0]!, at.offset, error);
      return false;
    }
  }

  /** Replaces a rejected event with a notice, so that it does not block later events. */
  async #setAside(event: AcceptedEvent, offset: number, error: QedError): Promise<void> {
    const { spool, hash, onEvent } = this.#options;
    // If the notice is rejected too, the event was not the cause.
    if (event.replaces) throw error;
    await this.#options.storeRejected(event, offset, error.message);
    const notice = rejectionNotice(event.eventDigest, offset, error.message);
    await spool.replace(offset, {
      eventDigest: hash.digest(notice),
      event: notice,
      labels: [],
      tenant: event.tenant,
    });
    onEvent({ kind: 'refused', offset, error });
  }

  /** Confirms pending events before `end`, up to the first one that the log does not prove. */
  async recover(range: number, end: number): Promise<void> {
    const { spool } = this.#options;
    while (spool.proven.offset < end) {
      const events = await readBatch(spool, Math.min(end - spool.proven.offset, BATCH_EVENTS_MAX));
      const inclusion = await this.#provePrefix(events, positionIn(this.#options, range));
      if (inclusion.locations.length === 0) return;
      await this.#confirm(inclusion);
    }
  }

  /** A receipt fails as a whole, so shorter ones are tried: copies of a spool share a prefix. */
  async #provePrefix(events: readonly AcceptedEvent[], at: RangePosition): Promise<Inclusion> {
    try {
      return this.#requireStored(await this.#options.log.recover(events, at));
    } catch (error) {
      // Also a receipt that exceeds the response size limit.
      if (events.length > 1 && hasCode(error, 'receipt-mismatch', 'server-failed'))
        return this.#provePrefix(events.slice(0, events.length >> 1), at);
      if (!hasCode(error, 'receipt-mismatch')) throw error;
      const { replaces, acceptedAt } = events[0]!;
      return replaces ? this.#provePrefix([{ ...replaces, acceptedAt }], at) : NOT_INCLUDED;
    }
  }

  /** The spool has the only copy of a payload that a proxy has replaced with its digest. */
  #requireStored({ locations, alerts }: Inclusion): Inclusion {
    const notStored = alerts.find(({ code }) => code === 'payload-not-stored');
    if (notStored && !this.#options.allowNotStored) throw new QedError('receipt-mismatch', notStored.message);
    return { locations, alerts: alerts.filter((alert) => alert !== notStored) };
  }

  async #confirm({ locations, alerts }: Inclusion): Promise<void> {
    const { spool, now, onEvent } = this.#options;
    const { proven, released } = spool.state;
    const isReleased = !this.hasArchive && released.offset === proven.offset;
    await spool.confirm(locations, {
      alerts: spool.state.alerts + Math.min(alerts.length, 1),
      ...(isReleased ? { released: spool.cursorAt(proven.offset + locations.length) } : {}),
    });
    for (const error of alerts) {
      if (Math.abs(now() - (this.#alertedAt.get(error.code) ?? Infinity)) < ALERT_MS) continue;
      this.#alertedAt.set(error.code, now());
      onEvent({ kind: 'alert', error });
    }
  }
}

const secretOf = (spool: Spool): Uint8Array => decodeHex(spool.state.secret)!;

function positionIn({ spool, hash }: DeliveryOptions, range: number): RangePosition {
  const { offset } = spool.proven;
  const { nonce } = spool.state.starts.findLast((start) => start.offset <= offset)!;
  return { range, secret: secretOf(spool), saltSecret: saltSecretOf(hash, secretOf(spool), nonce), offset };
}

function isDisputed(spool: Spool): boolean {
  return spool.proven.offset < (spool.state.disputedEnd ?? 0);
}

/** Events are retained only in half of the spool, so a stalled archive never blocks new ones. */
function isOverLimit(spool: Spool, offset: number): boolean {
  return spool.cursorAt(spool.next.offset).bytes - spool.cursorAt(offset).bytes > spool.bytesMax / 2;
}

/** The first pending events that fit one request. They share a nonce. */
async function readBatch(spool: Spool, limit: number): Promise<readonly AcceptedEvent[]> {
  const events: AcceptedEvent[] = [];
  let labels = 0;
  let bytes = 0;
  const { offset } = spool.proven;
  const end = spool.state.starts.find((start) => start.offset > offset)?.offset ?? Infinity;
  for await (const event of spool.read(offset, Math.min(limit, end - offset))) {
    labels += event.labels.length;
    bytes += bytesInJson(event);
    if (events.length > 0 && (labels > REQUEST_LABELS_MAX || bytes > BYTES_MAX)) break;
    events.push(event);
  }
  return events;
}

/** An upper bound: text is sent as base64 if escaping would make it longer. */
function bytesInJson({ event, labels, tenant = '' }: SpoolEvent): number {
  return (
    120 +
    3 * tenant.length +
    ((event?.length ?? 0) * 4) / 3 +
    labels.reduce((sum, { length }) => sum + 6 * length + 3, 0)
  );
}
