// An export is complete, or says that it is not, or yields no file.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { createClient } from '../../../client/client.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { proveEvent, ProvenAbsence } from '../detail/event-proof.ts';
import { parseView } from '../query.ts';
import { exportCsv, exportVerifiable, widenedPeriod } from './exports.ts';
import { readTrailRows } from './trail-rows.ts';
import { trailCsv } from '../../viewer/trail/trail-csv.ts';
import { GAPS } from '../../viewer/names/name-search.ts';
import { Names } from '../../viewer/names/names.ts';
import { IDS_MAX, type Question } from '../../../client/viewer/messages.ts';
import { readable } from '../../../../testutils/reference/compact.ts';

const ALL_EVENTS = parseView(new URLSearchParams()).query;

let api: TestApi;

/** `edit` changes the events of each response. */
function jobOf(label: string, edit = (events: object[]) => events) {
  const inject = injectTransport(api.app);
  const client = createClient({
    allowIncomplete: true,
    endpoints: ['http://localhost'],
    discover: false,
    trust: { log: api.node.identity.signer.verifier },
    async transport(method, url, ...rest) {
      const response = await inject(method, url, ...rest);
      if (!/\/proofs\/label$|\/events\?/.test(url)) return response;
      const json = readable(JSON.parse(decodeUtf8(response.bytes)!)) as Record<string, object[]>;
      const name = 'entries' in json ? 'entries' : 'events';
      return { ...response, bytes: encodeUtf8(JSON.stringify({ ...json, [name]: edit(json[name]!) })) };
    },
  });
  const query = { ...ALL_EVENTS, text: `label:${label}` };
  return [client, { query, columns: [] }] as const;
}

beforeAll(async () => {
  api = await openTestApi();
  const [client] = jobOf('');
  await client.addBulk(['=1+1', 'second'], { labels: [['few'], ['few']] });
});
afterAll(() => api.close());

it('exports all matches, and neutralizes formulas', async () => {
  const job = jobOf('few');
  const csv = await exportCsv(...job);
  expect(csv).toMatchObject({ name: 'events-label-few.csv', status: { matches: 2 } });
  expect(csv.parts.join('')).toMatch(/^\uFEFF"Version".*\r\n1,.*"second".*\r\n0,.*"'=1\+1".*\r\n$/);
  const { name, parts, status } = await exportVerifiable(...job);
  expect([name, status.matches]).toEqual(['events-label-few.qed.ndjson', 2]);
  expect((await verifyFile(parts, { label: 'few' }, job[0].trust!)).verified).toBe(true);
});

