// Logs that are large enough for a state snapshot, and checks of their copies.
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { isReady, type TestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { type Server, type ServerOptions } from '../../api/server.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';

export async function grow({ node }: Server, count: number): Promise<void> {
  const versions = versionsFrom((node.reader.version ?? -1) + 1, count);
  await node.writer.add(payloadRequest(versions.map((version) => `event ${version}`)));
}

export async function erase({ node }: Server, ...versions: readonly number[]): Promise<void> {
  await eraseEvents(node, { ranges: versions.map((version) => [version, version]), reason: 'test' });
}

/** A log of 611 events with a snapshot of the first 600, two of which were erased later. */
export async function startArchived({ start }: TestCluster) {
  const store = memoryObjectStore();
  const archive = { store, everyMs: 20 };
  const a = await start('a', { archive, segmentLength: 256 });
  await grow(a, 600);
  await until('the snapshot is published', () => manifestIn(store)?.snapshots.length === 1);
  await grow(a, 10);
  await erase(a, 5, 590);
  await until('the archive is purged', () => manifestIn(store)!.purged === 611);
  return { a, store, archive };
}

/** `outcomes` has the size of an installed snapshot, and the messages of failed attempts. */
export async function joinWith({ start }: TestCluster, name: string, options: Partial<ServerOptions>) {
  const outcomes: (number | string)[] = [];
  const logger = loggerTo((line) => {
    const size = /^installed a state snapshot of (\d+)/.exec(line)?.[1];
    if (size !== undefined) outcomes.push(Number(size));
    if (line.startsWith('could not install')) outcomes.push(line);
  });
  const server = await start(name, { ...options, logger });
  await until(`${name} is ready`, () => isReady(server));
  return { server, outcomes };
}

export async function contentOf({ node: { reader } }: Server, version = reader.version!) {
  await reader.linearize();
  const versions = [0, 5, 300, 550, 590, 599];
  const payloads = (await reader.payloads(versions)).map((row) => row && Buffer.from(row.payload).toString());
  const root = Buffer.from(reader.snapshot(version).historyDigest).toString('hex');
  return { root, payloads, erasedBy: versions.map(reader.erasedBy) };
}

/** At one version, because a cluster also logs changes of its members. */
export async function expectCopy(copy: Server, original: Server): Promise<void> {
  const { version } = copy.node.reader;
  expect(await contentOf(copy, version)).toEqual(await contentOf(original, version));
}
