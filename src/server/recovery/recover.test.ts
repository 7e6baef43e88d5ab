import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { archiveFiles } from '../archive/open-archive.ts';
import { has, joining, OPERATOR_KEY, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { preparedOnce } from '../api/cluster.suite.ts';
import { type Server } from '../api/server.ts';
import { createClient } from '../../client/client.ts';
import { logChange } from '../administration/credentials/service.ts';
import { eraseEvents } from '../administration/erasure/service.ts';
import { credentialStatus } from '../../core/protocol/system-events/credential.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { append, appendOnce, appendToWalOnly, consent, filesIn, mirrorWith } from './recover.suite.ts';

const clientOf = ({ addresses }: Server, trust: string) =>
  createClient({ endpoints: [`http://${addresses.httpAddr}`], apiKey: OPERATOR_KEY, trust });
const createKey = ({ node }: Server) =>
  logChange(node, { action: 'create', name: 'app', scopes: ['read'], keyHash: new Uint8Array(32) }, '');
const keyStatus = ({ node: { reader } }: Server) =>
  credentialStatus(reader.view, reader.view.credentials.get('app')!);

describe('from a node', () => {
  const oneEvent = preparedOnce((cluster) => appendOnce(cluster, 'one'));

  it('continues from a survivor with consent, and admits an old member only after a rebuild', () =>
    withTestCluster(async (cluster) => {
      const a = await cluster.start('a');
      const b = await cluster.start('b', joining(a));
      await until('b votes', () => b.node.cluster.members().filter(({ isVoter }) => isVoter).length === 2);
      await append(b, 'one');
      await createKey(b);
      expect(await codeOfPromise(recoverIn(cluster, 'b'))).toBe('store-locked');
      await cluster.stop(a, b);
      await expect(recoverIn(cluster, 'b')).rejects.toThrow('--accept-data-loss is required');
      expect(await recoverIn(cluster, 'b', consent)).toMatchObject({ cut: 2 });

      expect(await codeOfPromise(cluster.start('b'))).toBe('node-mismatch');
      const survivor = await cluster.start('b', newKey(cluster));
      await append(survivor, 'two');
      expect(await codeOfPromise(cluster.start('a', newKey(cluster)))).toBe('node-mismatch');
      const rebuild = { ...joining(survivor), isRebuilt: true };
      expect(await codeOfPromise(cluster.start('a', rebuild))).toBe('node-mismatch');
      const rebuilt = await cluster.start('a', { ...rebuild, ...newKey(cluster) });
      await append(rebuilt, 'three');
      expect([has(rebuilt, 'one'), keyStatus(rebuilt)]).toEqual([true, 'suspended']);
      expect(rebuilt.node.identity.cosigner.vkey).toBe(a.node.identity.cosigner.vkey);
    }));

  it('changes the key of the last member without consent, and logs that once if interrupted', () =>
    withTestCluster(async (cluster) => {
      const a = await cluster.start('a');
      const b = await cluster.start('b', joining(a));
      await until('b votes', () => b.node.cluster.members().filter(({ isVoter }) => isVoter).length === 2);
      await a.node.cluster.admin.remove('b');
      await createKey(a);
      await cluster.stop(a, b);
      await mkdir(join(cluster.path, 'a/trust.txt'));
      await expect(recoverIn(cluster, 'a')).rejects.toThrow('trust.txt');
      await rm(join(cluster.path, 'a/trust.txt'), { recursive: true });
      await expect(cluster.start('a')).rejects.toThrow('the recovery is incomplete');
      await expect(recoverIn(cluster, 'a', {}, 3)).rejects.toThrow('other options');
      const report = await recoverIn(cluster, 'a');
      expect(await recoverIn(cluster, 'a')).toEqual(report);

      const server = await cluster.start('a', newKey(cluster));
      expect([server.node.reader.version, keyStatus(server)]).toEqual([1, 'active']);
      const events: unknown[] = [];
      for await (const { text } of clientOf(server, report.trust).findByLabel('qed:recovery'))
        events.push(JSON.parse(text!));
      expect(events).toMatchObject([{ cut: 1, acceptsDataLoss: false, vkey: report.vkey }]);
    }));

  it('refuses a trust file that omits an earlier key', () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      const { vkey, trust } = await recoverIn(cluster, 'a');
      await expect(recoverIn(cluster, 'a', { trust: vkey }, 3)).rejects.toThrow('has no log or past line');
      expect(parseTrust((await recoverIn(cluster, 'a', { trust }, 3)).trust).past).toHaveLength(2);
    }));

  it('keeps records beyond the commit index, and changes no file in a dry run', () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      const sources = mirrorWith(await appendToWalOnly(cluster, 'two'));
      const before = await filesIn(join(cluster.path, 'a'));
      const report = await recoverIn(cluster, 'a', { ...sources, isDryRun: true });
      expect(report).toMatchObject({ cut: 2, warnings: [] });
      expect(await filesIn(join(cluster.path, 'a'))).toEqual(before);
      expect(await recoverIn(cluster, 'a', sources)).toEqual(report);
      expect(has(await cluster.start('a', newKey(cluster)), 'two')).toBe(true);
    }));

  it("refuses another user's directory", () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      const user = process as { geteuid: () => number };
      const { geteuid } = user;
      user.geteuid = () => geteuid() + 1;
      const attempt = recoverIn(cluster, 'a');
      user.geteuid = geteuid;
      await expect(attempt).rejects.toThrow('belongs to another user');
    }));
});

describe('from an archive', () => {
  it("stops at the auditor's head after a theft, and keeps a tenant's events erasable", () =>
    withTestCluster(async (cluster) => {
      const archive = { store: memoryObjectStore(), everyMs: 50 };
      const a = await cluster.start('a', { archive });
      await append(a, 'one');
      const tenant = 'acme';
      const { version } = await clientOf(a, 'none').add('old', { tenant, labels: ['alice'] });
      const head = a.node.reader.latest().signedSnapshot.checkpoint;
      await append(a, 'forged');
      await cluster.stop(a);
      const options = { ...consent, from: archiveFiles(archive.store), isRevoked: true };
      await expect(recoverIn(cluster, 'new', options)).rejects.toThrow('revoked');
      const { trust } = await recoverIn(cluster, 'new', { ...options, head });
      expect(parseTrust(trust).past).toMatchObject([{ size: version + 1, isRevoked: true }]);

      expect(await codeOfPromise(cluster.start('new', { ...newKey(cluster), archive }))).toBe(
        'archive-foreign',
      );
      const server = await cluster.start('new', newKey(cluster));
      await append(server, 'two');
      async function texts(): Promise<unknown[]> {
        const found = [];
        for await (const { text } of clientOf(server, trust).findByLabel('alice', { tenant }))
          found.push(text);
        return found;
      }
      expect([has(server, 'forged'), await texts()]).toEqual([false, ['old']]);
      await eraseEvents(server.node, { ranges: [[version, version]], reason: 'request', tenant });
      expect(await texts()).toEqual([undefined]);
    }));
});
