import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { signedArchiveFiles } from '../../src/server/archive/open-archive.ts';
import { readHead } from '../../src/server/archive/signed-notes.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { createClient } from '../../src/client/index-node.ts';
import { setRetention } from '../../src/server/administration/retention/service.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { isReady, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';
import { createProcessContext } from '../cli/process-context.ts';
import { type ArchiveServer } from './archive-server.ts';
import { serveFollowingRemovals } from './follow-removals.ts';

const HOUR_MS = 3_600_000;
const SETTINGS = {
  eventKeys: [singleKey('key')],
  listener: { address: { host: '127.0.0.1', port: 0 }, flag: '', allowPortFallback: false },
  tls: { scheme: 'http', current: () => undefined, attach: () => undefined },
  logger: silent,
  pollMs: 20,
} as const;
const CONTEXT = { ...createProcessContext(), defer: () => undefined, progress: () => undefined };

const outage = () => Promise.reject(new QedError('unreachable', 'the bucket is down'));

it('serves its copy only while the archive is known to have no later erasure', () =>
  withTestCluster(async ({ path, start }) => {
    const archive = join(path, 'archive');
    const node = await start('a', { archive: { store: openDirectory(archive), everyMs: 20 } });
    await until('it is ready', () => isReady(node));
    const nodeUrl = `http://${node.addresses.httpAddr}`;
    const vkey = node.node.identity.signer.vkey;
    const client = createClient({ endpoints: [nodeUrl], apiKey: OPERATOR_KEY, trust: vkey });
    const trust = parseTrust(vkey);
    const files = signedArchiveFiles(openDirectory(archive), trust);
    async function archiveLogin(id: string): Promise<void> {
      const { version } = await client.record({ tenant: 'acme', action: 'user.login', actor: { id } });
      const isArchived = async () => (await readHead(files, trust, 'saved')).size > version;
      await until('it is archived', () => isArchived().catch(() => false));
    }
    await archiveLogin('usr_ann');

    const world = { now: 0, isReadable: true, canOpen: true, opened: 0 };
    const stopping = new AbortController();
    let first: ArchiveServer | undefined;
    const serving = serveFollowingRemovals(
      {
        ...SETTINGS,
        files: { ...files, get: (name) => (world.isReadable ? files.get(name) : outage()) },
        trust,
        checkHistory: () => (world.canOpen ? Promise.resolve(void (world.opened += 1)) : outage()),
        onStarted: (server) => (first = server),
        stop: stopping.signal,
        monotonicNow: () => world.now,
      },
      CONTEXT,
    );
    try {
      const { url, scratch } = await found('the server', () => first);
      const search = () =>
        fetch(`${url}/search?tenant=acme`, { headers: { 'api-key': 'key', connection: 'close' } })
          .then((response) => response.text())
          .catch(String);
      const responds = (text: string) => until(text, async () => (await search()).includes(text));

      // An unreadable archive could hide an erasure.
      world.isReadable = false;
      world.now += 30_000;
      expect(await search()).toContain('"busy"');

      // Other events do not cause a new copy.
      await archiveLogin('usr_bob');
      world.isReadable = true;
      await responds('usr_ann');
      expect(world.opened).toBe(1);

      // The old copy is deleted even if no new one can be made.
      world.canOpen = false;
      const erase = `erase --tenant acme --query usr_ann --reason request --yes -e ${nodeUrl} -k ${OPERATOR_KEY} --trust ${vkey}`;
      expect(await runQed(erase.split(' '))).toMatchObject({ exitCode: 0 });
      await responds('is starting');
      expect(existsSync(scratch)).toBe(false);

      // A renewed lease shows that the same erasure does not count again.
      world.canOpen = true;
      await responds('usr_bob');
      world.now += 30_000;
      await responds('usr_bob');
      expect(await search()).not.toContain('usr_ann');
      expect(world.opened).toBe(2);
    } finally {
      stopping.abort();
      await serving.finally(files.close);
    }
  }));

it.each([
  ['the tail', 0],
  ['a sealed segment', 300],
])('stops serving a payload in %s once the archive has deleted it as expired', (_place, padding) =>
  withTestCluster(async ({ path, start }) => {
    const archive = join(path, 'archive');
    const world = { ahead: 0, now: 0, opened: 0 };
    const now = () => Date.now() + world.ahead;
    const archiving = { store: openDirectory(archive), everyMs: 20 };
    const { node, addresses } = await start('a', {
      archive: archiving,
      segmentLength: 256,
      now,
      monotonic: now,
    });
    const { vkey } = node.identity.signer;
    const endpoints = [`http://${addresses.httpAddr}`];
    const client = createClient({ endpoints, apiKey: OPERATOR_KEY, trust: vkey, now });
    const trust = parseTrust(vkey);
    const files = signedArchiveFiles(openDirectory(archive), trust);
    async function archiveEvents(tenant: string, events: string[]): Promise<number> {
      const { versionLast } = await client.addBulk(events, { tenant });
      const isArchived = async () => (await readHead(files, trust, 'saved')).size > versionLast;
      await until('it is archived', () => isArchived().catch(() => false));
      return versionLast;
    }
    const fill = (length: number) =>
      archiveEvents(
        'globex',
        Array.from({ length }, (_, i) => `lasting ${i}`),
      );
    await fill(1);
    await setRetention(node, { tenant: 'acme', lifetimeMs: HOUR_MS });
    const version = await archiveEvents('acme', ['shortlived']);
    await fill(padding + 1);

    const stopping = new AbortController();
    let first: ArchiveServer | undefined;
    const serving = serveFollowingRemovals(
      {
        ...SETTINGS,
        files,
        trust,
        checkHistory: () => Promise.resolve(void (world.opened += 1)),
        onStarted: (server) => (first = server),
        stop: stopping.signal,
        monotonicNow: () => world.now,
      },
      { ...CONTEXT, now },
    );
    try {
      const { url, scratch } = await found('the server', () => first);
      const read = (route: string, body?: object) =>
        fetch(url + route, {
          headers: { 'api-key': 'key', connection: 'close', 'content-type': 'application/json' },
          ...(body && { method: 'POST', body: JSON.stringify(body) }),
        }).then(
          async (response) => (response.ok ? (await response.text()).includes('shortlived') : undefined),
          () => undefined,
        );
      const routesWithPayload = () =>
        Promise.all([
          read('/search?tenant=acme'),
          read('/proofs/label', { tenant: 'acme' }),
          read(`/events/${version}`),
          read(`/events?detail=payloads&from=${version}&limit=1`),
        ]);
      const expectEverywhere = (isServed: boolean) =>
        until(`served: ${isServed}`, async () =>
          (await routesWithPayload()).every((one) => one === isServed),
        );
      await expectEverywhere(true);

      // Later events rewrite the tail, but remove nothing. The second lease is from a later poll.
      await fill(3);
      for (let lease = 0; lease < 2; lease++) {
        world.now += 30_000;
        await expectEverywhere(true);
      }
      expect(world.opened).toBe(1);

      world.ahead = 2 * HOUR_MS;
      await fill(1);
      await expectEverywhere(false);
      expect(existsSync(scratch)).toBe(false);
      world.now += 30_000;
      await expectEverywhere(false);
      expect(world.opened).toBe(2);
    } finally {
      stopping.abort();
      await serving.finally(files.close);
    }
  }),
);
