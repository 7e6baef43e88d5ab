// `npm run bench replication -- --baseline ROOT [--pairs N] [--seconds S] [--parts PARTS]`: this
// build against another built checkout, in turns. The parts are `one` and `three`, which append to
// that many nodes, `failover` and `catch-up`. The part `bulk` has only the bulk appends of `one`,
// whose rate varies most and needs more pairs. With etcd on the PATH, `three` also compares one
// writer with etcd. Exits with 1 if a target is missed.
import { spawnSync } from 'node:child_process';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { median } from '../../cmd/cluster/print-status.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { withProcesses, type Processes } from '../e2e/harness/processes.ts';
import { until } from '../fixtures/wait-until.ts';
import { sendAll, sendFor, withConnections, type Target } from './load.ts';
import { describeMachine, elapsed, report, spread, untilMachineIdle } from './machine.ts';
import {
  BULK_CONNECTIONS,
  bulkRequests,
  leaderOf,
  smallAppend,
  startEtcd,
  startQed,
  startQedCluster,
  type Qed,
} from './servers.ts';

const RATE_RATIO_MIN = 0.95;
const TIME_RATIO_MAX = 1.1;
const BULK_EVENTS_PER_TURN = 20_000;
/** Each append of one writer is an entry of its own, and all of them stay in the leader's WAL. */
const MISSED_APPENDS = 1_000;
const MISSED_BULK_EVENTS = 10_000;
/** The election timeout is random, so a failover needs more turns than the other parts. */
const FAILOVERS_PER_PAIR = 3;
const POLL_MS = 5;
const LIMIT_MS = 120_000;

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    pairs: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '1.5' },
    parts: { type: 'string', default: 'one,three,failover,catch-up' },
  },
});
if (values.baseline === undefined) throw new Error('--baseline must name another built checkout');
const BASELINE = resolve(values.baseline);
const PAIRS = Number(values.pairs);
const SECONDS = Number(values.seconds);
const PARTS = values.parts.split(',');

/** Something of the baseline, and the same of this build. */
type Pair<Side> = readonly [baseline: Side, current: Side];

/** Measures both sides in turns, after one turn of warm-up. The side that goes first alternates. */
async function inTurns<Side>(
  sides: Pair<Side>,
  count: number,
  measure: (side: Side, turn: number) => Promise<number>,
): Promise<Pair<number[]>> {
  const samples: Pair<number[]> = [[], []];
  for (let turn = 0; turn <= count; turn++) {
    for (const at of turn % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
      await untilMachineIdle();
      const sample = await measure(sides[at], turn);
      if (turn > 0) samples[at].push(sample);
      console.error(`turn ${turn} of ${count}, side ${at + 1}: ${Math.round(sample)}`);
    }
  }
  return samples;
}

const ratiosOf = ([before, after]: Pair<number[]>): number[] => after.map((one, at) => one / before[at]!);

function describe(name: string, unit: string, samples: Pair<number[]>): string {
  return `${name}: ${spread(samples[0], 0)} before, ${spread(samples[1], 0)} now, in ${unit}`;
}

/** The rates of both sides in each turn, by the name of the load. */
type Rates = Map<string, Pair<number[]>>;

/** Measures each load on two logs that are still empty, and adds the turns to `rates`. */
async function measureAppends(
  leaders: Pair<Qed>,
  pairs: number,
  rates: Rates,
  { isBulkOnly = false } = {},
): Promise<void> {
  async function measure(load: string, rateOf: (leader: Qed, turn: number) => Promise<number>) {
    const [before, after] = await inTurns(leaders, pairs, rateOf);
    const earlier = rates.get(load) ?? [[], []];
    rates.set(load, [earlier[0].concat(before), earlier[1].concat(after)]);
  }
  // Bulk appends come first, and both sides get the same events. Otherwise one side would finish a
  // segment in a turn in which the other does not, and that work dominates the turn.
  const requests: Buffer[][] = [];
  await measure('bulk', async (leader, turn) => {
    const ofTurn = (requests[turn] ??= [...bulkRequests(leader, BULK_EVENTS_PER_TURN)]);
    return BULK_EVENTS_PER_TURN / (await sendAll(leader, BULK_CONNECTIONS, ofTurn.values()));
  });
  if (isBulkOnly) return;
  // Node.js needs some thousand appends to optimize their path.
  for (const leader of leaders) await sendFor(leader, 1, 3 * SECONDS, smallAppend);
  await measure('one writer', (leader) => sendFor(leader, 1, SECONDS, smallAppend));
  await measure('64 writers', (leader) => sendFor(leader, 64, SECONDS, smallAppend));
}

