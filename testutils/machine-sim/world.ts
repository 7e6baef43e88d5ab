// A deployment and its copies: the operator's mistakes, the invariants, and the stated limits that
// excuse a violation.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { newDeployment, newSigningKey, OFFLINE } from '../../cmd/generate/deployment-folder.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { encodeManifest } from '../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../src/server/archive/object-names.ts';
import { unusedManifest } from '../../src/server/archive/publish/ownership.ts';
import { IDLE_CHECK_MS, SILENCE_MS } from '../../src/server/archive/publish/sole-writer.ts';
import { Bucket } from './bucket.ts';
import { Histories, type Fork, type History } from './histories.ts';
import {
  ARCHIVE_EVERY_MS,
  copyTree,
  Machine,
  setLocation,
  type Image,
  type Surroundings,
} from './machine.ts';

/** The stated limits. Each excuses only what its comment says. */
export type Limit =
  /** Two machines sign, after one has started from an image that was less than a minute old. */
  | 'fresh-copy'
  /** Two machines sign, after the original was cut off from its archive since the image. */
  | 'original-cut-off'
  /** A key signs again the version of an entry that was destroyed before any upload. */
  | 'never-uploaded'
  /** The log continues without an event that only the intact disk of a stopped copy has. */
  | 'only-on-copy';

export class Violation extends Error {}

interface Snapshot extends Image {
  readonly takenAt: number;
  /** True once its machine has been unable to write its archive. */
  wasCutOff: boolean;
}

/** Long enough for an idle node to visit its manifest, and for a dead one to be seen as dead. */
const WAIT_MS = SILENCE_MS + 10_000;
/** The longest pause of a node that waits for its archive. */
const RETRY_MS = 5_000;

export class World {
  readonly around: Surroundings;
  readonly machines: Machine[];
  readonly limits = new Set<Limit>();
  /** The location at which the operator means to keep the archive. */
  home = '';
  #snapshot: Snapshot | undefined;
  /** The new location of a move that has not yet taken effect. */
  #planned: string | undefined;
  /** The copies that a limit has let start, by name. */
  readonly #admitted = new Map<string, Limit>();
  readonly #uploaded = new Set<string>();
  /** The acknowledged events that the operator has neither destroyed nor given up. */
  readonly #owed = new Set<string>();
  readonly #destroyed = new Set<string>();
  #appends = 0;

  constructor(given: Omit<Surroundings, 'bucket' | 'histories'>) {
    const histories = new Histories();
    const bucket = new Bucket(({ checkpoint }) => {
      for (const entry of histories.of(checkpoint)) this.#uploaded.add(entry);
    });
    this.around = { ...given, bucket, histories };
    this.machines = [new Machine('original', this.around)];
  }

  get original(): Machine {
    return this.machines[0]!;
  }

  get running(): readonly Machine[] {
    return this.machines.filter(({ isOn }) => isOn);
  }

  get hasSnapshot(): boolean {
    return this.#snapshot !== undefined;
  }

  /** The operator's copy of the folder, off the machine. */
  get savedKeys(): string {
    return join(this.around.directory, 'qed-keys');
  }

  /** Creates a log with a new key, as qed generate deployment does, and starts its node. */
  async setUp(): Promise<void> {
    const { original, around } = this;
    const key = newSigningKey('example.org/audit');
    this.home = around.bucket.newLocation();
    const files = newDeployment({
      folder: original.folder,
      domain: 'example.org',
      embedOrigins: [],
      archive: this.home,
      lifetime: '365d',
      minimumAge: undefined,
      bucket: {},
      writer: {},
      reader: {},
      passphrase: undefined,
      log: { key },
    });
    rmSync(original.folder, { recursive: true, force: true });
    for (const { path, content, mode } of files) {
      mkdirSync(dirname(join(original.folder, path)), { recursive: true });
      writeFileSync(join(original.folder, path), content, { mode });
    }
    original.mount();
    this.saveKeys();
    const signer = createLogSigner(key.verifier.name, key.privateKey);
    const store = around.bucket.connect(this.home, { isRefused: () => false });
    if (around.isSoleWriter)
      await store.swap(MANIFEST, encodeManifest(unusedManifest(signer, store.name), signer), undefined);
    await original.start();
  }

  saveKeys(): void {
    rmSync(this.savedKeys, { recursive: true, force: true });
    copyTree(this.original.folder, this.savedKeys);
    rmSync(join(this.original.folder, OFFLINE), { recursive: true });
  }

  /** Resolves with the entry, if the node has acknowledged it. */
  async append(machine: Machine): Promise<string | undefined> {
    const entry = await machine.append(`event ${this.#appends++}`);
    if (entry !== undefined) this.#owed.add(entry);
    else if (machine.isOn && !machine.isReady && (await machine.problem()) === undefined)
      throw new Violation(`${machine.name} has stopped, but its health URL passes`);
    else if (machine.isReady) throw new Violation(`${machine.name} is ready, but refuses an event`);
    return entry;
  }

