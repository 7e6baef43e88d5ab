// One tenant floods each route of a leader with its most expensive legal requests. The three nodes
// have the minimum memory. There must be no election, no node may exceed --memory, and every small
// append must succeed: those of another tenant, and those with the flooding key. Nor may the
// lines that one tenant logs slow down the searches of another. Floods of connections run
// first, on single nodes (connections.ts) and on a cluster of their own (busy-connections.ts).
// Attackers who first prepare state come last (prepared.ts).
//
//   npm run chaos expensive -- --routes 'prepared erasures'
//   npm run chaos expensive -- --routes 'bulk|/v1/logs' --seconds 5
//   npm run chaos expensive -- --routes connections
import assert from 'node:assert/strict';
import { Agent, request as httpRequest, type IncomingMessage } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { MEMORY_MIN, MIB } from '../../../src/core/base/memory/budget.ts';
import { PRESETS } from '../../../src/server/administration/label-rules/presets.ts';
import { originHeader } from '../../../src/core/protocol/origin-header.ts';
import { peakBytesOf, report } from '../../bench/machine.ts';
import { API_KEY, leaderOf, startQedCluster, type Qed } from '../../bench/servers.ts';
import { withProcesses, type Processes } from '../../e2e/harness/processes.ts';
import { openTestApi } from '../../fixtures/test-node.ts';
import { until } from '../../fixtures/wait-until.ts';
import { BUSY_ATTACKS, checkBusyConnections } from './busy-connections.ts';
import { checkConnections, SETUPS } from './connections.ts';
import { unknownRoutes } from './coverage.ts';
import { PREPARED, type Scenario } from './prepared.ts';
import {
  ATTACKS,
  DEFAULT_LIFETIME_MS,
  encodeBody,
  preparations,
  wideLines,
  type Attack,
  type HttpRequest,
} from './requests.ts';

const { values } = parseArgs({
  options: {
    /** A regular expression for lines such as "POST /events: conflicts". */
    routes: { type: 'string', default: '' },
    /** How long each flood sends new requests. */
    seconds: { type: 'string', default: '0.5' },
  },
});

/** Enough to count against the limit for bodies in flight. */
const SMALL_APPEND = { path: '/events', body: { event: 'x'.repeat(5_000) } };
const WIDE_LINES = 'POST /events/bulk: lines with thousands of fields';

interface Keys {
  readonly flooding: string;
  readonly other: string;
  readonly application: string;
}

const titleOf = ({ route, name }: Attack): string => `${route}: ${name}`;

/** The status is 0 if the connection fails. */
async function send(
  { url, vkey }: Qed,
  key: string,
  { path = '', body, headers }: HttpRequest,
  agent?: Agent,
) {
  try {
    const sent = httpRequest(url + path, {
      agent,
      method: body ? 'POST' : 'GET',
      headers: {
        'api-key': key,
        'content-type': 'application/json',
        ...originHeader(vkey.split('+')[0]!),
        ...headers,
      },
      signal: AbortSignal.timeout(120_000),
    });
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      sent
        .on('response', resolve)
        .on('error', reject)
        .end(body && encodeBody(body));
    });
    const status = response.statusCode!;
    return { ok: status < 300, status, text: (await buffer(response)).toString('utf8', 0, 4_096) };
  } catch (error) {
    return { ok: false, status: 0, text: String(error) };
  }
}

async function post(leader: Qed, key: string, request: HttpRequest): Promise<string> {
  const { ok, text } = await send(leader, key, request);
  assert(ok, `${request.path}: ${text}`);
  return text;
}

async function prepare(leader: Qed): Promise<Keys> {
  const createKey = async (body: object): Promise<string> =>
    (JSON.parse(await post(leader, API_KEY, { path: '/keys', body })) as { key: string }).key;
  const keyOf = (tenant: string) => createKey({ name: tenant, tenant, scopes: ['append', 'read', 'erase'] });
  await post(leader, API_KEY, { path: '/rules', body: { rules: PRESETS.audit } });
  await post(leader, API_KEY, { path: '/retention', body: { lifetimeMs: DEFAULT_LIFETIME_MS } });
  const keys = {
    flooding: await keyOf('flooding'),
    other: await keyOf('other'),
    application: await createKey({ name: 'application', scopes: ['application'] }),
  };
  for (const request of preparations()) await post(leader, keys.flooding, request);
  return keys;
}

