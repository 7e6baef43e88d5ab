// `npm run bench feed -- [--feeds N] [--seconds N]`: one process that feeds 500 tenants,
// under the audit preset, compared with one feed of the whole log. Each reads the log through a
// proxy that counts. Every fifth feed has a query, which all its events match, and another fifth
// write to a bucket. All ask a route for names.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, request, type RequestListener, type Server } from 'node:http';
import { join } from 'node:path';
import { buffer, json } from 'node:stream/consumers';
import { parseArgs } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { z } from 'zod';
import { boundPort } from '../../src/core/base/address.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { auditPayload } from '../../src/client/audit-event.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { until } from '../fixtures/wait-until.ts';
import { cpuSecondsOf, describeMachine, megabytes, peakBytesOf } from './machine.ts';
import { clientOf } from './sdk.ts';
import { startQed, type Qed } from './servers.ts';

const { values } = parseArgs({
  options: { feeds: { type: 'string', default: '500' }, seconds: { type: 'string', default: '70' } },
});
const count = z.coerce.number().int().positive();
const { feeds, seconds } = z.object({ feeds: count.multipleOf(10), seconds: count }).parse(values);

const RATE = 200;
const APPEND_EVENTS = 10;
const COMPARED_SECONDS = 10;
/** Covers one long poll of each process. */
const IDLE_MS = 25_000;
const WAIT_MS = 120_000;
const SLOW_RESPONSE_MS = 8_000;
/** Stands for the application's query to its database. */
const LOOKUP_MS = 5;

const servers: Server[] = [];
async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  servers.push(server);
  await once(server.listen({ port: 0, host: '127.0.0.1', backlog: 2 * feeds }), 'listening');
  return `http://127.0.0.1:${boundPort(server)}`;
}

function judge(result: string, target: string, isMet: boolean): void {
  console.log(`${isMet ? 'PASS' : 'FAIL'}  ${result} (${target})`);
  if (!isMet) process.exitCode = 1;
}

async function startFeed(qed: Qed, flags: readonly string[]) {
  const traffic = { requests: 0, bytes: 0 };
  const proxy = await serve((incoming, outgoing) => {
    traffic.requests++;
    const { method, headers } = incoming;
    const forwarded = request(`${qed.url}${incoming.url}`, { method, headers }, (response) => {
      response.on('data', (part: Buffer) => (traffic.bytes += part.length));
      response.pipe(outgoing.writeHead(response.statusCode!, response.headers));
    });
    incoming.pipe(forwarded.on('error', () => outgoing.destroy()));
  });
  const child = qed.run([
    'feed',
    ...flags,
    '-e',
    proxy,
    '--no-discover',
    '--trust',
    qed.vkey,
    '--metrics-addr=127.0.0.1:0',
  ]);
  return { child, traffic };
}

/** The times of each event's append and first arrival. Event `n` belongs to tenant `n % feeds`. */
const appendedAt: number[] = [];
const arrivedAt = new Map<number, number>();
const inWholeLog = new Set<number>();
let isTroubled = false;
let objects = 0;

/** The behaviour of a destination, by the number of its feed or of one of its events. */
function roleOf(n: number): 'healthy' | 'bucket' | 'slow' | 'hanging' {
  if (n % 5 === 1) return 'bucket';
  if (isTroubled && n % 10 === 7) return 'slow';
  return isTroubled && n % 10 === 9 ? 'hanging' : 'healthy';
}

function record(name: string, lines: string): void {
  for (const line of lines.trim().split('\n')) {
    const n = Number(/(?<="serial":)\d+/.exec(line)![0]);
    if (name === 'whole') {
      inWholeLog.add(n);
      continue;
    }
    assert(n % feeds === Number(name), "an event has reached another tenant's destination");
    assert(line.includes(`@org_${name}.example`), "an event lacks its tenant's names");
    if (!arrivedAt.has(n)) arrivedAt.set(n, performance.now());
  }
}

/** Receives posts at /events/NAME, and the objects of the bucket "events" with that prefix. */
const receive: RequestListener = (incoming, response) => {
  const name = incoming.url!.split('/')[2]!;
  const role = roleOf(Number(name));
  void buffer(incoming).then(
    (body) => {
      if (role === 'hanging') return;
      if (role === 'bucket') objects++;
      record(name, (role === 'bucket' ? gunzipSync(body) : body).toString());
      if (role === 'slow') setTimeout(() => response.end(), SLOW_RESPONSE_MS).unref();
      else response.setHeader('etag', '"stored"').end();
    },
    () => undefined,
  );
};

const lookup = z.object({ tenant: z.string(), ids: z.array(z.string()) });

const serveNames: RequestListener = (incoming, response) =>
  void json(incoming).then(
    (body) => {
      const { tenant, ids } = lookup.parse(body);
      const names = ids.map(
        (id) => [id, { name: `Name of ${id}`, email: `${id}@${tenant}.example` }] as const,
      );
      setTimeout(() => response.end(JSON.stringify(Object.fromEntries(names))), LOOKUP_MS);
    },
    () => undefined,
  );

function payloadOf(serial: number): string {
  const targets = [{ type: 'invoice', id: `inv_${serial}` }];
  const event = {
    action: 'invoice.paid',
    actor: { id: `usr_${serial % 5_000}` },
    targets,
    metadata: { serial },
  };
  return JSON.stringify(auditPayload(event, Date.now()));
}

