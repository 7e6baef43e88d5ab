// The series that the alert rules are tested with, in promtool's notation: one sample a minute.

const requests = (route: string, status: number): string =>
  `qed_request_seconds_count{instance="a", route="${route}", status="${status}"}`;

const errors = (key: string, code: string): string =>
  `qed_append_errors_total{instance="a", key="${key}", code="${code}"}`;
const feed = (name: string): string => `qed_feed_${name}{instance="f"}`;
const feeds = (state: string): string => `qed_feed_feeds{instance="f", state="${state}"}`;
const succeeded = (job: string): string => `kube_cronjob_status_last_successful_time{cronjob="${job}"}`;
const triggered = (job: string): string => `node_systemd_timer_last_trigger_seconds{name="${job}.timer"}`;
const failed = (job: string): string => `node_systemd_unit_state{name="${job}.service", state="failed"}`;
const own = (job: string, name: string): string => `qed_job_${name}{task="${job.replace('qed-', '')}"}`;
const daysAgo = (days: number): string => `${-days * 86_400}x30`;

/** The minute at which a case's alerts must fire. The operator then follows their runbooks. */
export const FIRES_AT = 30;
/** The minute by which the alerts must have ended. */
export const ENDS_BY = 100;

/** Healthy metrics of two nodes and of everything that runs beside them, until `ENDS_BY`. */
export const healthy: Readonly<Record<string, string>> = {
  'qed_archive_failures_total{instance="a"}': '0x15 1x85',
  'up{job="qed", instance="a"}': '1x100',
  'up{job="qed", instance="b"}': '1x100',
  'qed_leader{instance="a"}': '1x100',
  'qed_leader{instance="b"}': '0x100',
  'qed_ready{instance="a"}': '1x100',
  'qed_ready{instance="b"}': '1x100',
  'qed_members{instance="a", kind="voter"}': '2x100',
  'qed_members{instance="a", kind="learner"}': '0x100',
  [requests('/ingest', 200)]: '0+60x100',
  [requests('/ingest', 401)]: '5x100',
  'qed_column_backlog_files{instance="a"}': '1x10 0 2x18 0x70',
  'qed_diverged{instance="a"}': '0x100',
  'qed_log_events{instance="a"}': '1000+60x100',
  'qed_log_events{instance="b"}': '990+60x100',
  'qed_term{instance="a"}': '3x100',
  'qed_committed_index{instance="a"}': '100+60x100',
  'qed_applied_index{instance="a"}': '98+60x100',
  'qed_sink_failures_total{instance="c"}': '0x27 1x72',
  'qed_disk_size_bytes{instance="a"}': '100000x100',
  'qed_disk_free_bytes{instance="a"}': '80000-10x100',
  // Sample timestamps start at 0.
  'qed_time_seconds{instance="a"}': '0+60x100',
  'qed_adds_refused_total{code="clock-wrong"}': '3x100',
  'qed_clock_unconfirmed{instance="a"}': '0x100',
  'qed_expiry_paused{instance="a"}': '0x100',
  'qed_api_key_expiry_timestamp_seconds{instance="a"}': '2000000x100',
  'qed_certificate_expiry_timestamp_seconds{instance="a"}': '2000000x100',
  'qed_build_info{instance="a", version="1"}': '1x100',
  'qed_malformed_records_total{instance="a"}': '0x100',
  'qed_witness_quorum_total{outcome="reached"}': '0+60x100',
  'qed_witness_quorum_total{outcome="missed"}': '0+1x100',
  'qed_published_events{instance="a"}': '995+60x100',
  'qed_archived_events{instance="a"}': '900+60x100',
  'qed_agent_tampering_cases{instance="c"}': '0x100',
  'qed_store_degraded{instance="d"}': '0x100',
  'qed_store_conflicts{instance="d"}': '0x100',
  'qed_agent_alerts_open{instance="c", kind="outage"}': '0x100',
  'qed_agent_alerts_waiting{instance="c"}': '0x100',
  'qed_sink_waiting{instance="c"}': '2x100',
  'qed_auditor_behind_seconds{instance="c"}': '1x100',
  'qed_gateway_trouble_seconds{instance="e"}': '0x100',
  'qed_gateway_spool_bytes{instance="e"}': '100x100',
  'qed_gateway_spool_bytes_max{instance="e"}': '1000x100',
  'qed_gateway_ready{instance="e"}': '1x100',
  'qed_gateway_last_loss_timestamp_seconds{instance="e"}': '0x100',
  'qed_damaged_files{instance="a"}': '0x100',
  'qed_last_edit_found_timestamp_seconds{instance="a"}': '0x100',
  'qed_withheld_payloads{instance="a"}': '0x100',
  'qed_tree_keys_per_gib{instance="a"}': '1000000x100',
  'qed_duty_overdue{instance="a"}': '0x100',
  'qed_unpurged_erasure_seconds{instance="a"}': '60x100',
  'qed_gateway_receipt_alerts{instance="e"}': '2x100',
  'qed_gateway_refused{instance="e"}': '0x100',
  'qed_relay_trouble_seconds{instance="r"}': '0x100',
  'qed_relay_oldest_waiting_seconds{instance="r"}': '60x100',
  'qed_events_added_total{instance="a"}': '0+60x100',
  [errors('known', 'unauthorized')]: '0x100',
  [errors('known', 'trust-outdated')]: '0x100',
  [errors('known', 'other')]: '0+1x100',
  'qed_agent_info{instance="c", role="monitor"}': '1x100',
  'qed_agent_info{instance="g", role="auditor"}': '1x100',
  'qed_store_snapshots{instance="d"}': '0x100',
  'qed_disk_size_bytes{instance="d"}': '100000x100',
  'qed_disk_free_bytes{instance="d"}': '80000x100',
  [feed('healthy')]: '1x100',
  [feed('list_readable')]: '1x100',
  [feed('verification_failed')]: '0x100',
  [feeds('current')]: '5x100',
  [feeds('paused')]: '0x100',
  ...Object.fromEntries(
    ['qed-backup', 'qed-audit'].flatMap((job) => [
      [`kube_cronjob_created{cronjob="${job}"}`, '-9000000x100'],
      [succeeded(job), '1x100'],
      [triggered(job), '1x100'],
      [failed(job), '0x100'],
      [own(job, 'healthy'), '1x100'],
      [own(job, 'last_success_timestamp_seconds'), '1x100'],
    ]),
  ),
};

