// Erased events in the viewer's CSV file, and in the preview of their erasure.
import { setImmediate as settle } from 'node:timers/promises';
import { ASSISTANT, USERS } from '../../../../cmd/demo/directory.ts';
import { startTrail, TENANT, type Trail } from '../../../../testutils/fixtures/realistic-trail.ts';
import { runQed } from '../../../../testutils/fixtures/run-client.ts';
import { API_KEY } from '../../../../testutils/fixtures/test-server.ts';
import { parseBoundCredential } from '../../../core/verify/live/bound-credential.ts';
import { readTrailRows } from '../../explorer/export/trail-rows.ts';
import { parseView } from '../../explorer/query.ts';
import { Names } from '../names/names.ts';
import { trailCsv } from './trail-csv.ts';

let trail: Trail;
let preview: string;

beforeAll(async () => {
  trail = await startTrail({ length: 1 });
  await trail.client.record({
    action: 'buyer.deleted',
    actor: ASSISTANT,
    onBehalfOf: USERS.alice,
    targets: [{ id: 'buyer_1' }],
    outcome: 'denied',
  });
  const connection = `--endpoint ${trail.url} -k ${API_KEY} --trust ${trail.vkey} --tenant ${TENANT}`;
  const { out, err } = await runQed(`erase --query buyer_1 --reason r17 --yes ${connection}`.split(' '));
  preview = out + err;
});
afterAll(() => trail.stop());

async function exportWith(actors: readonly string[] | undefined) {
  const answers = {
    actors: actors?.map((id) => [id, '']),
    actions: [['buyer.deleted', 'deleted a buyer']],
    names: [[USERS.alice.id, 'Alice Ng']],
    people: [],
    labels: [],
    fields: [],
    actorTypes: [],
  };
  const names = new Names({
    ask: ({ about }) => Promise.resolve(answers[about]),
    tenant: parseBoundCredential((await trail.client.createViewerToken()).token).tenant,
    onChange: () => undefined,
    sleep: () => Promise.resolve(),
  });
  names.titles();
  await settle();
  const query = { ...parseView(new URLSearchParams()).query, tenant: TENANT, text: 'action=buyer.deleted' };
  const { parts, lacksNames } = await trailCsv(await readTrailRows(trail.client, query), {
    names,
    utc: true,
  });
  return { line: parts.at(-1), lacksNames };
}

it('names the listed actors and no target, and says that the outcome is unknown', async () => {
  const { id } = ASSISTANT;
  expect(await exportWith([id, USERS.alice.id, 'buyer_1'])).toEqual({
    line: expect.stringContaining(
      `"${id}","${id}","Alice Ng","${USERS.alice.id}","deleted a buyer","buyer.deleted","","","Unknown",`,
    ) as string,
    lacksNames: false,
  });
});

it('does not pass the time of recording off as the time of the event', async () => {
  const { line } = await exportWith([]);
  expect(line).toMatch(/^"[^"]+ \(recorded\)",/);
  expect(line).toMatch(/"Unknown","",,"\d{4}-/);
});

it('says that it lacks names if the host does not list its actors in time', async () => {
  const line = expect.stringContaining(',,,,,"deleted a buyer"') as string;
  expect(await exportWith([])).toEqual({ line, lacksNames: false });
  expect(await exportWith(undefined)).toEqual({ line, lacksNames: true });
});

it('is announced by the preview of the erasure', () => {
  expect(preview).toContain('The viewer still shows who acted, if your application lists them');
});
