// `npm run chaos runbooks`: tests the Compose and Helm deployments, then runs the procedures in
// docs/guides/operations.md verbatim on nodes set up per deploy/cluster/README.md.
// A client appends throughout, and no acknowledged event may be lost.
//
//   --only "Upgrade"     one procedure, after the cluster was set up
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { createClient } from '../../../src/client/client.ts';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { describeMachine } from '../../bench/machine.ts';
import { testDeployments } from './deployments.ts';
import { proceduresOf, type Procedure } from './parse-runbook.ts';
import { createHosts, type Hosts } from './hosts.ts';

const ROOT = join(import.meta.dirname, '..', '..', '..');
const MACHINES = ['node1', 'node2', 'node3', 'node4', 'node5', 'spare'];
const KEY = 'key-of-the-client-that-adds';
const PAUSE_MS = 20;
const LIMIT_MS = 600_000;

const { values } = parseArgs({ options: { only: { type: 'string' } } });
const read = (path: string): readonly Procedure[] => proceduresOf(readFileSync(join(ROOT, path), 'utf8'));
const begin = performance.now();
const report = (line: string): void =>
  console.log(`${((performance.now() - begin) / 1000).toFixed(1).padStart(6)} s  ${line}`);

console.log(describeMachine());
if (values.only === undefined) await testDeployments(report);
const selected = read('docs/guides/operations.md').filter(
  ({ heading, steps }) =>
    steps.some(({ machine }) => machine !== undefined) &&
    (values.only === undefined || heading === values.only),
);
if (selected.length > 0) await withTempDir((directory) => execute(selected, directory));

/** Runs the procedures on fresh hosts. */
async function execute(procedures: readonly Procedure[], directory: string): Promise<void> {
  const hosts = await createHosts(directory, MACHINES);
  const abandon = (): void => {
    hosts.stop();
    process.exit(1);
  };
  process.once('SIGINT', abandon).once('SIGTERM', abandon);
  try {
    await setUp(hosts);
    const load = startLoad(
      hosts,
      readFileSync(join(directory, 'workshop', 'log_key.pem.pub'), 'utf8').trim(),
    );
    for (const { heading, steps } of procedures) {
      const before = load.metrics();
      for (const step of steps) if (step.machine !== undefined) await hosts.run(step);
      await untilHealthy(hosts);
      const { added, longestMs } = load.metrics();
      report(
        `${heading}: done; ${added - before.added} events added meanwhile, the slowest in ${longestMs} ms`,
      );
    }
    report(await load.end());
  } finally {
    hosts.stop();
    process.off('SIGINT', abandon).off('SIGTERM', abandon);
  }
}

/** Follows the systemd section of deploy/cluster/README.md. */
async function setUp(hosts: Hosts): Promise<void> {
  const [make, install, ...start] = read('deploy/cluster/README.md').find(
    ({ heading }) => heading === 'systemd',
  )!.steps;
  await hosts.run(make!);
  // The load generator has its own API key.
  const digest = createHash('sha256').update(KEY).digest('hex');
  await hosts.run({ machine: undefined, commands: `echo "load append,read ${digest}" >> api_keys` });
  for (const machine of MACHINES) await hosts.run(install!, machine);
  for (const step of start) await hosts.run(step);
  await untilHealthy(hosts);
  report(`set up: ${hosts.running().join(', ')} run`);
}

async function untilHealthy(hosts: Hosts): Promise<void> {
  for (const machine of hosts.running())
    await until(
      `${machine} is ready`,
      () => {
        hosts.check(machine);
        return fetch(`${hosts.urlOf(machine, 8600)}/healthcheck`).then(
          ({ ok }) => ok,
          () => false,
        );
      },
      LIMIT_MS,
    );
}

interface Load {
  /** Maximum append latency since the last call. */
  readonly metrics: () => { readonly added: number; readonly longestMs: number };
  /** Stops the load and verifies that every acknowledged event is in the log. */
  readonly end: () => Promise<string>;
}

function startLoad(hosts: Hosts, trust: string): Load {
  const { transport, close } = nodeTransport({ insecure: true });
  const client = createClient({
    endpoints: MACHINES.map((machine) => hosts.urlOf(machine, 8800)),
    discover: false,
    apiKey: KEY,
    timeoutMs: 60_000,
    trust,
    allowIncomplete: true,
    transport,
  });
  const added: string[] = [];
  let longestMs = 0;
  let isEnding = false;
  async function add(): Promise<void> {
    while (!isEnding) {
      const event = `event ${added.length}`;
      const start = performance.now();
      await client.add(event);
      added.push(event);
      longestMs = Math.max(longestMs, Math.round(performance.now() - start));
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  }
  const adding = add();
  adding.catch(() => undefined);
  return {
    metrics() {
      const metrics = { added: added.length, longestMs };
      longestMs = 0;
      return metrics;
    },
    async end() {
      isEnding = true;
      await adding;
      for (let at = 0; at < added.length; at += 1_000) {
        const { events } = await client.memberships(added.slice(at, at + 1_000));
        const lost = events.filter((event) => event === null).length;
        if (lost > 0) throw new Error(`${lost} acknowledged events are not in the log`);
      }
      await close();
      return `all ${added.length} acknowledged events are in the log`;
    },
  };
}
