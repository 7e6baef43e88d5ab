// Delivery to a real node, for every implementation of the outbox.
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { type TestOutbox } from '../../../testutils/fakes/memory-outbox.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../../testutils/fixtures/bound-key.ts';
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';
import {
  beforeEachAppend,
  dropPayloads,
  openTestApi,
  type TestApi,
} from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { Cleanup } from '../../core/base/cleanup.ts';
import { QedError } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { sleep } from '../../core/base/sleep.ts';
import { type Client } from '../../client/client.ts';
import { type Transport, type TransportResponse } from '../../client/transport/transport.ts';
import { nativeDigest, nativeHash } from '../../core/crypto/hash-node.ts';
import { blind } from '../../core/protocol/tenant.ts';
import { deliverBatch, LEASE_MS } from './delivery.ts';
import { createLogClient, type LogClient } from './log-client.ts';
import { REJECTED, RETRY_TENANTS_MAX, RETRYING, type OutboxRow, type Postponement } from './outbox.ts';

/** The actions of a tenant's events, in the log's order; for one without a payload, the reason. */
export async function actionsIn(client: Client, tenant = 'acme'): Promise<string[]> {
  const actions: string[] = [];
  for await (const { text, payloadStatus } of client.list({ tenant }))
    actions.push(text === undefined ? payloadStatus : String(fieldOf(JSON.parse(text), 'action')));
  return actions;
}

let outbox: TestOutbox;
let api: TestApi;
let cleanup: Cleanup;
let skippedMs = 0;

const now = (): number => Date.now() + skippedMs;
const admin = (): Client => clientOf(api, { apiKey: 'admin', now });
const retry = (log = logClient()) => deliverBatch(outbox, log, { isRetry: true });
const claim = (isRetry = false) => outbox.claim({ leaseMs: LEASE_MS, tenant: undefined, isRetry });
/** What a proxy returns when it gives up. */
const NO_RESPONSE = { status: 500, headers: {}, bytes: new Uint8Array() };
const EMPTY = { waiting: 0, retained: 0, rejected: 0, retrying: 0, oldestSeconds: 0 };

/** Runs a retry if one is due, and otherwise an ordinary batch. */
async function deliver(log = logClient()) {
  const retried = await retry(log);
  return retried.claimed > 0 ? retried : deliverBatch(outbox, log);
}

async function openLog(options: Parameters<typeof openTestApi>[0] = {}): Promise<void> {
  const access = administrators('admin', 'other');
  api = await openTestApi({ now, ...options, api: { access, ...options.api } });
  cleanup.defer(api.close);
}

function logClient(apiKey = 'admin', transport = injectTransport(api.app)): LogClient {
  const connection = { endpoints: ['http://127.0.0.1'], apiKey, discover: false, transport, now };
  return createLogClient(connection, api.node.identity.signer.vkey);
}

/** Advances the clocks until the log has provably forgotten its idempotency keys. */
async function passIdempotencyWindow(): Promise<void> {
  const probe = async () => (await admin().add('probe', { idempotencyKey: 'probe' })).version;
  for (const first = await probe(); (await probe()) === first; skippedMs += 60_000) await admin().add('tick');
}

export function describeDelivery(open: () => TestOutbox): void {
  beforeEach(() => {
    outbox = open();
    cleanup = new Cleanup();
    skippedMs = 0;
    cleanup.defer(outbox.close);
  });
  afterEach(() => cleanup.close());
  describe('delivery', normalDelivery);
  describe('duplicates', duplicates);
  describe('conditional appends', conditionalAppends);
  describe('errors', errors);
  describe('queues', queues);
  describe('order', order);
  describe('a tenant whose requests fail', failingTenant);
}

