// Every route works in its owner's turn, unless it is listed here.
import { Readable } from 'node:stream';
import { administrators, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../core/base/errors.ts';
import { BOUND_RANGE_MIN } from '../administration/gateway-ranges/claim-quota.ts';
import { erasedSegments } from '../runtime/maintenance/unreferenced-objects.ts';
import { REAUTHORIZE_AFTER_MS } from '../http-toolkit/create-server.ts';
import { erasureEvent, type InclusiveRange } from '../../core/protocol/system-events/erasure.ts';
import { randomSeed } from '../state/request.ts';

const PROBES = ['/health', '/healthcheck', '/livez', '/readyz'].flatMap((path) => [
  `GET ${path}`,
  `HEAD ${path}`,
]);
const APPENDS = [
  'POST /add',
  'POST /audit-events',
  'POST /events',
  'POST /events/bulk',
  'POST /events/bulk/digests',
  'POST /events/multi',
  'POST /ingest',
  'POST /v1/logs',
];

const options = { api: { access: administrators('root') } };

async function createKey(api: TestApi, scope: string, tenant?: string): Promise<string> {
  return (await postAs(api, 'root', '/keys', { name: 'k', scopes: [scope], tenant })).json<{ key: string }>()
    .key;
}

function countPauses({ app }: TestApi) {
  const pause = jest.fn(() => Promise.resolve());
  jest.spyOn(app.turns, 'pauseFor').mockReturnValue(pause);
  return pause;
}

it.each([
  ['short', 2, [...PROBES, ...APPENDS]],
  ['long', 3_000, PROBES],
])('starts only the declared routes without a turn, for %s bodies', (_, bytes, exceptions) =>
  withApi(options, async ({ app }) => {
    jest.spyOn(app.turns, 'start').mockRejectedValue(new QedError('rate-limited', 'no turn'));
    const answered: string[] = [];
    for (const route of app.policies.keys()) {
      const [method, path] = route.split(' ') as ['GET' | 'HEAD' | 'POST', string];
      const { statusCode } = await app.inject({
        method,
        url: path.replace(/:\w+|\*/, '0'),
        headers: { 'api-key': 'root', 'content-type': 'application/json' },
        ...(method === 'POST' && { payload: '{}'.padEnd(bytes) }),
      });
      if (statusCode !== 429) answered.push(route);
    }
    expect(answered.toSorted()).toEqual(exceptions.toSorted());
  }),
);

it('refuses a write whose key is revoked while it waits for its turn', () =>
  withApi(options, async (api) => {
    const key = await createKey(api, 'admin');
    jest.spyOn(api.app.turns, 'start').mockImplementationOnce(async (_request, step) => {
      const queuedAt = performance.now();
      await postAs(api, 'root', '/keys/k/revoke', {});
      await until('the request is slow', () => performance.now() - queuedAt > REAUTHORIZE_AFTER_MS);
      return step();
    });
    expect((await postAs(api, key, '/keys', { name: 'spare', scopes: ['admin'] })).statusCode).toBe(401);
  }));

it('reads one erasure in each step, and finds every segment that its ranges touch', async () => {
  const erasures: InclusiveRange[][] = [
    [[9, 30]],
    [
      [50, 59],
      [70, 70],
    ],
  ];
  const rows = erasures.map((ranges) => ({
    kind: erasureEvent.kind,
    payload: erasureEvent.encode({ ranges, reason: 'r', salt: randomSeed() }),
  }));
  const state = { sealed: { segmentLength: 10 }, systemEvents: () => Readable.from(rows) };
  const pause = jest.fn(() => Promise.resolve());
  const { includes } = await erasedSegments(state, { first: 0, end: 100 }, pause);
  expect([0, 10, 20, 30, 40, 50, 60, 70, 80].filter(includes)).toEqual([0, 10, 20, 30, 50, 70]);
  expect(pause).toHaveBeenCalledTimes(2);
});

it('examines one change of label rules in each step', () =>
  withApi(options, async (api) => {
    for (const pointer of ['/a', '/b', '/c']) {
      await postAs(api, 'root', '/events', { event: 'a', tenant: 'globex' });
      await postAs(api, 'root', '/rules', { rules: [{ name: 'actor', pointer, type: 'value' }] });
    }
    const pause = countPauses(api);
    expect(await api.node.reader.hasEventsWithoutRule('acme', 'actor', pause)).toBe(false);
    expect(pause).toHaveBeenCalledTimes(3);
  }));

it('counts one page of gateway claims in each step', () =>
  withApi(options, async (api) => {
    const key = await createKey(api, 'append', 'acme');
    const claim = { secret: '1'.repeat(32), offset: 0 };
    await postAs(api, 'root', '/gateways/1/claim', claim);
    const pause = countPauses(api);
    expect((await postAs(api, key, `/gateways/${BOUND_RANGE_MIN}/claim`, claim)).statusCode).toBe(200);
    expect(pause).toHaveBeenCalledTimes(2);
  }));
