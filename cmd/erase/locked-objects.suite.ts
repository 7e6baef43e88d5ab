// What qed erase and the metrics report if Object Lock retains a replaced object.
import { join } from 'node:path';
import { type ObjectStore } from '../../src/server/archive/store/object-store.ts';
import { fill, SEGMENTS } from '../../testutils/fixtures/damaged-log.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { openArchive } from '../../src/server/archive/open-archive.ts';
import { eraseCommand } from './erase.ts';

/** `lock` returns the end of the lock on a sealed payloads object, which it may first create. */
export function expectLocksReported(
  store: ObjectStore,
  lock: (name: string) => number | Promise<number>,
): Promise<void> {
  return withTestCluster(async ({ path, start }) => {
    const server = await start('a', { archive: { store, everyMs: 20 }, ...SEGMENTS });
    const { httpAddr, metricsAddr } = server.addresses;
    const flags = ['-e', `http://${httpAddr}`, '-k', OPERATOR_KEY, '--trust', join(path, 'log_key.pem.pub')];
    const erase = (...more: string[]) =>
      runCommand(eraseCommand, ['erase', '--reason', 'r', ...flags, ...more]);
    const metrics = async () => (await fetch(`http://${metricsAddr}/metrics`)).text();
    await fill(server);
    await until('the log is archived', async () => (await metrics()).includes('qed_archived_events 1100\n'));
    const { segments } = await openArchive(store, server.node.identity.signer.verifier);
    const end = await lock(segments[0]!.objects.find(({ kind }) => kind === 'payloads')!.name);
    const mention = `1 object of the archive that may contain the payloads, until ${new Date(end).toISOString()}`;

    const locked = await erase('--version', '7');
    expect([locked.exitCode, locked.out]).toEqual([2, expect.stringContaining(mention)]);
    expect(await metrics()).toContain('qed_archive_locked_objects 1\n');
    expect(await metrics()).toContain(`qed_archive_locked_until_seconds ${end / 1000}\n`);
    expect(await metrics()).toContain('qed_unpurged_erasure_seconds 0\n');

    const inTail = await erase('--version', '1099');
    expect([inTail.exitCode, inTail.out]).toEqual([0, expect.not.stringContaining('Object Lock')]);

    // The last request of an erasure by query reports the locks of the earlier ones.
    const response = await fetch(`http://${httpAddr}/erasures`, {
      method: 'POST',
      headers: { 'api-key': OPERATOR_KEY, 'content-type': 'application/json', 'qed-origin': 'log' },
      body: JSON.stringify({ ranges: [[1098, 1098]], reason: 'r', since: 1100 }),
    });
    expect(await response.json()).toMatchObject({ archived: true, locked: { objects: 1, until: end } });

    const byQuery = await erase('--query', '"event 8."', '--yes');
    expect([byQuery.exitCode, byQuery.out]).toEqual([2, expect.stringContaining('Incomplete: Object Lock')]);

    // A repeat finds no match, or only one whose object is not locked.
    for (const query of ['"event 8."', '"event 1097."']) {
      const again = await erase('--query', query, '--yes');
      expect([again.exitCode, again.out]).toEqual([2, expect.stringContaining('Incomplete: Object Lock')]);
    }
  });
}
