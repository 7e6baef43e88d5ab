// Delivery to a real node, for every implementation of the outbox.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { type TestOutbox } from '../../../testutils/fakes/memory-outbox.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../../testutils/fixtures/bound-key.ts';
import { dropPayloads, openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { Cleanup } from '../../core/base/cleanup.ts';
import { QedError } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { type Client } from '../../client/client.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { nativeDigest, nativeHash } from '../../core/crypto/hash-node.ts';
import { blind } from '../../core/protocol/tenant.ts';
import { deliverBatch, LEASE_MS } from './delivery.ts';
import { createLogClient, type LogClient } from './log-client.ts';
import { type OutboxRow } from './outbox.ts';

/** The sorted actions of a tenant's events; for one without a payload, the reason. */
export async function actionsIn(client: Client, tenant = 'acme'): Promise<string[]> {
  const actions: string[] = [];
  for await (const { text, payloadStatus } of client.list({ tenant }))
    actions.push(text === undefined ? payloadStatus : String(fieldOf(JSON.parse(text), 'action')));
  return actions.sort();
}

let outbox: TestOutbox;
let api: TestApi;
let cleanup: Cleanup;
let skippedMs = 0;

const now = (): number => Date.now() + skippedMs;
const admin = (): Client => clientOf(api, { apiKey: 'admin', now });
const deliver = (log = logClient(), excluded?: string[]) => deliverBatch(outbox, log, excluded);
const claim = (leaseMs = LEASE_MS) => outbox.claim({ leaseMs, tenant: undefined, excludedTenants: [] });
const EMPTY = { waiting: 0, retained: 0, rejected: 0, oldestSeconds: 0 };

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
}

function normalDelivery(): void {
  it.each(['is empty', 'has no tenants'])('delivers for several tenants to a log that %s', async (state) => {
    await openLog();
    if (state !== 'is empty') await admin().add('first');
    outbox.commit('acme', 'a', 'a');
    outbox.commit('globex', 'b');
    expect(await deliver()).toEqual({ claimed: 3, appended: 3, throttled: [], unindexed: [] });
    expect([await actionsIn(admin()), await actionsIn(admin(), 'globex')]).toEqual([['a', 'a'], ['b']]);
    expect(await outbox.backlog()).toEqual(EMPTY);
  });

  it('delivers only the tenant of a bound key, once', async () => {
    await openLog();
    const log = logClient(await createBoundKey(api, 'acme', ['append', 'read']));
    outbox.commit('acme', 'a');
    outbox.commit('globex', 'b');
    const restore = outbox.backUp();
    expect(await deliver(log)).toEqual({ claimed: 1, appended: 1, throttled: [], unindexed: [] });
    restore();
    expect(await deliver(log)).toEqual({ claimed: 1, appended: 0, throttled: [], unindexed: [] });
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
      expect(await deliver()).toEqual({ claimed: 1, appended: 1, throttled: [], unindexed: [] });
      restore();
      expect(await deliver(logClient('other'))).toEqual({
        claimed: 1,
        appended: 0,
        throttled: [],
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
    return Promise.resolve({ status: 500, headers: {}, bytes: new Uint8Array() });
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
      throttled: [],
      unindexed: [],
    });
    expect(outbox.errors()).toEqual([expect.stringContaining('(digest-present)')]);
    outbox.makeDue();
    expect(await deliver()).toEqual({ claimed: 1, appended: 1, throttled: [], unindexed: [] });
    expect(await actionsIn(admin())).toContain('a');
  });

  it('keeps the lease of a row whose append has no condition, and may still be in progress', async () => {
    outbox.commit('acme', 'a');
    await logBareDigests(await claim());
    outbox.makeDue();
    const { log, arrive } = delayedClient();
    expect((await deliver(log)).failure?.code).toBe('outcome-unknown');
    expect(await claim()).toEqual([]);
    await arrive();
    outbox.makeDue();
    expect(await deliver(logClient('other'))).toEqual({
      claimed: 1,
      appended: 0,
      throttled: [],
      unindexed: [],
    });
  });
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
    expect(await deliver()).toEqual({ claimed: 4, appended: 3, throttled: ['acme'], unindexed: [] });
    expect(outbox.errors()).toEqual([expect.stringContaining('(rate-limited)')]);
    outbox.makeDue();
    expect(await deliver(logClient(), ['acme'])).toMatchObject({ claimed: 0 });
  });

  it('records a rejection in its row, and delivers the others', async () => {
    await openLog();
    outbox.commit('acme', 'a', 'huge', 'c');
    const log = logClient();
    const rejection = new QedError('body-too-large', 'too large');
    const append: LogClient['append'] = (row, condition) =>
      row.payload.includes('huge') ? Promise.reject(rejection) : log.append(row, condition);
    expect(await deliver({ ...log, append })).toEqual({
      claimed: 3,
      appended: 2,
      throttled: [],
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
