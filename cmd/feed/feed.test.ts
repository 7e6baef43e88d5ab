import { once } from 'node:events';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { text } from 'node:stream/consumers';
import { boundPort } from '../../src/core/base/address.ts';
import { createClient } from '../../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { type Daemon } from '../../src/delivery/feed/daemon.ts';
import { withholding } from '../../testutils/fakes/withholding-transport.ts';
import { withFeed } from '../../testutils/fixtures/feed-daemon.ts';
import { withReceiver, type FeedLine } from '../../testutils/fixtures/feed-receiver.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { filler, sendRaw } from '../../testutils/fixtures/public-listener.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { readableText } from '../../testutils/reference/compact.ts';

const SECRET = '0123456789abcdef0123456789abcdef';
const AUTHORIZED = { authorization: `Bearer ${SECRET}` };

/** A log, and a server with the list at /list and a destination at every other path. */
async function openScene({ url, vkey, directory }: MemoryServer) {
  const lines: Record<string, FeedLine[]> = {};
  const statuses: Record<string, number | 'hang'> = {};
  const server = createServer((request, response) => {
    const name = request.url!.slice(1);
    void text(request).then(
      (body) => {
        const status = statuses[name] ?? 200;
        if (status === 'hang') return;
        if (status !== 200) response.writeHead(status).write('acme is unknown');
        else if (name !== 'list')
          (lines[name] ??= []).push(
            ...body
              .trim()
              .split('\n')
              .map((line) => JSON.parse(line) as FeedLine),
          );
        else if (request.headers.authorization === AUTHORIZED.authorization)
          response.write(readFileSync(`${directory}/list`));
        response.end();
      },
      () => undefined,
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const base = `http://127.0.0.1:${boundPort(server)}`;
  const log = `-e ${url} -k ${API_KEY} --trust ${vkey} -l error`;
  const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
  const qed = (line: string, transport = fetchTransport()) =>
    runQed((line.startsWith('feed') ? line : `${line} -e ${url} -k ${API_KEY}`).split(' '), {
      network: { transport },
    });
  const got = (name: string) => (JSON.stringify(lines[name] ?? []).match(/(?<=event-)\d/g) ?? []).join('');
  return {
    url,
    base,
    directory,
    log,
    client,
    lines,
    statuses,
    qed,
    got,
    one: (name: string) => `feed --cursor ${directory}/${name} --post ${base}/${name} ${log}`,
    many: `feed --list ${directory}/list --state-dir ${directory}/state --allow-network 127.0.0.1 ${log}`,
    /** Each entry posts to the path of its name. */
    setList: (entries: Record<string, object>) => {
      const feeds = Object.entries(entries).map(([name, entry]) => ({
        name,
        tenant: 'acme',
        url: `${base}/${name}`,
        start: 'beginning',
        ...entry,
      }));
      writeFileSync(`${directory}/list`, JSON.stringify({ feeds }));
    },
    add: (tenant: string, ...numbers: number[]) =>
      client.addBulk(
        numbers.map((n) => ({ id: `event-${n}`, odd: n % 2 })),
        { tenant },
      ),
    arrival: (name: string, events: string) => until(`${name} has ${events}`, () => got(name) === events),
    close: () => server.close().closeAllConnections(),
  };
}

const withScene = (work: (scene: Awaited<ReturnType<typeof openScene>>) => Promise<void>) =>
  withMemoryServer(async (server) => {
    const scene = await openScene(server);
    await work(scene).finally(scene.close);
  });

const untilState = (daemon: Daemon, name: string, state: string | undefined) =>
  until(`${name} is ${state}`, () => daemon.feeds(name)[0]?.state === state);

describe('one feed', () => {
  it('continues the cursor of qed search, and carries each new checkpoint', () =>
    withScene(async ({ add, qed, one, directory, arrival, lines }) => {
      await add('acme', 0, 1);
      expect((await qed(`search odd=1 --cursor ${directory}/a`)).out).toContain('event-1');
      await add('acme', 2, 3, 5);
      await withFeed(`${one('a')} odd=1`, async () => {
        await arrival('a', '35');
        await add('globex', 6, 7);
        await arrival('a', '357');
        expect((await qed(`${one('a')} odd=1 --once`)).err).toContain('in use by another qed feed');
      });
      expect(lines['a']!.map(({ checkpoint }) => checkpoint?.split('\n')[1])).toEqual([undefined, '6', '8']);
      expect((await qed(`${one('a')} --once`)).err).toContain('different query');
    }));

  it('uses --since only for a new cursor', () =>
    withScene(async ({ add, qed, one, got }) => {
      expect((await qed(`${one('empty')} --since now --once`)).out).toContain('reports an empty log');
      const starts = { empty: 'now', now: 'now', version: '2', time: '1h' };
      for (const numbers of [[0, 1], [2]]) {
        await add('acme', ...numbers);
        for (const [name, since] of Object.entries(starts))
          expect(await qed(`${one(name)} --since ${since} --once`)).toMatchObject({ exitCode: 0 });
      }
      expect(Object.keys(starts).map(got)).toEqual(['012', '2', '12', '012']);
    }));

  it('works with a bound key once an event confirms it, which a list does not', () =>
    withScene(async ({ add, qed, one, many, arrival }) => {
      await add('globex', 0);
      const key = (await qed('key create reader --tenant acme --scope read')).out.trim();
      expect((await qed(many.replace(API_KEY, key))).err).toContain('not bound');
      await withFeed(one('a').replace(API_KEY, key), async ({ daemon }) => {
        await untilState(daemon, 'default', 'paused');
        expect(daemon.feeds()).toMatchObject([{ nextVersion: 0 }]);
        await add('acme', 1);
        await arrival('a', '1');
      });
    }));

  it('sends headers, passes an erased event, retries and splits batches', () =>
    withScene(async ({ client, qed, directory, log }) => {
      await client.addBulk('abcdefgh'.split(''));
      await qed('erase --version 1 --reason request');
      const statuses = [401, 429, 503, 413];
      const batches: string[] = [];
      let headers: IncomingHttpHeaders = {};
      function respond(batch: FeedLine[], sent: IncomingHttpHeaders): number {
        headers = sent;
        batches.push(
          batch
            .map(
              ({ event, checkpoint }) => (typeof event === 'string' ? event : '_') + (checkpoint ? '*' : ''),
            )
            .join(''),
        );
        return statuses.shift() ?? 204;
      }
      writeFileSync(`${directory}/headers`, 'Authorization: Bearer a:b\n');
      await withReceiver(respond, async (url) => {
        const line = `feed --once --cursor ${directory}/a --post ${url} --header X-A:1 --header @${directory}/headers ${log}`;
        expect(await qed(line)).toMatchObject({ exitCode: 2, err: expect.stringContaining('401') as string });
        expect(await qed(line)).toMatchObject({
          exitCode: 0,
          out: 'Delivered 8 verified events, up to version 8.\n',
        });
      });
      expect(batches.slice(0, 5)).toEqual(['a_cdefgh*', 'a_cdefgh*', 'a_cdefgh*', 'a_cd*', 'a_*']);
      expect(batches.slice(5).join('').replaceAll('*', '')).toBe('cdefgh');
      expect(headers).toMatchObject({
        authorization: 'Bearer a:b',
        'x-a': '1',
        'content-type': 'application/x-ndjson',
      });
      expect(headers).not.toHaveProperty('api-key');
    }));

  it('outlasts a 401, reports it, and then sends no payload that was erased meanwhile', () =>
    withScene(async ({ add, qed, one, statuses, arrival }) => {
      await add('acme', 0, 1);
      statuses['a'] = 401;
      await withFeed(one('a'), async ({ daemon, app }) => {
        await untilState(daemon, 'default', 'retrying');
        expect((await app.inject('/healthcheck')).body).toContain('401');
        expect((await app.inject('/feeds')).statusCode).toBe(401);
        await qed('erase --tenant acme --query event-0 --reason request --yes');
        const { failures } = daemon.status();
        await until('the next attempt has failed', () => daemon.status().failures > failures);
        statuses['a'] = 200;
        await arrival('a', '1');
      });
    }));
});

describe('a list', () => {
  it('routes by tenant and query, from each start, under rules that change', () =>
    withScene(async ({ add, qed, many, setList, arrival, lines, client }) => {
      await add('acme', 0, 1, 9);
      await qed('erase --tenant acme --query event-9 --reason request --yes');
      await client.add('event-8');
      const time = Date.now() + 1;
      await until('the clock has advanced', () => Date.now() > time);
      await add('globex', 2);
      await add('acme', 3);
      setList({
        all: {},
        other: { tenant: 'globex' },
        now: { start: 'now' },
        time: { start: new Date(time) },
        ruled: { query: 'parity=1' },
        even: { query: 'NOT (odd=1 OR (odd=0 id=event-4))' },
      });
      await withFeed(many, async () => {
        await arrival('all', '013');
        await qed('rules set remainder=/odd');
        await add('acme', 4);
        await arrival('all', '0134');
        await qed('rules set --tenant acme parity=/odd');
        await add('acme', 5, 6);
        await add('globex', 7);
        for (const [name, events] of Object.entries({
          all: '013456',
          other: '27',
          now: '456',
          time: '3456',
          ruled: '5',
          even: '06',
        }))
          await arrival(name, events);
      });
      expect(lines['all']).toHaveLength(7);
      // The query is unknown for the erased event, also under NOT.
      expect(lines['even']).toHaveLength(2);
      expect(lines['all']![2]).toMatchObject({ payloadStatus: 'erased', tenant: 'acme' });
    }));

  it('confines failures to their feeds, reports them, and applies edits', () =>
    withScene(async ({ add, qed, many, base, directory, setList, statuses, arrival, got }) => {
      await add('acme', 0);
      await add('globex', 1);
      Object.assign(statuses, { hangs: 'hang', acme: 401 });
      setList({ good: {}, hangs: {}, acme: {}, inside: { url: 'http://[::ffff:10.0.0.1]' } });
      const line = `${many.replace(`${directory}/list`, `${base}/list`)} --feed-secret ${SECRET}`;
      await withFeed(line, async ({ daemon, app, logged }) => {
        const status = (path: string) => app.inject({ url: `/feeds${path}`, headers: AUTHORIZED });
        for (const [name, state] of Object.entries({
          good: 'current',
          acme: 'retrying',
          inside: 'retrying',
          hangs: 'catching-up',
        }))
          await untilState(daemon, name, state);
        expect((await status('/acme')).json()).toMatchObject({
          nextVersion: 1,
          lastError: { message: 'The destination returned 401 Unauthorized.' },
        });
        expect((await status('/inside')).body).toContain('its address is not public');
        expect((await status('/none')).statusCode).toBe(404);
        for (const headers of [{}, { authorization: `Bearer ${API_KEY}` }])
          for (const url of ['/feeds', '/feeds/good'])
            expect((await app.inject({ url, headers })).statusCode).toBe(401);
        const { host } = new URL(await app.listen({ host: '127.0.0.1', port: 0 }));
        expect((await sendRaw(host, '/feeds/good', { headers: filler(1_100) })).statusCode).toBe(431);
        expect((await app.inject('/healthcheck')).json()).toEqual({ status: 'ready' });
        const metrics = (await app.inject('/metrics')).body;
        expect(metrics).toMatch(/feeds\{state="retrying"\} 2\n[^]*delivered_events_total 1\n/);
        expect((await qed(`${many} --once`)).err).toContain('in use by another qed feed');

        statuses['list'] = 500;
        await until('the list is unreadable', async () => (await status('')).body.includes('returned 500'));
        await add('acme', 2);
        await arrival('good', '02');
        await until('the delivery is recorded', () => daemon.status().delivered === 2);

        setList({
          good: { format: 'csv' },
          hangs: { url: `${base}/fixed` },
          acme: { tenant: 'globex', url: `${base}/reused` },
        });
        statuses['list'] = 200;
        await untilState(daemon, 'good', 'invalid');
        await add('acme', 3);
        await arrival('fixed', '023');
        await arrival('reused', '1');
        expect(got('good')).toBe('02');
        expect(
          metrics + logged.join() + readFileSync(`${directory}/state/positions.json`, 'utf8'),
        ).not.toMatch(/acme|globex/);
      });

      // Neither an unreadable list nor an entry without a name loses a position.
      for (const broken of ['{', '{"feeds":[{}]}']) {
        writeFileSync(`${directory}/list`, broken);
        expect(await qed(`${many} --once`)).toMatchObject({ exitCode: 2 });
      }
      for (const entries of [{ good: {} }, {}]) {
        setList(entries);
        expect(await qed(`${many} --once`)).toMatchObject({ exitCode: 0 });
      }
      expect(got('good')).toBe('023');
      expect(readFileSync(`${directory}/state/positions.json`, 'utf8')).toContain('"positions":{}');
    }));

  it('reports a start that is still ahead, and sends nothing from before it', () =>
    withScene(async ({ add, qed, many, setList, arrival, got }) => {
      await add('acme', 0);
      setList({ next: { start: 2 }, version: { start: 3 }, time: { start: '2999-01-01T00:00:00Z' } });
      const { out, exitCode } = await qed(`${many} --once`);
      expect([out.match(/^\w+(?=: Delivery has not begun)/gm), exitCode]).toEqual([['version', 'time'], 2]);
      await withFeed(many, async ({ daemon, app }) => {
        await untilState(daemon, 'version', 'paused');
        await add('acme', 1, 2);
        await arrival('next', '12');
        await arrival('version', '2');
        await untilState(daemon, 'version', 'current');
        expect(daemon.feeds('time')).toMatchObject([{ state: 'paused', lagSeconds: 0 }]);
        expect((await app.inject('/healthcheck')).statusCode).toBe(200);
      });
      expect(got('time')).toBe('');
    }));

  it('refuses loopback unless it is allowed', () =>
    withScene(async ({ add, qed, many, base, setList, lines }) => {
      await add('acme', 0);
      setList({
        a: {},
        b: { url: base.replace('127.0.0.1', 'localhost') },
        c: { url: base.replace('127.0.0.1', '0x7f.1') },
      });
      const { out, exitCode } = await qed(many.replace('--allow-network 127.0.0.1', '--once'));
      expect([out.match(/is not allowed/g)?.length, exitCode, lines]).toEqual([3, 2, {}]);
    }));

  it('pauses while it cannot save, and refuses a damaged state', () =>
    withScene(async ({ add, qed, many, directory, setList, arrival, got }) => {
      const path = `${directory}/state/positions.json`;
      await add('acme', 0);
      await withFeed(many, async ({ daemon }) => {
        await until('the head is saved', () => daemon.status().size !== undefined);
        rmSync(path);
        mkdirSync(path);
        setList({ a: {} });
        await untilState(daemon, 'a', 'paused');
        expect(got('a')).toBe('');
        rmSync(path, { recursive: true });
        await arrival('a', '0');
      });
      writeFileSync(path, '{}');
      expect((await qed(`${many} --once`)).err).toContain('not a qed-feeds/v1 file');
    }));
});

describe.each(['one', 'many'])('verification of %s', (form) => {
  const withLine = (work: (line: string, scene: Awaited<ReturnType<typeof openScene>>) => Promise<void>) =>
    withScene(async (scene) => {
      scene.setList({ a: {}, b: { tenant: 'globex' } });
      await scene.add('acme', 0, 1);
      await work(form === 'one' ? `${scene.one('a')} --tenant acme` : scene.many, scene);
    });

  it('stops only its tenant at a withheld payload, and resumes there', () =>
    withLine(async (line, { add, qed, got }) => {
      await add('acme', 2, 3);
      await add('globex', 4);
      expect(await qed(`${line} --once`, withholding)).toMatchObject({ exitCode: 2 });
      expect([got('a'), got('b')]).toEqual(['01', form === 'one' ? '' : '4']);
      expect(await qed(`${line} --once`)).toMatchObject({ exitCode: 0 });
      expect(got('a')).toBe('0123');
    }));

  it('stops at a forged payload, and stays up to report it', () =>
    withLine(async (line, { add, got, arrival }) => {
      const forging: Transport = async (...request) => {
        const response = await fetchTransport()(...request);
        const body = readableText(Buffer.from(response.bytes).toString());
        return { ...response, bytes: Buffer.from(body.replace('event-2', 'event-9')) };
      };
      await withFeed(
        line,
        async ({ daemon, app }) => {
          await arrival('a', '01');
          await add('acme', 2);
          await until('verification has failed', () => daemon.status().violation !== undefined);
          expect((await app.inject('/healthcheck')).statusCode).toBe(503);
          expect((await app.inject('/metrics')).body).toContain('\nqed_feed_verification_failed 1');
          expect(daemon.feeds()[0]).toMatchObject({ state: 'paused' });
        },
        forging,
      );
      expect(got('a')).toBe('01');
    }));

  it('detects a fork that happened while it was stopped', () =>
    withLine(async (line, { qed, got, url }) => {
      await qed(`${line} --once`);
      await withScene(async (fork) => {
        const forked = `${line.replace(url, fork.url)} --once`;
        expect(await qed(forked)).toMatchObject({ exitCode: 1 });
        await fork.add('acme', 5, 6, 7, 8);
        expect(await qed(forked)).toMatchObject({ exitCode: 1 });
      });
      expect(got('a')).toBe('01');
    }));
});

it.each([
  ['--once', 'no destination'],
  ['--post http://a.test', 'requires --cursor'],
  ['--post a.test --cursor c', 'not an HTTP'],
  ['--post http://a.test --cursor c --header invalid', 'Name: value'],
  ['--post http://a.test --cursor c --since 2999-01-01', 'in the future'],
  ['--post http://a.test --cursor c --allow-network ::1', 'requires --list'],
  ['--list l', 'requires --state-dir'],
  ['--list l --state-dir s --tenant acme', '--tenant cannot be combined'],
  ['--list l --state-dir s denied', 'a query cannot be combined'],
  ['--list http://a.test --state-dir s', 'requires a secret'],
  ['--list l --state-dir s --feed-secret short', 'easy to guess'],
])('rejects %s', async (flags, message) => {
  expect(await runQed(['feed', ...flags.split(' ')])).toMatchObject({
    exitCode: 64,
    err: expect.stringContaining(message) as string,
  });
});