function normalDelivery(): void {
  it.each(['is empty', 'has no tenants'])('delivers for several tenants to a log that %s', async (state) => {
    await openLog();
    if (state !== 'is empty') await admin().add('first');
    outbox.commit('acme', 'a', 'a');
    outbox.commit('globex', 'b');
    expect(await deliver()).toEqual({ claimed: 3, appended: 3, unindexed: [] });
    expect([await actionsIn(admin()), await actionsIn(admin(), 'globex')]).toEqual([['a', 'a'], ['b']]);
    expect(await outbox.backlog()).toEqual(EMPTY);
  });

  it('delivers only the tenant of a bound key, once', async () => {
    await openLog();
    const log = logClient(await createBoundKey(api, 'acme', ['append', 'read']));
    outbox.commit('acme', 'a');
    outbox.commit('globex', 'b');
    const restore = outbox.backUp();
    expect(await deliver(log)).toEqual({ claimed: 1, appended: 1, unindexed: [] });
    restore();
    expect(await deliver(log)).toEqual({ claimed: 1, appended: 0, unindexed: [] });
    expect(await deliver()).toMatchObject({ claimed: 1, appended: 1 });
  });

  it('delivers once with the scope application, although its API key is replaced', async () => {
    let size = 0;
    await openLog({ api: { archivedSize: () => size } });
    const withNewKey = async (name: string) =>
      logClient((await admin().createApiKey(name, { scopes: ['application'] })).key);
    outbox.commit('acme', 'a', 'b');
    outbox.commit('globex', 'c');
    const restore = outbox.backUp();
    expect(await deliver(await withNewKey('relay'))).toMatchObject({ appended: 3, failure: undefined });
    expect(await outbox.backlog()).toEqual({ ...EMPTY, retained: 3 });
    restore();
    size = api.node.reader.version! + 1;
    expect(await deliver(await withNewKey('relay-2'))).toMatchObject({ claimed: 3, appended: 0 });
    expect(await outbox.backlog()).toEqual(EMPTY);
    expect([await actionsIn(admin()), await actionsIn(admin(), 'globex')]).toEqual([['a', 'b'], ['c']]);
  });

  it('keeps a row until it is archived, and delivers it again if the log loses it', async () => {
    let size = 0;
    await openLog({ api: { archivedSize: () => size } });
    outbox.commit('acme', 'a', 'b');
    await deliver();
    expect(await outbox.backlog()).toEqual({ ...EMPTY, retained: 2 });
    expect(await claim()).toEqual([]);
    size = api.node.reader.version!;
    outbox.makeDue();
    expect(await deliver()).toMatchObject({ claimed: 2, appended: 0 });
    expect(await outbox.backlog()).toEqual({ ...EMPTY, retained: 1 });
    await openLog();
    outbox.makeDue();
    await deliver();
    expect(await actionsIn(admin())).toEqual(['b']);
  });

  it('does not let a late relay end the lease of another', async () => {
    outbox.commit('acme', 'a');
    const [row] = await claim();
    outbox.makeDue();
    expect(await claim()).toHaveLength(1);
    await outbox.postpone([{ row: row!, delayMs: 0, position: undefined, error: undefined }]);
    expect(await claim()).toEqual([]);
  });

  it('does not delete a new row that has the id of a lost one', async () => {
    const restore = outbox.backUp();
    outbox.commit('acme', 'lost');
    const lost = await claim();
    restore();
    outbox.commit('acme', 'new');
    await outbox.remove(lost);
    expect(await claim()).toMatchObject([{ id: lost[0]!.id }]);
  });
}

