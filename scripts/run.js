// Implements `npm run bench|chaos|generate <name> [-- options]`. Lists the names if none is given.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import process from 'node:process';

/** Paths are relative to testutils/. */
const TOOLS = {
  bench: {
    compare: 'bench/compare/run.ts',
    console: 'bench/console.ts',
    growth: 'bench/growth.ts',
    ingest: 'bench/ingest.ts',
    reads: 'bench/reads.ts',
    storage: 'bench/storage.ts',
    tenants: 'bench/tenants.ts',
  },
  chaos: {
    'crash-balloon': 'chaos/crash/balloon.ts',
    'crash-gateways': 'chaos/crash/gateways.ts',
    'crash-server': 'chaos/crash/server.ts',
    faults: 'chaos/faults/run.ts',
    fuzz: 'chaos/fuzz/verifier.ts',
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

/** `chaos all` repeats these on the other engine. */
const ON_ETCD = [
  ['faults', '--etcd'],
  ['model', '--etcd'],
];

/** These do not use dist/. */
const NO_BUILD = [
  'chart',
  'fixture',
  'crash-balloon',
  'fuzz',
  'model',
  'sim',
  'sim-mutants',
  'scenarios',
  'vectors',
];

function run(program, args) {
  const { status, error } = spawnSync(program, args, {
    cwd: join(import.meta.dirname, '..'),
    stdio: 'inherit',
  });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

const runTool = (path, options) =>
  run(process.execPath, ['--import', 'tsx', join('testutils', path), ...options]);

const [group, name, ...options] = process.argv.slice(2);
const tools = TOOLS[group];
const names = [...Object.keys(tools), ...(group === 'chaos' ? ['all'] : [])];
if (!names.includes(name)) {
  process.stderr.write(`Usage: npm run ${group} <name> [-- options]\nNames: ${names.join(', ')}\n`);
  process.exit(2);
}
if (!NO_BUILD.includes(name)) run('npm', ['run', '--silent', 'build']);
if (name === 'all') {
  for (const [one, ...flags] of [...Object.keys(tools).map((tool) => [tool]), ...ON_ETCD]) {
    process.stderr.write(`\nnpm run chaos -- ${[one, ...flags].join(' ')}\n`);
    runTool(tools[one], flags);
  }
} else runTool(tools[name], options);
