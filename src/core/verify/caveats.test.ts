import { caveatsOf, listCaveats, withCaveats, type CaveatDetail } from './caveats.ts';

const GAP: CaveatDetail = { code: 'stored-head', cause: 'gap' };
const REVOKED: CaveatDetail = { code: 'stored-head', cause: 'revoked' };

it('lists each code once, and keeps every distinct detail', () => {
  expect(listCaveats([GAP, 'freshness', REVOKED, { ...GAP }, 'freshness'])).toEqual({
    notChecked: ['stored-head', 'freshness'],
    notCheckedDetails: [GAP, REVOKED],
  });
  expect(listCaveats(['freshness'])).toEqual({ notChecked: ['freshness'] });
});

it('adds caveats to a verdict without losing its status or its details', () => {
  const verdict = withCaveats({ status: 'partial', ...listCaveats(['freshness', GAP]) }, [REVOKED, 'replay']);
  expect(verdict.status).toBe('partial');
  expect(caveatsOf(verdict)).toEqual(['freshness', GAP, REVOKED, 'replay']);
});
