// Follows "Lost keys and identity" in docs/guides/recovery.md.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { add, has, isReady, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { createKeyFiles } from '../../../core/crypto/keys.ts';
import { LOG_KEY } from '../../../core/crypto/vkey.ts';
import { recover } from '../../recovery/recover.ts';
import { type Server } from '../../api/server.ts';
import { readLogKey } from './identity.ts';

const HINT = { hint: expect.stringContaining('Lost keys and identity') as string };

it('continues a log after the loss of node.json, and then of both keys', () =>
  withTestCluster(async ({ path, start, stop }) => {
    async function append(server: Server, event: string): Promise<void> {
      await until('the node is ready', () => isReady(server));
      expect([await add(server, event), has(server, 'first')]).toEqual([{ status: 201 }, true]);
      await stop(server);
    }
    const file = (name: string): string => join(path, 'a', name);
    await append(await start('a'), 'first');

    const identity = readFileSync(file('node.json'), 'utf8');
    writeFileSync(file('node.json'), '{');
    await expect(start('a')).rejects.toMatchObject(HINT);
    rmSync(file('node.json'));
    await append(await start('a'), 'second');
    expect(readFileSync(file('node.json'), 'utf8')).toBe(identity);

    for (const key of [file('node_key.pem'), join(path, 'log_key.pem')]) {
      rmSync(key);
      await expect(start('a')).rejects.toMatchObject(HINT);
    }
    const logKeyPath = join(path, 'log_key_2.pem');
    createKeyFiles(logKeyPath, { name: 'log/2', type: LOG_KEY });
    const trust = readFileSync(join(path, 'log_key.pem.pub'), 'utf8');
    await recover({ path: join(path, 'a'), trust, signer: readLogKey(logKeyPath, {}), now: Date.now });
    for (const name of ['node.json', 'node_key.pem.pub']) rmSync(file(name));
    await append(await start('a', { logKeyPath }), 'third');
  }));
