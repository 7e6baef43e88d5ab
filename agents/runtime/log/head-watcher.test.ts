// A proxy without the log key presents the log as empty, or hides a key rotation.
import { rotationsJson } from '../../../src/protocol/system-events/rotation.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { createClient } from '../../../src/client/client.ts';
import { type Transport, type TransportResponse } from '../../../src/client/transport.ts';
import { createLogKey } from '../../../src/crypto/log-key.ts';
import { createLogSigner } from '../../../src/crypto/signer.ts';
import { rotateKey } from '../../../src/features/rotation/service.ts';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { keyOfSeed, NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { openTestApi, testDisks } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { BACKLOG_MS, watchConditions } from '../alerts/conditions.ts';
import { watchHead } from './head-watcher.ts';
import { createLogClient } from './log-client.ts';
import { createSnapshotSource } from './snapshot-source.ts';

const signerOf = (seed: number) => createLogSigner('example.org/log', keyOfSeed(seed));
const opened: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of opened.splice(0).reverse()) await close();
});

type Proxy = (path: string, response: TransportResponse) => TransportResponse;

async function start(proxy: Proxy = (_path, response) => response) {
  const keys = [keyOfSeed(1)];
  const api = await openTestApi({ disks: testDisks('node0', keys), storeEvents: true });
  opened.push(() => api.close());
  const direct = injectTransport(api.app);
  const transport: Transport = async (method, url, ...rest) =>
    proxy(new URL(url).pathname, await direct(method, url, ...rest));
  const urls = ['http://node0.example:8800'];
  const source = createSnapshotSource({ urls, transport, now: Date.now, jitter: () => 0 });
  const { verifier, vkey } = signerOf(1);
  const client = createClient({ endpoints: urls, discover: false, trust: vkey, transport: direct });
  const key = createLogKey(verifier);
  const alerts = new Set<string>();
  let head: SignedSnapshot | undefined;
  let polls = 0;
  const conditions = watchConditions({
    raise: ({ kind, subject }) => void alerts.add(`${kind} ${subject}`),
    clear: (kind, subject) => void alerts.delete(`${kind} ${subject}`),
    // Every grace period ends after one poll.
    now: () => polls * BACKLOG_MS,
  });
  const trustResolver = { log: { verifier: key.verifier, vkey, how: 'given' } } as const;
  const agent = { source, transport, primitives: NATIVE, conditions, trustResolver };
  opened.push(watchHead({ agent, head: () => (polls++, head), provesRotations: true, everyMs: 1 }));
  return {
    async append(event: string) {
      await client.add(event);
      head = await createLogClient(source, Date.now).latest();
    },
    async rotate() {
      keys.push(keyOfSeed(2));
      await rotateKey(api.node, { vkey: signerOf(2).vkey, until: Date.now() + 1e9 });
    },
    follow: () => key.update(client.trust!.log),
    async alerts() {
      const before = polls;
      await until('three polls', () => polls > before + 3);
      return [...alerts];
    },
  };
}

it('reports a log as stale until a snapshot is verified', async () => {
  const log = await start();
  expect(await log.alerts()).toEqual(['stale first snapshot']);
  await log.append('first');
  expect(await log.alerts()).toEqual([]);
});

let firstProof: TransportResponse | undefined;

it.each<[string, Proxy]>([
  ['is not followed', (_path, response) => response],
  ['is not listed', (path, real) => (path === '/rotations' ? jsonResponse(200, rotationsJson([])) : real)],
  ['is hidden by an old proof', (path, real) => (path.startsWith('/proofs/') ? (firstProof ??= real) : real)],
])('reports a logged rotation that %s', async (_name, proxy) => {
  const log = await start(proxy);
  await log.append('before');
  expect(await log.alerts()).toEqual([]);
  await log.rotate();
  await log.append('after');
  expect(await log.alerts()).toEqual(['outage rotations']);
});

it('accepts a rotation that the agent has followed', async () => {
  const log = await start();
  await log.append('before');
  await log.rotate();
  await log.append('after');
  log.follow();
  expect(await log.alerts()).toEqual([]);
});
