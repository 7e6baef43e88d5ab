// Runs one sequence of moves on a deployment that has archived one event. It then tries an append
// on every machine, lets each recovery end, and follows the messages until the log is healthy.
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { seededRandom } from '../fixtures/random.ts';
import { WRITE_FAULTS, type Machine } from './machine.ts';
import { type Mutation } from './mutation.ts';
import { Operator, type Choice } from './operator.ts';
import { Spares } from './spares.ts';
import { installTime } from './time.ts';
import { Violation, World, type Limit } from './world.ts';

/** The moves that are enumerated. */
export const MOVES = [
  'append',
  'wait',
  'crash',
  'snapshot',
  'restore',
  'clone',
  'wipe-disk',
  'change-prefix',
  'wipe-bucket',
  'refuse',
  'accept',
  'follow',
  // The original goes down, and a spare machine recovers until it would take over the archive.
  'begin-recovery',
  'finish-recovery',
  // The original stops, and its settings name a replica of the archive. Its next start is a move.
  'prepare-move',
  // The original comes back after either.
  'return',
] as const;
export const ALL_MOVES = [...MOVES, 'restart', 'rehearse', 'append-without-upload', ...WRITE_FAULTS] as const;
export type Move = (typeof ALL_MOVES)[number];
/** A move of the original, or of the running machine with this index, modulo their number. */
export type Step = Move | `${Move}@${number}`;

export interface SimulationOptions {
  /** False for the rules of a plain node, which needs no manifest from the set-up. */
  readonly isSoleWriter?: boolean;
  readonly choice?: Choice;
  readonly mutation?: Mutation;
  readonly trace?: ((line: string) => void) | undefined;
}

export interface Outcome {
  readonly violation: string | undefined;
  /** The limits that have excused a violation. */
  readonly limits: readonly Limit[];
  /** The moves that would change nothing if they came next. */
  readonly idle: readonly Move[];
  /** True if the operator had to choose between two histories. */
  readonly hasChosen: boolean;
}

/** The number of messages and waits within which the log must be healthy. */
const STEPS_MAX = 12;

export function randomSteps(seed: number): Step[] {
  const random = seededRandom(seed);
  const moves: Move[] = [...ALL_MOVES, 'append', 'wait', 'follow', 'follow', 'accept'];
  return Array.from({ length: 5 + random.below(8) }, (): Step => `${random.pick(moves)}@${random.below(3)}`);
}

/** Runs the steps again with the other choice if two histories arise. */
export async function simulateChoices(
  steps: readonly Step[],
  options: SimulationOptions = {},
): Promise<Outcome> {
  const first = await simulate(steps, { ...options, choice: 'archive' });
  if (!first.hasChosen || first.violation !== undefined) return first;
  const { violation, limits } = await simulate(steps, { ...options, choice: 'disk' });
  return { ...first, violation, limits: [...new Set([...first.limits, ...limits])] };
}

export function simulate(steps: readonly Step[], options: SimulationOptions = {}): Promise<Outcome> {
  return simulateScript(async (actors) => {
    for (const step of steps) {
      options.trace?.(step);
      const [move, index = '0'] = step.split('@') as [Move, string?];
      const machine = machineAt(Number(index), actors.world);
      if (!(await isIdle(move, machine, actors))) await play(move, machine, actors);
      await actors.world.settle();
    }
  }, options);
}

