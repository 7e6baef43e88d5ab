// An export is complete, or says that it is not, or yields no file.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { createClient } from '../../../client/client.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { decodeUtf8, encodeUtf8 } from '../../../crypto/encoding.ts';
import { proveEvent } from '../detail/event-proof.ts';
import { ALL_EVENTS } from '../query.ts';
import { exportCsv, exportVerifiable, loadReport, REPORT_EVENTS_MAX, type ExportJob } from './exports.ts';

let api: TestApi;

/** `edit` changes the events of each response. */
function jobOf(label: string, edit = (events: object[]) => events): ExportJob {
  const inject = injectTransport(api.app);
  const client = createClient({
    allowIncomplete: true,
    endpoints: ['http://localhost'],
    discover: false,
    trust: { log: api.node.identity.signer.verifier },
    async transport(method, url, ...rest) {
      const response = await inject(method, url, ...rest);
      if (!url.endsWith('/proofs/label')) return response;
      const json = JSON.parse(decodeUtf8(response.bytes)!) as { events: object[] };
      return { ...response, bytes: encodeUtf8(JSON.stringify({ ...json, events: edit(json.events) })) };
    },
  });
  const query = { ...ALL_EVENTS, clauses: [[label]] };
  return { client, query, columns: [], signal: new AbortController().signal, onProgress: () => undefined };
}

beforeAll(async () => {
  api = await openTestApi({ storeEvents: true });
  const { client } = jobOf('');
  await client.addBulk(['=1+1', 'second'], { labels: [['few', 'many'], ['few']] });
  const events = Array.from({ length: REPORT_EVENTS_MAX }, (_, i) => `event ${i}`);
  await client.addBulk(events, { labels: events.map(() => ['many']) });
});
afterAll(() => api.close());

it('exports all matches, and neutralizes formulas', async () => {
  const job = jobOf('few');
  const csv = await exportCsv(job);
  expect(csv).toMatchObject({ name: 'events-few.csv', events: 2 });
  expect(csv.parts.join('')).toMatch(/^\uFEFF"Version".*\r\n1,.*"second".*\r\n0,.*"'=1\+1".*\r\n$/);
  const { name, parts, events } = await exportVerifiable(job);
  expect([name, events]).toEqual(['events-few.qed.ndjson', 2]);
  expect((await verifyFile(parts, { label: 'few' }, job.client.trust!)).verified).toBe(true);
});

it('marks a result with a withheld payload as incomplete', async () => {
  const job = jobOf('few', (events) =>
    events.map((one) => ({ ...one, event: undefined, labels: undefined })),
  );
  const csv = await exportCsv(job);
  expect(csv.name).toBe('INCOMPLETE-events-few.csv');
  expect(csv.parts[2]).toMatch(/^"INCOMPLETE EXPORT.*2 withheld/);
  const { name, parts } = await exportVerifiable(job);
  expect(name).toBe('INCOMPLETE-events-few.qed.ndjson');
  expect((await verifyFile(parts, { allowIncomplete: true }, job.client.trust!)).verdict.status).toBe(
    'incomplete',
  );
  const { verdict, events } = await loadReport(job);
  expect(verdict.status).toBe('incomplete');
  expect((await proveEvent(job.client, job.query, events[0]!)).verdict.status).toBe('incomplete');
});

it('yields nothing if an event is dropped', async () => {
  for (const run of [exportCsv, exportVerifiable, loadReport])
    await expect(run(jobOf('few', (events) => events.slice(1)))).rejects.toMatchObject({
      kind: 'verification',
    });
});

it('says when a report omits matches', async () => {
  expect(await loadReport(jobOf('few'))).toMatchObject({ isTruncated: false });
  const { events, isTruncated } = await loadReport(jobOf('many'));
  expect([events.length, isTruncated]).toEqual([REPORT_EVENTS_MAX, true]);
});

it('states the checks of only the events that a truncated report lists', async () => {
  const { events, verdict } = await loadReport(jobOf('many'));
  expect(verdict.payloads).toMatchObject({ present: events.length });
  expect(JSON.stringify(verdict.checks)).toContain(`from version ${events.at(-1)!.version} `);
});
