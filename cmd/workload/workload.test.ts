// Runs each workload type against a real server. Invalid proofs must fail the run.
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { createClient } from '../../src/client/client.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withTestServer, type TestServer } from '../../testutils/fixtures/test-server.ts';
import { addWorkload } from '../workload.ts';

interface Metrics {
  requests: number;
  events: number;
  errors: Record<string, number>;
  sampled: number;
  verified: number;
  refused: string[];
  latencyMs: { p50: number; p99: number; max: number };
}

async function load({ url, vkey }: Pick<TestServer, 'url' | 'vkey'>, ...flags: string[]) {
  const common = ['--endpoint', url, '--vkey', vkey, '--json', '-k', API_KEY, '--preload', '300'];
  const ran = await runCommand(addWorkload, ['workload', ...common, ...flags]);
  return { ...ran, metrics: JSON.parse(ran.out) as Metrics };
}

it.each<[string, string[], number]>([
  ['add', ['--event-bytes', '5', '-c', '4'], 1],
  ['bulk', ['--batch', '20', '--event-bytes', '30'], 20],
  ['bulk', ['--batch', '20', '--labels', '3'], 20],
  ['digests', ['--batch', '20'], 20],
  ['membership', [], 0],
  ['incremental', [], 0],
  ['mixed', ['--batch', '20', '-c', '1'], 2.6],
])('%s: sends the requested count and verifies responses', async (kind, flags, eventsPerRequest) => {
  await withTestServer(async (log) => {
    const { metrics, exitCode } = await load(
      log,
      '--kind',
      kind,
      ...'-n 40 --sample-every 2'.split(' '),
      ...flags,
    );
    expect(exitCode).toBe(0);
    expect(metrics).toMatchObject({ requests: 40, errors: {}, refused: [] });
    expect(metrics.events).toBe(40 * eventsPerRequest);
    expect(metrics.sampled).toBeGreaterThan(10);
    const client = createClient({ endpoints: [log.url], trust: log.vkey });
    const preloaded = ['membership', 'incremental', 'mixed'].includes(kind) ? 300 : 0;
    expect((await client.snapshot()).snapshot.version + 1).toBe(preloaded + metrics.events);
  });
});

it('respects the rate and duration', async () => {
  await withTestServer(async (log) => {
    const { metrics } = await load(log, ...'--rate 50 --duration 2 -c 4'.split(' '));
    expect(metrics.requests).toBeGreaterThanOrEqual(20);
    expect(metrics.requests).toBeLessThanOrEqual(100);
  });
});

it('counts errors by code and fails if no request succeeds', async () => {
  await withTestServer(async (log) => {
    const { metrics, exitCode } = await load(
      log,
      ...'--kind bulk --batch 10 --event-bytes 1000000 -n 5 -c 1'.split(' '),
    );
    expect(exitCode).toBe(2);
    expect(metrics).toMatchObject({ requests: 0, errors: { 'body-too-large': 5 } });
  });
});

it.each(['', '-k wrong'])('stops at once when the log rejects the API key "%s"', async (key) => {
  await withTestServer(async (log) => {
    const begin = performance.now();
    const ran = await runCommand(addWorkload, [
      ...['workload', '--endpoint', log.url, '--vkey', log.vkey],
      ...`--duration 600 --rate 1 -c 64 ${key}`.trim().split(' '),
    ]);
    expect(ran).toMatchObject({ exitCode: 2, out: '' });
    expect(ran.err).toContain('(unauthorized)');
    expect(performance.now() - begin).toBeLessThan(60_000);
  });
});

it('fails on invalid proofs', async () => {
  const attacker = logTransport({ seed: 2 });
  const server = createServer((incoming, outgoing) => {
    const parts: Buffer[] = [];
    incoming.on('data', (part: Buffer) => parts.push(part));
    incoming.on('end', () => {
      const { signal } = new AbortController();
      void attacker
        .transport('POST', `http://liar${incoming.url ?? ''}`, {}, Buffer.concat(parts), signal)
        .then((response) => {
          outgoing.writeHead(response.status, response.headers).end(response.bytes);
        });
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  try {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const { metrics, exitCode } = await load(
      { url, vkey: logTransport().vkey },
      ...'-n 9 -c 1 --sample-every 3'.split(' '),
    );
    expect(metrics).toMatchObject({ requests: 9, sampled: 3 });
    expect(metrics.refused).toHaveLength(3);
    expect(exitCode).toBe(1);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

it.each(['add', 'bulk', 'digests'])('%s: rejects replayed responses and counts them all', async (kind) => {
  await withTestServer(async (log) => {
    let first: Promise<string> | undefined;
    const server = createServer((incoming, outgoing) => {
      void buffer(incoming).then(async (body) => {
        const names = ['content-type', 'api-key', 'idempotency-key'].filter(
          (name) => name in incoming.headers,
        );
        const headers = Object.fromEntries(names.map((name) => [name, String(incoming.headers[name])]));
        first ??= fetch(`${log.url}${incoming.url}`, { method: 'POST', headers, body }).then((one) =>
          one.text(),
        );
        outgoing.writeHead(201, { 'content-type': 'application/json' }).end(await first);
      });
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    try {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const flags = `--kind ${kind} --batch 2 -n 15 -c 1 --sample-every 1`.split(' ');
      const { metrics, exitCode } = await load({ url, vkey: log.vkey }, ...flags);
      expect(exitCode).toBe(1);
      expect(metrics).toMatchObject({ sampled: 15, verified: 1 });
    } finally {
      server.closeAllConnections();
      server.close();
    }
  });
});

it.each(['--policy file', '--max-age 5'])('rejects %s, which samples would ignore', async (flags) => {
  const ran = await runCommand(addWorkload, ['workload', ...flags.split(' ')]);
  expect(ran.exitCode).toBe(64);
  expect(ran.err).toContain('does not support --policy or --max-age');
});

it.each(['--batch 0', '--connections x', '--duration -1', '--kind nothing', '--event-bytes 0'])(
  'reports the error in %s',
  async (flags) => {
    const ran = await runCommand(addWorkload, ['workload', ...flags.split(' ')]);
    expect(ran).toMatchObject({ exitCode: 64, out: '' });
  },
);
