// Evaluates the shipped alert rules on the metrics of running services.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { findProgram } from '../harness/find-program.ts';
import { MONITORING, namedMetrics } from '../harness/monitoring.ts';
import { write, type Site } from './site.ts';

/** The value of each series at one time. */
export type Scrape = ReadonlyMap<string, string>;

/** The disk and the process belong to the test's machine, and promtool's clock begins in 1970. */
const IGNORED = /^(?:qed_disk_|process_|nodejs_|qed_time_seconds)/;
const NAMED = namedMetrics();

export async function scrape(site: Site): Promise<Scrape> {
  const samples = new Map<string, string>();
  for (const instance of site.running()) {
    const target = `job="qed",log="audit",instance="${instance}"`;
    samples.set(`up{${target}}`, '1');
    const metrics = await site.get(`@${instance}/metrics`);
    for (const [, name = '', labels = '', value = ''] of metrics.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm))
      if (NAMED.has(name.replace(/_count$/, '')) && !IGNORED.test(name))
        samples.set(`${name}{${target},${labels}}`, value);
  }
  return samples;
}

/** The scrapes are a minute apart. */
export function expectNoRuleToFire(scrapes: readonly Scrape[]): void {
  const names = new Set(scrapes.flatMap((one) => [...one.keys()]));
  const test = {
    interval: '1m',
    input_series: Array.from(names, (series) => ({
      series,
      values: scrapes.map((one) => one.get(series) ?? '_').join(' '),
    })),
    promql_expr_test: [
      {
        expr: 'count_over_time(ALERTS{alertstate="firing"}[1d])',
        eval_time: `${scrapes.length - 1}m`,
        exp_samples: [],
      },
    ],
  };
  write('rules.json', JSON.stringify({ rule_files: [join(MONITORING, 'rules.yaml')], tests: [test] }));
  const { status, stdout, stderr } = spawnSync(findProgram('promtool')!, ['test', 'rules', 'rules.json'], {
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(`promtool: ${stdout}${stderr}`);
}
