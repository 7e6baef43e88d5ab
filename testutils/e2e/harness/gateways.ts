// Crash test: kills two gateways and a log under load. Each event must then be logged exactly once
// and in order, and each gateway's label must contain no other events.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { createClient } from '../../../src/client/client.ts';
import { encodeHex } from '../../../src/core/crypto/encoding.ts';
import { nativeVerify } from '../../../src/core/crypto/ed25519-node.ts';
import { nativeDigest, nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { waitForResponse, withProcesses, type RunningProcess } from './processes.ts';

export interface GatewayCrashResult {
  readonly events: number;
  /** Time from the last accepted event until all were verified. */
  readonly deliveredMs: number;
}

interface Gateway {
  readonly range: number;
  readonly url: string;
  readonly start: () => RunningProcess;
  process: RunningProcess;
  sent: number;
}

const BULK = 250;
/** Generous, because the machine may be under other load. */
const TIMEOUT_MS = 600_000;

/** Sends `events` events per gateway, with the log down for `downtimeMs` meanwhile. */
export async function runGatewayCrashTest(events: number, downtimeMs: number): Promise<GatewayCrashResult> {
  return withProcesses(async ({ start }, directory) => {
    const logPort = await freePort();
    const ports = [await freePort(), await freePort()] as const;
    const logUrl = `http://127.0.0.1:${logPort}`;
    const any = '127.0.0.1:0';
    const startLog = (): RunningProcess =>
      start(
        `start -p ${directory}/log --gossip-addr off --http-addr 127.0.0.1:${logPort} --mgmt-addr ${any} --metrics-addr ${any} --raft-addr ${any}`,
      );
    const log = startLog();
    const gateways = ports.map((port, i): Gateway => {
      const range = i + 1;
      const begin = (): RunningProcess =>
        start(
          `gateway --to ${logUrl} --range ${range} --listen :${port} --spool ${join(directory, `spool${range}`)}`,
        );
      return { range, url: `http://127.0.0.1:${port}`, start: begin, process: begin(), sent: 0 };
    });
    await waitForResponse(`${logUrl}/healthcheck`);

    async function restartGateways(): Promise<void> {
      await Promise.all(
        gateways.map(async (gateway) => {
          await gateway.process.kill('SIGKILL');
          gateway.process = gateway.start();
        }),
      );
    }

    async function sendUpTo(end: number): Promise<void> {
      await Promise.all(gateways.map((gateway) => send(gateway, end)));
    }

    await sendUpTo(events / 4);
    await log.kill('SIGKILL');
    const back = pause(downtimeMs);
    const sending = sendUpTo((events * 3) / 4);
    await restartGateways();
    await sending;
    await back;
    startLog();
    const rest = sendUpTo(events);
    await until(
      'some events are delivered again',
      async () => (await statusOf(gateways[0]!)).acknowledged > events / 4,
      TIMEOUT_MS,
    );
    await restartGateways();
    await rest;
    const begin = performance.now();
    for (const gateway of gateways) {
      const isDone = async (): Promise<boolean> => (await statusOf(gateway)).acknowledged === events;
      await until(`gateway ${gateway.range} has delivered all`, isDone, TIMEOUT_MS);
    }
    const deliveredMs = performance.now() - begin;
    for (const { range } of gateways) await checkLabel(logUrl, range, events);
    return { events: gateways.length * events, deliveredMs };
  });
}

function textOf(range: number, number: number): string {
  return `gateway ${range} event ${number}`;
}

/** Retries with the same idempotency key until there is a response. */
async function send(gateway: Gateway, end: number): Promise<void> {
  while (gateway.sent < end) {
    const count = Math.min(BULK, end - gateway.sent);
    const events = Array.from({ length: count }, (_, i) => textOf(gateway.range, gateway.sent + i));
    const headers = { 'content-type': 'application/json', 'idempotency-key': `bulk ${gateway.sent}` };
    const request = { method: 'POST', headers, body: JSON.stringify({ events }) };
    const response = await fetch(`${gateway.url}/events/bulk`, request).catch(() => undefined);
    if (response?.status === 202) gateway.sent += count;
    else if (response) throw new Error(`the gateway returned ${response.status}: ${await response.text()}`);
    else await pause(20);
  }
}

async function statusOf({ url }: Gateway): Promise<{ readonly acknowledged: number }> {
  const response = await fetch(`${url}/status`).catch(() => undefined);
  return response ? ((await response.json()) as { acknowledged: number }) : { acknowledged: -1 };
}

async function checkLabel(url: string, range: number, events: number): Promise<void> {
  const { vkey } = await createClient({ endpoints: [url], trust: 'none' }).info();
  const primitives = { hash: nativeHash, verify: nativeVerify };
  const found: string[] = [];
  const client = createClient({ endpoints: [url], trust: vkey, primitives });
  for await (const { eventDigest } of client.findByLabel(`gateway:${range}`))
    found.push(encodeHex(eventDigest));
  const expected = Array.from({ length: events }, (_, i) => encodeHex(nativeDigest(textOf(range, i))));
  const logged = found.reverse();
  const wrong = expected.findIndex((digest, i) => logged[i] !== digest);
  if (wrong >= 0 || logged.length !== events)
    throw new Error(
      `gateway:${range} holds ${logged.length} of ${events} events; the first wrong one is ${wrong}`,
    );
}
