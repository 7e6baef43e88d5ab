// A machine on which an operator follows "Run qed in production", and what must hold on it.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { sleep } from '../../../src/core/base/sleep.ts';
import { shellQuote } from '../../../src/core/crypto/shell-quote.ts';
import { type SignedSnapshotJson } from '../../../src/core/protocol/proofs/proof.ts';
import { RELEASED } from '../../../src/server/runtime/safety/clock-skew.ts';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { runQed } from '../../fixtures/run-client.ts';
import { freePort } from '../../fixtures/temp.ts';
import { findProgram } from '../harness/find-program.ts';
import { noObjectStore } from '../harness/object-store.ts';
import { findPostgres } from '../harness/postgres-server.ts';
import { qedProcesses } from '../harness/processes.ts';
import { programPath } from '../harness/programs.ts';
import { noCaddy, type ProxyResponse } from './caddy.ts';
import { blocksUnder, commandsUnder } from './instructions.ts';
import { DEADLINE_MS, LocalCompose, readVariables, SERVICES, type Service } from './local-compose.ts';
import {
  invoicesIn,
  serve,
  startApplication,
  startStorage,
  TENANT,
  type Application,
  type Storage,
} from './surroundings.ts';

export interface Machine {
  /** The operator's working directory, which also has `settings` and `volumes`. */
  readonly root: string;
  readonly compose: LocalCompose;
  readonly storage: Storage;
  readonly application: Application;
  /** Runs commands in a new shell, and resolves with their output. Rejects if one fails. */
  readonly run: (commands: string) => Promise<string>;
  /** Runs the commands under these headings. */
  readonly follow: (...headings: readonly string[]) => Promise<string>;
  /** Reads a variable of a file in /etc/qed. */
  readonly setting: (file: string, name: string) => string;
}

export type Step = (title: string, body: (machine: Machine) => Promise<void>) => void;

const MINUTE_MS = 60_000;
const YEAR_MS = 365 * 24 * 60 * MINUTE_MS;
const STEP_MS = 900_000;
const LOG_CHARACTERS = 2_500;

/** Declares tests that use one machine in turn. */
export function describeMachine(title: string, declare: (step: Step) => void): void {
  const noPostgres = !findPostgres() && 'PostgreSQL is not installed';
  const noRsync = !findProgram('rsync') && 'there is no rsync: install the package rsync';
  describeUnless(noCaddy || noPostgres || noRsync || noObjectStore)(title, () => {
    const cleanup = new Cleanup();
    let machine: Machine;
    let failedStep: string | undefined;
    beforeAll(async () => {
      machine = await startMachine(cleanup);
    });
    afterAll(cleanup.close);
    declare((name, body) =>
      it(
        name,
        async () => {
          if (failedStep) throw new Error(`an earlier step has failed: ${failedStep}`);
          await body(machine).catch((cause: unknown) => {
            failedStep = name;
            const logs = SERVICES.map(
              (one) => `--- ${one}\n${machine.compose.logs(one).slice(-LOG_CHARACTERS)}`,
            );
            throw new Error(`the services have printed:\n${logs.join('\n')}`, { cause });
          });
          // `generate deployment` tries on purpose whether the reader can write.
          const isProbe = (request: string) => /^PUT \S+\/probe-.*Credential=reader$/.test(request);
          expect(machine.storage.denied.filter((request) => !isProbe(request))).toEqual([]);
        },
        STEP_MS,
      ),
    );
  });
}

async function startMachine(cleanup: Cleanup): Promise<Machine> {
  const root = mkdtempSync(join(tmpdir(), 'qed-test-'));
  cleanup.defer(() => rmSync(root, { recursive: true, force: true }));
  const setting: Machine['setting'] = (file, name) => readVariables(join(root, 'settings', file))[name]!;
  const storage = await startStorage(cleanup);
  const application = await startApplication(cleanup, () => setting('application.env', 'QED_FEED_SECRET'));
  const processes = qedProcesses();
  cleanup.defer(processes.killAll);
  const compose = await LocalCompose.create(root, processes);
  cleanup.defer(() => compose.stop('SIGKILL'));
  await installPrograms(cleanup, join(root, 'bin'), compose);

  const domain = `localhost:${await freePort()}`;
  const env = {
    PATH: `${root}/bin:${findPostgres()}:${process.env['PATH']}`,
    AWS_ENDPOINT_URL: storage.url,
    DATABASE_URL: application.database.url,
  };
  async function run(commands: string): Promise<string> {
    const script = compose
      .place(commands)
      .replaceAll(/\b(AWS_\w+)=…/g, '$1=writer')
      .replaceAll(/\b(READER_\w+)=…/g, '$1=reader')
      .replaceAll('--domain audit.example.org', `--domain ${domain}`)
      .replaceAll('https://app.example.org', application.url);
    // With a socket as its input, bash would read .bashrc as in a remote login.
    const shell = processes.start(['--norc', '-euo', 'pipefail', '-c', `cd ${root}\n${script}`], {
      executable: 'bash',
      env,
    });
    const code = await shell.ended;
    if (code !== 0) throw new Error(`${commands}\nexited with ${code}:\n${shell.output()}`);
    return shell.output();
  }
  const follow: Machine['follow'] = (...headings) => run(headings.map(commandsUnder).join('\n'));
  return { root, compose, storage, application, run, follow, setting };
}

