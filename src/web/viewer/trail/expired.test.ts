import { hasOlder, type Results } from '../../explorer/results.ts';
import { foldExpired, HIDDEN_MAX } from './expired.ts';

const PAYLOADS: Record<string, string> = {
  p: 'present',
  x: 'expired',
  e: 'erased',
  w: 'withheld',
  n: 'not-stored',
};

/** Each letter is a row, newest first. */
function resultsOf(letters: string, change: object = {}): Results {
  const rows = Array.from(letters, (letter) => ({ payloadStatus: PAYLOADS[letter] }));
  const whole: object = {
    rows,
    count: rows.length,
    skipped: 0,
    from: 0,
    rowsFrom: 0,
    scan: {},
    verdict: { status: 'verified', notChecked: [] },
  };
  return { ...whole, ...change } as Results;
}

it.each([
  ['ppxxx', 'pp'],
  ['xx', ''],
  ['pxpxx', 'pxp'],
  ['pxexx', 'pe'],
  ['pxwx', 'pxw'],
  ['pxnx', 'pxn'],
])('shows the rows %j as %j and one line', (all, shown) => {
  expect(foldExpired(resultsOf(all), undefined)).toEqual({
    results: resultsOf(shown),
    hidden: all.length - shown.length,
    line: 'Older events have expired',
  });
});

it('hides nothing above a kept event, without proof, or with the earliest first', () => {
  expect(foldExpired(resultsOf('xxp'), undefined)).toBeUndefined();
  expect(foldExpired(resultsOf('px', { verdict: { status: 'incomplete' } }), undefined)).toBeUndefined();
  const verdict = { status: 'verified', notChecked: ['holds-and-extensions'] };
  expect(foldExpired(resultsOf('px', { verdict }), undefined)).toBeUndefined();
  expect(foldExpired(resultsOf('px'), 'asc')).toBeUndefined();
});

it.each([{ count: 4 }, { scan: { next: {} } }, { verdict: { status: 'partial', notChecked: [] } }])(
  'speaks only for the loaded rows with %j',
  (change) => {
    expect(foldExpired(resultsOf('pxx', change), undefined)?.line).toMatch(/^2 older events have expired/);
  },
);

it('looks for kept events behind a bounded number of expired ones', () => {
  const loadsMore = (expired: number) =>
    hasOlder(foldExpired(resultsOf('x'.repeat(expired), { count: 1e6, rowsFrom: 9 }), undefined)!.results);
  expect(loadsMore(HIDDEN_MAX - 1)).toBe(true);
  expect(loadsMore(HIDDEN_MAX)).toBe(false);
});

it('loads no further page of an unfinished search unasked', () => {
  expect(foldExpired(resultsOf('pxx', { scan: { next: {} } }), undefined)?.results.isCut).toBe(true);
});