function duplicates(): void {
  beforeEach(() => openLog());

  it.each(['another API key', 'the idempotency window', 'an erasure'])(
    'logs nothing when rows return after %s',
    async (change) => {
      outbox.commit('acme', 'a', 'b');
      const restore = outbox.backUp();
      await deliver();
      if (change === 'an erasure') {
        const version = api.node.reader.version!;
        await postAs(api, 'admin', '/erasures', {
          tenant: 'acme',
          ranges: [[version, version]],
          reason: 'request',
        });
      }
      if (change !== 'another API key') await passIdempotencyWindow();
      restore();
      await deliver(logClient(change === 'another API key' ? 'other' : 'admin'));
      expect(await actionsIn(admin())).toEqual(['a', change === 'an erasure' ? 'erased' : 'b']);
      expect(await outbox.backlog()).toEqual(EMPTY);
    },
  );

  it.each([
    ['briefly', ['a', 'b']],
    ['beyond the idempotency window', ['a']],
    ['beyond the idempotency window', ['a', 'b']],
  ])('logs once if a relay pauses %s after its lookup of %j', async (pause, actions) => {
    outbox.commit('acme', ...actions);
    const log = logClient();
    async function lookUp(rows: readonly OutboxRow[]) {
      const positions = await log.lookUp(rows);
      outbox.makeDue();
      await deliver();
      if (pause !== 'briefly') await passIdempotencyWindow();
      return positions;
    }
    await deliver({ ...log, lookUp });
    expect(await actionsIn(admin())).toEqual(actions);
  });

  it.each(['outside the tenant', 'without a payload'])(
    'delivers once an event whose digest was logged %s',
    async (how) => {
      await admin().add('first', { tenant: 'globex' });
      outbox.commit('acme', 'a');
      const digest = nativeDigest((await claim())[0]!.payload);
      if (how === 'without a payload') await admin().addDigests([digest], { tenant: 'acme' });
      else await admin().addDigests([blind(nativeHash, digest, await admin().tenantKey('acme'))]);
      await admin().addBulk(['{}', '{}', '{}'], { tenant: 'acme' });
      outbox.makeDue();
      const restore = outbox.backUp();
      expect(await deliver()).toEqual({ claimed: 1, appended: 1, unindexed: [] });
      restore();
      expect(await deliver(logClient('other'))).toEqual({
        claimed: 1,
        appended: 0,
        unindexed: [],
      });
    },
  );
}

/** A client whose appends fail without a response, and a function that lets them arrive. */
function delayedClient() {
  const send = injectTransport(api.app);
  const delayed: Parameters<Transport>[] = [];
  const log = logClient('admin', (...request) => {
    if (!request[1].includes('/events')) return send(...request);
    delayed.push(request);
    return Promise.resolve(NO_RESPONSE);
  });
  return { log, arrive: () => Promise.all(delayed.map((request) => send(...request))) };
}

async function logBareDigests(rows: readonly OutboxRow[]): Promise<void> {
  await admin().addDigests(
    rows.map(({ payload }) => nativeDigest(payload)),
    { tenant: 'acme' },
  );
}

function conditionalAppends(): void {
  beforeEach(() => openLog());

  it.each([[['a']], [['a', 'b']]])(
    'retries %j at once with another API key, and the late request logs nothing',
    async (actions) => {
      outbox.commit('acme', ...actions);
      const { log, arrive } = delayedClient();
      expect((await deliver(log)).failure?.code).toBe('outcome-unknown');
      expect(await deliver(logClient('other'))).toMatchObject({ appended: actions.length });
      await arrive();
      expect(await actionsIn(admin())).toEqual(actions);
    },
  );

  it('keeps a refused row, and delivers it if the next lookup finds only its digest', async () => {
    outbox.commit('acme', 'a');
    const log = logClient();
    async function lookUp(rows: readonly OutboxRow[]) {
      const found = await log.lookUp(rows);
      await logBareDigests(rows);
      return found;
    }
    expect(await deliver({ ...log, lookUp })).toEqual({
      claimed: 1,
      appended: 0,
      unindexed: [],
    });
    expect(outbox.errors()).toEqual([expect.stringContaining('(digest-present)')]);
    outbox.makeDue();
    expect(await deliver()).toEqual({ claimed: 1, appended: 1, unindexed: [] });
    expect(await actionsIn(admin())).toContain('a');
  });

  it('keeps the lease of a row whose append has no condition, and may still be in progress', async () => {
    outbox.commit('acme', 'a');
    await logBareDigests(await claim());
    outbox.makeDue();
    const { log, arrive } = delayedClient();
    expect((await deliver(log)).failure?.code).toBe('outcome-unknown');
    expect([await claim(), await claim(true)]).toEqual([[], []]);
    await arrive();
    outbox.makeDue();
    expect(await deliver(logClient('other'))).toEqual({
      claimed: 1,
      appended: 0,
      unindexed: [],
    });
  });
}

