// The syntax of a tlog-proof. src/client/saved-proof.test.ts verifies whole ones.
import { outcomeOf } from '../../../../testutils/fixtures/error-code.ts';
import { encodeBase64 } from '../../crypto/encoding.ts';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { parseTlogProof, TLOG_PROOF_MARK } from './tlog-proof.ts';

const zeros = (length: number): string => encodeBase64(new Uint8Array(length));
const PARTS = {
  mark: `${TLOG_PROOF_MARK}\n`,
  extra: `extra ${zeros(105)}\n`,
  index: 'index 5\n',
  hashes: `${zeros(32)}\n`.repeat(64),
  checkpoint: '\nnot parsed here\n',
};
const parseWith = (change: Partial<typeof PARTS>): string =>
  outcomeOf(() => parseTlogProof(Object.values({ ...PARTS, ...change }).join('')));

it('accepts 64 hashes', () => expect(parseWith({})).toBe('accepted'));

it.each<[string, Partial<typeof PARTS>]>([
  ['it is too long or not valid Unicode', { checkpoint: '\n'.padEnd(2 * NOTE_BYTES_MAX) }],
  ['it is too long or not valid Unicode', { checkpoint: '\n\ud800' }],
  [`it does not begin with ${TLOG_PROOF_MARK}`, { mark: `${TLOG_PROOF_MARK}0\n` }],
  ['expected a line "extra …"', { extra: `other ${zeros(105)}\n` }],
  ['its extra line is not the rest of an entry', { extra: `extra ${zeros(104)}\n` }],
  ['its index is not a canonical decimal below 2^53', { index: 'index 05\n' }],
  ['it has more than 64 hashes', { hashes: `${zeros(32)}\n`.repeat(65) }],
  ['a hash is not the canonical base64 of 32 bytes', { hashes: `${zeros(31)}\n` }],
])('rejects case %#: %s', (reason, change) => {
  expect(parseWith(change)).toBe(`proof-malformed: the tlog-proof is malformed: ${reason}`);
});
