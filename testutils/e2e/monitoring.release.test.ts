// Tests deploy/chart/monitoring: each alert fires only for its own series.
// compose.release.test.ts checks that the metrics exist.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { findProgram, itWith } from './harness/find-program.ts';
import { MONITORING, readDashboard, readRules } from './harness/monitoring.ts';
import { withTempDir } from '../fixtures/temp.ts';

const itWithPromtool = itWith('promtool', 'apt-get install prometheus');
const rules = readRules();

function promtool(...args: readonly string[]): void {
  try {
    execFileSync(findProgram('promtool')!, args, { encoding: 'utf8', stdio: 'pipe' });
  } catch (error) {
    const { stdout, stderr } = error as { readonly stdout: string; readonly stderr: string };
    throw new Error(`promtool ${args.join(' ')}\n${stdout}${stderr}`, { cause: error });
  }
}

/** Thirty minutes of healthy metrics from two nodes, an agent and a gateway. */
const healthy: Readonly<Record<string, string>> = {
  'qed_archive_failures_total{instance="a"}': '0x15 1x15',
  'up{job="qed", instance="a"}': '1x30',
  'up{job="qed", instance="b"}': '1x30',
  'qed_leader{instance="a"}': '1x30',
  'qed_leader{instance="b"}': '0x30',
  'qed_ready{instance="a"}': '1x30',
  'qed_ready{instance="b"}': '1x30',
  'qed_diverged{instance="a"}': '0x30',
  'qed_log_events{instance="a"}': '1000+60x30',
  'qed_log_events{instance="b"}': '990+60x30',
  'qed_term{instance="a"}': '3x30',
  'qed_committed_index{instance="a"}': '100+60x30',
  'qed_applied_index{instance="a"}': '98+60x30',
  'qed_sink_failures_total{instance="c"}': '0x27 1x2',
  'qed_disk_size_bytes{instance="a"}': '100000x30',
  'qed_disk_free_bytes{instance="a"}': '80000-10x30',
  // Sample timestamps start at 0.
  'qed_time_seconds{instance="a"}': '0+60x30',
  'qed_adds_refused_total{code="clock-wrong"}': '3x30',
  'qed_clock_unconfirmed{instance="a"}': '0x30',
  'qed_api_key_expiry_timestamp_seconds{instance="a"}': '2000000x30',
  'qed_certificate_expiry_timestamp_seconds{instance="a"}': '2000000x30',
  'qed_build_info{instance="a", version="1"}': '1x30',
  'qed_malformed_records_total{instance="a"}': '0x30',
  'qed_witness_quorum_total{outcome="reached"}': '0+60x30',
  'qed_witness_quorum_total{outcome="missed"}': '0+1x30',
  'qed_published_events{instance="a"}': '995+60x30',
  'qed_archived_events{instance="a"}': '900+60x30',
  'qed_agent_tampering_cases{instance="c"}': '0x30',
  'qed_store_conflicts{instance="d"}': '0x30',
  'qed_agent_alerts_open{instance="c", kind="outage"}': '0x30',
  'qed_agent_alerts_waiting{instance="c"}': '0x30',
  'qed_sink_waiting{instance="c"}': '2x30',
  'qed_auditor_behind_seconds{instance="c"}': '1x30',
  'qed_gateway_trouble_seconds{instance="e"}': '0x30',
  'qed_gateway_spool_bytes{instance="e"}': '100x30',
  'qed_gateway_spool_bytes_max{instance="e"}': '1000x30',
  'qed_gateway_ready{instance="e"}': '1x30',
  'qed_gateway_last_loss_timestamp_seconds{instance="e"}': '0x30',
  'qed_damaged_files{instance="a"}': '0x30',
  'qed_withheld_payloads{instance="a"}': '0x30',
  'qed_tree_keys_per_gib{instance="a"}': '1000000x30',
  'qed_archive_task_failing{instance="a"}': '0x30',
  'qed_unpurged_erasure_seconds{instance="a"}': '60x30',
  'qed_purge_failing{instance="a"}': '0x30',
  'qed_gateway_receipt_alerts{instance="e"}': '2x30',
  'qed_gateway_refused{instance="e"}': '0x30',
};

