// Runs calls of the Go and Python SDKs in one long-lived process each, over JSON lines:
//
//   to the driver    { op, endpoint, trust, maxAgeMs, head, now, and the arguments of op }
//   from the driver  { http: { method, url, headers, body } }, any number of times
//   to the driver    { status, headers, body }, or { error } for a connection failure
//   from the driver  { result, error, crash, events, evidence }
//
// Bodies are base64. Each call has a new client and a virtual clock. `result` is null unless it is
// fully verified.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { z } from 'zod';
import { QedError } from '../../src/core/base/errors.ts';
import { sdkEnvironment, type Sdk } from '../e2e/harness/sdks.ts';
import { POLICY } from './logs.ts';
import { type Network } from './proxy.ts';
import { MAX_AGE_MS, type Context } from './scenario.ts';

const httpRequest = z.object({
  method: z.enum(['GET', 'POST']),
  url: z.string(),
  headers: z.record(z.string(), z.string()),
  body: z.string().nullable(),
});

const driverMessage = z.union([
  z.object({ http: httpRequest }),
  z.object({
    result: z.union([z.array(z.number()), z.record(z.string(), z.unknown())]).nullable(),
    error: z.string().nullable(),
    crash: z.boolean(),
    events: z.array(z.unknown()),
    evidence: z.array(z.unknown()),
  }),
]);

/** Resolves with the verified result, and adds events and evidence to the context. */
export type Call = (context: Context, op: string, args?: object) => Promise<object>;

export interface Driver {
  readonly call: Call;
  readonly close: () => Promise<void>;
}

export async function startDriver({ name, folder }: Sdk): Promise<Driver> {
  const options = { cwd: folder, env: sdkEnvironment({}) };
  const directory = await mkdtemp(join(tmpdir(), 'qed-test-'));
  const binary = join(directory, 'driver');
  if (name === 'go')
    await promisify(execFile)('go', ['build', '-buildvcs=false', '-o', binary, './internal/driver'], options);
  const [command, ...args] = name === 'go' ? [binary] : ['python3', '-m', 'tests.driver'];
  const child = spawn(command, args, { ...options, stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();

  async function exchange(message: object) {
    child.stdin.write(`${JSON.stringify(message)}\n`);
    const line = await lines.next();
    if (line.done) throw new Error(`the ${name} driver exited`);
    return driverMessage.parse(JSON.parse(line.value));
  }

  return {
    async call(context, op, fields) {
      let message = await exchange({ op, ...clientOptions(context), ...fields });
      while ('http' in message) message = await exchange(await forward(context.network, message.http));
      context.streamed.push(...message.events);
      context.evidence.push(...message.evidence);
      if (message.crash) throw new Error(String(message.error));
      if (message.result === null) throw new QedError('server-failed', String(message.error));
      return message.result;
    },
    async close() {
      child.kill();
      await closed;
      await rm(directory, { recursive: true });
    },
  };
}

function clientOptions({ log, profile, network }: Context): object {
  const { url, vkey, firstHead } = log;
  return {
    endpoint: url,
    trust: profile === 'fresh' ? `log ${vkey}\n${POLICY}` : vkey,
    maxAgeMs: profile === 'fresh' ? MAX_AGE_MS : null,
    head: profile === 'pinned' ? firstHead() : null,
    now: network.now(),
  };
}

function forward({ transport }: Network, request: z.infer<typeof httpRequest>): Promise<object> {
  const body = request.body ? Buffer.from(request.body, 'base64') : undefined;
  return transport(request.method, request.url, request.headers, body, new AbortController().signal).then(
    ({ status, headers, bytes }) => ({ status, headers, body: Buffer.from(bytes).toString('base64') }),
    (error: unknown) => ({ error: String(error) }),
  );
}
