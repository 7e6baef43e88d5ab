// Tests the client against three fault-injected nodes backed by one in-memory log. The fake clock
// advances only when the client sleeps.
import { fakeClock } from '../../testutils/fakes/fake-clock.ts';
import {
  digestOf,
  jsonResponse,
  logTransport,
  type LogTransport,
} from '../../testutils/fakes/log-transport.ts';
import { seededRandom, type Random } from '../../testutils/fixtures/random.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { encodeHex, encodeUtf8 } from '../core/crypto/encoding.ts';
import { QedError } from '../core/base/errors.ts';
import { createClient, type Client, type ClientOptions } from './client.ts';
import { type Transport, type TransportResponse } from './transport/transport.ts';
import { seedList } from '../../testutils/fixtures/seeds.ts';
import { type ListJson } from '../../testutils/fixtures/responses.ts';

const networkError = (code: string): Error => Object.assign(new Error(code), { code });
const rejection = (status: number, code: string): TransportResponse =>
  jsonResponse(status, { code, message: 'so' }, status === 503 ? { 'retry-after': '1' } : {});
const silence = (): Promise<never> => new Promise(() => undefined);

type QueryFn = () => Promise<TransportResponse>;
type Fate = (query: QueryFn) => Promise<TransportResponse>;

const after =
  (fate: Fate): Fate =>
  async (query) => {
    await query();
    return fate(query);
  };
const responding =
  (response: TransportResponse): Fate =>
  () =>
    Promise.resolve(response);

/** Faults injected before or after a request takes effect. */
const fates = {
  well: (query) => query(),
  refused: () => Promise.reject(networkError('ECONNREFUSED')),
  diedBefore: () => Promise.reject(networkError('ECONNRESET')),
  diedAfter: after(() => Promise.reject(networkError('ECONNRESET'))),
  silentBefore: silence,
  silentAfter: after(silence),
  busy: responding(rejection(503, 'busy')),
  leaderless: responding(rejection(503, 'no-leader')),
  full: responding(rejection(503, 'store-full')),
  unknownBefore: responding(rejection(503, 'outcome-unknown')),
  unknownAfter: after(responding(rejection(503, 'outcome-unknown'))),
  brokenBefore: responding(rejection(500, 'bug')),
  brokenAfter: after(responding(rejection(500, 'bug'))),
  timedOutBefore: responding(rejection(408, 'request-timeout')),
  timedOutAfter: after(responding(rejection(408, 'request-timeout'))),
  proxyAfter: after(responding({ status: 502, headers: {}, bytes: encodeUtf8('<p>') })),
  pageAfter: after(responding({ status: 200, headers: {}, bytes: encodeUtf8('<p>') })),
} as const satisfies Record<string, Fate>;

interface StubCluster {
  readonly transport: Transport;
  readonly log: LogTransport;
  leader: string;
  /** The advertised address of each host. */
  readonly members: Map<string, string>;
  /** Selects the fault for a request to a host. */
  fate: (host: string, path: string) => Fate;
  /** All requests as `host METHOD path`, excluding discovery. */
  readonly requests: string[];
}

const HOSTS = ['a', 'b', 'c'].map((name) => `${name}.example:8800`);
const [A, B, C] = HOSTS.map((host) => `http://${host}`) as [string, string, string];

function stubCluster(): StubCluster {
  const log = logTransport();
  const cluster: StubCluster = {
    log,
    leader: HOSTS[0]!,
    members: new Map(HOSTS.map((host) => [host, host])),
    fate: () => fates.well,
    requests: [],
    transport(method, url, headers, body, signal) {
      const { host, pathname, search } = new URL(url);
      const isMap = pathname === '/info/shards';
      if (!isMap) cluster.requests.push(`${host[0]!} ${method} ${pathname}${search}`);
      const query: QueryFn = () =>
        isMap ? Promise.resolve(shardsOf(cluster, host)) : log.transport(method, url, headers, body, signal);
      return cluster.fate(host, pathname)(query);
    },
  };
  return cluster;
}

function shardsOf({ members, leader }: StubCluster, host: string): TransportResponse {
  const shards = Object.fromEntries([...members].map(([nodeId, httpAddr]) => [nodeId, { nodeId, httpAddr }]));
  return jsonResponse(200, { nodeId: host, leaderId: leader, uriScheme: 'http', shards });
}

let drawn = 0;

