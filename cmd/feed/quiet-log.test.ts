// An old snapshot or an unparseable response contradicts nothing, so it ends no feed.
import { writeFileSync } from 'node:fs';
import { createClient } from '../../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { deliverMatches } from '../../src/delivery/feed/follow.ts';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { withFeed } from '../../testutils/fixtures/feed-daemon.ts';
import { withReceiver } from '../../testutils/fixtures/feed-receiver.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const realNow = Date.now;
let skippedMs = 0;
const beQuiet = () => (skippedMs += 61_000);
beforeAll(() => void (Date.now = () => realNow() + skippedMs));
afterAll(() => void (Date.now = realNow));

const direct = fetchTransport();
const withoutWaiting: Transport = (method, url, ...rest) =>
  direct(method, url.replace(/&wait=\d+/, ''), ...rest);

function openScene({ url, vkey, directory }: MemoryServer, post: string) {
  const options = { endpoints: [url], apiKey: API_KEY, trust: vkey, tenant: 'acme' };
  const log = `-e ${url} -k ${API_KEY} --trust ${vkey} --max-age 60 -l error`;
  writeFileSync(
    `${directory}/list`,
    JSON.stringify({ feeds: [{ name: 'a', tenant: 'acme', url: post, start: 'beginning' }] }),
  );
  return {
    add: (event: string) => createClient(options).add(event),
    reader: createClient({ ...options, maxAgeMs: 60_000 }),
    one: `feed --tenant acme --cursor ${directory}/cursor --post ${post} ${log}`,
    list: `feed --list ${directory}/list --state-dir ${directory}/state --allow-network 127.0.0.1 ${log}`,
  };
}

interface Destination {
  status: number;
  readonly events: unknown[];
}

/** The log has the event `old`. */
function withScene(work: (scene: ReturnType<typeof openScene>, destination: Destination) => Promise<void>) {
  const destination: Destination = { status: 200, events: [] };
  return withReceiver(
    (lines) => {
      if (destination.status === 200) destination.events.push(...lines.map(({ event }) => event));
      return destination.status;
    },
    (post) =>
      withMemoryServer(async (server) => {
        const scene = openScene(server, post);
        await scene.add('old');
        await work(scene, destination);
      }),
  );
}

it.each(['one', 'list'] as const)('delivers its backlog, stays healthy and continues: %s', (form) =>
  withScene((scene, destination) => {
    destination.status = 503;
    return withFeed(
      scene[form],
      async ({ daemon, app }) => {
        await until('a request has failed', () => daemon.status().failures > 0);
        beQuiet();
        await until('the log is quiet', () => daemon.status().quiet !== undefined);
        destination.status = 200;
        await until('the feed is current', () => daemon.feeds()[0]!.state === 'current');
        expect(destination.events).toEqual(['old']);
        expect((await app.inject('/healthcheck')).body).toMatch(/"ready","warning":".*maximum age/);
        await scene.add('new');
        await until('the event arrives', () => destination.events.includes('new'));
        expect((await app.inject('/healthcheck')).json()).toEqual({ status: 'ready' });
      },
      withoutWaiting,
    );
  }),
);

it('delivers its backlog while cosignatures are missing, which fails the health check', () =>
  withScene(({ list }, destination) => {
    let isMissing = false;
    const transport: Transport = (...request) =>
      isMissing && request[1].includes('/snapshots/latest')
        ? Promise.resolve(jsonResponse(409, { code: 'cosignatures-missing', message: 'no quorum' }))
        : withoutWaiting(...request);
    destination.status = 503;
    return withFeed(
      list,
      async ({ daemon, app }) => {
        await until('a request has failed', () => daemon.status().failures > 0);
        isMissing = true;
        await until('the problem is known', () => daemon.status().problem !== undefined);
        destination.status = 200;
        await until('the event arrives', () => destination.events.includes('old'));
        skippedMs += 11_000;
        expect((await app.inject('/healthcheck')).statusCode).toBe(503);
        isMissing = false;
        await until('the feed is current', () => daemon.feeds()[0]!.state === 'current');
      },
      transport,
    );
  }));

it.each(['one', 'list'] as const)('delivers what was logged before its start or in an outage: %s', (form) =>
  withScene((scene, { events }) => {
    let isDown = false;
    const transport: Transport = (...request) =>
      isDown ? Promise.resolve(jsonResponse(404, {})) : withoutWaiting(...request);
    beQuiet();
    return withFeed(
      scene[form],
      async ({ daemon, app }) => {
        await until('the feed is current', () => daemon.feeds()[0]?.state === 'current');
        isDown = true;
        await until('the problem is known', () => daemon.status().problem !== undefined);
        await scene.add('new');
        beQuiet();
        isDown = false;
        await until('the event arrives', () => events.includes('new'));
        expect(events).toEqual(['old', 'new']);
        expect((await app.inject('/healthcheck')).body).toMatch(/"ready","warning":".*maximum age/);
      },
      transport,
    );
  }),
);

it.each([
  ['one', /snapshots/],
  ['list', /snapshots/],
  ['one', /proofs|events|entries/],
  ['list', /proofs|events|entries/],
] as const)('%s pauses while %s is unparseable, which fails --once', (form, route) =>
  withScene(async (scene, { events }) => {
    let isDown = true;
    const transport: Transport = (...request) =>
      isDown && route.test(request[1])
        ? Promise.resolve(jsonResponse(200, { status: 'maintenance' }))
        : withoutWaiting(...request);
    const once = await runQed(`${scene[form]} --once`.split(' '), { network: { transport } });
    expect(once).toMatchObject({ exitCode: 1 });
    await withFeed(
      scene[form],
      async ({ daemon }) => {
        await until('the feed is paused', () => daemon.feeds()[0]?.state === 'paused');
        expect(daemon.feeds()[0]!.message).toContain('will continue');
        isDown = false;
        await until('the event arrives', () => events.includes('old'));
      },
      transport,
    );
  }),
);

it('fails --once in a quiet time, and begins --since now with the next event', () =>
  withScene(async ({ add, one, list }, { events }) => {
    beQuiet();
    expect(await runQed(`${list} --once`.split(' '))).toMatchObject({ exitCode: 2 });
    await withFeed(`${one} --since now`, async ({ daemon, app }) => {
      await until('the log is quiet', () => daemon.status().quiet !== undefined);
      skippedMs += 11_000;
      expect((await app.inject('/healthcheck')).statusCode).toBe(200);
      await add('new');
      await until('the event arrives', () => events.includes('new'));
    });
    expect(events).toEqual(['new']);
  }));

it('follows a search from the event that ends the quiet, in the SDK and the command', () =>
  withScene(async ({ add, reader }) => {
    beQuiet();
    const waiting = new Set<string>();
    const printed: number[] = [];
    const scope = { to: 2 };
    const stream = reader.search('', scope).follow(() => waiting.add('sdk'));
    const first = stream[Symbol.asyncIterator]().next();
    const command = deliverMatches<number>(
      {
        bytesOf: () => 1,
        encode: ({ version }) => version,
        deliver: (batch) => Promise.resolve(void printed.push(...batch)),
      },
      {
        client: reader,
        query: '',
        scope,
        position: undefined,
        wantsHistory: false,
        limit: undefined,
        follow: () => waiting.add('command'),
        onProgress: () => undefined,
      },
    );
    await until('both wait', () => waiting.size === 2);
    await add('new');
    await command;
    expect([await first, printed]).toMatchObject([{ value: { version: 2 } }, [2]]);
  }));
