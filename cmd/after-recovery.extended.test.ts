// Commands and gateways continue after a recovery that has lost the newest events.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fieldsOf } from '../src/core/base/json.ts';
import { createClient } from '../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../src/client/transport/transport.ts';
import { decodeJson } from '../src/core/crypto/encoding.ts';
import { createKeyFiles } from '../src/core/crypto/keys.ts';
import { LOG_KEY } from '../src/core/crypto/vkey.ts';
import { createGateway } from '../src/delivery/gateway/gateway.ts';
import { fakeS3 } from '../testutils/fakes/fake-s3.ts';
import { jsonResponse } from '../testutils/fakes/log-transport.ts';
import { eventsByObject, withListener } from '../testutils/fixtures/feed-bucket.ts';
import { withFeed } from '../testutils/fixtures/feed-daemon.ts';
import { withReceiver } from '../testutils/fixtures/feed-receiver.ts';
import { runQed } from '../testutils/fixtures/run-client.ts';
import { OPERATOR_KEY, withTestCluster, type TestCluster } from '../testutils/fixtures/servers.ts';
import { until } from '../testutils/fixtures/wait-until.ts';

async function openLog(cluster: TestCluster) {
  const file = (name: string): string => join(cluster.path, name);
  let server = await cluster.start('a');
  const { vkey } = server.node.identity.signer;
  const next = createKeyFiles(file('next.pem'), { name: 'log/2', type: LOG_KEY }).vkey;
  writeFileSync(file('old'), vkey);
  writeFileSync(file('standby'), `log ${vkey}\nnext ${next}\nquorum none\n`);
  const transport: Transport = (method, url, ...rest) =>
    fetchTransport()(method, url.replace(/^http:\/\/[^/]+/, `http://${server.addresses.httpAddr}`), ...rest);
  /** `@name` is a file. Each user has separate heads. */
  async function qed(line: string, user = 'user', through = transport) {
    const args = line.split(' ').map((arg) => (arg.startsWith('@') ? file(arg.slice(1)) : arg));
    const key = args[0] === 'recover' ? [] : ['-k', OPERATOR_KEY];
    return runQed([...args, ...key], {
      configHome: file(`home-${user}`),
      network: { transport: through },
    });
  }
  return {
    file,
    transport,
    qed,
    /** Later events will be lost. */
    async cut() {
      await cluster.stop(server);
      await cluster.copy('a');
      server = await cluster.start('a');
    },
    async recover() {
      await cluster.stop(server);
      await cluster.restore('a');
      const ran = await qed('recover --trust @old -y @next.pem -p @a --accept-data-loss');
      expect(ran).toMatchObject({ exitCode: 0 });
      writeFileSync(file('new'), ran.out);
      server = await cluster.start('a', { logKeyPath: file('next.pem') });
    },
    async texts(prefix: string) {
      const client = createClient({
        endpoints: ['http://log'],
        trust: next,
        apiKey: OPERATOR_KEY,
        transport,
      });
      const texts = [];
      for await (const { text } of client.list({})) if (text?.startsWith(prefix)) texts.push(text);
      return texts;
    },
  };
}

const failure = (exitCode: number, code: string) => ({
  exitCode,
  err: expect.stringContaining(code) as string,
});
const OK = { exitCode: 0 };

it('keeps a feed running through a recovery to the standby key', () =>
  withTestCluster(async (cluster) => {
    const log = await openLog(cluster);
    const events: unknown[] = [];
    async function deliver(event: string): Promise<void> {
      await log.qed(`add ${event} --tenant acme`);
      await until(`${event} has arrived`, () => events.includes(event));
    }
    const feed = `feed --cursor ${log.file('cursor')} --trust ${log.file('standby')} -k ${OPERATOR_KEY}`;
    await withReceiver(
      (batch) => (events.push(...batch.map(({ event }) => event)), 200),
      (url) =>
        withFeed(
          `${feed} --post ${url}`,
          async () => {
            await deliver('before');
            await log.cut();
            await log.recover();
            await deliver('after');
          },
          log.transport,
        ),
    );
    expect(events).toEqual(['before', 'after']);
  }));

