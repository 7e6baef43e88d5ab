// The unsigned responses to an erasure.
import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { requestErasure } from './requests.ts';

const HONEST = { version: 7, ignored: [2], archived: true, locked: { objects: 1, until: null } };

const erase = (json: object) =>
  requestErasure(() => Promise.resolve(json), { ranges: [[1, 2]], reason: 'r', tenant: undefined, wait: 0 });

it('returns the response of a node', async () => {
  expect(await erase(HONEST)).toEqual(HONEST);
});

it.each([
  { version: -1 },
  { ignored: null },
  { ignored: ['2'] },
  // Neither value is false, so the archive would not be reported as behind.
  { archived: undefined },
  { archived: 'false' },
  { oldData: [7] },
  { locked: { objects: '1', until: null } },
  { locked: { objects: 1, until: Number.MAX_SAFE_INTEGER } },
])('rejects a response with %o', async (members) => {
  expect(await refusalOf(() => erase({ ...HONEST, ...members }))).toBe(
    'server-failed: unexpected response: expected the result of an erasure',
  );
});
