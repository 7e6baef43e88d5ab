import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createArchiver } from '../src/archive/archiver.ts';
import { openDirectory } from '../src/archive/directory.ts';
import { nativeHash as hash } from '../src/crypto/hash-node.ts';
import { formatPrivateKey } from '../src/crypto/keys.ts';
import { filesOfLog } from '../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../testutils/fixtures/records.ts';
import { secret } from '../testutils/fixtures/replay-inputs.ts';
import { runCommand } from '../testutils/fixtures/run-client.ts';
import { keyOfSeed, signedLog } from '../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../testutils/fixtures/temp.ts';
import { addSuccessor } from './successor.ts';

it.each([
  { state: 'corrupt', text: 'is corrupt', json: { missing: 0, hasCorruptCheckpoint: true } },
  { state: 'incomplete', text: 'has signed 2 more', json: { missing: 2, hasCorruptCheckpoint: false } },
])('requires --accept-data-loss if next is $state', ({ state, text, json }) =>
  withTempDir(async (path) => {
    const at = (name: string): string => join(path, name);
    const log = signedLog([secret, payloadRequest(['kept']), payloadRequest(['lost', 'lost too'])]);
    const files = openDirectory(at('archive'));
    await createArchiver({ source: filesOfLog(log, 2), files, log: log.trust.log, hash }).advance();
    await files.close();
    await writeFile(at('archive/next'), state === 'corrupt' ? '' : log.signedSnapshot(3).checkpoint);
    await writeFile(at('old.pem'), formatPrivateKey(keyOfSeed(1)), { mode: 0o600 });
    await writeFile(at('new.pem'), formatPrivateKey(keyOfSeed(2)), { mode: 0o600 });
    const command = ['successor', '--from', at('archive'), '--vkey', log.signer.vkey, '-y', at('new.pem')];
    const run = (...flags: string[]) => runCommand(addSuccessor, [...command, ...flags]);

    const afterLoss = ['-p', at('one'), '--lost-key', at('old.pem'), '--origin', 'example.org/new'];
    const rejected = { exitCode: 64, err: expect.stringContaining('--accept-data-loss') as string };

    expect(await run(...afterLoss)).toMatchObject(rejected);
    // A surviving node may hold later events, and could not be recovered once the log has ended.
    await mkdir(at('survivor/db'), { recursive: true });
    const intoSurvivor = await run('-p', at('survivor'), ...afterLoss.slice(2), '--accept-data-loss');
    expect(intoSurvivor).toMatchObject({ exitCode: 2, err: expect.stringContaining('node data') as string });
    expect([at('archive/successor'), at('one')].filter(existsSync)).toEqual([]);
    const first = await run(...afterLoss, '--accept-data-loss');
    expect(first).toMatchObject({ exitCode: 0, err: '', out: expect.stringContaining(text) as string });

    expect(await run('-p', at('two'))).toMatchObject(rejected);
    expect(existsSync(at('two'))).toBe(false);
    const second = await run('-p', at('two'), '--json', '--accept-data-loss');
    expect(JSON.parse(second.out)).toMatchObject({ oldSize: 2, ...json });
  }),
);
