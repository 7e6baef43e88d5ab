// A stand-in for `docker compose`, which runs the services of deploy/compose.yaml as supervised
// local processes. It replaces their paths, ports and host names, and does not isolate them.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { parseArgs, parseEnv } from 'node:util';
import { parse } from 'yaml';
import { z } from 'zod';
import { writeFileAtomicSync } from '../../../src/core/base/atomic-file.ts';
import { backoffMs } from '../../../src/core/base/retry.ts';
import { sleep } from '../../../src/core/base/sleep.ts';
import { shellQuote } from '../../../src/core/crypto/shell-quote.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { type Processes, type RunningProcess } from '../harness/processes.ts';
import { startCaddy, type Caddy } from './caddy.ts';
import { COMPOSE_FILE } from './instructions.ts';

export const PORTS = { node: 8800, relay: 18400, feed: 18500, backup: 18600, audit: 18700 } as const;
export type Service = keyof typeof PORTS;
export const SERVICES = Object.keys(PORTS) as readonly Service[];
export const DEADLINE_MS = 240_000;

/** The node's default ports on the loopback interface of its container. */
const LOOPBACK_PORTS = { QED_RAFT_ADDR: 8500, QED_METRICS_ADDR: 8600 };
/** The node's ports that only other containers reach. */
const INTERNAL_PORTS = { management: 8700, public: 8880 };
const RESTART_BACKOFF = { initialMs: 500, maxMs: 60_000 };

const definition = z.object({
  entrypoint: z.array(z.string()).default(['qed']),
  command: z.union([z.string().transform((text) => text.split(/\s+/)), z.array(z.string())]).default([]),
  env_file: z.array(z.object({ path: z.string() })).default([]),
  // A list names the variables that come from the operator's shell.
  environment: z.union([z.array(z.string()), z.record(z.string(), z.string())]).default({}),
  volumes: z.array(z.string()),
  working_dir: z.string().optional(),
  profiles: z.array(z.string()).optional(),
  read_only: z.boolean().default(false),
  restart: z.string().default('no'),
  // The last word is the path to request.
  healthcheck: z.object({ test: z.array(z.string()) }).optional(),
});
const DEFINITIONS = z
  .object({ services: z.record(z.string(), definition) })
  .parse(parse(COMPOSE_FILE, { merge: true })).services;

const FLAG = { type: 'boolean' } as const;
const UP_FLAGS = { detach: { ...FLAG, short: 'd' }, wait: FLAG, build: FLAG, 'force-recreate': FLAG };

type Variables = Record<string, string>;

/** What conditions.js simulates. */
export interface Conditions {
  readonly dateShiftMs?: number;
  readonly uptimeShiftMs?: number;
  readonly freeShare?: number;
}

interface Container {
  readonly env: Variables;
  /** The first process, and one for each restart. */
  readonly runs: readonly RunningProcess[];
  readonly stopped: AbortController;
}

export class LocalCompose {
  readonly #root: string;
  readonly #processes: Processes;
  readonly #ports: ReadonlyMap<number, number>;
  readonly #containers = new Map<string, Container>();
  #caddy: Caddy | undefined;

  /** `root` has the program `bin/qed`, and gets the machine's files. */
  static async create(root: string, processes: Processes): Promise<LocalCompose> {
    const ports = new Map<number, number>();
    for (const port of Object.values({ ...PORTS, ...LOOPBACK_PORTS, ...INTERNAL_PORTS }))
      ports.set(port, await freePort());
    return new LocalCompose(root, processes, ports);
  }

  private constructor(root: string, processes: Processes, ports: ReadonlyMap<number, number>) {
    this.#root = root;
    this.#processes = processes;
    this.#ports = ports;
    for (const name of SERVICES) this.simulate(name, {});
  }

  get caddy(): Caddy {
    return this.#caddy!;
  }