function clientOf(cluster: StubCluster, options: Partial<ClientOptions> = {}): Client {
  // Each client has its own seed, so that no two draw the same idempotency keys.
  const random = seededRandom(++drawn);
  return createClient({
    endpoints: [A, B, C],
    trust: cluster.log.trust,
    primitives: NATIVE,
    transport: cluster.transport,
    ...fakeClock(),
    random: (length) => random.bytes(length),
    ...options,
  });
}

/** Waits for background work to finish. */
const accepted = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 0));

const codeOf = (action: Promise<unknown>): Promise<unknown> =>
  action.then(
    () => 'accepted',
    (error: unknown) => (error instanceof QedError ? error.code : error),
  );

/** A client that has completed discovery. */
async function discoveredClient(cluster: StubCluster, options: Partial<ClientOptions> = {}): Promise<Client> {
  cluster.log.log('before');
  const client = clientOf(cluster, options);
  for (let i = 0; i < 2; i++) await client.info();
  await accepted();
  cluster.requests.length = 0;
  return client;
}

const hostsOf = ({ requests }: StubCluster, path: string): string =>
  requests.flatMap((line) => (line.includes(path) ? [line[0]!] : [])).join('');

describe('every acknowledged add is logged once', () => {
  /** The versions of each event. */
  async function versionsByEvent({ log }: StubCluster): Promise<Map<string, number[]>> {
    const eventVersions = new Map<string, number[]>();
    for (let version = 0; version < log.size(); version++) {
      const url = `${A}/events/${version}`;
      const { bytes } = await log.transport('GET', url, {}, undefined, new AbortController().signal);
      const { eventDigest } = (JSON.parse(new TextDecoder().decode(bytes)) as ListJson).entries[0]!;
      eventVersions.set(eventDigest, [...(eventVersions.get(eventDigest) ?? []), version]);
    }
    return eventVersions;
  }

  interface Outcome {
    readonly event: string;
    /** Undefined when it was not acknowledged. */
    readonly version: number | undefined;
    readonly error: unknown;
  }

  const outcomes = (events: readonly string[], adding: Promise<number>): Promise<Outcome[]> =>
    adding.then(
      (first) => events.map((event, at) => ({ event, version: first + at, error: undefined })),
      (error: unknown) => events.map((event) => ({ event, version: undefined, error })),
    );

  function addSome(client: Client, random: Random): Promise<Outcome[][]> {
    const adds = Array.from({ length: 10 }, (_, at) => {
      if (random.chance(0.6)) {
        const event = `event ${at}`;
        return outcomes(
          [event],
          client.add(event).then(({ version }) => version),
        );
      }
      const events = [`first of ${at}`, `second of ${at}`];
      return outcomes(
        events,
        client.addBulk(events).then(({ versionFirst }) => versionFirst),
      );
    });
    return Promise.all(adds);
  }

  function check({ event, version, error }: Outcome, eventVersions: ReadonlyMap<string, number[]>): void {
    const found = eventVersions.get(encodeHex(digestOf(event))) ?? [];
    if (version !== undefined) {
      expect([event, found]).toEqual([event, [version]]);
      return;
    }
    if (!(error instanceof QedError)) throw error;
    expect(error.kind).toBe('unavailable');
    const isHonest = error.code === 'outcome-unknown' || /accepted the events/.test(error.message);
    expect([event, error.code, found.length]).toEqual([event, error.code, isHonest ? found.length : 0]);
    expect(found.length).toBeLessThanOrEqual(1);
  }

  it.each(seedList(3))('under random faults, seed %i', async (seed) => {
    const random = seededRandom(seed);
    const cluster = stubCluster();
    const share = 0.1 + 0.8 * (random.below(100) / 100);
    const all = Object.values(fates);
    cluster.fate = () => (random.chance(share) ? all[random.below(all.length)]! : fates.well);
    const client = clientOf(cluster, {
      endpoints: [A, B, C].slice(0, 1 + random.below(3)),
      timeoutMs: random.chance(0.5) ? 30_000 : 3_000,
    });
    const results = (await addSome(client, random)).flat();
    const eventVersions = await versionsByEvent(cluster);
    for (const outcome of results) check(outcome, eventVersions);
  });

  it('and a retry succeeds as soon as any node is healthy', async () => {
    for (const name of Object.keys(fates) as (keyof typeof fates)[]) {
      const cluster = stubCluster();
      let count = 0;
      cluster.fate = () => (count++ < 4 ? fates[name] : fates.well);
      expect([name, await codeOf(clientOf(cluster).add('one'))]).toEqual([name, 'accepted']);
      expect([name, cluster.log.size()]).toEqual([name, 1]);
    }
  });

  it('and the outcome stays unknown if all nodes reject the retries', async () => {
    const cluster = stubCluster();
    let count = 0;
    cluster.fate = () => (count++ === 0 ? fates.diedAfter : fates.busy);
    expect(await codeOf(clientOf(cluster).add('perhaps'))).toBe('outcome-unknown');
    cluster.fate = () => fates.busy;
    expect(await codeOf(clientOf(cluster).add('never sent'))).toBe('busy');
  });
});

