import { memoryFiles } from '../../../testutils/fakes/memory-files.ts';
import { clientOf, withApi } from '../../../testutils/fixtures/api-client.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { withTestServer } from '../../../testutils/fixtures/test-server.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../base/errors.ts';
import { decodeUtf8, encodeUtf8 } from '../../crypto/encoding.ts';
import { createNodeArchive } from './node-archive.ts';

it('waits for the first published snapshot without reporting a failure', () =>
  withApi({}, async (api) => {
    const {
      node,
      metrics: { registry },
    } = api;
    await clientOf(api).add('a');
    const archive = createNodeArchive({
      files: memoryFiles(),
      everyMs: 5,
      node,
      logger: silent,
      now: Date.now,
      registry,
    });
    let polls = 0;
    archive.start(() => {
      if (polls++ < 3) throw new QedError('busy', 'this node has no published snapshot yet');
      return node.reader.latest().signedSnapshot.checkpoint;
    });
    await until('the event is archived', () => archive.size() === 1);
    await archive.close();
    expect(await registry.metrics()).toContain('qed_archive_failures_total 0');
  }));

it('shows a next that is newer than the checkpoint to the rollback check', () =>
  withApi({}, async (api) => {
    const { node, metrics } = api;
    const files = memoryFiles();
    const latest = () => node.reader.latest().signedSnapshot.checkpoint;
    for (const path of ['checkpoint', 'next']) {
      await clientOf(api).add(path);
      files.content.set(path, encodeUtf8(latest()));
    }
    const { registry } = metrics;
    const archive = createNodeArchive({ files, everyMs: 5, node, logger: silent, now: Date.now, registry });
    expect(await archive.mirror.checkpoint()).toBe(decodeUtf8(files.content.get('next')!));
    // A file that cannot be decoded must not disable the check.
    files.content.set('checkpoint', Uint8Array.of(0xff));
    expect(await archive.mirror.checkpoint()).toBe(latest());
  }));

it('reports a rollback of the archive while the log is idle', () =>
  withApi({}, async (api) => {
    const { node, metrics } = api;
    const { registry } = metrics;
    const files = memoryFiles();
    const latest = () => node.reader.latest().signedSnapshot.checkpoint;
    await clientOf(api).add('a');
    const old = encodeUtf8(latest());
    await clientOf(api).add('b');
    let time = Date.now();
    const now = (): number => (time += 60_000);
    const archive = createNodeArchive({ files, everyMs: 5, node, logger: silent, now, registry });
    const reports = (size: number) => async () =>
      (await registry.getSingleMetricAsString('qed_archived_events')).endsWith(` ${size}`);
    archive.start(latest);
    try {
      await until('the events are archived', reports(2));
      files.content.set('checkpoint', old);
      await until('the rollback is reported', reports(1));
      expect(await registry.metrics()).not.toContain('qed_archive_failures_total 0');
      files.content.set('checkpoint', encodeUtf8(latest()));
      await until('the archive is whole again', reports(2));
    } finally {
      await archive.close();
    }
  }));

it('refuses to start on the archive of another log, but starts during an outage', async () => {
  const files = memoryFiles();
  const start = (origin: string, through = files) =>
    withTestServer(({ vkey }) => Promise.resolve(vkey), {
      origin,
      archive: { files: through, everyMs: 60_000 },
    });
  const vkey = await start('one', {
    ...files,
    get: () => Promise.reject(new QedError('unreachable', 'down')),
  });
  files.content.set('log.vkey', encodeUtf8(`${vkey}\n`));
  await start('one');
  await expect(start('other')).rejects.toMatchObject({ code: 'archive-foreign' });
});
