import { formatSignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { signedOf } from './snapshot-signer.ts';

it('preserves non-ASCII names in the JSON of a signed snapshot', () => {
  const digest = (fill: number) => new Uint8Array(32).fill(fill);
  const snapshot = {
    version: 1,
    eventDigest: digest(0x0a),
    historyDigest: digest(0xb0),
    hyperDigest: digest(0xff),
    indexDigest: digest(4),
    headerDigest: digest(5),
    kind: 6,
    time: 2 ** 53 - 1,
  };
  for (const name of ['example.org/log', 'łódź.pl/log', 'é.fr/log', '日誌/🌳', '"\\', 'é'.repeat(5000)]) {
    const signed = { snapshot, audit: [digest(7), digest(8)], checkpoint: `${name}\n1\n\n— ${name} AAAA\n` };
    expect(JSON.parse(signedOf(signed).json)).toEqual(formatSignedSnapshot(signed));
    expect(signedOf(signed).json).toMatch(/^[ -~]+$/);
  }
});
