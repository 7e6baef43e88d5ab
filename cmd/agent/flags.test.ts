import { readKeep, readReceivers, type AgentFlags } from './flags.ts';

it.each([0, -1, 1.5, NaN])('rejects --keep %d', (keep) => {
  expect(() => readKeep({ keep } as AgentFlags & { keep: number })).toThrow('--keep');
});

it('preserves the last slash of a webhook', () => {
  expect(readReceivers(['hook/x/,store:8888'])).toEqual(['http://hook/x/', 'http://store:8888']);
});
