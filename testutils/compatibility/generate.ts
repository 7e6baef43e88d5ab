// Writes <version>.tar.gz: a data directory, its archive and saved proofs, with two tenants, an
// erasure and a key rotation. A tar file keeps key file modes and LevelDB's *.log files, which git
// would not. The private keys in it are public: they sign only the log test-only.invalid/fixture.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { software } from '../../cmd/version.ts';
import { singleKey } from '../../src/http/auth.ts';
import { rotateKey } from '../../src/features/rotation/service.ts';
import { startServer } from '../../src/server/server.ts';
import { serverOptions } from '../fixtures/servers.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { NOW } from '../fixtures/test-server.ts';
import { until } from '../fixtures/wait-until.ts';
import { API_KEY, qedIn, run } from './commands.ts';

const output = join(import.meta.dirname, `${software.replace('qed ', '')}.tar.gz`);
if (existsSync(output)) throw new Error(`${output} exists: the fixture of a release never changes`);

await withTempDir(async (directory) => {
  // Entries are dated in the past and never expire, so that they are valid on any later day.
  const offset = NOW - Date.now();
  const qed = (commandLine: string) => qedIn(directory, commandLine, offset);
  const server = await startServer(
    serverOptions(join(directory, 'data'), {
      origin: 'test-only.invalid/fixture',
      now: () => Date.now() + offset,
      access: () => ({ keys: [singleKey(API_KEY)], readsNeedKey: false }),
    }),
  );
  try {
    const { httpAddr, mgmtAddr } = server.addresses;
    const saveVkey = (name: string) => writeFileSync(join(directory, name), server.node.identity.signer.vkey);
    const client = (commandLine: string, vkey: string) =>
      qed(`client ${commandLine} --endpoint http://${httpAddr} --vkey ${vkey}`);
    const rotate = () => qed(`rotate --old-signs-for 0 --mgmt-endpoint ${mgmtAddr}`);
    const version = () => server.node.reader.version!;
    mkdirSync(join(directory, 'proofs'));

    saveVkey('first.vkey');
    await client('add --event opened --label doc:1 --save proofs/before-rotation.json', 'first.vkey');
    await client('add --event login --label user:alice --tenant acme', 'first.vkey');
    await client('add --event other-login --label user:alice --tenant globex', 'first.vkey');
    await client('add --event personal-data --label user:alice --tenant acme', 'first.vkey');
    await qed(`erase --version ${version()} --tenant acme --reason request-1 --endpoint ${httpAddr}`);
    // Generates the key, which the command activates.
    await rotateKey(server.node, { until: 0 });
    await rotate();
    if (server.node.reader.rotations().length !== 1) throw new Error('the key was not rotated');

    saveVkey('current.vkey');
    for (const commandLine of [
      'add --event logout --label user:alice --tenant acme --save-receipt proofs/receipt.json',
      'membership --event opened --save proofs/membership.json --save-tlog-proof proofs/membership.tlog-proof',
      'membership --event never-logged --save proofs/absence.json',
      'find --label user:alice --tenant acme --save proofs/find.json',
      `incremental --start 0 --end ${version()} --save proofs/incremental.json`,
      'get --save proofs/snapshot.json',
      'export --output proofs/export.ndjson',
    ])
      await client(commandLine, 'current.vkey');
    await until('the last event is published', async () => {
      const checkpoint = await (await fetch(`http://${httpAddr}/checkpoint`)).text();
      return checkpoint.split('\n')[1] === String(version() + 1);
    });
    await qed(`archive sync --from http://${httpAddr} --to archive --vkey current.vkey`);
  } finally {
    await server.close();
  }
  const names = ['data', 'archive', 'proofs', 'first.vkey', 'current.vkey'];
  await run('tar', ['-czf', output, '--owner=0', '--group=0', ...names], { cwd: directory });
});
console.log(`wrote ${output}`);
