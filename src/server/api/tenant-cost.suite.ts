// Work for one tenant costs what that tenant has. The same small tenant is measured beside few and
// many other tenants and segments, in logs whose older half has expired.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { replaceMethod } from '../../../testutils/fakes/replace-method.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { buildColumns, nodeSearch } from '../../../testutils/fixtures/node-search.ts';
import { openTestApi } from '../../../testutils/fixtures/test-node.ts';
import { SHORTCUT } from '../../core/search/verify/chain-source.ts';
import { ColumnFiles } from '../storage/column-cache/column-files.ts';
import { PayloadLoader } from '../storage/cold/payload-loader.ts';
import { Entries } from '../storage/segments/entries.ts';

const SEGMENT = 256;
const HOUR = 3_600_000;
const OWN_EVENTS = 20;
/** The fewest segments in which each of the tenant's events has a segment of its own. */
const FEW_SEGMENTS = OWN_EVENTS;
const TENANTS_PER_SEGMENT = 8;
const tenant = 'small';

async function openLog(segments: number) {
  let now = Date.now() - 3 * HOUR;
  const api = await openTestApi({
    segmentLength: SEGMENT,
    withoutLoops: true,
    now: () => now,
    api: { access: administrators('k') },
  });
  const { state } = api;
  const post = async (path: string, body: object) =>
    expect((await postAs(api, 'k', path, body)).statusCode).toBe(201);
  await post('/rules', { rules: [{ name: 'object', pointer: '/object', type: 'value' }] });
  await post('/retention', { lifetimeMs: HOUR });

  const segmentsEach = segments / OWN_EVENTS;
  let others = 0;
  for (let own = 0; own < OWN_EVENTS; own++) {
    if (own === OWN_EVENTS / 2) now += 3 * HOUR;
    await post('/events/bulk', { events: [{ tenant, json: { object: `doc_${own % 5}`, text: 'shared' } }] });
    const end = (own + 1) * segmentsEach * SEGMENT;
    while (state.balloon.size < end) {
      const events = Array.from({ length: Math.min(4_096, end - state.balloon.size) }, () => ({
        tenant: `t_${others % (TENANTS_PER_SEGMENT * segments)}`,
        event: `${others++}`,
      }));
      await post('/events/bulk', { events });
    }
  }
  await buildColumns(api);
  await state.maintenance.expire(now - HOUR);

  let sent = 0;
  const inject = injectTransport(api.app);
  const client = clientOf(api, {
    apiKey: 'k',
    async transport(...request) {
      const response = await inject(...request);
      sent += response.bytes.length;
      return response;
    },
  });

  /** Counts the rows and files that a job touches, and the bytes that its client receives. */
  async function workOf(job: () => Promise<unknown>) {
    const work = { headers: 0, payloads: 0, columnFiles: 0, rowTables: 0 };
    const restores = [
      replaceMethod(Entries.prototype, 'header', (header, version) => {
        work.headers += 1;
        return header(version);
      }),
      replaceMethod(PayloadLoader.prototype, 'read', (read, versions, ...rest) => {
        work.payloads += versions.length;
        return read(versions, ...rest);
      }),
      replaceMethod(ColumnFiles.prototype, 'within', (within, range) => {
        work.columnFiles += 1;
        return within(range);
      }),
      replaceMethod(ColumnFiles.prototype, 'tableOf', (tableOf, file) => {
        work.rowTables += 1;
        return tableOf(file);
      }),
    ];
    sent = 0;
    await job().finally(() => restores.forEach((restore) => restore()));
    return { ...work, sent };
  }

  /** The name of each segment's column file. */
  const columnFiles = () =>
    state.sealed.all().map((segment) => (state.columns.files as ColumnFiles).within(segment)[0]!.name);
  return { api, client, search: nodeSearch(api, 'k'), workOf, columnFiles };
}

type Log = Awaited<ReturnType<typeof openLog>>;

const JOBS: Record<string, (log: Log) => Promise<void>> = {
  async 'the first page'({ search }) {
    expect((await search.page({ tenant, proofs: true })).events).toHaveLength(OWN_EVENTS / 2);
  },
  async "one object's history"({ search }) {
    expect(await search.page({ tenant, q: 'object=doc_3' })).toMatchObject({
      events: { length: 2 },
      unsearched: { expired: 2 },
    });
  },
  async 'a word search'({ search }) {
    expect(await search.page({ tenant, q: 'absent' })).toMatchObject({ unsearched: { expired: 10 } });
  },
  async 'a count by a field'({ search }) {
    expect(await search.stats({ tenant, by: ['object'], fields: true })).toMatchObject({ count: 10 });
  },
  async 'the preview of a departure'({ client }) {
    expect(await client.previewErasure('*', { tenant })).toMatchObject({ erasable: OWN_EVENTS });
  },
  async 'the preview of an erasure by an indexed field'({ client }) {
    expect(await client.previewErasure('object=doc_3', { tenant })).toMatchObject({ erasable: 4 });
  },
};

/** `manySegments` must be a multiple of 20. */
export function describeTenantCost(manySegments: number, setUpMs: number): void {
  let few: Log;
  let many: Log;

  beforeAll(async () => {
    jest.replaceProperty(SHORTCUT, 'versionsMin', 0);
    few = await openLog(FEW_SEGMENTS);
    many = await openLog(manySegments);
  }, setUpMs);
  afterAll(() => Promise.all([few.api.close(), many.api.close()]));

  it.each(Object.entries(JOBS))(`%s costs the same in ${manySegments} segments`, async (_, job) => {
    const { sent: sentOfFew, ...ofFew } = await few.workOf(() => job(few));
    const { sent, ...ofMany } = await many.workOf(() => job(many));
    for (const [name, count] of Object.entries(ofFew))
      expect([name, Math.max(count, ofMany[name as keyof typeof ofFew])]).toEqual([name, count]);
    expect(ofMany.rowTables).toBe(0);
    // Proofs grow with the logarithm of the log's size.
    expect(sent).toBeLessThanOrEqual(1.5 * sentOfFew);
  });

  it('reports the size of the segments without asking for their files', async () => {
    const { metrics, state } = many.api;
    const [, bytes] = /^qed_storage_bytes\{part="segments"\} (\d+)$/m.exec(await metrics.registry.metrics())!;
    expect(Number(bytes)).toBe(state.sealed.localBytes + state.columns.files.bytes);
  });

  it('purges only the column files that have content of the erased events', async () => {
    const { api, client, search, columnFiles } = many;
    const before = columnFiles();
    const { run } = await client.previewErasure('*', { tenant });
    expect(await run({ reason: 'case 41' })).toMatchObject({ erased: OWN_EVENTS, verified: true });
    await api.state.maintenance.removeErased();
    expect(columnFiles().filter((name) => !before.includes(name))).toHaveLength(OWN_EVENTS / 2);
    expect(await search.stats({ to: SEGMENT - 1 })).toMatchObject({ unsearched: { erased: 1 } });
  });
}
