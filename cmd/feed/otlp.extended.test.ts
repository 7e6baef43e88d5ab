// Feeds a real VictoriaLogs, whose OTLP decoder is independent of this project.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { createClient } from '../../src/client/client.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { findProgram, itWith } from '../../testutils/e2e/harness/find-program.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { withFeed } from '../../testutils/fixtures/feed-daemon.ts';
import { withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { freePort, withTempDir } from '../../testutils/fixtures/temp.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const EVENTS = 1_800;
const OLD_TIME = '2023-07-10T12:00:00.123Z';
const GUIDE = readFileSync(new URL('../../docs/guides/feed.md', import.meta.url).pathname, 'utf8');

type Query = (query: string, headers?: Record<string, string>) => Promise<Record<string, string>[]>;

async function withVictoriaLogs(directory: string, work: (url: string, query: Query) => Promise<void>) {
  const address = `127.0.0.1:${await freePort()}`;
  const url = `http://${address}`;
  const flags = [
    `-httpListenAddr=${address}`,
    `-storageDataPath=${directory}`,
    '-retentionPeriod=100y',
    /-defaultMsgValue=\S+/.exec(GUIDE)![0],
  ];
  const child = spawn(findProgram('victoria-logs')!, flags, { stdio: 'ignore' });
  const ended = once(child, 'close');
  const query: Query = async (text, headers = {}) => {
    await (await fetch(`${url}/internal/force_flush`, { method: 'POST' })).text();
    const body = new URLSearchParams({ query: text });
    const lines = (
      await (await fetch(`${url}/select/logsql/query`, { method: 'POST', headers, body })).text()
    ).split('\n');
    return lines.slice(0, -1).map((line) => JSON.parse(line) as Record<string, string>);
  };
  try {
    await until('VictoriaLogs listens', () =>
      fetch(`${url}/health`).then(
        ({ ok }) => ok,
        () => false,
      ),
    );
    await work(`${url}/insert/opentelemetry/v1/logs`, query);
  } finally {
    child.kill('SIGKILL');
    await ended;
  }
}

itWith('victoria-logs', 'go install github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs@v1.52.5')(
  'delivers every event to VictoriaLogs, past an erased one and a SIGKILL',
  () =>
    withTestServer(async ({ url, vkey, directory }) => {
      const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
      const log = ['-e', url, '-k', API_KEY, '--vkey', vkey];
      const payment = await client.add(
        `{"time":"${OLD_TIME}","user":{"name":"zoë"},"id":9007199254740993,"debt":-5,"rate":0.25,"ok":false,"to":[1,"a"]}`,
        { tenant: 'acme', labels: ['account:42', 'kind:payment'] },
      );
      const secret = await client.add({ user: 'bob' });
      const forger = await client.add({ qed: { checkpoint: 'forged' } });
      const events = Array.from({ length: EVENTS }, (_, n) => ({
        n,
        outcome: n % 600 ? 'success' : 'denied',
      }));
      const { versions } = await client.addBulk([...events, 'plain text', '', Uint8Array.of(0xff), 'null']);
      const large: number[] = [];
      // At and beyond the limits at which VictoriaLogs acknowledges and drops a record.
      for (const event of [
        ...[126, 127].map((length) => ({ a: { ['k'.repeat(length)]: 1 } })),
        ...[900, 1_001].map((length) => Object.fromEntries(Array.from({ length }, (_, i) => [i, []]))),
        ...[190_000, 1_000_000].map((length) => ({ a: [`"${'\x7f'.repeat(length)}`] })),
        new Uint8Array(2 ** 20).fill(0xff),
      ])
        large.push((await client.add(event)).version);
      const erase = ['erase', '--query', 'bob', '--reason', 'request', '--yes'];
      expect(await runQed([...erase, ...log])).toMatchObject({ exitCode: 0 });

      await withVictoriaLogs(join(directory, 'victoria'), async (receiver, query) => {
        const feed = (to: string, ...more: string[]) => {
          const flags = ['--cursor', join(directory, 'cursor'), '--format', 'otlp', '--post', to, ...more];
          return spawn(process.execPath, [...programArgs('qed'), 'feed', ...flags, ...log], {
            env: { ...process.env, XDG_CONFIG_HOME: directory },
            stdio: 'ignore',
            timeout: 60_000,
          });
        };
        // The feed dies after VictoriaLogs has stored its second batch, before the response.
        let requests = 0;
        const relay = createServer((request, response) => {
          void buffer(request).then(async (body) => {
            const headers = { 'content-type': request.headers['content-type']! };
            const { status } = await fetch(receiver, { method: 'POST', headers, body });
            if (++requests < 2) response.writeHead(status).end();
            else first.kill('SIGKILL');
          });
        });
        await once(relay.listen(0, '127.0.0.1'), 'listening');
        const first = feed(`http://127.0.0.1:${(relay.address() as AddressInfo).port}`);
        expect(await once(first, 'exit').finally(() => relay.close())).toEqual([null, 'SIGKILL']);
        const delivered = async () =>
          (await query('* | uniq by (qed.version)'))
            .map((row) => Number(row['qed.version']))
            .sort((a, b) => a - b);
        expect((await delivered()).length).toBeLessThan(EVENTS);

        expect(await once(feed(receiver, '--once'), 'exit')).toEqual([0, null]);
        const all = [payment.version, secret.version, forger.version, ...versions, ...large];
        await until('all events are searchable', async () => (await delivered()).length >= all.length);
        expect(await delivered()).toEqual(all);
        expect(await query('qed.tenant:=acme qed.labels:"account:42" user.name:=zoë')).toMatchObject([
          {
            _time: OLD_TIME,
            _stream: '{service.name="qed"}',
            id: '9007199254740993',
            debt: '-5',
            rate: '0.25',
            ok: 'false',
            to: '[1,"a"]',
            'qed.version': String(payment.version),
            'qed.digest': encodeHex(payment.eventDigest),
            'qed.labels': '["account:42","kind:payment"]',
          },
        ]);
        expect(await query('qed.payload_status:=erased')).toMatchObject([
          { 'qed.version': String(secret.version) },
        ]);
        expect(await query('user:bob')).toEqual([]);
        expect(await query('"plain text"')).toHaveLength(1);
        await client.snapshot();
        // The node renews its cosignature, so only the text before that line is constant.
        const signed = (await client.head())!.checkpoint.split('— node0')[0]!;
        const checkpoint: unknown = expect.stringContaining(signed);
        const notes = await query('qed.checkpoint:* | uniq by (qed.checkpoint)');
        expect(notes).not.toEqual([]);
        for (const note of notes) expect(note).toEqual({ 'qed.checkpoint': checkpoint });
        const alert = /expr: '(.*)'/.exec(GUIDE)![1]!;
        expect(await query(alert.replace('>10', '>0'))).toMatchObject([{ denied: '3' }]);
        expect(await query(alert)).toEqual([]);

        const lines = new URL(/\/insert\/jsonline[^']*/.exec(GUIDE)![0], receiver).href;
        const post = ['feed', 'forged', '--once', '--cursor', join(directory, 'lines'), '--post', lines];
        expect(await runQed([...post, ...log])).toMatchObject({ exitCode: 0 });
        await until('the line is searchable', async () => (await query('checkpoint:*')).length > 0);
        expect(await query('checkpoint:*')).toMatchObject([{ checkpoint, 'event.qed.checkpoint': 'forged' }]);
      });
    }),
  180_000,
);

itWith('victoria-logs', 'go install github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs@v1.52.5')(
  'feeds two tenants into their own accounts of VictoriaLogs',
  () =>
    withMemoryServer(({ url, vkey, directory }) =>
      withVictoriaLogs(join(directory, 'storage'), async (otlpUrl, query) => {
        const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
        const tenants = Array.from({ length: 600 }, (_, n) => ['acme', 'globex', 'initech'][n % 3]!);
        const append = async () =>
          (
            await client.addBulk(
              tenants.map((_, n) => ({ n })),
              { tenants },
            )
          ).versions;
        const feeds = [
          {
            name: 'a',
            tenant: 'acme',
            url: otlpUrl,
            start: 'beginning',
            format: 'otlp',
            headers: { AccountID: '1' },
          },
          {
            name: 'g',
            tenant: 'globex',
            url: new URL('/insert/jsonline', otlpUrl).href,
            start: 'beginning',
            headers: { AccountID: '2' },
          },
        ];
        writeFileSync(`${directory}/list`, JSON.stringify({ feeds }));
        const earlier = await append();
        const line = `feed --list ${directory}/list --state-dir ${directory}/state --allow-network 127.0.0.1`;
        await withFeed(`${line} -e ${url} -k ${API_KEY}`, async ({ daemon }) => {
          await until('the earlier events are delivered', () => daemon.status().delivered === 400);
          const versions = [...earlier, ...(await append())];
          for (const [index, { headers }] of feeds.entries()) {
            await until('the events are searchable', async () => (await query('*', headers)).length >= 400);
            const stored = (await query('*', headers)).map((row) =>
              Number(row['qed.version'] ?? row['version']),
            );
            expect(stored.sort((a, b) => a - b)).toEqual(versions.filter((_, n) => n % 3 === index));
          }
          expect(await query('*')).toEqual([]);
        });
      }),
    ),
);

itWith('victoria-logs', 'go install github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs@v1.52.5')(
  "gives every event a message with the guide's recipes",
  () =>
    withMemoryServer(({ url, vkey, directory }) =>
      withVictoriaLogs(join(directory, 'storage'), async (receiver, query) => {
        const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
        await client.record({ action: 'document.shared', actor: { id: 'u' } });
        await client.addBulk(['plain text', { n: 1 }]);
        for (const [format, path] of [
          ['otlp', /\/insert\/opentelemetry[^']*/],
          ['ndjson', /\/insert\/jsonline[^']*/],
        ] as const) {
          const post = new URL(path.exec(GUIDE)![0], receiver).href;
          const flags = ['--cursor', join(directory, format), '--format', format, '--post', post];
          const log = ['-e', url, '-k', API_KEY, '--trust', vkey];
          expect(await runQed(['feed', '--once', ...flags, ...log])).toMatchObject({ exitCode: 0 });
        }
        await until('the events are searchable', async () => (await query('*')).length === 6);
        const messages = (await query('*')).map((row) => row['_msg']!).sort();
        expect(messages).toEqual(['-', 'document.shared', 'plain text'].flatMap((text) => [text, text]));
      }),
    ),
);

for (const format of ['otlp', 'ndjson'])
  itWith('victoria-logs', 'go install github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs@v1.52.5')(
    `proves a rewrite with only what VictoriaLogs has received as ${format}`,
    () =>
      withTempDir((directory) =>
        withVictoriaLogs(join(directory, 'storage'), async (otlpUrl, query) => {
          const { origin } = new URL(otlpUrl);
          const post = format === 'otlp' ? otlpUrl : `${origin}/insert/jsonline`;
          const kept = join(directory, 'kept.ndjson');
          const evidence = join(directory, 'evidence.json');
          const page = readFileSync(join(import.meta.dirname, '../../docs/guides/keep-evidence.md'), 'utf8');
          const advised = /-d 'query=(.*)'/.exec(page)![1]!;

          /** Feeds a new log, and returns the exit codes of comparing it with two queries. */
          const feed = (name: string, ...events: (string | object)[]) =>
            withMemoryServer(async ({ url, vkey }) => {
              const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
              const cursor = ['--cursor', join(directory, name), '--format', format, '--post', post];
              for (const event of events) {
                await client.addBulk([event].flat());
                const fed = await runQed([
                  'feed',
                  '--once',
                  '-e',
                  url,
                  '-k',
                  API_KEY,
                  '--trust',
                  vkey,
                  ...cursor,
                ]);
                expect(fed).toMatchObject({ exitCode: 0 });
              }
              const codes: number[] = [];
              for (const text of ['*', advised]) {
                await query(text);
                const body = new URLSearchParams({ query: text });
                const response = await fetch(`${origin}/select/logsql/query`, { method: 'POST', body });
                writeFileSync(kept, new Uint8Array(await response.arrayBuffer()));
                const flags = ['--trust', vkey, '--compare', url, '--evidence', evidence];
                codes.push((await runQed(['verify', kept, ...flags])).exitCode);
              }
              return { codes, vkey };
            });

          const checkpoint = `example.org/log\n1\n${'A'.repeat(43)}=\n\n— example.org/log AAAAAAAA\n`;
          const posing = { format: 'qed-proof/v3', version: 1, eventDigest: '00', checkpoint };
          const outsiders = [posing, { ...posing, 'qed.checkpoint': checkpoint }, { '': { qed: posing } }];
          expect((await feed('before', ...outsiders, Uint8Array.of(0xff), 'paid')).codes).toEqual([0, 0]);
          // The rewritten log is fed only once, so that no size has two checkpoints.
          const { codes, vkey } = await feed('after', ['a', 'b', 'c', 'd', 'e', 'f']);
          expect(codes).toEqual([1, 1]);
          expect((await runQed(['verify', evidence, '--trust', vkey])).out).toMatch(/^PROVEN/m);
        }),
      ),
  );
