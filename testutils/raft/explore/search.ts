// The breadth-first search through every state that a scenario can reach within its bounds.
// README.md explains the model, and why each reduction is sound.
import { getHeapStatistics } from 'node:v8';
import type { Message } from '../../../src/server/consensus/raft/messages.ts';
import type { Step } from '../faulty-steps.ts';
import type { TestCluster } from '../test-cluster.ts';
import { optionsOf, type Bounds } from './bounds.ts';
import { Inboxes } from './inboxes.ts';
import { Machine, type Delivery, type Move } from './machine.ts';
import { describeEvent, describeNode, nodeOf } from './node.ts';
import { Interner } from './plain-data.ts';
import {
  findViolation,
  withClaims,
  withReads,
  type History,
  type View,
  type Violation,
} from './properties.ts';
import { EVENT, HISTORY, inboxColumn, MOVER, nodeColumn, PARENT, StateStore, TOKENS } from './state-store.ts';

export interface Task {
  /** Builds the first state. The nodes' ids must count from 1. */
  readonly prepare: () => TestCluster;
  /** States that the search must reach, by name. The node with id 1 is `nodes[0]`. */
  readonly goals: Readonly<Record<string, (nodes: readonly View[], history: History) => boolean>>;
}

export interface Limits {
  readonly states: number;
  readonly seconds: number;
}

export type Ending =
  | { readonly kind: 'exhausted' }
  | { readonly kind: 'cut short'; readonly limit: 'states' | 'time' | 'memory' }
  | ({ readonly kind: 'violated'; readonly trace: readonly string[] } & Violation);

export interface Result {
  readonly ending: Ending;
  readonly states: number;
  readonly transitions: number;
  readonly seconds: number;
  readonly missedGoals: readonly string[];
}

/** One move of a trace. */
interface Taken {
  readonly place: number;
  readonly event: number;
  readonly move: Move;
}

/** Explores the task with `step` as every node's core, until a property fails or a limit is hit. */
export function explore(task: Task, bounds: Bounds, step: Step, limits: Limits): Result {
  return new Search(task, bounds, step, limits).run();
}

class Search {
  readonly #bounds: Bounds;
  readonly #limits: Limits;
  readonly #machines: Machine[];
  /** For each node, the events that need no message. */
  readonly #options: { readonly event: number; readonly tokens: number }[][];
  readonly #inboxes = new Inboxes();
  readonly #histories = new Interner<History>();
  /** The history after a node's claims, by the node's view and the history before. */
  readonly #claims = new Map<View, number[]>();
  readonly #store: StateStore;
  /** The prepared state. */
  readonly #first: Int32Array;
  /** The state that is being built. */
  readonly #row: Int32Array;
  #missedGoals: [string, Task['goals'][string]][];
  #transitions = 0;

  constructor({ prepare, goals }: Task, bounds: Bounds, step: Step, limits: Limits) {
    const cluster = prepare();
    const nodes = [...cluster.nodes.values()];
    const options = optionsOf(bounds, [...cluster.nodes.keys()]);
    this.#bounds = bounds;
    this.#limits = limits;
    this.#missedGoals = Object.entries(goals);
    this.#machines = nodes.map(() => new Machine(step, bounds, (message) => this.#route(message)));
    this.#options = this.#machines.map(({ events }, place) =>
      options
        .filter(({ at }) => at === place + 1)
        .map(({ event, tokens }) => ({ event: events.idOf(event), tokens })),
    );
    this.#store = new StateStore(nodes.length, limits.states, this.#inboxes);

