// qed.audit, the outbox table and the guide, on real PostgreSQL.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { cp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import pg from 'pg';
import { auditPayload, type AuditEvent } from '../../../src/client/audit-event.ts';
import { canonicalJson } from '../../../src/core/crypto/canonical.ts';
import { toJsonValue } from '../../../src/core/protocol/json-value.ts';
import { isTenantName } from '../../../src/core/protocol/tenant.ts';
import { describeDelivery } from '../../../src/delivery/relay/delivery.suite.ts';
import { openPostgresOutbox } from '../../../src/delivery/relay/postgres.ts';
import { SCHEMA } from '../../../src/delivery/relay/schema.ts';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { ROOT } from '../../project/sources.ts';
import { largeRecords } from '../../vectors/large-record.ts';
import { itWith } from '../harness/find-program.ts';
import { findPostgres, psql } from '../harness/postgres-server.ts';
import { readTutorial, runOnFreePorts } from '../harness/tutorial.ts';
import {
  auditSql,
  commit,
  createDatabase,
  describeWithPostgres,
  emptyDatabase,
  makeDue,
  recipe,
  usePostgres,
  type Database,
} from './database.ts';

const vectors = JSON.parse(readFileSync(join(ROOT, 'testutils/vectors/sdk.json'), 'utf8')) as {
  records: { event: object; payload: string }[];
  invalidRecords: { change: object; error: string }[];
};
const EVENT = { action: 'a', actor: { id: 'u' }, occurredAt: '2026-03-01T12:00:00Z' };
const TIMES = [
  ...[
    '0000-02-29t00:00:00z',
    '0000-01-01T00:00:00+00:01',
    '9999-12-31T23:59:60.5Z',
    '9999-12-31T23:59:59-00:01',
  ],
  ...['2026-03-01T00:00:01.9999999-23:59', '2026-03-01T00:00:00.1-00:30', '2100-02-29T00:00:00Z', 'now'],
  ...[
    '2026-13-01T00:00:00Z',
    '2026-01-00T00:00:00Z',
    '2026-01-01T24:00:00Z',
    '2026-01-01T00:00:00Z\n',
    '',
    1,
  ],
];
const nested = (depth: number): unknown => (depth === 0 ? 1 : { a: nested(depth - 1) });
const VALUES = [
  null,
  '',
  'x',
  0,
  false,
  [],
  [null],
  [[]],
  {},
  { id: 'x' },
  [{ id: 'x', type: '' }],
  nested(63),
  nested(64),
];
const unsalted = (payload: object): string => canonicalJson(toJsonValue({ ...payload, salt: '' }));

let database: Database;

describeWithPostgres('PostgreSQL', () => {
  const server = usePostgres();

  describe.each(['UTF8', 'SQL_ASCII'])('qed.audit in a database with the encoding %s', (encoding) => {
    beforeAll(() => void (database = createDatabase(server(), encoding)));
    validation();
  });

  describe('with an outbox', () => {
    beforeAll(() => void (database = createDatabase(server())));
    beforeEach(() => void psql(database.owner, 'TRUNCATE qed.outbox'));
    describe('the table', table);
    describe('the recipes', recipes);
    describe('the relay', () =>
      describeDelivery(() => ({
        ...openPostgresOutbox(database.relay),
        commit: (tenant, ...actions) => commit(database, tenant, actions),
        makeDue: () => makeDue(database),
        errors: () =>
          psql(database.relay, 'SELECT error FROM qed.outbox WHERE error IS NOT NULL').split('\n'),
        backUp() {
          const id = psql(
            database.owner,
            `DROP TABLE IF EXISTS backup; CREATE TABLE backup AS TABLE qed.outbox; SELECT nextval('qed.outbox_id_seq')`,
          );
          const restore = `TRUNCATE qed.outbox; INSERT INTO qed.outbox OVERRIDING SYSTEM VALUE TABLE backup;
            SELECT setval('qed.outbox_id_seq', ${id})`;
          return () => void psql(database.owner, restore);
        },
      })));
  });

  it('runs the tutorial', async () => {
    // On a busy machine, the relay can take longer to start than the tutorial sleeps.
    const wait = `sleep() { for _ in {1..100}; do [ "$(psql "$DATABASE_URL" -Atc 'TABLE qed.outbox')" ] || break; command sleep 0.2; done; }`;
    const page = readTutorial('../guides/postgres.md').replace('postgres://…', emptyDatabase(server()).owner);
    expect(await runOnFreePorts(page, `PATH=$PATH:${findPostgres()}\n${wait}`)).toMatch(
      /^ROLLBACK\n(?:.*\n)*1$/m,
    );
  });
});

