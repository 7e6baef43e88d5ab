// One machine: a data directory, a deployment folder, and the node that runs on them.
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { ARCHIVE_SETTINGS, NODE_SETTINGS, SIGNING_KEY } from '../../cmd/generate/deployment-folder.ts';
import { UNIT_MS } from '../../src/core/base/duration.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { withHint } from '../../src/core/base/logger.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';
import { startServer, type Served, type Server } from '../../src/server/api/server.ts';
import { findProblems } from '../../src/server/api/status/health-route.ts';
import { type ObjectStore } from '../../src/server/archive/store/object-store.ts';
import { type HealthProblem } from '../../src/server/http-toolkit/monitoring-routes.ts';
import { ArchiveCheck } from '../../src/server/runtime/archive/archive-check.ts';
import { serverOptions } from '../fixtures/servers.ts';
import { loggerTo, silent } from '../fixtures/silent-logger.ts';
import { type Bucket } from './bucket.ts';
import { type Histories, type History } from './histories.ts';
import { type Mutation } from './mutation.ts';
import { type Time } from './time.ts';

export const RECOVER_COMMAND = 'qed recover --deployment /etc/qed --accept-data-loss';
export const ARCHIVE_EVERY_MS = 5_000;
const START_MS_MAX = 120_000;

/** What happens at the machine's next write of the manifest. */
export const WRITE_FAULTS = [
  'crash-before-write',
  'crash-after-write',
  'lose-request',
  'lose-response',
] as const;
export type WriteFault = (typeof WRITE_FAULTS)[number];

export interface Surroundings {
  readonly directory: string;
  readonly time: Time;
  readonly bucket: Bucket;
  readonly histories: Histories;
  /** False for the rules of a plain node. */
  readonly isSoleWriter: boolean;
  readonly mutation: Mutation;
  readonly trace: ((line: string) => void) | undefined;
}

/** A copy of the data directory and the folder. */
export interface Image {
  readonly path: string;
  readonly history: History;
}

interface Process {
  readonly stop: AbortController;
  readonly check: ArchiveCheck | undefined;
  /** Resolves with undefined if the start has failed. */
  started: Promise<Server | undefined>;
  /** The node that was opened last. It may have been closed since. */
  served: Served | undefined;
  exit: unknown;
  /** The disk at the moment of a crash. Nothing that the process does afterwards has an effect. */
  remains: Image | undefined;
}

export class Machine {
  readonly name: string;
  readonly data: string;
  readonly folder: string;
  isRefused = false;
  fault: WriteFault | undefined;
  /** Delays each of the node's requests to the bucket. */
  beforeRequest: (() => Promise<void>) | undefined;
  /** What the data directory holds. */
  history: History = [];
  readonly #root: string;
  readonly #around: Surroundings;
  #process: Process | undefined;
  #images = 0;

