// Deterministic simulation of the publishing protocol. Two writers both believe that they lead.
// At every effect, a writer may stall or crash, the effect may time out and happen later, and the
// manifest may be rolled back.
import {
  objectsOf,
  refOf,
  type Contents,
  type ObjectRef,
  type Part,
} from '../../src/server/archive/manifest.ts';
import { parseObjectName } from '../../src/server/archive/object-names.ts';
import { perform, type Effect, type Steps } from '../../src/server/archive/publish/effects.ts';
import { ManifestWriter } from '../../src/server/archive/publish/manifest-writer.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { decodeJson, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { seededRandom, type Random } from '../fixtures/random.ts';
import { keyOfSeed } from '../fixtures/signed-log.ts';
import { check, Violation, World } from './world.ts';

/** A deliberate bug, which the simulation must detect. */
export interface Mutation {
  readonly Writer?: typeof ManifestWriter;
  /** Replaces the results of effects. */
  readonly results?: Partial<Record<Effect['name'], unknown>>;
}

const SEGMENT = 3;
const STEPS = 400;
const DIGEST = new Uint8Array(32);
const signer = createLogSigner('example.org/log', keyOfSeed(1));

/** What a leader does with its writer. */
class Leader {
  applied = 0;
  readonly writer: ManifestWriter;
  readonly #world: World;
  readonly #random: Random;
  /** An upload that stays uncommitted across other operations. */
  #snapshot: ObjectRef | undefined;

  constructor(world: World, random: Random, Writer = ManifestWriter) {
    this.#world = world;
    this.#random = random;
    this.writer = new Writer({ location: 'bucket', signer, random: (length) => random.bytes(length) });
  }

  *run(): Steps<never> {
    const { writer } = this;
    for (;;) {
      if (this.#random.chance(0.6)) this.applied = this.#world.size;
      try {
        if (!writer.contents) yield* writer.claim();
        yield* this.#random.pick([
          this.publish(),
          this.publish(),
          this.#saveSnapshot(),
          writer.sweep(),
          writer.confirm(),
        ]);
      } catch (error) {
        if (!(error instanceof QedError)) throw error;
      }
    }
  }

  /** Purges the sealed segments, and uploads everything after them. */
  *publish(base: Contents = this.writer.contents!): Steps<void> {
    const { applied } = this;
    const size = Math.max(applied, base.size);
    if (size === 0) return;
    const names: string[] = [];
    try {
      const parts: Part[] = [];
      for (let first = 0; first < size; first += SEGMENT) {
        const end = Math.min(size, first + SEGMENT);
        const old = base.segments[first / SEGMENT];
        const isAffected = (version: number) =>
          this.#world.isErased(version, applied) && !this.#world.isErased(version, base.purged);
        if (old && !versionsFrom(first, SEGMENT).some(isAffected)) {
          parts.push(old);
          continue;
        }
        const payloads = (yield* this.#read(first, end, old)).filter(
          (version) => !this.#world.isErased(version, applied),
        );
        const bytes = encodeUtf8(JSON.stringify(payloads).padEnd(end - first === SEGMENT ? SEALED_BYTES : 0));
        names.push(yield* this.writer.upload({ kind: 'entries', first }, bytes));
        parts.push(partOf(first, end, refOf(names.at(-1)!, bytes)));
      }
      const tail = parts.splice(Math.floor(size / SEGMENT));
      const checkpoint = signer.signCheckpoint({ size, root: DIGEST });
      yield* this.writer.commit((latest) => ({
        ...latest,
        checkpoint,
        size,
        purged: size,
        segments: parts,
        tail,
      }));
    } finally {
      yield* this.writer.discard(names);
    }
  }

  /** Rebuilds the manifest from the sealed objects that exist. */
  *repair(): Steps<void> {
    yield* this.writer.claimDamaged();
    const segments: Part[] = [];
    for (const [name, bytes] of this.#world.objects) {
      const parsed = parseObjectName(name);
      if (parsed?.kind === 'entries' && parsed.first < this.#world.evicted && bytes.length === SEALED_BYTES)
        segments[parsed.first / SEGMENT] = partOf(parsed.first, parsed.first + SEGMENT, refOf(name, bytes));
    }
    yield* this.publish({ ...this.writer.contents!, segments });
  }

  *#read(first: number, end: number, published: Part | undefined): Steps<number[]> {
    if (!published && first >= this.#world.evicted)
      return versionsFrom(first, end - first).filter((version) => version < this.applied);
    const stored = published && (yield* perform('get', published.objects[0]!.name));
    if (!stored) throw new QedError('archive-damaged', 'the segment is missing');
    return decodeJson(stored.bytes) as number[];
  }

  *#saveSnapshot(): Steps<void> {
    const part = this.#snapshot;
    this.#snapshot = undefined;
    if (part) yield* this.writer.commit((latest) => ({ ...latest, snapshots: [{ size: 0, parts: [part] }] }));
    else this.#snapshot = refOf(yield* this.writer.upload('state', DIGEST), DIGEST);
  }
}

