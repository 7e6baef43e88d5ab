// Runs the recipes of docs/guides/names.md, and those that build on them, on real PostgreSQL.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { cp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import Fastify from 'fastify';
import pg from 'pg';
import { PRESETS } from '../../../src/server/administration/label-rules/presets.ts';
import { administrators, clientOf, postAs } from '../../fixtures/api-client.ts';
import { createKey } from '../../fixtures/logged-keys.ts';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { openTestApi, type TestApi } from '../../fixtures/test-node.ts';
import { until } from '../../fixtures/wait-until.ts';
import { ROOT } from '../../project/sources.ts';
import { itWith } from '../harness/find-program.ts';
import { findPostgres, psql } from '../harness/postgres-server.ts';
import {
  createDatabase,
  describeWithPostgres,
  recipe,
  usePostgres,
  type Database,
} from '../relay/database.ts';

type Audit = (db: pg.Client, tenant: string, event: object) => Promise<unknown>;

const ALICE = { id: 'usr_81', name: 'Alice Ng', email: 'alice@acme.example' };
const BOB = { id: 'usr_82', name: 'Bob Okafor' };
const FORGET = /SELECT forget_name.*/.exec(guide('names'))![0];
const APPLICATION_TABLES = `
  CREATE TABLE invoices (id text, paid boolean);
  CREATE TABLE users (id int, name text, email text);
  CREATE TABLE memberships (tenant text, user_id int);
  CREATE TABLE api_keys (tenant text, id int, name text);
  CREATE TABLE documents (tenant text, id int, title text);
  INSERT INTO users VALUES (81, 'Alice Ng', 'alice@acme.example'), (82, 'Bob Okafor', NULL), (83, '', '');
  INSERT INTO memberships VALUES ('acme', 81), ('globex', 81), ('acme', 82), ('acme', 82), ('acme', 83);
  INSERT INTO api_keys VALUES ('acme', 5, 'Nightly sync');
  INSERT INTO documents VALUES ('globex', 3, 'Q3 forecast');`;

function guide(page: string): string {
  return readFileSync(join(ROOT, `docs/guides/${page}.md`), 'utf8');
}

/** Runs JavaScript of a guide. `scope` has what the code assumes. */
function evaluate<Result>(code: string, scope: object, result = ''): Promise<Result> {
  const source = `(async ({ ${Object.keys(scope).join()} }) => { ${code}; return ${result} })`;
  return (runInThisContext(source) as (scope: object) => Promise<Result>)(scope);
}

