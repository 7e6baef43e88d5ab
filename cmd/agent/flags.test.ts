import { parsePolicy } from '../../src/crypto/policy.ts';
import { formatVkey } from '../../src/crypto/vkey.ts';
import { createLogSigner } from '../../src/crypto/signer.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { readKeep, readLogKey, readReceivers, type AgentFlags } from './flags.ts';

it('trusts only a log that the policy covers', () => {
  const [one, other] = [1, 2].map((seed) => createLogSigner('example.org/2', keyOfSeed(seed)).vkey);
  const keyOf = (vkey: string | undefined, ...logs: (string | undefined)[]) => {
    const key = readLogKey(vkey, parsePolicy(`${logs.map((log) => `log ${log}\n`).join('')}quorum none\n`));
    return key && formatVkey(key);
  };
  expect([keyOf(undefined), keyOf(undefined, one)]).toEqual([undefined, one]);
  expect([keyOf(one), keyOf(one, other, one)]).toEqual([one, one]);
  expect(() => keyOf(one, other)).toThrow('does not cover');
  expect(() => keyOf(undefined, one, other)).toThrow('--vkey');
});

it.each([0, -1, 1.5, NaN])('rejects --keep %d', (keep) => {
  expect(() => readKeep({ keep } as AgentFlags & { keep: number })).toThrow('--keep');
});

it('preserves the last slash of a webhook', () => {
  expect(readReceivers(['hook/x/,store:8888'])).toEqual(['http://hook/x/', 'http://store:8888']);
});