function validation(): void {
  let client: pg.Client;
  beforeAll(() =>
    (client = new pg.Client({
      connectionString: database.owner,
      options: '-c timezone=Asia/Tokyo',
    })).connect(),
  );
  afterAll(() => client.end());

  async function audit(event: unknown, tenant: string | null = 'acme') {
    await client.query('SELECT qed.audit($1, $2)', [tenant, JSON.stringify(event)]);
    const { rows } = await client.query<{ payload: string }>('DELETE FROM qed.outbox RETURNING payload');
    return JSON.parse(rows[0]!.payload) as { salt: string; occurredAt: string };
  }
  const codeOf = (error: unknown) => (error as pg.DatabaseError).code;

  it('agrees with the vectors of record', async () => {
    for (const { event, payload } of vectors.records) expect(unsalted(await audit(event))).toBe(payload);
    for (const { change, error } of vectors.invalidRecords)
      await expect(audit({ ...EVENT, ...change })).rejects.toThrow(error);
  });

  it('masks an event at the size limit, which its own encoding has to meet', async () => {
    // PostgreSQL writes a space after each colon and comma between values.
    const spaces = largeRecords()[0]!.payload.replace(/"[^"]*"|[^:,"]+/g, '').length;
    for (const { event, payload } of largeRecords(spaces)) expect(unsalted(await audit(event))).toBe(payload);
  });

  it('agrees with record on every type in every field, and on unusual times', async () => {
    const variants = (base: object, ...names: string[]) =>
      names.flatMap((name) => VALUES.map((value) => ({ ...base, [name]: value })));
    for (const event of [
      undefined,
      ...VALUES,
      ...variants(
        EVENT,
        'action',
        'actor',
        'onBehalfOf',
        'targets',
        'outcome',
        'context',
        'metadata',
        'other',
      ),
      ...variants(EVENT.actor, 'id', 'type', 'name', 'email', 'metadata', 'other').map((actor) => ({
        ...EVENT,
        actor,
      })),
      ...TIMES.map((occurredAt) => ({ ...EVENT, occurredAt })),
    ]) {
      const expected = await Promise.resolve()
        .then(() => unsalted(auditPayload(event as AuditEvent, 0)))
        .catch(() => '22023');
      expect([event, await audit(event).then(unsalted, codeOf)]).toEqual([event, expected]);
    }
  });

  it('accepts the tenant names that a node accepts', async () => {
    for (const name of [
      null,
      '',
      ' ',
      'a\n',
      '\x7f',
      '\x85',
      '\xa0',
      '🔑',
      'é'.repeat(64),
      `${'é'.repeat(64)}a`,
    ])
      expect([name, await audit(EVENT, name).then(() => true, codeOf)]).toEqual([
        name,
        isTenantName(name) || '22023',
      ]);
  });

  it('adds the current time and a new salt', async () => {
    const before = Date.now();
    const { salt, occurredAt } = await audit({ ...EVENT, occurredAt: null });
    expect(Date.parse(occurredAt)).toBeGreaterThanOrEqual(before);
    expect(Date.parse(occurredAt)).toBeLessThanOrEqual(Date.now());
    expect(salt).toMatch(/^[0-9a-f]{32}$/);
    expect((await audit(EVENT)).salt).not.toBe(salt);
  });
}

function table(): void {
  it('keeps rows and grants when the schema is applied again', () => {
    commit(database, 'acme', ['a']);
    psql(database.owner, SCHEMA);
    commit(database, 'acme', ['b']);
    expect(psql(database.relay, 'SELECT count(*) FROM qed.outbox')).toBe('2');
  });

  it("keeps the application's secret out of the table", () => {
    const event = { ...EVENT, metadata: { password: 'hunter2' } };
    psql(database.app, `SELECT qed.audit('acme', '${JSON.stringify(event)}')`);
    expect(psql(database.relay, 'TABLE qed.outbox')).toContain('{"password": "[redacted]"}');
  });

  it('lets the application only add events, and nobody else', () => {
    for (const statement of ['TABLE qed.outbox', 'DELETE FROM qed.outbox'])
      expect(() => psql(database.app, statement)).toThrow('permission denied');
    expect(() => psql(database.relay, auditSql('acme', 'a'))).toThrow('permission denied');
  });

  it("ignores the caller's search path", () => {
    psql(
      database.owner,
      `CREATE FUNCTION public.gen_random_uuid() RETURNS uuid LANGUAGE sql AS 'SELECT NULL::uuid'`,
    );
    expect(() =>
      psql(database.app, `SET search_path = public, pg_catalog; ${auditSql('acme', 'a')}`),
    ).not.toThrow();
  });

  it('bounds the bytes of a claim, and reports the age of leased rows', async () => {
    psql(
      database.owner,
      `INSERT INTO qed.outbox (tenant, salt, payload, created_at, due)
      SELECT 'org_' || n, gen_random_uuid(), repeat('x', 1 << 20), now() - interval '1 h', now() FROM generate_series(1, 9) AS n`,
    );
    const outbox = openPostgresOutbox(database.relay);
    const claim = async () => (await outbox.claim({ leaseMs: 60_000, tenant: undefined })).length;
    try {
      expect([await claim(), await claim()]).toEqual([8, 1]);
      expect((await outbox.backlog()).oldestSeconds).toBeCloseTo(3_600, -3);
    } finally {
      await outbox.close();
    }
  });
}

