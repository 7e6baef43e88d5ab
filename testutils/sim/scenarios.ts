// Simulates the failure scenarios that the trace viewer replays. Their traces are deterministic.
import { join } from 'node:path';
import { MessageSpans, type MessageSpan } from '../../src/server/consensus/trace/message-spans.ts';
import {
  formatTrace,
  isMessage,
  type LifeEvent,
  type StateEvent,
  type Trace,
  type TraceEvent,
} from '../../src/server/consensus/trace/format.ts';
import { messageEvent, stateEvent } from '../../src/server/consensus/trace/raft-events.ts';
import { ROOT } from '../project/sources.ts';
import { Invariants } from './invariants.ts';
import { type Cluster, type Member } from './member.ts';
import { bootstrap, watchCores } from './simulate.ts';
import { Environment } from './environment.ts';
import { requestOf } from '../fixtures/records.ts';

export const SCENARIO_DIRECTORY = join(ROOT, 'src/web/watch/scenarios');
/** The nominal start time of the scenarios. */
const START = Date.UTC(2026, 0, 1);
/** Slower than real nodes, so that there are fewer heartbeats in the file. */
const SETTINGS: Cluster['settings'] = {
  tickMs: 100,
  electionTicks: 8,
  segmentBytes: 10_000,
  tail: { records: 1_000, bytes: 1e6 },
  recordWindow: 1_000,
  syncBytes: 3_000,
  thinkMs: 0,
};
const nameOf = (id: number): string => `n${id}`;

/** A simulated cluster with trace recording. */
class ScenarioRecorder {
  readonly env: Environment;
  readonly cluster: Cluster;
  readonly #events: TraceEvent[] = [];
  readonly #states = new Map<string, StateEvent>();
  #begin = 0;

  constructor(seed: number) {
    this.env = new Environment(seed, false);
    this.env.network.delayMax = 40;
    const checks = new Invariants(this.env.fail, SETTINGS.recordWindow);
    const { members, watcher }: Pick<Cluster, 'members' | 'watcher'> = {
      members: new Map<number, Member>(),
      watcher: {
        message: (kind, m) => this.#put(messageEvent(kind, this.#now(), m, nameOf)),
        state: (state, applied) => {
          // A crashed process records nothing.
          if (members.get(state.id)?.isRunning) this.#state(stateEvent(this.#now(), state, applied, nameOf));
        },
      },
    };
    this.cluster = { env: this.env, checks, settings: SETTINGS, hooks: {}, members, watcher };
  }