it('marks a result with a withheld payload as incomplete', async () => {
  const job = jobOf('few', (events) =>
    events.map((one) => ({ ...one, event: undefined, labels: undefined })),
  );
  const csv = await exportCsv(...job);
  expect(csv.name).toBe('INCOMPLETE-events-label-few.csv');
  expect(csv.parts[2]).toMatch(/^"INCOMPLETE EXPORT.*2 withheld/);
  const { name, parts } = await exportVerifiable(...job);
  expect(name).toBe('INCOMPLETE-events-label-few.qed.ndjson');
  expect((await verifyFile(parts, { allowIncomplete: true }, job[0].trust!)).verdict.status).toBe(
    'incomplete',
  );
  const event = await job[0].event(1);
  expect((await proveEvent(job[0], job[1].query, event.version)).verdict.status).toBe('incomplete');
});

it('yields nothing if an event is dropped', async () => {
  for (const run of [exportCsv, exportVerifiable])
    await expect(run(...jobOf('few', (events) => events.slice(1)))).rejects.toMatchObject({
      kind: 'verification',
    });
});

const VIEWER = { ...ALL_EVENTS, tenant: null };

it("has the outcome in a viewer's CSV, and the event time in a search by log time", async () => {
  const [client] = jobOf('');
  const event = { action: 'role.changed', outcome: 'failure', occurredAt: '2020-03-01T10:00:00Z' };
  await client.add(event, { labels: ['denied'] });
  const rows = await readTrailRows(client, { ...VIEWER, text: 'label:denied', time: 'log' });
  const { parts } = await trailCsv(rows, { names: undefined, utc: true });
  expect(parts[2]).toContain(
    '"2020-03-01 10:00:00",,,,,"Role changed","role.changed","","","Failure","Occurred at: 2020-03-01T10:00:00Z","2020-03-01T10:00:00.000Z",',
  );
});

it("has the host's names for every row, never as formulas, or says that some are missing", async () => {
  const [client] = jobOf('');
  const events = Array.from({ length: IDS_MAX + 1 }, (_, i) => ({
    action: 'paid',
    actor: { id: `u${i}` },
    onBehalfOf: { id: 'c', name: 'Ben' },
    targets: [{ id: 'a', name: 'Rent' }, { id: 'b' }],
    metadata: { note: 'late' },
  }));
  await client.addBulk(events, { labels: events.map(() => ['paid']) });
  let isDown = false;
  const answer = (question: Question) =>
    'ids' in question ? question.ids.slice(0, IDS_MAX).map((id) => [id, `=${id}`]) : [['paid', '@paid']];
  const names = new Names({
    ask: (question) => Promise.resolve(isDown ? undefined : answer(question)),
    tenant: undefined,
    onChange: () => undefined,
    sleep: () => Promise.resolve(),
  });
  names.titles();
  const rows = await readTrailRows(client, { ...VIEWER, text: 'label:paid' });
  const named = await trailCsv(rows, { names, utc: true });
  expect(named.parts.at(-1)).toContain(
    `"'=u0","u0","'=c","c","'@paid","paid","'=a, =b","a, b",,"Note: late",`,
  );
  isDown = true;
  const unnamed = await trailCsv(rows, { names, utc: true });
  expect(unnamed.parts.at(-1)).toContain(`"u0","u0","Ben","c","'@paid","paid","Rent, b","a, b",`);
  expect([named.lacksNames, unnamed.lacksNames]).toEqual([false, true]);
});

it.each([
  ['Jürgen', 'events-Jürgen.csv'],
  ['田'.repeat(80), `events-${'田'.repeat(24)}.csv`],
])('keeps the letters of %j in the name of a file, within its limit', async (text, name) => {
  const [client] = jobOf('');
  expect((await exportCsv(client, { query: { ...VIEWER, text }, columns: [] })).name).toBe(name);
});

it('names a file after the typed words, and marks it if not all names were searched', async () => {
  const [client] = jobOf('');
  const query = { ...VIEWER, text: 'Ann OR actor.id=u1', typedText: 'Ann', nameGap: GAPS.ambiguous };
  const csv = await trailCsv(await readTrailRows(client, query), { names: undefined, utc: true });
  const { name } = await exportVerifiable(client, { query, columns: [] });
  expect([csv.name, name]).toEqual(['INCOMPLETE-events-Ann.csv', 'INCOMPLETE-events-Ann.qed.ndjson']);
  expect(csv.parts[2]).toContain(`INCOMPLETE EXPORT. ${GAPS.ambiguous}`);
});

const dayAt = (offset: string) => ({
  since: Date.parse(`2019-05-10T00:00${offset}`),
  until: Date.parse(`2019-05-10T23:59:59.999${offset}`),
});

it.each([
  ['-12:00', '10', '11'],
  ['+05:45', '09', '10'],
  ['+14:00', '09', '10'],
])("widens a viewer's day at %s to the UTC days that it touches", (offset, first, last) => {
  expect(widenedPeriod({ ...VIEWER, ...dayAt(offset) })).toEqual({
    since: Date.parse(`2019-05-${first}`),
    until: Date.parse(`2019-05-${last}T23:59:59.999Z`),
  });
});

it('exports no further events unless that proves completeness', async () => {
  const query = { ...VIEWER, ...dayAt('+09:00') };
  for (const change of [dayAt('Z'), { text: 'word' }, { until: undefined }])
    expect(widenedPeriod({ ...query, ...change })).toBeUndefined();
  // This log has no rule that indexes dates.
  const [client] = jobOf('');
  await client.addBulk([query.since - 1, query.since].map((time) => ({ occurredAt: new Date(time) })));
  const { status } = await exportVerifiable(client, { query, columns: [], mayWiden: true });
  expect(status).toMatchObject({ saved: 'inclusion', matches: 1 });
});

it('calls an event absent only if the checkpoint covers its version', async () => {
  const [client] = jobOf('');
  const { version } = await client.add('not a system event');
  const query = { ...ALL_EVENTS, text: 'label:qed:retention' };
  await expect(proveEvent(client, query, version)).rejects.toBeInstanceOf(ProvenAbsence);
  // A node that lags, or hides the newest events, sends such a checkpoint.
  const beyond = proveEvent(client, query, version + 1);
  await expect(beyond).rejects.toMatchObject({ code: 'version-unknown' });
  await expect(beyond).rejects.not.toBeInstanceOf(ProvenAbsence);
});