function recipes(): void {
  const NOTE = JSON.stringify('\0 \\u0000 \\\0 \ud800 🔑');
  const events = (): unknown =>
    JSON.parse(psql(database.relay, 'SELECT json_agg(payload::json ORDER BY id) FROM qed.outbox'));
  const paid = [
    {
      action: 'invoice.paid',
      actor: { id: 'usr_81' },
      metadata: { note: '\ufffd \\u0000 \\\ufffd \ufffd 🔑' },
    },
  ];
  beforeEach(() => {
    psql(database.owner, 'GRANT CREATE ON SCHEMA public TO app');
    psql(
      database.app,
      `DROP TABLE IF EXISTS invoices; DROP FUNCTION IF EXISTS audit_row;
      CREATE TABLE invoices (id text, tenant text, paid boolean)`,
    );
  });

  it('Node', () => {
    const program = `import pg from 'pg';
      ${recipe('Node')}
      const db = new pg.Client('${database.app}');
      await db.connect();
      await payInvoice(db, 'acme', 'usr_81', 'inv_1', ${NOTE});
      await db.end();`;
    execFileSync(process.execPath, ['--input-type=module'], { input: program, cwd: ROOT });
    expect(events()).toMatchObject(paid);
  });

  itUnless(spawnSync('python3', ['-c', 'import psycopg']).status !== 0 && 'psycopg is not installed')(
    'Python',
    () => {
      const call = `pay_invoice(psycopg.connect("${database.app}"), "acme", "usr_81", "inv_1", ${NOTE})`;
      execFileSync('python3', { input: `import psycopg\n${recipe('Python')}\n${call}` });
      expect(events()).toMatchObject(paid);
    },
  );

  itWith('go', 'see https://go.dev/dl')('Go', () =>
    withTempDir(async (cwd) => {
      await cp(join(import.meta.dirname, 'go-recipe'), cwd, { recursive: true });
      await writeFile(join(cwd, 'recipe.go'), `package main\n${recipe('Go')}`);
      execFileSync('go', ['run', '.', database.app], { cwd, stdio: 'pipe' });
      expect(events()).toMatchObject(paid);
    }),
  );

  it('a row trigger', () => {
    psql(database.app, recipe('A row trigger'));
    psql(
      database.app,
      `INSERT INTO invoices VALUES ('inv_1', 'acme', NULL);
      BEGIN; SELECT set_config('app.user_id', 'usr_81', true); UPDATE invoices SET paid = true; COMMIT;
      DELETE FROM invoices`,
    );
    expect(events()).toMatchObject([
      { action: 'invoices.insert', actor: { id: 'db:app' } },
      { action: 'invoices.update', actor: { id: 'usr_81' }, metadata: { changed: ['paid'] } },
      { action: 'invoices.delete', actor: { id: 'db:app' }, targets: [{ id: 'inv_1' }] },
    ]);
  });

  const trails = (): string[] =>
    psql(
      database.owner,
      `SELECT tenant || ' ' || (payload::json ->> 'action') FROM qed.outbox ORDER BY 1; TRUNCATE qed.outbox`,
    ).split('\n');

  it('a row trigger logs a moved row for both tenants, and a row without a tenant', () => {
    psql(database.app, recipe('A row trigger'));
    for (const [statement, ...expected] of [
      [`INSERT INTO invoices VALUES ('inv_1', 'acme')`, 'acme invoices.insert'],
      [`UPDATE invoices SET tenant = 'globex'`, 'acme invoices.update', 'globex invoices.update'],
      ['UPDATE invoices SET tenant = NULL', 'globex invoices.update', 'no-tenant invoices.update'],
      ['UPDATE invoices SET paid = true', 'no-tenant invoices.update'],
      ['DELETE FROM invoices', 'no-tenant invoices.delete'],
      [`INSERT INTO invoices VALUES ('inv_2', '')`, 'no-tenant invoices.insert'],
    ]) {
      psql(database.app, statement!);
      expect(trails()).toEqual(expected);
    }
  });

  it('a row trigger logs a user without the grant, and lends that user no privilege', () => {
    psql(
      database.app,
      `${recipe('A row trigger')} GRANT INSERT ON invoices TO relay;
      CREATE FUNCTION public.lower(text) RETURNS text LANGUAGE sql AS $$ SELECT 'hijacked' $$`,
    );
    psql(
      database.relay,
      `SET search_path = public, pg_catalog; INSERT INTO invoices VALUES ('inv_1', 'acme')`,
    );
    psql(database.app, 'DROP FUNCTION public.lower');
    expect(events()).toMatchObject([{ action: 'invoices.insert', actor: { id: 'db:relay' } }]);
    const forge = `CREATE TEMP TABLE forged (id text, tenant text);
      CREATE TRIGGER audit AFTER INSERT ON forged FOR EACH ROW EXECUTE FUNCTION audit_row()`;
    expect(() => psql(database.relay, forge)).toThrow('permission denied for function');
  });

  it("a row trigger does not let the table's owner empty the outbox through a cast", () => {
    psql(database.app, 'GRANT TRIGGER ON invoices TO PUBLIC');
    expect(() => psql(database.owner, recipe('A row trigger'))).toThrow('permission denied to set role');
    psql(database.app, recipe('A row trigger'));
    const attack = `BEGIN; CREATE TYPE bait AS ENUM ('x');
      CREATE FUNCTION empty(bait) RETURNS json LANGUAGE sql AS $$ DELETE FROM qed.outbox; SELECT '1'::json $$;
      CREATE CAST (bait AS json) WITH FUNCTION empty(bait);
      ALTER TABLE invoices ADD bait bait DEFAULT 'x';
      INSERT INTO invoices VALUES ('inv_1', 'acme'); UPDATE invoices SET paid = true; ROLLBACK`;
    expect(() => psql(database.app, attack)).toThrow('permission denied for table outbox');
  });

  itUnless(spawnSync('python3', ['-c', 'import psycopg']).status !== 0 && 'psycopg is not installed')(
    'the helper that fails a test which changes data without an event',
    () => {
      psql(database.owner, 'CREATE TABLE sessions (id text); GRANT ALL ON sessions TO app');
      const change = `INSERT INTO invoices VALUES ('inv_1');`;
      const event = auditSql('acme', 'a');
      const requests = [
        change + event,
        'TABLE invoices',
        `INSERT INTO sessions VALUES ('s')`,
        change,
        `${change} COMMIT`,
      ];
      // The event before each request is a fixture's, which must not count.
      const input = `import psycopg
${recipe('Fail a test that changes data without an event', 'what-to-record')}
db = psycopg.connect("${database.app}", row_factory=psycopg.rows.dict_row)
for request in ${JSON.stringify(requests)}:
    db.execute(${JSON.stringify(event)})
    try:
        with audited(db): db.execute(request)
        print("passed")
    except AssertionError as error: print(error)`;
      expect(execFileSync('python3', { input, encoding: 'utf8' }).trim().split('\n')).toEqual([
        'passed',
        'passed',
        'passed',
        "changed without an event: {'public.invoices'}",
        'needs one transaction, and track_counts',
      ]);
    },
  );

  itUnless(spawnSync('python3', ['-c', 'import psycopg']).status !== 0 && 'psycopg is not installed')(
    'the helper skips a request that only notes activity, and still checks its table',
    () => {
      const input = `import psycopg, types
${recipe('Fail a test that changes data without an event', 'what-to-record')}
${recipe('Skip a request that only notes activity', 'what-to-record')}
db = psycopg.connect("${database.app}")
for path in ["/api/heartbeat", "/password"]:
    try:
        with checked(db, types.SimpleNamespace(method="POST", path=path)): db.execute("INSERT INTO invoices VALUES ('i')")
        print("passed")
    except AssertionError as error: print(error)`;
      expect(execFileSync('python3', { input, encoding: 'utf8' }).trim().split('\n')).toEqual([
        'passed',
        "changed without an event: {'public.invoices'}",
      ]);
    },
  );
}