  #now(): number {
    return Math.round(this.env.clock.now()) - this.#begin;
  }

  #put(event: TraceEvent): void {
    this.#events.push(event);
  }

  #state(event: StateEvent): void {
    const before = this.#states.get(event.node);
    this.#states.set(event.node, event);
    if (JSON.stringify({ ...before, at: 0 }) !== JSON.stringify({ ...event, at: 0 })) this.#put(event);
  }

  /** Discards all events except the current node states. */
  begin(): void {
    this.#begin += this.#now();
    this.#events.splice(0, Infinity, ...[...this.#states.values()].map((state) => ({ ...state, at: 0 })));
  }

  get members(): readonly Member[] {
    return [...this.cluster.members.values()];
  }

  get leader(): Member {
    const leaders = this.members.filter(({ leads }) => leads);
    return leaders.sort((a, b) => b.term - a.term)[0]!;
  }

  annotate(text: string): void {
    this.#put({ kind: 'note', at: this.#now(), text });
  }

  life({ id }: Member, is: LifeEvent['is']): void {
    this.#put({ kind: 'life', at: this.#now(), node: nameOf(id), is });
  }

  /** Creates or heals a two-way partition. */
  cut(one: readonly Member[], other: readonly Member[], isCut: boolean): void {
    for (const [a, b] of one.flatMap((from) =>
      other.flatMap((to) => [[from, to] as const, [to, from] as const]),
    )) {
      if (isCut) this.env.network.cut.add(`${a.id}-${b.id}`);
      else this.env.network.cut.delete(`${a.id}-${b.id}`);
      this.#put({ kind: 'link', at: this.#now(), from: nameOf(a.id), to: nameOf(b.id), isCut });
    }
  }

  add(member: Member): void {
    const { random } = this.env;
    this.#put({ kind: 'add', at: this.#now(), node: nameOf(member.id), by: 'client', events: 1 });
    member.add(requestOf({ key: random.bytes(16), eventDigests: random.bytes(32) }), () => undefined);
  }

  async until(condition: () => boolean): Promise<void> {
    await this.env.run(condition);
    if (this.env.failure !== undefined) throw new Error(this.env.failure);
  }

  wait(ms: number): Promise<void> {
    const end = this.env.clock.now() + ms;
    return this.until(() => this.env.clock.now() >= end);
  }

  trace(title: string): Trace {
    const nodes = this.members.map(({ id }) => nameOf(id));
    return { head: { trace: 1, start: START, title, nodes }, events: shorten(this.#events) };
  }
}

/** Merges each message's send and receive events into one line. */
function shorten(events: readonly TraceEvent[]): TraceEvent[] {
  const flights = new MessageSpans();
  const messages = events.filter(isMessage).flatMap((event) => flights.take(event) ?? []);
  const rest = events.filter((event) => !isMessage(event));
  return [...rest, ...messages.map(lineOf)].sort((a, b) => a.at - b.at);
}

function lineOf({ message, sentAt, endAt, isLost }: MessageSpan): TraceEvent {
  if (isLost || endAt === undefined) return { ...message, kind: 'lost', at: sentAt };
  return { ...message, kind: 'sent', at: sentAt, due: endAt };
}

interface Scenario {
  readonly file: string;
  readonly title: string;
  readonly seed: number;
  /** The number of nodes. */
  readonly size: number;
  readonly play: (stage: ScenarioRecorder) => Promise<void>;
}

/** Plays a scenario on a new cluster, and returns the text of its file. */
export async function recordScenario({ title, seed, size, play }: Scenario): Promise<string> {
  const stage = new ScenarioRecorder(seed);
  const undo = watchCores(stage.cluster);
  try {
    await bootstrap(stage.cluster, size);
    await stage.wait(1_000);
    stage.begin();
    await play(stage);
  } finally {
    undo();
  }
  return formatTrace(stage.trace(title));
}

async function crashLeader(stage: ScenarioRecorder): Promise<void> {
  const { leader: old } = stage;
  const others = stage.members.filter((member) => member !== old);
  stage.annotate(
    `${nameOf(old.id)} leads. It replicates each event, and commits it once one follower acknowledges it.`,
  );
  for (const member of others) {
    stage.add(member);
    await stage.wait(400);
  }
  stage.annotate(`${nameOf(old.id)} crashes. The others notice it, because its heartbeats stop.`);
  old.crash();
  stage.life(old, 'down');
  await stage.until(() => others.some(({ leads }) => leads));
  const { leader } = stage;
  stage.annotate(`${nameOf(leader.id)} wins the election. The log accepts events again.`);
  for (const member of others) {
    await stage.wait(300);
    stage.add(member);
  }
  await stage.wait(500);
  stage.annotate(`${nameOf(old.id)} restarts, follows the new leader and catches up.`);
  old.start();
  stage.life(old, 'running');
  await stage.until(() => old.committed === leader.committed);
  await stage.wait(500);
}

async function partitionNetwork(stage: ScenarioRecorder): Promise<void> {
  const { leader: old } = stage;
  const few = [old, stage.members.find((member) => member !== old)!];
  const many = stage.members.filter((member) => !few.includes(member));
  const names = few.map(({ id }) => nameOf(id)).join(' and ');
  stage.annotate(`${nameOf(old.id)} leads five nodes.`);
  stage.add(many[0]!);
  await stage.wait(500);
  stage.annotate(`The network is partitioned: ${names} cannot reach the other three.`);
  stage.cut(few, many, true);
  await stage.wait(200);
  stage.add(old);
  await stage.until(() => many.some(({ leads }) => leads));
  stage.annotate(
    `The three are a majority, so they elect a leader. An event that came to ${nameOf(old.id)} cannot be committed there.`,
  );
  await stage.wait(300);
  stage.add(many[1]!);
  await stage.until(() => !old.leads);
  await stage.wait(500);
  stage.annotate(
    'The partition heals. All follow the leader of the majority, and no acknowledged event is lost.',
  );
  stage.cut(few, many, false);
  await stage.until(() => few.every(({ committed }) => committed === stage.leader.committed));
  await stage.wait(1_000);
}

async function pauseLeader(stage: ScenarioRecorder): Promise<void> {
  const { leader: old } = stage;
  const others = stage.members.filter((member) => member !== old);
  stage.annotate(`${nameOf(old.id)} leads.`);
  stage.add(old);
  await stage.wait(500);
  stage.annotate(`${nameOf(old.id)} is paused and stops sending heartbeats.`);
  old.pause();
  stage.life(old, 'paused');
  await stage.until(() => others.some(({ leads }) => leads));
  stage.annotate('The others have elected a new leader and continue.');
  stage.add(others[0]!);
  await stage.wait(700);
  stage.annotate(
    `${nameOf(old.id)} resumes as a stale leader. The first response carries a higher term, so it steps down.`,
  );
  old.resume();
  stage.life(old, 'running');
  await stage.until(() => !old.leads && old.committed === stage.leader.committed);
  await stage.wait(700);
}

export const SCENARIOS: readonly Scenario[] = [
  { file: 'election.jsonl', title: 'The leader crashes', seed: 1, size: 3, play: crashLeader },
  { file: 'partition.jsonl', title: 'Network partition', seed: 2, size: 5, play: partitionNetwork },
  { file: 'pause.jsonl', title: 'The leader pauses and resumes', seed: 3, size: 3, play: pauseLeader },
];