/** A client whose proxy gives this response to every append that contains the text. */
function behindProxy(text: string, response: TransportResponse): LogClient {
  const send = injectTransport(api.app);
  return logClient('admin', (...request) =>
    request[1].includes('/events') && Buffer.from(request[3] ?? []).includes(text)
      ? Promise.resolve(response)
      : send(...request),
  );
}

function errors(): void {
  it.each([
    ['lacks the route', '/unknown'],
    ['omits the size', '/livez'],
  ])('keeps a row while the node %s of the archive', async (_, path) => {
    await openLog();
    outbox.commit('acme', 'a');
    await deliver(
      logClient('admin', (method, url, ...rest) =>
        injectTransport(api.app)(method, url.replace('/archive', path), ...rest),
      ),
    );
    expect(await outbox.backlog()).toMatchObject({ waiting: 1, retained: 0 });
    outbox.makeDue();
    await deliver();
    expect(await outbox.backlog()).toEqual(EMPTY);
    expect(await actionsIn(admin())).toEqual(['a']);
  });

  it('postpones a tenant at its rate limit, and delivers the others', async () => {
    const frozen = Date.now();
    await openLog({ tenantRateMax: 2, now: () => frozen });
    outbox.commit('acme', 'a', 'b', 'c');
    outbox.commit('globex', 'd');
    expect(await deliver()).toEqual({ claimed: 4, appended: 3, unindexed: [] });
    expect(outbox.errors()).toEqual([expect.stringContaining('(rate-limited)')]);
    outbox.commit('acme', 'e');
    outbox.commit('globex', 'f');
    // On a slow machine, the tenant's pause may be over.
    expect(await deliver()).toMatchObject({ appended: 1, failure: undefined });
    expect(await actionsIn(admin(), 'globex')).toEqual(['d', 'f']);
  });

  it('records a rejection in its row, and delivers the others', async () => {
    await openLog();
    outbox.commit('acme', 'a', 'huge', 'c');
    const rejection = new QedError('body-too-large', 'too large');
    expect(
      await deliver(behindProxy('huge', jsonResponse(413, { code: rejection.code, message: 'too large' }))),
    ).toEqual({
      claimed: 3,
      appended: 2,
      unindexed: [],
      rejection,
    });
    expect(outbox.errors()).toEqual(['rejected: too large (body-too-large)']);
    expect(await outbox.backlog()).toMatchObject({ rejected: 1 });
    expect(await claim()).toEqual([]);
  });

  it.each(['append', 'read'])('keeps its rows if the API key has only the scope %s', async (scope) => {
    await openLog();
    outbox.commit('acme', 'a');
    const { failure } = await deliver(logClient(await createBoundKey(api, 'acme', [scope])));
    expect(failure?.code).toBe('forbidden');
    expect(outbox.errors()).toEqual([expect.stringContaining('(forbidden)')]);
    expect(await deliver()).toMatchObject({ appended: 1 });
  });

  it('keeps a row whose payload the log has dropped', async () => {
    await openLog();
    dropPayloads(api.node);
    outbox.commit('acme', 'a');
    expect((await deliver()).failure?.code).toBe('payload-not-stored');
    expect(await outbox.backlog()).toMatchObject({ waiting: 1 });
  });
}

const steps = (length: number, from = 0): string[] => Array.from({ length }, (_, i) => `step.${from + i}`);
const actionsOf = (rows: readonly OutboxRow[]): unknown[] =>
  rows.map(({ payload }) => fieldOf(JSON.parse(payload), 'action'));

