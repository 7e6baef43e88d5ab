// qed workload: measures throughput and latency, and verifies a sample of the responses.
import { type InferredOptionTypes, type Options } from 'yargs';
import { parseVkey } from '../src/crypto/vkey.ts';
import { nativeVerify } from '../src/crypto/ed25519-node.ts';
import { nativeHash } from '../src/crypto/hash-node.ts';
import { LABELS_MAX } from '../src/protocol/labels.ts';
import { commandAdder, print, type Command } from './cli/command.ts';
import { EXIT_REJECTED, EXIT_INCOMPLETE } from './cli/exit-codes.ts';
import { readCa, usage } from './cli/flags.ts';
import { connect, connectionOptions, readEndpoints } from './client/connect.ts';
import { type ProcessContext } from './cli/process-context.ts';
import { openConnection } from '../src/tools/workload/connection.ts';
import { KINDS, prepare, type Kind } from '../src/tools/workload/request-types.ts';
import { createLatencies, type Latencies } from '../src/tools/workload/latency.ts';
import { runLoad, type Tally } from '../src/tools/workload/run.ts';
import { BATCH_EVENTS_MAX } from '../src/protocol/limits.ts';

const options = {
  kind: { choices: KINDS, default: 'add' as Kind, describe: 'Request type' },
  connections: { alias: 'c', type: 'number', default: 64, describe: 'Concurrent requests' },
  duration: { alias: 'd', type: 'number', default: 10, describe: 'Seconds' },
  requests: { alias: 'n', type: 'number', describe: 'Maximum number of requests' },
  rate: { type: 'number', default: 0, describe: 'Requests per second; 0 is unlimited' },
  batch: { type: 'number', default: 1000, describe: 'Events per bulk request' },
  labels: { type: 'number', default: 0, describe: 'Labels per event in bulk requests, up to 15' },
  'event-bytes': { type: 'number', default: 100, describe: 'Size of an event' },
  preload: {
    type: 'number',
    default: 50_000,
    describe: 'Events to add before a read workload',
  },
  'sample-every': { type: 'number', default: 100, describe: 'Verify one in this many responses; 0 disables' },
  ...connectionOptions,
  // Declared so that checkFlags also rejects them in the environment and in --config.
  policy: { ...connectionOptions.policy, hidden: true },
  'max-age': { ...connectionOptions['max-age'], hidden: true },
} as const satisfies Record<string, Options>;

type Flags = InferredOptionTypes<typeof options>;

interface WorkloadResult {
  readonly kind: Kind;
  readonly connections: number;
  readonly seconds: number;
  readonly requests: number;
  readonly events: number;
  readonly requestsPerSecond: number;
  readonly eventsPerSecond: number;
  readonly latencyMs: Readonly<Record<'p50' | 'p90' | 'p99' | 'p999' | 'max', number>>;
  readonly errors: Readonly<Record<string, number>>;
  readonly sampled: number;
  readonly verified: number;
  readonly refused: readonly string[];
}

const workload: Command<typeof options> = {
  command: 'workload',
  describe: 'Generate load and measure throughput and latency',
  options,
  examples: [
    ['$0 workload -k "$KEY"', 'single adds over 64 connections for 10 seconds'],
    ['$0 workload --kind bulk -c 4 -d 60 --json', 'bulk adds for a minute, with JSON results'],
    ['$0 workload --kind membership --rate 1000', 'at most 1,000 proofs per second'],
  ],
  run: runWorkload,
};

export const addWorkload = commandAdder(workload);

async function runWorkload(flags: Flags, context: ProcessContext): Promise<void> {
  context.hideArguments('qed workload');
  checkFlags(flags);
  const endpoints = readEndpoints(flags.endpoint);
  const { client, vkey, close } = await connect(flags, context);
  const tls = { ca: readCa(flags['tls-ca']), insecure: flags.insecure };
  const connections = Array.from({ length: flags.connections }, (_, i) =>
    openConnection(endpoints[i % endpoints.length]!, tls),
  );
  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  process.once('SIGINT', interrupt);
  try {
    const createGenerator = await prepare(flags.kind, {
      client,
      trust: vkey === undefined ? undefined : { log: parseVkey(vkey) },
      primitives: { hash: nativeHash, verify: nativeVerify },
      apiKey: flags['api-key'],
      batch: flags.batch,
      labels: flags.labels,
      eventBytes: flags['event-bytes'],
      preload: flags.preload,
    });
    const tally: Tally = { requests: 0, events: 0, errors: new Map(), sampled: 0, verified: 0, refused: [] };
    const [all, recent] = [createLatencies(), createLatencies()];
    const watch = startWatch(tally, recent, context);
    const seconds = await runLoad(
      {
        connections,
        createGenerator,
        durationMs: flags.duration * 1000,
        count: flags.requests ?? Number.MAX_SAFE_INTEGER,
        rate: flags.rate,
        sampleEvery: flags['sample-every'],
        stop,
      },
      tally,
      [all, recent],
    );
    watch.stop();
    report(summarize(flags, seconds, tally, all), flags.json, context);
  } finally {
    process.off('SIGINT', interrupt);
    await Promise.all([...connections.map((connection) => connection.close()), close()]);
  }
}

