// Draws a cluster: its nodes in a ring, what each has in its log, and the messages between them.
// The caller supplies a timeline, which may be live.
import { useState, useLayoutEffect } from 'preact/hooks';
import { Controls, type Player, formatElapsed } from './controls.tsx';
import { ClusterDiagram } from './cluster-diagram.tsx';
import { describeNode } from './describe-events.ts';
import { type Timeline } from './timeline.ts';

export interface WatchProps {
  readonly timeline: Timeline;
  /** The current time of a live trace. */
  readonly present?: () => number;
  /** Initial playback speed. */
  readonly speed?: number;
}

/** Minimum display time per message. */
const SHOWN_MS = 300;
const TRANSITIONS_SHOWN = 5;
const READABLE_SPEED = 0.25;

const LEGEND = [
  ['entries', '●', 'log entries'],
  ['vote', '●', 'votes'],
  ['beat', '•', 'heartbeats'],
  ['lost', '✕', 'lost'],
  ['add', '■', 'events from clients'],
  ['committed', '▬', 'committed'],
  ['open', '▭', 'not yet committed'],
];

export function Watch(props: WatchProps) {
  const { timeline, present } = props;
  const [player, onChange] = usePlayer(props);
  const { time, isPlaying, speed } = player;
  const { note, nodes } = timeline.viewAt(time);
  // Messages are described only at readable speeds, and announced only when paused.
  const [step] = isPlaying && speed > READABLE_SPEED ? [] : timeline.eventsUntil(time, 1);
  return (
    <div class="watch">
      {note !== undefined && <p class="story">{note}</p>}
      <ClusterDiagram timeline={timeline} time={time} shownMs={SHOWN_MS * speed} />
      <Controls timeline={timeline} player={player} canFollow={present !== undefined} onChange={onChange} />
      <p class="story quiet" aria-live={isPlaying ? 'off' : 'polite'}>
        {step?.text}
      </p>
      <ol aria-live="polite" aria-label="Recent events">
        {timeline.eventsUntil(time, TRANSITIONS_SHOWN, ['state', 'life']).map(({ at, text }, place) => (
          <li key={`${at} ${place}`}>
            <time class="quiet">{formatElapsed(at - timeline.begin)}</time> {text}
          </li>
        ))}
      </ol>
      <ul class="offscreen" aria-label="Nodes">
        {nodes.map((node) => (
          <li key={node.name}>{describeNode(node)}</li>
        ))}
      </ul>
      <ul class="legend quiet">
        {LEGEND.map(([look, sign, meaning]) => (
          <li key={look}>
            <span class={look}>{sign}</span> {meaning}
          </li>
        ))}
      </ul>
    </div>
  );
}

/** Advances playback on each animation frame, until the end of the trace. */
function usePlayer({ timeline, present, speed = 1 }: WatchProps) {
  const [player, setPlayer] = useState<Player>({
    time: present?.() ?? timeline.begin,
    speed,
    // Do not autoplay recordings if the user prefers reduced motion.
    isPlaying: present !== undefined || !matchMedia('(prefers-reduced-motion: reduce)').matches,
    isLive: present !== undefined,
  });
  const change = (fields: Partial<Player>): void => setPlayer({ ...player, ...fields });
  useLayoutEffect(() => {
    if (!player.isPlaying) return undefined;
    const start = performance.now();
    let frame = requestAnimationFrame(function draw() {
      const time = Math.min(timeline.end, player.time + (performance.now() - start) * player.speed);
      change(player.isLive && present ? { time: present() } : { time, isPlaying: time < timeline.end });
      frame = requestAnimationFrame(draw);
    });
    return () => cancelAnimationFrame(frame);
  }, [player.isPlaying, player.isLive, player.speed]);
  return [player, change] as const;
}
