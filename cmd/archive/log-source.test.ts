// Archives a log with stored payloads over HTTP, using only read access.
import { join } from 'node:path';
import { memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { found } from '../../testutils/fixtures/wait-until.ts';
import { createArchiver } from '../../src/archive/archiver.ts';
import { concat, encodeUtf8 } from '../../src/crypto/encoding.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { singleKey } from '../../src/http/auth.ts';
import { startServer, type Server } from '../../src/server/server.ts';
import { openSource } from './locations.ts';
import { serverOptions } from '../../testutils/fixtures/servers.ts';
import { eraseEvents } from '../../src/features/erasure/service.ts';
import { type PayloadItem } from '../../src/replay/log-source.ts';
import { archivedPayloads } from '../../testutils/fixtures/archived-payloads.ts';
import { auditArchive } from '../../testutils/fixtures/audit-archive.ts';

const KEY = 'a key that is long enough for everybody';

async function withLog(
  work: (server: Server, archive: (into: MemoryFiles) => Promise<void>) => Promise<void>,
): Promise<void> {
  await withTempDir(async (directory) => {
    const server = await startServer(
      serverOptions(join(directory, 'data'), {
        origin: 'example.org/log',
        storeEvents: true,
        access: () => ({ keys: [singleKey(KEY)], readsNeedKey: true }),
      }),
    );
    const url = `http://${server.addresses.httpAddr}`;
    const { verifier: log } = server.node.identity.signer;
    try {
      await work(server, async (files) => {
        const source = await openSource(url, '--from', log, { 'api-key': KEY });
        try {
          const archiver = createArchiver({ ...source, files, log, hash, stepEvents: 300 });
          const size = server.node.reader.version! + 1;
          await found('all is published', async () =>
            (await archiver.advance())?.size === size ? size : undefined,
          );
        } finally {
          await source.close();
        }
      });
    } finally {
      await server.close();
    }
  });
}

async function add({ node }: Server, events: readonly Uint8Array[], label?: string): Promise<number> {
  const labels = label === undefined ? undefined : events.map(() => [label]);
  const eventDigests = concat(...events.map(hash.digest));
  return (await node.writer.add({ key: undefined, eventDigests, events, ...(labels && { labels }) }))
    .versionFirst;
}

it('archives payloads and propagates later erasures', () =>
  withLog(async (server, archive) => {
    const files = memoryFiles();
    const secret = encodeUtf8('a secret');
    const large = [1, 2, 3].map((byte) => new Uint8Array(900_000).fill(byte));
    const many = Array.from({ length: 600 }, (_, at) => encodeUtf8(`event ${at}`));
    await add(server, [secret, ...many]);
    await add(server, large);
    await add(server, [encodeUtf8('filed')], 'a label');
    const again = await add(server, [secret]);
    await archive(files);
    // Large events would take long to compare byte by byte.
    const short = (item: PayloadItem) =>
      item && 'payload' in item ? { ...item, payload: hash.digest(item.payload) } : item;
    const filed = encodeUtf8('filed');
    const expected: PayloadItem[] = [secret, ...many, ...large, filed, secret].map((payload) => ({
      payload,
      labels: payload === filed ? ['a label'] : [],
    }));
    const all = async (from = files) => (await archivedPayloads(from, again + 1)).map(short);
    expect(await all()).toEqual(expected.map(short));

    const { version: by } = await eraseEvents(server.node, { ranges: [[0, 0]], reason: 'on request' });
    await archive(files);
    const erased = expected.with(0, { erasedBy: by });
    expect(await all()).toEqual(erased.map(short));
    const log = server.node.identity.signer.verifier;
    await auditArchive({ files, log });
    // A new archive records the erasure and the version that logged it.
    const fresh = memoryFiles();
    await archive(fresh);
    expect(await all(fresh)).toEqual(erased.map(short));
  }));
