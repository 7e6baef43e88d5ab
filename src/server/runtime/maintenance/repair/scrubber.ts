// Finds damage before a request does, and repairs whatever is reported. Each node covers its own
// files, and the leader also the archive. A step checks at most one segment of each.
//
// Old segments are rarely read, so a flipped bit could go unnoticed until the other copies are
// damaged too. The list of damage belongs to `health`: any read adds to it, and only a repair
// removes from it. service.ts never runs a step concurrently with another or with a requested
// repair, so the fields here need no lock.
import { parseObjectName } from '../../../archive/object-names.ts';
import { writeFileAtomic } from '../../../../core/base/atomic-file.ts';
import { assert } from '../../../../core/base/errors.ts';
import { backoffMs } from '../../../../core/base/retry.ts';
import { type Damage } from '../../../storage/sealed/damage.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';
import { type Duty } from '../../duties.ts';
import { type NodeContext } from '../../node.ts';
import { checkObjects, repairDerived, repairObjects, type ArchiveContext } from './archive-repair.ts';
import { splitRange, checkFiles, repairFiles, refillFromAnywhere, segmentOf } from './local-repair.ts';
import { dueSegment, readScrubState, scrubState, type ScrubState } from './scrub-state.ts';
import { type RepairContext } from './sources.ts';
import { call } from '../../../consensus/peers/peer-call.ts';
import { PEER_API } from '../../peer-api.ts';

export interface ScrubberOptions extends RepairContext, Pick<NodeContext, 'health' | 'logger' | 'metrics'> {
  /** The file that saves the progress. Without it, every start begins a new pass. */
  readonly path: string | undefined;
  readonly archive: Pick<ArchiveContext, 'store' | 'writer'> | undefined;
  readonly onRepaired: () => void;
}

const DAY_MS = 86_400_000;
const PERIOD_MS = { local: 7 * DAY_MS, archive: 30 * DAY_MS };
const BACKOFF = { initialMs: 1_000, maxMs: 600_000 };

export class Scrubber {
  readonly #options: ScrubberOptions;
  /** The backoff of each damaged file and of each cursor. */
  readonly #retries = new WeakMap<
    object,
    { readonly attempts: number; readonly at: number; readonly error: unknown }
  >();
  /** Loaded by the first `save`, with which every step begins. */
  #progress: ScrubState | undefined;
  #saved = '';
  /** The segments that were unsealed at startup, until they are checked. */
  #unchecked: VersionRange[];

  constructor(options: ScrubberOptions) {
    this.#options = options;
    const { sealed, entries } = options.state;
    this.#unchecked = splitRange({ first: sealed.end, end: entries.size }, sealed.segmentLength);
  }

