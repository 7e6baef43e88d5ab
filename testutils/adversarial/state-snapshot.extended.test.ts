// Someone with the signing key removes one row from the archive's state snapshot, so that the
// revocation of an admin key seems to have changed nothing.
import { join } from 'node:path';
import { encodeManifest } from '../../src/server/archive/manifest.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { formatVkey, LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { TABLES } from '../../src/server/administration/tables.ts';
import { grow, joinWith } from '../../src/server/runtime/snapshot/join.suite.ts';
import { readLogKey } from '../../src/server/runtime/startup/identity.ts';
import { recover } from '../../src/server/recovery/recover.ts';
import { restore } from '../../src/server/recovery/restore.ts';
import { type Server } from '../../src/server/api/server.ts';
import { memoryObjectStore } from '../fakes/memory-object-store.ts';
import { auditArchive } from '../fixtures/audit-archive.ts';
import { joining, OPERATOR_KEY, withTestCluster, type TestCluster } from '../fixtures/servers.ts';
import { manifestIn } from '../fixtures/store-contents.ts';
import { until } from '../fixtures/wait-until.ts';
import { forgeArchivedSnapshot, replaceRow } from './forgeries/forged-snapshot.ts';

const REJECTED: unknown = expect.stringMatching(
  /state snapshot is invalid: the configuration change .* is missing/,
);

function request({ addresses }: Server, key: string, method: string, path: string, body?: object) {
  const headers = { 'api-key': key, ...(body && { 'content-type': 'application/json' }) };
  return fetch(`http://${addresses.httpAddr}${path}`, {
    method,
    headers,
    body: body ? JSON.stringify(body) : null,
  });
}

async function forgedArchive(cluster: TestCluster) {
  const store = memoryObjectStore();
  const a = await cluster.start('a', { archive: { store, everyMs: 20 }, segmentLength: 256 });
  const created = await request(a, OPERATOR_KEY, 'POST', '/keys', { name: 'former', scopes: ['admin'] });
  const { key } = (await created.json()) as { key: string };
  const statusOfKey = async (server: Server) =>
    (await request(server, key, 'GET', '/events/5?detail=payloads')).status;
  await grow(a, 10);
  expect(await statusOfKey(a)).toBe(200);
  expect((await request(a, OPERATOR_KEY, 'POST', '/keys/former/revoke', {})).ok).toBe(true);
  await grow(a, 300);
  await until('the snapshot is published', () => manifestIn(store)?.snapshots.length === 1);
  const { signer } = a.node.identity;
  // A copy, because the node would replace a manifest that it did not write.
  const forged = memoryObjectStore(new Map(store.content));
  forgeArchivedSnapshot(
    forged,
    signer,
    replaceRow('Y', () => []),
  );
  const options = { files: archiveFiles(forged), path: join(cluster.path, 'copy'), log: signer.verifier };
  return { a, store, forged, options, statusOfKey };
}

it('does not revive a revoked key on a node that joins', () =>
  withTestCluster(async (cluster) => {
    const { a, forged, statusOfKey } = await forgedArchive(cluster);
    const { server, outcomes } = await joinWith(cluster, 'b', { ...joining(a), bootstrapFrom: forged });
    expect(await statusOfKey(server)).toBe(401);
    expect(outcomes[0]).toEqual(REJECTED);
  }));

it('does not revive a revoked key in a restore', () =>
  withTestCluster(async (cluster) => {
    const { options, statusOfKey } = await forgedArchive(cluster);
    const restored = await restore({ ...options, tables: TABLES, hash });
    expect(await statusOfKey(await cluster.start('copy'))).toBe(401);
    expect(restored).toMatchObject({ before: 0, skipped: [REJECTED] });
  }));

it('does not revive a revoked key in a recovery that leaves the segments in the archive', () =>
  withTestCluster(async (cluster) => {
    const { a, forged, options, statusOfKey } = await forgedArchive(cluster);
    await cluster.stop(a);
    const logKeyPath = join(cluster.path, 'next.pem');
    const cacheBytes = 2 ** 30;
    createKeyFiles(logKeyPath, { name: 'next', type: LOG_KEY });
    const keys = { signer: readLogKey(logKeyPath, {}), trust: `${formatVkey(options.log)}\n` };
    const source = { path: options.path, from: options.files, archive: forged, cacheBytes };
    const skipped: string[] = [];
    const onSkippedSnapshot = (reason: string) => void skipped.push(reason);
    await recover({ ...keys, ...source, onSkippedSnapshot, acceptsDataLoss: true, now: Date.now });
    const server = await cluster.start('copy', {
      logKeyPath,
      archive: { store: forged, everyMs: 20 },
      cacheBytes,
    });
    expect(await statusOfKey(server)).toBe(401);
    expect(skipped).toEqual([REJECTED]);
  }));

it('fails the audit of the archive', () =>
  withTestCluster(async (cluster) => {
    const { store, options } = await forgedArchive(cluster);
    await expect(auditArchive(options)).rejects.toMatchObject({ code: 'archive-damaged', message: REJECTED });
    const { checks } = await auditArchive({ ...options, files: archiveFiles(store) });
    expect(checks).toContainEqual(expect.objectContaining({ name: 'state', status: 'verified' }));
  }));

it('rejects a snapshot whose declared size is not its own, or exceeds the archive', () =>
  withTestCluster(async (cluster) => {
    const { a, store, options } = await forgedArchive(cluster);
    const manifest = manifestIn(store)!;
    const snapshot = manifest.snapshots[0]!;
    function declaring(size: number) {
      const forged = memoryObjectStore(new Map(store.content));
      const snapshots = [{ ...snapshot, size }];
      forged.content.set('manifest', encodeManifest({ ...manifest, snapshots }, a.node.identity.signer));
      return { ...options, files: archiveFiles(forged) };
    }
    const smaller = declaring(snapshot.size - 1);
    const larger = declaring(manifest.size + 1);
    await expect(auditArchive(smaller)).rejects.toThrow('the manifest declares');
    await expect(auditArchive(larger)).rejects.toThrow('the archive has only');
    expect(await restore({ ...smaller, tables: TABLES, hash })).toMatchObject({
      before: 0,
      skipped: [expect.stringContaining('the manifest declares')],
    });
  }));
