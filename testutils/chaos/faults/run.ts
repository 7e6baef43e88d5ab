// `npm run chaos faults -- --faults 30 --seed 1 [--etcd] [--s3]`: injects faults into three nodes,
// a gateway, an archive and the three agents under load, with tiny segments, eviction, erasure and
// expiry. `--s3` puts the archive in SeaweedFS. Checks liveness after each fault, and safety and
// the agents' alerts at the end. The properties are listed in docs/design/measurements.md. The seed
// determines the faults, but not their timing. `--only clock,disk` selects faults by their names in
// cases.ts, and `--faults each` injects each kind once.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { verifyLoad } from '../../../cmd/cluster/local/verify-load.ts';
import {
  createCluster,
  dataPath,
  urlOf,
  type Launcher,
  type Program,
} from '../../../cmd/cluster/local/layout.ts';
import { startAll, stopAll } from '../../../cmd/cluster/local/start-stop.ts';
import { stopNode } from '../../../cmd/cluster/local/processes.ts';
import { seconds } from '../../../cmd/cluster/print-status.ts';
import { untilAgree, untilSettled } from '../../../cmd/cluster/local/node-status.ts';
import { refuseSkipInRelease } from '../../fixtures/prerequisites.ts';
import { seededRandom } from '../../fixtures/random.ts';
import { describeMachine } from '../../bench/machine.ts';
import { checkAgents, createAgents } from './agents.ts';
import { CASES, type CaseName } from './cases.ts';
import {
  auditArchive,
  checkDatabases,
  checkErasure,
  checkExpiry,
  checkLinearizability,
  checkPayloads,
} from './checks.ts';
import {
  createGateway,
  installProgram,
  PRELOADED_EVENTS,
  withAllFeatures,
  withArchive,
} from './deployment.ts';
import { bucketArchive, directoryArchive, objectsContaining } from './archive.ts';
import { installClock, LIFETIME_MS, setClocks } from './clock.ts';
import { BACKDATING_MS, EXPIRING_EVENTS, ExpiringEvents } from './expiry.ts';
import { openFullDisk } from './disk.ts';
import { ETCD_CASES } from './etcd-cases.ts';
import { APPEND_LIMIT_MS, RECOVERY, waitForArchive, waitForCatchUp } from './liveness.ts';
import { openNetwork } from './network.ts';
import { clientOf, request } from './requests.ts';
import { type FaultContext } from './context.ts';
import { Workload } from './workload.ts';

const NODES = 3;
const PRELOAD_BATCH = 2_000;
const PRELOAD_LIMIT_MS = 300_000;

const { values } = parseArgs({
  options: {
    faults: { type: 'string', default: '30' },
    seed: { type: 'string', default: String(Date.now() % 100_000) },
    only: { type: 'string' },
    rate: { type: 'string', default: '10' },
    plain: { type: 'boolean', default: false },
    etcd: { type: 'boolean', default: false },
    s3: { type: 'boolean', default: false },
    'stale-reads': { type: 'boolean', default: false },
  },
});
const available = Object.keys(CASES).filter((name): name is CaseName => values.etcd || !(name in ETCD_CASES));
const selected = z.array(z.enum(available)).parse(values.only?.split(',') ?? available);
const integer = z.coerce.number().int();
const { faults, seed, rate } = z
  .object({ faults: integer.min(1), seed: integer.min(0), rate: integer.min(1) })
  .parse({ ...values, faults: values.faults === 'each' ? selected.length : values.faults });

const startedAt = performance.now();
const report = (line: string): void =>
  console.log(`${seconds(performance.now() - startedAt).padStart(9)}  ${line}`);
// Mounts, namespaces and detached processes must be cleaned up before the exit.
const interrupted = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => interrupted.abort(new Error('interrupted')));

