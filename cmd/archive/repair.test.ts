// What qed archive repair says about an edit, and about the part that a follower leaves out.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Server } from '../../src/server/api/server.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { replaceMethod } from '../../testutils/fakes/replace-method.ts';
import { editedCopy, segmentFiles } from '../../testutils/fixtures/damaged-log.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { isReady, joining, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { archiveCommand } from './archive.ts';

/** The payload cannot be compressed, so a test can find it in the files. */
const PAYLOAD = seededRandom(1).bytes(40_000);
const FINDING = /ATTENTION: someone has edited \d+\.payloads \(version 0\)/;

async function repair(server: Server, ...more: string[]) {
  await until('the node is ready', () => isReady(server));
  const flags = ['-k', OPERATOR_KEY, '--mgmt-endpoint', server.addresses.mgmtAddr!];
  return runCommand(archiveCommand, ['archive', 'repair', ...flags, ...more]);
}

async function appendAndEdit(leader: Server, path: string): Promise<void> {
  await until('the node is ready', () => isReady(leader));
  const { eventDigests, events } = payloadRequest([PAYLOAD]);
  await leader.node.writer.add({ key: undefined, eventDigests, events });
  await until('the payload is edited', () =>
    segmentFiles(path, /payloads/).some((file) => {
      const edited = editedCopy(readFileSync(file), PAYLOAD.subarray(1000, 1020));
      if (edited) writeFileSync(file, edited);
      return edited;
    }),
  );
}

it("repairs a follower's own files, and calls that incomplete, because the archive is unchecked", () =>
  withTestCluster(async ({ path, start }) => {
    const archive = { store: memoryObjectStore(), everyMs: 20 };
    const a = await start('a', { archive });
    const b = await start('b', { archive, ...joining(a) });
    const clean = await repair(b);
    expect([clean.exitCode, clean.out.includes('ATTENTION')]).toEqual([2, false]);
    expect(clean.out).toMatch(
      new RegExp(`Not checked: the archive.*--mgmt-endpoint ${a.addresses.mgmtAddr!}`),
    );

    await appendAndEdit(a, join(path, 'b'));
    const edited = await repair(b);
    expect([edited.exitCode, edited.out]).toEqual([2, expect.stringContaining('Repaired: 1.')]);
    expect(edited.out).toMatch(FINDING);
    const onLeader = await repair(a);
    expect([onLeader.exitCode, onLeader.out.includes('Not checked')]).toEqual([0, false]);

    const lossy = await repair(b, '--accept-data-loss');
    expect([lossy.exitCode, lossy.err]).toEqual([2, expect.stringContaining('the archive was not checked')]);
    const { health } = b.node;
    const name = 'payloads/0000000000000000-1-1-0000000000000000';
    replaceMethod(health, 'status', (status) => ({
      ...status(),
      damage: [{ name, kind: 'payloads' as const, first: 0, end: 1 }],
    }));
    const damaged = await repair(b);
    expect([damaged.exitCode, damaged.err]).toEqual([2, expect.stringContaining(name)]);
  }));

it('names an edit that it cannot repair', () =>
  withTestCluster(async ({ path, start }) => {
    const a = await start('a');
    await appendAndEdit(a, join(path, 'a'));
    const { exitCode, err } = await repair(a);
    expect([exitCode, err]).toEqual([2, expect.stringContaining('no intact copy')]);
    expect(err).toMatch(FINDING);
  }));
