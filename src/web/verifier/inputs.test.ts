import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { readKeys } from './inputs.ts';

const first = signedLog([]).signer.vkey;
const second = signedLog([], { seed: 2 }).signer.vkey;

it.each([
  ['nothing', ' \n', []],
  ['a key on each line', ` ${first} \r\n\r\n${second}`, [first, second]],
  ['a trust file', `#comment\nlog ${first}\nquorum none`, [first]],
  ['a key and a trust file', `${first}\nlog ${second}\nquorum none`, [second, first]],
])('reads %s', (_, text, vkeys) => {
  const { trusts, problem } = readKeys(text);
  expect([trusts.map(({ log }) => formatVkey(log)), problem]).toEqual([vkeys, undefined]);
});

it.each(['quorum none', second.slice(0, -1)])('trusts no key beside the invalid line %s', (line) => {
  expect(readKeys(`${first}\n${line}`)).toEqual({ trusts: [], problem: expect.any(String) as string });
});
