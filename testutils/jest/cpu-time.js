// Measures the CPU time of each test file, and ends a run with the most expensive files.
// Wall time says little here, because workers outnumber cores.
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import process from 'node:process';

const SHOWN_FILES = 10;
const REPORT = 'node_modules/.cache/test-cpu-time.txt';
/** USER_HZ, which is part of the Linux ABI. */
const TICKS_PER_SECOND = 100;

const measurements = () => join(process.env['TEST_PROGRAMS'], 'cpu-time.ndjson');

/** Covers the descendants that have exited, except daemons. Only Linux reports them. */
function childSeconds() {
  if (process.platform !== 'linux') return 0;
  // Fields 16 and 17 of proc_pid_stat(5). Field 2, the command, can contain spaces.
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1).split(' ');
  return (Number(fields[13]) + Number(fields[14])) / TICKS_PER_SECOND;
}

/** Returns a function that records the time used since this call. */
export function measureCpuTime(path) {
  const start = { own: process.cpuUsage(), children: childSeconds(), wall: process.uptime() };
  return () => {
    const { user, system } = process.cpuUsage(start.own);
    const children = childSeconds() - start.children;
    const row = {
      path,
      cpu: (user + system) / 1e6 + children,
      children,
      wall: process.uptime() - start.wall,
    };
    appendFileSync(measurements(), `${JSON.stringify(row)}\n`);
  };
}

export default class CpuTimeReporter {
  #root;

  constructor({ rootDir }) {
    this.#root = rootDir;
  }

  onRunComplete(_contexts, { numTotalTestSuites }) {
    if (numTotalTestSuites === 0 || !existsSync(measurements())) return;
    const rows = readFileSync(measurements(), 'utf8')
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line))
      .toSorted((a, b) => b.cpu - a.cpu);
    const lines = [
      `CPU time: ${rows.reduce((sum, { cpu }) => sum + cpu, 0).toFixed(0)} s (all files: ${REPORT})`,
      '    total children     wall',
      ...rows.map(({ path, cpu, children, wall }) => {
        const columns = [cpu, children, wall].map((seconds) => seconds.toFixed(1).padStart(9));
        return `${columns.join('')}  ${relative(this.#root, path)}`;
      }),
    ];
    writeFileSync(join(this.#root, REPORT), `${lines.join('\n')}\n`);
    process.stderr.write(`\n${lines.slice(0, SHOWN_FILES + 2).join('\n')}\n`);
  }
}