describe('node selection', () => {
  it('sends appends to the leader, also after a leader change', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const client = await discoveredClient(cluster, clock);
    for (let i = 0; i < 3; i++) await client.add(`event ${i}`);
    expect(hostsOf(cluster, '/events')).toBe('aaa');
    await clock.sleep(1_000);
    // The old leader fails. The next node to respond reports the new one.
    cluster.leader = HOSTS[2]!;
    cluster.fate = (host) => (host === HOSTS[0] ? fates.refused : fates.well);
    await client.add('event 4');
    await accepted();
    cluster.requests.length = 0;
    for (let i = 5; i < 8; i++) await client.add(`event ${i}`);
    expect(hostsOf(cluster, '/events')).toBe('ccc');
  });

  it.each([
    ['any', /^(abc|bca|cab){2}$/],
    ['leader', /^b{6}$/],
    ['stay', /^([abc])\1{5}$/],
  ] as const)('routes reads: %s', async (readFrom, hosts) => {
    const cluster = stubCluster();
    cluster.leader = HOSTS[1]!;
    const client = await discoveredClient(cluster, { readFrom });
    for (let i = 0; i < 6; i++) await client.snapshot();
    expect(hostsOf(cluster, '/snapshots/latest')).toMatch(hosts);
  });

  it('skips an unresponsive node after one short timeout', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const client = await discoveredClient(cluster, clock);
    cluster.fate = (host) => (host === HOSTS[0] ? fates.silentAfter : fates.well);
    const before = clock.now();
    await client.add('event');
    expect(clock.now() - before).toBe(3_000);
    cluster.requests.length = 0;
    for (let i = 0; i < 9; i++) await client.add(`event ${i}`);
    expect(hostsOf(cluster, '/events')).not.toMatch('a');
    expect(clock.now() - before).toBe(3_000);
    expect(cluster.log.size()).toBe(11);
  });

  it('retries a node after its backoff, and reuses it once healthy', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const client = await discoveredClient(cluster, clock);
    cluster.fate = (host) => (host === HOSTS[0] ? fates.refused : fates.well);
    for (let i = 0; i < 4; i++) await client.snapshot();
    cluster.fate = () => fates.well;
    await clock.sleep(20_000);
    cluster.requests.length = 0;
    for (let i = 0; i < 3; i++) await client.snapshot();
    expect(hostsOf(cluster, '/snapshots').split('').sort().join('')).toBe('abc');
  });

  it('sends an invalid request only once', async () => {
    for (const [status, code] of [
      [400, 'bad-request'],
      [401, 'unauthorized'],
      [403, 'forbidden'],
      [409, 'key-reused'],
      [413, 'body-too-large'],
    ] as const) {
      const cluster = stubCluster();
      cluster.fate = () => responding(rejection(status, code));
      expect(await codeOf(clientOf(cluster).add('event'))).toBe(code);
      expect(cluster.requests).toHaveLength(1);
    }
  });

  it('honours Retry-After for each node within the overall deadline', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const client = clientOf(cluster, { ...clock, timeoutMs: 5_000 });
    cluster.fate = () => fates.busy;
    const before = clock.now();
    expect(await codeOf(client.add('event'))).toBe('busy');
    expect(clock.now() - before).toBeLessThanOrEqual(5_000);
    // At most three requests in a second, for at most five seconds.
    expect(cluster.requests.length).toBeLessThanOrEqual(15);
  });

  it('reports the earlier failure if the deadline cuts the last attempt short', async () => {
    const cluster = stubCluster();
    const client = clientOf(cluster, { endpoints: [A], discover: false, timeoutMs: 1_000 });
    const unknown: Fate = () => Promise.reject(networkError('ENOTFOUND'));
    cluster.fate = () => (cluster.requests.length === 1 ? unknown : silence);
    await expect(client.info()).rejects.toThrow('ENOTFOUND');
    await expect(client.info()).rejects.toThrow('timed out');
  });
});

