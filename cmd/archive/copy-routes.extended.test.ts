// Every command that copies a log either copies and counts its payloads, or does not succeed.
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { createCosigner } from '../../src/core/crypto/signer.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { add, addDigest, withTestCluster, type TestCluster } from '../../testutils/fixtures/servers.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { filesContaining } from '../../testutils/fixtures/files-containing.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { archiveCommand } from './archive.ts';
import { auditCommand } from '../audit/audit.ts';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';

const KEY = '-k key-of-the-operator';
const success = (payloads: object) => ({ exitCode: 0, verified: true, payloads });
const incomplete = (code: string) => ({ exitCode: 2, verified: false, error: { code } });

async function startLog({ path, start }: TestCluster, sendsPayloads = true) {
  const store = openDirectory(join(path, 'archive'));
  const server = await start('log', { archive: { store, everyMs: 20 } });
  const url = `http://${server.addresses.httpAddr}`;
  const published = () =>
    until('the log is archived', async () => {
      const manifest = await store.get('manifest');
      return manifest !== undefined && parseManifest(manifest.bytes).size === server.node.reader.version! + 1;
    });
  for (const event of ['one', 'two', 'three']) await (sendsPayloads ? add : addDigest)(server, event);
  await published();
  /** In the command line, `~` is the test's directory. */
  const text = (line: string) =>
    runCommand(
      [archiveCommand, auditCommand],
      [
        ...line.split(' ').map((word) => word.replace('~', path)),
        ...(line.includes('--trust') ? [] : ['--vkey', server.node.identity.signer.vkey]),
      ],
    );
  async function qed(line: string): Promise<object> {
    const { out, err, exitCode } = await text(`${line} --json`);
    return { exitCode, ...(JSON.parse(out || err) as object) };
  }
  return { server, url, published, text, qed };
}

it.each([true, false])('copies and counts payloads on every route (stored: %s)', (stored) =>
  withTestCluster(async (context) => {
    const { url, qed } = await startLog(context, stored);
    const counts = { present: stored ? 3 : 0, erased: 0, expired: 0, withheld: 0 };
    for (const line of [
      'archive copy --from ~/archive --to ~/copy',
      'audit ~/copy',
      `audit ${url} --payloads ${KEY}`,
      'archive restore --from ~/copy -p ~/from-copy',
      `archive restore --from ${url} -p ~/from-node ${KEY}`,
    ])
      expect({ line, ...(await qed(line)) }).toMatchObject({ line, ...success(counts) });
    for (const name of ['from-copy', 'from-node']) {
      const { node } = await context.start(name);
      expect((await node.reader.payloads([2]))[0]?.payload).toEqual(stored ? encodeUtf8('three') : undefined);
    }
  }),
);

it('does not succeed without access to the source', () =>
  withTestCluster(async (context) => {
    const { url, qed, text } = await startLog(context);
    expect(await qed(`archive restore --from ${url} -p ~/data`)).toMatchObject(incomplete('unauthorized'));
    expect(await qed('archive copy --from ~/nowhere --to ~/copy')).toMatchObject(incomplete('not-found'));
    expect(await text(`archive copy --from ${url} --to ~/copy`)).toMatchObject({ exitCode: 64 });
    expect(await readdir(context.path)).not.toContain('copy');
  }));

it('propagates erasures to a copy, and replaces the objects that it has lost', () =>
  withTestCluster(async (context) => {
    const { server, published, qed } = await startLog(context);
    const copy = 'archive copy --from ~/archive --to ~/copy';
    await qed(copy);
    await qed('archive restore --from ~/copy -p ~/data --no-payloads');
    expect(await qed('archive restore --from ~/copy -p ~/data')).toMatchObject(success({ present: 3 }));

    const payloads = join(context.path, 'copy/payloads');
    expect(filesContaining(payloads, encodeUtf8('three'))).toHaveLength(1);
    await eraseEvents(server.node, { ranges: [[2, 2]], reason: 'on request' });
    await published();
    expect(await qed(copy)).toMatchObject(success({ present: 2, erased: 1 }));
    expect(filesContaining(payloads, encodeUtf8('three'))).toEqual([]);

    await rm(payloads, { recursive: true });
    for (const line of [
      'archive copy --from ~/copy --to ~/other',
      'audit ~/copy',
      'archive restore --from ~/copy -p ~/partial',
    ])
      expect({ line, ...(await qed(line)) }).toMatchObject({ line, exitCode: 2, verified: false });
    await qed(copy);
    expect(await qed('audit ~/copy')).toMatchObject(success({ present: 2, erased: 1 }));
  }));

it('gives the same audit verdict as text, JSON, HTML and exit code', () =>
  withTestCluster(async (context) => {
    const { server, url, text, qed } = await startLog(context);
    const cosigners = { met: server.node.identity.cosigner, unmet: createCosigner('witness', keyOfSeed(9)) };
    for (const [name, { vkey }] of Object.entries(cosigners))
      await writeFile(
        join(context.path, name),
        `log ${server.node.identity.signer.vkey}\nwitness w ${vkey}\nquorum w\n`,
      );
    for (const [args, exitCode, verdict, summary, detail] of [
      [`${url} ${KEY} --trust ~/met`, 0, 'verified', 'OK', 'quorum cosigned'],
      [`${url} ${KEY} --trust ~/unmet`, 2, 'incomplete', 'INCOMPLETE', 'cosignatures-missing'],
      [`${url} --payloads`, 2, 'incomplete', 'INCOMPLETE', 'unauthorized'],
      ['~/nowhere', 2, 'incomplete', 'INCOMPLETE', 'unreachable'],
    ] as const) {
      const json = await qed(`audit ${args}`);
      const ran = await text(`audit ${args} --report ~/report.html`);
      const html = await readFile(join(context.path, 'report.html'), 'utf8');
      expect(json).toMatchObject({ exitCode, verdict: { status: verdict } });
      expect(ran.exitCode).toBe(exitCode);
      expect(ran.out).toContain(`Verify: ${summary}`);
      expect(html).toContain(`class="verdict ${verdict}"`);
      for (const output of [JSON.stringify(json), ran.out, html]) expect(output).toContain(detail);
    }
  }));
