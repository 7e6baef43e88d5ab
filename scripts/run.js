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
    bulk: 'bench/bulk.ts',
    compare: 'bench/compare/run.ts',
    console: 'bench/console.ts',
    digests: 'bench/digests.ts',
    growth: 'bench/growth.ts',
    ingest: 'bench/ingest.ts',
    join: 'bench/join.ts',
    pages: 'bench/pages.ts',
    reads: 'bench/reads.ts',
    relay: 'bench/relay.ts',
    restart: 'bench/restart.ts',
    search: 'bench/search.ts',
    storage: 'bench/storage.ts',
    tenants: 'bench/tenants.ts',
  },
  chaos: {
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
    fixture: 'compatibility/generate.ts',
    scenarios: 'sim/record-scenarios.ts',
    screenshots: 'generate/screenshots.ts',
    vectors: 'vectors/generate.ts',
  },
};

/**
 * `chaos all` repeats these on the other engine, kind of archive or deployment. Each kind of fault
 * then runs once.
 */
const VARIANTS = [
  ['containers', '--compose'],
  ['faults', '--s3', '--faults', '12'],
  ['faults', '--etcd', '--s3', '--faults', '15'],
  ['model', '--etcd'],
];

/** `chaos all STAGE` runs one of these. The tools that none lists make up the stage `faults`. */
const STAGES = {
  simulations: ['fuzz', 'maintenance', 'model', 'sim', 'sim-mutants'],
  deployments: ['containers', 'runbooks', 'sdks', 'tamper'],
  load: ['expensive', 'soak'],
};
const stageOf = (tool) => Object.keys(STAGES).find((stage) => STAGES[stage].includes(tool)) ?? 'faults';

/** These do not use dist/. */
const NO_BUILD = [
  'chart',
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

/**
 * Each tool gets two cores, because many run a cluster and limit how long it may take to recover.
 * A failure does not stop the others.
 */
async function runAllChaos(stage) {
  const all = [...VARIANTS, ...Object.keys(TOOLS.chaos).map((tool) => [tool])];
  const queue = all.filter(([tool]) => stage === undefined || stageOf(tool) === stage);
  if (queue.length === 0) throw new Error(`the stages are faults, ${Object.keys(STAGES).join(', ')}`);
  const results = [];
  async function work() {
    while (queue.length > 0) {
      const [tool, ...flags] = queue.shift();
      const command = `npm run chaos -- ${[tool, ...flags].join(' ')}`;
      process.stdout.write(`RUNS ${command}\n`);
      const start = process.uptime();
      const child = spawn(process.execPath, toolArguments(TOOLS.chaos[tool], flags), { cwd: ROOT });
      let output = '';
      for (const stream of [child.stdout, child.stderr])
        stream.setEncoding('utf8').on('data', (text) => (output += text));
      const [status] = await once(child, 'close');
      if (status !== 0) process.exitCode = 1;
      results.push(
        `${status === 0 ? 'PASS' : 'FAIL'} ${command} (${Math.round(process.uptime() - start)} s)`,
      );
      process.stdout.write(`\n${results.at(-1)}\n${output}\n`);
    }
  }
  await Promise.all(Array.from({ length: Math.max(1, availableParallelism() >> 1) }, work));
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
if (name === 'all') await runAllChaos(options[0]);
else run(process.execPath, toolArguments(tools[name], options));
