// Tests deploy/chart/monitoring: each alert fires only for its own series, and ends again.
// compose.release.test.ts checks that the metrics exist.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { alertsOf, cases, ENDS_BY, FIRES_AT, seriesOf } from './harness/alert-cases.ts';
import { findProgram, itWith } from './harness/find-program.ts';
import { MONITORING, readDashboard } from './harness/monitoring.ts';
import { withTempDir } from '../fixtures/temp.ts';

const itWithPromtool = itWith('promtool', 'apt-get install prometheus');

function promtool(...args: readonly string[]): void {
  try {
    execFileSync(findProgram('promtool')!, args, { encoding: 'utf8', stdio: 'pipe' });
  } catch (error) {
    const { stdout, stderr } = error as { readonly stdout: string; readonly stderr: string };
    throw new Error(`promtool ${args.join(' ')}\n${stdout}${stderr}`, { cause: error });
  }
}

itWithPromtool('each alert fires only for its own condition, and ends once its runbook is followed', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    // Each case is a log of its own, because one large test takes less time than many small ones.
    const series = cases.flatMap((one, log) =>
      Object.entries(seriesOf(one)).map(([name, values]) => ({
        series: name.replace('}', `, log="${log}"}`),
        values,
      })),
    );
    const raised = cases.flatMap((one, log) =>
      alertsOf(one).map((alert) => ({ labels: `{alertname="${alert}", log="${log}"}`, value: 1 })),
    );
    const test = {
      interval: '1m',
      input_series: series,
      promql_expr_test: [
        {
          expr: 'count by (alertname, log) (ALERTS{alertstate="firing"})',
          eval_time: `${FIRES_AT}m`,
          exp_samples: raised,
        },
        // QedGatewayEventsLost lasts a day, which the next test covers.
        { expr: 'ALERTS{alertname!="QedGatewayEventsLost"}', eval_time: `${ENDS_BY}m`, exp_samples: [] },
      ],
    };
    const file = join(directory, 'test.yaml');
    writeFileSync(file, stringify({ rule_files: [join(MONITORING, 'rules.yaml')], tests: [test] }));
    promtool('test', 'rules', file);
  }),
);

itWithPromtool('alerts last as long as an outage, and end a day after an uninstallation or a loss', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    const test = {
      interval: '4m',
      input_series: [
        { series: 'qed_ready{log="crashed"}', values: '1 stale' },
        { series: 'up{job="qed", log="crashed"}', values: '1 0x400' },
        { series: 'qed_ready{log="uninstalled"}', values: '1 stale' },
        { series: 'qed_ready{log="restarted"}', values: '1 stale _x100 1x300' },
        { series: 'up{job="qed", log="restarted"}', values: '1 0x100 1x300' },
        { series: 'up{job="qed", log="only agents"}', values: '1x400' },
        { series: 'qed_gateway_last_loss_timestamp_seconds{log="lost"}', values: '0 240x400' },
        { series: 'qed_certificate_expiry_timestamp_seconds{log="expired"}', values: '60 stale' },
        { series: 'up{job="qed", log="expired"}', values: '1 0x400' },
      ],
      promql_expr_test: [
        {
          expr: 'count by (alertname, log) (ALERTS{alertname!="QedDown", alertstate="firing"})',
          eval_time: '25h',
          exp_samples: [
            { labels: '{alertname="QedAllNodesDown", log="crashed"}', value: 1 },
            { labels: '{alertname="QedCertificateExpired", log="expired"}', value: 1 },
          ],
        },
      ],
    };
    const file = join(directory, 'test.yaml');
    const rules = [join(MONITORING, 'rules.yaml')];
    writeFileSync(file, stringify({ rule_files: rules, evaluation_interval: '4m', tests: [test] }));
    promtool('test', 'rules', file);
  }),
);

itWithPromtool('a full disk is forecast from hours of growth, and never from a burst', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    // Free space out of 100,000 bytes, every five minutes for ten hours.
    const free = {
      'fills within a day': '45000-200x120',
      'fills within a week': '40000-20x120',
      'a new node catches up': '90000-21000x3 27000x116',
      'an import': '47000x72 42000-5000x3 27000x43',
    };
    const test = {
      interval: '5m',
      input_series: Object.entries(free).flatMap(([log, values]) => [
        { series: `qed_disk_free_bytes{log="${log}"}`, values },
        { series: `qed_disk_size_bytes{log="${log}"}`, values: '100000x120' },
      ]),
      promql_expr_test: [
        {
          expr: 'count by (log) (count_over_time(ALERTS{alertname="QedDiskNearlyFull", alertstate="firing"}[10h]))',
          eval_time: '10h',
          exp_samples: [{ labels: '{log="fills within a day"}', value: 1 }],
        },
      ],
    };
    const file = join(directory, 'test.yaml');
    const rules = [join(MONITORING, 'rules.yaml')];
    writeFileSync(file, stringify({ rule_files: rules, evaluation_interval: '5m', tests: [test] }));
    promtool('test', 'rules', file);
  }),
);

itWithPromtool('every dashboard query is valid PromQL', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    const file = join(directory, 'panels.yaml');
    const panels = readDashboard().map(({ expr }, at) => ({ record: `panel:${at}`, expr }));
    expect(panels.length).toBeGreaterThan(20);
    writeFileSync(file, stringify({ groups: [{ name: 'panels', rules: panels }] }));
    promtool('check', 'rules', file);
  }),
);