function queues(): void {
  const postpone = (row: OutboxRow, change: Partial<Postponement>) =>
    outbox.postpone([{ row, delayMs: LEASE_MS, position: undefined, error: undefined, ...change }]);

  it('holds back only the tenant of a crashed relay, until the lease ends', async () => {
    outbox.commit('acme', 'a');
    await claim();
    outbox.commit('acme', 'b');
    outbox.commit('globex', 'c');
    expect(actionsOf(await claim())).toEqual(['c']);
    outbox.makeDue();
    expect(actionsOf(await claim())).toEqual(['a', 'b', 'c']);
  });

  it('claims a queue only up to its first row that is not due', async () => {
    outbox.commit('acme', 'a', 'b', 'c');
    const [a, , c] = await claim();
    for (const row of [a!, c!]) await postpone(row, { delayMs: 0 });
    expect(actionsOf(await claim())).toEqual(['a']);
  });

  it.each([
    ['the log has rejected', { error: `${REJECTED}too large` }],
    ['awaits the archive', { position: { version: 1, time: 1 } }],
  ])('holds back nothing behind a row that %s, even while it is tried again', async (_, change) => {
    outbox.commit('acme', 'a');
    await postpone((await claim())[0]!, { ...change, delayMs: 0 });
    expect(actionsOf(await claim())).toEqual(['a']);
    outbox.commit('acme', 'b');
    expect(actionsOf(await claim())).toEqual(['b']);
  });

  it('does not fill a claim with the backlog of one tenant, whether blocked or not', async () => {
    outbox.commit('acme', ...steps(2_100));
    outbox.commit('globex', 'a');
    expect(actionsOf(await claim())).toEqual([...steps(999), 'a']);
    outbox.commit('initech', 'b');
    expect(actionsOf(await claim())).toEqual(['b']);
  });

  it('leaves half of a claim to the queues while rejected rows are due', async () => {
    outbox.commit('acme', ...steps(1_000));
    const error = `${REJECTED}too large`;
    await outbox.postpone((await claim()).map((row) => ({ row, delayMs: 0, position: undefined, error })));
    outbox.commit('globex', ...steps(1_000));
    expect((await claim()).filter(({ tenant }) => tenant === 'globex')).toHaveLength(500);
  });
}

/** A network that delays every request, and with `faults` also fails appends at random. */
function randomNetwork(random: Random, faults: number) {
  const send = injectTransport(api.app);
  const late: Parameters<Transport>[] = [];
  const transport: Transport = async (...request) => {
    await sleep(random.below(15));
    if (late.length > 0 && random.chance(0.2)) await send(...late.splice(random.below(late.length), 1)[0]!);
    if (!request[1].includes('/events') || !random.chance(faults)) return send(...request);
    if (random.chance(0.5)) late.push(request);
    else await send(...request);
    // After a gateway timeout, the client retries by itself.
    return { ...NO_RESPONSE, status: random.pick([500, 504]) };
  };
  return { transport, arrive: () => Promise.all(late.splice(0).map((request) => send(...request))) };
}

/** Runs two relays with different API keys until the outbox is empty. */
async function runTwoRelays(step: (apiKey: string) => Promise<unknown>): Promise<void> {
  const run = (apiKey: string) =>
    until(
      'the outbox is empty',
      async () => {
        await step(apiKey);
        return (await outbox.backlog()).waiting === 0;
      },
      120_000,
    );
  await Promise.all([run('admin'), run('other')]);
}

