// Implements `npm run bench|chaos|generate <name> [-- options]`. Lists the names if none is given.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import process from 'node:process';
import { CHAOS_STAGES } from './stages.js';
import { toolArguments, TOOLS } from './tools.js';

const ROOT = join(import.meta.dirname, '..');

/** Tools that do not use dist/. */
const NO_BUILD = [
  'chart',
  'checks',
  'explore',
  'fixture',
  'crash-balloon',
  'fuzz',
  'machine',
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

const [group, name, ...options] = process.argv.slice(2);
const tools = TOOLS[group];
const names = [...Object.keys(tools), ...(group === 'chaos' ? ['all'] : [])];
if (!names.includes(name)) {
  process.stderr.write(`Usage: npm run ${group} <name> [-- options]\nNames: ${names.join(', ')}\n`);
  process.exit(2);
}
if (!NO_BUILD.includes(name)) run('npm', ['run', '--silent', 'build']);
if (name === 'all')
  run(process.execPath, [
    'scripts/run-stages.js',
    ...(options.length > 0 ? options : Object.keys(CHAOS_STAGES)),
  ]);
else run(process.execPath, toolArguments(tools[name], options));
