// Forgeries with fixed error codes are in the vectors: see event-vectors.test.ts.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import {
  IDEMPOTENCY_KEY,
  ReferenceLog,
  SECRET,
  SEED,
  START,
  unhex,
} from '../../../../testutils/reference/log.ts';
import { sampleLog, tenantJson } from '../../../../testutils/vectors/cases.ts';
import { tenantOf, TRUST } from '../../../../testutils/vectors/queries.ts';
import { chainRequest, pinnedQuery, type ChainQuery } from './chain-verify.ts';
import { verifyChain } from '../../../../testutils/fixtures/run-query.ts';

const seed = testSeed();
const verify = (json: unknown, query: ChainQuery) => verifyChain(json, query, TRUST);

it(`the prover matches the reference, and its pages list exactly the interval, seed ${seed}`, () => {
  const random = seededRandom(seed);
  const reference = new ReferenceLog();
  const log = signedLog([]);
  const secret = JSON.stringify({ salt: SEED, secret: SECRET });
  const origin = { seed: unhex(SEED), writer: 'app' };
  reference.append([{ payload: secret }], { kind: 7, key: '00'.repeat(16), writer: 'app' });
  log.state.apply({ index: 1, time: START, ...payloadRequest([secret], { ...origin, kind: 7 }) });
  for (let index = 2; index < 12; index++) {
    const events = Array.from({ length: 1 + random.below(8) }, () => ({
      payload: `event ${random.below(20)}`,
      tenant: random.pick([undefined, 'acme']),
      labels: ['a', 'b'].filter(() => random.chance(0.6)),
    }));
    const time = START + (index >> 1);
    reference.append(events, { time, writer: 'app' });
    const fields = {
      ...origin,
      key: unhex(IDEMPOTENCY_KEY),
      labels: events.map((one) => one.labels),
      tenants: events.map((one) => one.tenant),
    };
    log.state.apply({
      index,
      time,
      ...payloadRequest(
        events.map((one) => one.payload),
        fields,
      ),
    });
  }
  for (let round = 0; round < 30; round++) {
    const name = random.pick([undefined, 'acme']);
    const from = random.below(30);
    const since = START + random.below(4);
    const to = from + random.below(40);
    const until = since + random.below(5);
    const order = random.pick(['asc', 'desc'] as const);
    const found: number[] = [];
    let query: ChainQuery | undefined = {
      label: 'a',
      tenant: tenantOf(tenantJson(name)),
      from,
      to,
      since,
      until,
      order,
      limit: 1 + random.below(4),
    };
    while (query) {
      const response = log.chain(chainRequest(query));
      expect(response).toEqual(reference.chain(chainRequest(query)));
      const page = verify(response, query);
      found.push(...page.events.map(({ version }) => version));
      query = page.next;
    }
    const expected = reference.entries.slice(from, to + 1).flatMap(({ version, time }) => {
      const { tenant, labels } = reference.rows[version]!;
      return tenant === name && labels?.includes('a') && time >= since && time <= until ? version : [];
    });
    expect(found).toEqual(order === 'asc' ? expected : expected.reverse());
  }
});

it.each([{ from: 3, to: 3 }, { from: 4, to: 7 }, {}])('accepts only the true bounds of %j', (interval) => {
  const log = sampleLog();
  const query = { label: 'b', limit: 0, ...interval };
  const choice = (n: number) => [2, 3, 8][n & 3] ?? null;
  const all = Array.from({ length: 256 }, (_, n) =>
    log.chain(query, {
      before: choice(n),
      first: choice(n >> 2),
      last: choice(n >> 4),
      after: choice(n >> 6),
    }),
  );
  expect(all.filter((json) => codeOf(() => verify(json, query)) === 'accepted')).toEqual([log.chain(query)]);
});

it('reads further chains in the pinned snapshot while the log grows', () => {
  const log = sampleLog();
  const query = { chains: [{ label: 'none' }, { label: 'b' }] };
  const first = verify(log.chain(query), query);
  log.append([{ payload: 'later', labels: ['b'] }]);
  expect(pinnedQuery(query, first, 0)).toBeUndefined();
  const pinned = pinnedQuery(query, first, 1)!;
  expect(verify(log.chain(chainRequest(pinned)), pinned).events.map(({ version }) => version)).toEqual([
    8, 3, 2,
  ]);
  expect(codeOf(() => verify(log.chain(chainRequest(pinned), { last: 3, events: [3, 2] }), pinned))).toBe(
    'chain-broken',
  );
});

it.each<[string, ChainQuery[]]>([
  ['proof-malformed', [{}]],
  ['version-malformed', [{ from: -1 }, { to: 2 ** 53 }]],
  [
    'range-reversed',
    [
      { from: 2, to: 1 },
      { since: 2, until: 1 },
    ],
  ],
  [
    'bad-request',
    [
      { limit: 1.5 },
      { limit: 1001 },
      { label: '' },
      { label: 'a', kind: 1 },
      { kind: 12 },
      { chains: [] },
      { read: 1 },
      { match: [[]] },
    ],
  ],
])('validates the query before parsing the response: %s', (code, queries) => {
  for (const query of queries) expect(codeOf(() => verify({}, query))).toBe(code);
});
