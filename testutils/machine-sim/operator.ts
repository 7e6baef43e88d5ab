// An operator who follows the text of the last message, and knows only what they have done: which
// machine is a copy, which access key they revoked, and where the archive belongs.
import { findOldData } from '../../src/server/runtime/startup/old-data.ts';
import { RECOVER_COMMAND, textOf, type Machine } from './machine.ts';
import { runRecovery } from './recovery.ts';
import { Violation, type World } from './world.ts';

/** The history that continues if two exist. */
export type Choice = 'archive' | 'disk';

export interface Message {
  readonly machine: Machine;
  readonly text: string;
}

export class Operator {
  hasChosen = false;
  /** True while the original runs on a disk that the operator has restored from a snapshot. */
  hasRestored = false;
  hasWipedBucket = false;
  readonly #world: World;
  readonly #choice: Choice;
  /** The output of the last command, if it has failed. */
  #failure: Message | undefined;

  constructor(world: World, choice: Choice) {
    this.#world = world;
    this.#choice = choice;
  }

  /** A failed command comes first, then the original's health URL, then those of copies. */
  async lastMessage(): Promise<Message | undefined> {
    if (this.#failure) return this.#failure;
    for (const machine of this.#world.running) {
      const text = await machine.problem();
      if (text !== undefined) return { machine, text };
    }
    return undefined;
  }

  /** Forgets the output of a failed command, which another action has made obsolete. */
  moveOn(): void {
    this.#failure = undefined;
  }

  async follow(message: Message): Promise<void> {
    this.moveOn();
    this.#world.around.trace?.(`  ${message.machine.name} says: ${message.text}`);
    const action = this.#actionFor(message);
    if (!action) throw new Violation(`a message of ${message.machine.name} leads nowhere: ${message.text}`);
    try {
      await action();
    } catch (error) {
      this.#failure = { machine: message.machine, text: textOf(error) };
    }
  }

  /** The first instruction of the message that applies to what the operator knows. */
  #actionFor({ machine, text }: Message): (() => Promise<void>) | undefined {
    const world = this.#world;
    const says = (...phrases: string[]): boolean => phrases.some((phrase) => text.includes(phrase));
    const namesRecovery = says('copy the keys back') && text.endsWith(`run: ${RECOVER_COMMAND}`);
    const recoverAlone = async (): Promise<void> => {
      await this.#stopCopies();
      await this.#recover();
    };
    if (says('Restore its access to the bucket', 'AWS_ACCESS_KEY_ID', 'and its credentials'))
      return () => {
        machine.isRefused = false;
        return world.wait();
      };
    if (says('Retry later.')) return () => world.wait();
    if (machine !== world.original)
      // Nobody recovers or repairs the log from a machine that they know to be a copy.
      return namesRecovery ||
        says('Stop the', 'staging log', 'archive repair', '#start-over', 'the log has moved')
        ? () => machine.stop()
        : undefined;
    if (machine.location !== world.home && says('QED_ARCHIVE', 'Check --archive', 'Check the location'))
      return async () => {
        await machine.stop();
        machine.location = world.home;
        await machine.start();
      };
    // The simulated log has no holds to repeat.
    if (says('qed retention confirm-clock'))
      return async () => {
        await world.around.time.finish(machine.served!.node.expiryPause.end());
        await world.wait();
      };
    if (says('two histories exist')) return () => this.#choose();
    if (says('Otherwise stop the node on that machine, keep that node off, and repeat this command'))
      return recoverAlone;
    if (this.hasWipedBucket && says('Only if that archive is damaged, give up its later events'))
      return async () => {
        await this.#stopCopies();
        await this.#recoverElsewhere();
      };
    if (namesRecovery)
      return says('Stop the machine that is a copy', 'Stop the other machine')
        ? recoverAlone
        : () => this.#recover();
    const isReplicaOfLostBucket =
      this.hasWipedBucket && says('Only if the old location is lost, see the end');
    if (isReplicaOfLostBucket || says('run qed archive skip-check, and then qed archive repair'))
      return () => (this.hasRestored ? this.#recover() : this.#skipAndRepair());
    if (says('qed archive repair --accept-data-loss', 'To delete these events, pass --accept-data-loss'))
      return async () => {
        await this.#stopCopies();
        await this.#repair({ acceptDataLoss: true });
      };
    if (says('run qed archive repair')) return () => this.#repair();
    // The settings are right, so the operator is moving the archive, and takes step 5.
    if (says('To move the archive, see'))
      return async () => {
        await this.#stopCopies();
        await (this.hasRestored ? this.#recover() : this.#skipAndRepair());
      };
    if (says('#start-over')) return () => this.#startOver();
    return undefined;
  }

  async #stopCopies(): Promise<void> {
    for (const copy of this.#world.machines.slice(1)) await copy.stop();
  }

  async #choose(): Promise<void> {
    const world = this.#world;
    const { original } = world;
    this.hasChosen = true;
    await this.#stopCopies();
    const { location, history: onDisk } = original;
    const archived = world.archivedAt(location);
    const oldData = await findOldData(original.data);
    if (this.#choice === 'archive') {
      await this.#recover({ from: location });
      world.giveUp(onDisk.filter((entry) => !archived.includes(entry)));
      if ((await findOldData(original.data)).length === oldData.length)
        throw new Violation("the choice has deleted the disk's history");
    } else {
      await this.#recoverElsewhere();
      world.giveUp(archived.filter((entry) => !onDisk.includes(entry)));
      if (world.archivedAt(location).length < archived.length)
        throw new Violation("the choice has deleted the archive's history");
    }
  }

  #recoverElsewhere(): Promise<void> {
    return this.#recover({ location: this.#world.around.bucket.newLocation() });
  }

  /** Copies the keys back, recovers beside the waiting node, and takes the printed steps. */
  async #recover({
    from,
    location,
  }: { readonly from?: string; readonly location?: string } = {}): Promise<void> {
    const world = this.#world;
    const { original, around } = world;
    await around.time.finish(runRecovery(world, original, { from, location }));
    world.home = original.location;
    this.hasRestored = false;
    await original.stop();
    await original.start();
    world.saveKeys();
  }

  async #skipAndRepair(): Promise<void> {
    const { original, around } = this.#world;
    original.skipCheck();
    await around.time.until(() => original.isReady, 60_000);
    await this.#repair();
  }

  async #repair(flags: { readonly acceptDataLoss?: boolean } = {}): Promise<void> {
    const { original, around } = this.#world;
    const { repair } = original.served!;
    repair.request(flags);
    for (;;) {
      const job = await around.time.finish(repair.poll());
      if (job?.error) this.#failure = { machine: original, text: `${job.error.message}. ${job.error.hint}` };
      if (job?.isDone !== false) return this.#world.wait();
      await around.time.pass(1_000);
    }
  }

  /** Begins another log. `checkNothingLost` fails afterwards if the old one still had an event. */
  async #startOver(): Promise<void> {
    const world = this.#world;
    await this.#stopCopies();
    await world.original.stop();
    world.original.wipe();
    this.hasRestored = false;
    await world.setUp();
  }
}
