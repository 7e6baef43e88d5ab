// Describes a feed in words that an application can show to its customer. They say nothing about
// other feeds, or about the causes of the operator's problems.
import { type FeedEntry, type InvalidEntry } from './list.ts';
import { type Schedule } from './schedule.ts';
import { type Item } from './schedule/batch.ts';
import { type Feed } from './schedule/feed.ts';

export const FEED_STATES = ['current', 'catching-up', 'retrying', 'invalid', 'paused'] as const;

/** A busy feed always has events on their way. It is current while they are younger than this. */
const CURRENT_SECONDS = { stream: 10, bucket: 90 };
const CURRENT_MESSAGE = {
  stream: 'Events are delivered as they are logged.',
  bucket: 'Events are delivered about once a minute.',
};

export interface FeedStatus {
  readonly name: string;
  readonly state: (typeof FEED_STATES)[number];
  readonly message: string;
  /** The age of the oldest event that may still have to be delivered. */
  readonly lagSeconds: number;
  /** Every event of the feed before this version is delivered. */
  readonly nextVersion: number | null;
  readonly lastDeliveryAt: string | null;
  readonly lastError: { readonly at: string; readonly message: string } | null;
}

type Progress = Pick<
  Schedule<FeedEntry, Item>,
  'size' | 'tip' | 'violation' | 'logTrouble' | 'ageTrouble' | 'saveTrouble'
>;

const iso = (time: number): string => new Date(time).toISOString();
const sentence = (text: string): string => (text.endsWith('.') ? text : `${text}.`);

export function describeFeed(feed: Feed<FeedEntry, Item>, progress: Progress, now: number): FeedStatus {
  const { entry, batch, read = -1, refused, unreadable } = feed;
  const { deliveredAt, lastError } = feed.history;
  const { size, tip, violation, saveTrouble } = progress;
  const logTrouble = progress.logTrouble ?? progress.ageTrouble;
  const isEarly = feed.awaitsStart(size, now);
  const isBehind = !isEarly && (size === undefined || read < tip);
  const oldest = batch.length > 0 || isBehind || violation ? feed.nextTime : (logTrouble?.since ?? now);
  const lagSeconds = Math.max(0, Math.floor((now - oldest) / 1000));

  function summary(): Pick<FeedStatus, 'state' | 'message'> {
    if (violation)
      return { state: 'paused', message: 'Delivery has stopped, because the audit log failed verification.' };
    if (logTrouble ?? saveTrouble ?? unreadable)
      return {
        state: 'paused',
        message: 'Delivery is paused by a problem at the sender, and will continue where it stopped.',
      };
    if (isEarly)
      return { state: 'paused', message: 'Delivery has not begun, because its start is in the future.' };
    if (refused?.cause.kind === 'provider')
      return {
        state: 'paused',
        message: `${sentence(refused.cause.message)} The destination is not at fault, and delivery will continue where it stopped.`,
      };
    if (refused)
      return { state: 'retrying', message: `${sentence(refused.cause.message)} Delivery is being retried.` };
    if (
      isBehind ||
      lagSeconds >= CURRENT_SECONDS[entry.pace] ||
      (batch.length > 0 && deliveredAt === undefined)
    )
      return { state: 'catching-up', message: 'Earlier events are being delivered.' };
    return { state: 'current', message: CURRENT_MESSAGE[entry.pace] };
  }

  return {
    name: entry.name,
    ...summary(),
    lagSeconds,
    nextVersion: feed.next ?? null,
    lastDeliveryAt: deliveredAt === undefined ? null : iso(deliveredAt),
    lastError: lastError ? { at: iso(lastError.at), message: sentence(lastError.message) } : null,
  };
}

export function describeInvalid({ name, problem }: InvalidEntry, readAt: number): FeedStatus {
  const message = sentence(`The settings are invalid: ${problem}`);
  const lastError = { at: iso(readAt), message };
  return {
    name,
    state: 'invalid',
    message,
    lagSeconds: 0,
    nextVersion: null,
    lastDeliveryAt: null,
    lastError,
  };
}