it("does not report a gateway's acknowledgement as a failed verification", async () => {
  const cluster = stubCluster();
  cluster.fate = () => responding(jsonResponse(202, { range: 1 }));
  await expect(clientOf(cluster).add('event')).rejects.toMatchObject({
    code: 'outcome-unknown',
    hint: expect.stringMatching(/gateway.*twice\.$/) as unknown,
  });
  expect(cluster.requests).toHaveLength(1);
});

describe('a lagging node', () => {
  const laggard =
    (response: TransportResponse) =>
    (cluster: StubCluster): void => {
      cluster.fate = (_host, path) => (path === '/info/shards' ? fates.well : (query) => query());
      const { transport } = cluster;
      Object.assign(cluster, {
        transport: ((method, url, ...rest) => {
          const isStale = new URL(url).host === HOSTS[1] && url.includes('stale=true');
          if (isStale && /snapshots|proofs/.test(url)) return Promise.resolve(response);
          return transport(method, url, ...rest);
        }) satisfies Transport,
      });
    };

  it('gets a linearizable retry after an unknown version or a stale snapshot', async () => {
    const cluster = stubCluster();
    cluster.log.log('old');
    const old = await cluster.log.transport(
      'GET',
      `${A}/snapshots/latest`,
      {},
      undefined,
      new AbortController().signal,
    );
    cluster.log.log('new');
    const unknown = rejection(404, 'version-unknown');
    for (const response of [old, unknown, rejection(404, 'log-empty')]) {
      laggard(response)(cluster);
      const client = clientOf(cluster, { endpoints: [A], discover: false });
      await client.snapshot();
      const onlyB = clientOf(cluster, {
        endpoints: [B],
        stale: true,
        discover: false,
        headStore: { load: () => client.head(), save: () => Promise.resolve() },
      });
      expect((await onlyB.snapshot()).snapshot.version).toBe(1);
      expect(cluster.requests.at(-1)).toMatch(/latest$/);
    }
  });

  it.each([true, undefined])('gets stale reads only on request: %s', async (stale) => {
    const cluster = stubCluster();
    cluster.log.log('before');
    const client = clientOf(cluster, { endpoints: [A], discover: false, stale });
    await client.snapshot();
    await client.membership({ payload: 'before' });
    await client.incremental(0, 0);
    await client.event(0);
    expect(cluster.requests.filter((line) => line.endsWith('stale=true'))).toEqual(
      stale ? cluster.requests : [],
    );
  });
});