/** Like `simulate`, for actions that no sequence of moves describes. */
export async function simulateScript(
  script: (actors: Actors) => Promise<void>,
  options: SimulationOptions,
): Promise<Outcome> {
  const { isSoleWriter = true, choice = 'archive', mutation = {}, trace } = options;
  const directory = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'qed-machine-'));
  const { defer, close } = new Cleanup();
  defer(() => rmSync(directory, { recursive: true, force: true }));
  const time = installTime();
  defer(time.restore);
  const world = new World({ directory, time, isSoleWriter, mutation, trace });
  defer(async () => {
    for (const machine of world.running) await machine.stop();
  });
  const operator = new Operator(world, choice);
  const spares = new Spares(world);
  defer(() => spares.close());
  const actors = { world, operator, spares };
  const idle: Move[] = [];
  let violation: string | undefined;
  try {
    await world.setUp();
    if (!(await world.upload(await world.append(world.original))))
      throw new Violation('a new log does not work');
    await script(actors);
    for (const move of MOVES) if (await isIdle(move, world.original, actors)) idle.push(move);
    trace?.('a last append on every machine');
    for (const machine of world.running) await world.append(machine);
    await world.settle();
    while (spares.isRecovering) await playAndSettle('finish-recovery', actors);
    if (spares.down.length > 0) await playAndSettle('return', actors);
    await heal(world, operator);
    world.checkNothingLost();
  } catch (error) {
    violation = error instanceof Violation ? error.message : String((error as Error).stack);
  } finally {
    await close();
  }
  return { violation, limits: [...world.limits], idle, hasChosen: operator.hasChosen };
}

interface Actors {
  readonly world: World;
  readonly operator: Operator;
  readonly spares: Spares;
}

/** The original has the index 0 even while it is down. A move that restarts it ends the outage. */
function machineAt(index: number, { original, running }: World): Machine {
  const machines = [original, ...running.filter((one) => one !== original)];
  return machines[index % machines.length]!;
}

async function playAndSettle(move: Move, actors: Actors): Promise<void> {
  actors.world.around.trace?.(move);
  await play(move, actors.world.original, actors);
  await actors.world.settle();
}

async function isIdle(move: Move, machine: Machine, { world, operator, spares }: Actors): Promise<boolean> {
  if (move === 'finish-recovery') return !spares.isRecovering;
  if (move === 'return') return spares.down.length === 0;
  if (move === 'append') return !machine.served;
  if (move === 'restore') return !world.hasSnapshot;
  if (move === 'wipe-bucket') return world.around.bucket.isEmpty;
  if (move === 'refuse') return machine.isRefused;
  if (move === 'accept') return !machine.isRefused;
  return move === 'follow' && !(await operator.lastMessage());
}

async function play(move: Move, machine: Machine, { world, operator, spares }: Actors): Promise<void> {
  if (move === 'follow') return operator.follow((await operator.lastMessage())!);
  if (move !== 'snapshot' && move !== 'rehearse') operator.moveOn();
  switch (move) {
    case 'append':
      await world.upload(await world.append(machine));
      return;
    case 'append-without-upload':
      await world.append(machine);
      return;
    case 'wait':
      return world.wait();
    case 'crash':
      await machine.crash();
      return machine.start();
    case 'restart':
    case 'change-prefix':
      await machine.stop();
      if (move === 'change-prefix') machine.location = world.around.bucket.newLocation();
      return machine.start();
    case 'snapshot':
      return world.snapshot(machine);
    case 'restore':
      operator.hasRestored ||= machine === world.original;
      return world.restore(machine);
    case 'clone':
      return world.clone(machine);
    case 'prepare-move':
      return spares.prepareMove();
    case 'begin-recovery':
      return spares.beginRecovery();
    case 'finish-recovery':
      if (await spares.finishRecovery()) operator.hasRestored = false;
      return;
    case 'return':
      for (const one of spares.down) await one.start();
      return;
    case 'rehearse':
      return spares.rehearse();
    case 'wipe-disk':
      return world.wipeDisk(machine);
    case 'wipe-bucket':
      operator.hasWipedBucket = true;
      world.wipeBucket();
      return;
    case 'refuse':
    case 'accept':
      machine.isRefused = move === 'refuse';
      return;
    case 'crash-before-write':
    case 'crash-after-write':
    case 'lose-request':
    case 'lose-response':
      machine.fault = move;
  }
}

/** Follows the messages until the original runs alone, is healthy, and archives an event. */
async function heal(world: World, operator: Operator): Promise<void> {
  let last = 'none';
  for (let step = 0; step < STEPS_MAX; step++) {
    const message = await operator.lastMessage();
    last = message?.text ?? last;
    if (message) await operator.follow(message);
    else if (world.running.length > 1 || !(await world.upload(await world.append(world.original))))
      await world.wait();
    else return world.settle();
    await world.settle();
  }
  throw new Violation(`following the messages does not end healthy; the last one was: ${last}`);
}
