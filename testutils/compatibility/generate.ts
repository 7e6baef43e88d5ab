// Writes <version>.tar.gz: a data directory, its archive and saved proofs, with sealed segments, a
// state snapshot, tenants, label rules and an erasure. A tar file keeps the modes of the key files.
// Its private keys are public: they sign only the log test-only.invalid/fixture.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { software } from '../../cmd/version/version.ts';
import { openSnapshots } from '../../src/archive/snapshots.ts';
import { openDirectory } from '../../src/archive/store/directory.ts';
import { startServer } from '../../src/server/server.ts';
import { serverOptions } from '../fixtures/servers.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { NOW } from '../fixtures/test-server.ts';
import { until } from '../fixtures/wait-until.ts';
import { access, qedIn, tar } from './commands.ts';

const output = join(import.meta.dirname, `${software.replace('qed ', '')}.tar.gz`);
if (existsSync(output)) throw new Error(`${output} exists: the fixture of a release never changes`);

await withTempDir(async (directory) => {
  // Entries are dated in the past and never expire, so that they are valid on any later day.
  const offset = NOW - Date.now();
  const now = () => Date.now() + offset;
  const store = openDirectory(join(directory, 'archive'));
  const options = {
    origin: 'test-only.invalid/fixture',
    segmentLength: 256,
    archive: { store, everyMs: 50 },
  };
  const server = await startServer(serverOptions(join(directory, 'data'), { ...options, now, access }));
  try {
    const { vkey, verifier } = server.node.identity.signer;
    const calls = Array.from({ length: 300 }, (_, id) => `{"id":${id},"eventSource":"s${id % 3}"}\n`);
    writeFileSync(join(directory, 'calls.ndjson'), calls.join(''));
    writeFileSync(join(directory, 'trust.txt'), `${vkey}\n`);
    mkdirSync(join(directory, 'proofs'));
    for (const commandLine of [
      'add opened',
      'add login --label user:alice --tenant acme',
      'add other-login --label user:alice --tenant globex',
      'add secret --label user:alice --tenant acme',
      'rules set --preset cloudtrail',
      'import ./calls.ndjson',
      'erase --query secret --reason request-1 --yes --save ./proofs/erasure',
      'add logout --label user:alice --tenant acme --save-receipt ./proofs/receipt',
      'client membership --event opened --save ./proofs/membership --save-tlog-proof ./proofs/tlog-proof',
      'client membership --event never-logged --save ./proofs/absence',
      'search label:user:alice --tenant acme --save ./proofs/search',
      'client incremental --start 0 --end 300 --save ./proofs/incremental',
      'client get --save ./proofs/snapshot',
    ])
      await qedIn(directory, `${commandLine} --endpoint http://${server.addresses.httpAddr}`, now);
    await until(
      'a state snapshot exists',
      async () => (await openSnapshots(store, verifier)).snapshots.length > 0,
    );
  } finally {
    await server.close();
  }
  await tar(directory, '-czf', output, '--owner=0', '--group=0', 'data', 'archive', 'proofs', 'trust.txt');
});
console.log(`wrote ${output}`);
