import { logTransport, jsonResponse, type LogTransport } from '../../testutils/fakes/log-transport.ts';
import { codeOf } from '../../testutils/fixtures/error-code.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { readVectorFile } from '../../testutils/vectors/files.ts';
import { type QedError } from '../core/base/errors.ts';
import { formatVkey } from '../core/crypto/vkey.ts';
import { parseSignedSnapshot } from '../core/protocol/proofs/proof.ts';
import { openSnapshot } from '../core/verify/snapshot-head.ts';
import { continueTrust, keysOf, parseTrust, toTrustRoot } from '../core/verify/trust.ts';
import { createClient } from './client.ts';
import { type Transport } from './transport/transport.ts';
import { checkUnchanged, type HeadStore } from '../core/verify/live/verified-head.ts';

function memoryStore(head?: unknown) {
  const store = {
    head,
    lost: [] as unknown[],
    load: (): Promise<unknown> => Promise.resolve(store.head),
    save(next: unknown, previous: unknown) {
      checkUnchanged(store.head, previous);
      store.head = next;
      return Promise.resolve();
    },
    setAside: (lost: unknown): Promise<void> => Promise.resolve(void store.lost.push(lost)),
  };
  return store;
}

function clientOf(trust: string, transport: Transport, headStore?: HeadStore) {
  return createClient({
    endpoints: ['http://log'],
    trust,
    transport,
    headStore,
    discover: false,
    allowIncomplete: true,
    primitives: NATIVE,
    // Skips backoffs. Attempts never time out.
    sleep: (_, signal) => (signal ? new Promise(() => undefined) : Promise.resolve()),
  });
}

const outcome = (call: Promise<unknown>) =>
  call.then(
    () => null,
    (error: unknown) => (error as QedError).code,
  );

describe('vectors', () => {
  const vectors = readVectorFile('trust');

  it.each(vectors.parse)('parse: $why', ({ trust, vkeys, code }) => {
    expect(codeOf(() => toTrustRoot(trust))).toBe(code ?? 'accepted');
    expect(code ? [] : keysOf(toTrustRoot(trust)).map(formatVkey)).toEqual(vkeys);
  });

  it.each(vectors.saved)('saved: $why', ({ trust, signedSnapshot, code }) => {
    const open = () => openSnapshot(parseTrust(trust), parseSignedSnapshot(signedSnapshot), 'saved', NATIVE);
    expect(codeOf(open)).toBe(code ?? 'accepted');
  });

  it.each(vectors.live)('live: $why', async ({ trust, stored, live, incrementals, code }) => {
    const transport: Transport = (method, _url, _headers, body) => {
      const request = new TextDecoder().decode(body);
      const proof = incrementals.find(({ start, end }) => JSON.stringify({ start, end }) === request);
      return Promise.resolve(jsonResponse(200, method === 'GET' ? live : proof));
    };
    const store = memoryStore(stored ?? undefined);
    const client = clientOf(trust, transport, store);
    const hasMoved = code === null || code === 'history-lost';
    expect(await outcome(client.snapshot())).toBe(code);
    expect(store.head ?? null).toEqual(hasMoved ? live : stored);
    expect(await outcome(client.snapshot())).toBe(hasMoved ? null : code);
    expect(store.lost).toEqual(code === 'history-lost' ? [stored] : []);
  });
});

/** The old log has two events. The new one continues them with a third. */
async function recovery() {
  const old = logTransport();
  const current = logTransport({ origin: 'example.org/é', seed: 2 });
  for (const log of [old, current]) for (const event of ['a', 'b']) log.log(event);
  current.log('recovered');
  const { snapshot } = await clientOf(old.vkey, old.transport).snapshot();
  const trust = continueTrust(old.vkey, current.trust.log, { size: 2, root: snapshot.historyDigest }, false);
  const standby = `log ${old.vkey}\nnext ${current.vkey}\nquorum none\n`;
  return { old, current, trust, standby, store: memoryStore() };
}

const visit = (log: LogTransport, store: HeadStore) => clientOf(log.vkey, log.transport, store).snapshot();

it('logs nothing for a writer with an outdated trust file', async () => {
  const { old, current } = await recovery();
  expect(await outcome(clientOf(old.vkey, current.transport).add('c'))).toBe('trust-outdated');
  expect(current.size()).toBe(3);
});

it('moves a running writer to the standby key, and never back', async () => {
  const { old, current, standby } = await recovery();
  let log = old;
  const client = clientOf(standby, (...request) => log.transport(...request));
  await client.snapshot();
  log = current;
  expect(await Promise.all([client.add('c'), client.add('d')])).toMatchObject([
    { included: true },
    { included: true },
  ]);
  log = old;
  expect(await outcome(client.add('e'))).toBe('trust-outdated');
  expect([old.size(), current.size()]).toEqual([2, 5]);
});

it('tells a writer of a loss before it logs anything', async () => {
  const { old, current, trust, standby, store } = await recovery();
  old.log('lost');
  await visit(old, store);
  const lost = store.head;
  expect(await outcome(clientOf(standby, current.transport, store).add('c'))).toBe('trust-outdated');
  const client = clientOf(trust, current.transport, store);
  await expect(client.add('c')).rejects.toMatchObject({ code: 'history-lost', size: 2, lost });
  expect(await client.add('c')).toMatchObject({ version: 3, included: true });
});

it('keeps a lost head until it is set aside, then reports it to one of two calls', async () => {
  const { old, current, trust, store } = await recovery();
  old.log('lost', 'lost too');
  await visit(old, store);
  const failing = { ...store, setAside: () => Promise.reject(new Error('disk full')) };
  await expect(clientOf(trust, current.transport, failing).snapshot()).rejects.toThrow('disk full');
  const client = clientOf(trust, current.transport, store);
  expect(await Promise.all([client.snapshot(), client.snapshot()].map(outcome))).toEqual([
    'history-lost',
    null,
  ]);
});

it('reports a lost head that another client has saved meanwhile', async () => {
  const { old, current, trust, store } = await recovery();
  const client = clientOf(trust, current.transport, store);
  await client.head();
  old.log('lost');
  await visit(old, store);
  expect(await outcome(client.snapshot())).toBe('history-lost');
  expect(store.lost).toHaveLength(1);
});

it('checks the past root even if the first request is for an earlier version', async () => {
  const { current, trust } = await recovery();
  expect(await outcome(clientOf(trust, current.transport).snapshot(0))).toBeNull();
  const fork = logTransport({ origin: current.trust.log.name, seed: 2 });
  for (const event of ['a', 'x', 'y']) fork.log(event);
  expect(await outcome(clientOf(trust, fork.transport).snapshot(0))).toBe('consistency-mismatch');
});
