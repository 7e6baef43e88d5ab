// What a claim costs on real PostgreSQL, and how it gets along with locks and an outdated schema.
import pg from 'pg';
import { claimSql, CLAIM_SETTINGS } from '../../../src/delivery/relay/claim.ts';
import { RETRYING, type Outbox } from '../../../src/delivery/relay/outbox.ts';
import { openPostgresOutbox } from '../../../src/delivery/relay/postgres.ts';
import { SCHEMA } from '../../../src/delivery/relay/schema.ts';
import { psql } from '../harness/postgres-server.ts';
import { commit, createDatabase, describeWithPostgres, usePostgres, type Database } from './database.ts';

const ALL = { leaseMs: 60_000, tenant: undefined };
const BLOCK = "UPDATE qed.outbox SET due = now() + interval '1 h'";

let database: Database;
let outbox: Outbox;

const sql = (statements: string): string => psql(database.owner, statements);

/** `tenant` is an expression, in which `n` numbers the rows. */
const insert = (rows: number, tenant: string): string =>
  sql(`INSERT INTO qed.outbox (tenant, salt, payload, created_at, due)
    SELECT ${tenant}, md5(n::text)::uuid, '{}', now(), now() FROM generate_series(1, ${rows}) AS n`);

const claimTenants = async (claim: Parameters<Outbox['claim']>[0] = ALL): Promise<string[]> =>
  (await outbox.claim(claim)).map(({ tenant }) => tenant);

interface Plan {
  readonly 'Relation Name'?: string;
  readonly 'Node Type': string;
  readonly 'Actual Rows': number;
  readonly 'Actual Loops': number;
  readonly 'Rows Removed by Filter'?: number;
  readonly 'Shared Hit Blocks': number;
  readonly 'Shared Read Blocks': number;
  readonly Plans?: readonly Plan[];
}

function rowsRead(plan: Plan): number {
  const isScan = plan['Relation Name'] !== undefined && plan['Node Type'].endsWith('Scan');
  const own = isScan
    ? (plan['Actual Rows'] + (plan['Rows Removed by Filter'] ?? 0)) * plan['Actual Loops']
    : 0;
  return (plan.Plans ?? []).reduce((sum, child) => sum + rowsRead(child), own);
}

/** Runs a claim, rolls it back, and checks how many rows and buffers it has read. */
function expectCost(rowsMax: number, buffersMax: number, tenant?: string, isRetry = false): void {
  const explain = `EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) ${claimSql({ ...ALL, tenant, isRetry }, '')}`;
  const output = psql(database.relay, `BEGIN; ${CLAIM_SETTINGS} ${explain}; ROLLBACK`);
  const [{ Plan: plan }] = JSON.parse(output.slice(output.indexOf('['))) as [{ Plan: Plan }];
  expect(rowsRead(plan)).toBeLessThanOrEqual(rowsMax);
  expect(plan['Shared Hit Blocks'] + plan['Shared Read Blocks']).toBeLessThanOrEqual(buffersMax);
}

describeWithPostgres('a claim', () => {
  const server = usePostgres();
  beforeEach(() => {
    database = createDatabase(server());
    // The statistics are those of an empty table, until a test updates them.
    sql('ALTER TABLE qed.outbox SET (autovacuum_enabled = off); VACUUM ANALYZE qed.outbox');
    outbox = openPostgresOutbox(database.relay);
  });
  afterEach(() => outbox.close());

  it('does not read the million rows of a blocked tenant, whatever the statistics', async () => {
    insert(1_000_000, "'big'");
    insert(4, "CASE WHEN n % 2 = 0 THEN 'acme' ELSE 'globex' END");
    for (const prepare of ['', 'ANALYZE qed.outbox']) {
      sql(`${prepare}; UPDATE qed.outbox SET due = now() WHERE id = 1`);
      expectCost(4_000, 30_000);
      sql(`${BLOCK} WHERE id = 1`);
      expectCost(30, 300);
      expectCost(15, 150, 'globex');
      sql(`UPDATE qed.outbox SET due = now(), error = '${RETRYING}' WHERE id = 1`);
      expectCost(30, 300);
      expectCost(300, 600, undefined, true);
      sql(`${BLOCK}, error = NULL WHERE id = 1`);
    }
    expect(await claimTenants()).toEqual(['globex', 'acme', 'globex', 'acme']);
  }, 180_000);

  it('visits only some of 10,000 tenants, and the next claims visit the others', async () => {
    insert(30_000, "'org_' || n % 10000");
    for (const prepare of ['', 'ANALYZE qed.outbox']) {
      sql(prepare);
      expectCost(5_000, 30_000);
    }
    sql(`${BLOCK} WHERE tenant <> 'org_9999'`);
    sql('VACUUM qed.outbox');
    expectCost(1_000, 5_000);
    const claims = [];
    for (let i = 0; i < 10; i++) claims.push(...(await claimTenants()));
    expect(claims).toEqual(['org_9999', 'org_9999', 'org_9999']);
  });

  it('gives every tenant with a backlog its turn, and then starts again', async () => {
    insert(16_000, "'org_' || n % 16");
    const turns: Set<string>[] = [];
    for (let i = 0; i < 3; i++) {
      const rows = await outbox.claim(ALL);
      await outbox.remove(rows);
      turns.push(new Set(rows.map(({ tenant }) => tenant)));
    }
    expect(turns.map(({ size }) => size)).toEqual([8, 8, 8]);
    expect(turns[0]!.union(turns[1]!).size).toBe(16);
  });

  it('neither waits for a locked row, nor passes it', async () => {
    insert(6, "CASE WHEN n <= 3 THEN 'acme' ELSE 'globex' END");
    const other = new pg.Client(database.owner);
    await other.connect();
    try {
      await other.query('BEGIN; SELECT FROM qed.outbox WHERE id IN (1, 5) FOR UPDATE');
      expect((await outbox.claim(ALL)).map(({ id }) => id)).toEqual(['4']);
    } finally {
      await other.end();
    }
  });

  it('takes any name of a tenant', async () => {
    const tenant = String.raw`o'\'; --é`;
    insert(1_001, pg.escapeLiteral(tenant));
    // Enough tenants before it that the name becomes the cursor.
    insert(999, "'a' || n");
    expect(await claimTenants()).toContain(tenant);
    expect(await claimTenants()).toEqual([]);
    sql('UPDATE qed.outbox SET due = now()');
    expect(new Set(await claimTenants({ ...ALL, tenant }))).toEqual(new Set([tenant]));
  });

  it('asks for the schema to be applied again if the table lacks its index, which loses no row', async () => {
    sql('DROP INDEX qed.outbox_queued, qed.outbox_unqueued; CREATE INDEX outbox_due ON qed.outbox (due)');
    commit(database, 'acme', ['a', 'b']);
    await expect(outbox.claim(ALL)).rejects.toHaveProperty('hint', expect.stringContaining('--print-schema'));
    sql(SCHEMA);
    expect(await claimTenants()).toEqual(['acme', 'acme']);
    expect(sql("SELECT to_regclass('qed.outbox_due')")).toBe('');
  });
});