it('rewinds the feeds of a list to the cut, and continues', () =>
  withTestCluster(async (cluster) => {
    const log = await openLog(cluster);
    const { qed, file, transport } = log;
    const events: unknown[] = [];
    await withReceiver(
      (batch) => (events.push(...batch.map(({ event }) => event)), 200),
      async (url) => {
        writeFileSync(
          file('list'),
          JSON.stringify({ feeds: [{ name: 'a', tenant: 'acme', url, start: 'beginning' }] }),
        );
        const feed = `feed --list ${file('list')} --state-dir ${file('state')} --allow-network 127.0.0.1`;
        await qed('add kept --tenant acme');
        await log.cut();
        for (const n of [1, 2, 3]) await qed(`add lost-${n} --tenant acme`);
        expect(await qed(`${feed} --once --trust @old`)).toMatchObject(OK);
        await log.recover();
        await qed('add new --tenant acme');
        expect(await qed(`${feed} --once --trust @next.pem.pub`)).toMatchObject(failure(64, 'different log'));
        await withFeed(
          `${feed} --trust ${file('new')} -k ${OPERATOR_KEY}`,
          async ({ logged }) => {
            await until('the new event has arrived', () => events.includes('new'));
            expect(logged.join()).toContain('lost');
          },
          transport,
        );
      },
    );
    expect(events).toEqual(['kept', 'lost-1', 'lost-2', 'lost-3', 'new']);
  }));

it('keeps the lost events in a bucket, and sorts the new objects after them', () =>
  withTestCluster(async (cluster) => {
    const log = await openLog(cluster);
    const { qed, file } = log;
    const { respond, objects } = fakeS3();
    await withListener(respond, async (endpoint) => {
      const entry = {
        name: 'a',
        tenant: 'acme',
        url: 's3://bucket',
        start: 'beginning',
        endpoint,
        accessKeyId: 'a',
        secretAccessKey: 'b',
      };
      writeFileSync(file('list'), JSON.stringify({ feeds: [entry] }));
      const feed = (trust: string, state = 'state') =>
        qed(`feed --once --list @list --state-dir @${state} --allow-network 127.0.0.1 --trust @${trust}`);
      await qed('add kept --tenant acme');
      await log.cut();
      for (const n of [1, 2, 3, 4]) {
        await qed(`add lost-${n} --tenant acme`);
        expect(await feed('standby')).toMatchObject(OK);
      }
      await log.recover();
      await qed('add new --tenant acme');
      expect(await feed('new')).toMatchObject(failure(1, 'history-lost'));
      expect(await feed('new')).toMatchObject(OK);
      const before = ['kept lost-1*', 'lost-2*', 'lost-3*', 'lost-4*'];
      expect(eventsByObject(objects)).toEqual([...before, 'new*']);
      // The standby key has the same generation before the trust file makes it the current one.
      expect(await feed('standby', 'other')).toMatchObject(OK);
      expect(eventsByObject(objects)).toEqual([...before, 'kept new*', 'new*']);
    });
  }));

