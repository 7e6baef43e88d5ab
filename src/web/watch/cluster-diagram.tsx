// Renders the cluster at one point in time.
import { type MessageType } from '../../server/consensus/raft/messages.ts';
import { linkName, type NodeView } from './cluster-view.ts';
import { beside, isAbove, placeNodes, pointOn, segmentBetween, type Ring } from './layout.ts';
import { describeRole } from './describe-events.ts';
import { type Timeline } from './timeline.ts';

export interface ClusterDiagramProps {
  readonly timeline: Timeline;
  readonly time: number;
  /** Minimum time for which a message or an add is drawn, in trace time. */
  readonly shownMs: number;
}

/** Number of trailing log entries drawn per node. */
const ENTRIES_SHOWN = 6;
const ADD_DISTANCE = 40;

export function ClusterDiagram({ timeline, time, shownMs }: ClusterDiagramProps) {
  const { nodes, cuts } = timeline.viewAt(time);
  const ring = placeNodes(nodes.map(({ name }) => name));
  const lastOfAll = Math.max(0, ...nodes.map(({ last }) => last));
  return (
    <svg viewBox={ring.viewBox} aria-hidden>
      {[...ring.positions].map(([from, start], _, all) =>
        all.map(([to, end]) => {
          const [a, b] = segmentBetween(start, end, ring.radius);
          const look = cuts.has(linkName(from, to)) ? 'cut' : undefined;
          return from !== to && <line class={look} x1={a.x} y1={a.y} x2={b.x} y2={b.y} />;
        }),
      )}
      {timeline.flightsAt(time, shownMs).map(({ flight: { message }, progress, isLost }) => {
        const from = ring.positions.get(message.from);
        const to = ring.positions.get(message.to);
        if (!from || !to) return null;
        const { x, y } = pointOn(segmentBetween(from, to, ring.radius), progress);
        const [kind, radius] = messageStyle(message.type);
        return isLost ? (
          <path class="lost" d={`M${x - 4} ${y - 4} l8 8 m0 -8 l-8 8`} />
        ) : (
          <circle class={message.reject === true ? 'refused' : kind} cx={x} cy={y} r={radius} />
        );
      })}
      {timeline.addsAt(time, shownMs).map(({ at, node }) => {
        const point = ring.positions.get(node);
        if (!point) return null;
        const { x, y } = beside(point, ring.radius, ADD_DISTANCE * (1 - (time - at) / shownMs));
        return <rect class="add" x={x - 5} y={y - 5} width="10" height="10" rx="2" />;
      })}
      {nodes.map((node) => (
        <Node
          key={node.name}
          node={node}

          ring={ring}
          lastOfAll={lastOfAll}
        />
      ))}
    </svg>
  );
}

/** CSS class and radius. Responses are smaller than requests. */
function messageStyle(type: MessageType): readonly [string, number] {
  const size = type.endsWith('Response') ? 4 : 6;
  if (/Heartbeat|ReadIndex/.test(type)) return ['beat', 2.5];
  return [/^(?:AppendEntries|ForwardRecord|InstallSnapshot)/.test(type) ? 'entries' : 'vote', size];
}

interface NodeProps {
  readonly node: NodeView;
  readonly ring: Ring;
  readonly lastOfAll: number;
}

function Node({ node, ring: { positions, radius }, lastOfAll }: NodeProps) {
  const { x, y } = positions.get(node.name)!;
  const { name, life, role, term, isKnown } = node;
  const look = life === 'running' ? role : life;
  return (
    <g class={`node ${isKnown ? look : 'unknown'}`} transform={`translate(${x} ${y})`}>
      <circle r={radius} />
      <Name name={name} width={2 * radius - 16} />
      <text y="5">{describeRole(node)}</text>
      <text y="20">term {term}</text>
      <Log node={node} lastOfAll={lastOfAll} top={isAbove({ x, y }) ? -radius - 30 : radius + 8} />
    </g>
  );
}

const NAME_CHARS = 9;
const NAME_CHARS_MAX = 16;

/** Default node names derive from the key, such as `node-4a04f335`. */
function Name({ name, width }: { readonly name: string; readonly width: number }) {
  const shown = name.replace(/^node-(?=[0-9a-f]{8}$)/, '');
  const textLength = shown.length > NAME_CHARS ? width : undefined;
  return (
    <text y="-12" class="title" textLength={textLength} lengthAdjust="spacingAndGlyphs">
      {shown.length > NAME_CHARS_MAX ? `${shown.slice(0, 7)}…${shown.slice(-7)}` : shown}
    </text>
  );
}

/** The last entries, side by side with those of the other nodes. Committed ones are filled. */
function Log({ node: { last, committed }, lastOfAll, top }: Omit<NodeProps, 'ring'> & { top: number }) {
  const first = Math.max(1, lastOfAll - ENTRIES_SHOWN + 1);
  const width = 14;
  return (
    <g class="log" transform={`translate(${(-ENTRIES_SHOWN * width) / 2} ${top})`}>
      {Array.from({ length: Math.min(ENTRIES_SHOWN, lastOfAll) }, (_, at) => {
        const index = first + at;
        const look = index > last ? 'missing' : index > committed ? 'open' : 'committed';
        return <rect key={index} class={look} x={at * width + 1} width={width - 2} height="9" rx="2" />;
      })}
      <text x={(ENTRIES_SHOWN * width) / 2} y="22">
        {last}
      </text>
    </g>
  );
}