/** Deviations from the healthy baseline, and the alerts they must fire. */
const cases: readonly (readonly [alerts: string, series: string | readonly string[], values: string])[] = [
  ['', 'up{job="other", instance="x"}', '0x30'],
  ['QedDown', 'up{job="qed", instance="b"}', '1x20 0x10'],
  ['QedNoLeader', 'qed_leader{instance="a"}', '1x20 0x10'],
  ['QedUnavailable', ['qed_ready{instance="a"}', 'qed_ready{instance="b"}'], '1x28 0x2'],
  ['QedNotReady', 'qed_ready{instance="a"}', '1x20 0x10'],
  ['', 'qed_ready{instance="a"}', '1x28 0x2'],
  ['QedDiverged', 'qed_diverged{instance="a"}', '0x29 1'],
  ['QedNodeBehind', 'qed_log_events{instance="b"}', '900+60x30'],
  ['QedApplyStalled', 'qed_applied_index{instance="a"}', '98+60x20 1298x9'],
  ['QedSinkFailing', 'qed_sink_failures_total{instance="c"}', '0x20 6+6x9'],
  ['QedElections', 'qed_term{instance="a"}', '3x20 4+1x10'],
  ['QedDiskNearlyFull', 'qed_disk_free_bytes{instance="a"}', '9000x30'],
  ['QedDiskNearlyFull', 'qed_disk_free_bytes{instance="a"}', '80000-100x30'],
  ['QedClockWrong', 'qed_time_seconds{instance="a"}', '11+60x30'],
  ['QedClockWrong', 'qed_time_seconds{instance="a"}', '-11+60x30'],
  ['QedClockWrong', 'qed_adds_refused_total{code="clock-wrong"}', '3x25 4x5'],
  ['QedClockUnconfirmed', 'qed_clock_unconfirmed{instance="a"}', '0x25 1x5'],
  ['QedApiKeyExpiring', 'qed_api_key_expiry_timestamp_seconds{instance="a"}', '1000000x30'],
  ['QedCertificateExpiring', 'qed_certificate_expiry_timestamp_seconds{instance="a"}', '1000000x30'],
  ['QedMixedVersions', 'qed_build_info{instance="b", version="2"}', '1x30'],
  ['', 'qed_build_info{instance="b", version="1"}', '1x30'],
  ['QedMalformedRecords', 'qed_malformed_records_total{instance="a"}', '0x20 1x10'],
  ['QedWitnessQuorumMissed', 'qed_witness_quorum_total{outcome="missed"}', '0+60x30'],
  ['QedNotPublished', 'qed_published_events{instance="a"}', '600+60x30'],
  ['QedArchiveFailing', 'qed_archive_failures_total{instance="a"}', '0+1x30'],
  ['QedArchiveBehind', 'qed_archived_events{instance="a"}', '0+60x30'],
  ['QedArchiveBehind', 'qed_archived_events{instance="a"}', '900+60x10 1500x20'],
  ['QedTampering', 'qed_agent_tampering_cases{instance="c"}', '0x29 1'],
  ['QedTampering', 'qed_store_conflicts{instance="d"}', '0x29 1'],
  ['QedAgentAlert', 'qed_agent_alerts_open{instance="c", kind="outage"}', '0x25 1x5'],
  ['', 'qed_agent_alerts_open{instance="c", kind="lag"}', '1x30'],
  ['QedAlertsNotDelivered', 'qed_agent_alerts_waiting{instance="c"}', '0x20 1x10'],
  ['QedPublisherBehind', 'qed_sink_waiting{instance="c"}', '61x30'],
  ['QedAuditorBehind', 'qed_auditor_behind_seconds{instance="c"}', '301x30'],
  ['QedGatewayNotDelivering', 'qed_gateway_trouble_seconds{instance="e"}', '0x20 0+60x10'],
  ['', 'qed_gateway_trouble_seconds{instance="e"}', '0x27 0+60x3'],
  ['QedGatewayNotReady', 'qed_gateway_ready{instance="e"}', '1x20 0x10'],
  ['QedGatewayEventsLost', 'qed_gateway_last_loss_timestamp_seconds{instance="e"}', '0x20 1200x10'],
  ['QedGatewaySpoolGrowing', 'qed_gateway_spool_bytes{instance="e"}', '401x30'],
  ['QedDataDamaged', 'qed_damaged_files{instance="a"}', '0x10 1x20'],
  ['QedPayloadsWithheld', 'qed_withheld_payloads{instance="a"}', '0x10 3x20'],
  ['', 'qed_withheld_payloads{instance="a"}', '0x25 3x5'],
  ['QedTreeMemoryLow', 'qed_tree_keys_per_gib{instance="a"}', '160000000x30'],
  ['QedArchiveTaskFailing', 'qed_archive_task_failing{instance="a"}', '0x10 1x20'],
  ['QedErasureUnpurged', 'qed_unpurged_erasure_seconds{instance="a"}', '90000x30'],
  ['QedPurgeFailing', 'qed_purge_failing{instance="a"}', '0x10 1x20'],
  ['QedGatewayReceiptAlerts', 'qed_gateway_receipt_alerts{instance="e"}', '0x29 1'],
  ['', 'qed_gateway_receipt_alerts{instance="e"}', '2x20 0x10'],
  ['QedGatewayRefused', 'qed_gateway_refused{instance="e"}', '1x30'],
];

itWithPromtool('each alert fires only for its own condition', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    // Each case is a log of its own, because one large test takes less time than many small ones.
    const logs = cases.map(([alert, series, values], log) => ({
      alert,
      log,
      all: { ...healthy, ...Object.fromEntries([series].flat().map((name) => [name, values])) },
    }));
    const series = logs.flatMap(({ log, all }) =>
      Object.entries(all).map(([name, values]) => ({ series: name.replace('}', `, log="${log}"}`), values })),
    );
    const raised = logs.flatMap(({ log, alert }) =>
      alert === '' ? [] : [{ labels: `{alertname="${alert}", log="${log}"}`, value: 1 }],
    );
    const test = {
      interval: '1m',
      input_series: series,
      promql_expr_test: [
        {
          expr: 'count by (alertname, log) (ALERTS{alertstate="firing"})',
          eval_time: '30m',
          exp_samples: raised,
        },
      ],
    };
    const file = join(directory, 'test.yaml');
    writeFileSync(file, stringify({ rule_files: [join(MONITORING, 'rules.yaml')], tests: [test] }));
    promtool('test', 'rules', file);
    expect([...new Set(cases.map(([alert]) => alert))].sort()).toEqual(
      ['', ...rules.map(({ alert }) => alert)].sort(),
    );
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
