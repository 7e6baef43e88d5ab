import { Lru } from './lru.ts';

test('evicts the least recently used values by weight, but never the one it returns', () => {
  const evicted: string[] = [];
  const cache = new Lru<string, { key: string }>(4, {
    weigh: ({ key }) => key.length,
    dispose: ({ key }) => void evicted.push(key),
  });
  for (const key of ['a', 'bb', 'c', 'a', 'd']) cache.get(key, () => ({ key }));
  expect(evicted).toEqual(['bb']);
  cache.get('large', () => ({ key: 'large' }));
  expect(evicted).toEqual(['bb', 'c', 'a', 'd']);
});
