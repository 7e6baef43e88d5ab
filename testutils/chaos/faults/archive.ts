// The archive of the fault suite: a directory or a SeaweedFS bucket that can be made unavailable.
import { once } from 'node:events';
import { mkdirSync, renameSync, symlinkSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { join } from 'node:path';
import { openDirectory } from '../../../src/server/archive/store/directory.ts';
import { type ObjectStore } from '../../../src/server/archive/store/object-store.ts';
import { openBucket } from '../../../src/server/archive/store/s3.ts';
import { noObjectStore, startObjectStore } from '../../e2e/harness/object-store.ts';
import { objectContains } from '../../fixtures/files-containing.ts';

export interface FaultArchive {
  /** The value of --archive. */
  readonly location: string;
  /** What else a process needs to reach it. */
  readonly env: Readonly<Record<string, string>>;
  /** For the checks. */
  readonly store: ObjectStore;
  readonly setAvailable: (isAvailable: boolean) => void;
  readonly close: () => Promise<void>;
}

/** The archive is behind a symbolic link, so that it can be detached atomically. */
export function directoryArchive(directory: string): FaultArchive {
  function setAvailable(isAvailable: boolean): void {
    symlinkSync(isAvailable ? 'volume' : '/dev/null', join(directory, 'mount.new'));
    renameSync(join(directory, 'mount.new'), join(directory, 'mount'));
  }
  mkdirSync(join(directory, 'volume'));
  setAvailable(true);
  const location = join(directory, 'mount', 'archive');
  const store = openDirectory(location);
  return { location, env: {}, store, setAvailable, close: store.close };
}

/** Nodes reach the bucket through a proxy on `host`. An outage also cuts requests in flight. */
export async function bucketArchive(host: string): Promise<FaultArchive> {
  if (noObjectStore) throw new Error(`cannot use --s3: ${noObjectStore}`);
  const server = await startObjectStore();
  const target = new URL(server.env['AWS_ENDPOINT_URL']!);
  const sockets = new Set<Socket>();
  let isUp = true;
  const proxy = createServer({ noDelay: true }, (client) => {
    if (!isUp) return void client.destroy();
    const upstream = connect({ host: target.hostname, port: Number(target.port), noDelay: true });
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      sockets.add(from);
      from.on('error', () => to.destroy()).on('close', () => sockets.delete(from));
      from.pipe(to);
    }
  });
  await once(proxy.listen(0, host), 'listening');
  const endpoint = `http://${host}:${(proxy.address() as AddressInfo).port}`;
  const store = openBucket(server.bucket('log'));
  function setAvailable(isAvailable: boolean): void {
    isUp = isAvailable;
    if (!isUp) for (const socket of sockets) socket.destroy();
  }
  return {
    location: 's3://bucket/log',
    env: { ...server.env, AWS_ENDPOINT_URL: endpoint, AWS_ALLOW_HTTP: 'true' },
    store,
    setAvailable,
    async close() {
      setAvailable(false);
      proxy.close();
      await store.close();
      await server.close();
    },
  };
}

/** Restarts if an object is deleted during the scan, since its content may have moved. */
export async function objectsContaining(store: ObjectStore, texts: readonly Buffer[]): Promise<string[]> {
  const found: string[] = [];
  for await (const name of store.list('')) {
    const stored = await store.get(name);
    if (!stored) return objectsContaining(store, texts);
    if (texts.some((text) => objectContains(name, stored.bytes, text))) found.push(`${store.name}/${name}`);
  }
  return found;
}
