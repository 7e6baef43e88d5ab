// A closed log tries to make agents switch to its successor before they have finished their checks.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { type Transport } from '../../src/client/transport.ts';
import { createLogSigner, signRotation } from '../../src/crypto/signer.ts';
import { parseVkey } from '../../src/crypto/vkey.ts';
import { verifyEvidence } from '../../src/protocol/evidence/verify.ts';
import { closeLog } from '../../src/features/closing/service.ts';
import { formatSignedSnapshot, type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { openLevelStore } from '../../src/storage/level.ts';
import { rotationsJson } from '../../src/protocol/system-events/rotation.ts';
import { qedProcesses } from '../../testutils/e2e/harness/processes.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { disksOf, openTestSeries } from '../../testutils/fixtures/series.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { openJournal } from '../runtime/snapshots/journal.ts';

const { start, killAll } = qedProcesses();
const opened: (() => unknown)[] = [];
afterEach(async () => {
  await killAll();
  for (const close of opened.splice(0).reverse()) await close();
});

async function serve(route: (path: string) => Promise<Transport>): Promise<string> {
  const server = createServer((request, response) => {
    async function forward(): Promise<void> {
      const [path, body] = [request.url!, await buffer(request)];
      const method = request.method === 'POST' ? 'POST' : 'GET';
      const headers = { 'content-type': 'application/json' };
      const transport = await route(path);
      const signal = new AbortController().signal;
      const { status, bytes } = await transport(method, `http://localhost${path}`, headers, body, signal);
      response.writeHead(status, headers).end(bytes);
    }
    forward().catch(() => response.destroy());
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  opened.push(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const respond =
  (status: number, json: unknown = {}): Transport =>
  () =>
    Promise.resolve({ status, headers: {}, bytes: Buffer.from(JSON.stringify(json)) });

/** Serves a node. A test node lists no snapshots by itself. */
function listing({ app, node }: TestApi, older: readonly SignedSnapshot[] = []): Transport {
  return (method, url, ...rest) => {
    const from = new URL(url).searchParams.get('from');
    if (from === null || !url.includes('/snapshots?')) return injectTransport(app)(method, url, ...rest);
    const all = [...older, node.reader.latest().signedSnapshot];
    const snapshots = all.filter(({ snapshot }) => snapshot.version >= Number(from));
    return respond(200, { snapshots: snapshots.map(formatSignedSnapshot) })(method, url, ...rest);
  };
}

/** An agent abandons a poll after this time. */
const POLL_TIMEOUT_MS = 5_000;

/**
 * Keeps a poll in flight while the agent decides to switch. If the poll times out first, the agent
 * searches again after a successful one, and the sequence is repeated.
 */
function pollDuringDecision(hasDecided: () => boolean) {
  let isSearching = false;
  let heldSince: number | undefined;
  return {
    /** Delays only the last request of the search, so that the poll is held briefly. */
    onSearch: async (path: string): Promise<void> => {
      if (path !== '/proofs/label' || hasDecided()) return;
      isSearching = true;
      await until('a poll', () => heldSince !== undefined || hasDecided());
    },
    /** Resolves with true if this request is the poll that ends after the decision. */
    isLastPoll: async (path: string): Promise<boolean> => {
      if (path !== '/snapshots/latest' || !isSearching) return false;
      const since = (heldSince ??= performance.now());
      await until('the decision', () => hasDecided() || performance.now() - since > POLL_TIMEOUT_MS);
      if (hasDecided()) return true;
      if (heldSince === since) [isSearching, heldSince] = [false, undefined];
      return false;
    },
  };
}

it.each([false, true])('switches unless the last response is a fork (%s)', (isForked) =>
  withTempDir(async (directory) => {
    const series = await openTestSeries();
    const liar = await openTestApi({ disks: disksOf('example.org/1', 101) });
    opened.push(series.close, liar.close);
    const [old, next] = [series.logs[0]!, await series.rollOver()];
    await closeLog(liar.node, createLogSigner('example.org/2', keyOfSeed(9)).verifier);
    const says = (text: string) => monitor.output().includes(text);
    const { onSearch, isLastPoll } = pollDuringDecision(() => says('Continuing with'));
    const oldUrl = await serve(async (path) =>
      (await isLastPoll(path)) ? injectTransport((isForked ? liar : old).app) : listing(old),
    );
    const nextUrl = await serve((path) => onSearch(path).then(() => injectTransport(next.app)));
    const [state, config] = [join(directory, 'old'), join(directory, 'next.json')];
    const addresses = { bind: '127.0.0.1:0', 'metrics-addr': '127.0.0.1:0' };
    writeFileSync(config, JSON.stringify({ ...addresses, endpoints: nextUrl, log: 'info' }));
    const monitor = start(`agent monitor --endpoints ${oldUrl} --vkey ${old.vkey} --state ${state} -l info
      --successor-config ${config} --every 0.1 --bind 127.0.0.1:0 --metrics-addr 127.0.0.1:0`);

    await until('the outcome', () => says('watching example.org/2') || says('Review and acknowledge'));
    expect([says('ALERT tampering'), existsSync(join(state, 'followed.json'))]).toEqual([
      isForked,
      !isForked,
    ]);
    await killAll();
  }),
);

it.each(['monitor', 'auditor', 'auditor --sample'])(
  'the %s reports a successor of another final state after the switch',
  (role) =>
    withTempDir(async (directory) => {
      const [series, forked] = [await openTestSeries(), await openTestSeries()];
      opened.push(series.close, forked.close);
      const old = series.logs[0]!;
      await old.add('hidden by the fork');
      const [next, other] = [await series.rollOver(), await forked.rollOver()];
      const [state, config] = [join(directory, 'old'), join(directory, 'next.json')];
      const oldUrl = await serve(() => Promise.resolve(listing(old)));
      const nextUrl = await serve(() =>
        Promise.resolve(listing(existsSync(join(state, 'followed.json')) ? other : next)),
      );
      writeFileSync(
        config,
        JSON.stringify({
          bind: '127.0.0.1:0',
          'metrics-addr': '127.0.0.1:0',
          'witness-addr': '127.0.0.1:0',
          state: join(directory, 'next'),
          qedUrls: nextUrl,
          ...(role.endsWith('--sample') && { sample: true }),
        }),
      );
      const agent = start(`agent ${role} --qedUrls ${oldUrl} --vkey ${old.vkey} --state ${state}
      --successor-config ${config} --bind 127.0.0.1:0 --metrics-addr 127.0.0.1:0`);
      await until('the alert', () =>
        agent.output().includes('ALERT inconsistent: the log contradicts version'),
      );
      expect(agent.output()).toContain('which proved the succession');
      const [, url] = /witness at (http:[^,]+),/.exec(agent.output())!;
      const body = `old 0\n\n${other.node.reader.latest().signedSnapshot.checkpoint}`;
      expect((await fetch(`${url}/add-checkpoint`, { method: 'POST', body })).status).toBe(503);
      await until('the evidence', () => agent.output().includes('evidence saved'));
      const cases = join(directory, 'next', 'evidence');
      const evidence: unknown = JSON.parse(readFileSync(join(cases, readdirSync(cases)[0]!), 'utf8'));
      expect(verifyEvidence(evidence, { log: parseVkey(next.vkey) }).conclusive).toBe(true);
      await killAll();
    }),
);

/** A closed log of three entries. `fork` is another first entry, signed by the same key. */
async function openClosed(directory: string) {
  const series = await openTestSeries();
  const other = await openTestSeries();
  opened.push(series.close, other.close);
  const old = series.logs[0]!;
  await old.add('one');
  const first = old.node.reader.latest().signedSnapshot;
  await old.add('two');
  await other.logs[0]!.add('another');
  const next = await series.rollOver();
  const hooks = { onSearch: (_path: string) => Promise.resolve() };
  const nextUrl = await serve((path) => hooks.onSearch(path).then(() => injectTransport(next.app)));
  const config = join(directory, 'next.json');
  const addresses = { bind: '127.0.0.1:0', 'metrics-addr': '127.0.0.1:0' };
  function run(role: string, url: string, flags = '') {
    const sink = role === 'publisher' ? `file:${config}.out` : undefined;
    writeFileSync(config, JSON.stringify({ ...addresses, qedUrls: nextUrl, sink }));
    const agent = start(`agent ${role} --qedUrls ${url} --vkey ${old.vkey} --successor-config ${config}
      --bind 127.0.0.1:0 --metrics-addr 127.0.0.1:0 ${flags}`);
    const says = (pattern: RegExp) => pattern.test(agent.output());
    return { ...agent, says };
  }
  return { old, first, hooks, run, fork: other.logs[0]!.node.reader.latest().signedSnapshot };
}

const DECIDED = /Continuing with|continues once/;
const SWITCHED = /(watching|auditing|snapshots of) example.org\/2/;

it.each([
  ['monitor', true],
  ['monitor', false],
  ['auditor', true],
  ['auditor', false],
])('the %s reads its stores before it switches (fork: %s)', (role, isForked) =>
  withTempDir(async (directory) => {
    const { old, run, fork } = await openClosed(directory);
    let isBlocked = true;
    const storeUrl = await serve((path) => {
      if (isBlocked) return Promise.resolve(respond(503));
      if (path === '/conflicts') return Promise.resolve(respond(200, { conflicts: [] }));
      return Promise.resolve(listing(old, isForked ? [fork] : []));
    });
    const url = await serve(() => Promise.resolve(listing(old)));
    const agent = run(role, url, `--pubUrls ${storeUrl} ${role === 'auditor' ? '--public-only' : ''}`);
    await until('the decision', () => agent.says(DECIDED));
    isBlocked = agent.says(/Continuing with/);
    await until('the outcome', () => agent.says(/ALERT tampering/) || agent.says(SWITCHED));
    expect([isBlocked, agent.says(/ALERT/), agent.says(SWITCHED)]).toEqual([false, isForked, !isForked]);
    await killAll();
  }),
);

it('a publisher fills its gaps before it switches', () =>
  withTempDir(async (directory) => {
    const { old, first, run } = await openClosed(directory);
    const [state, sink] = [join(directory, 'old'), join(directory, 'sink.jsonl')];
    mkdirSync(state);
    const store = await openLevelStore(join(state, 'db'), { cacheBytes: 1 << 20, writeBufferBytes: 1 << 20 });
    await (await openJournal(store, 100)).add([old.node.reader.latest().signedSnapshot]);
    await store.close();
    let isBlocked = true;
    const url = await serve((path) =>
      Promise.resolve(isBlocked && path.startsWith('/snapshots?') ? respond(503) : listing(old, [first])),
    );
    const agent = run('publisher', url, `--state ${state} --sink file:${sink}`);
    await until('the decision', () => agent.says(DECIDED));
    isBlocked = agent.says(/Continuing with/);
    await until('the switch', () => agent.says(SWITCHED));
    expect(readFileSync(sink, 'utf8').trim().split('\n')).toHaveLength(2);
    await killAll();
  }));

it('a witness cosigns for the successor after the switch and after a restart', () =>
  withTempDir(async (directory) => {
    const series = await openTestSeries();
    opened.push(series.close);
    const [old, next] = [series.logs[0]!, await series.rollOver()];
    const [oldUrl, qedUrls] = await Promise.all(
      [old, next].map((log) => serve(() => Promise.resolve(listing(log)))),
    );
    const config = join(directory, 'next.json');
    const addresses = { bind: '127.0.0.1:0', 'metrics-addr': '127.0.0.1:0', 'witness-addr': '127.0.0.1:0' };
    writeFileSync(config, JSON.stringify({ ...addresses, qedUrls, state: join(directory, 'next') }));
    const { snapshot, checkpoint } = next.node.reader.latest().signedSnapshot;
    for (const size of [0, snapshot.version + 1]) {
      const agent =
        start(`agent monitor --qedUrls ${oldUrl} --vkey ${old.vkey} --state ${join(directory, 'old')}
        --successor-config ${config} --bind 127.0.0.1:0 --metrics-addr 127.0.0.1:0`);
      const url = () => /witness at (http:[^,]+),/.exec(agent.output())?.[1];
      const request = { method: 'POST', body: `old ${size}\n\n${checkpoint}` };
      await until('the witness', () => url() !== undefined);
      await until('a cosignature', async () => (await fetch(`${url()}/add-checkpoint`, request)).ok);
      expect(agent.output()).not.toContain('ALERT');
      await killAll();
    }
  }));

it('stops on a SIGTERM during the switch', () =>
  withTempDir(async (directory) => {
    const { old, run, hooks } = await openClosed(directory);
    const agent = run('monitor', await serve(() => Promise.resolve(listing(old))));
    hooks.onSearch = () => {
      hooks.onSearch = () => Promise.resolve();
      process.kill(agent.pid, 'SIGTERM');
      return Promise.resolve();
    };
    await until('the outcome', () => !agent.isRunning() || agent.says(SWITCHED));
    expect(agent.exitCode()).toBe(0);
  }));

it('fails without --state if the last response is not proven', () =>
  withTempDir(async (directory) => {
    const { old, run, hooks, fork } = await openClosed(directory);
    const hasDecided = (): boolean => agent.says(/Continuing with/);
    const { onSearch, isLastPoll } = pollDuringDecision(hasDecided);
    const url = await serve(async (path) => {
      if (path.includes('incremental') && hasDecided()) return respond(503);
      return (await isLastPoll(path)) ? respond(200, formatSignedSnapshot(fork)) : listing(old);
    });
    hooks.onSearch = onSearch;
    const agent = run('monitor', url, '--every 0.1');
    await until('the outcome', () => !agent.isRunning() || agent.says(/watching[^]*watching/));
    expect([agent.isRunning(), agent.says(/without --state/)]).toEqual([false, true]);
    expect(agent.exitCode()).not.toBe(0);
  }));

it('does not follow the closing of a retired key within the grace period of its rotation', () =>
  withTempDir(async (directory) => {
    const { old, run } = await openClosed(directory);
    const event = Buffer.from(signRotation('example.org/1', keyOfSeed(101), keyOfSeed(2), 0));
    const rotations = respond(200, rotationsJson([{ version: 1, event }]));
    // A proxy withdraws the rotation after the first response.
    let lists = 0;
    const url = await serve((path) =>
      Promise.resolve(path === '/rotations' && lists++ === 0 ? rotations : listing(old)),
    );
    const agent = run('monitor', url);
    await until('the outcome', () => agent.says(/failing checks/) || agent.says(SWITCHED));
    expect(agent.says(SWITCHED)).toBe(false);
    await killAll();
  }));
