// Every command that copies a log either copies and counts its payloads, or does not succeed.
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openDirectory } from '../../src/archive/directory.ts';
import { buildMirror } from '../../src/archive/mirror-server.ts';
import { encodeUtf8 } from '../../src/crypto/encoding.ts';
import { createCosigner } from '../../src/crypto/signer.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { add, withTestCluster, type TestCluster } from '../../testutils/fixtures/servers.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { found } from '../../testutils/fixtures/wait-until.ts';
import { addArchive } from './archive.ts';
import { addAudit } from '../audit/audit.ts';
import { eraseEvents } from '../../src/features/erasure/service.ts';

const KEY = '-k key-of-the-operator';
const success = (payloads: object) => ({ exitCode: 0, verified: true, payloads });
const incomplete = (code: string) => ({ exitCode: 2, verified: false, error: { code } });

async function startLog({ path, start }: TestCluster, storeEvents = true) {
  const server = await start('log', { storeEvents });
  const url = `http://${server.addresses.httpAddr}`;
  const published = () =>
    found('the checkpoint is published', async () => {
      const note = await (await fetch(`${url}/checkpoint`)).text();
      return note.includes(`\n${server.node.reader.version! + 1}\n`) ? note : undefined;
    });
  for (const event of ['one', 'two', 'three']) await add(server, event);
  await published();
  /** In the command line, `~` is the test's directory. */
  const text = (line: string) =>
    runCommand(
      (main, context) => [addArchive, addAudit].reduce((argv, one) => one(argv, context), main),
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
      `archive --from ${url} --to ~/archive ${KEY}`,
      'archive --from ~/archive --to ~/copy',
      'audit ~/copy',
      `audit ${url} --events ${KEY}`,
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

it('needs a vkey unless the source is a node on this machine', () =>
  withTestCluster(async (context) => {
    const { server, url } = await startLog(context);
    const sync = (from: string) =>
      runCommand(addArchive, [
        'archive',
        '--from',
        from,
        '--to',
        join(context.path, 'copy'),
        ...KEY.split(' '),
      ]);
    const local = await sync(url);
    expect([local.exitCode, local.err]).toEqual([
      0,
      expect.stringContaining(server.node.identity.signer.vkey),
    ]);
    for (const from of ['http://example.org', `${url},http://example.org`, join(context.path, 'copy')])
      expect(await sync(from)).toMatchObject({ exitCode: 64 });
  }));

it('does not succeed if payloads are denied or withheld, unless they are excluded', () =>
  withTestCluster(async (context) => {
    const { url, qed } = await startLog(context);
    await qed(`archive --from ${url} --to ~/full ${KEY}`);
    await qed('archive --from ~/full --to ~/public --public-only');
    const mirror = await buildMirror({ files: openDirectory(join(context.path, 'full')), logger: silent });
    try {
      let runs = 0;
      for (const [source, code] of [
        [url, 'unauthorized'],
        [await mirror.listen({ host: '127.0.0.1', port: 0 }), 'header-missing'],
        ['~/public', 'header-missing'],
      ] as const)
        for (const line of [`archive --from ${source} --to`, `archive restore --from ${source} -p`]) {
          expect(await qed(`${line} ~/${runs++}`)).toMatchObject(incomplete(code));
          if (!line.startsWith('archive restore'))
            expect(await qed(`${line} ~/${runs++} --public-only`)).toMatchObject(success({ present: 0 }));
        }
    } finally {
      await mirror.close();
    }
    expect(await qed('archive --from ~/nowhere --to ~/empty')).toMatchObject(incomplete('log-empty'));
  }));

it('adds payloads to an earlier copy, and propagates erasures', () =>
  withTestCluster(async (context) => {
    const { server, url, published, qed } = await startLog(context);
    const [fromNode, copy] = [
      `archive --from ${url} --to ~/full ${KEY}`,
      'archive --from ~/full --to ~/copy',
    ];
    await qed(fromNode);
    await qed(`${copy} --no-events`);
    for (const line of [
      'archive --from ~/copy --to ~/a',
      'audit ~/copy',
      'archive restore --from ~/copy -p ~/c',
      'archive restore --from ~/copy -p ~/c',
    ])
      expect(await qed(line)).toMatchObject({ exitCode: 2, payloads: { withheld: 3 } });
    expect(await qed(copy)).toMatchObject(success({ withheld: 0 }));
    expect(await qed('audit ~/copy')).toMatchObject(success({ present: 3 }));

    await qed('archive restore --from ~/full -p ~/data --no-events');
    expect(await qed('archive restore --from ~/full -p ~/data')).toMatchObject(success({ present: 3 }));

    await eraseEvents(server.node, { ranges: [[2, 2]], reason: 'on request' });
    await published();
    await qed(fromNode);
    await qed(copy);
    const piece = join(context.path, 'copy/private/payloads/000/0');
    expect(await readFile(piece, 'latin1')).not.toContain('three');

    expect(await qed('archive clean --from ~/copy')).toMatchObject({ exitCode: 0, removed: 2 });
    expect(await qed('audit ~/copy')).toMatchObject(success({ present: 2, erased: 1 }));

    await rm(piece);
    expect(await qed('audit ~/copy')).toMatchObject({
      exitCode: 2,
      payloads: { withheld: 3 },
    });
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
      [`${url} --events`, 2, 'incomplete', 'INCOMPLETE', 'unauthorized'],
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

it('rejects an archive without a format file without modifying it', () =>
  withTestCluster(async (context) => {
    const { url, qed, text } = await startLog(context);
    expect(await qed(`archive --from ${url} --to ~/old ${KEY}`)).toMatchObject({
      exitCode: 0,
    });
    for (const name of ['format', 'private']) await rm(join(context.path, 'old', name), { recursive: true });
    const list = () => readdir(join(context.path, 'old'), { recursive: true });
    const before = await list();
    for (const line of [
      `archive --from ${url} --to ~/old ${KEY}`,
      'archive --from ~/old --to ~/new',
      'archive clean --from ~/old',
      'archive restore --from ~/old -p ~/new',
      'audit ~/old',
    ]) {
      const { exitCode, out, err } = await text(line);
      expect(exitCode).not.toBe(0);
      expect(out + err).toContain('no "format" file');
    }
    expect(await list()).toEqual(before);
    expect(await readdir(context.path)).not.toContain('new');
  }));