/** The fastest of three counts, once the columns cover all earlier events. */
async function searchMs(leader: Qed, key: string): Promise<number> {
  const columnBytes = () => leader.metric('qed_column_bytes');
  const before = await columnBytes();
  // Enough events to start a build.
  await post(leader, key, { path: '/events/bulk', body: { events: Array<string>(256).fill('a') } });
  const isBuilt = async () =>
    (await columnBytes()) !== before && (await leader.metric('qed_column_backlog_files')) === 0;
  await until('the columns are built', isBuilt, 120_000);
  let fastest = Infinity;
  for (let attempt = 0; attempt < 3; attempt++) {
    const begin = performance.now();
    await post(leader, key, { path: '/search/stats', body: { timeoutMs: 60_000 } });
    fastest = Math.min(fastest, performance.now() - begin);
  }
  return Math.round(fastest);
}

/** Interleaves the events of both tenants, so that they share column files. */
async function checkWideLines(leader: Qed, keys: Keys): Promise<void> {
  const before = await searchMs(leader, keys.other);
  for (const request of wideLines()) {
    await post(leader, keys.flooding, request);
    await post(leader, keys.other, SMALL_APPEND);
  }
  const after = await searchMs(leader, keys.other);
  const limit = 5 * before + 100;
  report(
    `another tenant's search: ${before} ms, and ${after} ms after the wide lines`,
    `at most ${limit} ms`,
    after <= limit,
  );
}

/** Returns how many requests got the expected response. Others may only be told to retry. */
async function flood(leader: Qed, key: string, attack: Attack, version: number, problems: Set<string>) {
  const end = performance.now() + 1000 * Number(values.seconds);
  let served = 0;
  async function connection(): Promise<void> {
    do {
      const request = { path: attack.route.split(' ')[1]!, ...attack.request(version) };
      const { ok, status, text } = await send(leader, key, request);
      if ((attack.refusal ? status === attack.refusal : ok) || text.includes('"search-timeout"')) served += 1;
      else if (status === 503 || status === 429 || text.includes('changed concurrently')) await pause(200);
      else problems.add(`status ${status}: ${text.slice(0, 200)}`);
    } while (performance.now() < end);
  }
  await Promise.all(Array.from({ length: attack.connections ?? 32 }, connection));
  if (served === 0) problems.add('no request got the expected response');
  return served;
}

/** Appends until `work` ends, and returns the longest wait in milliseconds. */
async function longestWait(work: Promise<unknown>, append: () => Promise<boolean>): Promise<number> {
  const ended = work.then(() => true);
  let longest = 0;
  do {
    const begin = performance.now();
    while (!(await append()) && performance.now() - begin < 60_000) await pause(20);
    longest = Math.max(longest, performance.now() - begin);
  } while (!(await Promise.race([ended, pause(20, false)])));
  return Math.round(longest);
}

async function runAttack(nodes: readonly Qed[], keys: Keys, attack: Attack) {
  const leader = await leaderOf(nodes);
  const version = (await leader.size()) - 1;
  const problems = new Set<string>();
  // Like applications, the small appends keep their connections.
  const agents = [new Agent({ keepAlive: true }), new Agent({ keepAlive: true })];
  const appendWith = (key: string) => async () => {
    const { ok, status, text } = await send(leader, key, SMALL_APPEND, agents[key === keys.other ? 0 : 1]);
    // A key may be told to retry because of its own small requests. That counts as waiting.
    if (!ok && (key === keys.other || status !== 503)) problems.add(`a small append failed: ${text}`);
    return ok;
  };
  for (const key of [keys.other, keys.flooding]) await appendWith(key)();
  // Building a large body must not count as a wait.
  attack.request(version);
  const floodingKey = attack.isApplication ? keys.application : attack.isUnbound ? API_KEY : keys.flooding;
  const flooding = flood(leader, floodingKey, attack, version, problems);
  const [served, other, own] = await Promise.all([
    flooding,
    longestWait(flooding, appendWith(keys.other)),
    longestWait(flooding, appendWith(keys.flooding)),
  ]);
  for (const agent of agents) agent.destroy();
  return { served, other, own, problems };
}