/** The alerts that must fire, separated by spaces, and the series that differ until `FIRES_AT`. */
type Case = readonly [
  alerts: string,
  series: string | readonly string[],
  values: string,
  others?: Readonly<Record<string, string>>,
];

/** What a stranger, or a customer with a feed, can cause. None of these alerts may page. */
export const outsiderCases: readonly Case[] = [
  ['QedUnknownWriterRefused', errors('unknown', 'unauthorized'), '0x29 1'],
  [
    'QedUnknownWriterRefused',
    ['unauthorized', 'forbidden', 'key-unconfirmed', 'trust-outdated', 'other'].map((code) =>
      errors('unknown', code),
    ),
    '0+1000x30',
  ],
  [
    'QedShipperRejected QedShipperDelayed',
    [requests('/ingest', 401), requests('/ingest', 429)],
    '0+100x30',
    { [requests('/ingest', 408)]: '0+1000x30' },
  ],
  [
    '',
    [
      feeds('retrying'),
      feeds('invalid'),
      feeds('catching-up'),
      feed('delivery_failures_total'),
      'qed_feed_lag_seconds{instance="f", state="retrying"}',
    ],
    '1+600x30',
  ],
];

/** Deviations from the baseline, and the alerts that each must fire. All others are silent. */
export const cases: readonly Case[] = [
  ...outsiderCases,
  ['', 'up{job="other", instance="x"}', '0x30'],
  ['QedDown', 'up{job="qed", instance="b"}', '1x20 0x10'],
  ['QedAllNodesDown', ['qed_ready{instance="a"}', 'qed_ready{instance="b"}'], '1x20 stale'],
  ['QedMembersMissing', 'qed_members{instance="a", kind="voter"}', '3x30'],
  ['QedMembersMissing', 'qed_ready{instance="b"}', '1x10 stale'],
  // A restart, and a follower that has not applied a removal yet.
  ['', 'qed_ready{instance="b"}', '1x25 stale'],
  ['', 'qed_members{instance="b", kind="voter"}', '3x30'],
  ['QedShipperRejected', requests('/ingest', 401), '5x25 6x4'],
  ['QedShipperRejected', requests('/v1/logs', 413), '_x25 1x5'],
  // Old rejections after a gap in the scrapes, and those of a reader.
  ['', requests('/ingest', 401), '5x10 stale _x14 5x4'],
  ['', requests('/search', 400), '0+1x30'],
  ['QedShipperDelayed', requests('/ingest', 429), '0+100x30'],
  ['QedShipperDelayed', requests('/v1/logs', 503), '0+100x30'],
  ['', requests('/ingest', 429), '0+5x30'],
  ['QedColumnsBehind', 'qed_column_backlog_files{instance="a"}', '3x30'],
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
  // Half an hour is too short for a forecast. monitoring.extended.test.ts has longer series.
  ['', 'qed_disk_free_bytes{instance="a"}', '30000-100x30'],
  // A deleted pod, and a new node that has caught up.
  ['', 'qed_disk_free_bytes{instance="a"}', '40000-100x3 stale'],
  ['', 'qed_disk_free_bytes{instance="a"}', '99000-5000x3 84000x26'],
  ['QedClockWrong', 'qed_time_seconds{instance="a"}', '11+60x30'],
  ['QedClockWrong', 'qed_time_seconds{instance="a"}', '-11+60x30'],
  ['QedClockWrong', 'qed_adds_refused_total{code="clock-wrong"}', '3x25 4x5'],
  ['QedClockUnconfirmed', 'qed_clock_unconfirmed{instance="a"}', '0x25 1x5'],
  ['QedExpiryPaused', 'qed_expiry_paused{instance="a"}', '0x25 1x5'],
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
  ['QedStoreDegraded', 'qed_store_degraded{instance="d"}', '0x29 1'],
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
  ['QedDataEdited', 'qed_last_edit_found_timestamp_seconds{instance="a"}', '0x20 1200x10'],
  ['QedPayloadsWithheld', 'qed_withheld_payloads{instance="a"}', '0x10 3x20'],
  ['', 'qed_withheld_payloads{instance="a"}', '0x25 3x5'],
  ['QedTreeMemoryLow', 'qed_tree_keys_per_gib{instance="a"}', '160000000x30'],
  ['QedDutyOverdue', 'qed_duty_overdue{instance="a"}', '0x10 1x20'],
  ['QedErasureUnpurged', 'qed_unpurged_erasure_seconds{instance="a"}', '90000x30'],
  ['QedGatewayReceiptAlerts', 'qed_gateway_receipt_alerts{instance="e"}', '0x29 1'],
  ['', 'qed_gateway_receipt_alerts{instance="e"}', '2x20 0x10'],
  ['QedRelayGone', 'qed_relay_trouble_seconds{instance="r"}', '0x10 stale'],
  ['QedRelayNotDelivering', 'qed_relay_trouble_seconds{instance="r"}', '0x20 0+60x10'],
  ['QedRelayNotDelivering', 'qed_relay_oldest_waiting_seconds{instance="r"}', '0x20 0+60x10'],
  ['QedGatewayRefused', 'qed_gateway_refused{instance="e"}', '1x30'],
  ...['unauthorized', 'forbidden', 'key-unconfirmed', 'read-only'].map((code): Case => [
    'QedAppendsRefused',
    errors('known', code),
    '0x29 1',
  ]),
  ['QedAppendsRefused', errors('known', 'trust-outdated'), '0x10 1+1x19'],
  ['QedAppendsRefused', errors('known', 'trust-outdated'), '0 1x28 2'],
  // Prepared clients switch to a new signing key.
  ['', errors('known', 'trust-outdated'), '0x18 1 2 3 4x8'],
  ['QedAppendsFailing', errors('known', 'other'), '0+100x30'],
  ['QedApiKeyExpiring', 'qed_api_key_expiry_timestamp_seconds{instance="a"}', '900x30'],
  ['QedCertificateExpired', 'qed_certificate_expiry_timestamp_seconds{instance="a"}', '900x30'],
  [
    'QedCertificateExpired QedDown',
    'qed_certificate_expiry_timestamp_seconds{instance="e"}',
    '900x14 stale',
    { 'up{job="qed", instance="e"}': '1x14 0x15' },
  ],
  // A certificate that was replaced in time.
  ['', 'qed_certificate_expiry_timestamp_seconds{instance="a", serial="old"}', '900x10 stale'],
  ['QedDiskNearlyFull', 'qed_disk_free_bytes{instance="d"}', '9000x30'],
  ['QedAgentGone', 'qed_agent_info{instance="c", role="monitor"}', '1x10 stale'],
  ['QedAgentGone', 'qed_store_snapshots{instance="d"}', '1x10 stale'],
  // A pod that was replaced.
  [
    '',
    'qed_agent_info{instance="c", role="monitor"}',
    '1x5 stale',
    { 'qed_agent_info{instance="h", role="monitor"}': '_x8 1x22' },
  ],
  ['QedFeedGone', feed('healthy'), '1x10 stale'],
  ['QedFeedNotDelivering', feed('healthy'), '1x20 0x10'],
  ['', feed('healthy'), '1x27 0x2'],
  ['QedFeedListUnreadable', [feed('healthy'), feed('list_readable')], '0x30'],
  // An unreadable list at the start, and one together with a refused API key.
  [
    'QedFeedListUnreadable QedFeedNotDelivering',
    [feed('healthy'), feed('list_readable'), feeds('current')],
    '0x30',
  ],
  [
    'QedFeedListUnreadable QedFeedNotDelivering',
    [feed('healthy'), feed('list_readable')],
    '0x30',
    { [feeds('paused')]: '5x30' },
  ],
  [
    'QedFeedVerificationFailed',
    [feed('verification_failed'), feeds('paused')],
    '1x30',
    { [feed('healthy')]: '0x30' },
  ],
  ...jobCases('QedBackupStale', 'qed-backup', 2),
  ...jobCases('QedAuditMissed', 'qed-audit', 8),
  ['', succeeded('another-backup'), daysAgo(30)],
];

