import { NOTHING_UNSEARCHED, type Unsearched } from '../../core/search/wire.ts';
import {
  claimOf,
  compareCounts,
  contradicts,
  rejectOmission,
  type NodePage,
  type ProvenCount,
} from './comparison.ts';

const NOW = 1_000;
const STATUS = {
  searched: { from: 5, to: 7 },
  snapshotVersion: 9,
  isSameLanguage: true,
  unsearched: NOTHING_UNSEARCHED,
};
const PAGE: NodePage = { events: [{ version: 6, searchTime: 50 }], isLast: false, status: STATUS };
const MATCH = { version: 5, searchTime: 0, payloadStatus: 'present', expiresAt: 0 } as const;

const lacking = (unsearched: Partial<Unsearched>) => ({
  unsearched: { ...NOTHING_UNSEARCHED, ...unsearched },
});

it.each([
  [true, {}],
  [true, { version: 7 }],
  [true, { expiresAt: 1e9 }],
  [false, { expiresAt: 2_000 }],
  [false, { payloadStatus: 'not-stored' }],
  [false, { payloadStatus: 'erased' }],
  [false, { payloadStatus: 'expired' }],
  [false, { payloadStatus: 'withheld' }],
  [false, { version: 4 }],
  [false, { version: 6 }],
  [false, { version: 8 }],
] as const)('contradicts a page by version: %s, for %j', (expected, change) => {
  expect(contradicts(claimOf(PAGE)!, { ...MATCH, ...change }, NOW)).toBe(expected);
});

it.each([
  ['asc', false, [0, 1]],
  ['desc', false, [7, 2]],
  ['asc', true, [0, 1, 7, 2]],
] as const)('contradicts a page by time (%s, last: %s) only up to its end', (order, isLast, expected) => {
  const claim = claimOf({ ...PAGE, isLast }, order)!;
  const times = new Map([
    [0, 49],
    [1, 50],
    [6, 50],
    [7, 50],
    [2, 51],
    [10, 50],
  ]);
  const denied = [...times].filter(([version, searchTime]) =>
    contradicts(claim, { ...MATCH, version, searchTime }, NOW),
  );
  expect(denied.map(([version]) => version)).toEqual(expected);
});

it.each([{ isSameLanguage: false }, lacking({ withheld: 1 })])(
  'takes no claim from a node with %j',
  (change) => {
    expect(claimOf({ ...PAGE, status: { ...STATUS, ...change } })).toBeUndefined();
  },
);

it("rejects an omission, unless the rules have changed after the node's snapshot", () => {
  const check = (rulesChangedAt?: number) => () =>
    rejectOmission(claimOf(PAGE)!, [MATCH], { rulesChangedAt }, NOW);
  expect(check()).toThrow('omitted version 5 ');
  expect(check(9)).toThrow('omitted version 5 ');
  expect(check(10)).not.toThrow();
});

describe('after the node has counted 10 events', () => {
  const PROVEN = { count: 10, unknown: 0, unreadableMatches: 0, unreadMatches: 0, rulesChangedAt: 9 };
  const compare = (proven: Partial<ProvenCount>, status = {}) =>
    compareCounts({ count: 10, status: { ...STATUS, ...status } }, { ...PROVEN, ...proven });

  it.each([{}, { count: 12, unreadableMatches: 2 }, { unreadableMatches: 2 }])('agrees with %j', (proven) => {
    expect(compare(proven)).toBeUndefined();
  });

  it.each([
    [{ count: 8, unknown: 2 }, {}, 'erased or have expired'],
    [{ count: 11 }, lacking({ withheld: 1 }), 'could not search'],
    [{ count: 11 }, lacking({ expired: 1 }), 'could not search'],
    [{ count: 12, unreadMatches: 5 }, lacking({ erased: 2 }), 'could not search'],
    [{ count: 99, rulesChangedAt: 10 }, {}, 'rules have changed'],
    [{ count: 0 }, { isSameLanguage: false }, 'query language'],
  ])('explains %j', (proven, status, cause) => {
    expect(compare(proven, status)).toEqual({
      isWarning: false,
      text: expect.stringContaining(cause) as string,
    });
  });

  it.each([
    [{ count: 9 }, {}],
    [{ count: 7, unknown: 2 }, {}],
    [{ count: 11, unknown: 5 }, lacking({ erased: 5 })],
    [{ count: 12 }, lacking({ withheld: 1 })],
    [{ count: 13, unreadableMatches: 2 }, {}],
  ])('warns of %j', (proven, status) => {
    const text = expect.stringContaining(
      `10 events, but the complete search proves ${proven.count}.`,
    ) as string;
    expect(compare(proven, status)).toEqual({ isWarning: true, text });
  });
});
