// Simulated hosts for runbooks, each with its own directory and ports (see machine.sh).
import { spawn } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DEPLOY } from '../../e2e/harness/deployment.ts';
import { programPath } from '../../e2e/harness/programs.ts';
import { freePort } from '../../fixtures/temp.ts';
import { type Step } from './parse-runbook.ts';

const PORTS = [8800, 8880, 8700, 8600, 8500, 8400] as const;
/** Long, because a node that joins may have to fetch a whole log on a busy machine. */
const STEP_MS = 300_000;
const SHELL = readFileSync(join(import.meta.dirname, 'machine.sh'), 'utf8');

export interface Hosts {
  /** Runs the commands of a step, and resolves with their output. Rejects if one of them fails. */
  readonly run: (step: Step, machine?: string) => Promise<string>;
  readonly urlOf: (machine: string, port: (typeof PORTS)[number]) => string;
  /** The machines on which a node runs. */
  readonly running: () => readonly string[];
  /** Throws if the host's node exited unexpectedly. */
  readonly check: (machine: string) => void;
  readonly stop: () => void;
}

/** `machines` have the host names NAME.example.org. */
export async function createHosts(directory: string, machines: readonly string[]): Promise<Hosts> {
  const workshop = join(directory, 'workshop');
  const rootOf = (machine: string): string => join(directory, machine);
  /** Maps a simulated host:port to its local address. */
  const localAddresses = new Map<string, string>();
  for (const machine of machines)
    for (const port of PORTS) localAddresses.set(`${machine}:${port}`, `127.0.0.1:${await freePort()}`);
  const addressOf = (machine: string, port: (typeof PORTS)[number]): string =>
    localAddresses.get(`${machine}:${port}`)!;

  cpSync(DEPLOY, join(workshop, 'deploy'), { recursive: true });
  const config = join(workshop, 'deploy', 'cluster/qed.json');
  const settings = JSON.parse(readFileSync(config, 'utf8')) as object;
  writeFileSync(config, JSON.stringify({ ...settings, archive: '/mnt/archive' }, undefined, 2));
  for (const machine of machines) {
    const root = rootOf(machine);
    for (const folder of ['etc', 'units', 'tmp', 'mnt/larger', 'var/lib'])
      mkdirSync(join(root, folder), { recursive: true });
    writeFileSync(
      join(root, 'paths.sed'),
      pathsOf(root)
        .map(([from, to]) => `s#${from}#${to}#g\n`)
        .join(''),
    );
    const hosts = [
      ...machines.flatMap((name) =>
        PORTS.map((port) => `s/\\b${name}\\.example\\.org:${port}\\b/${addressOf(name, port)}/g`),
      ),
      // A port without a host refers to the current host.
      ...PORTS.map((port) => `s/(127\\.0\\.0\\.1|(")):${port}\\b/\\2${addressOf(machine, port)}/g`),
      's/\\b\\w+\\.example\\.org/127.0.0.1/g',
    ];
    writeFileSync(join(root, 'hosts.sed'), `${hosts.join('\n')}\n`);
  }

  function pathsOf(root: string): readonly (readonly [from: string, to: string])[] {
    return [
      ['/etc/systemd/system', `${root}/units`],
      ['/etc/qed', `${root}/etc/qed`],
      ['/var/lib/qed', `${root}/var/lib/qed`],
      ['/tmp/certs', `${root}/tmp/certs`],
      ['/mnt/larger', `${root}/mnt/larger`],
      ['/mnt/archive', join(directory, 'archive')],
    ];
  }

  function secretsOf(machine: string): Readonly<Record<string, string>> {
    const path = join(rootOf(machine), 'etc/qed/secrets');
    const lines = existsSync(path) ? readFileSync(path, 'utf8').trim().split('\n') : [];
    return Object.fromEntries(lines.map((line) => line.split('=') as [string, string]));
  }

  function run({ machine = machines[0]!, commands }: Step, where = machine): Promise<string> {
    const root = rootOf(where);
    // The target of rsync is a path on another machine.
    const placed = machines.reduce(
      (text, name) =>
        text.replaceAll(new RegExp(`${name}\\.example\\.org:(/\\S+)`, 'g'), (_, path: string) =>
          rewritePaths(path, rootOf(name)),
        ),
      commands,
    );
    const management = addressOf(where, 8700);
    const child = spawn('sh', ['-eu', '-c', `${SHELL}\n${rewritePaths(placed, root)}`], {
      cwd: workshop,
      env: {
        PATH: process.env['PATH'],
        HOME: root,
        ROOT: root,
        MACHINE: where,
        QED: programPath('qed'),
        QED_ENDPOINT: `https://${addressOf(where, 8800)}`,
        QED_MGMT_ENDPOINT: management,
        QED_TLS_CA: join(root, 'etc/qed/ca.pem'),
        ...secretsOf(where),
      },
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: STEP_MS,
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (part: Buffer) => (output += part.toString()));
    return new Promise((resolve, reject) => {
      child.on('exit', (code) => {
        if (code === 0) resolve(output);
        else reject(new Error(`${where}: exit code ${String(code)} of\n${commands}\n${output}`));
      });
    });
  }

  function rewritePaths(text: string, root: string): string {
    // Each path is replaced once, because the new one may contain an old one.
    const paths = new Map(pathsOf(root));
    const any = new RegExp(`(?<![\\w.])(?:${[...paths.keys()].join('|')})`, 'g');
    return text.replaceAll(any, (path) => paths.get(path)!);
  }

  function pidOf(machine: string): number | undefined {
    const path = join(rootOf(machine), 'pid');
    return existsSync(path) ? Number(readFileSync(path, 'utf8')) : undefined;
  }

  return {
    run,
    urlOf: (machine, port) => `${port === 8600 ? 'http' : 'https'}://${addressOf(machine, port)}`,
    running: () => machines.filter((machine) => pidOf(machine) !== undefined),
    check(machine) {
      const pid = pidOf(machine);
      if (pid !== undefined && !existsSync(`/proc/${pid}`))
        throw new Error(`${machine} has ended: ${readFileSync(join(rootOf(machine), 'log'), 'utf8')}`);
    },
    stop() {
      for (const machine of machines) {
        const pid = pidOf(machine);
        if (pid !== undefined) process.kill(pid, 'SIGKILL');
      }
    },
  };
}
