// Audits that keep their state, and still read every file of a live archive.
import { archiveFiles } from '../../../src/server/archive/open-archive.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { eraseEvents } from '../../../src/server/administration/erasure/service.ts';
import { setRetention } from '../../../src/server/administration/retention/service.ts';
import { parseTrust } from '../../../src/core/verify/trust.ts';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { fill, SEGMENTS } from '../../../testutils/fixtures/damaged-log.ts';
import { add, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { audit, type Audit } from './audit.ts';

const DAY_MS = 86_400_000;

it('accepts the erasure and expiry of audited payloads, but not the loss of an audited object', () =>
  withTestCluster(async ({ start, stop, path }) => {
    const store = memoryObjectStore();
    let ahead = 0;
    const clocks = { now: () => Date.now() + ahead, monotonic: () => performance.now() + ahead };
    const server = await start('a', { ...SEGMENTS, ...clocks, archive: { store, everyMs: 20 } });
    const { node } = server;
    const trust = parseTrust(node.identity.signer.vkey);
    const options = {
      trust,
      hash,
      others: [],
      statePath: `${path}/audited`,
      rereadsAll: true,
      isArchive: true,
    };
    const run = () =>
      audit({ ...options, files: archiveFiles(store), now: clocks.now, onProgress: () => undefined });
    async function pass(): Promise<NonNullable<Audit['payloads']>> {
      await until('all is archived', () => manifestIn(store)?.size === node.reader.version! + 1);
      const { checks, payloads } = await run();
      expect(checks.filter(({ status }) => status !== 'verified')).toEqual([]);
      return payloads!;
    }

    await add(server, 'kept');
    await setRetention(node, { lifetimeMs: DAY_MS });
    await fill(server);
    await pass();
    await eraseEvents(node, { ranges: [[5, 5]], reason: 'on request' });
    await until('the erasure is audited', async () => (await pass()).erased === 1, 20_000);
    ahead = 7 * DAY_MS;
    await add(server, 'a week later');
    await until('the expiry is audited', async () => (await pass()).expired > 1_000, 20_000);
    await setRetention(node, { lifetimeMs: 365 * DAY_MS });
    await pass();
    await setRetention(node, { hold: true });
    await pass();
    await pass();

    await stop(server);
    const objects = [...store.content].filter(([name]) => /^(?:entries|payloads)\/0+-/.test(name));
    expect(objects).toHaveLength(2);
    for (const [name, bytes] of objects) {
      store.content.delete(name);
      expect((await run()).status).toBe('incomplete');
      store.content.set(name, bytes);
      expect((await run()).status).toBe('verified');
    }
  }));
