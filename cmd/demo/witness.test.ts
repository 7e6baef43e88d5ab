import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { createCosigner, createLogSigner } from '../../src/core/crypto/signer.ts';
import { emptyRoot } from '../../src/core/trees/history/merkle.ts';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { postToAuditor } from './witness.ts';

const cosigner = createCosigner('auditor', keyOfSeed(2));
const { signal } = new AbortController();

function requestFor(size: number): Uint8Array {
  const log = createLogSigner('example.org/log', keyOfSeed(1));
  return encodeUtf8(`old 0\n\n${log.signCheckpoint({ size, root: emptyRoot(nativeHash) })}`);
}

it('cosigns only the empty log without the auditor, and stops waiting when closed', async () => {
  const closing = new AbortController();
  const post = postToAuditor(cosigner, () => undefined, closing.signal);
  expect((await post('', requestFor(0), signal)).status).toBe(200);
  const pending = post('', requestFor(1), signal);
  closing.abort(new Error('closed'));
  await expect(pending).rejects.toThrow('closed');
});

it.each([200, 422])('waits for the auditor to start and to replay, and returns its %i', async (status) => {
  const urls = [undefined, 'http://auditor', 'http://auditor'];
  const statuses = [503, status];
  const transport = () => Promise.resolve({ ...jsonResponse(200, {}), status: statuses.shift()! });
  const post = postToAuditor(cosigner, () => urls.shift(), signal, transport);
  expect((await post('', requestFor(1), signal)).status).toBe(status);
});