function jobCases(alert: string, job: string, days: number): Case[] {
  return [
    [alert, succeeded(job), daysAgo(days)],
    [alert, triggered(job), daysAgo(days)],
    [alert, failed(job), '1x30'],
    [alert, own(job, 'healthy'), '0x30'],
    // A job that has never succeeded, and one that was deleted.
    [alert, succeeded(job), '_x31'],
    [alert, triggered(job), `${-days * 86_400} stale`],
    [alert, own(job, 'last_success_timestamp_seconds'), `${-days * 86_400} stale`],
    ['', [succeeded(job), triggered(job), own(job, 'last_success_timestamp_seconds')], daysAgo(days - 1)],
  ];
}

export const alertsOf = ([alerts]: Case): string[] => alerts.split(' ').filter(Boolean);

/** Metrics that no runbook can lower. */
const CUMULATIVE = /(?:_total|_count|qed_term|_receipt_alerts|_last_loss_timestamp_seconds)\{/;

/**
 * All series of a case. After `FIRES_AT`, a gauge returns to the baseline. A cumulative metric
 * keeps what it has counted, and grows like the baseline.
 */
export function seriesOf([, series, values, others]: Case): Record<string, string> {
  const deviations = { ...Object.fromEntries([series].flat().map((name) => [name, values])), ...others };
  const all = { ...healthy };
  for (const [name, deviation] of Object.entries(deviations)) {
    const before = expand(`${deviation} _x${FIRES_AT}`).slice(0, FIRES_AT + 1);
    const isCumulative = CUMULATIVE.test(name);
    const baseline = expand(healthy[name] ?? `${isCumulative ? 0 : '_'}x${ENDS_BY}`);
    const excess = Number(before.at(-1)) - Number(baseline[FIRES_AT]);
    const after = baseline
      .slice(FIRES_AT + 1)
      .map((value) => (isCumulative ? Number(value) + excess : value));
    all[name] = [...before, ...after].join(' ');
  }
  return all;
}

/** The samples that promtool's notation stands for. */
export function expand(values: string): string[] {
  return values.split(' ').flatMap((term) => {
    const [, start, step = 0, times] = /^(_|-?\d+)([+-]\d+)?x(\d+)$/.exec(term) ?? [];
    if (start === undefined) return term;
    if (start === '_') return Array.from({ length: Number(times) }, () => '_');
    return Array.from({ length: Number(times) + 1 }, (_, at) => String(Number(start) + at * Number(step)));
  });
}
