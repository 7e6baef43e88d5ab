// Archives and restores a log with payloads. Erased payloads must be absent.
import { join } from 'node:path';
import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { manifestIn, storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { startServer, type Server } from '../../api/server.ts';
import { restore } from '../../recovery/restore.ts';
import { serverOptions } from '../../../../testutils/fixtures/servers.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { TABLES } from '../../administration/tables.ts';

function start(path: string, store: MemoryObjectStore, logKeyPath?: string): Promise<Server> {
  return startServer(
    serverOptions(path, {
      logKeyPath,
      origin: 'example.org/log',
      archive: { store, everyMs: 50 },
    }),
  );
}

async function add({ node }: Server, text: string): Promise<number> {
  const event = encodeUtf8(text);
  return (await node.writer.add({ key: undefined, eventDigests: hash.digest(event), events: [event] }))
    .versionFirst;
}

const archivedSize = (store: MemoryObjectStore): number => manifestIn(store)?.size ?? 0;

it('restores payloads except erased ones, and never writes to the archive', () =>
  withTempDir(async (directory) => {
    const store = memoryObjectStore();
    const path = join(directory, 'first');
    const server = await start(path, store);
    const { node } = server;
    const log = node.identity.signer.verifier;
    const secret = await add(server, 'a secret');
    await Promise.all(Array.from({ length: 300 }, (_, at) => add(server, `event ${at}`)));
    const again = await add(server, 'a secret');
    await until('the archive has it', () => archivedSize(store) > again);
    expect(storeContains(store, 'a secret')).toBe(true);

    const { version: by } = await eraseEvents(node, {
      ranges: [
        [secret, secret],
        [again, again],
      ],
      reason: 'on request',
    });
    const last = await add(server, 'the last one');
    await until('the archive has that too', () => archivedSize(store) > last);
    await server.close();
    expect(storeContains(store, 'a secret')).toBe(false);

    const copy = join(directory, 'copy');
    await restore({ tables: TABLES, files: archiveFiles(store), path: copy, log, hash });
    store.calls.length = 0;
    const restored = await start(copy, store, join(path, 'log_key.pem'));
    expect((await restored.node.reader.payloads([17]))[0]?.payload).toEqual(encodeUtf8('event 16'));
    expect(await restored.node.reader.payloads([secret, again])).toEqual([undefined, undefined]);
    for (const version of [secret, again]) expect(restored.node.reader.erasedBy(version)).toBe(by);
    expect((await restored.node.reader.payloads([last]))[0]?.payload).toEqual(encodeUtf8('the last one'));
    await restored.close();
    expect(store.calls.filter(({ method }) => !method.startsWith('get'))).toEqual([]);
  }));
