# Prometheus alert rules for a scrape job named "flotilla". Test changes with: promtool test rules alerts.test.yml
# Each runbook link is relative to the root of the repository.
groups:
  - name: flotilla
    rules:
      - alert: FlotillaNodeDown
        # A pod that cannot be scheduled is not a target, so only its peers know that it is missing.
        expr: >-
          up{job="flotilla"} == 0 or (
            max without (instance, pod, state) (flotilla_peer_link_state{state="open"}) == 0
            unless on (job, namespace) up == 0
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            Node {{ or $labels.instance $labels.peer }}
            {{ if $labels.instance }}cannot be scraped{{ else }}is unreachable for its peers{{ end }}.
          runbook_url: docs/operations/runbook.md#node-down

      - alert: FlotillaNoNodes
        expr: absent(up{job="flotilla"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no Flotilla targets.
          runbook_url: docs/operations/runbook.md#no-nodes

      - alert: FlotillaNoLeader
        expr: flotilla_streams_without_leader > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} has streams without a leader.
          runbook_url: docs/operations/runbook.md#no-leader

      - alert: FlotillaPeerLinkDown
        expr: flotilla_peer_link_state{state="open"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} has no link to node {{ $labels.peer }}.
          runbook_url: docs/operations/runbook.md#peer-link-down

      - alert: FlotillaFrequentElections
        expr: increase(flotilla_raft_leadership_changes_total[15m]) / flotilla_raft_groups > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} sees frequent leader changes.
          runbook_url: docs/operations/runbook.md#frequent-elections

      - alert: FlotillaReplicaLagging
        expr: flotilla_raft_replication_lag_entries > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.peer }} lags behind in stream {{ $labels.stream }}.
          runbook_url: docs/operations/runbook.md#replica-lagging

      - alert: FlotillaDiskHanging
        expr: flotilla_disk_hang_seconds > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of node {{ $labels.instance }} does not respond.
          runbook_url: docs/operations/runbook.md#disk-hanging

      - alert: FlotillaSlowDisk
        expr: histogram_quantile(0.9, rate(flotilla_persist_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Log writes on node {{ $labels.instance }} are slow.
          runbook_url: docs/operations/runbook.md#slow-disk

      - alert: FlotillaDiskFilling
        expr: predict_linear(flotilla_disk_free_bytes[1h], 6 * 3600) < flotilla_disk_min_free_bytes
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The disk of node {{ $labels.instance }} will be full within six hours.
          runbook_url: docs/operations/runbook.md#disk-filling

      - alert: FlotillaDiskFull
        expr: flotilla_disk_pressure{state="ok"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} is out of disk space.
          runbook_url: docs/operations/runbook.md#disk-full

      - alert: FlotillaFileDescriptorsLow
        expr: process_open_fds{job="flotilla"} / process_max_fds > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} is close to its limit of open files.
          runbook_url: docs/operations/runbook.md#file-descriptors-low

      - alert: FlotillaBudgetExhausted
        expr: rate(flotilla_budget_refusals_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} rejects requests because {{ $labels.budget }} is at its limit.
          runbook_url: docs/operations/runbook.md#budget-exhausted

      - alert: FlotillaEventLoopBlocked
        expr: flotilla_event_loop_delay_max_seconds > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The event loop of node {{ $labels.instance }} is delayed.
          runbook_url: docs/operations/runbook.md#event-loop-blocked

      - alert: FlotillaClockSkew
        expr: abs(flotilla_clock_skew_seconds) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clocks of node {{ $labels.instance }} and node {{ $labels.peer }} differ.
          runbook_url: docs/operations/runbook.md#clock-skew

      - alert: FlotillaCorruptionFound
        expr: |
          increase(flotilla_damage_found_total[1d]) > 0
          or increase(flotilla_replica_quarantines_total[1d]) > 0
          or (
            flotilla_damage_found_total + flotilla_replica_quarantines_total + flotilla_new_beginnings_total > 0
            and time() - process_start_time_seconds < 86400
          )
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} found corrupt data.
          runbook_url: docs/operations/runbook.md#corruption-found

      - alert: FlotillaReplicaQuarantined
        expr: flotilla_quarantined_replicas > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} has not replaced a corrupt replica.
          runbook_url: docs/operations/runbook.md#replica-quarantined

      - alert: FlotillaUnknownOutcomes
        expr: rate(flotilla_outcomes_unknown_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Appends through node {{ $labels.instance }} keep ending with an unknown outcome.
          runbook_url: docs/operations/runbook.md#unknown-outcomes

      - alert: FlotillaConsumerGroupStalled
        expr: max without (instance, pod) (flotilla_consumer_group_stalled_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} is over 15 minutes behind.
          runbook_url: docs/operations/runbook.md#consumer-group-stalled

      - alert: FlotillaJobsFailing
        expr: max without (instance, pod) (flotilla_consumer_group_failing_events) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} has failing jobs.
          runbook_url: docs/operations/runbook.md#jobs-failing

      - alert: FlotillaRecurringScheduleStopped
        expr: max without (instance, pod) (flotilla_recurring_schedules_stopped) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A recurring schedule of stream {{ $labels.stream }} has stopped.
          runbook_url: docs/operations/runbook.md#recurring-schedule-stopped

      - alert: FlotillaEventsDeclined
        expr: max without (instance, pod) (flotilla_consumer_group_declined_events) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} has events that no consumer knows.
          runbook_url: docs/operations/runbook.md#events-declined

      - alert: FlotillaEventsMissed
        expr: max without (instance, pod) (flotilla_consumer_group_missed_events) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} has missed events.
          runbook_url: docs/operations/runbook.md#events-missed

      - alert: FlotillaEventsParked
        expr: max without (instance, pod) (flotilla_consumer_group_parked_events) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} has parked events.
          runbook_url: docs/operations/runbook.md#events-parked

      # A failover moves this counter and the next to another node, so they are aggregated before the increase is taken.
      - alert: FlotillaEventsSkipped
        expr: increase((max without (instance, pod) (flotilla_consumer_group_skipped_total))[1h:1m]) > 0
        labels: { severity: critical }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} lost events to retention.
          runbook_url: docs/operations/runbook.md#events-skipped

      - alert: FlotillaParkedEventsLost
        expr: increase((max without (instance, pod) (flotilla_consumer_group_parked_lost_total))[1h:1m]) > 0
        labels: { severity: critical }
        annotations:
          summary: Consumer group {{ $labels.group }} of stream {{ $labels.stream }} lost parked events to retention.
          runbook_url: docs/operations/runbook.md#parked-events-lost

      - alert: FlotillaRetentionHeld
        expr: >-
          max without (instance, pod) (
            flotilla_retention_held_bytes > ignoring (group) group_left 0.75 * flotilla_retention_max_bytes
            or flotilla_retention_held_bytes > ignoring (stream, group) group_left flotilla_disk_free_bytes
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Unfinished jobs of stream {{ $labels.stream }} will soon reach its max-bytes or fill the disk.
          runbook_url: docs/operations/runbook.md#retention-held

      - alert: FlotillaProjectionFailing
        expr: max without (instance, pod, state) (flotilla_projection_state{state=~"failing|events-missing|mismatched"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Projection {{ $labels.projection }} of stream {{ $labels.stream }} cannot continue.
          runbook_url: docs/operations/runbook.md#projection-failing

      - alert: FlotillaProjectionStalled
        expr: max without (instance, pod) (flotilla_projection_stalled_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Projection {{ $labels.projection }} of stream {{ $labels.stream }} has made no progress for 15 minutes.
          runbook_url: docs/operations/runbook.md#projection-stalled

      - alert: FlotillaPurgeOverdue
        expr: flotilla_purge_pending_seconds > 3600
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} has not purged erased events for over an hour.
          runbook_url: docs/operations/runbook.md#purge-overdue

      - alert: FlotillaPurgeLostEvents
        expr: flotilla_purge_lost_events > 0
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} lacks events that were never erased.
          runbook_url: docs/operations/runbook.md#events-lost-in-a-purge

      - alert: FlotillaDirectoryCopied
        expr: flotilla_directory_copied > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} runs on a copied directory, and holds back webhooks or uploads.
          runbook_url: docs/operations/runbook.md#directory-copied

      - alert: FlotillaBackupFailing
        expr: flotilla_backup_problems > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} has a problem with the continuous backup.
          runbook_url: docs/operations/runbook.md#backup-failing

      - alert: FlotillaBackupBehind
        expr: >-
          flotilla_backup_lag_seconds > 2 * (flotilla_backup_interval_seconds > 0) + 60
          or flotilla_backup_lag_seconds > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} has events that are overdue for a backup.
          runbook_url: docs/operations/runbook.md#backup-behind

      - alert: FlotillaBackupGap
        expr: flotilla_backup_gaps > flotilla_backup_gaps offset 1h
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} reports that retention deleted events before they were backed up.
          runbook_url: docs/operations/runbook.md#backup-gap

      # For the Helm chart's hourly backup. It needs kube-state-metrics.
      - alert: FlotillaBackupOld
        expr: >-
          time() - (
            kube_cronjob_status_last_successful_time{cronjob=~".*flotilla.*-backup"}
            or kube_cronjob_created{cronjob=~".*flotilla.*-backup"}
          ) > 4 * 3600
        labels: { severity: warning }
        annotations:
          summary: The CronJob {{ $labels.cronjob }} has not completed a backup for four hours.
          runbook_url: docs/operations/runbook.md#backup-old

      - alert: FlotillaCertificateExpiring
        expr: (flotilla_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The certificate of node {{ $labels.instance }} has expired or expires within 14 days.
          runbook_url: docs/operations/runbook.md#certificate-expiring

      - alert: FlotillaLogLinesDropped
        expr: increase(flotilla_log_lines_dropped_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} is dropping log lines.
          runbook_url: docs/operations/runbook.md#log-lines-dropped
