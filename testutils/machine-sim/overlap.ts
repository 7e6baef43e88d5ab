// Overlaps a move of the archive with a recovery on a spare machine. One of the two stops before
// one of its requests to the bucket, the other runs to its end, and then the first continues.
import { Machine, textOf } from './machine.ts';
import { runRecovery } from './recovery.ts';
import { simulateScript, type Outcome, type SimulationOptions } from './simulate.ts';
import { Violation, type World } from './world.ts';

export interface Pairing {
  /** What the new location of the move holds. */
  readonly move: 'replica' | 'empty';
  /** Where the recovery continues the log, which it restores from the old location. */
  readonly recovery: 'in-place' | 'new-location' | 'third-location';
  readonly paused: 'move' | 'recovery';
}

export interface Overlap extends Outcome {
  /** False if the paused procedure has ended before it made that many requests. */
  readonly hasPaused: boolean;
  readonly winner: 'move' | 'recovery';
}

export const PAIRINGS: readonly Pairing[] = (['replica', 'empty'] as const).flatMap((move) =>
  (['in-place', 'new-location', 'third-location'] as const).flatMap((recovery) =>
    (['move', 'recovery'] as const).map((paused) => ({ move, recovery, paused })),
  ),
);

/** Longer than a recovery waits for silence. */
const STEP_MS_MAX = 600_000;

/** Pauses at each request in turn. The last outcome is that of one procedure after the other. */
export async function* overlaps(pairing: Pairing, options: SimulationOptions = {}): AsyncGenerator<Overlap> {
  for (let request = 0; ; request++) {
    const outcome = await simulateOverlap(pairing, request, options);
    yield outcome;
    if (!outcome.hasPaused) return;
  }
}

/** `request` counts from 0. */
export async function simulateOverlap(
  pairing: Pairing,
  request: number,
  options: SimulationOptions = {},
): Promise<Overlap> {
  let hasPaused = false;
  let winner: Overlap['winner'] = 'move';
  const outcome = await simulateScript(async ({ world }) => {
    const { original: mover, home } = world;
    const spare = new Machine('spare', world.around);
    await world.prepareMove({ isReplicated: pairing.move === 'replica' });
    const locations = {
      'in-place': () => home,
      'new-location': () => mover.location,
      'third-location': () => world.around.bucket.newLocation(),
    };
    const procedures = {
      move: (pause: Pause) => move(mover, pairing, pause),
      async recovery(pause: Pause) {
        if (!(await recover(world, spare, { from: home, location: locations[pairing.recovery]() }, pause)))
          return;
        winner = 'recovery';
        await world.promote(spare);
      },
    };
    const other = () => procedures[pairing.paused === 'move' ? 'recovery' : 'move'](new Pause(world));
    const pause = new Pause(world, { request, meanwhile: other });
    await procedures[pairing.paused](pause);
    hasPaused = pause.hasHappened;
    if (!hasPaused) await other();
    // A node that fills an empty location runs on the operator's word. If a recovery is told that
    // this location is lost, the node learns of that recovery with its next write.
    const mayLag = pairing.move === 'empty' && pairing.recovery !== 'in-place';
    if (mover.isReady && spare.isOn && !mayLag) throw new Violation('a move and a recovery have both won');
    await world.wait();
  }, options);
  return { ...outcome, hasPaused, winner };
}

interface Interruption {
  readonly request: number;
  readonly meanwhile: () => Promise<void>;
}

/** Holds one request of a procedure, while the other procedure runs. */
class Pause {
  hasHappened = false;
  readonly #world: World;
  readonly #interruption: Interruption | undefined;
  #requests = 0;
  #resume: (() => void) | undefined;

  constructor(world: World, interruption?: Interruption) {
    this.#world = world;
    this.#interruption = interruption;
  }

  readonly beforeRequest = async (): Promise<void> => {
    if (this.#requests++ === this.#interruption?.request)
      await new Promise<void>((resolve) => (this.#resume = resolve));
  };

  /** Lets time pass until the condition holds, and no request is held. */
  async until(condition: () => boolean): Promise<void> {
    const { time } = this.#world.around;
    if (!(await time.until(() => this.#resume !== undefined || condition(), STEP_MS_MAX)))
      throw new Violation('a procedure neither ends nor says why');
    const resume = this.#resume;
    if (!resume) return;
    this.#resume = undefined;
    this.hasHappened = true;
    await this.#interruption!.meanwhile().finally(resume);
    // The node has reported the held request as an outage, until it looks again.
    await time.pass(10_000);
    await this.until(condition);
  }
}

/** Takes steps 4 and 5 of the procedure, for as long as the node agrees. */
async function move(machine: Machine, pairing: Pairing, pause: Pause): Promise<void> {
  const isSettled = (): boolean => machine.isReady || machine.obstacle !== undefined;
  // A move to a replica has ended once the node serves.
  machine.beforeRequest = async () => {
    if (pairing.move === 'empty' || !machine.isReady) await pause.beforeRequest();
  };
  try {
    await machine.start();
    await pause.until(isSettled);
    if (pairing.move === 'replica' || !machine.obstacle?.remedy.startsWith('To move the archive')) return;
    machine.skipCheck();
    await pause.until(isSettled);
    const job = machine.served?.repair.request({ acceptDataLoss: true });
    await pause.until(() => job?.isDone !== false);
  } finally {
    machine.beforeRequest = undefined;
  }
}

/** Resolves with whether the recovery has succeeded. */
async function recover(
  world: World,
  spare: Machine,
  locations: { readonly from: string; readonly location: string },
  pause: Pause,
): Promise<boolean> {
  let hasEnded = false;
  const ended = runRecovery(world, spare, { ...locations, beforeRequest: pause.beforeRequest })
    .then(
      () => true,
      (error: unknown) => {
        const text = textOf(error);
        world.around.trace?.(`  ${spare.name} says: ${text}`);
        return false;
      },
    )
    .finally(() => (hasEnded = true));
  // An unexpected error surfaces where the promise is returned.
  ended.catch(() => undefined);
  await pause.until(() => hasEnded);
  return ended;
}
