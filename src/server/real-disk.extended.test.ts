// Runs a whole server on a real disk that is small or read-only. Errors are clear, no acknowledged
// event is lost, and the server works again once the cause is gone.
import { randomBytes } from 'node:crypto';
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { versionsByDigest } from '../../testutils/fixtures/versions-by-digest.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { whyNoTmpfs, withTmpfs, type Tmpfs } from '../../testutils/fixtures/tmpfs.ts';
import { createClient, type Client } from '../client/client.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { startServer, type Server } from './server.ts';
import { serverOptions } from '../../testutils/fixtures/servers.ts';

const MIB = 1024 * 1024;
const BULK = 2_000;

const running = new Set<Server>();

/** Stops all running servers before the disk is unmounted. */
function withDisk(work: (disk: Tmpfs) => Promise<void>): Promise<void> {
  return withTmpfs('10m', async (disk) => {
    try {
      await work(disk);
    } finally {
      for (const server of running) await stop(server);
    }
  });
}

async function start(path: string): Promise<Server> {
  const server = await startServer(serverOptions(path));
  running.add(server);
  return server;
}

async function stop(server: Server): Promise<void> {
  running.delete(server);
  await server.close();
}

const urlOf = ({ addresses }: Server): string => `http://${addresses.httpAddr!}`;

function clientOf(server: Server): Client {
  const { vkey } = server.node.identity.signer;
  return createClient({ endpoints: [urlOf(server)], trust: vkey, primitives: NATIVE });
}

interface Bulk {
  readonly key: Uint8Array;
  readonly digests: readonly Uint8Array[];
}

const makeBulk = (): Bulk => ({
  key: randomBytes(16),
  digests: Array.from({ length: BULK }, () => randomBytes(32)),
});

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

const reason = whyNoTmpfs();
(reason === undefined ? describe : describe.skip)(
  `on a disk of its own${reason ? ` (skipped: ${reason})` : ''}`,
  () => {
    it('reports a full disk, still serves reads, and recovers without loss', () =>
      withDisk(async (disk) => {
        const path = join(disk.path, 'data');
        const ballast = join(disk.path, 'ballast');
        writeFileSync(ballast, new Uint8Array(6 * MIB));
        const acknowledged = new Map<Bulk, number>();

        const server = await start(path);
        const { code, last } = await fill(server, acknowledged);
        expect(['store-full', 'outcome-unknown']).toContain(code);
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
        expect(statfsSync(disk.path).bavail * statfsSync(disk.path).bsize).toBeLessThan(MIB);
        expect(['accepted', 'store-full']).toContain(await codeOfPromise(start(path).then(stop)));

        rmSync(ballast);
        const again = await start(path);
        expect(again.node.health.status().isReady).toBe(true);
        const client = clientOf(again);
        // The unacknowledged batch is retried with its key and logged once.
        const { versionFirst } = await client.addDigests(last.digests, { idempotencyKey: last.key });
        acknowledged.set(last, versionFirst);
        await client.add('one more');
        await checkAcknowledged(again, acknowledged);
        expect(again.node.reader.version).toBe(acknowledged.size * BULK);
      }));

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
        expect(await clientOf(again).membership({ event: 'before' })).toMatchObject({
          exists: true,
          version,
        });
        expect(await clientOf(again).add('after')).toMatchObject({ version: version + 1 });
      }));
  },
);
