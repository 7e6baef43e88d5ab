// Runs qed's command lines, servers included, in this process and on one simulated clock.
import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { resolve } from 'node:path';
import pino from 'pino';
import type * as child from '../../../cmd/cli/every/child.ts';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { repeat, sleep } from '../../../src/core/base/sleep.ts';
import { replaceMethod } from '../../fakes/replace-method.ts';
import { installSkippingClock } from '../../fakes/skipping-clock.ts';
import { captureOutput } from '../../fixtures/capture-output.ts';
import { runQed, type RunResult } from '../../fixtures/run-client.ts';
import { freePort, withTempDir } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';

interface Service {
  readonly name: string;
  /** The signal listeners that the service has added to the process. */
  readonly listeners: (readonly [signal: string, listener: () => void])[];
}

/** A request that takes longer is assumed to wait for a timer. */
const RESPONSE_MS = 500;
const STEP_MS = 4_000;
const PATIENCE_MS = 90_000;

/** In a command line, `@name` stands for a loopback address that is reserved under that name. */
export class Site {
  readonly defer: Cleanup['defer'];
  /** Every command line and variable that was used. */
  readonly used: string[] = [];
  /** The warnings and errors of all services. */
  readonly logged: string[] = [];
  /** Anything in this list, such as a service's error, ends the test. */
  readonly failures: string[] = [];
  readonly #clock = installSkippingClock();
  readonly #current = new AsyncLocalStorage<Service>();
  readonly #addresses = new Map<string, Promise<number>>();
  readonly #lines = new Map<string, string>();
  readonly #stops = new Map<string, () => Promise<void>>();
  /** When each request in flight began, except for long polls. */
  readonly #requests = new Map<ServerResponse, number>();