/** The outbox's helper, with the line that the guide to names replaces. */
function helper(language: string): string {
  const lines = recipe(language).split(/^.*qed\.audit\(.*\n/m);
  expect(lines).toHaveLength(2);
  return lines.join(recipe(language, 'names'));
}

let database: Database;
let db: pg.Client;
let other: pg.Client;
let audit: Audit;

const act = (tenant: string, actor: object, rest: object = {}, client = db) =>
  audit(client, tenant, { action: 'a', actor, ...rest });
const table = () => psql(database.app, 'TABLE audit_names ORDER BY tenant, id').split('\n');
const outbox = (): unknown[] =>
  JSON.parse(
    psql(
      database.owner,
      `SELECT to_jsonb(ARRAY(SELECT payload::jsonb - 'salt' - 'occurredAt' || jsonb_build_object('tenant', tenant)
       FROM qed.outbox ORDER BY id))`,
    ),
  ) as unknown[];

/** Calls a route of the guide, as a user of the tenant. */
async function post(tenant: string, url: string, body: object = {}): Promise<unknown> {
  const app = Fastify();
  const scope = { app, db, tenantOf: () => tenant, requireFeedSecret: () => undefined };
  await evaluate(recipe('Serve the names', 'names'), scope);
  const response = await app.inject({ method: 'POST', url, body }).finally(() => app.close());
  expect(response.statusCode).toBe(200);
  return response.json();
}
const namesIn = (tenant: string, ...ids: string[]) => post(tenant, '/audit/names', { ids });
const peopleIn = (tenant: string, text: string) => post(tenant, '/audit/people', { text });

const untilWaiting = (count: number) =>
  until(
    `${count} transactions wait for a lock`,
    () => psql(database.app, 'SELECT count(*) FROM pg_locks WHERE NOT granted') === String(count),
  );

async function connect(): Promise<pg.Client> {
  const client = new pg.Client(database.app);
  await client.connect();
  return client;
}

describeWithPostgres('the table of names', () => {
  const server = usePostgres();
  beforeAll(async () => {
    database = createDatabase(server());
    psql(
      database.owner,
      `${recipe('Create the table', 'names')} ${APPLICATION_TABLES}
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app`,
    );
    audit = await evaluate(helper('Node'), {}, 'audit');
  });
  beforeEach(async () => {
    psql(database.owner, 'TRUNCATE audit_names, qed.outbox');
    [db, other] = await Promise.all([connect(), connect()]);
  });
  afterEach(() => Promise.all([db.end(), other.end()]));

  describe('saving', saving);
  describe('the routes', routes);
  describe('forgetting', forgetting);
  describe('concurrent transactions', concurrency);
  describe('with a log', withLog);
});

function saving(): void {
  it('saves the names of every role, and logs none', async () => {
    const key = { id: 'key_5', name: 'Nightly sync' };
    await evaluate(recipe('Save names with each event', 'names'), {
      ...{ audit, db, key },
      tenant: 'acme',
      user: ALICE,
    });
    const targets = [{ type: 'document', id: 'doc_9', name: 'Plan\0' }, { id: 'doc_1' }];
    const staff = { type: 'staff', id: 'staff_7', name: 'Sam', metadata: { name: 'kept' } };
    await act('acme', staff, { onBehalfOf: { ...BOB, email: 'bob@acme.example' }, targets });
    expect(table()).toEqual([
      'acme|doc_9|object|Plan\ufffd||f',
      'acme|key_5|object|Nightly sync||f',
      'acme|staff_7|actor|Sam||f',
      'acme|usr_81|actor|Alice Ng|alice@acme.example|f',
      'acme|usr_82|actor|Bob Okafor|bob@acme.example|f',
    ]);
    expect(outbox()).toEqual([
      {
        tenant: 'acme',
        action: 'api_key.revoked',
        actor: { id: 'usr_81' },
        targets: [{ type: 'api_key', id: 'key_5' }],
      },
      {
        tenant: 'acme',
        action: 'a',
        actor: { type: 'staff', id: 'staff_7', metadata: { name: 'kept' } },
        onBehalfOf: { id: 'usr_82' },
        targets: [{ type: 'document', id: 'doc_9' }, { id: 'doc_1' }],
      },
    ]);
  });

  it('overwrites only what an event names', async () => {
    const { id } = ALICE;
    await act('acme', { ...ALICE, type: 'staff' });
    for (const nameless of [{}, { name: '', email: '' }, { name: null }, { email: ALICE.email }])
      await act('acme', { id, ...nameless }, { onBehalfOf: null, targets: [] });
    expect(table()).toEqual(['acme|usr_81|actor|Alice Ng|alice@acme.example|f']);
    // A person who renames herself is the actor with her old name, and the target with the new one.
    await act('acme', ALICE, { targets: [{ id, name: 'Alice Roy' }] });
    expect(table()).toEqual(['acme|usr_81|actor|Alice Roy|alice@acme.example|f']);
  });

  it('saves nothing if the transaction rolls back, or the event is invalid', async () => {
    await act('acme', ALICE);
    await db.query('BEGIN');
    await act('acme', { ...ALICE, name: 'Undone' }, { targets: [BOB] });
    await db.query('ROLLBACK');
    for (const invalid of [{ other: 1 }, { targets: BOB }, { targets: ['x'] }, { actor: { name: 'No ID' } }])
      await expect(act('acme', BOB, invalid)).rejects.toMatchObject({ code: '22023' });
    expect(table()).toEqual(['acme|usr_81|actor|Alice Ng|alice@acme.example|f']);
  });

  it('fills the table, and changes no saved name', async () => {
    await act('acme', { ...BOB, name: 'Robert Okafor' });
    for (let run = 0; run < 2; run++) psql(database.app, recipe('Fill the table', 'names'));
    expect(table()).toEqual([
      'acme|key_5|actor|Nightly sync||f',
      'acme|usr_81|actor|Alice Ng|alice@acme.example|f',
      'acme|usr_82|actor|Robert Okafor||f',
      'globex|doc_3|object|Q3 forecast||f',
      'globex|usr_81|actor|Alice Ng|alice@acme.example|f',
    ]);
  });

  itUnless(spawnSync('python3', ['-c', 'import psycopg']).status !== 0 && 'psycopg is not installed')(
    'works from Python',
    () => {
      const event = JSON.stringify({ action: 'a', actor: BOB });
      const call = `audit(psycopg.connect("${database.app}", autocommit=True), "acme", ${event})`;
      execFileSync('python3', { input: `import psycopg\n${helper('Python')}\n${call}` });
      expect(table()).toEqual(['acme|usr_82|actor|Bob Okafor||f']);
      expect(outbox()).toEqual([{ tenant: 'acme', action: 'a', actor: { id: 'usr_82' } }]);
    },
  );

  itWith('go', 'see https://go.dev/dl')('works from Go', () =>
    withTempDir(async (cwd) => {
      await cp(join(import.meta.dirname, '../relay/go-recipe'), cwd, { recursive: true });
      const code = helper('Go').replace('object{"id": userID}', 'object{"id": userID, "name": "Alice Ng"}');
      await writeFile(join(cwd, 'recipe.go'), `package main\n${code}`);
      execFileSync('go', ['run', '.', database.app], { cwd, stdio: 'pipe' });
      expect(table()).toEqual(['acme|usr_81|actor|Alice Ng||f']);
      expect(JSON.stringify(outbox())).toContain('"actor":{"id":"usr_81"}');
    }),
  );

  it('records a transfer in both tenants, and tells neither of the other', async () => {
    const code = recipe('One action that concerns two tenants', 'what-to-record');
    const scope = {
      audit,
      db,
      user: { ...BOB, tenants: ['globex'] },
      document: { id: 'doc_3', title: 'Q3' },
    };
    await evaluate(code, scope, `recordTransfer(db, user, document, 'globex', 'acme')`);
    const events = outbox() as { metadata: object }[];
    const common = { targets: [{ type: 'document', id: 'doc_3' }], metadata: events[0]!.metadata };
    expect(events).toEqual([
      { ...common, tenant: 'acme', action: 'document.transferred_in', actor: { id: 'external' } },
      { ...common, tenant: 'globex', action: 'document.transferred_out', actor: { id: 'usr_82' } },
    ]);
    expect(await namesIn('acme', 'usr_82', 'doc_3')).toEqual({ doc_3: 'Q3' });
  });
}

function routes(): void {
  it("never shows one tenant the other's names, even for the same identifier", async () => {
    await act('acme', ALICE, { targets: [BOB] });
    await act('globex', { id: 'usr_81', email: 'carol@globex.example' });
    const ids = ['usr_81', 'usr_82', '__proto__'];
    expect(await namesIn('acme', ...ids)).toEqual({ usr_81: 'Alice Ng', usr_82: 'Bob Okafor' });
    expect(await post('globex', '/audit/names', { tenant: 'acme', ids })).toEqual({
      usr_81: 'carol@globex.example',
    });
    for (const text of ['Alice', ALICE.email, 'bob']) expect(await peopleIn('globex', text)).toEqual([]);
    expect(await post('globex', '/audit/actors')).toEqual(['usr_81']);
    const feed = (tenant: string | null) => post('', '/internal/names', { tenant, ids });
    expect(await feed('acme')).toEqual({
      usr_81: { name: 'Alice Ng', email: ALICE.email },
      usr_82: { name: 'Bob Okafor' },
    });
    expect(await feed('globex')).toEqual({ usr_81: { email: 'carol@globex.example' } });
    expect([await feed(null), await feed('other'), await namesIn('acme')]).toEqual([{}, {}, {}]);
  });

  it('finds people and objects by a part of their name or email address, the exact one first', async () => {
    const targets = [
      { id: 'usr_1', name: 'Aal Alice', email: 'malice@acme.example' },
      { id: 'key_5', type: 'api_key', name: 'Key of Alice' },
      { id: 'doc_3', type: 'document', name: 'Notes of Alice' },
    ];
    await act('acme', ALICE, { targets });
    await act('acme', { id: 'key_5' });
    expect(await peopleIn('acme', 'ALI')).toEqual([
      { id: 'usr_1', kind: 'actor', name: 'Aal Alice' },
      { id: 'usr_81', kind: 'actor', name: 'Alice Ng' },
      { id: 'key_5', kind: 'actor', name: 'Key of Alice' },
      { id: 'doc_3', kind: 'object', name: 'Notes of Alice' },
    ]);
    expect(await peopleIn('acme', 'Alice@Acme.example')).toEqual([
      { id: 'usr_81', kind: 'actor', name: 'Alice Ng (alice@acme.example)' },
      { id: 'usr_1', kind: 'actor', name: 'Aal Alice (malice@acme.example)' },
    ]);
    expect(await post('acme', '/audit/actors')).toEqual(['key_5', 'usr_1', 'usr_81']);
  });

  it('lets neither people nor objects crowd out the other', async () => {
    const many = (type: string, name: string) =>
      Array.from({ length: 30 }, (_, i) => ({ type, id: `${type}_${name}_${i}`, name }));
    const memo = { type: 'document', id: 'doc_3', name: 'Memo' };
    const targets = [
      memo,
      ...many('document', 'Bob'),
      ...many('document', 'A memo'),
      ...many('user', 'Memo Li'),
    ];
    await db.query(`SELECT keep_names('acme', $1)`, [{ actor: BOB, targets }]);
    expect(await peopleIn('acme', 'bob')).toContainEqual({ ...BOB, kind: 'actor' });
    const found = await peopleIn('acme', 'memo');
    expect(found).toContainEqual({ id: 'doc_3', kind: 'object', name: 'Memo' });
    expect(found).toHaveLength(40);
  });

  it('lists whoever has acted, whatever type an earlier or a later event gives them', async () => {
    const robot = { type: 'robot', id: 'bot_1', name: 'Deploy bot' };
    const targets = [
      { ...ALICE, type: 'member' },
      { ...BOB, type: 'member' },
      { type: 'document', id: 'doc_3', name: 'Q3' },
    ];
    await act('acme', ALICE, { targets });
    await act('acme', robot, { onBehalfOf: { id: BOB.id }, targets: [{ id: 'doc_3', name: 'Q4' }] });
    expect(await post('acme', '/audit/actors')).toEqual(['bot_1', 'usr_81', 'usr_82']);
    await act('acme', { id: 'usr_1' }, { targets: [...targets, robot] });
    expect(await post('acme', '/audit/actors')).toEqual(['bot_1', 'usr_81', 'usr_82']);
    expect(await peopleIn('acme', 'alice')).toEqual([{ id: 'usr_81', kind: 'actor', name: 'Alice Ng' }]);
  });

  it('takes no character as a wildcard, and bounds its answer', async () => {
    const odd = { id: 'usr_1', name: "100% O'Neil_\\" };
    const targets = Array.from({ length: 30 }, (_, i) => ({ id: `usr_x${i}`, name: `Namesake ${i}` }));
    await act('acme', odd, { targets });
    for (const text of ['%', '_', '\\', "'"])
      expect(await peopleIn('acme', text)).toEqual([{ ...odd, kind: 'actor' }]);
    for (const text of ['N%e', 'N_me', '.*']) expect(await peopleIn('acme', text)).toEqual([]);
    expect(await peopleIn('acme', 'namesake')).toHaveLength(20);
  });
}

function forgetting(): void {
  it.each([true, false])('lets nothing bring a name back (saved before: %s)', async (wasSaved) => {
    if (wasSaved) await act('acme', ALICE);
    await db.query('BEGIN');
    await db.query(FORGET);
    await act('acme', BOB, { action: 'user.deleted', targets: [ALICE] });
    await db.query('COMMIT');
    await act('acme', { ...ALICE, name: 'Alice Roy' }, { onBehalfOf: ALICE });
    psql(database.app, recipe('Fill the table', 'names') + FORGET);
    await act('acme', ALICE);

    expect(table().filter((row) => row.includes('usr_81'))).toEqual([
      'acme|usr_81|actor|||t',
      'globex|usr_81|actor|Alice Ng|alice@acme.example|f',
    ]);
    expect(JSON.stringify(outbox())).not.toMatch(/alice/i);
    expect(await namesIn('acme', 'usr_81')).toEqual({});
    expect(await post('', '/internal/names', { tenant: 'acme', ids: ['usr_81'] })).toEqual({});
    expect(await peopleIn('acme', '')).toEqual([
      { ...BOB, kind: 'actor' },
      { id: 'key_5', kind: 'actor', name: 'Nightly sync' },
    ]);
    expect(await post('acme', '/audit/actors')).toEqual(['key_5', 'usr_82']);
  });

  it('names a person who returns, in that tenant only', async () => {
    const allow = recipe('If the person returns', 'names');
    await db.query(`${FORGET} ${FORGET.replace('acme', 'globex')} ${allow}`);
    for (const tenant of ['acme', 'globex']) await act(tenant, ALICE);
    await db.query(allow);
    expect(table()).toEqual(['acme|usr_81|actor|Alice Ng|alice@acme.example|f', 'globex|usr_81|actor|||t']);
  });

  it('deletes every row of a customer who leaves, and of no other', async () => {
    await act('acme', ALICE, { targets: [BOB] });
    await act('globex', BOB);
    await db.query(FORGET);
    const env = {
      PATH: `${findPostgres()}:${process.env['PATH']}`,
      DATABASE_URL: database.app,
      tenant: 'acme',
    };
    execFileSync('sh', ['-ec', recipe("7. Forget the tenant's name", 'departure')], { env });
    expect(table()).toEqual(['globex|usr_82|actor|Bob Okafor||f']);
  });
}

function concurrency(): void {
  it('takes no lock for an unchanged name, and does not wait for its renaming', async () => {
    await act('acme', ALICE, { targets: [BOB] });
    for (const client of [db, other]) await client.query(`BEGIN; SET LOCAL lock_timeout = '1ms'`);
    await act('acme', ALICE, { targets: [BOB] });
    await act('acme', { ...ALICE, name: 'Alice Roy' }, { targets: [BOB] }, other);
    await act('acme', { ...BOB, name: 'Rob' }, { targets: [ALICE] });
    await act('acme', BOB, {}, other);
    for (const client of [db, other]) await client.query('COMMIT');
    expect(await namesIn('acme', ALICE.id, BOB.id)).toEqual({ usr_81: 'Alice Roy', usr_82: 'Rob' });
  });

  it.each(['new', 'changed'])('does not deadlock on %s names in opposite orders', async (kind) => {
    const parties = (name: string) => ['a', 'b', 'c'].map((id) => ({ id, name }));
    if (kind === 'changed') await act('acme', BOB, { targets: parties('old') });
    // A third transaction holds the middle name, so both events stop halfway.
    const gate = await connect();
    try {
      await gate.query('BEGIN');
      await act('acme', { id: 'b', name: 'gate' }, {}, gate);
      const events = Promise.all([
        act('acme', { id: 'u' }, { targets: parties('one') }),
        act('acme', { id: 'u' }, { targets: parties('two').reverse() }, other),
      ]);
      await untilWaiting(2);
      await gate.query('COMMIT');
      await events;
    } finally {
      await gate.end();
    }
    expect(new Set(Object.values((await namesIn('acme', 'a', 'b', 'c')) as object)).size).toBe(1);
  });

  it.each([
    ['a new name', false],
    ['a changed name', true],
  ])('forgets %s, whichever transaction comes first', async (_, wasSaved) => {
    const save = (client: pg.Client) => act('acme', ALICE, {}, client);
    const forget = (client: pg.Client) => client.query(FORGET);
    for (const [first, second] of [
      [save, forget],
      [forget, save],
    ] as const) {
      await db.query('DELETE FROM audit_names');
      if (wasSaved) await act('acme', { ...ALICE, name: 'Old' });
      await db.query('BEGIN');
      await first(db);
      const waiting = second(other);
      await untilWaiting(1);
      await db.query('COMMIT');
      await waiting;
      expect(table()).toEqual(['acme|usr_81|actor|||t']);
    }
  });
}

function withLog(): void {
  let api: TestApi;
  let appKey = '';
  beforeEach(async () => {
    api = await openTestApi({ api: { access: administrators('root') } });
    await postAs(api, 'root', '/rules', { rules: PRESETS.audit });
    appKey = await createKey(api, 'app', ['application']);
  });
  afterEach(() => api.close());

  const auditWith = (log: object) =>
    evaluate<Audit>(recipe('With an SDK or over HTTP', 'names'), { log }, 'audit');
  const signIn = (record: Audit, tenant: string, user: object, request: object) =>
    evaluate<{ signInId: string }>(
      recipe('Record the sign-in', 'what-to-record'),
      { audit: record, db, tenant, user, request },
      'signInContext(db, tenant, user, request)',
    );
  const requestFrom = (ip: string) => ({ session: {}, ip, headers: { 'user-agent': `Browser at ${ip}` } });
  async function textsOf(tenant: string): Promise<unknown[]> {
    const events = await Array.fromAsync(clientOf(api, { apiKey: appKey }).search('*', { tenant }));
    return events.flatMap(({ kind, text }) => (kind === 0 ? (text ?? 'erased') : [])).reverse();
  }

  it('records a sign-in once in each tenant that it opens, also across an outage', async () => {
    const record = await auditWith(clientOf(api, { apiKey: appKey }));
    const transport = () => Promise.reject(new Error('connection refused'));
    const down = await auditWith(clientOf(api, { apiKey: appKey, transport, timeoutMs: 50 }));
    const request = requestFrom('203.0.113.81');
    await expect(signIn(down, 'acme', ALICE, request)).rejects.toMatchObject({ kind: 'unavailable' });
    const first = await signIn(record, 'acme', ALICE, request);
    expect(await signIn(record, 'acme', ALICE, request)).toEqual(first);
    expect(await textsOf('acme')).toEqual([expect.stringContaining(first.signInId)]);
    expect(await signIn(record, 'globex', ALICE, request)).not.toEqual(first);
    expect(await textsOf('globex')).toEqual([expect.stringContaining('203.0.113.81')]);
    expect(await signIn(record, 'acme', ALICE, requestFrom('203.0.113.81'))).not.toEqual(first);
  });

  it("erases a person's addresses, and none of the customer's changes", async () => {
    const record = await auditWith(clientOf(api, { apiKey: appKey }));
    const context = await signIn(record, 'acme', ALICE, requestFrom('203.0.113.81'));
    await signIn(record, 'acme', BOB, requestFrom('203.0.113.82'));
    const byKey = { actor: { id: 'key_5' }, context: { ip: '198.51.100.5' } };
    const failed = { actor: { id: 'anonymous' }, context: { ip: '203.0.113.81' } };
    for (const event of [
      { action: 'sso.changed', actor: ALICE, context, metadata: { note: '\0' } },
      { action: 'user.sign_in_failed', targets: [ALICE], ...failed },
      { action: 'user.removed', targets: [ALICE], ...byKey },
    ])
      await record(db, 'acme', event);

    const query = /--query '(.*)'/.exec(guide('names'))![1]!;
    const eraser = clientOf(api, { apiKey: await createKey(api, 'privacy', ['read', 'erase']) });
    const preview = await eraser.previewErasure(query, { tenant: 'acme' });
    expect(await preview.run({ reason: 'request 17' })).toMatchObject({ verified: true });
    const texts = await textsOf('acme');
    expect(texts).toEqual([
      'erased',
      expect.stringContaining('203.0.113.82'),
      expect.stringContaining('sso.changed'),
      'erased',
      expect.stringContaining('user.removed'),
    ]);
    expect(texts.join()).not.toMatch(/alice|203\.0\.113\.81/i);
  });
}
