// An export of one action, one tenant and whole days is a label proof. Whoever prepares it can
// hand over a valid proof of a narrower question, which must not pass for the requested one.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { text as readText } from 'node:stream/consumers';
import { verifyFile, type Client, type FileRequest, type SearchOptions } from '../../src/client/index.ts';
import { type FindOptions } from '../../src/client/find.ts';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { exportVerifiable } from '../../src/web/explorer/export/exports.ts';
import { describeFile } from '../../src/web/verifier/verify-file.ts';
import { eventTable } from '../../src/web/verifier/event-table.ts';
import { administrators, clientOf, postAs } from '../fixtures/api-client.ts';
import { runQed } from '../fixtures/run-client.ts';
import { NATIVE } from '../fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../fixtures/test-node.ts';
import { readableText } from '../reference/compact.ts';

const PERIOD = { since: '2020-02-29', until: '2020-04-01' };
const DATES = ['date:2020-02-29', 'date:2020-03', 'date:2020-04-01'];
const QUERY = 'action=role.granted';
const ACTION = 'action:role.granted';
const REQUEST = { tenant: 'acme', query: QUERY, ...PERIOD };

let api: TestApi;
let client: Client;
let unlabelled: { tenant: string; version: number };

const event = (day: string, action = 'role.granted', id = 'u1') => ({
  action,
  actor: { id, name: `User ${id}` },
  occurredAt: `${day}T12:00:00Z`,
});

beforeAll(async () => {
  api = await openTestApi({ now: Date.now, api: { access: administrators('k') } });
  client = clientOf(api, { apiKey: 'k', allowIncomplete: false });
  await client.add(event('2020-03-05'), { tenant: 'before the rules' });
  const { versions } = await client.addBulk([event('2020-03-05')], { tenant: 'unlabelled' });
  unlabelled = { tenant: 'unlabelled', version: versions[0]! };
  await postAs(api, 'k', '/rules', { rules: PRESETS.audit });
  const days = ['2020-02-28', '2020-02-29', '2020-03-15', '2020-04-01', '2020-04-02'];
  const others = [event('2020-03-15', 'user.login', 'bystander')];
  await client.addBulk([...days.map((day) => event(day)), ...others], { tenant: 'acme' });
  await client.add(event('2020-03-15'), { tenant: 'globex' });
});
afterAll(() => api.close());

const verify = (file: string, request: FileRequest) =>
  verifyFile(file, { ...request, allowIncomplete: true }, client.trust!, NATIVE);

async function save(query: string, options: SearchOptions) {
  const search = client.search(query, { order: 'asc', ...options });
  const file = await readText(search.save());
  return { file, status: search.status, checked: await verify(file, {}) };
}

async function labelProof(labels: (string | string[])[], options: FindOptions = {}): Promise<string> {
  const found = client.findByLabel(labels, { tenant: 'acme', keepProof: true, ...options });
  for await (const one of found) expect(one.verified).toBe(true);
  return found.save();
}

it.each([QUERY, ACTION, `label:${ACTION}`])('proves that the export of %s is complete', async (query) => {
  const { file, status, checked } = await save(query, { tenant: 'acme', ...PERIOD });
  expect(status).toMatchObject({ verified: true, matches: 3, saved: 'completeness' });
  expect(checked.content).toMatchObject({
    kind: 'label',
    query: [[ACTION], DATES],
    period: PERIOD,
    eventCount: 3,
  });
  expect(checked.verdict.notCheckedDetails).toContainEqual({
    code: 'unlabelled-events',
    rules: ['action', 'date'],
  });
  expect((await verify(file, { ...REQUEST, query })).verified).toBe(true);
  expect(readableText(file)).not.toContain('bystander');
});

it('shows its events as the viewer does', async () => {
  const { checked } = await save(QUERY, { tenant: 'acme', ...PERIOD });
  const { tone, title, events, scope } = describeFile(checked, client.trust!, {});
  expect(title).toMatch(/^3 events of one tenant, with the action "role.granted", dated on the UTC days /);
  const { titles, rows } = eventTable(events!);
  expect([tone, ...titles.slice(0, 3)]).toEqual(['good', 'Time', 'Actor', 'Action']);
  expect(rows[0]!.cells.slice(0, 3)).toEqual(['2020-02-29 12:00:00 UTC', 'User u1', 'role.granted']);
  expect(Object.fromEntries(scope)['Tenant']).toMatch(/^"acme"/);
});