  constructor(name: string, around: Surroundings) {
    this.name = name;
    this.#around = around;
    this.#root = join(around.directory, name);
    this.data = join(this.#root, 'data');
    this.folder = join(this.#root, 'folder');
  }

  get isOn(): boolean {
    return this.#process !== undefined;
  }

  get location(): string {
    return parseEnv(readFileSync(join(this.folder, ARCHIVE_SETTINGS), 'utf8'))['QED_ARCHIVE']!;
  }

  set location(location: string) {
    setLocation(this.folder, location);
  }

  /** The node, while clients can reach it. */
  get served(): Served | undefined {
    const { served, check, remains } = this.#process ?? {};
    return remains || check?.problem ? undefined : served;
  }

  /** Why the node waits for its archive, if it does. */
  get obstacle(): HealthProblem | undefined {
    return this.#process?.check?.problem;
  }

  get isReady(): boolean {
    return this.served?.node.health.status().isReady === true;
  }

  async start(): Promise<void> {
    const { bucket, isSoleWriter, mutation, trace } = this.#around;
    const logger = trace ? loggerTo((line) => trace(`      ${this.name}: ${line}`)) : silent;
    const connected = bucket.connect(this.location, {
      isRefused: () => this.isRefused || process.remains !== undefined,
      beforeRequest: () => this.beforeRequest?.(),
      aroundWrite: (write) => this.#write(process, write),
    });
    const { changeOldLocation = (old: ObjectStore) => old } = mutation;
    const store = {
      ...connected,
      openOther: (name: string) => changeOldLocation(connected.openOther!(name)!),
    };
    const files = { path: this.data, logKeyPath: join(this.folder, SIGNING_KEY), logger };
    const check = isSoleWriter
      ? new ArchiveCheck({ ...files, store, recoverCommand: RECOVER_COMMAND })
      : undefined;
    const process: Process = {
      stop: new AbortController(),
      check,
      started: Promise.resolve(undefined),
      served: undefined,
      exit: undefined,
      remains: undefined,
    };
    this.#process = process;
    process.started = startServer(
      serverOptions(this.data, {
        ...files,
        nodeId: 'node',
        archive: { store, everyMs: ARCHIVE_EVERY_MS, check },
        initialSettings: { retention: { lifetimeMs: 365 * UNIT_MS.get('d')!, minimumAgeMs: 0 } },
        signal: process.stop.signal,
        serveInProcess: (served) => {
          mutation.changeNode?.(served);
          process.served = served;
        },
      }),
    ).catch((error: unknown) => void (process.exit = error));
    await this.settle();
  }

  /** Restarts a node that has crashed, and waits until the node serves or says why it does not. */
  async settle(): Promise<void> {
    const process = this.#process;
    if (!process) return;
    const isSettled = (): boolean =>
      this.isReady || (process.check?.problem ?? process.exit ?? process.remains) !== undefined;
    await this.#around.time.until(isSettled, START_MS_MAX);
    this.#readCheckpoint();
    if (!process.remains) return;
    await this.stop();
    await this.start();
  }

  async stop(): Promise<void> {
    const process = this.#process;
    if (!process) return;
    process.stop.abort();
    await this.#around.time.finish(process.started.then((server) => server?.close(0)));
    this.#process = undefined;
    if (process.remains) this.install(process.remains);
  }

  async crash(): Promise<void> {
    if (this.#process) this.#process.remains ??= await this.takeImage();
    await this.stop();
  }

  async takeImage(): Promise<Image> {
    await this.#around.time.settle();
    const path = `${this.#root}-image-${this.#images++}`;
    copyTree(this.#root, path);
    return { path, history: this.history };
  }

  install({ path, history }: Image): void {
    rmSync(this.#root, { recursive: true, force: true });
    this.history = history;
    copyTree(path, this.#root);
    this.mount();
  }

  /** Points the folder at the data directory, which real machines all have at the same path. */
  mount(): void {
    setVariable(join(this.folder, NODE_SETTINGS), 'QED_PATH', this.data);
  }

  wipe(): void {
    rmSync(this.data, { recursive: true, force: true });
    this.history = [];
  }

  /** Resolves with the entry, if the node has acknowledged it. */
  async append(text: string): Promise<string | undefined> {
    const { node } = this.served ?? {};
    if (!node) return undefined;
    const event = Buffer.from(text);
    const adding = node.writer.add({ key: undefined, eventDigests: nativeDigest(event), events: [event] });
    const added = await this.#around.time.finish(adding).catch((error: unknown) => {
      if (error instanceof QedError && error.kind !== 'bug') return undefined;
      throw error;
    });
    if (!added || !this.isReady) return undefined;
    this.#readCheckpoint();
    return this.history[added.snapshotVersion];
  }

  /** What the health URL shows, or the output of a node that has exited. Undefined if it passes. */
  async problem(): Promise<string | undefined> {
    const { served } = this;
    const { check, exit } = this.#process ?? {};
    if (exit !== undefined) return `the node has exited: ${textOf(exit)}`;
    const find = this.#around.mutation.findProblems ?? findProblems;
    const problems = served && (await this.#around.time.finish(find(served.node, served.status)));
    const problem = problems ? problems[0] : check?.problem;
    if (!problems && !problem) return 'the service is starting';
    return problem && `${problem.message}. ${problem.remedy}`;
  }

  skipCheck(): void {
    this.#process!.check!.skip();
  }

  /** Asks for the newest checkpoint, as a client does. */
  #readCheckpoint(): void {
    const { node } = this.served ?? {};
    if (!node || !this.isReady || node.reader.version === undefined) return;
    this.history = this.#around.histories.read(node);
    this.#around.histories.record(node.reader.latest().signedSnapshot.checkpoint, this.name);
  }

  async #write<Result>(process: Process, write: () => Promise<Result>): Promise<Result> {
    const { histories, bucket } = this.#around;
    const { fault } = process.remains || this.isRefused ? { fault: undefined } : this;
    if (fault) this.fault = undefined;
    if (process.served && !process.remains)
      this.history = readIfOpen(histories, process.served) ?? this.history;
    const result =
      fault === 'crash-before-write' || fault === 'lose-request' ? undefined : { value: await write() };
    const stored = bucket.manifestAt(this.location);
    if (result?.value !== undefined && stored) histories.record(stored.checkpoint, this.name);
    if (result && !fault) return result.value;
    if (fault?.startsWith('crash')) process.remains ??= await this.takeImage();
    throw new QedError('unreachable', `cannot write the manifest: ${fault}`, { hint: 'Retry later.' });
  }
}

function readIfOpen(histories: Histories, { node }: Served): History | undefined {
  try {
    return histories.read(node);
  } catch {
    return undefined;
  }
}

export function textOf(error: unknown): string {
  if (error instanceof QedError && error.kind !== 'bug') return withHint(error);
  throw error;
}

export function setLocation(folder: string, location: string): void {
  setVariable(join(folder, ARCHIVE_SETTINGS), 'QED_ARCHIVE', location);
}

function setVariable(file: string, name: string, value: string): void {
  const lines = readFileSync(file, 'utf8').split('\n');
  writeFileSync(
    file,
    lines.map((line) => (line.startsWith(`${name}=`) ? `${name}='${value}'` : line)).join('\n'),
  );
}

/** Copies over what is there. Lock files are left out, because reading one releases its lock. */
export function copyTree(from: string, to: string): void {
  mkdirSync(to, { recursive: true });
  for (const entry of existsSync(from) ? readdirSync(from, { withFileTypes: true }) : []) {
    if (entry.isDirectory()) copyTree(join(from, entry.name), join(to, entry.name));
    else if (entry.name !== 'LOCK') copyFileSync(join(from, entry.name), join(to, entry.name));
  }
}