async function installPrograms(cleanup: Cleanup, folder: string, compose: LocalCompose): Promise<void> {
  const engine = await serve(cleanup, async (request, response) => {
    const args = (await text(request)).split('\0').slice(1, -1);
    const fail = (error: unknown) => `echo ${shellQuote(String(error))} >&2; exit 1`;
    response.end(await compose.perform(args).catch(fail));
  });
  const programs = {
    qed: `exec ${shellQuote(process.execPath)} ${shellQuote(programPath('qed'))} "$@"`,
    docker: `rest=$(printf '%s\\0' "$@" | curl -fsS --data-binary @- ${engine}) && eval "$rest"`,
    ssh: 'if [ "$1" = -l ]; then shift 2; fi; shift; exec sh -c "$*"',
  };
  mkdirSync(folder);
  for (const [name, script] of Object.entries(programs))
    writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
}

/** Repeats assertions until they hold. A timeout reports the last failure. */
export async function eventually<Result>(check: () => Result | Promise<Result>): Promise<Result> {
  const end = performance.now() + DEADLINE_MS;
  for (;;)
    try {
      return await check();
    } catch (error) {
      if (performance.now() > end) throw error;
      await sleep(500);
    }
}

/**
 * Follows "Start the log", but lets a year pass before the first event. Resolves with
 * the output of the commands that record that event.
 */
export async function startYearOldLog({ compose, run }: Machine): Promise<string> {
  const [start, record] = commandsUnder('Start the log').split(/\n(?=curl )/);
  // A node dates no event before the year of its release.
  const began = Math.max(Date.now() - YEAR_MS, RELEASED + MINUTE_MS);
  compose.simulate('node', { dateShiftMs: began - Date.now() });
  await run(start!);
  const { snapshot } = await eventually(async () => {
    const { status, text: body } = await compose.caddy.send('/snapshots/0');
    expect(status).toBe(200);
    return JSON.parse(body) as SignedSnapshotJson;
  });
  expect(new Date(snapshot.time).getTime() - began).toBeLessThan(STEP_MS);
  await run('docker compose stop node');
  compose.simulate('node', {});
  await run(`docker compose up --detach --wait
    docker compose run --rm qed retention confirm-clock --date "$(date -u +%F)"`);
  return run(record!);
}

/** Takes the last two steps of "Recover from the backup", before which the node pages. */
export async function resumeExpiry(machine: Machine): Promise<void> {
  const [, review, resume] = blocksUnder('Recover from the backup').map((block) =>
    block.replace('YYYY-MM-DD', '"$(date -u +%F)"').trim(),
  );
  expect(await machine.run(`${review!} || echo "exit code $?"`)).toMatch(/Expiry stays paused.*exit code 2/s);
  await expectPage(machine, 'node', /expiry-paused/);
  expect(await machine.run(resume!)).toContain('Expiry resumes.');
}

/** Polls a health URL once, as an uptime monitor does. */
export function health({ compose, setting }: Machine, service: Service): Promise<ProxyResponse> {
  return compose.caddy.send(`/health/${setting('proxy.env', 'HEALTH_SECRET')}/${service}`);
}

export async function expectHealthy(machine: Machine, services = SERVICES): Promise<void> {
  await eventually(async () => {
    for (const service of services) {
      const { status, text: body } = await health(machine, service);
      expect(`${status} ${service} ${body}`).toMatch(/^200/);
    }
  });
}

/** Waits until a health URL fails in this way, and returns its response. */
export function expectPage(machine: Machine, service: Service, problem: RegExp): Promise<string> {
  return eventually(async () => {
    const { status, text: body } = await health(machine, service);
    expect([status, body]).toEqual([503, expect.stringMatching(problem)]);
    return body;
  });
}

/** Searches the log with the application's settings and the current trust file. */
export async function loggedInvoices({ compose, setting }: Machine): Promise<number[]> {
  const { exitCode, out, err } = await runQed([
    ...`search action:invoice.paid --tenant ${TENANT} --limit 100000 --format ndjson --no-discover`.split(
      ' ',
    ),
    ...['-e', setting('application.env', 'QED_ENDPOINT'), '-k', setting('application.env', 'QED_API_KEY')],
    ...['--trust', compose.place('/etc/qed/trust/trust.txt'), '--tls-ca', compose.caddy.caPath],
  ]);
  expect([exitCode, err]).toEqual([0, expect.stringContaining('Verify: OK')]);
  return invoicesIn(out).sort((a, b) => a - b);
}

/** Pays one more invoice. Every payment must then be archived, logged once, and streamed. */
export async function expectAllDelivered(machine: Machine): Promise<void> {
  const { pay, paid, database, streamed } = machine.application;
  await pay();
  await eventually(async () => {
    await sleep(750);
    // The update saves the wait for leases and backoffs, of up to five minutes.
    expect(database.sql('UPDATE qed.outbox SET due = now() RETURNING id, version, error')).toBe('');
  });
  const committed = await paid();
  expect(await loggedInvoices(machine)).toEqual(committed);
  await eventually(() => expect(committed.filter((id) => !streamed.has(id))).toEqual([]));
  await expectHealthy(machine);
}

/** Has the backup and the audit run now, as if their time had come. */
export async function repeatJobs({ root, run }: Machine, jobs = ['backup', 'audit']): Promise<void> {
  await run(`docker compose stop ${jobs.join(' ')}`);
  for (const job of jobs) rmSync(join(root, 'volumes', job, 'state/schedule.json'));
  await run(`docker compose up --detach --wait ${jobs.join(' ')}`);
}

/** Kills the node, and empties its volume before the supervisor restarts it. */
export async function destroyDisk({ compose }: Machine): Promise<void> {
  await compose.runs('node').at(-1)!.kill('SIGKILL');
  rmSync(compose.place('/var/lib/qed'), { recursive: true });
}

/** The origin that the trust file gives the log. */
export function originOf({ compose }: Machine): string {
  return /^log ([^+]+)/.exec(readFileSync(compose.place('/etc/qed/trust/trust.txt'), 'utf8'))![1]!;
}
