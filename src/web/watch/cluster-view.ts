// Cluster state at a point in time, computed by reducing trace events.
import { type StateEvent, type TraceEvent } from '../../server/consensus/trace/format.ts';

export interface NodeView extends Omit<StateEvent, 'kind' | 'at' | 'node'> {
  readonly name: string;
  readonly life: 'running' | 'paused' | 'down';
  /** False until the node's first state event. */
  readonly isKnown: boolean;
}

export interface ClusterView {
  /** The nodes in trace header order, followed by those that joined later. */
  readonly nodes: readonly NodeView[];
  /** Cut links, keyed by `linkName`. */
  readonly cuts: ReadonlySet<string>;
  /** The latest caption. */
  readonly note: string | undefined;
}

export const linkName = (from: string, to: string): string => `${from} → ${to}`;

export function emptyView(names: readonly string[]): ClusterView {
  return { nodes: names.map(unknownNode), cuts: new Set(), note: undefined };
}

function unknownNode(name: string): NodeView {
  const log = { last: 0, committed: 0, applied: 0 };
  return { name, life: 'running', isKnown: false, role: 'follower', term: 0, leader: null, ...log };
}

export function fold(view: ClusterView, event: TraceEvent): ClusterView {
  switch (event.kind) {
    case 'state': {
      const { kind: _kind, at: _at, node, ...state } = event;
      return withNode(view, node, { ...state, life: 'running', isKnown: true });
    }
    case 'life':
      return withNode(view, event.node, { life: event.is });
    case 'link': {
      const cuts = new Set(view.cuts);
      const link = linkName(event.from, event.to);
      if (event.isCut) cuts.add(link);
      else cuts.delete(link);
      return { ...view, cuts };
    }
    case 'note':
      return { ...view, note: event.text };
    case 'add':
    case 'sent':
    case 'received':
    case 'lost':
      return view;
  }
}

function withNode(view: ClusterView, name: string, change: Partial<NodeView>): ClusterView {
  const isThere = view.nodes.some((node) => node.name === name);
  const nodes = isThere ? view.nodes : [...view.nodes, unknownNode(name)];
  return { ...view, nodes: nodes.map((node) => (node.name === name ? { ...node, ...change } : node)) };
}
