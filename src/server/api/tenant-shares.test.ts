// One tenant tries to use up a resource of the node, and another tenant is still served.
import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { pino } from 'pino';
import { administrators, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../testutils/fixtures/logged-keys.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { nodeClock } from '../../core/base/clock.ts';
import { QedError } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { sleep } from '../../core/base/sleep.ts';
import { BOUND_RANGE_MIN } from '../administration/gateway-ranges/claim-quota.ts';
import { FAILED_REQUESTS_MAX } from '../ingest/http/shipper-requests.ts';
import { OWNER_RUNNING_MAX } from '../runtime/read/read-scheduler.ts';
import { type ApiOptions } from './api.ts';
import { OWNER_LOOKUPS_MAX } from '../administration/erasure/archive-waits.ts';

interface Keys {
  readonly acme: string;
  readonly globex: string;
}

function withTenants(options: Partial<ApiOptions>, work: (api: TestApi, keys: Keys) => Promise<void>) {
  return withApi({ api: { access: administrators('root'), ...options } }, async (api) => {
    async function keyFor(tenant: string): Promise<string> {
      const body = { name: tenant, tenant, scopes: ['append', 'read', 'erase'] };
      return (await postAs(api, 'root', '/keys', body)).json<{ key: string }>().key;
    }
    await work(api, { acme: await keyFor('acme'), globex: await keyFor('globex') });
  });
}

const eventsOf = (length: number) => Array.from({ length }, (_, i) => `event ${i}`);

it('queues concurrent bulk appends of a tenant while another sends more than the queue holds', () =>
  withTenants({}, async ({ node }) => {
    const add = (writer: string, request: ReturnType<typeof payloadRequest>) =>
      node.writer.add({ ...request, writer }).then(
        ({ kind }) => kind,
        (error: unknown) => fieldOf(error, 'code'),
      );
    const large = payloadRequest(eventsOf(10_000));
    const short = payloadRequest(eventsOf(1_001));
    // On a slow machine, so many events would outlast the timeout of the queue.
    const stoppedClock = jest.spyOn(nodeClock, 'now').mockReturnValue(nodeClock.now());
    const flood = Promise.all(Array.from({ length: 12 }, () => add('acme', large)));
    const others = await Promise.all([add('globex', short), add('globex', short)]);
    const logged = (await flood).filter((outcome) => outcome === 'logged');
    stoppedClock.mockRestore();
    expect([others, logged.length]).toEqual([['logged', 'logged'], 3]);
  }));

it("recognizes a shipper's retry after many failed requests of another tenant", () =>
  withTenants({}, async (api, { acme, globex }) => {
    const add = jest.spyOn(api.node.writer, 'add').mockRejectedValue(new QedError('busy', 'overloaded'));
    const ship = (key: string, id: number) => postAs(api, key, '/ingest', [{ id }]);
    await ship(globex, 0);
    for (let id = 0; id <= FAILED_REQUESTS_MAX; id++) await ship(acme, id);
    await ship(globex, 0);
    await ship(acme, 0);
    const keys = add.mock.calls.map(([{ key }]) => key);
    expect(keys.at(-2)).toEqual(keys[0]);
    expect(keys.at(-1)).not.toEqual(keys[1]);
  }));

it("lets a tenant's claim of a gateway range pass the waiting claims of another", () =>
  withTenants({}, async (api, { acme, globex }) => {
    const claim = (key: string, range: number) =>
      Promise.resolve(postAs(api, key, `/gateways/${range}/claim`, { secret: '1'.repeat(32), offset: 0 }));
    // Each claim reads the earlier ones in its turn.
    const { reader } = api.node;
    const { chain } = reader;
    const turns = jest
      .spyOn(reader, 'chain')
      .mockImplementation((query) => nextTurn().then(() => chain(query)));
    const flood = Array.from({ length: 200 }, () => claim(acme, 1));
    expect((await claim(globex, BOUND_RANGE_MIN)).statusCode).toBe(200);
    expect(turns.mock.calls.length).toBeLessThan(100);
    await Promise.all(flood);
  }));

it("runs a tenant's label suggestions in its share of the reads", () =>
  withTenants({}, async (api, { acme, globex }) => {
    await postAs(api, globex, '/events', { event: 'a', labels: ['actor:bob'] });
    const { reader } = api.node;
    const { chain } = reader;
    const stalled: (() => void)[] = [];
    const spy = jest.spyOn(reader, 'chain').mockImplementation(async (query) => {
      if (query.tenant === 'acme') await new Promise<void>((resume) => stalled.push(resume));
      return chain(query);
    });
    const suggest = (key: string) => Promise.resolve(postAs(api, key, '/suggestions/labels', {}));
    const flood = Array.from({ length: 20 }, () => suggest(acme));
    await until('the reads run', () => stalled.length >= OWNER_RUNNING_MAX);
    expect((await suggest(globex)).json()).toEqual({ names: ['actor:bob'] });
    const running = stalled.length;
    spy.mockRestore();
    for (const resume of stalled) resume();
    await Promise.all(flood);
    expect(running).toBe(OWNER_RUNNING_MAX);
  }));

it.each(['/proofs/label', '/suggestions/labels', '/search'])(
  "runs an application's %s in the share of the tenant that it names",
  (path) =>
    withTenants({}, async (api, { acme }) => {
      const key = await createKey(api, 'shop', ['application']);
      await postAs(api, key, '/events', { event: 'a', tenant: 'globex' });
      const { reader } = api.node;
      const { chain } = reader;
      const stalled: (() => void)[] = [];
      const spy = jest.spyOn(reader, 'chain').mockImplementation(async (query) => {
        if (query.label === 'slow') await new Promise<void>((resume) => stalled.push(resume));
        return chain(query);
      });
      const slow = (sender: string) =>
        Promise.resolve(postAs(api, sender, '/proofs/label', { tenant: 'acme', label: 'slow' }));
      const flood = Array.from({ length: OWNER_RUNNING_MAX }, (_, at) => slow(at === 0 ? acme : key));
      await until('the reads run', () => stalled.length === OWNER_RUNNING_MAX);
      const answered: string[] = [];
      const read = async (tenant: string) => {
        expect((await postAs(api, key, path, { tenant })).statusCode).toBe(200);
        answered.push(tenant);
      };
      const waiting = read('acme');
      for (let round = 0; round < 3; round++) await read('globex');
      spy.mockRestore();
      for (const resume of stalled) resume();
      await Promise.all([...flood, waiting]);
      expect(answered).toEqual(['globex', 'globex', 'globex', 'acme']);
    }),
);

it("lets an application's key use a gateway, but only in the next range for bound keys", () =>
  withTenants({}, async (api) => {
    const key = await createKey(api, 'shop', ['application']);
    const claim = async (range: number) =>
      (await postAs(api, key, `/gateways/${range}/claim`, { secret: '1'.repeat(32), offset: 0 })).statusCode;
    const listed = await api.app.inject({ url: '/gateways', headers: { 'api-key': key } });
    expect(listed.json()).toMatchObject({ free: BOUND_RANGE_MIN });
    expect([await claim(1), await claim(BOUND_RANGE_MIN)]).toEqual([409, 200]);
    const secret = '1'.repeat(32);
    const gateway = {
      'qed-gateway': String(BOUND_RANGE_MIN),
      'qed-gateway-secret': secret,
      'qed-gateway-offset': '0',
    };
    await postAs(api, key, '/events/bulk', { events: ['a'] }, gateway);
    const receipt = await postAs(api, key, `/gateways/${BOUND_RANGE_MIN}/receipt`, {
      secret,
      offset: 0,
      limit: 1,
    });
    expect(receipt.json()).toMatchObject({ receipt: { writer: `shop@gateway:${BOUND_RANGE_MIN}` } });
  }));

it('stops polling the archive for an erasure when the client disconnects', async () => {
  let polls = 0;
  await withTenants({ archivePurged: () => ((polls += 1), 0) }, async (api, { acme }) => {
    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    const options = { headers: { 'api-key': acme }, agent: false };
    const request = httpRequest(`${url}/erasures/archive?version=99&wait=600`, options).end();
    await until('the request waits', () => polls > 3);
    await once(request.destroy(), 'error');
    await until('the polling ends', async () => {
      const before = polls;
      await sleep(200);
      return polls === before;
    });
  });
});

it("limits a tenant's lookups in the archive, and runs the rest later", async () => {
  const stalled: (() => void)[] = [];
  let isSlow = true;
  async function archiveLocks({ first }: { first: number }): Promise<undefined> {
    if (isSlow && first > 0) await new Promise<void>((resume) => stalled.push(resume));
  }
  await withTenants({ archivePurged: () => 100, archiveLocks }, async ({ app }, { acme, globex }) => {
    async function isArchived(key: string, since: number): Promise<unknown> {
      const url = `/erasures/archive?version=99&wait=60&since=${since}`;
      return fieldOf((await app.inject({ url, headers: { 'api-key': key } })).json(), 'archived');
    }
    const flood = Array.from({ length: 12 }, (_, at) => isArchived(acme, at + 1));
    await until('the lookups run', () => stalled.length >= OWNER_LOOKUPS_MAX);
    expect(await isArchived(globex, 0)).toBe(true);
    isSlow = false;
    for (const resume of stalled) resume();
    expect(new Set(await Promise.all(flood))).toEqual(new Set([true]));
    expect(stalled).toHaveLength(OWNER_LOOKUPS_MAX);
  });
});

it('gives each tenant behind one address its own --rate-limit', () =>
  withTenants({ limits: { rateMax: 5 } }, async (api, { acme, globex }) => {
    const status = async (key: string) => (await postAs(api, key, '/proofs/label', {})).statusCode;
    await until('the limit is reached', async () =>
      (await Promise.all(Array.from({ length: 20 }, () => status(acme)))).includes(429),
    );
    expect(await status(globex)).toBe(200);
  }));

it("gives a tenant's viewer tokens their own --rate-limit", () =>
  withTenants({ limits: { rateMax: 5 } }, async (api, { acme }) => {
    const { token } = (await postAs(api, acme, '/tokens', {})).json<{ token: string }>();
    const status = async (key: string) => (await postAs(api, key, '/proofs/label', {})).statusCode;
    await until('the limit is reached', async () =>
      (await Promise.all(Array.from({ length: 20 }, () => status(token)))).includes(429),
    );
    expect(await status(acme)).toBe(200);
  }));

it('logs a repeated failure once, and takes no metric label from a request', async () => {
  const lines: string[] = [];
  const logger = pino({ level: 'info' }, { write: (line) => void lines.push(line) });
  await withTenants({ logger }, async (api, { acme }) => {
    jest.spyOn(api.node.reader, 'chain').mockRejectedValue(new QedError('result-incomplete', 'timed out'));
    const seriesAfter = async (name: string) => {
      await postAs(api, acme, '/proofs/label', {});
      for (const path of ['/', '/gateways/', '/search?q='])
        await api.app.inject({ url: path + name, headers: { 'api-key': acme } });
      return (await api.metrics.requestSeconds.get()).values.length;
    };
    const series = await seriesAfter('a');
    expect([series > 0, await seriesAfter('b'), await seriesAfter('c')]).toEqual([true, series, series]);
    expect(lines.filter((line) => line.includes('request failed'))).toHaveLength(1);
  });
});