const api = await openTestApi({});
const unknown = unknownRoutes(api.app);
await api.close();
const selected = new RegExp(values.routes);
const isSelected = (attack: Attack): boolean => selected.test(titleOf(attack));
const attacks = ATTACKS.filter(isSelected);
const prepared = PREPARED.map((scenario) => ({
  ...scenario,
  attacks: scenario.attacks.filter(isSelected),
})).filter((scenario) => scenario.attacks.length > 0);
const setups = SETUPS.filter(({ title }) => selected.test(title));
const busy = BUSY_ATTACKS.filter(({ title }) => selected.test(title));
const needsCluster = attacks.length > 0 || selected.test(WIDE_LINES);
assert(needsCluster || prepared.length + setups.length + busy.length > 0, '--routes matches nothing');

for (const setup of setups)
  await withProcesses((processes, directory) => checkConnections(processes, join(directory, 'node'), setup));
if (busy.length > 0)
  await withProcesses((processes, directory) =>
    checkBusyConnections(processes, join(directory, 'node'), busy),
  );

if (needsCluster)
  await withProcesses((processes, directory) => checkCluster(processes, directory, [{ attacks }]));
if (prepared.length > 0)
  await withProcesses((processes, directory) => checkCluster(processes, directory, prepared));

async function checkCluster(
  processes: Processes,
  directory: string,
  scenarios: readonly Scenario[],
): Promise<void> {
  const isPrepared = scenarios.some((scenario) => scenario.prepare);
  const archive = { QED_ARCHIVE: join(directory, 'archive'), QED_ARCHIVE_EVERY: '1' };
  const limit = MEMORY_MIN / MIB;
  const nodes = await startQedCluster(processes, join(directory, 'node'), {
    env: { QED_MEMORY: `${limit}M`, ...(isPrepared && archive) },
  });
  const firstLeader = await leaderOf(nodes);
  const term = async () => Math.max(...(await Promise.all(nodes.map((node) => node.metric('qed_term')))));
  const peak = () => Math.ceil(Math.max(...nodes.map((node) => peakBytesOf(node.pid()) ?? Infinity)) / MIB);
  const printRow = (title: string, cells: readonly unknown[]) =>
    console.log(title.padEnd(48) + cells.map((cell) => String(cell).padStart(13)).join(''));
  const firstTerm = await term();
  const keys = await prepare(firstLeader);
  if (!isPrepared && selected.test(WIDE_LINES)) await checkWideLines(firstLeader, keys);
  const worst = { other: 0, own: 0, problems: 0 };
  printRow('flood', ['served', 'other, ms', 'same key, ms', 'peak MiB', 'elections']);
  for (const scenario of scenarios) {
    await scenario.prepare?.({
      asTenant: (request) => post(firstLeader, keys.flooding, request),
      asAdministrator: (request) => post(firstLeader, API_KEY, request),
    });
    for (const attack of scenario.attacks) {
      const { served, other, own, problems } = await runAttack(nodes, keys, attack);
      printRow(titleOf(attack), [served, other, own, peak(), (await term()) - firstTerm]);
      for (const problem of problems) console.log(`  ${problem}`);
      worst.other = Math.max(worst.other, other);
      worst.own = Math.max(worst.own, own);
      worst.problems += problems.size;
    }
  }
  const elections = (await term()) - firstTerm;
  report(`routes that requests.ts lacks: [${unknown.join(', ')}]`, 'none', unknown.length === 0);
  report(`${worst.problems} unexpected responses`, 'none', worst.problems === 0);
  report(`${elections} elections`, 'none', elections === 0);
  report(`${peak()} MiB in one node`, `at most ${limit}`, peak() <= limit);
  report(
    `longest wait: ${worst.other} ms for another tenant, ${worst.own} ms for the same key`,
    'the aim is 1 s; at most 5 s',
    Math.max(worst.other, worst.own) <= 5_000,
  );
}