  constructor(defer: Cleanup['defer']) {
    this.defer = defer;
    defer(this.#clock.restore);
    const track = (message: unknown): void => {
      const { response } = message as { readonly response: ServerResponse };
      if (/[?&]wait/.test(response.req.url!)) return;
      this.#requests.set(response, Date.now());
      response.once('close', () => this.#requests.delete(response));
    };
    subscribe('http.server.request.start', track);
    defer(() => unsubscribe('http.server.request.start', track));
    const record = (event: string | symbol, listener: () => void): void => {
      // `onStopSignal` uses this name. Jest's cache and temporary directories listen too.
      if (event === 'SIGHUP' || (String(event).startsWith('SIG') && listener.name === 'listener'))
        this.#current.getStore()?.listeners.push([String(event), listener]);
    };
    const listenersMax = process.getMaxListeners();
    process.setMaxListeners(0);
    defer(() => process.setMaxListeners(listenersMax));
    process.on('newListener', record);
    defer(() => process.off('newListener', record));
    // A job's child process would have the real clock.
    defer(
      replaceMethod(jest.requireActual<typeof child>('../../../cmd/cli/every/child.ts'), 'runChild', () =>
        this.runJob(this.#current.getStore()!.name).then(
          () => ({ status: 'verified' }),
          (error: unknown) => ({ status: 'incomplete', code: String(error) }),
        ),
      ),
    );
    defer(
      replaceMethod(pino, 'destination', () => {
        const name = this.#current.getStore()?.name;
        const write = (line: string) => /^\{"level":[4-6]/.test(line) && this.logged.push(`${name}: ${line}`);
        return { write } as unknown as ReturnType<typeof pino.destination>;
      }),
    );
  }

  setVariables(variables: Readonly<Record<string, string>>): void {
    for (const [name, value] of Object.entries(variables)) {
      const before = process.env[name];
      this.defer(() =>
        before === undefined ? Reflect.deleteProperty(process.env, name) : (process.env[name] = before),
      );
      process.env[name] = value;
      this.used.push(name);
    }
  }

  async expand(text: string): Promise<string> {
    const parts = text.split(/@([a-z][\w-]*)/);
    const expanded = parts.map(async (part, at) => (at % 2 ? `127.0.0.1:${await this.#portOf(part)}` : part));
    return (await Promise.all(expanded)).join('');
  }

  #portOf(name: string): Promise<number> {
    if (!this.#addresses.has(name)) this.#addresses.set(name, freePort());
    return this.#addresses.get(name)!;
  }

  async attempt(line: string): Promise<RunResult> {
    this.used.push(line);
    const configHome = resolve('config', this.#current.getStore()?.name ?? 'operator');
    return runQed((await this.expand(line)).trim().split(/\s+/), { configHome });
  }

  /** Runs a command that must succeed, and returns its standard output. */
  async run(line: string): Promise<string> {
    const { out, err, exitCode } = await this.attempt(line);
    if (exitCode !== 0) throw new Error(`qed ${line}: exit code ${exitCode}\n${out}${err}`);
    return out;
  }

  /** Starts a service, by default as the last time. Its metrics are at `@name`. */
  async start(name: string, line = this.#lines.get(name)!): Promise<void> {
    this.#lines.set(name, line);
    const listeners: Service['listeners'] = [];
    const ended = this.#current
      .run({ name, listeners }, () => this.run(`${line} --metrics-addr @${name}`))
      .catch((error: unknown) => void this.failures.push(String(error)));
    this.#stops.set(name, async () => {
      // A service that is still starting adds listeners later.
      const stopSignalling = repeat(10, () => {
        for (const [signal, listener] of listeners.splice(0)) {
          process.off(signal, listener);
          if (signal === 'SIGTERM') listener();
        }
        return Promise.resolve();
      });
      await ended.finally(stopSignalling);
    });
    await until(`${name} has started`, () => {
      expect(this.failures).toEqual([]);
      return listeners.some(([signal]) => signal === 'SIGTERM');
    });
  }

  /** Runs the command of a service with --every once. */
  runJob(name: string): Promise<string> {
    const line = this.#lines.get(name)!.replace(/--every \S+/, '');
    return this.#current.run({ name, listeners: [] }, () => this.run(line));
  }

  running(): string[] {
    return [...this.#stops.keys()];
  }

  async stop(...names: readonly string[]): Promise<void> {
    await Promise.all(names.map((name) => this.#stops.get(name)!()));
    for (const name of names) this.#stops.delete(name);
  }

  /** Stands in for another party's server, at `@name`. */
  async serve(name: string, respond: RequestListener): Promise<void> {
    const server = createServer(respond);
    await once(server.listen(await this.#portOf(name), '127.0.0.1'), 'listening');
    this.defer(() => server.close().closeAllConnections());
  }

  /** Returns the body of a response that must be a success. */
  async get(address: string): Promise<string> {
    const response = await fetch(await this.expand(`http://${address}`));
    const body = await response.text();
    if (!response.ok) throw new Error(`${address}: ${response.status} ${body}`);
    return body;
  }

  async pass(ms: number): Promise<void> {
    for (const end = Date.now() + ms; Date.now() < end;) await this.#skip(STEP_MS);
  }

  /** The services first finish what they are doing, or the skip would look like their timeout. */
  async #skip(ms: number): Promise<void> {
    for (let isBusy = true; isBusy;) {
      const before = performance.eventLoopUtilization();
      await sleep(2);
      isBusy =
        performance.eventLoopUtilization(before).active > 1.5 ||
        [...this.#requests.values()].some((since) => Date.now() - since < RESPONSE_MS);
    }
    this.#clock.skip(ms);
    expect(this.failures).toEqual([]);
  }

  /** Repeats a check until it passes, and skips some time after each failure. */
  async eventually<Result>(check: () => Result | Promise<Result>, skipMs = 1_000): Promise<Result> {
    for (const end = Date.now() + PATIENCE_MS; ;) {
      try {
        return await check();
      } catch (error) {
        if (Date.now() > end) throw error;
      }
      await sleep(50);
      await this.#skip(skipMs);
    }
  }
}

export const read = (path: string): string => readFileSync(path, 'utf8');

export function write(path: string, ...lines: readonly string[]): void {
  writeFileSync(path, lines.map((line) => `${line.trim()}\n`).join(''), { mode: 0o600 });
}

/** The work runs in an empty working directory. A failure shows what the services last logged. */
export function withSite(work: (site: Site) => Promise<void>): Promise<void> {
  return withTempDir(async (directory) => {
    const { defer, close } = new Cleanup();
    const [home, mask] = [process.cwd(), process.umask(0o077)];
    process.chdir(directory);
    defer(() => process.chdir(home));
    defer(() => process.umask(mask));
    const site = new Site(defer);
    try {
      await captureOutput(() => work(site));
    } catch (error) {
      console.error(site.logged.slice(-12).join(''));
      throw error;
    } finally {
      await site.stop(...site.running()).finally(close);
    }
  });
}
