// One node as a finite automaton, which is built on demand. Its states and events are numbers, so
// the core runs only once for each pair of them, however many global states contain the pair.
import { reasonOf } from '../../../src/core/base/errors.ts';
import type { Message } from '../../../src/server/consensus/raft/messages.ts';
import type { Step } from '../faulty-steps.ts';
import type { Bounds } from './bounds.ts';
import { isPossible, run, type Event, type Node, type Outcome } from './node.ts';
import { Interner } from './plain-data.ts';
import { viewOf, type View } from './properties.ts';

/** An event that a message makes possible at the node of a place. */
export interface Delivery {
  readonly place: number;
  readonly event: number;
}

export interface Move {
  /** The node's next state. */
  readonly next: number;
  readonly deliveries: readonly Delivery[];
  /** The answers to reads. Undefined unless the move requests or answers a read. */
  readonly answers: Outcome['answers'] | undefined;
  /** True if the move does nothing but send messages. */
  readonly onlySends: boolean;
  /** What the core or the WAL has thrown. */
  readonly error: string | undefined;
}

export class Machine {
  readonly events = new Interner<Event>();
  /** The node's states, by number. */
  readonly views: View[] = [];
  readonly #nodes = new Interner<Node>();
  /** The moves by state and event. Null stands for an event that is impossible or has no effect. */
  readonly #moves: (Move | null | undefined)[][] = [];
  readonly #step: Step;
  readonly #bounds: Bounds;
  readonly #route: (message: Message) => Delivery[];

  constructor(step: Step, bounds: Bounds, route: (message: Message) => Delivery[]) {
    this.#step = step;
    this.#bounds = bounds;
    this.#route = route;
  }

  stateOf(node: Node): number {
    const state = this.#nodes.idOf(node);
    if (state === this.views.length) {
      this.views.push(viewOf(node));
      this.#moves.push([]);
    }
    return state;
  }

  move(state: number, event: number): Move | null {
    const moves = this.#moves[state]!;
    while (moves.length <= event) moves.push(undefined);
    const move = moves[event];
    return move === undefined ? (moves[event] = this.#compute(state, this.events.values[event]!)) : move;
  }

  #compute(state: number, event: Event): Move | null {
    const before = this.views[state]!;
    if (!isPossible(before, event)) return null;
    let outcome: Outcome;
    try {
      outcome = run(this.#step, before, event, this.#bounds.slowDisks.includes(before.state.id));
    } catch (error) {
      return { next: state, deliveries: [], answers: undefined, onlySends: false, error: reasonOf(error) };
    }
    const { role } = outcome.node.state;
    if (role.kind === 'leader' && role.round > this.#bounds.rounds) return null;
    const next = this.stateOf(outcome.node);
    const deliveries = outcome.sent.flatMap(this.#route);
    if (next === state && deliveries.length === 0 && outcome.answers.length === 0) return null;
    const answers = event.type === 'read' || outcome.answers.length > 0 ? outcome.answers : undefined;
    return { next, deliveries, answers, onlySends: next === state && !answers, error: undefined };
  }
}
