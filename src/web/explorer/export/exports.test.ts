// An export is complete, or says that it is not, or yields no file.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { createClient } from '../../../client/client.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { decodeUtf8, encodeUtf8 } from '../../../crypto/encoding.ts';
import { proveEvent } from '../detail/event-proof.ts';
import { parseView } from '../query.ts';
import { exportCsv, exportVerifiable } from './exports.ts';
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
  api = await openTestApi({ storeEvents: true });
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

it("has the outcome in a viewer's CSV, and the event time in a search by log time", async () => {
  const [client, { query }] = jobOf('denied');
  const event = { action: 'role.changed', outcome: 'failure', occurredAt: '2020-03-01T10:00:00Z' };
  await client.add(event, { labels: ['denied'] });
  const { parts } = await exportCsv(client, {
    query: { ...query, viewerScope: 'this audit trail', time: 'log' },
    columns: ['action'],
  });
  expect(parts[2]).toMatch(/^\d+,"2020-03-01T10:00:00.000Z","[^"]+","role.changed","failure",/);
});
