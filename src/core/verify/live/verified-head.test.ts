import { NATIVE, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { parseSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { trustKey } from '../trust.ts';
import { createVerifiedHead } from './verified-head.ts';

it('rejects a forged snapshot under a checkpoint that it has just accepted', async () => {
  const log = signedLog([[new Uint8Array(32).fill(1)]]);
  const trust = trustKey(log.signer.verifier);
  const head = createVerifiedHead({ trust, primitives: NATIVE, store: undefined, onEvidence: undefined });
  const offline = () => Promise.reject(new Error('unexpected request'));
  const source = { incremental: offline, latest: offline };
  const signed = parseSignedSnapshot(log.signedSnapshot(0));
  await head.accept(signed, 0, source);
  const forged = { ...signed, snapshot: { ...signed.snapshot, indexDigest: new Uint8Array(32) } };
  await expect(head.accept(forged, 0, source)).rejects.toMatchObject({ kind: 'verification' });
});

it('names two histories of one size, without a request', async () => {
  const [one, other] = [1, 2].map((byte) => signedLog([[new Uint8Array(32).fill(byte)]]));
  const trust = trustKey(one!.signer.verifier);
  const head = createVerifiedHead({ trust, primitives: NATIVE, store: undefined, onEvidence: undefined });
  const offline = () => Promise.reject(new Error('unexpected request'));
  const source = { incremental: offline, latest: offline };
  await head.accept(parseSignedSnapshot(one!.signedSnapshot(0)), 0, source);
  await expect(head.accept(parseSignedSnapshot(other!.signedSnapshot(0)), 0, source)).rejects.toThrow(
    'the log signed two histories for version 0',
  );
});
