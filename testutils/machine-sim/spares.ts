// Spare machines, on which the operator recovers or rehearses while other moves happen. A real
// restore takes minutes, so a simulated recovery pauses between its restore and its takeover.
import { existsSync } from 'node:fs';
import { hasCode } from '../../src/core/base/errors.ts';
import { Machine, textOf } from './machine.ts';
import { runRecovery } from './recovery.ts';
import { Violation, type World } from './world.ts';

interface Paused {
  readonly spare: Machine;
  readonly resume: () => void;
  /** Resolves with whether the recovery has succeeded. */
  readonly ended: Promise<boolean>;
}

/** Longer than a recovery waits for silence. */
const RESTORE_MS_MAX = 600_000;

export class Spares {
  readonly #world: World;
  readonly #paused: Paused[] = [];
  /** The spares whose recovery has failed. The next recovery runs on one, without any cleaning. */
  readonly #failed: Machine[] = [];
  /** The originals that have gone down. One that was started since has returned. */
  readonly #down = new Set<Machine>();
  #count = 0;

  constructor(world: World) {
    this.#world = world;
  }

  get isRecovering(): boolean {
    return this.#paused.length > 0;
  }

  get down(): readonly Machine[] {
    return [...this.#down].filter(({ isOn }) => !isOn);
  }

  /** The original stays down until it returns, and its node then moves the archive. */
  async prepareMove(): Promise<void> {
    await this.#world.prepareMove({ isReplicated: true });
    this.#down.add(this.#world.original);
  }

  async beginRecovery(): Promise<void> {
    const world = this.#world;
    const { time, bucket } = world.around;
    await world.original.crash();
    this.#down.add(world.original);
    const spare = this.#failed.pop() ?? this.#newSpare();
    const manifest = () => JSON.stringify(bucket.manifestAt(spare.location));
    let resume: (() => void) | undefined;
    let restored: string | undefined;
    let hasEnded = false;
    const recovery = runRecovery(world, spare, {
      beforeTime() {
        restored = manifest();
        return new Promise((resolve) => (resume = resolve));
      },
      async aroundWrite(write) {
        const found = manifest();
        const tag = await write();
        if (tag !== undefined && found !== restored)
          throw new Violation('a recovery has replaced a manifest that it did not find silent');
        return tag;
      },
    });
    const ended = recovery
      .then(
        () => true,
        (error: unknown) => this.#fail(spare, error),
      )
      .finally(() => (hasEnded = true));
    // A violation surfaces where the promise is awaited.
    ended.catch(() => undefined);
    await time.until(() => hasEnded || resume !== undefined, RESTORE_MS_MAX);
    if (resume) this.#paused.push({ spare, resume, ended });
    else await time.finish(ended);
  }

  /** Resumes the oldest recovery, and resolves with whether the log now runs on its machine. */
  async finishRecovery(): Promise<boolean> {
    const { spare, resume, ended } = this.#paused.shift()!;
    resume();
    const hasSucceeded = await this.#world.around.time.finish(ended);
    if (hasSucceeded) await this.#world.promote(spare);
    return hasSucceeded;
  }

  /** A rehearsal must leave no trace, and must succeed beside a healthy log. */
  async rehearse(): Promise<void> {
    const world = this.#world;
    const { original, around } = world;
    const spare = this.#newSpare();
    const isHealthy = original.isReady && (await original.problem()) === undefined;
    const mustSucceed = isHealthy && world.archivedAt(world.home).length > 0;
    const rehearsal = runRecovery(world, spare, {
      isDryRun: true,
      aroundWrite: () => Promise.reject(new Violation('a rehearsal has written the manifest')),
    });
    await around.time.finish(rehearsal).catch((error: unknown) => {
      const text = textOf(error);
      if (mustSucceed) throw new Violation(`a rehearsal fails beside a healthy log: ${text}`);
    });
    if (existsSync(spare.data)) throw new Violation('a rehearsal has kept its restored copy');
  }

  /** Ends the paused recoveries of a run that has failed, so that they close their files. */
  async close(): Promise<void> {
    for (const { spare, resume, ended } of this.#paused.splice(0)) {
      spare.isRefused = true;
      resume();
      await this.#world.around.time.finish(ended.catch(() => false));
    }
  }

  #newSpare(): Machine {
    return new Machine(`spare-${++this.#count}`, this.#world.around);
  }

  #fail(spare: Machine, error: unknown): false {
    const text = textOf(error);
    this.#world.around.trace?.(`  ${spare.name} says: ${text}`);
    if (hasCode(error, 'node-mismatch')) throw new Violation(`a recovery needs manual cleaning: ${text}`);
    this.#failed.push(spare);
    return false;
  }
}
