import { Cleanup } from './cleanup.ts';

it('runs each step once, in reverse order, even after a failure', async () => {
  const { defer, close } = new Cleanup();
  const closed: string[] = [];
  defer(() => closed.push('first'));
  defer(() => Promise.reject(new Error('stuck')));
  defer(() => closed.push('last'));
  await expect(close()).rejects.toThrow('stuck');
  await close();
  expect(closed).toEqual(['last', 'first']);
});
