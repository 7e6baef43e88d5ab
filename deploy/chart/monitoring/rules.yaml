# Alert rules for a log, its agents, gateways, relays, feeds and scheduled jobs. Runbooks are in
# docs/reference/alerts.md. Page on the severity `critical`.
#
# Scrape all components under the job `qed`. With several logs, give each its own `log` label,
# because these rules compare the nodes of one log.
groups:
  - name: qed-nodes
    rules:
      - alert: QedDown
        expr: up{job="qed"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is down'
          runbook: docs/reference/alerts.md#qeddown
      - alert: QedAllNodesDown
        # A deleted pod has no `up` series, so this looks for logs that had a node within a day.
        # After that day, the alert continues for as long as the log has any target.
        expr: >-
          group by (log) (
            last_over_time(qed_ready[1d])
            or (ALERTS{alertname="QedAllNodesDown"} and on (log) up{job="qed"})
          )
          unless on (log) qed_ready
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No node responds, so appends and reads fail'
          runbook: docs/reference/alerts.md#qedallnodesdown
      - alert: QedMembersMissing
        expr: >-
          max by (log) (sum by (log, instance) (qed_members) and on (log, instance) qed_leader == 1)
          - count by (log) (qed_ready) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The cluster lacks {{ $value }} of its members'
          runbook: docs/reference/alerts.md#qedmembersmissing
      - alert: QedNoLeader
        expr: sum by (log) (qed_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The cluster has no leader, so appends fail'
          runbook: docs/reference/alerts.md#qednoleader
      - alert: QedUnavailable
        # Without a leader, QedNoLeader fires instead.
        expr: max by (log) (qed_ready) == 0 and sum by (log) (qed_leader) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No node is ready, so appends fail'
          runbook: docs/reference/alerts.md#qedunavailable
      - alert: QedNotReady
        expr: qed_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot serve appends or reads'
          runbook: docs/reference/alerts.md#qednotready
      - alert: QedDiverged
        expr: qed_diverged == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has diverged from its cluster'
          runbook: docs/reference/alerts.md#qeddiverged
      - alert: QedNodeBehind
        expr: qed_log_events < on (log) group_left () max by (log) (qed_log_events offset 1m)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} lacks events that another node had a minute ago'
          runbook: docs/reference/alerts.md#qednodebehind
      - alert: QedApplyStalled
        expr: qed_applied_index < qed_committed_index offset 1m
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has not applied records that it committed a minute ago'
          runbook: docs/reference/alerts.md#qedapplystalled
      - alert: QedElections
        expr: delta(qed_term[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: 'The leader has changed {{ $value | humanize }} times in 15 minutes'
          runbook: docs/reference/alerts.md#qedelections
      - alert: QedAppendsRefused
        # A client that is prepared for a new signing key gets `trust-outdated` once, and switches.
        # That code therefore counts only if it also occurred over 15 minutes ago.
        expr: >-
          sum by (log, code) (increase(qed_append_errors_total{key="known", code!="other"}[10m])) > 0
          unless (
            group by (log, code) (qed_append_errors_total{code="trust-outdated"})
            unless sum by (log, code) (increase(qed_append_errors_total{key="known"}[1h] offset 15m)) > 0
          )
        labels: { severity: critical }
        annotations:
          summary: 'Appends with a known API key are refused with {{ $labels.code }}, so events may be lost'
          runbook: docs/reference/alerts.md#qedappendsrefused
      - alert: QedUnknownWriterRefused
        # A stranger can cause this alert, so it must not page.
        expr: sum by (log) (increase(qed_append_errors_total{key="unknown", code!="other"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Appends without a known API key are refused'
          runbook: docs/reference/alerts.md#qedunknownwriterrefused
      - alert: QedAppendsFailing
        expr: >-
          sum by (log) (rate(qed_append_errors_total{key="known", code="other"}[10m]))
          > sum by (log) (rate(qed_events_added_total[10m]))
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: 'More appends fail than succeed'
          runbook: docs/reference/alerts.md#qedappendsfailing
      - alert: QedShipperRejected
        # The first rejection creates its series, which `increase` does not count.
        expr: >-
          group by (log, instance, route, status) (
            increase(qed_request_seconds_count{route=~"/ingest|/v1/logs", status=~"4..", status!~"408|429"}[10m]) > 0
            or (
              qed_request_seconds_count{route=~"/ingest|/v1/logs", status=~"4..", status!~"408|429"}
              unless last_over_time(qed_request_seconds_count{route=~"/ingest|/v1/logs"}[1d] offset 10m)
            )
          )
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} rejects requests to {{ $labels.route }} with {{ $labels.status }}, so records may be lost'
          runbook: docs/reference/alerts.md#qedshipperrejected
      - alert: QedShipperDelayed
        expr: >-
          sum by (log) (rate(qed_request_seconds_count{route=~"/ingest|/v1/logs", status=~"408|429|5.."}[5m]))
          > 0.5 * sum by (log) (rate(qed_request_seconds_count{route=~"/ingest|/v1/logs"}[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Most requests of shippers must be retried, so their queues are growing'
          runbook: docs/reference/alerts.md#qedshipperdelayed
      - alert: QedDiskNearlyFull
        # The disk must be filling now, and must have been two hours ago. One forecast would fire
        # for a burst of minutes, such as an import or a new node that catches up.
        expr: >-
          qed_disk_free_bytes < 0.1 * qed_disk_size_bytes
          or (
            qed_disk_free_bytes < 0.5 * qed_disk_size_bytes
            and qed_disk_free_bytes + 86400 * deriv(qed_disk_free_bytes[1h]) < 0
            and qed_disk_free_bytes + 86400 * deriv(qed_disk_free_bytes[1h] offset 2h) < 0
          )
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is nearly full, or will be within a day'
          runbook: docs/reference/alerts.md#qeddisknearlyfull
      - alert: QedClockWrong
        expr: >-
          abs(qed_time_seconds - timestamp(qed_time_seconds)) > 10
          or increase(qed_adds_refused_total{code="clock-wrong"}[10m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.instance }} is wrong'
          runbook: docs/reference/alerts.md#qedclockwrong
      - alert: QedClockUnconfirmed
        expr: qed_clock_unconfirmed == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has paused expiry after a clock jump'
          runbook: docs/reference/alerts.md#qedclockunconfirmed
      - alert: QedExpiryPaused
        expr: qed_expiry_paused == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has paused expiry after a recovery from a backup'
          runbook: docs/reference/alerts.md#qedexpirypaused
      - alert: QedCertificateExpiring
        expr: (qed_certificate_expiry_timestamp_seconds >= time()) - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'A TLS certificate of {{ $labels.instance }} expires within 14 days'
          runbook: docs/reference/alerts.md#qedcertificateexpiring
      - alert: QedCertificateExpired
        # A gateway serves its metrics with that certificate, so its scrapes fail from then on.
        expr: >-
          group by (log, instance) (
            qed_certificate_expiry_timestamp_seconds < time()
            or (
              (last_over_time(qed_certificate_expiry_timestamp_seconds[1h]) < time() or ALERTS{alertname="QedCertificateExpired"})
              and on (log, instance) up{job="qed"} == 0
            )
          )
        labels: { severity: critical }
        annotations:
          summary: 'A TLS certificate of {{ $labels.instance }} has expired, so clients cannot connect'
          runbook: docs/reference/alerts.md#qedcertificateexpired
      - alert: QedApiKeyExpiring
        expr: min by (log) (qed_api_key_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'An API key expires within 14 days, or has expired'
          runbook: docs/reference/alerts.md#qedapikeyexpiring
      - alert: QedMixedVersions
        expr: count by (log) (count by (log, version) (qed_build_info)) > 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: 'The nodes run {{ $value }} different versions'
          runbook: docs/reference/alerts.md#qedmixedversions
      - alert: QedMalformedRecords
        expr: increase(qed_malformed_records_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: 'A malformed record was committed to the log'
          runbook: docs/reference/alerts.md#qedmalformedrecords
      - alert: QedDataDamaged
        expr: qed_damaged_files > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot repair {{ $value }} files or archive objects'
          runbook: docs/reference/alerts.md#qeddatadamaged
      - alert: QedDataEdited
        expr: time() - (qed_last_edit_found_timestamp_seconds > 0) < 3600
        labels: { severity: critical }
        annotations:
          summary: 'Someone has edited or deleted the stored events of {{ $labels.instance }}'
          runbook: docs/reference/alerts.md#qeddataedited
      - alert: QedPayloadsWithheld
        expr: qed_withheld_payloads > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} lacks {{ $value }} payloads that it must store'
          runbook: docs/reference/alerts.md#qedpayloadswithheld
      - alert: QedDutyOverdue
        expr: qed_duty_overdue > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The duty {{ $labels.duty }} of {{ $labels.instance }} is overdue'
          runbook: docs/reference/alerts.md#qeddutyoverdue
      - alert: QedErasureUnpurged
        expr: qed_unpurged_erasure_seconds > 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The archive still contains payloads that were erased over a day ago'
          runbook: docs/reference/alerts.md#qederasureunpurged
      - alert: QedTreeMemoryLow
        expr: qed_tree_keys_per_gib > 150e6
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'The trees of {{ $labels.instance }} are outgrowing --memory'
          runbook: docs/reference/alerts.md#qedtreememorylow
      - alert: QedColumnsBehind
        expr: qed_column_backlog_files > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has {{ $value }} column files to build, so searches are slow'
          runbook: docs/reference/alerts.md#qedcolumnsbehind
      - alert: QedWitnessQuorumMissed
        expr: >-
          rate(qed_witness_quorum_total{outcome="missed"}[5m])
          > on (log, instance) 0.2 * sum by (log, instance) (rate(qed_witness_quorum_total[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is failing to reach the witness quorum'
          runbook: docs/reference/alerts.md#qedwitnessquorummissed
      - alert: QedNotPublished
        expr: max by (log) (qed_published_events) < max by (log) (qed_log_events offset 5m)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Snapshot publication is more than 5 minutes behind'
          runbook: docs/reference/alerts.md#qednotpublished
      - alert: QedArchiveBehind
        expr: max by (log) (qed_archived_events) < max by (log) (qed_log_events offset 15m)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The archive is more than 15 minutes behind'
          runbook: docs/reference/alerts.md#qedarchivebehind
      - alert: QedArchiveFailing
        expr: increase(qed_archive_failures_total[6m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The leader cannot publish to the archive, or has found it damaged'
          runbook: docs/reference/alerts.md#qedarchivefailing

  - name: qed-agents
    rules:
      - alert: QedTampering
        expr: qed_agent_tampering_cases > 0 or qed_store_conflicts > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has evidence that the log has signed two histories or a false one'
          runbook: docs/reference/alerts.md#qedtampering
      - alert: QedAgentGone
        # A deleted pod has no `up` series, and its replacement is another instance.
        expr: >-
          group by (log, role) (last_over_time(qed_agent_info[7d])) unless on (log, role) qed_agent_info
          or label_replace(
            group by (log) (last_over_time(qed_store_snapshots[7d])) unless on (log) qed_store_snapshots,
            "role", "store", "", ""
          )
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: 'The log no longer has a running {{ $labels.role }}'
          runbook: docs/reference/alerts.md#qedagentgone
      - alert: QedStoreDegraded
        expr: qed_store_degraded == 1
        labels: { severity: critical }
        annotations:
          summary: 'The snapshot store {{ $labels.instance }} has a damaged file, or cannot write'
          runbook: docs/reference/alerts.md#qedstoredegraded
      - alert: QedAgentAlert
        expr: qed_agent_alerts_open{kind=~"inconsistent|stale|outage"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has an open alert: {{ $labels.kind }}'
          runbook: docs/reference/alerts.md#qedagentalert
      - alert: QedAlertsNotDelivered
        expr: qed_agent_alerts_waiting > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot deliver alerts'
          runbook: docs/reference/alerts.md#qedalertsnotdelivered
      - alert: QedPublisherBehind
        expr: qed_sink_waiting > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.sink }} lacks {{ $value }} snapshots'
          runbook: docs/reference/alerts.md#qedpublisherbehind
      - alert: QedSinkFailing
        expr: increase(qed_sink_failures_total[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot deliver snapshots to {{ $labels.sink }}'
          runbook: docs/reference/alerts.md#qedsinkfailing
      - alert: QedAuditorBehind
        expr: qed_auditor_behind_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Auditor {{ $labels.instance }} is {{ $value | humanizeDuration }} behind'
          runbook: docs/reference/alerts.md#qedauditorbehind

  - name: qed-gateways
    rules:
      - alert: QedGatewayNotDelivering
        expr: qed_gateway_trouble_seconds > 300
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has delivered nothing for five minutes'
          runbook: docs/reference/alerts.md#qedgatewaynotdelivering
      - alert: QedGatewayNotReady
        expr: qed_gateway_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} rejects new events'
          runbook: docs/reference/alerts.md#qedgatewaynotready
      - alert: QedGatewayEventsLost
        expr: time() - (qed_gateway_last_loss_timestamp_seconds > 0) < 86400
        labels: { severity: critical }
        annotations:
          summary: 'The log lost events that {{ $labels.instance }} cannot redeliver'
          runbook: docs/reference/alerts.md#qedgatewayeventslost
      - alert: QedGatewaySpoolGrowing
        expr: qed_gateway_spool_bytes > 0.4 * qed_gateway_spool_bytes_max
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Events of {{ $labels.instance }} are not delivered or archived fast enough'
          runbook: docs/reference/alerts.md#qedgatewayspoolgrowing
      - alert: QedGatewayReceiptAlerts
        # The gauge only grows, and restarts from 0 like a counter.
        expr: increase(qed_gateway_receipt_alerts[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: 'The log misdated events from {{ $labels.instance }}'
          runbook: docs/reference/alerts.md#qedgatewayreceiptalerts
      - alert: QedGatewayRefused
        expr: qed_gateway_refused > 0
        labels: { severity: critical }
        annotations:
          summary: 'The log permanently rejected events from {{ $labels.instance }}'
          runbook: docs/reference/alerts.md#qedgatewayrefused

  - name: qed-relays
    rules:
      - alert: QedRelayNotDelivering
        expr: qed_relay_trouble_seconds > 300 or qed_relay_oldest_waiting_seconds > 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not deliver the events of its PostgreSQL outbox'
          runbook: docs/reference/alerts.md#qedrelaynotdelivering
      - alert: QedRelayGone
        expr: >-
          group by (log) (last_over_time(qed_relay_trouble_seconds[7d]))
          unless on (log) qed_relay_trouble_seconds
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'No relay is running, so events wait in the PostgreSQL outbox'
          runbook: docs/reference/alerts.md#qedrelaygone

  # No rule reads the failures or the lag of a list's destinations, which customers control.
  - name: qed-feeds
    rules:
      - alert: QedFeedGone
        expr: group by (log) (last_over_time(qed_feed_healthy[7d])) unless on (log) qed_feed_healthy
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'No feed process is running, so no destination gets events'
          runbook: docs/reference/alerts.md#qedfeedgone
      - alert: QedFeedNotDelivering
        # An unreadable list is no outage while the feeds of the previous one continue.
        expr: >-
          group by (log, instance) (
            qed_feed_feeds{state="paused"} > 0
            or qed_feed_healthy == 0 unless (qed_feed_list_readable == 0 and on (log, instance) qed_feed_feeds > 0)
          )
          unless on (log, instance) qed_feed_verification_failed == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} cannot deliver its feeds'
          runbook: docs/reference/alerts.md#qedfeednotdelivering
      - alert: QedFeedListUnreadable
        expr: qed_feed_list_readable == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot read its list, so changes to feeds do not apply'
          runbook: docs/reference/alerts.md#qedfeedlistunreadable
      - alert: QedFeedVerificationFailed
        expr: qed_feed_verification_failed == 1
        labels: { severity: critical }
        annotations:
          summary: 'The log failed verification, so {{ $labels.instance }} has stopped all feeds'
          runbook: docs/reference/alerts.md#qedfeedverificationfailed

  # These rules read the metrics of --every, kube-state-metrics or the node exporter: see
  # deploy/cluster/README.md. They look back 14 days, so that they also notice a job that was deleted.
  - name: qed-jobs
    rules:
      - alert: QedBackupStale
        expr: >-
          time() - (
            max by (log, namespace, cronjob) (last_over_time(kube_cronjob_status_last_successful_time{cronjob=~"qed-backup.*"}[14d]))
            or max by (log, namespace, cronjob) (kube_cronjob_created{cronjob=~"qed-backup.*"})
            or max_over_time(node_systemd_timer_last_trigger_seconds{name=~"qed-backup.*"}[14d]) != 0
            or max by (log, task) (last_over_time(qed_job_last_success_timestamp_seconds{task="backup"}[14d]))
          ) > 2 * 86400
          or min by (log, task) (qed_job_healthy{task="backup"}) == 0
          or node_systemd_unit_state{name=~"qed-backup.*", state="failed"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The backup {{ $labels.cronjob }}{{ $labels.name }} has failed, or is over two days old'
          runbook: docs/reference/alerts.md#qedbackupstale
      - alert: QedAuditMissed
        expr: >-
          time() - (
            max by (log, namespace, cronjob) (last_over_time(kube_cronjob_status_last_successful_time{cronjob=~"qed-audit.*"}[14d]))
            or max by (log, namespace, cronjob) (kube_cronjob_created{cronjob=~"qed-audit.*"})
            or max_over_time(node_systemd_timer_last_trigger_seconds{name=~"qed-audit.*"}[14d]) != 0
            or max by (log, task) (last_over_time(qed_job_last_success_timestamp_seconds{task="audit"}[14d]))
          ) > 8 * 86400
          or min by (log, task) (qed_job_healthy{task="audit"}) == 0
          or node_systemd_unit_state{name=~"qed-audit.*", state="failed"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The audit {{ $labels.cronjob }}{{ $labels.name }} has failed, or is over eight days old'
          runbook: docs/reference/alerts.md#qedauditmissed
