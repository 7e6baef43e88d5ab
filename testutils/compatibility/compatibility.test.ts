// Every release must read what earlier ones wrote. If this fails, fix the code, not the fixture.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { software } from '../../cmd/version/version.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { startServer } from '../../src/server/api/server.ts';
import { serverOptions } from '../fixtures/servers.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { access, PERIOD, qedIn, tar } from './commands.ts';

const fixtures = readdirSync(import.meta.dirname).filter((name) => name.endsWith('.tar.gz'));

type Qed = (line: string) => Promise<string>;

const unpacked = (fixture: string, work: (qed: Qed, directory: string) => Promise<void>) => () =>
  withTempDir(async (directory) => {
    await tar(directory, '-xzf', join(import.meta.dirname, fixture));
    await work((line) => qedIn(directory, line), directory);
  });

/** Passes the flag with which commands reach the server. */
async function withServer(directory: string, work: (endpoint: string) => Promise<void>): Promise<void> {
  const archive = { store: openDirectory(join(directory, 'archive')), everyMs: 50 };
  const server = await startServer(serverOptions(join(directory, 'data'), { access, archive }));
  try {
    await work(`--endpoint http://${server.addresses.httpAddr}`);
  } finally {
    await server.close();
  }
}

it('has a fixture of this major and minor version', () => {
  expect(fixtures).toContain(software.replace(/^qed (\d+\.\d+)\..*/, '$1.0.tar.gz'));
});

describe.each(fixtures)('%s', (fixture) => {
  it(
    'continues the data directory and its archive',
    unpacked(fixture, async (qed, directory) => {
      await withServer(directory, async (endpoint) => {
        await qed(`add upgraded --label user:alice --tenant globex ${endpoint}`);
        expect(await qed(`search user:alice --tenant globex --count ${endpoint}`)).toBe('2');
        expect(await qed(`search service:s1 --count ${endpoint}`)).toBe('100');
        expect(await qed(`search secret --count ${endpoint}`)).toBe('0');
        expect(await qed(`search login --tenant acme --quick ${endpoint}`)).toContain('login');
      });
      expect(await qed('search upgraded --count --from ./archive')).toBe('1');
    }),
  );

  it(
    'audits, searches and restores the archive',
    unpacked(fixture, async (qed) => {
      await qed('audit ./archive');
      expect(await qed('search login --count --from ./archive')).toBe('2');
      await qed('archive restore --from ./archive --path ./restored');
    }),
  );

  it(
    'verifies the saved proofs offline',
    unpacked(fixture, async (qed) => {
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

  it(
    'verifies the export of a period',
    unpacked(fixture, async (qed) => {
      await qed(`verify ./proofs/period --query action=StopLogging ${PERIOD}`);
    }),
  );

  it(
    'reports an accepted loss, and continues the log',
    unpacked(fixture, async (_, directory) => {
      const lossy = join(directory, 'lossy');
      await expect(qedIn(lossy, 'audit ./archive')).rejects.toThrow(
        /exited with 2[^]*versions 0 to 255 are lost/,
      );
      await withServer(lossy, async (endpoint) => {
        await qedIn(lossy, `add upgraded ${endpoint}`);
      });
    }),
  );
});
