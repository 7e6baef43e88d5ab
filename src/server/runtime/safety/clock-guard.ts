// Detects jumps of the wall clock by comparing it with the monotonic clock. Pure.
//
// A jump cannot be told from a suspend or a long stop. Expiry can wait, so it pauses once the wall
// clock has gained a day in total. Appends cannot, so timestamps leave the wall clock only when it
// gains 30 days at once while the node runs.
import { RELEASED } from './clock-skew.ts';

const DAY_MS = 86_400_000;
/** The error of the wall clock up to which expiry continues. */
export const EXPIRY_GAIN_MS_MAX = DAY_MS;
const TIMESTAMP_GAIN_MS_MAX = 30 * DAY_MS;

export interface ClockReading {
  readonly wall: number;
  readonly monotonic: number;
}

export interface GuardedTime {
  /** The time without the unconfirmed gains of the wall clock. */
  readonly trusted: number;
  /** The time for new events. */
  readonly timestamp: number;
  readonly isExpiryPaused: boolean;
  /** True if `timestamp` comes from the monotonic clock. */
  readonly isMonotonic: boolean;
}

export type SavedTime = Omit<GuardedTime, 'isExpiryPaused'>;

export class ClockGuard {
  /**
   * Added to the monotonic clock. Follows a clock that is set back, so that its return is a gain:
   * the events in between were backdated, and would expire early.
   */
  #trustedOffset = Infinity;
  /** Does not follow a clock that is set back, so that timestamps return with it. */
  #timestampOffset: number | undefined;

  observe({ wall, monotonic }: ClockReading): GuardedTime {
    const offset = wall - monotonic;
    const expected = this.#timestampOffset ?? offset;
    const isMonotonic = offset - expected > TIMESTAMP_GAIN_MS_MAX;
    // An unset clock dates no event, so it is no reference.
    if (wall >= RELEASED) {
      this.#trustedOffset = Math.min(this.#trustedOffset, offset);
      if (!isMonotonic) this.#timestampOffset = Math.max(expected, offset);
    }
    const trusted = Math.min(wall, Math.round(monotonic + this.#trustedOffset));
    return {
      trusted,
      timestamp: isMonotonic ? Math.round(monotonic + expected) : wall,
      isExpiryPaused: wall - trusted > EXPIRY_GAIN_MS_MAX,
      isMonotonic,
    };
  }

  /** Continues from an earlier run. */
  resume({ wall, monotonic }: ClockReading, saved: SavedTime): void {
    if (wall < RELEASED || wall - saved.trusted > EXPIRY_GAIN_MS_MAX)
      this.#trustedOffset = saved.trusted - monotonic;
    if (saved.isMonotonic) this.#timestampOffset = saved.timestamp - monotonic;
  }

  /** Ends a pause if a time from a trusted source agrees with the wall clock. */
  confirm({ wall, monotonic }: ClockReading, time: number): void {
    if (wall < RELEASED || Math.abs(wall - time) > EXPIRY_GAIN_MS_MAX) return;
    // Never beyond the source, or nodes could confirm each other a day at a time.
    this.#trustedOffset = Math.min(wall, time) - monotonic;
    this.#timestampOffset = wall - monotonic;
  }
}
