import { openSnapshotDatabase } from '../../agents/store/database.ts';
import { formatVkey } from '../../src/crypto/vkey.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { openLevelStore } from '../../src/storage/level.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { addStore } from './store.ts';

const log = logOf(3);

async function verify(path: string, { trust } = log) {
  const vkey = formatVkey(trust.log);
  return (await runCommand(addStore, ['store', 'verify', '--path', path, '--vkey', vkey])).exitCode;
}

async function add(path: string, version: number): Promise<void> {
  const database = await openSnapshotDatabase({ store: await openLevelStore(path), trust: log.trust });
  await database.add([parseSignedSnapshot(log.signedSnapshot(version))], version > 0 ? version - 1 : null);
  await database.close();
}

it('qed store verify is incomplete while a snapshot is missing', () =>
  withTempDir(async (path) => {
    await add(path, 0);
    await add(path, 2);
    expect(await verify(path)).toBe(2);
    await add(path, 1);
    expect(await verify(path)).toBe(0);
  }));

it('qed store verify does not bind a directory to the vkey', () =>
  withTempDir(async (path) => {
    expect(await verify(path, signedLog([[new Uint8Array(32)]], { seed: 2 }))).toBe(2);
    await add(path, 0);
    expect(await verify(path)).toBe(0);
  }));
