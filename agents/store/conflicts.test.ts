// A store can neither invent a conflict nor hide one behind a malformed response.
import { type Transport } from '../../src/client/transport/transport.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { createSnapshotSource } from '../runtime/log/snapshot-source.ts';
import { conflictsOf } from './conflicts.ts';

const logWith = (byte: number, seed = 1) => signedLog([[new Uint8Array(32).fill(byte)]], { seed });
const log = logWith(1);
const now = () => 0;

function read(conflicts: unknown) {
  const bytes = encodeUtf8(JSON.stringify({ conflicts }));
  const transport: Transport = () =>
    Promise.resolve({ status: 200, headers: { 'content-type': 'application/json' }, bytes });
  return conflictsOf(
    createSnapshotSource({ urls: ['http://store'], transport, now }),
    log.trust.log,
    NATIVE,
    now,
  );
}

it('returns only the pairs that the log has signed, and that differ', async () => {
  const [stored, forged, forked] = [log, logWith(2, 2), logWith(2)].map((one) => one.signedSnapshot(0));
  const pairs = [null, stored, forged, forked].map((refused) => ({ stored, refused }));
  expect(await read(pairs)).toMatchObject([{ other: { checkpoint: forked!.checkpoint } }]);
});

it('does not take a missing list for an empty one', () =>
  expect(read(undefined)).rejects.toMatchObject({
    code: 'server-failed',
    message: 'GET /conflicts did not return a list',
  }));