  /** Replaces the addresses and paths of the machine, and those of a service's volumes. */
  place(text: string, service = 'setup'): string {
    const files = join(this.#root, 'files');
    const paths = new Map([
      ['/etc/qed', join(this.#root, 'settings')],
      ['/root/qed-files', files],
      ['/files', files],
      ...this.#volumesOf(service),
    ]);
    return text
      .replaceAll(/(?<![\w/])\/(?:etc\/|root\/|var\/lib\/)?[\w-]+/g, (path) => paths.get(path) ?? path)
      .replaceAll(/\b(?:node|relay|feed|backup|audit)(?=:\d)/g, '127.0.0.1')
      .replaceAll(/(?<=:)\d+/g, (port) => String(this.#ports.get(Number(port)) ?? port));
  }

  /** Performs `docker compose ARGS`, and returns what the shell must run to finish it. */
  async perform([verb, ...args]: readonly string[]): Promise<string> {
    this.#placeSettings();
    if (verb === 'run') return this.#oneOff(args);
    if (verb === 'logs') return `echo ${shellQuote(this.logs(args[0]!))}`;
    if (verb === 'pull') return 'true';
    if (verb === 'up') await this.#up(args);
    else if ([verb, ...args].join(' ') === '--profile * down --volumes') await this.#removeAll();
    else if (verb === 'stop') await this.stop('SIGTERM', args);
    else if (verb === 'restart') {
      await this.stop('SIGTERM', args);
      for (const name of args) await this.#start(name, this.#containers.get(name)!.env);
    } else throw new Error(`the stand-in lacks docker compose ${verb}`);
    return 'true';
  }

  /** Stops the named services, or all. */
  async stop(signal: 'SIGKILL' | 'SIGTERM', names: readonly string[] = []): Promise<void> {
    const chosen = [...this.#containers].filter(([name]) => names.length === 0 || names.includes(name));
    for (const [, { stopped }] of chosen) stopped.abort();
    await Promise.all(chosen.map(([, { runs }]) => runs.at(-1)!.kill(signal)));
  }

  runs(name: string): readonly RunningProcess[] {
    return this.#containers.get(name)?.runs ?? [];
  }

  logs(name: string): string {
    return this.runs(name)
      .map((run) => run.output())
      .join('');
  }

  simulate(name: Service, conditions: Conditions): void {
    writeFileAtomicSync(join(this.#root, `${name}.json`), JSON.stringify(conditions));
  }

  /** The status of a request to the private port, or 0 without a response. */
  probe(name: Service, path: string): Promise<number> {
    return fetch(this.place(`http://${name}:${PORTS[name]}${path}`))
      .then((response) => response.text().then(() => response.status))
      .catch(() => 0);
  }

  async #removeAll(): Promise<void> {
    await this.stop('SIGTERM');
    this.#containers.clear();
    rmSync(join(this.#root, 'volumes'), { recursive: true });
  }

  async #up(args: string[]): Promise<void> {
    const { values, positionals } = parseArgs({ args, options: UP_FLAGS, allowPositionals: true });
    const active = readVariables(join(this.#root, '.env'))['COMPOSE_PROFILES']?.split(',') ?? [];
    const isActive = (name: string) =>
      DEFINITIONS[name]!.profiles?.some((one) => active.includes(one)) ?? true;
    const names = positionals.length > 0 ? positionals : Object.keys(DEFINITIONS).filter(isActive);
    const outdated = names.filter((name) => {
      const old = this.#containers.get(name);
      if (values['force-recreate'] || !old || old.stopped.signal.aborted) return true;
      return JSON.stringify(old.env) !== JSON.stringify(this.#environmentOf(name));
    });
    await Promise.all(outdated.map((name) => this.stop('SIGTERM', [name])));
    await Promise.all(outdated.map((name) => this.#start(name, this.#environmentOf(name))));
    if (!values.wait) return;
    for (const name of SERVICES.filter((one) => names.includes(one))) {
      const run = this.runs(name).at(outdated.includes(name) ? 0 : -1)!;
      const path = DEFINITIONS[name]!.healthcheck?.test.at(-1) ?? '/healthcheck';
      const isHealthy = async () => {
        if (!run.isRunning()) throw new Error(`the container ${name} has exited`);
        await sleep(250);
        return (await this.probe(name, path)) === 200;
      };
      await until(`the container ${name} is healthy`, isHealthy, DEADLINE_MS);
    }
  }

  async #start(name: string, env: Variables): Promise<void> {
    const runs: RunningProcess[] = [];
    const stopped = new AbortController();
    if (name === 'proxy') {
      this.#caddy = await startCaddy(this.#processes, this.#volumesOf(name).get('/data')!, env);
      runs.push(this.#caddy.process);
    } else void this.#supervise(name, env, runs, stopped.signal);
    this.#containers.set(name, { env, runs, stopped });
  }

  async #supervise(name: string, env: Variables, runs: RunningProcess[], signal: AbortSignal): Promise<void> {
    const { command, restart } = DEFINITIONS[name]!;
    const args = command.map((word) => this.place(word, name).replaceAll('$$', '$'));
    const preload = {
      NODE_OPTIONS: `--import=${join(import.meta.dirname, 'conditions.js')}`,
      TEST_CONDITIONS: join(this.#root, `${name}.json`),
    };
    do {
      const words = ['-i', ...this.#commandLine(name, { ...env, ...preload }, args)];
      runs.push(this.#processes.start(words, { executable: 'env' }));
      await runs.at(-1)!.ended;
      await sleep(backoffMs(runs.length, RESTART_BACKOFF), signal);
    } while (restart !== 'no' && !signal.aborted);
  }

  #oneOff(words: readonly string[]): string {
    const [name = '', ...args] = words.slice(words.findIndex((word) => !/^(--rm|--build|-T)$/.test(word)));
    const { environment, working_dir: inside } = DEFINITIONS[name]!;
    const directory = this.place(inside!, name);
    mkdirSync(directory, { recursive: true });
    const passed = Array.isArray(environment) ? environment.map((one) => `\${${one}+"${one}=$${one}"}`) : [];
    if (args.includes('deployment')) args.push('--out', this.place('/etc/qed'));
    const command = this.#commandLine(name, this.#environmentOf(name), args).map(shellQuote);
    return ['cd', shellQuote(directory), '&& env -i', ...passed, ...command].join(' ');
  }

  /** Creates the volumes of a container, and returns its arguments for `env`. */
  #commandLine(name: string, env: Variables, args: readonly string[]): string[] {
    for (const path of this.#volumesOf(name).values()) mkdirSync(path, { recursive: true, mode: 0o700 });
    const { entrypoint, read_only: isReadOnly } = DEFINITIONS[name]!;
    const home = isReadOnly ? '/dev/null' : mkdtempSync(join(this.#root, 'home-'));
    const image = { PATH: `${this.#root}/bin:/usr/bin:/bin`, HOME: home };
    const variables = Object.entries({ ...image, ...env }).map((pair) => pair.join('='));
    return [...variables, ...entrypoint.slice(entrypoint.indexOf('--') + 1), ...args];
  }

  #environmentOf(name: string): Variables {
    const { env_file: files, environment } = DEFINITIONS[name]!;
    const env: Variables = {};
    if (name === 'node')
      for (const [key, port] of Object.entries(LOOPBACK_PORTS)) env[key] = `127.0.0.1:${port}`;
    // The customers' destinations are on this machine too.
    if (name === 'feed') env['QED_ALLOW_NETWORK'] = '127.0.0.0/8';
    for (const { path } of files) Object.assign(env, readVariables(this.place(path)));
    if (!Array.isArray(environment)) Object.assign(env, environment);
    return Object.fromEntries(Object.entries(env).map(([key, value]) => [key, this.place(value, name)]));
  }

  /** The directory of each named volume, by its mount point. All services share /tmp. */
  #volumesOf(name: string): Map<string, string> {
    const named = DEFINITIONS[name]!.volumes.filter((one) => /^\w/.test(one) && !one.endsWith(':/tmp')).map(
      (one) => one.split(':'),
    );
    return new Map(named.map(([volume, target]) => [target!, join(this.#root, 'volumes', volume!)]));
  }

  /** A recovery and the application read the generated files themselves. */
  #placeSettings(): void {
    const folder = this.place('/etc/qed');
    mkdirSync(folder, { recursive: true });
    for (const path of readdirSync(folder).map((name) => join(folder, name)))
      if (path.endsWith('.env')) writeFileSync(path, this.place(readFileSync(path, 'utf8')));
  }
}

export function readVariables(path: string): Variables {
  return existsSync(path) ? (parseEnv(readFileSync(path, 'utf8')) as Variables) : {};
}