  /** Gives the node the time for an upload, and resolves with whether the entry is archived. */
  async upload(entry: string | undefined): Promise<boolean> {
    return (
      entry !== undefined && this.around.time.until(() => this.#uploaded.has(entry), 2 * ARCHIVE_EVERY_MS)
    );
  }

  async wait(): Promise<void> {
    await this.around.time.pass(WAIT_MS);
    await this.settle();
    const writers = this.running.filter((one) => one.isReady && !one.isRefused);
    const rivals = writers.filter(({ location }) => this.around.bucket.manifestAt(location));
    if (this.around.isSoleWriter && rivals.length > 1)
      throw new Violation('two machines still sign, although both can read their archive');
  }

  async snapshot(machine: Machine): Promise<void> {
    this.#snapshot = await this.#take(machine);
  }

  async restore(machine: Machine): Promise<void> {
    await machine.crash();
    this.#destroy(() => machine.install(this.#snapshot!));
    await machine.start();
  }

  /** Starts another machine from the snapshot, or from an image taken now if there is none. */
  async clone(machine: Machine): Promise<void> {
    const image = this.#snapshot ?? (await this.#take(machine));
    const copy = new Machine(`copy-${this.machines.length}`, this.around);
    // The idle visit is late by at most one step of the simulated time.
    if (performance.now() - image.takenAt < IDLE_CHECK_MS + 10_000)
      this.#admitted.set(copy.name, 'fresh-copy');
    else if (image.wasCutOff) this.#admitted.set(copy.name, 'original-cut-off');
    this.machines.push(copy);
    copy.isRefused = machine.isRefused;
    copy.install(image);
    await copy.start();
  }

  /** Takes the steps of a move up to the start of the node. */
  async prepareMove({ isReplicated }: { readonly isReplicated: boolean }): Promise<void> {
    const { original, around } = this;
    await original.stop();
    this.#planned = around.bucket.newLocation();
    if (isReplicated) around.bucket.replicate(this.home, this.#planned);
    original.location = this.#planned;
  }

  /** Makes the machine of a finished recovery the original. The former one is now a copy. */
  async promote(spare: Machine): Promise<void> {
    this.machines.unshift(spare);
    this.home = spare.location;
    this.#planned = undefined;
    await spare.start();
    this.saveKeys();
  }

  async wipeDisk(machine: Machine): Promise<void> {
    await machine.crash();
    this.#destroy(() => machine.wipe());
    await machine.start();
  }

  wipeBucket(): void {
    this.#destroy(() => this.around.bucket.wipe());
  }

  /** Lets the log continue without the events of a history, because the operator has chosen so. */
  giveUp(history: History): void {
    for (const entry of history) this.#owed.delete(entry);
  }

  archivedAt(location: string): History {
    const manifest = this.around.bucket.manifestAt(location);
    return manifest ? this.around.histories.of(manifest.checkpoint) : [];
  }

  /** Reads each node's checkpoint, and checks that no key has signed two histories. */
  async settle(): Promise<void> {
    // No person acts before a waiting node has looked at its archive again.
    if (this.running.some(({ isReady }) => !isReady)) await this.around.time.pass(RETRY_MS);
    for (const machine of this.running) await machine.settle();
    this.#finishMove();
    const { original } = this;
    if (this.#snapshot) this.#snapshot.wasCutOff ||= original.isRefused || !original.isReady;
    for (const fork of this.around.histories.forks.splice(0)) {
      const limit = this.#limitOf(fork);
      if (!limit)
        throw new Violation(
          `one key has signed two histories: ${fork.earlier.machine} and then ${fork.later.machine}, at version ${fork.version}`,
        );
      this.limits.add(limit);
    }
  }

  /** Checks that the log has every event that was neither destroyed nor given up. */
  checkNothingLost(): void {
    const archived = this.#archived();
    for (const entry of this.#owed) {
      if (this.original.history.includes(entry)) continue;
      const isOnCopy = this.machines.some(({ history }) => history.includes(entry));
      if (!isOnCopy || archived.includes(entry)) throw new Violation('the log has lost an event unasked');
      this.limits.add('only-on-copy');
    }
  }

  /** Once the archive has moved, the operator saves the keys again. */
  #finishMove(): void {
    const planned = this.#planned;
    const isClosed = this.around.bucket.manifestAt(this.home)?.closure?.to === planned;
    const isInUse = this.running.some(({ isReady, location }) => isReady && location === planned);
    if (planned === undefined || (!isClosed && !isInUse)) return;
    this.home = planned;
    this.#planned = undefined;
    setLocation(this.savedKeys, planned);
  }

  #limitOf({ earlier, later, version }: Fork): Limit | undefined {
    const entry = earlier.history[version]!;
    if (this.#destroyed.has(entry) && !this.#uploaded.has(entry)) return 'never-uploaded';
    if (earlier.machine === later.machine) return undefined;
    return this.#admitted.get(later.machine) ?? this.#admitted.get(earlier.machine);
  }

  async #take(machine: Machine): Promise<Snapshot> {
    return { ...(await machine.takeImage()), takenAt: performance.now(), wasCutOff: false };
  }

  #archived(): readonly string[] {
    return this.around.bucket.manifests.flatMap(({ checkpoint }) => this.around.histories.of(checkpoint));
  }

  /** Makes a change, and writes off the entries whose last copy it has removed. */
  #destroy(change: () => void): void {
    const existing = () => new Set([...this.#archived(), ...this.machines.flatMap(({ history }) => history)]);
    const before = existing();
    change();
    const after = existing();
    for (const entry of before) {
      if (after.has(entry)) continue;
      this.#destroyed.add(entry);
      this.#owed.delete(entry);
    }
  }
}