async function run(directory: string): Promise<string[]> {
  const cleanups: (() => unknown)[] = [];
  try {
    const program = installProgram(directory);
    const etcdMembers = values.etcd ? NODES : 0;
    const nodeProgram = withAllFeatures(['env', installClock(directory), ...program]);
    const network = openNetwork(nodeProgram, NODES + etcdMembers, values.plain);
    cleanups.push(network.close);
    report(network.name);
    const archive = values.s3 ? await bucketArchive(network.ownHost) : directoryArchive(directory);
    cleanups.push(archive.close);
    const { hosts, etcdLauncher } = network;
    const launcher: Launcher = (node) => withArchive(network.launcher(node), archive);
    const etcd = { etcdMembers, etcdHosts: hosts?.slice(NODES), etcdLauncher };
    const created = await createCluster({ directory, count: NODES, hosts, launcher, ...etcd });
    const cluster = { ...created, isFounded: true };
    const gateway = await createGateway(cluster, program);
    const agents = await createAgents(cluster, program, network.ownHost);
    const disk = openFullDisk(dataPath(cluster, cluster.nodes.at(-1)!));
    cleanups.push(
      disk.close,
      () => stopAll(cluster),
      () => stopNode(cluster, gateway),
      agents.stop,
    );
    setClocks(directory, cluster.nodes, -BACKDATING_MS);
    await startAll(created);
    const expiring = new ExpiringEvents(cluster);
    const firstExpiring = await expiring.preload();
    setClocks(directory, [], 0);
    await waitForArchive(archive, EXPIRING_EVENTS, RECOVERY.limitMs);
    if ((await objectsContaining(archive.store, [firstExpiring])).length === 0)
      throw new Error('cannot verify expiry: the search does not find the payloads before they expire');
    await gateway.start();
    const client = clientOf(cluster, cluster.nodes);
    for (let count = 0; count < PRELOADED_EVENTS; count += PRELOAD_BATCH)
      await client.addBulk(Array.from({ length: PRELOAD_BATCH }, () => randomBytes(8).toString('hex')));
    await waitForArchive(archive, PRELOADED_EVENTS - 1, PRELOAD_LIMIT_MS);
    await request(cluster, `${urlOf(cluster.nodes[0]!)}/retention`, { body: { lifetimeMs: LIFETIME_MS } });
    // Only now, because an auditor would rightly report the backdated events above.
    await agents.start();
    const load = new Workload(cluster, gateway, { rate, expiring, staleReads: values['stale-reads'] });
    cleanups.push(() => load.stop());
    const context = {
      cluster,
      gateway,
      agents,
      network,
      archive,
      disk,
      load,
      random: seededRandom(seed),
      report,
    };
    await expectRecovery(context);
    await injectFaults(context);
    await load.stop();
    return await verify(context, program, expiring);
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup();
  }
}

/** Cycles through the cases, so that each also runs after a replacement. */
async function injectFaults(context: FaultContext): Promise<void> {
  const { cluster, network, load, random } = context;
  const queue = selected.map((name) => ({ name, round: seed }));
  for (let injected = 0; injected < faults;) {
    interrupted.signal.throwIfAborted();
    const next = queue.shift();
    if (!next) throw new Error('cannot inject faults: all selected cases were skipped');
    const { name, round } = next;
    const { node: leader } = await untilSettled(cluster, RECOVERY.limitMs);
    const erasure = load.erase(random.pick([...load.payloads.keys()]));
    const description = await CASES[name]({ ...context, round, leader });
    if (description.startsWith('skipped')) refuseSkipInRelease(`${name} ${description}`);
    else {
      injected += 1;
      queue.push({ name, round: round + 1 });
    }
    report(`${injected}/${faults} ${name}: ${description}`);
    await network.heal(cluster);
    await erasure;
    await expectRecovery(context);
  }
}

async function expectRecovery({ cluster, gateway, archive, load }: FaultContext): Promise<void> {
  const start = performance.now();
  await untilSettled(cluster, RECOVERY.limitMs);
  await Promise.all(cluster.nodes.map((node) => load.expectAppend(node)));
  const version = await waitForCatchUp(cluster, gateway, archive);
  for (const [{ nodeId }, { longestMs }] of load.stalls)
    if (longestMs > APPEND_LIMIT_MS)
      throw new Error(`${nodeId} reported ready for ${seconds(longestMs)} without acknowledging an append`);
  if (load.problems.length > 0) throw new Error([...new Set(load.problems)].join('\n'));
  report(`  nodes, gateway and archive reached version ${version} in ${seconds(performance.now() - start)}`);
}

async function verify(context: FaultContext, program: Program, expiring: ExpiringEvents): Promise<string[]> {
  const { cluster, gateway, agents, archive, load } = context;
  const healedAt = performance.now();
  const version = await waitForCatchUp(cluster, gateway, archive);
  await untilAgree(cluster, 'latest', RECOVERY);
  const verdict = await verifyLoad(cluster, load, 0);
  const problems = [
    ...verdict.problems,
    ...(await checkPayloads(context)),
    ...(await checkErasure(context)),
    ...(await checkExpiry(context, expiring)),
    ...(await checkAgents(context, version, healedAt)),
  ];
  await agents.stop();
  await stopAll(cluster);
  problems.push(
    ...(await auditArchive(context, program)),
    ...(await checkDatabases(context)),
    ...(await checkLinearizability(context)),
  );
  const stallMs = Math.max(...[...load.stalls.values()].map(({ longestMs }) => longestMs));
  report(`longest time ready without an append: ${seconds(stallMs)} (limit ${seconds(APPEND_LIMIT_MS)})`);
  report(
    `${load.spooled.length} gateway events, ${load.erased.size} erasures, ${verdict.checkpoints} signed snapshots`,
  );
  report(`${verdict.acknowledged} acknowledged events, ${verdict.lost} lost, ${verdict.doubled} duplicated`);
  return problems;
}

console.log(`${describeMachine()}, seed ${seed}`);
const directory = mkdtempSync(join(tmpdir(), 'qed-faults-'));
const problems = await run(directory).catch((error: unknown) => [error]);
for (const problem of problems) console.error(problem);
if (problems.length === 0) {
  rmSync(directory, { recursive: true });
  report(
    `PASS: ${faults} faults on the ${values.etcd ? 'etcd' : 'embedded'} engine${values.s3 ? ', with SeaweedFS' : ''}`,
  );
} else {
  report(`FAIL: logs and data are in ${directory}`);
  process.exitCode = 1;
}
