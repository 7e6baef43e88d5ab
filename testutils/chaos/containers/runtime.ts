// A minimal container runtime. Each container has its own address, a read-only root and user 1000,
// and runs this checkout's build in place of the image. Volumes are tmpfs, so they can fill and
// grow. The caller must be in private mount, network and PID namespaces, whose end cleans up.
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, closeSync, mkdtempSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { ROOT } from '../../project/sources.ts';

export interface Mount {
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
}

export interface ContainerSpec {
  readonly name: string;
  readonly env: Readonly<Record<string, string>>;
  readonly mounts: readonly Mount[];
}

const RESTART_MS = 5_000;

/** Returns standard output, and rejects unless the program succeeds. */
export async function execute([program, ...args]: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program!, args, { maxBuffer: 2 ** 26 })).stdout;
}

export const shell = (script: string): Promise<string> => execute(['bash', '-ec', script]);

export class Runtime {
  readonly directory: string;
  readonly #addresses = new Map<string, string>();
  readonly #volumes = new Map<string, Promise<string>>();

  constructor(directory: string) {
    this.directory = directory;
  }

  /** Connects all future containers. Each is given as its name, followed by its other DNS names. */
  async connect(hosts: readonly (readonly [string, ...string[]])[]): Promise<void> {
    const file = join(this.directory, 'hosts');
    writeFileSync(file, '127.0.0.1 localhost\n');
    await shell(`mount -t tmpfs tmpfs /run; ip link set lo up
      ip link add name hub up type bridge; ip address add 10.9.0.1/24 dev hub`);
    for (const [at, [name, ...aliases]] of hosts.entries()) {
      const address = `10.9.0.${at + 2}`;
      this.#addresses.set(name, address);
      appendFileSync(file, `${address} ${name} ${aliases.join(' ')}\n`);
      await shell(`ip netns add ${name}
        ip link add name port${at} up master hub type veth peer name eth0 netns ${name}
        ip -n ${name} -batch - <<< $'address add ${address}/24 dev eth0\\nlink set eth0 up\\nlink set lo up'`);
    }
  }

  addressOf(name: string): string {
    return this.#addresses.get(name)!;
  }

  /** The path of a volume, which is created at its first use. Without a name it is always new. */
  volume(name: string = crypto.randomUUID()): Promise<string> {
    if (!this.#volumes.has(name)) {
      const path = mkdtempSync('/run/volume-');
      const mounting = shell(`mount -t tmpfs -o size=20g,uid=1000,gid=1000,mode=0700 tmpfs ${path}`);
      this.#volumes.set(
        name,
        mounting.then(() => path),
      );
    }
    return this.#volumes.get(name)!;
  }

  hasVolume(name: string): boolean {
    return this.#volumes.has(name);
  }

  /** A container that has mounted the volume keeps it. */
  deleteVolume(name: string): void {
    this.#volumes.delete(name);
  }

  async resize(name: string, bytes: number): Promise<void> {
    await shell(`mount -o remount,size=${bytes} ${await this.volume(name)}`);
  }

  async create({ name, env, mounts }: ContainerSpec): Promise<Container> {
    const root = mkdtempSync('/run/root-');
    await shell(`mount -t tmpfs -o mode=0755 tmpfs ${root}; cd ${root}
      attach() {
        if [ -d $1 ]; then mkdir -p .$2; else install -D /dev/null .$2; fi
        mount --rbind -o $3 $1 .$2
      }
      for path in /usr /bin /lib /lib64 /dev /proc; do [ ! -e $path ] || attach $path $path ro; done
      attach ${ROOT} /qed ro; attach ${process.execPath} /opt/node ro
      attach ${this.directory}/hosts /etc/hosts ro
      ln -s /qed/dist/bin/qed opt/qed; mkdir -p tmp home/node
      ${mounts.map((one) => `attach ${one.source} ${one.target} ${one.isReadOnly ? 'ro' : 'rw'}`).join('\n')}
      mount -o remount,ro ${root}`);
    const variables = Object.entries({ PATH: '/opt:/usr/bin:/bin', HOME: '/home/node', ...env });
    const enter = ['nsenter', `--net=/run/netns/${name}`, 'chroot', '--userspec=1000:1000', root];
    const prefix = [...enter, 'env', '-i', ...variables.map((pair) => pair.join('='))];
    return new Container(prefix, join(this.directory, `${name}.log`));
  }

  async probe(name: string, port: number, path: string): Promise<boolean> {
    const url = `http://${this.addressOf(name)}:${port}${path}`;
    const response = await fetch(url, { signal: AbortSignal.timeout(5_000) }).catch(() => undefined);
    await response?.body?.cancel();
    return response?.ok === true;
  }
}

export class Container {
  readonly #prefix: readonly string[];
  readonly #logFile: string;
  #process: ChildProcess | undefined;
  #supervising: Promise<void> | undefined;
  readonly #stop = new AbortController();

  constructor(prefix: readonly string[], logFile: string) {
    this.#prefix = prefix;
    this.#logFile = logFile;
  }

  /** Runs the main process, and restarts it whenever it exits. */
  start(command: readonly string[]): void {
    this.#supervising = this.#supervise([...this.#prefix, ...command]);
  }

  async #supervise([program, ...args]: readonly string[]): Promise<void> {
    const log = openSync(this.#logFile, 'a');
    const { signal } = this.#stop;
    while (!signal.aborted) {
      // The process runs in its own session, like a real container, which also gives it its own
      // share of the CPU.
      this.#process = spawn(program!, args, { detached: true, stdio: ['ignore', log, log] });
      await once(this.#process, 'exit');
      this.#process = undefined;
      await sleep(RESTART_MS, undefined, { signal }).catch(() => undefined);
    }
    closeSync(log);
  }

  /** Like `kubectl exec`, it needs a running main process. */
  exec(command: readonly string[]): Promise<string> {
    return this.#process ? this.run(command) : Promise.reject(new Error('the container is not running'));
  }

  run(command: readonly string[]): Promise<string> {
    return execute([...this.#prefix, ...command]);
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.#stop.abort();
    this.#process?.kill(signal);
    await this.#supervising;
  }
}

/** Stands in for Kubernetes or Compose, as far as the runbooks use them. */
export interface Orchestrator {
  /** Performs a `kubectl`, `helm` or `docker` command, and returns its output. */
  command(words: readonly string[]): Promise<string>;
  /** The container name and member name of the node with this number. */
  nodeName(index: number): string;
  exec(name: string, command: readonly string[]): Promise<string>;
  /** The nodes that clients are routed to. */
  endpoints(): readonly string[];
  /** Kills a node, and restarts it on an empty volume. */
  loseVolume(name: string): Promise<void>;
}

const LIMIT_MS = 300_000;

/** Polls slowly, because a check may start a process. A rejection counts as "not yet". */
export async function eventually(what: string, check: () => boolean | Promise<boolean>): Promise<void> {
  let cause: unknown;
  const end = performance.now() + LIMIT_MS;
  while (performance.now() < end) {
    try {
      if (await check()) return;
    } catch (error) {
      cause = error;
    }
    await sleep(1_000);
  }
  throw new Error(`timed out waiting until ${what}`, { cause });
}
