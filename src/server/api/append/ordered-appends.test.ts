// POST /events/multi with `ordered`. proposer.test.ts covers failures after a request is queued.
import { administrators, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { beforeEachAppend, type TestApi } from '../../../../testutils/fixtures/test-node.ts';

const api = { access: administrators('alice') };

const item = (event: string, tenant = 'acme', more = {}) => ({
  idempotencyKey: event,
  event: { event, tenant, ...more },
});

/** Returns the error code of each request, or "logged". */
async function send(log: TestApi, body: object): Promise<string[]> {
  const { results } = (await postAs(log, 'alice', '/events/multi', body)).json<{
    results: ({ error: { code: string } } | { versions: [number, number] })[];
  }>();
  return results.flatMap((one) =>
    'error' in one ? one.error.code : Array<string>(one.versions[1] - one.versions[0] + 1).fill('logged'),
  );
}

it.each([
  [true, 'not-attempted'],
  [false, 'logged'],
  [undefined, 'logged'],
])('with ordered: %s, a request after a rate limit that has refilled is %s', (ordered, outcome) => {
  let time = Date.now();
  return withApi({ api, tenantRateMax: 1, now: () => time }, async (log) => {
    let appends = 0;
    beforeEachAppend(log.node, () => void (time += ++appends === 3 ? 1_000 : 0));
    const requests = [item('a'), item('b'), item('c'), item('d', 'globex')];
    expect(await send(log, { requests, ordered })).toEqual(['logged', 'rate-limited', outcome, 'logged']);
    // A request that was not attempted has used neither a token nor its idempotency key.
    if (ordered)
      expect(await send(log, { requests: [{ ...item('e'), idempotencyKey: 'c' }] })).toEqual(['logged']);
  });
});

it('goes on after a request that is logged already, or refused for good', () =>
  withApi({ api }, async (log) => {
    await send(log, { requests: [item('a'), item('b'), item('c')] });
    const requests = [
      item('a'),
      { ...item('b', 'acme', { ifAbsent: true }), idempotencyKey: 'new' },
      { ...item('other'), idempotencyKey: 'c' },
      item('d', 'acme', { unknown: 1 }),
      item('e'),
    ];
    expect(await send(log, { requests, ordered: true })).toEqual([
      'logged',
      'digest-present',
      'key-reused',
      'bad-request',
      'logged',
    ]);
  }));

it.each([{ ordered: 'true' }, { ordered: null }, { inOrder: true }])('rejects a body with %j', (more) =>
  withApi({ api }, async (log) => {
    const response = await postAs(log, 'alice', '/events/multi', { requests: [item('a')], ...more });
    expect(response.statusCode).toBe(400);
  }),
);
