// Runs the services of compose.yaml under a model of `docker compose`.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { readServices } from '../../e2e/harness/deployment.ts';
import { eventually, type Container, type Orchestrator, type Runtime } from './runtime.ts';

const services = readServices();

export class Compose implements Orchestrator {
  readonly #runtime: Runtime;
  readonly #running = new Map<string, Container>();
  /** Includes stopped containers, which still hold their volumes. */
  readonly #created = new Set<string>();
  /** QED_BOOTSTRAP_NODE in the operator's shell. */
  bootstrapNode: string | undefined;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  nodeName(index: number): string {
    return `node${index}`;
  }

  exec(name: string, command: readonly string[]): Promise<string> {
    return this.#running.get(name)!.exec(command);
  }

  endpoints(): string[] {
    return ['node0', 'node1', 'node2'];
  }

  async loseVolume(name: string): Promise<void> {
    await this.#stop(name, 'SIGKILL');
    this.#runtime.deleteVolume(name);
    await this.#start(name);
  }

  async command(words: readonly string[]): Promise<string> {
    const [, group, verb, ...names] = words.filter(
      (word, at) => !word.startsWith('-') && words[at - 1] !== '-f',
    );
    const rest = words.slice(words.indexOf(names[0]!) + 1);
    switch (`${group} ${verb}`) {
      case 'compose exec':
        return this.exec(names[0]!, rest);
      case 'compose run':
        return (await this.#create(names[0]!)).run(['qed', ...rest]);
      case 'compose up': {
        const defaults = Object.keys(services).filter((name) => !services[name]!.profiles);
        await Promise.all((names.length > 0 ? names : defaults).map((name) => this.#up(name)));
        return '';
      }
      case 'compose stop':
      case 'compose rm':
        await Promise.all(names.map((name) => this.#stop(name)));
        if (verb === 'rm') for (const name of names) this.#created.delete(name);
        return '';
      case 'volume rm':
        for (const name of names.map((one) => one.replace('qed-cluster_', ''))) {
          assert(!this.#created.has(name), `the volume of ${name} is in use`);
          this.#runtime.deleteVolume(name);
        }
        return '';
      default:
        throw new Error(`not modelled: ${words.join(' ')}`);
    }
  }

  async #up(name: string): Promise<void> {
    if (!this.#running.has(name)) await this.#start(name);
    const port = Number(services[name]!.environment['QED_METRICS_ADDR']!.slice(1));
    await eventually(`${name} is healthy`, () => this.#runtime.probe(name, port, '/healthcheck'));
  }

  async #start(name: string): Promise<void> {
    const container = await this.#create(name);
    container.start(['qed', ...services[name]!.command!.trim().split(/\s+/)]);
    this.#running.set(name, container);
    this.#created.add(name);
  }

  async #stop(name: string, signal?: NodeJS.Signals): Promise<void> {
    await this.#running.get(name)?.stop(signal);
    this.#running.delete(name);
  }

  async #create(name: string): Promise<Container> {
    const { environment, volumes } = services[name]!;
    const file = readFileSync('deploy/cluster/.env', 'utf8');
    const lookUp = (key: string): string | undefined =>
      key === 'QED_BOOTSTRAP_NODE' ? this.bootstrapNode : new RegExp(`^${key}=(.*)`, 'm').exec(file)?.[1];
    const env = Object.entries(environment).flatMap(([key, text]) => {
      const [, variable, fallback] = /^\$\{(\w+)(?::-(.*)\})?/.exec(text ?? `\${${key}}`) ?? [];
      const value = variable === undefined ? text : (lookUp(variable) ?? fallback);
      return value ? [[key, value] as const] : [];
    });
    const mounts = volumes.map(async (volume) => {
      const [from, target, mode] = volume.includes(':') ? volume.split(':') : [undefined, volume];
      const source = from?.startsWith('.')
        ? resolve('deploy/cluster', from)
        : await this.#runtime.volume(from);
      return { source, target, isReadOnly: mode === 'ro' };
    });
    return this.#runtime.create({ name, env: Object.fromEntries(env), mounts: await Promise.all(mounts) });
  }
}