  /** Never rejects. */
  async step(duty: Duty): Promise<void> {
    await this.#checkAndRepair(duty);
    // A check that succeeds replaces its cursor. Failed repairs are reported as damage instead.
    const checks = [...this.#unchecked, this.#progress?.local, this.#writer() && this.#progress?.archive];
    const [failed] = checks.flatMap((subject) => (subject && this.#retries.get(subject)) ?? []);
    if (failed) duty.fail(failed.error);
    else duty.succeed();
  }

  async #checkAndRepair(duty: Duty): Promise<void> {
    const { health, state } = this.#options;
    await this.save();
    if (health.status().isStateUsable) await this.#checkUnsealed();
    for (const damage of health.status().damage)
      await this.#attempt(damage, `repair ${damage.name}`, () =>
        this.#repair(damage).then(() => duty.advance()),
      );
    if (!health.status().isStateUsable) return;
    const local = { first: state.sealed.evictedEnd, end: state.entries.size };
    await this.#scrub('local', local, async (segment) => {
      const damage = await checkFiles(state, segment);
      if (!damage) await refillFromAnywhere(this.#options, segment);
      return damage;
    });
    const writer = this.#writer();
    if (!writer) return;
    await this.#scrub('archive', { first: 0, end: writer.size }, async (segment) => {
      if (segment.first === 0) await this.#scrubDerived(writer);
      return checkObjects(writer, segment);
    });
  }

  async save(): Promise<void> {
    const { path, health, now } = this.#options;
    if (!this.#progress) {
      this.#progress = await readScrubState(path, now());
      for (const damage of this.#progress.damage) health.reportDamage(damage);
    }
    const json = JSON.stringify(scrubState.parse({ ...this.#progress, damage: health.status().damage }));
    if (path === undefined || json === this.#saved) return;
    // The disk guard reports a full or failed disk, which must not prevent repairs of the archive.
    this.#saved = await writeFileAtomic(path, json).then(
      () => json,
      () => '',
    );
  }

  /**
   * Checks the unsealed segments. Their files change, so they are the likeliest to be damaged, and
   * sealing will need them.
   */
  async #checkUnsealed(): Promise<void> {
    const { state, health } = this.#options;
    for (const segment of this.#unchecked)
      await this.#attempt(segment, `check the segment at version ${segment.first}`, async () => {
        const damage = await checkFiles(state, segment);
        if (damage) health.reportDamage(damage);
        this.#unchecked = this.#unchecked.filter((other) => other !== segment);
      });
  }

  async #repair(damage: Damage): Promise<void> {
    const { health, state, engine, logger, signal } = this.#options;
    const leader = engine.peers().find(({ nodeId }) => nodeId === engine.leader()?.nodeId);
    const writer = this.#writer();
    let isRepaired = false;
    if (!parseObjectName(damage.name)) isRepaired = await repairFiles(this.#options, damage);
    else if (writer) isRepaired = await repairObjects(writer, segmentOf(state, damage.first));
    else if (leader) await call(leader, PEER_API.damaged, { name: damage.name }, { signal });
    else if (this.#options.archive) return;
    health.clearDamage(damage);
    if (!isRepaired) return;
    logger.warn(`repaired the ${damage.tampering ?? 'missing or corrupt'} ${damage.name}`);
    this.#options.onRepaired();
  }

  async #scrub(
    place: keyof typeof PERIOD_MS,
    range: VersionRange,
    check: (segment: VersionRange) => Promise<Damage | undefined>,
  ): Promise<void> {
    const { state, health, now } = this.#options;
    const { segmentLength } = state.sealed;
    const progress = this.#progress;
    assert(progress !== undefined, 'scrubbing began before its progress was loaded');
    const first = dueSegment(progress[place], { ...range, segmentLength, periodMs: PERIOD_MS[place] }, now());
    // Eviction may have taken the segment whose check has failed.
    if (first === undefined) return void this.#retries.delete(progress[place]);
    await this.#attempt(progress[place], `check the ${place} segment at version ${first}`, async () => {
      const damage = await check(segmentOf(state, first));
      if (damage) health.reportDamage(damage);
      progress[place] = { next: first + segmentLength, time: now() };
    });
  }

  /** Once in each pass. */
  async #scrubDerived(context: ArchiveContext): Promise<void> {
    const { logger, signal, onRepaired } = this.#options;
    const replaced = await repairDerived(context);
    if (replaced.length > 0) {
      logger.warn(`replaced the damaged ${replaced.join(', ')}`);
      onRepaired();
    }
    const { repaired, corrupt } = await context.writer.repairCheckpoints(signal, context.store);
    if (repaired > 0) logger.warn(`replaced corrupt objects in checkpoints/: ${repaired}`);
    for (const name of corrupt) logger.error(`${name} is corrupt, and cannot be signed again`);
  }

  /** Backs off for each subject, so that one hopeless repair delays no other. */
  async #attempt(subject: object, action: string, work: () => Promise<void>): Promise<void> {
    const { health, logger, signal } = this.#options;
    const { attempts = 0, at = 0 } = this.#retries.get(subject) ?? {};
    if (signal.aborted || performance.now() < at) return;
    await work().catch((error: unknown) => {
      if (!signal.aborted) logger.error({ err: health.reportReadError(error) }, `cannot ${action}; retrying`);
      this.#retries.set(subject, {
        error,
        attempts: attempts + 1,
        at: performance.now() + backoffMs(attempts, BACKOFF),
      });
    });
  }

  #writer(): (ArchiveContext & { readonly size: number }) | undefined {
    const { archive } = this.#options;
    const contents = archive?.writer.contents;
    return contents && { ...this.#options, ...archive, size: contents.size };
  }
}
