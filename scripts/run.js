// Implements `npm run bench|chaos|generate <name> [-- options]`. Lists the names if none is given.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';

const ROOT = join(import.meta.dirname, '..');

/** Paths are relative to testutils/. */
const TOOLS = {
  bench: {
    audit: 'bench/audit/run.ts',
    bulk: 'bench/bulk.ts',
    compare: 'bench/compare/run.ts',
    console: 'bench/console.ts',
    digests: 'bench/digests.ts',
    exports: 'bench/exports.ts',
    feed: 'bench/feed.ts',
    growth: 'bench/growth/run.ts',
    idle: 'bench/idle.ts',
    ingest: 'bench/ingest.ts',
    join: 'bench/join.ts',
    pages: 'bench/pages.ts',
    reads: 'bench/reads.ts',
    relay: 'bench/relay.ts',
    requests: 'bench/requests.ts',
    restart: 'bench/restart.ts',
    search: 'bench/search.ts',
    storage: 'bench/storage.ts',
    tenants: 'bench/tenants.ts',
  },
  chaos: {
    checks: 'chaos/checks/run.ts',
    'cluster-soak': 'chaos/cluster-soak/run.ts',
    containers: 'chaos/containers/run.ts',
    'crash-balloon': 'chaos/crash/balloon.ts',
    'crash-gateways': 'chaos/crash/gateways.ts',
    'crash-server': 'chaos/crash/server.ts',
    expensive: 'chaos/expensive/run.ts',
    faults: 'chaos/faults/run.ts',
    fuzz: 'chaos/fuzz/verifier.ts',
    maintenance: 'maintenance-sim/run.ts',
    model: 'model/run.ts',
    runbooks: 'chaos/runbooks/run.ts',
    sdks: 'chaos/sdks.ts',
    sim: 'sim/run.ts',
    'sim-mutants': 'sim/mutants.ts',
    soak: 'chaos/soak.ts',
    tamper: 'chaos/tamper/detection.ts',
  },
  generate: {
    chart: 'generate/chart.ts',
    cosignatures: 'vectors/record-cosignatures.ts',
    fixture: 'compatibility/generate.ts',
    scenarios: 'sim/record-scenarios.ts',
    screenshots: 'generate/screenshots.ts',
    vectors: 'vectors/generate.ts',
  },
};

/**
 * What `chaos all [STAGE]` runs, the longest first. The sizes are below the tools' defaults, but
 * each kind of fault happens on both engines.
 */
const STAGES = {
  checks: ['checks'],
  simulations: [
    'model --runs 1 --rounds 3 --etcd',
    'model --runs 1 --rounds 3',
    'sim --seeds 250 --workers 1',
    'maintenance --seeds 50',
    'fuzz --inputs 50000',
    'sim-mutants',
  ],
  faults: [
    'faults --faults each --etcd --s3',
    'faults --faults each --s3',
    'faults --faults each',
    // The outage outlasts every timeout of a gateway's requests.
    'crash-gateways --events 20000 --away 35',
    'crash-balloon --rounds 12',
    'crash-server --rounds 8',
  ],
  deployments: ['containers', 'containers --compose', 'runbooks', 'tamper', 'sdks'],
  load: ['soak --requests 400000', 'expensive'],
};

/** The tools that no stage runs, because they need over an hour on a quiet machine. */
const UNSTAGED = ['cluster-soak'];

// Every use of this script checks the stages, so that a new tool's author sees an omission.
const staged = Object.values(STAGES).flatMap((lines) => lines.map((line) => line.split(' ')[0]));
const omitted = Object.keys(TOOLS.chaos).find((tool) => ![...staged, ...UNSTAGED].includes(tool));
if (omitted) throw new Error(`no stage runs ${omitted}`);

/**
 * A tool gets one core, because it has one thread or often waits. Those of `load` get two: they
 * keep both busy, and limit how long a request may take.
 */
const coresPerTool = (stage) => (stage === 'load' ? 2 : 1);

/** Tools that do not use dist/. */
const NO_BUILD = [
  'chart',
  'checks',
  'fixture',
  'crash-balloon',
  'fuzz',
  'maintenance',
  'model',
  'sim',
  'sim-mutants',
  'scenarios',
  'vectors',
];

function run(program, args) {
  const { status, error } = spawnSync(program, args, { cwd: ROOT, stdio: 'inherit' });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

const toolArguments = (path, options) => ['--import', 'tsx', join('testutils', path), ...options];

/** Prints the output of a chaos tool once it has ended, and returns a line for the summary. */
async function runChaos(line) {
  const [tool, ...flags] = line.split(' ');
  const command = `npm run chaos -- ${line}`;
  process.stdout.write(`RUNS ${command}\n`);
  const start = process.uptime();
  const child = spawn(process.execPath, toolArguments(TOOLS.chaos[tool], flags), { cwd: ROOT });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text) => (output += text));
  const [status] = await once(child, 'close');
  if (status !== 0) process.exitCode = 1;
  const result = `${status === 0 ? 'PASS' : 'FAIL'} ${command} (${Math.round(process.uptime() - start)} s)`;
  process.stdout.write(`\n${result}\n${output}\n`);
  return result;
}

/** A failure does not stop the other tools. */
async function runStages(stages) {
  if (!stages.every((stage) => stage in STAGES))
    throw new Error(`the stages are ${Object.keys(STAGES).join(', ')}`);
  const results = [];
  for (const stage of stages) {
    const queue = [...STAGES[stage]];
    const work = async () => {
      while (queue.length > 0) results.push(await runChaos(queue.shift()));
    };
    const length = Math.max(1, Math.floor(availableParallelism() / coresPerTool(stage)));
    await Promise.all(Array.from({ length }, work));
  }
  process.stdout.write(`${results.join('\n')}\n`);
}

const [group, name, ...options] = process.argv.slice(2);
const tools = TOOLS[group];
const names = [...Object.keys(tools), ...(group === 'chaos' ? ['all'] : [])];
if (!names.includes(name)) {
  process.stderr.write(`Usage: npm run ${group} <name> [-- options]\nNames: ${names.join(', ')}\n`);
  process.exit(2);
}
if (!NO_BUILD.includes(name)) run('npm', ['run', '--silent', 'build']);
if (name === 'all') await runStages(options.length > 0 ? options : Object.keys(STAGES));
else run(process.execPath, toolArguments(tools[name], options));