async function run(qed: Qed, directory: string): Promise<void> {
  const client = await clientOf(qed);
  let slowestAppendMs = 0;
  /** Appends at a fixed rate, however slow the responses are. Returns the healthy delays. */
  async function append(events: number): Promise<number[]> {
    const first = appendedAt.length;
    const startedAt = performance.now();
    const appends: Promise<number>[] = [];
    for (let sent = 0; sent < events; sent += APPEND_EVENTS) {
      const dueAt = startedAt + (sent * 1_000) / RATE;
      await sleep(dueAt - performance.now());
      const serials = Array.from({ length: APPEND_EVENTS }, () => appendedAt.push(dueAt) - 1);
      const added = client.addBulk(serials.map(payloadOf), {
        tenants: serials.map((n) => `org_${n % feeds}`),
      });
      appends.push(added.then(() => performance.now() - dueAt));
    }
    slowestAppendMs = Math.max(...(await Promise.all(appends)));
    const expected = [...appendedAt.keys()].filter((n) => n >= first && roleOf(n) === 'healthy');
    const isDelivered = (n: number) => arrivedAt.has(n) && (isTroubled || inWholeLog.has(n));
    await until('the events are delivered', () => expected.every(isDelivered), WAIT_MS);
    return expected.map((n) => arrivedAt.get(n)! - appendedAt[n]!).sort((a, b) => a - b);
  }

  assert.equal(await qed.run(['rules', 'set', '--preset', 'audit', '-e', qed.url]).ended, 0);
  const url = await serve(receive);
  const entries = Array.from({ length: feeds }, (_, n) => ({
    name: `feed_${n}`,
    tenant: `org_${n}`,
    start: 'beginning',
    ...(roleOf(n) === 'bucket'
      ? { url: `s3://events/${n}`, endpoint: url, accessKeyId: 'bench', secretAccessKey: 'bench' }
      : { url: `${url}/events/${n}` }),
    query: n % 5 === 0 ? 'action:invoice.*' : '',
  }));
  const list = join(directory, 'feeds.json');
  writeFileSync(list, JSON.stringify({ feeds: entries }));
  const many = await startFeed(qed, [
    '--list',
    list,
    '--state-dir',
    join(directory, 'state'),
    '--allow-network=127.0.0.1',
    `--names-url=${await serve(serveNames)}`,
    `--feed-secret=${randomUUID()}`,
  ]);
  const one = await startFeed(qed, ['--post', `${url}/events/whole`, '--cursor', join(directory, 'cursor')]);
  async function trafficOf(unit: 'requests' | 'bytes', work: () => Promise<unknown>) {
    for (const { traffic } of [many, one]) traffic[unit] = 0;
    await work();
    return { many: many.traffic[unit], one: one.traffic[unit] };
  }

  await append(feeds);
  const bytes = await trafficOf('bytes', async () => {
    await append(RATE * COMPARED_SECONDS);
    // The count includes whatever a bucket reads again before its upload.
    await until('the buckets have their events', () => arrivedAt.size === appendedAt.length, WAIT_MS);
  });
  const ratio = bytes.many / bytes.one;
  judge(
    `bytes read: ${bytes.many}, ${ratio.toFixed(2)} × one feed of the whole log`,
    'at most 1.5 ×',
    ratio <= 1.5,
  );
  // One small append makes both processes begin their long polls together.
  await append(APPEND_EVENTS);
  await sleep(3_000);
  const idle = await trafficOf('requests', () => sleep(IDLE_MS));
  judge(
    `requests to an idle log in ${IDLE_MS / 1_000} s: ${idle.many}`,
    `one feed: ${idle.one}`,
    idle.many <= idle.one,
  );
  await one.child.kill('SIGTERM');

  isTroubled = true;
  objects = 0;
  const cpuBefore = cpuSecondsOf(many.child.pid) ?? NaN;
  const delays = await append(RATE * seconds);
  const at = (share: number) => Math.round(delays[Math.ceil(delays.length * share) - 1]!);
  judge(
    `append to delivery, with ${feeds / 10} destinations slow and ${feeds / 10} hanging: median ${at(0.5)} ms, p99 ${at(0.99)} ms`,
    'p99 at most 5 s',
    at(0.99) <= 5_000,
  );
  console.log(`      of which the append itself took up to ${Math.round(slowestAppendMs)} ms`);
  console.log(`      meanwhile ${feeds / 5} buckets received ${objects} objects`);
  const peak = peakBytesOf(many.child.pid) ?? NaN;
  judge(`peak resident memory: ${megabytes(peak)}`, 'at most 300 MB', peak <= 300e6);
  console.log(
    `CPU in those ${seconds} s: ${((cpuSecondsOf(many.child.pid) ?? NaN) - cpuBefore).toFixed(1)} s`,
  );
}

console.log(`${describeMachine()}; ${feeds} feeds, ${RATE} events/s`);
try {
  await withProcesses(async (processes, directory) =>
    run(await startQed(processes, join(directory, 'log')), directory),
  );
} finally {
  for (const server of servers) server.close().closeAllConnections();
}
