// Draws a cluster: its nodes in a ring, what each has in its log, and the messages between them.
// The caller supplies a timeline, which may be live.
import { useEffect, useRef, useState } from 'preact/hooks';
import { type ClusterView } from './cluster-view.ts';
import { Controls } from './controls.tsx';
import { ClusterDiagram } from './cluster-diagram.tsx';
import { advance, play, formatElapsed, seek, type Live, type Player } from './player.ts';
import { describeNode } from './describe-events.ts';
import { type Timeline } from './timeline.ts';

export interface WatchProps {
  readonly timeline: Timeline;
  readonly live?: Live | undefined;
  /** Initial playback speed. */
  readonly speed?: number;
}

/** Minimum display time per message. */
const SHOWN_MS = 300;
const TRANSITIONS_SHOWN = 5;
const READABLE_SPEED = 0.25;

export function Watch({ timeline, live, speed = 1 }: WatchProps) {
  const [player, setPlayer] = usePlayer(timeline, live, speed);
  const { time } = player;
  const shownMs = SHOWN_MS * player.speed;
  const view = timeline.viewAt(time);

  function press(event: KeyboardEvent): void {
    const { target, key } = event;
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    if (target instanceof HTMLElement && /^(INPUT|SELECT|BUTTON|TEXTAREA)$/.test(target.tagName)) return;
    if (key === ' ') setPlayer(player.isPlaying ? { ...player, isPlaying: false } : play(player, timeline));
    else if (key === 'ArrowRight') setPlayer(seek(player, timeline.stepFrom(time, 'forth')));
    else if (key === 'ArrowLeft') setPlayer(seek(player, timeline.stepFrom(time, 'back')));
    else return;
    event.preventDefault();
  }

  return (
    <div class="watch" onKeyDown={press}>
      {view.note !== undefined && <p class="story">{view.note}</p>}
      <ClusterDiagram
        view={view}
        flights={timeline.flightsAt(time, shownMs)}
        adds={timeline.addsAt(time, shownMs)}
        progressOf={(at) => (time - at) / shownMs}
      />
      <Controls timeline={timeline} player={player} live={live} onChange={setPlayer} />
      <EventDescriptions timeline={timeline} player={player} view={view} />
      <Legend />
    </div>
  );
}

/** Advances playback on each animation frame. */
function usePlayer(timeline: Timeline, live: Live | undefined, speed: number) {
  const [player, setPlayer] = useState<Player>(() => ({
    time: live?.now() ?? timeline.begin,
    speed,
    // Do not autoplay recordings if the user prefers reduced motion.
    isPlaying: live !== undefined || !matchMedia('(prefers-reduced-motion: reduce)').matches,
    isLive: live !== undefined,
  }));
  const [, setChanges] = useState(0);
  /** A ref, because the caller may pass a new object on each render. */
  const present = useRef(live?.now);
  present.current = live?.now;
  const { isPlaying } = player;
  useEffect(() => {
    if (!isPlaying) return timeline.onChange(() => setChanges((count) => count + 1));
    let last = performance.now();
    let frame = requestAnimationFrame(function draw(now) {
      const elapsedMs = Math.max(0, now - last);
      last = now;
      setPlayer((before) =>
        before.isLive && present.current
          ? { ...before, time: present.current() }
          : advance(before, elapsedMs, timeline.end),
      );
      frame = requestAnimationFrame(draw);
    });
    return () => cancelAnimationFrame(frame);
  }, [timeline, isPlaying]);
  return [player, setPlayer] as const;
}

interface EventDescriptionsProps {
  readonly timeline: Timeline;
  readonly player: Player;
  readonly view: ClusterView;
}

/**
 * Text version of the diagram. Messages are shown only at readable speeds, and announced to screen
 * readers only when paused.
 */
function EventDescriptions({ timeline, player: { time, isPlaying, speed }, view }: EventDescriptionsProps) {
  const transitions = timeline.eventsUntil(time, TRANSITIONS_SHOWN, true);
  const [step] = isPlaying && speed > READABLE_SPEED ? [] : timeline.eventsUntil(time, 1);
  return (
    <div class="told">
      <p class="step" aria-live={isPlaying ? 'off' : 'polite'}>
        {step?.text}
      </p>
      <ol aria-live="polite" aria-label="Recent events">
        {transitions.map(({ at, text }, place) => (
          <li key={`${at} ${place}`}>
            <time>{formatElapsed(at - timeline.begin)}</time> {text}
          </li>
        ))}
      </ol>
      <ul class="unseen" aria-label="Nodes">
        {view.nodes.map((node) => (
          <li key={node.name}>{describeNode(node)}</li>
        ))}
      </ul>
    </div>
  );
}

const LEGEND = [
  ['message entries', 'log entries'],
  ['message vote', 'votes'],
  ['message beat', 'heartbeats'],
  ['lost', 'lost'],
  ['add', 'events from clients'],
  ['committed', 'committed'],
  ['open', 'not yet committed'],
] as const;

function Legend() {
  return (
    <ul class="legend">
      {LEGEND.map(([look, what]) => (
        <li key={what}>
          <svg viewBox="0 0 14 14" aria-hidden="true">
            <Sign look={look} />
          </svg>
          {what}
        </li>
      ))}
    </ul>
  );
}

function Sign({ look }: { readonly look: (typeof LEGEND)[number][0] }) {
  if (look === 'lost') return <path class={look} d="M3 3 l8 8 m0 -8 l-8 8" />;
  if (look === 'committed' || look === 'open')
    return <rect class={look} x="1" y="3" width="12" height="8" rx="2" />;
  if (look === 'add') return <rect class={look} x="2" y="2" width="10" height="10" rx="2" />;
  return <circle class={look} cx="7" cy="7" r={look === 'message beat' ? 2.5 : 5} />;
}
