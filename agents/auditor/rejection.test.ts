import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openRejection } from './rejection.ts';

it('passes a finding on to the next run', () =>
  withTempDir(async (path) => {
    const first = openRejection(path);
    first.keep('false labels');
    await first.close();
    expect([first.earlier, openRejection(path).earlier]).toEqual([undefined, 'false labels']);
  }));

it('fails to close if the finding is still not written', () =>
  withTempDir(async (parent) => {
    const path = join(parent, 'missing');
    const rejection = openRejection(path);
    rejection.keep('false labels');
    const closed = rejection.close().catch((error: unknown) => error);
    // Retries after the abort would not yield to timers. This ends them, so that the test fails.
    for (let turn = 0; turn < 100; turn++) await Promise.resolve();
    mkdirSync(path);
    expect(await closed).toMatchObject({ code: 'store-failed' });
    expect(String(await closed)).toContain(`cannot write ${join(path, 'rejected.txt')}`);
  }));