it('reports a lost head once, rewinds a feed, and erases under no other origin', () =>
  withTestCluster(async (cluster) => {
    const log = await openLog(cluster);
    const { qed } = log;
    for (const user of ['kept', 'standby']) await qed(`client add --event e-${user} --trust @old`, user);
    await log.cut();
    for (const user of ['lost', 'bare']) await qed(`client add --event e-${user} --trust @old`, user);
    const feed = 'search --cursor @cursor --trust';
    expect((await qed(`${feed} @old`)).out).toContain('e-lost');
    await log.recover();

    expect(await qed('client add --event e-new --trust @old', 'kept')).toMatchObject(
      failure(2, 'trust-outdated'),
    );
    expect(await qed('client add --event e-new --trust @new', 'kept')).toMatchObject(OK);

    const erase = 'erase --version 3 --reason r --trust';
    expect(await qed(`${erase} @standby`, 'standby')).toMatchObject(failure(2, 'trust-outdated'));
    expect(await qed('retention set --no-hold --trust @standby', 'standby')).toMatchObject(OK);
    const reported = await qed(`${erase} @new`, 'lost');
    expect(reported).toMatchObject(failure(1, 'version 2 of log was lost'));
    const evidence = readFileSync(/saved in (\S+\.json)/.exec(reported.err)![1]!, 'utf8');
    expect(JSON.parse(evidence)).toMatchObject({ snapshot: { version: 2 } });
    expect(await qed('client get --trust @new', 'lost')).toMatchObject(OK);
    expect(await log.texts('e-')).toEqual(['e-kept', 'e-standby', 'e-new']);

    // A head of the new key does not hide the lost one.
    expect(await qed('client get --trust @next.pem.pub', 'bare')).toMatchObject(OK);
    expect(await qed('client get --trust @new', 'bare')).toMatchObject(failure(1, 'history-lost'));
    expect(await qed('client get --trust @new', 'bare')).toMatchObject(OK);

    expect(await qed(`${feed} @new`)).toMatchObject(failure(1, 'history-lost'));
    expect((await qed(`${feed} @new`)).out.match(/\be-\w+/g)).toEqual(['e-new']);
  }));

it('resumes an import at the cut', () =>
  withTestCluster(async (cluster) => {
    const log = await openLog(cluster);
    const lines = Array.from({ length: 8 }, (_, i) => `line ${i}`);
    writeFileSync(log.file('lines'), `${lines.join('\n')}\n`);
    const line = 'import @lines --format text --chunk 2 --trust';
    let chunks = 0;
    await log.qed(`${line} @old`, 'user', async (...request) => {
      const chunk = request[1].includes('/events/bulk') ? ++chunks : 0;
      if (chunk === 2) await log.cut();
      return chunk >= 4 ? jsonResponse(413, {}) : log.transport(...request);
    });
    await log.recover();
    expect(await log.qed(`${line} @new --resume`)).toMatchObject(failure(1, 'history-lost'));
    expect(await log.qed(`${line} @new --resume`)).toMatchObject(OK);
    expect(await log.texts('line')).toEqual(lines);
  }));

it.each(['old', 'standby'])('delivers exactly once from a gateway that started with the %s file', (first) =>
  withTestCluster(async (cluster) => {
    const log = await openLog(cluster);
    let name = first;
    const gateway = await createGateway({
      to: ['http://log'],
      spool: log.file('spool'),
      apiKey: OPERATOR_KEY,
      trust: () => readFileSync(log.file(name), 'utf8'),
      // The archive lags, so the gateway retains its events.
      async transport(...request) {
        const response = await log.transport(...request);
        if (response.status !== 200 || !request[1].endsWith('/gateways/1')) return response;
        return jsonResponse(200, { ...fieldsOf(decodeJson(response.bytes)), archivedSize: 0 });
      },
    });
    const delivered = () => until('all are delivered', () => gateway.status().waiting === 0);
    try {
      await gateway.add('e-kept').then(delivered);
      await log.cut();
      await gateway.add('e-lost').then(delivered);
      await log.recover();
      await gateway.add('e-new');
      if (first === 'old') {
        await until('the origin is rejected', () => gateway.status().trouble?.includes('log/2') === true);
        expect(await log.texts('e-')).toEqual(['e-kept']);
        name = 'new';
      }
      await delivered();
      expect(await log.texts('e-')).toEqual(['e-kept', 'e-lost', 'e-new']);
      expect(gateway.status()).toMatchObject({ range: 1, lostAt: null, refused: 0 });
    } finally {
      await gateway.close();
    }
  }),
);