    const row = (this.#row = new Int32Array(this.#store.width));
    for (const [place, { state, wal }] of nodes.entries()) {
      row[nodeColumn(place)] = this.#machines[place]!.stateOf(nodeOf(state, wal));
      row[inboxColumn(place)] = Inboxes.EMPTY;
    }
    // The lowest term that knows of a commit is the closest to the term in which it happened.
    const views = this.#views(row).sort((a, b) => a.state.currentTerm - b.state.currentTerm);
    const empty: History = { leaders: [], committed: [], memberships: [cluster.founders], reads: [] };
    row[HISTORY] = this.#histories.idOf([...views, ...views].reduce(withClaims, empty));
    row[TOKENS] = options.reduce((all, { tokens }) => all | tokens, 0);
    this.#post(
      row,
      cluster.network.flatMap((message) => this.#route(message)),
    );
    this.#first = row.slice();
  }

  run(): Result {
    const start = performance.now();
    const seconds = (): number => (performance.now() - start) / 1000;
    const store = this.#store;
    let ending = this.#visit(this.#row);
    for (let state = 1; !ending && state <= store.count; state++) {
      if (state % 1024 === 1) ending = this.#checkLimits(seconds());
      if (!store.isReplaced(state)) ending ??= this.#expand(state);
    }
    return {
      ending: ending ?? { kind: 'exhausted' },
      states: store.count,
      transitions: this.#transitions,
      seconds: seconds(),
      missedGoals: this.#missedGoals.map(([name]) => name),
    };
  }

  #checkLimits(seconds: number): Ending | undefined {
    if (seconds >= this.#limits.seconds) return { kind: 'cut short', limit: 'time' };
    const heap = getHeapStatistics();
    return heap.used_heap_size > 0.8 * heap.heap_size_limit
      ? { kind: 'cut short', limit: 'memory' }
      : undefined;
  }

