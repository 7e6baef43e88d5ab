// Playback controls: play, pause, step, speed and seek.
import { play, formatElapsed, seek, SPEEDS, type Live, type Player } from './player.ts';
import { type Timeline } from './timeline.ts';

export interface ControlsProps {
  readonly timeline: Timeline;
  readonly player: Player;
  readonly live: Live | undefined;
  readonly onChange: (player: Player) => void;
}

export function Controls({ timeline, player, live, onChange }: ControlsProps) {
  const { time, speed, isPlaying, isLive } = player;
  const { begin, end } = timeline;
  return (
    <div class="controls">
      <button type="button" onClick={() => onChange(seek(player, timeline.stepFrom(time, 'back')))}>
        Back
      </button>
      <button
        type="button"
        class="primary"
        onClick={() => onChange(isPlaying ? { ...player, isPlaying: false } : play(player, timeline))}
      >
        {isPlaying ? 'Pause' : 'Play'}
      </button>
      <button type="button" onClick={() => onChange(seek(player, timeline.stepFrom(time, 'forth')))}>
        Next
      </button>
      {live && !isLive && (
        <button type="button" onClick={() => onChange({ ...player, isLive: true, isPlaying: true })}>
          Live
        </button>
      )}
      {!isLive && (
        <select
          aria-label="Speed"
          value={speed}
          onChange={({ currentTarget }) => onChange({ ...player, speed: Number(currentTarget.value) })}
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
        onInput={({ currentTarget }) => onChange(seek(player, Number(currentTarget.value)))}
      />
      <output>{isLive && isPlaying ? 'live' : formatElapsed(time - begin)}</output>
    </div>
  );
}
