// Runs a whole server on a real disk that is small or read-only. Errors are clear, no acknowledged
// event is lost, and the server works again once the cause is gone.
import { rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { versionsByDigest } from '../../../testutils/fixtures/versions-by-digest.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { whyNoTmpfs, withTmpfs, type Tmpfs } from '../../../testutils/fixtures/tmpfs.ts';
import { createClient, type Client } from '../../client/client.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { startServer, type Server, type ServerOptions } from './server.ts';
import {
  add,
  codeOf,
  isReady,
  joining,
  serverOptions,
  withTestCluster,
} from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { eraseEvents } from '../administration/erasure/service.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

const MIB = 1024 * 1024;
const BULK = 2_000;
const RESERVE = { reserveBytes: 4 * MIB };

const running = new Set<Server>();

/** Stops all running servers before the disk is unmounted. */
function withDisk(work: (disk: Tmpfs) => Promise<void>): Promise<void> {
  return withTmpfs('16m', async (disk) => {
    try {
      await work(disk);
    } finally {
      for (const server of running) await stop(server);
    }
  });
}

async function start(path: string, more: Partial<ServerOptions> = {}): Promise<Server> {
  const server = await startServer(serverOptions(path, more));
  running.add(server);
  return server;
}

async function stop(server: Server): Promise<void> {
  running.delete(server);
  await server.close();
}

const urlOf = ({ addresses }: Server): string => `http://${addresses.httpAddr!}`;

function clientOf(server: Server, sendPayloads = true): Client {
  const { vkey } = server.node.identity.signer;
  return createClient({ endpoints: [urlOf(server)], trust: vkey, primitives: NATIVE, sendPayloads });
}

interface Bulk {
  readonly key: Uint8Array;
  readonly events: readonly Uint8Array[];
  readonly digests: readonly Uint8Array[];
}

function makeBulk(): Bulk {
  const events = Array.from({ length: BULK }, () => Buffer.from(random.bytes(32)));
  return { key: Buffer.from(random.bytes(16)), events, digests: events.map(nativeDigest) };
}

/**
 * Adds events until a request fails. Puts each acknowledged bulk into the map with its first
 * version. Returns the error code and the bulk that was not acknowledged.
 */
async function fill(server: Server, acknowledged: Map<Bulk, number>): Promise<{ code: string; last: Bulk }> {
  for (;;) {
    const last = makeBulk();
    // Bypasses client retries to observe the error.
    const { status, json } = await readResponse(
      fetch(`${urlOf(server)}/events/bulk/digests`, {
        method: 'POST',
        headers: { 'content-type': 'application/octet-stream', 'idempotency-key': encodeHex(last.key) },
        body: Buffer.concat(last.digests),
      }),
    );
    if (status !== 201) return { code: z.object({ code: z.string() }).parse(json).code, last };
    acknowledged.set(last, z.object({ versions: z.array(z.int()) }).parse(json).versions[0]!);
  }
}

async function checkAcknowledged(server: Server, acknowledged: ReadonlyMap<Bulk, number>): Promise<void> {
  const places = await versionsByDigest(urlOf(server), (server.node.reader.version ?? -1) + 1);
  const client = clientOf(server);
  for (const [{ digests }, versionFirst] of acknowledged) {
    const found = digests.map((digest) => places.get(encodeHex(digest)));
    expect(found).toEqual(digests.map((_digest, at) => [versionFirst + at]));
    const proven = await client.membership({ eventDigest: digests[7]! });
    expect(proven).toMatchObject({ exists: true, verified: true, version: versionFirst + 7 });
  }
}

async function readResponse(pending: Promise<Response>) {
  const response = await pending;
  return {
    status: response.status,
    retryAfter: response.headers.get('retry-after'),
    json: await response.json(),
  };
}

/** Takes all free space at once, as another program might. Returns the file. */
function exhaust({ path }: Tmpfs): string {
  const file = join(path, 'filler');
  expect(() => writeFileSync(file, new Uint8Array(16 * MIB), { flag: 'a' })).toThrow('ENOSPC');
  return file;
}

const reason = whyNoTmpfs();
(reason === undefined ? describe : describe.skip)(
  `on a disk of its own${reason ? ` (skipped: ${reason})` : ''}`,
  () => {
    it('reports a full disk, still serves reads, and recovers without loss', () =>
      withDisk(async (disk) => {
        const path = join(disk.path, 'data');
        const ballast = join(disk.path, 'ballast');
        writeFileSync(ballast, new Uint8Array(8 * MIB));
        const acknowledged = new Map<Bulk, number>();

        const server = await start(path, RESERVE);
        const { code, last } = await fill(server, acknowledged);
        expect(code).toBe('store-full');
        expect(acknowledged.size).toBeGreaterThan(3);
        const body = JSON.stringify({ event: 'one more' });
        const headers = { 'content-type': 'application/json' };
        const full = { code: 'store-full' };
        expect(
          await readResponse(fetch(`${urlOf(server)}/events`, { method: 'POST', headers, body })),
        ).toMatchObject({ status: 503, retryAfter: '1', json: full });
        expect(await readResponse(fetch(`${urlOf(server)}/healthcheck`))).toMatchObject({
          status: 503,
          json: full,
        });
        await checkAcknowledged(server, acknowledged);
        await stop(server);

        // Without space, the server either refuses to start with a clear error or serves what it
        // has. Neither damages anything.
        exhaust(disk);
        expect(['accepted', 'store-full']).toContain(await codeOfPromise(start(path).then(stop)));

        rmSync(ballast);
        const again = await start(path);
        expect(again.node.health.status().isReady).toBe(true);
        const client = clientOf(again, false);
        // The unacknowledged batch is retried with its key and logged once.
        const { versionFirst } = await client.addBulk(last.events, { idempotencyKey: last.key });
        acknowledged.set(last, versionFirst);
        await client.add('one more');
        await checkAcknowledged(again, acknowledged);
        expect(again.node.reader.version).toBe(acknowledged.size * BULK);
      }));

    it('erases on a disk that another program has filled, and reopens after a failed write', () =>
      withDisk(async (disk) => {
        const path = join(disk.path, 'data');
        const server = await start(path, RESERVE);
        const { node } = server;
        const reserved = () => statSync(join(path, 'reserve'), { throwIfNoEntry: false })?.size;
        await until('the reserve is written', () => reserved() === RESERVE.reserveBytes);
        const erase = () => codeOfPromise(eraseEvents(server.node, { ranges: [[0, 0]], reason: 'r' }));
        await clientOf(server).addBulk(['erased', 'kept']);
        exhaust(disk);
        await until('an erasure succeeds', async () => (await erase()) === 'accepted');
        await until('a write fails', async () => {
          exhaust(disk);
          return (await erase()) !== 'accepted';
        });
        rmSync(exhaust(disk));
        await until('it has reopened', () => server.node !== node && isReady(server));
        const client = clientOf(server);
        await client.add('after');
        expect([(await client.event(0)).payloadStatus, (await client.event(1)).payloadStatus]).toEqual([
          'erased',
          'present',
        ]);
      }));

    it('rejects appends on every node while no majority has space', () =>
      withDisk((disk) =>
        withTestCluster(async (cluster) => {
          const ballast = join(disk.path, 'ballast');
          writeFileSync(ballast, new Uint8Array(13 * MIB));
          const a = await cluster.start('a');
          const b = await cluster.start('b', { ...joining(a), ...RESERVE, path: join(disk.path, 'b') });
          await until('a knows of the full disk', () => codeOf(a) === 'store-full');
          rmSync(ballast);
          await until('both are ready', () => isReady(a) && isReady(b));
          expect((await add(b, 'after')).status).toBe(201);
        }),
      ));

    it('reports a read-only disk and resumes once it is writable', () =>
      withDisk(async (disk) => {
        const path = join(disk.path, 'data');
        const server = await start(path);
        const { version } = await clientOf(server).add('before');
        await stop(server);
        disk.setReadOnly(true);
        for (const directory of [path, join(disk.path, 'new')]) {
          expect(await codeOfPromise(start(directory).then(stop))).toBe('store-failed');
        }
        disk.setReadOnly(false);
        const again = await start(path);
        expect(await clientOf(again).membership({ payload: 'before' })).toMatchObject({
          exists: true,
          version,
        });
        expect(await clientOf(again).add('after')).toMatchObject({ version: version + 1 });
      }));
  },
);