/** Tells repair a sealed object from a tail object. */
const SEALED_BYTES = 32;

function partOf(first: number, end: number, ref: ObjectRef): Part {
  const unused = { time: 0, root: DIGEST, footerOffset: 0, footerSha256: DIGEST };
  return { first, end, objects: [{ ...ref, ...unused, kind: 'entries', first, end }] };
}

/** Returns the violated invariant, if any. Odd seeds include rollbacks. */
export function simulate(seed: number, mutation: Mutation = {}): string | undefined {
  const world = new World();
  const random = seededRandom(seed);
  try {
    runFaults(world, random, seed % 2 === 1, mutation);
    settle(world, random);
    return undefined;
  } catch (error) {
    if (error instanceof Violation) return error.message;
    throw error;
  }
}

function runFaults(world: World, random: Random, hasRollbacks: boolean, { Writer, results }: Mutation): void {
  function start() {
    const leader = new Leader(world, random, Writer);
    const steps = leader.run();
    return { leader, steps, effect: steps.next().value };
  }
  const processes = [start(), start()];
  const delayed: Effect[] = [];
  let turn = 0;
  let floorRead = 0;
  for (let step = 0; step < STEPS; step++) {
    if (random.chance(0.05)) world.size += 1;
    const target = random.below(world.size);
    if (random.chance(0.015) && !world.erasedBy.has(target)) world.erasedBy.set(target, world.size++);
    if (random.chance(0.2)) floorRead = world.floor;
    if (random.chance(0.1)) world.evict(floorRead);
    if (hasRollbacks && random.chance(0.01)) world.rollBack(random.pick([1, 1, 2, 3, 5]));
    if (delayed.length > 0 && random.chance(0.1))
      world.execute(delayed.splice(random.below(delayed.length), 1)[0]!, 0);
    if (random.chance(0.05)) turn = 1 - turn;

    const running = processes[turn]!;
    const { leader, steps, effect } = running;
    if (random.chance(0.96)) {
      running.effect = steps.next(results?.[effect.name] ?? world.execute(effect, leader.applied)).value;
      continue;
    }
    if (random.chance(0.4)) world.execute(effect, 0);
    else if (random.chance(0.7)) delayed.push(effect);
    if (random.chance(0.3)) processes[turn] = start();
    else running.effect = steps.throw(new QedError('unreachable', 'timeout')).value;
  }
  for (const effect of delayed) world.execute(effect, 0);
}

/** Without further faults, a new leader publishes everything and leaves nothing else behind. */
function settle(world: World, random: Random): void {
  const leader = new Leader(world, random);
  leader.applied = world.size;
  function complete(steps: Steps<unknown>): void {
    for (let step = steps.next(); !step.done;) step = steps.next(world.execute(step.value, world.size));
  }
  if (world.manifest && world.manifest.sequence < world.floor) {
    check(world.hasRolledBack, 'the manifest is below the floor without a rollback');
    complete(leader.repair());
  }
  complete(leader.writer.claim());
  complete(leader.publish());
  complete(leader.writer.sweep());
  world.hasRolledBack = false;
  world.checkInvariants();
  const { size, catalog } = world.manifest!;
  check(size === world.size, 'the log is not fully published');
  check(world.objects.size === catalog.length + objectsOf(leader.writer.contents!).length, 'garbage remains');
}