function checkFlags(flags: Flags): void {
  // Samples are verified without further requests, so they cannot wait for cosignatures.
  if (flags.policy !== undefined || flags['max-age'] !== undefined)
    throw usage('qed workload does not support --policy or --max-age');
  const whole = (
    name: 'connections' | 'batch' | 'event-bytes' | 'labels' | 'preload',
    min: number,
    max: number,
  ): void => {
    const value = flags[name];
    if (!Number.isSafeInteger(value) || value < min || value > max) {
      throw usage(`--${name}: not a whole number from ${min} to ${max}`);
    }
  };
  whole('connections', 1, 10_000);
  whole('batch', 1, BATCH_EVENTS_MAX);
  whole('event-bytes', 1, 1024 * 1024);
  whole('labels', 0, LABELS_MAX);
  whole('preload', 1, 10_000_000);
  for (const name of ['duration', 'rate', 'sample-every', 'requests'] as const) {
    if (!((flags[name] ?? 0) >= 0)) throw usage(`--${name}: not a non-negative number`);
  }
}

/** Prints a line per second to a terminal. */
function startWatch(tally: Tally, recent: Latencies, context: ProcessContext): { readonly stop: () => void } {
  if (!context.isTerminal) return { stop: () => undefined };
  let before = { requests: 0, events: 0 };
  let second = 0;
  const timer = setInterval(() => {
    second += 1;
    const errors = [...tally.errors.values()].reduce((sum, count) => sum + count, 0);
    context.err(
      `${String(second).padStart(4)} s  ${number(tally.requests - before.requests)} requests/s  ` +
        `${number(tally.events - before.events)} events/s  p50 ${time(recent.quantile(0.5))}  ` +
        `p99 ${time(recent.quantile(0.99))}  errors ${number(errors)}`,
    );
    before = { requests: tally.requests, events: tally.events };
    recent.clear();
  }, 1000);
  return { stop: () => clearInterval(timer) };
}

function summarize(flags: Flags, seconds: number, tally: Tally, latencies: Latencies): WorkloadResult {
  const { requests, events, errors, sampled, verified, refused } = tally;
  const at = (share: number): number => rounded(latencies.quantile(share));
  return {
    kind: flags.kind,
    connections: flags.connections,
    seconds: rounded(seconds),
    requests,
    events,
    requestsPerSecond: Math.round(requests / seconds),
    eventsPerSecond: Math.round(events / seconds),
    latencyMs: { p50: at(0.5), p90: at(0.9), p99: at(0.99), p999: at(0.999), max: rounded(latencies.max()) },
    errors: Object.fromEntries(errors),
    sampled,
    verified,
    refused,
  };
}

function report(result: WorkloadResult, isJson: boolean, context: ProcessContext): void {
  print(context, isJson, result, describe(result));
  if (result.refused.length > 0) context.exit(EXIT_REJECTED);
  else if (result.requests === 0) context.exit(EXIT_INCOMPLETE);
}

function describe({ kind, connections, seconds, latencyMs, errors, ...result }: WorkloadResult): string {
  const codes = Object.entries(errors).map(([code, count]) => `${code} ${number(count)}`);
  const rejections = result.refused.map((why) => `  rejected   ${why}`);
  return [
    `${kind}, ${connections} connections, ${seconds} s`,
    `  requests   ${number(result.requests)}, ${number(result.requestsPerSecond)} a second`,
    `  events     ${number(result.events)}, ${number(result.eventsPerSecond)} a second`,
    `  latency    p50 ${time(latencyMs.p50)}  p90 ${time(latencyMs.p90)}  p99 ${time(latencyMs.p99)}  ` +
      `p99.9 ${time(latencyMs.p999)}  max ${time(latencyMs.max)}`,
    `  errors     ${codes.length === 0 ? 'none' : codes.join(', ')}`,
    `  verified   ${number(result.verified)} of ${number(result.sampled)} sampled`,
    ...rejections,
  ].join('\n');
}

function rounded(value: number): number {
  return Number.isNaN(value) ? 0 : Math.round(value * 1000) / 1000;
}

function number(value: number): string {
  return value.toLocaleString('en');
}

function time(milliseconds: number): string {
  return Number.isNaN(milliseconds)
    ? '–'
    : `${milliseconds < 10 ? milliseconds.toFixed(2) : milliseconds.toFixed(1)} ms`;
}
