// A bound credential learns nothing from a search about the events outside its scope: two logs that
// differ only there give it the same responses.
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../testutils/fixtures/logged-keys.ts';
import { buildColumns } from '../../../testutils/fixtures/node-search.ts';
import { seededRandom, type Random } from '../../../testutils/fixtures/random.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { type PageJson } from '../../core/search/wire.ts';

const NOW = Date.now();
const QUERIES = [
  '',
  'one',
  'NOT one',
  'one OR NOT label:mine',
  'label:a',
  'secret0:*',
  'secret1=x',
  'secrets:x',
  'wort:one',
];

/** Every `period`th event is in the scope: tenant "acme" and, for a token, label "mine". */
async function populate(api: TestApi, inside: Random, outside: Random, isToken: boolean, period: number) {
  const events = Array.from({ length: 300 }, (_, i) => {
    const random = i % period === 0 ? inside : outside;
    const tenant =
      random === inside ? 'acme' : random.pick([undefined, 'globex', isToken ? 'acme' : 'initech']);
    const labels = [random.pick(['a', 'b']), ...(random === inside || tenant !== 'acme' ? ['mine'] : [])];
    const json = {
      word: random.pick(['one', 'two']),
      timestamp: new Date(NOW - random.below(1e9)).toISOString(),
      ...(random.chance(0.1) && { 'qed:truncated': { sha256: '00' } }),
      ...(random === outside && { [`secret${random.below(400)}`]: 'x' }),
    };
    return { tenant, labels, ...(random.chance(0.15) ? { eventDigest: 'ab'.repeat(32) } : { json }) };
  });
  const post = async (path: string, body: object) =>
    expect((await postAs(api, 'root', path, body)).statusCode).toBe(201);
  await post('/events/bulk', { events });
  await post('/rules', {
    tenant: 'globex',
    rules: [{ name: outside.pick(['word', 'secret0']), pointer: '/word', type: 'value' }],
  });
  for (const tenant of ['acme', 'globex'])
    await post('/erasures', { ranges: [[100, 140]], reason: 'r', tenant });
}

/** Moves the cursor to any version and time. */
function forge(cursor: string, random: Random): string {
  const parts = Buffer.from(cursor, 'base64url').toString().split(',');
  parts.splice(2, 2, `${random.below(400)}`, `${NOW - random.below(1e9)}`);
  return Buffer.from(parts.join()).toString('base64url');
}

async function responses(seed: number, world: number, isToken: boolean, period: number): Promise<string[]> {
  const api = await openTestApi({
    segmentLength: 256,
    now: () => NOW,
    api: { access: administrators('root') },
  });
  const random = seededRandom(seed);
  const bodies: string[] = [];
  try {
    await populate(api, random, seededRandom(1_000 * seed + world), isToken, period);
    const key = isToken
      ? (await clientOf(api, { apiKey: 'root' }).createViewerToken({ tenant: 'acme', label: 'mine' })).token
      : await createKey(api, 'reader', ['read'], 'acme');
    const ask = async (path: string, body: object) => {
      const response = await postAs(api, key, path, body);
      expect(response.statusCode).toBe(200);
      bodies.push(response.body);
      return response.json<PageJson>();
    };
    for (const hasColumns of [false, true]) {
      if (hasColumns) await buildColumns(api);
      for (const q of QUERIES) {
        await ask('/search/stats', {
          q,
          by: ['word', 'secret0'],
          buckets: 9,
          fields: true,
          from: random.below(99),
        });
        const page = {
          q,
          limit: 2,
          sort: random.pick(['version', 'time']),
          order: random.pick(['asc', 'desc']),
        };
        await ask('/search', page);
        // The cursor of an administrator, who searches all tenants.
        const { next } = (await postAs(api, 'root', '/search', page)).json<PageJson>();
        if (!/secret|wort/.test(q)) await ask('/search', { ...page, cursor: forge(next!, random) });
      }
    }
    return bodies;
  } finally {
    await api.close();
  }
}

describe.each(seedList(1))('seed %i', (seed) => {
  it.each([
    ['a bound key', false, 3],
    ['a token with a label', true, 3],
    ['a token with so few events that their chain is read', true, 15],
  ])('responds alike to %s, whatever is outside its scope', async (_name, isToken, period) => {
    const seen = await responses(seed, 1, isToken, period);
    expect(await responses(seed, 2, isToken, period)).toEqual(seen);
    for (const text of [/"json":/, /"erased":[1-9]/, /"unknown-field"/, /"name":"word"/])
      expect(seen.join()).toMatch(text);
    expect(seen.join()).not.toMatch(/globex|secret\d\d|"x"/);
  });
});