function reportRates(name: string, rates: Rates): void {
  for (const [load, samples] of rates) {
    const ratios = ratiosOf(samples);
    report(
      `${describe(`${name}, ${load}`, 'events/s', samples)}; ratio ${spread(ratios, 2)}`,
      `at least ${RATE_RATIO_MIN}`,
      median(ratios) >= RATE_RATIO_MIN,
    );
  }
}

async function compareWithEtcd(processes: Processes, path: string, leader: Qed): Promise<void> {
  if (spawnSync('etcd', ['--version']).error) {
    console.log('etcd is not installed, so it is not compared');
    return;
  }
  const etcd = await startEtcd(processes, path, 3);
  const sides: Pair<readonly [Target, () => Buffer]> = [
    [etcd, etcd.put],
    [leader, smallAppend],
  ];
  const samples = await inTurns(sides, PAIRS, ([target, next]) => sendFor(target, 1, SECONDS, next));
  const rates = `${spread(samples[0], 0)} for ${etcd.name}, ${spread(samples[1], 0)} for qed`;
  console.log(`three nodes, one writer: ${rates}, in events/s; ratio ${spread(ratiosOf(samples), 2)}`);
  for (const pid of etcd.pids) process.kill(pid, 'SIGKILL');
}

/** From `kill -9` of the leader until a follower has acknowledged an append. */
async function failover(nodes: readonly Qed[]): Promise<number> {
  const leader = await leaderOf(nodes);
  const follower = nodes.find((node) => node !== leader)!;
  await leader.stop('SIGKILL');
  const ms = await elapsed(() => until('an append succeeds', () => tryAppend(follower), LIMIT_MS));
  await leader.restart();
  await until('the old leader is back', () => tryAppend(leader), LIMIT_MS);
  return ms;
}

function tryAppend(node: Qed): Promise<boolean> {
  return withConnections(node, 1, ([connection]) => connection!.send(smallAppend())).then(
    () => true,
    () => false,
  );
}

/** From the start of a follower that has missed appends until it has applied them. */
async function catchUp(nodes: readonly Qed[]): Promise<number> {
  const leader = await leaderOf(nodes);
  const follower = nodes.find((node) => node !== leader)!;
  await follower.stop('SIGTERM');
  await sendAll(leader, 1, Array.from({ length: MISSED_APPENDS }, smallAppend).values());
  await sendAll(leader, BULK_CONNECTIONS, bulkRequests(leader, MISSED_BULK_EVENTS));
  const size = await leader.size();
  await untilMachineIdle();
  return elapsed(async () => {
    await follower.restart();
    while ((await follower.size()) < size) await sleep(POLL_MS);
  });
}

/** Compares the means, because two random election timeouts of one pair say nothing together. */
function reportTimes(name: string, samples: Pair<number[]>): void {
  const [before, after] = samples.map((side) => side.reduce((sum, ms) => sum + ms, 0));
  const ratio = after! / before!;
  report(
    `${describe(name, 'ms', samples)}; ratio of the means ${ratio.toFixed(2)}`,
    `at most ${TIME_RATIO_MAX}`,
    ratio <= TIME_RATIO_MAX,
  );
}

async function startBoth<Side>(
  start: (name: string, options: { readonly build?: string }) => Promise<Side>,
  first: 'baseline' | 'current' = 'baseline',
): Promise<Pair<Side>> {
  const current = first === 'current' ? await start('current', {}) : undefined;
  return [await start('baseline', { build: BASELINE }), current ?? (await start('current', {}))];
}

console.log(describeMachine());
if (PARTS.includes('one') || PARTS.includes('bulk')) {
  const rates: Rates = new Map();
  // A process keeps its luck in all its turns, so each half of the pairs gets new processes.
  for (const first of ['current', 'baseline'] as const)
    await withProcesses(async (processes, directory) => {
      const nodes = await startBoth(
        (name, options) => startQed(processes, join(directory, name), [], options),
        first,
      );
      await measureAppends(nodes, Math.ceil(PAIRS / 2), rates, { isBulkOnly: !PARTS.includes('one') });
    });
  reportRates('one node', rates);
}
if (PARTS.some((part) => part !== 'one' && part !== 'bulk'))
  await withProcesses(async (processes, directory) => {
    const clusters = await startBoth((name, options) =>
      startQedCluster(processes, join(directory, name), options),
    );
    if (PARTS.includes('three')) {
      const leaders = [await leaderOf(clusters[0]), await leaderOf(clusters[1])] as const;
      const rates: Rates = new Map();
      await measureAppends(leaders, PAIRS, rates);
      reportRates('three nodes', rates);
      await compareWithEtcd(processes, join(directory, 'etcd'), leaders[1]);
    }
    if (PARTS.includes('failover'))
      reportTimes('failover', await inTurns(clusters, FAILOVERS_PER_PAIR * PAIRS, failover));
    if (PARTS.includes('catch-up')) reportTimes('catch-up', await inTurns(clusters, PAIRS, catchUp));
  });
