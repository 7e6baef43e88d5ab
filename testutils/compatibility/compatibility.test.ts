// Every release must read what earlier ones wrote. If this fails, fix the code, not the fixture.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { software } from '../../cmd/version/version.ts';
import { openDirectory } from '../../src/archive/store/directory.ts';
import { startServer } from '../../src/server/server.ts';
import { serverOptions } from '../fixtures/servers.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { access, qedIn, tar } from './commands.ts';

const fixtures = readdirSync(import.meta.dirname).filter((name) => name.endsWith('.tar.gz'));

it('has a fixture of this major and minor version', () => {
  expect(fixtures).toContain(software.replace(/^qed (\d+\.\d+)\..*/, '$1.0.tar.gz'));
});

describe.each(fixtures)('%s', (fixture) => {
  const unpacked =
    (work: (qed: (line: string) => Promise<string>, directory: string) => Promise<void>) => () =>
      withTempDir(async (directory) => {
        await tar(directory, '-xzf', join(import.meta.dirname, fixture));
        await work((line) => qedIn(directory, line), directory);
      });

  it(
    'continues the data directory and its archive',
    unpacked(async (qed, directory) => {
      const archive = { store: openDirectory(join(directory, 'archive')), everyMs: 50 };
      const server = await startServer(serverOptions(join(directory, 'data'), { access, archive }));
      try {
        const endpoint = `--endpoint http://${server.addresses.httpAddr}`;
        await qed(`add upgraded --label user:alice --tenant globex ${endpoint}`);
        expect(await qed(`search user:alice --tenant globex --count ${endpoint}`)).toBe('2');
        expect(await qed(`search service:s1 --count ${endpoint}`)).toBe('100');
        expect(await qed(`search secret --count ${endpoint}`)).toBe('0');
      } finally {
        await server.close();
      }
      expect(await qed('search upgraded --count --from ./archive')).toBe('1');
    }),
  );

  it(
    'audits, searches and restores the archive',
    unpacked(async (qed) => {
      await qed('audit ./archive');
      expect(await qed('search login --count --from ./archive')).toBe('2');
      await qed('archive restore --from ./archive --path ./restored');
    }),
  );

  it(
    'verifies the saved proofs offline',
    unpacked(async (qed) => {
      for (const args of [
        'receipt --event logout --tenant acme',
        'membership --event opened',
        'tlog-proof --event opened',
        'absence --event never-logged',
        'search --query label:user:alice --tenant acme',
        'erasure',
        'incremental',
        'snapshot',
      ])
        await qed(`verify ./proofs/${args}`);
      await expect(qed('verify ./proofs/membership --event forged')).rejects.toThrow('exited with 1');
    }),
  );
});
