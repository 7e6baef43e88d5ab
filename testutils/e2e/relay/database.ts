// Databases for the tests of the relay, with the users and grants of the guide. No user is a
// superuser.
import { readFileSync } from 'node:fs';
import { SCHEMA } from '../../../src/delivery/relay/schema.ts';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { findPostgres, psql, startPostgres, type PostgresServer } from '../harness/postgres-server.ts';

/** The URL of one database, for each user. */
export type Database = Readonly<Record<'owner' | 'app' | 'relay', string>>;

export const describeWithPostgres = describeUnless(!findPostgres() && 'PostgreSQL is not installed');

/** The first code block after a heading of a guide. */
export function recipe(heading: string, page = 'postgres'): string {
  const guide = readFileSync(new URL(`../../../docs/guides/${page}.md`, import.meta.url), 'utf8');
  return /^```\w+\n(.*?)^```$/ms.exec(guide.split(`# ${heading}\n`)[1]!)![1]!;
}

/** Runs one server for all tests of the enclosing block. */
export function usePostgres(): () => PostgresServer {
  let server: PostgresServer;
  beforeAll(async () => {
    server = await startPostgres(findPostgres()!);
    server.sql('CREATE USER owner; CREATE USER app; CREATE USER relay;');
  });
  afterAll(() => server.stop());
  return () => server;
}

/** The same database on a standby, or behind a proxy. */
export function atPort(database: Database, port: string | number): Database {
  const move = (url: string): string => url.replace(/:\d+\//, `:${port}/`);
  return { owner: move(database.owner), app: move(database.app), relay: move(database.relay) };
}

export function emptyDatabase({ url, sql }: PostgresServer, encoding = 'UTF8'): Database {
  sql(
    `DROP DATABASE IF EXISTS shop (FORCE); CREATE DATABASE shop OWNER owner ENCODING ${encoding} TEMPLATE template0`,
  );
  const as = (user: string): string => `postgres://${user}@${new URL(url).host}/shop`;
  return { owner: as('owner'), app: as('app'), relay: as('relay') };
}

export function createDatabase(server: PostgresServer, encoding?: string): Database {
  const database = emptyDatabase(server, encoding);
  psql(database.owner, SCHEMA + recipe('Run the relay in production'));
  return database;
}

export const auditSql = (tenant: string, action: string): string =>
  `SELECT qed.audit('${tenant}', '{"action":"${action}","actor":{"id":"u"}}');`;

/** Commits one event for each action, and rolls another back. */
export function commit({ app }: Database, tenant: string, actions: readonly string[]): void {
  const calls = actions.map((action) => auditSql(tenant, action)).join('\n');
  psql(app, `BEGIN; ${auditSql(tenant, 'undone')} ROLLBACK; BEGIN; ${calls} COMMIT;`);
}

/** Has the effect of waiting until every lease and backoff has ended. */
export function makeDue({ owner }: Database): void {
  psql(owner, 'UPDATE qed.outbox SET due = now()');
}