function order(): void {
  it('holds with two healthy relays and varying delays', async () => {
    await openLog();
    const { transport } = randomNetwork(seededRandom(testSeed()), 0);
    outbox.commit('acme', ...steps(1_300));
    outbox.commit('globex', ...steps(300));
    await runTwoRelays((apiKey) => deliver(logClient(apiKey, transport)));
    expect(await actionsIn(admin())).toEqual(steps(1_300));
    expect(await actionsIn(admin(), 'globex')).toEqual(steps(300));
  });

  it('holds if the rate limit refills during a request', async () => {
    let time = Date.now();
    await openLog({ tenantRateMax: 2, now: () => time });
    let appends = 0;
    // The third row is refused, and the fourth finds a token again.
    beforeEachAppend(api.node, () => void (time += ++appends === 4 ? 1_000 : 0));
    outbox.commit('acme', 'a', 'b', 'c', 'd');
    outbox.commit('globex', 'e');
    expect(await deliver()).toMatchObject({ appended: 3, failure: undefined });
    outbox.makeDue();
    await deliver();
    expect(await actionsIn(admin())).toEqual(['a', 'b', 'c', 'd']);
  });

  it.each(['before', 'after'])('holds if a request times out, and arrives %s the retry', async (when) => {
    await openLog();
    outbox.commit('acme', ...steps(300));
    const send = injectTransport(api.app);
    let late: Parameters<Transport> | undefined;
    const log = logClient('admin', (...request) => {
      if (late || !request[1].includes('/events')) return send(...request);
      late = request;
      return Promise.resolve(NO_RESPONSE);
    });
    expect(await deliver(log)).toMatchObject({ appended: 0, failure: { code: 'outcome-unknown' } });
    outbox.commit('acme', ...steps(2, 300));
    if (when === 'before') await send(...late!);
    await deliver(logClient('other'));
    await deliver(logClient('other'));
    if (when === 'after') await send(...late!);
    expect(await actionsIn(admin())).toEqual(steps(302));
  });

  it('holds if a relay loses its lease, and goes on', async () => {
    await openLog();
    outbox.commit('acme', ...steps(300));
    const log = logClient();
    let rival: Promise<unknown> | undefined;
    async function lookUp(rows: readonly OutboxRow[]) {
      const found = await log.lookUp(rows);
      outbox.commit('acme', ...steps(2, 300));
      outbox.makeDue();
      rival = deliver(logClient('other'));
      return found;
    }
    await deliver({ ...log, lookUp });
    await rival;
    outbox.makeDue();
    await deliver();
    expect(await actionsIn(admin())).toEqual(steps(302));
  });

  it('holds while a row that the node has refused is retried', async () => {
    await openLog();
    const refusals = [false, true, false, true, false];
    beforeEachAppend(api.node, () => (refusals.shift() ? new QedError('no-leader', 'no leader') : undefined));
    outbox.commit('acme', ...steps(5));
    // A slow machine may run out of time for the retry.
    await until('the outbox is empty', async () => {
      outbox.makeDue();
      return (await deliver()).claimed === 0;
    });
    expect(await actionsIn(admin())).toEqual(steps(5));
  });

  it.each([
    ['a proxy lacks the route', jsonResponse(404, {})],
    ['a node lacks the option', jsonResponse(400, { code: 'bad-request', message: 'unknown field' })],
  ])('holds if %s for ordered appends', async (_, response) => {
    await openLog();
    outbox.commit('acme', ...steps(20));
    outbox.commit('globex', ...steps(3));
    expect(await deliver(behindProxy('"ordered"', response))).toMatchObject({
      appended: 23,
      failure: undefined,
    });
    expect([await actionsIn(admin()), await actionsIn(admin(), 'globex')]).toEqual([steps(20), steps(3)]);
  });

  it('holds back only the tenant of an event that makes every request fail', async () => {
    await openLog();
    outbox.commit('acme', 'poison', 'a');
    outbox.commit('globex', 'b');
    const log = behindProxy('poison', NO_RESPONSE);
    await deliver(log);
    expect(await deliver(log)).toMatchObject({ appended: 1, failure: { code: 'outcome-unknown' } });
    expect([await actionsIn(admin()), await actionsIn(admin(), 'globex')]).toEqual([[], ['b']]);
  });

  it('holds for events that are too large to share a request', async () => {
    await openLog();
    const actions = [20_000, 150_000, 1, 150_000, 300_000, 1].map((length, i) => String(i).repeat(length));
    outbox.commit('acme', ...actions);
    expect(await deliver()).toMatchObject({ appended: 6 });
    expect((await actionsIn(admin())).map(([first]) => first)).toEqual(['0', '1', '2', '3', '4', '5']);
  });

  it.each(seedList(2, testSeed()))(
    'holds under random delays, faults, rate limits and restarts, seed %i',
    async (seed) => {
      const random = seededRandom(seed);
      let time = Date.now();
      await openLog({ tenantRateMax: 40, now: () => time });
      beforeEachAppend(api.node, () => void (time += random.chance(0.05) ? 200 : 0));
      const { transport, arrive } = randomNetwork(random, 0.3);
      const counts = new Map([
        ['acme', 0],
        ['globex', 0],
        ['initech', 0],
      ]);
      function commit(tenant: string, length: number): void {
        outbox.commit(tenant, ...steps(length, counts.get(tenant)));
        counts.set(tenant, counts.get(tenant)! + length);
      }
      commit('acme', 300);
      let commits = 12;
      await runTwoRelays(async (apiKey) => {
        if (commits-- > 0) commit(random.pick([...counts.keys()]), 1 + random.below(50));
        // A relay that crashes settles nothing. Each batch has a new client, as after a restart.
        const lost = () => Promise.resolve();
        const own = random.chance(0.2) ? { ...outbox, postpone: lost, remove: lost } : outbox;
        const log = logClient(apiKey, transport);
        await Promise.all([deliverBatch(own, log), deliverBatch(own, log, { isRetry: true })]);
        time += 500;
        if (random.chance(0.5)) outbox.makeDue();
      });
      await arrive();
      for (const [tenant, count] of counts) expect(await actionsIn(admin(), tenant)).toEqual(steps(count));
    },
    150_000,
  );
}

