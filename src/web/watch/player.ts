// Trace playback state, as pure functions.

export interface Player {
  readonly time: number;
  /** Playback speed relative to real time. */
  readonly speed: number;
  readonly isPlaying: boolean;
  /** Whether playback follows the end of a live trace. */
  readonly isLive: boolean;
}

/** A live trace source. */
export interface Live {
  /** The current trace time. Called on every frame. */
  readonly now: () => number;
}

export const SPEEDS = [0.1, 0.25, 0.5, 1, 2, 5, 10] as const;

/** Advances by the elapsed real time. Playback stops at the end of the trace. */
export function advance(player: Player, elapsedMs: number, end: number): Player {
  if (!player.isPlaying || player.isLive) return player;
  const time = player.time + elapsedMs * player.speed;
  return time < end ? { ...player, time } : { ...player, time: end, isPlaying: false };
}

/** Jumps to a time and pauses. */
export function seek(player: Player, time: number): Player {
  return { ...player, time, isPlaying: false, isLive: false };
}

/** Resumes playback, or restarts it if it has reached the end. */
export function play(
  player: Player,
  { begin, end }: { readonly begin: number; readonly end: number },
): Player {
  return { ...player, time: player.time < end ? player.time : begin, isPlaying: true };
}

/** "0:07.3" after 7,300 ms. */
export function formatElapsed(ms: number): string {
  const tenths = Math.round(Math.max(0, ms) / 100);
  const seconds = `${Math.floor(tenths / 10) % 60}`.padStart(2, '0');
  return `${Math.floor(tenths / 600)}:${seconds}.${tenths % 10}`;
}
