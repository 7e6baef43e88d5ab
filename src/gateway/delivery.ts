// Delivers spooled events exactly once, in order. It runs in steps, so that tests can interrupt it
// between any two.
//
//   locate   compare the log with the spool; after a restore, rewind to the first missing event
//   recover  the receipts of events that the log already has
//   send     the next events, and verify their receipt
//   release  events that are archived, or all proven events if the log has no archive
//
// There is no other state: after a crash, a lost response or an error, it restarts at `locate`.
import { ownerOf, SECRET_BYTES } from '../protocol/gateway-owner.ts';
import { isRejection } from '../client/transport/classify-response.ts';
import { decodeHex, encodeHex, equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { hasCode, QedError } from '../base/errors.ts';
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
import { BATCH_EVENTS_MAX, REQUEST_LABELS_MAX } from '../protocol/limits.ts';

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

export interface Delivery {
  readonly step: () => Promise<boolean>;
}

/** Alerts with the same code are all counted, but reported only this often. */
const ALERT_MS = 60_000;
/** The JSON of a batch must fit the API's body limit. */
const BYTES_MAX = 3.9 * 1024 * 1024;
/** How often the archived size is polled while there are events in the spool. */
export const POLL_MS = 1_000;

export function createDelivery(options: DeliveryOptions): Delivery {
  const { spool, log, hash, now, onEvent } = options;
  /** True while the log is expected to be at the first pending event. */
  let isLocated = false;
  let mayAbandon = options.abandonRange === true && isDisputed();
  const alertedAt = new Map<string, number>();
  let eventsMax = BATCH_EVENTS_MAX;
  let hasArchive = true;
  let locatedAt = -Infinity;

  const secret = (): Uint8Array => decodeHex(spool.state.secret)!;

  function positionIn(range: number): RangePosition {
    const { offset } = spool.proven;
    const { nonce } = spool.state.starts.findLast((start) => start.offset <= offset)!;
    return { range, secret: secret(), saltSecret: saltSecretOf(hash, secret(), nonce), offset };
  }

  function isDisputed(): boolean {
    return spool.proven.offset < (spool.state.disputedEnd ?? 0);
  }

  /** Runs one step. Returns false if idle. After an error, retry with backoff. */
  async function step(): Promise<boolean> {
    const needsLocate = !isLocated || isPollDue();
    if (!needsLocate && spool.proven.offset === spool.next.offset) return false;
    // Remains false after an error.
    isLocated = false;
    isLocated = await (needsLocate ? locate() : send(spool.state.range!));
    return true;
  }

  function isPollDue(): boolean {
    const { released, proven } = spool.state;
    if (released.offset < proven.offset && isOverLimit(released.offset)) return true;
    // The clock may have been set back.
    return released.offset < spool.next.offset && Math.abs(now() - locatedAt) >= POLL_MS;
  }

  /** Events are retained only in half of the spool, so a stalled archive never blocks new ones. */
  function isOverLimit(offset: number): boolean {
    return spool.cursorAt(spool.next.offset).bytes - spool.cursorAt(offset).bytes > spool.bytesMax / 2;
  }

  async function locate(): Promise<boolean> {
    const { range, isOurs, wanted, follows } = spool.state;
    const owner = ownerOf(hash, secret());
    if (range === undefined) {
      await spool.save({ range: (follows ? undefined : wanted) ?? (await log.rangeFor(owner)) });
      return false;
    }
    // In this order, so that the archived size refers to a history that has the retained events.
    const position = await log.position(range);
    if (await rewind()) return false;
    hasArchive = position.archivedSize !== undefined;
    await release(position.archivedSize ?? Infinity);
    if (!position.owner) {
      if (isOurs) return leave(range, 'log-put-back');
      await log.claim(positionIn(range), follows).catch(async (error: unknown) => {
        // The range may stay unclaimed, if it is not the one that a bound key can claim.
        if (hasCode(error, 'range-taken')) await spool.save({ range: undefined });
        throw error;
      });
      return false;
    }
    if (!equalBytes(position.owner, owner)) return leave(range, 'taken');
    if (!isOurs) {
      await spool.save({ isOurs: true });
      onEvent({ kind: 'claimed', range });
    }
    return resumeAt(range, position.next);
  }

  /** The offset that the log reports is unsigned, so only receipts advance the spool. */
  async function resumeAt(range: number, offset: number): Promise<boolean> {
    if (offset < spool.proven.offset) return leave(range, 'log-put-back');
    const end = Math.min(offset, spool.next.offset);
    await recover(range, end);
    locatedAt = now();
    const { proven, rangeStart, follows } = spool.state;
    // A range that replaced a shared one has a new secret, so no copy explains another mismatch.
    const isRepeated = proven.offset === rangeStart && follows?.why === leaveReasons['spool-copied'];
    if (proven.offset < end && isRepeated) await spool.save({ disputedEnd: end });
    if (isDisputed()) return leave(range, 'abandoned');
    mayAbandon = false;
    return proven.offset === offset || leave(range, proven.offset < end ? 'spool-copied' : 'spool-put-back');
  }

  function checkUndisputed(): void {
    if (!isDisputed() || mayAbandon) return;
    throw new QedError(
      'receipt-mismatch',
      `delivery is stopped: no receipt matches the event at offset ${spool.proven.offset} and its payload`,
      {
        hint: 'Find the node or proxy that altered it, then restart once with --abandon-range. If the log stores only digests, use --no-send-events.',
      },
    );
  }

  /**
   * Makes proven events pending again if the log no longer has them, and returns whether it did. A
   * restore truncates the log, so the events that survive are a prefix.
   */
  async function rewind(): Promise<boolean> {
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
      ...(isLeft ? newRange(range, 'log-put-back', offset) : {}),
      ...(isLost ? { logStart: offset, lostAt: now() } : {}),
    });
    if (isLost) onEvent({ kind: 'lost', offset });
    if (offset < proven.offset) onEvent({ kind: 'rewound', offset, count: proven.offset - offset });
    if (isLeft) onEvent({ kind: 'left', range, why: 'log-put-back' });
    return true;
  }

  /** Only after `rewind`: nothing is released while the log is unreachable, as it may be lost. */
  async function release(archivedSize: number): Promise<void> {
    const { released, proven } = spool.state;
    const end = await endOfPrefix(
      released.offset,
      proven.offset,
      (offset) => spool.locationOf(offset).version < archivedSize || isOverLimit(offset),
    );
    if (end > released.offset) await spool.save({ released: spool.cursorAt(end) });
  }

  async function leave(range: number, why: LeaveReason): Promise<false> {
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
    checkUndisputed();
    await spool.save(newRange(range, why, spool.proven.offset));
    onEvent({ kind: 'left', range, why });
    return false;
  }

  function newRange(old: number, why: LeaveReason, rangeStart: number): Partial<SpoolState> {
    return {
      range: undefined,
      isOurs: false,
      // A copy of this spool must not take part in the new range.
      secret: encodeHex(options.random(SECRET_BYTES)),
      disputedEnd: undefined,
      follows: { range: old, why: leaveReasons[why] },
      rangeStart,
    };
  }

  async function send(range: number): Promise<boolean> {
    const at = positionIn(range);
    const events = await readBatch(eventsMax);
    try {
      await confirm(requireStored(await log.send(events, at)));
      eventsMax = Math.min(2 * eventsMax, BATCH_EVENTS_MAX);
      return true;
    } catch (error) {
      if (hasCode(error, 'receipt-mismatch', 'proof-malformed'))
        await spool.save({ disputedEnd: at.offset + events.length });
      // After any error: a proxy may also drop the connection of a request that is too large.
      eventsMax = Math.ceil(events.length / 2);
      if (!isRejection(error)) throw error;
      if (events.length === 1) await setAside(events[0]!, at.offset, error);
      return false;
    }
  }

  /** The first pending events that fit one request. They share a nonce. */
  async function readBatch(limit: number): Promise<readonly AcceptedEvent[]> {
    const events: AcceptedEvent[] = [];
    let [labels, bytes] = [0, 0];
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

  /** Replaces a rejected event with a notice, so that it does not block later events. */
  async function setAside(event: AcceptedEvent, offset: number, error: QedError): Promise<void> {
    // If the notice is rejected too, the event was not the cause.
    if (event.replaces) throw error;
    await options.storeRejected(event, offset, error.message);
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
  async function recover(range: number, end: number): Promise<void> {
    while (spool.proven.offset < end) {
      const events = await readBatch(Math.min(end - spool.proven.offset, BATCH_EVENTS_MAX));
      const inclusion = await provePrefix(events, positionIn(range));
      if (inclusion.locations.length === 0) return;
      await confirm(inclusion);
    }
  }

  /** A receipt fails as a whole, so shorter ones are tried: copies of a spool share a prefix. */
  async function provePrefix(events: readonly AcceptedEvent[], at: RangePosition): Promise<Inclusion> {
    try {
      return requireStored(await log.recover(events, at));
    } catch (error) {
      // Also a receipt that exceeds the response size limit.
      if (events.length > 1 && hasCode(error, 'receipt-mismatch', 'server-failed'))
        return provePrefix(events.slice(0, events.length >> 1), at);
      if (!hasCode(error, 'receipt-mismatch')) throw error;
      const { replaces, acceptedAt } = events[0]!;
      return replaces ? provePrefix([{ ...replaces, acceptedAt }], at) : NOT_INCLUDED;
    }
  }

  /** The spool has the only copy of a payload that a proxy has replaced with its digest. */
  function requireStored({ locations, alerts }: Inclusion): Inclusion {
    const notStored = alerts.find(({ code }) => code === 'payload-not-stored');
    if (notStored && !options.allowNotStored) throw new QedError('receipt-mismatch', notStored.message);
    return { locations, alerts: alerts.filter((alert) => alert !== notStored) };
  }

  async function confirm({ locations, alerts }: Inclusion): Promise<void> {
    const { proven, released } = spool.state;
    const isReleased = !hasArchive && released.offset === proven.offset;
    await spool.confirm(locations, {
      alerts: spool.state.alerts + Math.min(alerts.length, 1),
      ...(isReleased ? { released: spool.cursorAt(proven.offset + locations.length) } : {}),
    });
    for (const error of alerts) {
      if (Math.abs(now() - (alertedAt.get(error.code) ?? Infinity)) < ALERT_MS) continue;
      alertedAt.set(error.code, now());
      onEvent({ kind: 'alert', error });
    }
  }

  return { step };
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