function failingTenant(): void {
  beforeEach(() => openLog());

  it('leaves the ordinary claims, and is retried with only the rows of its failed request', async () => {
    outbox.commit('acme', 'poison', ...Array.from({ length: 3 }, () => 'x'.repeat(300_000)));
    await deliver(behindProxy('poison', jsonResponse(403, {})));
    outbox.commit('globex', 'a');
    expect((await claim()).map(({ tenant }) => tenant)).toEqual(['globex']);
    expect(actionsOf(await claim(true))).toEqual(['poison']);
  });

  it('backs off on its own, and then returns to the ordinary batches', async () => {
    outbox.commit('acme', 'poison');
    const log = behindProxy('poison', NO_RESPONSE);
    const delays: number[] = [];
    function postpone(postponements: readonly Postponement[]) {
      delays.push(...postponements.map(({ delayMs }) => delayMs));
      return outbox.postpone(postponements);
    }
    for (let i = 0; i < 8; i++) {
      await deliverBatch({ ...outbox, postpone }, log, { isRetry: i > 0 });
      outbox.makeDue();
    }
    expect(delays).toEqual([0, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]);
    outbox.commit('acme', 'a');
    expect(await retry()).toMatchObject({ claimed: 1, appended: 1 });
    expect(await deliverBatch(outbox, logClient())).toMatchObject({ claimed: 1, appended: 1 });
  });

  it('gets as far as the event that fails, in a few retries and no further ordinary batch', async () => {
    outbox.commit('acme', ...steps(200), 'poison', 'a');
    const log = behindProxy('poison', NO_RESPONSE);
    await deliver(log);
    for (let i = 0; i < 8; i++) {
      outbox.makeDue();
      expect(await claim()).toEqual([]);
      await retry(log);
    }
    expect(await actionsIn(admin())).toEqual(steps(200));
    expect(await outbox.backlog()).toMatchObject({ waiting: 2, retrying: 2 });
  });

  it('stays apart if the lookup of its retry fails', async () => {
    outbox.commit('acme', 'poison');
    await deliver(behindProxy('poison', NO_RESPONSE));
    await retry({ ...logClient(), lookUp: () => Promise.reject(new QedError('unreachable', 'down')) });
    expect(await claim()).toEqual([]);
  });

  it('takes turns with many others', async () => {
    for (let i = 0; i < RETRY_TENANTS_MAX + 6; i++) outbox.commit(`org_${i}`, 'a');
    const error = `${RETRYING}no response`;
    await outbox.postpone((await claim()).map((row) => ({ row, delayMs: 0, position: undefined, error })));
    const counts = [(await claim(true)).length, (await claim(true)).length];
    expect(counts[0]).toBeLessThanOrEqual(RETRY_TENANTS_MAX);
    expect(counts[0]! + counts[1]!).toBe(RETRY_TENANTS_MAX + 6);
  }, 120_000);
}