  /** Tries every event that can happen in a state. */
  #expand(state: number): Ending | undefined {
    const from = this.#store.row(state);
    for (let place = 0; place < this.#machines.length; place++) {
      for (const event of this.#inboxes.members[from[inboxColumn(place)]!]!) {
        const ending = this.#try(state, from, place, event, 0);
        if (ending) return ending;
      }
      for (const { event, tokens } of this.#options[place]!) {
        const left = from[TOKENS]! & tokens;
        const ending =
          tokens === 0 || left !== 0 ? this.#try(state, from, place, event, left & -left) : undefined;
        if (ending) return ending;
      }
    }
    return undefined;
  }

  #try(state: number, from: Int32Array, place: number, event: number, token: number): Ending | undefined {
    const machine = this.#machines[place]!;
    const move = machine.move(from[nodeColumn(place)]!, event);
    // `#saturate` has already made the moves that only send and cost nothing.
    if (move === null || (move.onlySends && token === 0)) return undefined;
    this.#transitions++;
    const row = this.#row;
    for (let column = 0; column < row.length; column++) row[column] = from[column]!;
    row[PARENT] = state;
    row[MOVER] = place;
    row[EVENT] = event;
    if (move.error !== undefined)
      return this.#violated(row, { property: 'no exception', detail: move.error });
    row[TOKENS]! ^= token;
    row[nodeColumn(place)] = move.next;
    row[HISTORY] = this.#withClaims(row[HISTORY]!, machine.views[move.next]!);
    if (move.answers) {
      const history = this.#histories.values[row[HISTORY]]!;
      row[HISTORY] = this.#histories.idOf(withReads(history, machine.events.values[event]!, move.answers));
    }
    this.#post(row, move.deliveries);
    return this.#store.covers(row) ? undefined : this.#visit(row);
  }

  /** Checks a new state, and queues it. */
  #visit(row: Int32Array): Ending | undefined {
    const history = this.#histories.values[row[HISTORY]!]!;
    const views = this.#views(row);
    const violation = findViolation(history, views);
    if (violation) return this.#violated(row, violation);
    if (this.#missedGoals.length > 0)
      this.#missedGoals = this.#missedGoals.filter(([, isReached]) => !isReached(views, history));
    if (this.#store.count >= this.#limits.states) return { kind: 'cut short', limit: 'states' };
    this.#saturate(row);
    this.#store.add(row);
    return undefined;
  }

  /** Makes every move that only sends and costs nothing, until no such move sends anything new. */
  #saturate(row: Int32Array, taken?: Taken[]): void {
    for (let isGrowing = true; isGrowing;) {
      isGrowing = false;
      for (let place = 0; place < this.#machines.length; place++) {
        for (const event of this.#inboxes.members[row[inboxColumn(place)]!]!)
          if (this.#sendOnly(row, place, event, taken)) isGrowing = true;
        for (const { event, tokens } of this.#options[place]!)
          if (tokens === 0 && this.#sendOnly(row, place, event, taken)) isGrowing = true;
      }
    }
  }

  #sendOnly(row: Int32Array, place: number, event: number, taken: Taken[] | undefined): boolean {
    const move = this.#machines[place]!.move(row[nodeColumn(place)]!, event);
    if (!move?.onlySends || !this.#post(row, move.deliveries)) return false;
    taken?.push({ place, event, move });
    return true;
  }

  /** Returns true if any of the deliveries is new. */
  #post(row: Int32Array, deliveries: readonly Delivery[]): boolean {
    let isNew = false;
    for (const { place, event } of deliveries) {
      const before = row[inboxColumn(place)]!;
      const after = (row[inboxColumn(place)] = this.#inboxes.with(before, event));
      isNew ||= after !== before;
    }
    return isNew;
  }

  /** The ways in which a message can arrive. Only the messages of elections depend on the lease. */
  #route(message: Message): Delivery[] {
    const { type, from, to } = message;
    const machine = this.#machines[to - 1];
    if (!machine || this.#bounds.cuts?.some((cut) => cut.includes(from) && cut.includes(to))) return [];
    return (type.includes('Vote') ? [false, true] : [false]).map((isLeaseOver) => ({
      place: to - 1,
      event: machine.events.idOf({ type: 'receive', message, isLeaseOver }),
    }));
  }

  #withClaims(history: number, view: View): number {
    let known = this.#claims.get(view);
    if (!known) this.#claims.set(view, (known = []));
    return (known[history] ??= this.#histories.idOf(withClaims(this.#histories.values[history]!, view)));
  }

  #views(row: Int32Array): View[] {
    return this.#machines.map(({ views }, place) => views[row[nodeColumn(place)]!]!);
  }

  #violated(last: Int32Array, violation: Violation): Ending {
    const path: Int32Array[] = [];
    for (let row = last; row[PARENT] !== 0; row = this.#store.row(row[PARENT]!)) path.unshift(row);
    const row = this.#first.slice();
    const taken: Taken[] = [];
    for (const { [MOVER]: place = 0, [EVENT]: event = 0 } of path) {
      this.#saturate(row, taken);
      const move = this.#machines[place]!.move(row[nodeColumn(place)]!, event)!;
      taken.push({ place, event, move });
      row[nodeColumn(place)] = move.next;
      this.#post(row, move.deliveries);
    }
    const lines = withoutIdleMoves(taken).map(({ place, event, move }, at) => {
      const { events, views } = this.#machines[place]!;
      const result = move.onlySends || move.error ? '' : `\n      ${describeNode(views[move.next]!)}`;
      return `${String(at + 1).padStart(2)}. ${describeEvent(place + 1, events.values[event]!)}${result}`;
    });
    return {
      kind: 'violated',
      ...violation,
      trace: [...this.#views(this.#first).map(describeNode), ...lines],
    };
  }
}

/** Leaves out the moves that only send messages which the rest of the trace does not deliver. */
function withoutIdleMoves(taken: readonly Taken[]): Taken[] {
  const kept: Taken[] = [];
  const isNeeded = (delivery: Delivery): boolean =>
    kept.some(({ place, event }) => place === delivery.place && event === delivery.event);
  for (const item of taken.toReversed())
    if (!item.move.onlySends || item.move.deliveries.some(isNeeded)) kept.unshift(item);
  return kept;
}
