// Playback controls: play, pause, step, speed and seek.
import { type Timeline } from './timeline.ts';

export interface Player {
  readonly time: number;
  /** Playback speed, relative to real time. */
  readonly speed: number;
  readonly isPlaying: boolean;
  /** Whether playback follows the end of a live trace. */
  readonly isLive: boolean;
}

interface ControlsProps {
  readonly timeline: Timeline;
  readonly player: Player;
  readonly canFollow: boolean;
  readonly onChange: (change: Partial<Player>) => void;
}

const SPEEDS = [0.1, 0.25, 0.5, 1, 2, 5, 10];

export const formatElapsed = (ms: number): string => `${(Math.max(0, ms) / 1_000).toFixed(1)} s`;

export function Controls({ timeline, player, canFollow, onChange }: ControlsProps) {
  const { time, speed, isPlaying, isLive } = player;
  const { begin, end } = timeline;
  const seek = (to: number): void => onChange({ time: to, isPlaying: false, isLive: false });
  const toggle = (): void =>
    onChange({ isPlaying: !isPlaying, time: isPlaying || time < end ? time : begin });
  return (
    <div class="controls">
      <button type="button" onClick={() => seek(timeline.stepFrom(time, 'back'))}>
        Back
      </button>
      <button type="button" class="primary" onClick={toggle}>
        {isPlaying ? 'Pause' : 'Play'}
      </button>
      <button type="button" onClick={() => seek(timeline.stepFrom(time, 'forth'))}>
        Next
      </button>
      {canFollow && !isLive && (
        <button type="button" onClick={() => onChange({ isLive: true, isPlaying: true })}>
          Live
        </button>
      )}
      {!isLive && (
        <select
          aria-label="Speed"
          value={speed}
          onChange={({ currentTarget }) => onChange({ speed: Number(currentTarget.value) })}
        >
          {SPEEDS.map((one) => (
            <option key={one} value={one}>
              {one} ×
            </option>
          ))}
        </select>
      )}
      <input
        type="range"
        aria-label="Time"
        aria-valuetext={formatElapsed(time - begin)}
        min={begin}
        max={Math.max(end, time)}
        step="any"
        value={time}
        onInput={({ currentTarget }) => seek(Number(currentTarget.value))}
      />
      <output>{isLive && isPlaying ? 'live' : formatElapsed(time - begin)}</output>
    </div>
  );
}
