// `npm run chaos soak`: runs a real server under a mixed load, and measures its memory. The last
// fifth of the run is read-only, to distinguish leaks from growth due to log size.
//
//   --requests 800000 --rate 2000 --connections 16 --seed 1
//
// The test passes if memory grows only by a certain number of bytes for each event. Its length is
// in requests, because a run of fixed duration on a slow machine would only show how caches fill.
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { nodeTransport, type NodeTransport } from '../../src/client/transport/transport-node.ts';
import { formatTilePath } from '../../src/core/trees/history/tlog-tiles.ts';
import { describeMachine, megabytes, ownBytesOf, slope } from '../bench/machine.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { ALLOCATOR_ENV } from '../../cmd/start/allocator.ts';
import { seededRandom, type Random } from '../fixtures/random.ts';

const SAMPLES = 120;
const EXPECTED_STATUSES = [200, 201, 400, 404];
/**
 * The hyper tree takes about 120 bytes for each event. Its arrays grow in steps, and caches fill.
 */
const BYTES_PER_EVENT_MAX = 512;
/** The allowed growth while nothing is added. */
const DRIFT_BYTES_MAX = 16e6;
const ADDING_SHARE = 0.8;
/** Fraction of the run treated as cache and JIT warm-up. */
const WARM_UP_SHARE = 0.4;

interface Sample {
  readonly seconds: number;
  readonly events: number;
  /** Resident memory without mapped files, which the system can take back. */
  readonly own: number;
  readonly rss: number;
  readonly heap: number;
  readonly external: number;
}

interface Load {
  /** Request counts by status; 0 means no response. */
  readonly statuses: Map<number, number>;
  sent: number;
  isAdding: boolean;
  readonly stop: () => Promise<void>;
}

const { values } = parseArgs({
  options: {
    requests: { type: 'string', default: '800000' },
    rate: { type: 'string', default: '2000' },
    connections: { type: 'string', default: '16' },
    seed: { type: 'string', default: '1' },
  },
});
console.log(describeMachine());
await withProcesses(async ({ start }, directory) => {
  const ports = ['http', 'mgmt', 'metrics', 'raft'].flatMap((name) => [`--${name}-addr`, '127.0.0.1:0']);
  const server = start(['start', '-p', directory, ...ports, '--gossip-addr', 'off', '-l', 'error'], {
    executable: join(import.meta.dirname, '../../dist/bin/qed'),
    // Smaller caches are full sooner, and then no longer look like a leak.
    // Nor must freed memory, so the allocator is set up as in a deployment.
    env: { ...ALLOCATOR_ENV, QED_MEMORY: '1G' },
  });
  const [endpoint, metrics] = await server.waitForOutput(/^ +api +(\S+)/m, /^ +metrics +(\S+)/m);
  process.exitCode = evaluate(await run(endpoint!, metrics!, server.pid)) ? 0 : 1;
  await server.kill('SIGTERM');
});

async function run(endpoint: string, metrics: string, pid: number): Promise<readonly Sample[]> {
  const road = nodeTransport({ connections: Number(values.connections) });
  const load = startLoad(endpoint, road);
  const start = performance.now();
  const samples: Sample[] = [];
  console.log('seconds     events   own MB   rss MB  heap MB  external MB');
  while (samples.length < SAMPLES) {
    while (load.sent < ((samples.length + 1) * Number(values.requests)) / SAMPLES) {
      const unexpected = [...load.statuses.keys()].find((status) => !EXPECTED_STATUSES.includes(status));
      if (unexpected !== undefined) throw new Error(`a request ended with status ${unexpected}`);
      await wait(100);
    }
    if (samples.length >= SAMPLES * ADDING_SHARE) load.isAdding = false;
    const sample = await takeSample(metrics, pid, (performance.now() - start) / 1000);
    samples.push(sample);
    if (samples.length % 4 === 0) console.log(row(sample));
  }
  await load.stop();
  await road.close();
  const shares = [...load.statuses].sort().map(([status, count]) => `${status}: ${count}`);
  console.log(`responses by status: ${shares.join(', ')}`);
  return samples;
}

/** Starts sequential workers that share one rate limit. */
function startLoad(endpoint: string, { transport }: NodeTransport): Load {
  const random = seededRandom(Number(values.seed));
  const statuses = new Map<number, number>();
  const start = performance.now();
  const paceMs = 1000 / Number(values.rate);
  let size = 0;
  let isStopped = false;

  async function send({ method, path, type, body }: LoadRequest): Promise<void> {
    const signal = AbortSignal.timeout(20_000);
    const headers = type === undefined ? {} : { 'content-type': type };
    const response = await transport(method, endpoint + path, headers, body, signal).catch(() => undefined);
    statuses.set(response?.status ?? 0, (statuses.get(response?.status ?? 0) ?? 0) + 1);
    if (response?.status === 201) size = Math.max(size, lastVersion(response.bytes) + 1);
  }

  async function work(): Promise<void> {
    while (!isStopped) {
      const due = start + paceMs * load.sent++;
      const early = due - performance.now();
      if (early > 1) await wait(early);
      await send(
        size === 0 || (load.isAdding && random.chance(0.45))
          ? appendRequest(random)
          : readRequest(random, size),
      );
    }
  }

  const load: Load = {
    statuses,
    sent: 0,
    isAdding: true,
    async stop() {
      isStopped = true;
      await Promise.all(workers);
    },
  };
  const workers = Array.from({ length: Number(values.connections) }, work);
  return load;
}

