// A temporary PostgreSQL server for tests, if PostgreSQL is installed.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, chownSync, existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { findProgram } from './find-program.ts';

export interface PostgresServer {
  /** Connects as the superuser. */
  readonly url: string;
  /** Runs statements, and returns the rows of the last one as text. */
  readonly sql: (statements: string) => string;
  /** Ends the server as a crash would, and deletes its data. */
  readonly stop: () => Promise<void>;
}

/** Debian installs the binaries outside PATH, in versioned directories. */
const DEBIAN = '/usr/lib/postgresql';

/** The folder with `initdb`, `postgres` and `psql`. */
export function findPostgres(): string | undefined {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort().reverse() : [];
  const folders = [
    ...(process.env['PATH'] ?? '').split(delimiter),
    ...versions.map((version) => join(DEBIAN, version, 'bin')),
  ];
  return folders.find((folder) =>
    ['initdb', 'postgres', 'psql'].every((name) => existsSync(join(folder, name))),
  );
}

/** PostgreSQL cannot run as root, so use the distribution's `postgres` user. */
function serverUser(): { uid?: number; gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const [uid, gid] = ['-u', '-g'].map((flag) => Number(execFileSync('id', [flag, 'postgres'])));
  return { uid: uid!, gid: gid! };
}

export function findPgBouncer(): string | undefined {
  return findProgram('pgbouncer') ?? ['/usr/sbin/pgbouncer'].find((path) => existsSync(path));
}

/** Runs statements, and returns their rows as text. */
export function psql(url: string, statements: string): string {
  return execFileSync(join(findPostgres()!, 'psql'), [url, '-qAtX', '-v', 'ON_ERROR_STOP=1'], {
    input: statements,
    encoding: 'utf8',
    stdio: 'pipe',
  }).trim();
}

/** Runs a server in a temporary directory. `prepare` fills that, and returns the command line. */
async function startServer(
  stopSignal: NodeJS.Signals,
  prepare: (port: string, options: { readonly cwd: string }) => readonly [string, ...string[]],
): Promise<PostgresServer> {
  const cwd = mkdtempSync(join(tmpdir(), 'qed-postgres-'));
  const { defer, close } = new Cleanup();
  defer(() => rmSync(cwd, { recursive: true, force: true }));
  try {
    const user = serverUser();
    if (user.uid !== undefined) chownSync(cwd, user.uid, user.gid!);
    const port = String(await freePort());
    const options = { ...user, cwd, stdio: 'ignore' } as const;
    const [program, ...args] = prepare(port, options);
    const server = spawn(program, args, options);
    const ended = once(server, 'exit');
    defer(async () => {
      server.kill(stopSignal);
      await ended;
    });
    const url = `postgres://qed@127.0.0.1:${port}/postgres`;
    await until(`${program} is ready`, () => {
      if (server.exitCode !== null) throw new Error(`${program} exited with ${server.exitCode}`);
      try {
        return psql(url, 'SELECT 1') === '1';
      } catch {
        return false;
      }
    });
    return { url, sql: (statements) => psql(url, statements), stop: close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** With `primary`, the server is its streaming standby. */
export function startPostgres(
  binaries: string,
  {
    overrides = [],
    primary,
  }: { readonly overrides?: readonly string[]; readonly primary?: PostgresServer } = {},
): Promise<PostgresServer> {
  return startServer('SIGQUIT', (port, options) => {
    const [program, ...args] = primary
      ? ['pg_basebackup', '-d', primary.url, '--write-recovery-conf', '--checkpoint=fast']
      : ['initdb', '-U', 'qed', '--auth=trust', '--encoding=UTF8', '--locale=C'];
    execFileSync(join(binaries, program), [...args, '-D', 'data', '--no-sync'], options);
    const settings = ['fsync=off', 'listen_addresses=127.0.0.1', 'unix_socket_directories=', ...overrides];
    return [join(binaries, 'postgres'), '-D', 'data', '-p', port, ...settings.flatMap((one) => ['-c', one])];
  });
}

/** Pools the connections of a user in transaction mode, and resets each after every transaction. */
export function startPgBouncer(url: string): Promise<PostgresServer> {
  const target = new URL(url);
  return startServer('SIGKILL', (port, { cwd }) => {
    const lines = [
      '[databases]',
      `* = host=127.0.0.1 port=${target.port} user=${target.username}`,
      '[pgbouncer]',
      'listen_addr = 127.0.0.1',
      `listen_port = ${port}`,
      'unix_socket_dir =',
      'auth_type = any',
      'pool_mode = transaction',
      'default_pool_size = 2',
      'server_reset_query_always = 1',
    ];
    const file = join(cwd, 'pgbouncer.ini');
    writeFileSync(file, `${lines.join('\n')}\n`);
    chmodSync(file, 0o644);
    return [findPgBouncer()!, file];
  });
}

export async function withPostgres<Result>(
  binaries: string,
  work: (server: PostgresServer) => Promise<Result>,
  overrides: readonly string[] = [],
): Promise<Result> {
  const server = await startPostgres(binaries, { overrides });
  try {
    return await work(server);
  } finally {
    await server.stop();
  }
}
