// Three nodes, a gateway and the agents, as processes, with the steps of the recovery guide.
import { copyFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createKeyFiles } from '../../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../../src/core/crypto/vkey.ts';
import { runQed, type RunResult } from '../../fixtures/run-client.ts';
import { freePort } from '../../fixtures/temp.ts';
import { type TestEtcd } from './etcd.ts';
import { waitForResponse, type Processes, type RunningProcess } from './processes.ts';

export const ADMIN_KEY = 'the-key-of-the-administrator';
export const NODES = ['n0', 'n1', 'n2'] as const;
export const AGENTS = ['auditor', 'monitor', 'publisher'] as const;

export class RecoverableLog {
  /** Counts the keys of the log. */
  generation = 1;
  readonly etcd: TestEtcd | undefined;
  readonly #processes: Processes;
  readonly #directory: string;
  readonly #addresses = new Map<string, string>();
  readonly #running = new Map<string, RunningProcess>();

  constructor(processes: Processes, directory: string, etcd: TestEtcd | undefined) {
    this.#processes = processes;
    this.#directory = directory;
    this.etcd = etcd;
  }

  path(name: string): string {
    return join(this.#directory, name);
  }

  url(name: string): string {
    return `http://${this.#addresses.get(name)!}`;
  }

  get archive(): string {
    return this.path(`archive-${this.generation}`);
  }

  get #key(): string {
    return this.path(`key-${this.generation}.pem`);
  }

  get #trust(): string {
    return `--trust ${this.path('trust.txt')}`;
  }

  /** Runs a client command. Each user has a stored head of their own. */
  client(line: string, { user = 'admin', key = ADMIN_KEY } = {}): Promise<RunResult> {
    const args = `${line} ${this.#trust} --endpoint ${this.url('n0')} -k ${key}`.split(' ');
    return runQed(args, { configHome: this.path(`home-${user}`) });
  }

  async create(): Promise<void> {
    const listeners = NODES.flatMap((name) => [name, `${name}-mgmt`, `${name}-raft`]);
    for (const name of [...listeners, ...AGENTS, 'gateway'])
      this.#addresses.set(name, `127.0.0.1:${await freePort()}`);
    this.#generateKey();
    copyFileSync(`${this.#key}.pub`, this.path('trust.txt'));
    await this.#startNode('start --origin example.org/audit/1', 'n0');
    await this.joinOthers('start', '--origin example.org/audit/1');
    const listen = `--listen ${this.#addresses.get('gateway')!} --spool ${this.path('spool')}`;
    this.#start('gateway', `gateway ${listen} --to ${this.url('n0')} ${this.#trust}`);
    await waitForResponse(`${this.url('gateway')}/readyz`);
  }

  async joinOthers(command: 'start' | 'rebuild', flags = ''): Promise<void> {
    const seed = this.etcd ? '' : `--join-addr ${this.#addresses.get('n0-mgmt')!}`;
    for (const name of NODES.slice(1)) {
      if (command === 'rebuild') await succeed(`rebuild -p ${this.path(name)}`);
      await this.#startNode(`start ${flags} ${seed}`, name);
    }
  }

  async removeOthers(): Promise<void> {
    for (const name of NODES.slice(1)) {
      await succeed(`member remove ${name} --mgmt-endpoint ${this.url('n0-mgmt')} -k ${ADMIN_KEY}`);
      await this.stop('SIGTERM', name);
    }
  }

  /** Continues the log on the stopped node n0 under a new key, and distributes the trust file. */
  async recover(flags: string): Promise<void> {
    this.generation++;
    this.#generateKey();
    const line = `recover ${this.#trust} -y ${this.#key} -p ${this.path('n0')} --node-id n0`;
    const recovery = this.#processes.start(`${line} ${this.#engine} --archive ${this.archive} ${flags}`);
    if ((await recovery.ended) !== 0) throw new Error(recovery.output());
    await this.#startNode('start', 'n0');
    writeFileSync(this.path('trust.new'), recovery.stdout());
    renameSync(this.path('trust.new'), this.path('trust.txt'));
  }

  /** The agents keep their state. Each origin has its own sink. */
  async restartAgents(): Promise<void> {
    await this.stop('SIGTERM', ...AGENTS);
    const flags = {
      auditor: `--qedUrls ${this.url('n0')}`,
      monitor: `--endpoints ${NODES.map((name) => this.url(name)).join()}`,
      publisher: `--qedUrls ${this.url('n0')} --sink file:${this.path(`sink-${this.generation}`)}`,
    };
    for (const role of AGENTS) {
      const own = `--state-dir ${this.path(role)} --metrics-addr ${this.#addresses.get(role)!}`;
      this.#start(role, `agent ${role} ${flags[role]} ${own} ${this.#trust} --bind 127.0.0.1:0`);
    }
  }

  output(name: string): string {
    return this.#running.get(name)!.output();
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL', ...names: readonly string[]): Promise<void> {
    await Promise.all(names.flatMap((name) => this.#running.get(name)?.kill(signal) ?? []));
  }

  get #engine(): string {
    return this.etcd ? `--engine etcd --etcd-endpoints ${this.etcd.url}` : '';
  }

  #generateKey(): void {
    createKeyFiles(this.#key, { name: `example.org/audit/${this.generation}`, type: LOG_KEY });
  }

  #start(name: string, line: string): void {
    const env = { QED_API_KEY: ADMIN_KEY, XDG_CONFIG_HOME: this.#directory };
    this.#running.set(name, this.#processes.start(`${line} -l warn`, { env }));
  }

  async #startNode(command: string, name: string): Promise<void> {
    const [http, mgmt, raft] = ['', '-mgmt', '-raft'].map((suffix) => this.#addresses.get(name + suffix)!);
    this.#start(
      name,
      `${command} --node-id ${name} -p ${this.path(name)} -y ${this.#key} ${this.#engine} ` +
        `--http-addr ${http!} --mgmt-addr ${mgmt!} --raft-addr ${raft!} --metrics-addr 127.0.0.1:0 ` +
        `--gossip-addr 127.0.0.1:0 --archive ${this.archive} --archive-every 0.5`,
    );
    await waitForResponse(`${this.url(name)}/readyz`);
  }
}

async function succeed(line: string): Promise<void> {
  const { exitCode, err } = await runQed(line.split(' '));
  if (exitCode !== 0) throw new Error(`qed ${line}: ${err}`);
}