describe('discovered nodes', () => {
  it('are used when the configured node is down', async () => {
    const cluster = stubCluster();
    const client = await discoveredClient(cluster, { endpoints: [A] });
    cluster.fate = (host) => (host === HOSTS[0] ? fates.refused : fates.well);
    expect(await client.add('event')).toMatchObject({ version: 1, verified: true });
    expect(await client.membership({ payload: 'event' })).toMatchObject({ exists: true, verified: true });
  });

  it('are fetched again soon after a failed attempt', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    cluster.fate = (_host, path) => (path === '/info/shards' ? fates.diedBefore : fates.well);
    const client = await discoveredClient(cluster, { ...clock, endpoints: [A] });
    cluster.fate = () => fates.well;
    await clock.sleep(1_000);
    await client.info();
    await accepted();
    cluster.fate = (host) => (host === HOSTS[0] ? fates.refused : fates.well);
    expect(await client.add('event')).toMatchObject({ verified: true });
  });

  it('are not fetched again from a proxy that does not serve them', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const refusal = responding(jsonResponse(404, { code: 'not-found', message: 'not served' }));
    let maps = 0;
    cluster.fate = (_host, path) => {
      if (path !== '/info/shards') return fates.well;
      maps += 1;
      return refusal;
    };
    cluster.log.log('before');
    const client = clientOf(cluster, { ...clock, endpoints: [A] });
    for (let i = 0; i < 5; i++) {
      await client.info();
      await accepted();
      await clock.sleep(60_000);
    }
    expect(maps).toBe(1);
  });

  it('are not fetched by one-shot clients or when discovery is disabled', async () => {
    const cluster = stubCluster();
    let maps = 0;
    cluster.fate = (_host, path) => {
      if (path === '/info/shards') maps += 1;
      return fates.well;
    };
    cluster.log.log('before');
    await clientOf(cluster).add('event');
    const quiet = clientOf(cluster, { discover: false });
    for (let i = 0; i < 5; i++) await quiet.add(`event ${i}`);
    const proxied = clientOf(cluster, { endpoints: [`${A}/behind/a/proxy`] });
    await codeOf(proxied.info());
    await codeOf(proxied.info());
    await accepted();
    expect(maps).toBe(0);
  });

  it('are dropped when they leave the cluster, unless configured', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const client = await discoveredClient(cluster, { ...clock, endpoints: [A] });
    cluster.members.delete(HOSTS[1]!);
    await clock.sleep(61_000);
    await client.snapshot();
    await accepted();
    cluster.requests.length = 0;
    for (let i = 0; i < 6; i++) await client.snapshot();
    expect([...new Set(hostsOf(cluster, '/snapshots'))].sort().join('')).toBe('ac');
  });

  it('are updated when they move, and retained if a node reports no members', async () => {
    const cluster = stubCluster();
    const clock = fakeClock();
    const client = await discoveredClient(cluster, { ...clock, endpoints: [A] });
    cluster.members.clear();
    await clock.sleep(61_000);
    await client.snapshot();
    await accepted();
    cluster.requests.length = 0;
    for (let i = 0; i < 6; i++) await client.snapshot();
    expect([...new Set(hostsOf(cluster, '/snapshots'))].sort().join('')).toBe('abc');

    cluster.members.set(HOSTS[0]!, HOSTS[0]!).set(HOSTS[1]!, 'moved.example:8800');
    await clock.sleep(61_000);
    await client.snapshot();
    await accepted();
    cluster.requests.length = 0;
    for (let i = 0; i < 6; i++) await client.snapshot();
    expect([...new Set(hostsOf(cluster, '/snapshots'))].sort().join('')).toBe('am');
  });

  it.each<[string, string, unknown]>([
    ...['127.0.0.1', '0.0.0.0', '0', '[::]', '[::ffff:127.0.0.1]', '[::ffff:0:0]', 'x.localhost.'].map(
      (host): [string, string, unknown] => [
        `this machine: ${host}`,
        'http',
        { x: { httpAddr: `${host}:1` } },
      ],
    ),
    ['no address', 'http', { x: { nodeId: 'x', httpAddr: 'x.example' } }],
    ['a path', 'http', { x: { nodeId: 'x', httpAddr: 'x.example:1/path' } }],
    ['a user', 'http', { x: { nodeId: 'x', httpAddr: 'me@x.example:1' } }],
    ['an invalid port', 'http', { x: { nodeId: 'x', httpAddr: 'x.example:99999' } }],
    ['another scheme', 'ftp', { x: { nodeId: 'x', httpAddr: 'x.example:1' } }],
    ['a list', 'http', ['x.example:1']],
    ['nothing', 'http', null],
  ])('are ignored when they are %s', async (_what, uriScheme, shards) => {
    const cluster = stubCluster();
    cluster.log.log('before');
    const map = jsonResponse(200, { nodeId: 'a', leaderId: 'x', uriScheme, shards });
    cluster.fate = (_host, path) => (path === '/info/shards' ? responding(map) : fates.well);
    const client = clientOf(cluster, { endpoints: [A] });
    for (let i = 0; i < 3; i++) await client.snapshot();
    await accepted();
    for (let i = 0; i < 2; i++) await client.add(`event ${i}`);
    expect([...new Set(cluster.requests.map((line) => line[0]))]).toEqual(['a']);
  });

  it('are contacted over TLS if the configured node uses TLS', async () => {
    const cluster = stubCluster();
    const urls: string[] = [];
    const client = clientOf(cluster, {
      endpoints: [`https://${HOSTS[0]!}`],
      transport: (method, url, ...rest) => {
        urls.push(url);
        return cluster.transport(method, url, ...rest);
      },
    });
    cluster.log.log('before');
    for (let i = 0; i < 9; i++) {
      await client.snapshot();
      await accepted();
    }
    expect(new Set(urls.map((url) => new URL(url).host)).size).toBe(3);
    expect(urls.every((url) => url.startsWith('https:'))).toBe(true);
  });
});