it('stays complete after an erasure', async () => {
  const tenant = 'erased';
  const { versions } = await client.addBulk([event('2020-03-01'), event('2020-03-02')], { tenant });
  await postAs(api, 'k', '/erasures', { ranges: [[versions[0], versions[0]]], reason: 'r', tenant });
  const { status, checked } = await save(QUERY, { tenant, ...PERIOD });
  expect(status).toMatchObject({ matches: 1, unknown: 1, saved: 'completeness' });
  expect(checked.verdict.payloads).toMatchObject({ present: 1, erased: 1 });

  const [since, until] = [Date.parse(PERIOD.since), Date.parse(PERIOD.until) + 86_399_999];
  const query = { text: QUERY, tenant, since, until, time: 'event' } as const;
  const { count } = await exportVerifiable(client, { query, columns: [] });
  const { title, scope } = describeFile(checked, client.trust!, {});
  expect([count, title]).toEqual([2, expect.stringMatching(/^2 events/)]);
  expect(Object.fromEntries(scope)['Counted']).toMatch(/whole UTC days.*erased and expired/);
});

describe('with a match from before the rules', () => {
  const tenant = 'before the rules';
  beforeAll(() => client.add(event('2020-03-06'), { tenant }));

  it('the verifier says that a proof of the labels does not cover it', async () => {
    const checked = await verify(await labelProof([ACTION, DATES], { tenant }), { ...REQUEST, tenant });
    const { detail, scope, events } = describeFile(checked, client.trust!, {});
    expect(events).toHaveLength(1);
    expect(detail).toContain('logged before the rules, are not covered');
    expect(Object.fromEntries(scope)['Not covered']).toMatch(
      /"action" and "date" were not in force.*qed rules show/,
    );
  });

  it('qed verify says what is complete, and what is not covered', async () => {
    const directory = mkdtempSync(`${tmpdir()}/qed-export-`);
    try {
      writeFileSync(`${directory}/proof`, await labelProof([ACTION, DATES], { tenant }));
      const flags = Object.entries({ ...REQUEST, tenant, trust: formatVkey(client.trust!.log) });
      const { out } = await runQed([
        'verify',
        `${directory}/proof`,
        ...flags.map(([name, value]) => `--${name}=${value}`),
      ]);
      expect(out).toContain('Events: 1\nComplete for: events that carry these labels, in ');
      expect(out).toContain('Counted: The file covers whole UTC days');
      expect(out).toMatch(/Not covered: .* were not in force.*qed rules show/);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it.each<SearchOptions>([PERIOD, {}, { order: 'desc' }, { time: 'log', since: '1h' }, { limit: 5 }])(
    'the search does not claim completeness with %j',
    async (options) => {
      const { status } = await save(QUERY, { tenant, ...options });
      expect(status).toMatchObject({ matches: 2, saved: 'inclusion' });
      if (!options.limit)
        expect(status.hints.at(-1)).toMatch(
          /^Version \d+ matches, but was logged before the rule.*an empty query/,
        );
    },
  );

  it('the hinted export is complete', async () => {
    expect((await save('', { tenant })).status).toMatchObject({ matches: 2, saved: 'completeness' });
  });
});

describe('a search that labels do not answer proves only inclusion', () => {
  async function expectInclusion(query: string, options: SearchOptions, matches: number) {
    const { status, checked } = await save(query, options);
    expect(status).toMatchObject({ verdict: { status: 'partial' }, matches, saved: 'inclusion' });
    expect(status.hints.at(-1)).toContain('For a complete export');
    expect(checked.content).toMatchObject({ kind: 'matches', eventCount: matches });
    expect(describeFile(checked, client.trust!, {}).tone).toBe('partial');
    return status.hints.at(-1);
  }

  it.each<[string, string, SearchOptions, number]>([
    ['part of a day', QUERY, { since: '2020-02-29T06:00:00Z' }, 3],
    ['a field without a rule', 'errorCode=AccessDenied', {}, 0],
  ])('%s', (_, query, options, matches) =>
    expectInclusion(query, { tenant: 'acme', ...PERIOD, ...options }, matches),
  );

  it('an erased event from before the rules', async () => {
    const { tenant, version } = unlabelled;
    await postAs(api, 'k', '/erasures', { ranges: [[version, version]], reason: 'r', tenant });
    expect(await expectInclusion(QUERY, { tenant, ...PERIOD }, 0)).toContain(
      `Version ${version} may match, but could not be searched`,
    );
    expect((await save('', { tenant })).status.saved).toBe('completeness');
  });

  it.each<[string, object, string[], number, string]>([
    [
      'a date that only a search reads',
      { ...event(''), occurredAt: '2020-03-15 12:00:00' },
      [],
      2,
      'matches, but has a time that the rules could not index',
    ],
    [
      'a date label from the writer',
      event('2020-06-01'),
      ['date:2020-03'],
      1,
      'has the labels of this search, but is not among its matches',
    ],
  ])('%s', async (tenant, odd, labels, matches, cause) => {
    await client.add(event('2020-03-01'), { tenant });
    const { versions } = await client.addBulk([odd], { tenant, labels: [labels] });
    await client.add(event('2020-03-02'), { tenant });
    for (const order of ['asc', 'desc'] as const)
      expect(await expectInclusion(QUERY, { tenant, order, ...PERIOD }, matches + 1)).toBe(
        `Version ${versions[0]} ${cause}. For a complete export, save the same query without a time range.`,
      );
    expect((await save(QUERY, { tenant })).status).toMatchObject({ matches: 3, saved: 'completeness' });
  });
});

describe('a forged export', () => {
  const statusOf = (file: string, request: FileRequest) =>
    verify(file, request).then(
      ({ verdict }) => verdict.status,
      () => 'rejected',
    );
  const relabel = (file: string) =>
    file.replace(/"labels":\[\[.*?\]\]/, `"labels":${JSON.stringify([[ACTION], DATES])}`);

  it.each<[string, (string | string[])[], FindOptions, string]>([
    ['nothing', [ACTION, DATES], {}, 'verified'],
    ['a shorter period', [ACTION, DATES.slice(1)], {}, 'incomplete'],
    ['a gap in its days', [ACTION, [DATES[0]!, DATES[2]!]], {}, 'rejected'],
    ['one more clause', [ACTION, 'date:2020-03', DATES], {}, 'rejected'],
    ['another label among its days', [ACTION, [...DATES, 'actor.id:u1']], {}, 'rejected'],
    ['another action', ['action:user.login', DATES], {}, 'rejected'],
    ['another tenant', [ACTION, DATES], { tenant: 'globex' }, 'rejected'],
    ['a limit', [ACTION, DATES], { limit: 2 }, 'incomplete'],
    ['fewer versions', [ACTION, DATES], { to: 7 }, 'incomplete'],
    [
      'the days as log time',
      [ACTION],
      { loggedSince: PERIOD.since, loggedUntil: PERIOD.until },
      'incomplete',
    ],
  ])('with %s', async (_, labels, options, status) => {
    const file = await labelProof(labels, options);
    expect(await statusOf(file, REQUEST)).toBe(status);
    if (status !== 'verified') expect(await statusOf(relabel(file), REQUEST)).not.toBe('verified');
  });

  it('cannot choose the period', async () => {
    const { verdict } = await verify(await labelProof([ACTION, DATES]), { tenant: 'acme', query: QUERY });
    expect(verdict.status).toBe('incomplete');
    expect(JSON.stringify(verdict.checks)).toContain('--since 2020-02-29 --until 2020-04-01');
  });

  it('cannot pass the empty result of a label for a field without a rule', async () => {
    const tenant = await client.tenantKey('acme');
    const file = await labelProof(['actor.name:User u1']);
    expect(await statusOf(file, { tenant, query: 'label:"actor.name:User u1"' })).toBe('verified');
    expect(await statusOf(file, { tenant, query: 'actor.name="User u1"' })).toBe('incomplete');
  });
});
