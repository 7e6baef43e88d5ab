import { administrators, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { add, joining, OPERATOR_KEY, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { silent } from '../../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../../core/base/errors.ts';
import { fieldOf, itemsOf } from '../../../core/base/json.ts';
import { PEER_PROTOCOLS } from '../../../core/base/versions.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { type Node } from '../../runtime/node.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { startAccessLog } from './access-log.ts';
import { failToAppend, logged, post } from './usage.suite.ts';

it('logs a join and a removal with their credential', () =>
  withTestCluster(async ({ start }) => {
    const a = await start('a');
    await add(a, 'first');
    await start('b', joining(a));
    await until('b is removed', async () => (await post(a.addresses.mgmtAddr, '/leave', { nodeId: 'b' })).ok);
    expect(logged(a.node, KIND.membership)).toMatchObject([
      { action: 'join', nodeId: 'b', writer: 'local:default' },
      { action: 'remove', nodeId: 'b', writer: 'local:default' },
    ]);
  }));

it('logs a join once, although the joining node has missed the response and repeats its request', () =>
  withTestCluster(async ({ start }) => {
    const a = await start('a');
    await add(a, 'first');
    const { signer, joinMac } = a.node.identity;
    const addresses = { raftAddr: '127.0.0.1:1', httpAddr: '127.0.0.1:2', mgmtAddr: '127.0.0.1:3' };
    const record = { nodeId: 'b', nodeKey: new Uint8Array(32).fill(7), ...addresses };
    // The last request is a late one of an earlier start, which had another nonce.
    for (const nonce of ['12', '12', '34'].map((byte) => byte.repeat(16))) {
      const proof = { vkey: signer.vkey, nonce, mac: joinMac.ofRequest(nonce, record, 2) };
      const body = {
        protocols: PEER_PROTOCOLS,
        ...record,
        id: 2,
        nodeKey: encodeHex(record.nodeKey),
        ...proof,
      };
      expect((await post(a.addresses.mgmtAddr, '/join', body)).status).toBe(200);
    }
    expect(a.node.cluster.members().map(({ id }) => id)).toEqual([1, 2]);
    expect(logged(a.node, KIND.membership)).toMatchObject([{ action: 'join', nodeId: 'b' }]);
  }));

it('logs access on both ports at shutdown, with all unauthenticated callers as one', () =>
  withTestCluster(async ({ start, stop }) => {
    const time = Date.now();
    const server = await start('a', { logsAccess: true, now: () => time });
    const { httpAddr, mgmtAddr } = server.addresses;
    await add(server, 'first');
    for (const path of ['/events/0', '/events', '/private/headers/000/0', '/events?detail=entries', '/info'])
      await fetch(`http://${httpAddr}${path}`, { headers: { 'api-key': OPERATOR_KEY } });
    await post(httpAddr, '/proofs/label', {});
    await post(httpAddr, '/v1/logs', {}, { 'api-key': 'wrong' });
    await post(mgmtAddr, '/leave', {}, { 'api-key': 'also wrong' });
    await fetch(`http://${httpAddr}/events/0`);
    await stop(server);
    expect(logged((await start('a')).node, KIND.access)).toMatchObject([
      {
        minute: time - (time % 60_000),
        nodeId: 'a',
        counts: [
          { credential: 'local:default', tenantId: '0'.repeat(32), denied: 0, exports: 1, reads: 2 },
          { credential: 'local:default', tenantId: 'all', denied: 0, exports: 1, reads: 0 },
          { credential: '', denied: 3, exports: 0, reads: 0 },
        ],
      },
    ]);
  }));

it('counts each denied append of a multi request', () =>
  withTestCluster(async ({ start, stop }) => {
    const time = Date.now();
    const server = await start('a', { logsAccess: true, now: () => time });
    const { httpAddr } = server.addresses;
    const created = await post(httpAddr, '/keys', { name: 'app', scopes: ['append'], tenant: 'acme' });
    const { key } = (await created.json()) as { key: string };
    const requests = ['globex', 'acme', 'initech'].map((tenant) => ({
      idempotencyKey: tenant,
      event: { event: 'a', tenant },
    }));
    expect((await post(httpAddr, '/events/multi', { requests }, { 'api-key': key })).status).toBe(200);
    await stop(server);
    expect(logged((await start('a')).node, KIND.access)).toMatchObject([
      { counts: [{ credential: 'app', denied: 2 }] },
    ]);
  }));

it('stops growing under a follower, and logs its deferred reads after the next event', () =>
  withApi({ api: { access: administrators('alice') } }, async (api) => {
    let time = 0;
    const log = startAccessLog(api.node, () => time, silent);
    log.watch(api.app);
    await postAs(api, 'alice', '/events', { event: 'a' });
    for (let minute = 0; minute < 6; minute++) {
      const { version } = api.node.reader;
      for (const url of ['/events', `/events?from=${version}`, `/private/headers/000/${version}`])
        expect((await api.app.inject({ url, headers: { 'api-key': 'alice' } })).statusCode).toBe(200);
      time += 60_000;
      await log.flush();
    }
    expect(logged(api.node, KIND.access)).toHaveLength(2);
    await postAs(api, 'alice', '/events', { event: 'b' });
    await log.flush();
    const exports = logged(api.node, KIND.access).map((event) =>
      itemsOf(fieldOf(event, 'counts')).reduce<number>(
        (sum, row) => sum + Number(fieldOf(row, 'exports')),
        0,
      ),
    );
    expect(exports).toEqual(Array(6).fill(3));
    await log.close();
  }));

it('retries failed appends, and writes to the process log if they fail at shutdown', () =>
  withApi({ api: { access: administrators('alice') } }, async (api) => {
    let time = 0;
    const warnings: unknown[] = [];
    let writer: Node['writer']['addSystemEvent'] = failToAppend;
    const node: Node = {
      ...api.node,
      writer: { ...api.node.writer, addSystemEvent: (type, value) => writer(type, value) },
    };
    const log = startAccessLog(node, () => time, { warn: (line: unknown) => void warnings.push(line) });
    log.watch(api.app);
    await api.app.inject('/members');
    time = 60_000;
    await log.flush();
    writer = api.node.writer.addSystemEvent;
    await log.flush();
    expect(logged(node, KIND.access)).toMatchObject([{ minute: 0, counts: [{ denied: 1 }] }]);
    writer = failToAppend;
    await api.app.inject('/members');
    await log.close();
    expect(warnings.at(-1)).toMatchObject({ minute: 60_000, counts: [{ denied: 1 }] });
  }));

it.each([
  ['was logged', ['logged, unknown']],
  ['was not logged', ['unknown']],
  ['was logged, and whose retries fail', ['logged, unknown', 'refused', 'logged, unknown', 'unknown']],
  ['is logged only after its retry', ['late, unknown']],
])('counts once what an event with an unknown outcome has, which %s', (_name, outcomes) =>
  withApi({ api: { access: administrators('alice') } }, async (api) => {
    let time = 0;
    let attempts = 0;
    let late: (() => Promise<unknown>) | undefined;
    const addSystemEvent: Node['writer']['addSystemEvent'] = async (type, value) => {
      const append = () => api.node.writer.addSystemEvent(type, value);
      const outcome = outcomes[attempts++];
      if (outcome === undefined) return append();
      if (outcome.startsWith('logged')) await append();
      if (outcome.startsWith('late')) late = append;
      throw new QedError(outcome === 'refused' ? 'no-leader' : 'outcome-unknown', outcome);
    };
    const node: Node = { ...api.node, writer: { ...api.node.writer, addSystemEvent } };
    const log = startAccessLog(node, () => time, { warn: () => undefined });
    log.watch(api.app);
    // Each minute has one denial. The last retry is the one at shutdown.
    for (let minute = 0; minute < outcomes.length; minute++) {
      await api.app.inject('/members');
      time += 60_000;
      await log.flush();
    }
    await log.close();
    await late?.();
    expect(logged(node, KIND.access)).toMatchObject(
      outcomes.map((_, minute) => ({ minute: minute * 60_000, counts: [{ denied: 1 }] })),
    );
    expect(node.reader.version).toBe(outcomes.length - 1);
    // A repetition must leave nothing behind at the version that it would have got.
    await postAs(api, 'alice', '/events', { event: 'next' });
    expect(node.reader.entry(outcomes.length).kind).toBe(KIND.client);
  }),
);

it('limits each tenant on every append route', () =>
  withTestCluster(async ({ start }) => {
    const { httpAddr, metricsAddr } = (await start('a', { tenantRateMax: 1 })).addresses;
    const noisy = { event: 'a', tenant: 'noisy' };
    const quiet = { event: 'a', tenant: 'quiet' };
    const events = Array.from({ length: 200 }, (_, at) => (at % 2 ? noisy : { event: 'a' }));
    expect((await post(httpAddr, '/events/bulk', { events })).status).toBe(201);
    const secret = 'ab'.repeat(16);
    expect((await post(httpAddr, '/gateways/0/claim', { secret, offset: 0 })).status).toBe(200);
    const gateway = { 'qed-gateway': '0', 'qed-gateway-secret': secret, 'qed-gateway-offset': '0' };
    const responses = await Promise.all([
      post(httpAddr, '/events', noisy),
      post(httpAddr, '/events/bulk', { events: [quiet, noisy] }),
      post(httpAddr, '/events/bulk', { events: [noisy] }, gateway),
      post(httpAddr, '/events/bulk/digests', 'x'.repeat(32)),
      post(httpAddr, '/add', 'x'),
      post(httpAddr, '/ingest', 'x'),
      post(httpAddr, '/v1/logs', {
        resourceLogs: [{ scopeLogs: [{ logRecords: [{ body: { stringValue: 'a' } }] }] }],
      }),
    ]);
    for (const { url, status, headers } of responses)
      expect([url, status, Number(headers.get('retry-after')) > 60]).toEqual([url, 429, true]);
    expect((await post(httpAddr, '/events', quiet)).status).toBe(201);
    const metrics = await (await fetch(`http://${metricsAddr}/metrics`)).text();
    expect(metrics).toContain('qed_adds_refused_total{code="rate-limited"} 7');
    expect(metrics).not.toContain('noisy');
  }));

it('limits the erasures of bound keys, independently of appends and of the operator', () =>
  withTestCluster(async ({ start }) => {
    const { addresses, node } = await start('a', { tenantRateMax: 1 });
    const { httpAddr } = addresses;
    const created = await post(httpAddr, '/keys', { name: 'acme', tenant: 'acme', scopes: ['erase'] });
    const bound = { 'api-key': ((await created.json()) as { key: string }).key };
    await post(httpAddr, '/events/bulk', { events: Array(200).fill({ event: 'a', tenant: 'acme' }) });
    const erasure = { ranges: [[2, 2]], reason: 'r', tenant: 'acme' };
    const erase = async (headers = {}) =>
      (await post(httpAddr, '/erasures', erasure, { ...headers, 'qed-origin': node.identity.origin })).status;
    expect(await erase(bound)).toBe(201);
    expect(await Promise.all(Array.from({ length: 20 }, () => erase(bound)))).toContain(429);
    expect([await erase(), await erase()]).toEqual([201, 201]);
  }));