interface LoadRequest {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly type?: string;
  readonly body?: Uint8Array;
}

function json(path: string, value: unknown): LoadRequest {
  return { method: 'POST', path, type: 'application/json', body: Buffer.from(JSON.stringify(value)) };
}

function octets(path: string, body: Uint8Array): LoadRequest {
  return { method: 'POST', path, type: 'application/octet-stream', body };
}

function get(path: string): LoadRequest {
  return { method: 'GET', path };
}

function appendRequest(random: Random): LoadRequest {
  const event = (): string => Buffer.from(random.bytes(75)).toString('base64');
  if (random.chance(0.8)) return json('/events', { event: event() });
  if (random.chance(0.5)) return json('/events/bulk', { events: Array.from({ length: 20 }, event) });
  return octets('/events/bulk/digests', random.bytes(20 * 32));
}

function readRequest(random: Random, size: number): LoadRequest {
  const version = random.below(size);
  const tile = Math.floor(version / 256);
  const width = Math.min(256, size - 256 * tile);
  const queries = [
    () => json('/proofs/membership', { eventDigest: Buffer.from(random.bytes(32)).toString('hex') }),
    () => json('/proofs/incremental', { start: version, end: size - 1 }),
    () => get('/snapshots/latest'),
    () => get(`/snapshots/${version}`),
    () => get(`/events/${version}`),
    () => get('/checkpoint'),
    () => get('/info'),
    () => get(`/${formatTilePath({ level: 0, index: tile, width })}`),
    () => get(`/${formatTilePath({ level: 'entries', index: tile, width })}`),
    // Invalid requests must not leak memory either.
    () => json('/proofs/membership', { event: 5 }),
    () => get(`/events/${size + 1_000_000}`),
  ];
  return queries[random.below(queries.length)]!();
}

function lastVersion(bytes: Uint8Array): number {
  const { version, versions } = JSON.parse(Buffer.from(bytes).toString()) as {
    version?: number;
    versions?: [number, number];
  };
  return versions?.[1] ?? version ?? 0;
}

async function takeSample(metrics: string, pid: number, seconds: number): Promise<Sample> {
  const text = await (await fetch(metrics)).text();
  const metric = (name: string): number => Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1] ?? NaN);
  return {
    seconds,
    events: metric('qed_log_events'),
    own: ownBytesOf(pid) ?? metric('process_resident_memory_bytes'),
    rss: metric('process_resident_memory_bytes'),
    heap: metric('nodejs_heap_size_used_bytes'),
    external: metric('nodejs_external_memory_bytes'),
  };
}

function row({ seconds, events, own, rss, heap, external }: Sample): string {
  const columns = [own, rss, heap, external].map((bytes, at) =>
    megabytes(bytes)
      .replace(' MB', '')
      .padStart(at === 3 ? 13 : 9),
  );
  return `${seconds.toFixed(0).padStart(7)}${String(events).padStart(11)}${columns.join('')}`;
}

function evaluate(samples: readonly Sample[]): boolean {
  const adding = samples.slice(SAMPLES * WARM_UP_SHARE, SAMPLES * ADDING_SHARE);
  const readOnly = samples.slice(SAMPLES * ADDING_SHARE + 1);
  for (const name of ['own', 'rss', 'heap', 'external'] as const) {
    const bytes = slope(adding.map(({ events, [name]: y }) => [events, y]));
    console.log(
      `${name}: ${bytes.toFixed(0)} bytes an event while adding, ${drift(readOnly, name)} MB while read-only`,
    );
  }
  const bytesPerEvent = slope(adding.map(({ events, own }) => [events, own]));
  const drifted = Number(drift(readOnly, 'own')) * 1e6;
  const isFlat = bytesPerEvent <= BYTES_PER_EVENT_MAX && drifted <= DRIFT_BYTES_MAX;
  const found = `${Math.max(0, bytesPerEvent).toFixed(0)} bytes an event`;
  console.log(
    isFlat
      ? `flat apart from ${found}`
      : `NOT FLAT: ${found}, and ${(drifted / 1e6).toFixed(0)} MB without events`,
  );
  return isFlat;
}

/**
 * The difference between the medians of the last and the first third. Single values depend on when
 * the garbage collector runs.
 */
function drift(samples: readonly Sample[], name: 'own' | 'rss' | 'heap' | 'external'): string {
  const third = Math.ceil(samples.length / 3);
  const middle = (part: readonly Sample[]): number =>
    part.map(({ [name]: bytes }) => bytes).sort((a, b) => a - b)[Math.floor(part.length / 2)] ?? 0;
  return ((middle(samples.slice(-third)) - middle(samples.slice(0, third))) / 1e6).toFixed(1);
}

function wait(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}
