# Each series is healthy for 40 minutes, and then faulty.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: up{job="flotilla",instance="a"}
        values: 1x40 0x40
    alert_rule_test:
      - { alertname: FlotillaNodeDown, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaNodeDown
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a cannot be scraped.
              runbook_url: docs/operations/runbook.md#node-down

  - interval: 1m
    input_series:
      - series: up{job="flotilla",instance="a"}
        values: 1x40 stale
    alert_rule_test:
      - { alertname: FlotillaNoNodes, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaNoNodes
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla }
            exp_annotations:
              summary: Prometheus has no Flotilla targets.
              runbook_url: docs/operations/runbook.md#no-nodes

  - interval: 1m
    input_series:
      - series: flotilla_streams_without_leader{job="flotilla",instance="a"}
        values: 0x40 2x40
    alert_rule_test:
      - { alertname: FlotillaNoLeader, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaNoLeader
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a has streams without a leader.
              runbook_url: docs/operations/runbook.md#no-leader

  - interval: 1m
    input_series:
      - series: flotilla_peer_link_state{job="flotilla",instance="a",peer="2",state="open"}
        values: 1x40 0x40
    alert_rule_test:
      - { alertname: FlotillaPeerLinkDown, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaPeerLinkDown
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a, peer: 2, state: open }
            exp_annotations:
              summary: Node a has no link to node 2.
              runbook_url: docs/operations/runbook.md#peer-link-down

  - interval: 1m
    input_series:
      - series: flotilla_raft_leadership_changes_total{job="flotilla",instance="a"}
        values: 0+10x40 500+100x40
      - series: flotilla_raft_groups{job="flotilla",instance="a"}
        values: 100x40 100x40
    alert_rule_test:
      - { alertname: FlotillaFrequentElections, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaFrequentElections
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a sees frequent leader changes.
              runbook_url: docs/operations/runbook.md#frequent-elections

  - interval: 1m
    input_series:
      - series: flotilla_raft_replication_lag_entries{job="flotilla",instance="a",peer="2",stream="orders"}
        values: 500x40 20000x40
    alert_rule_test:
      - { alertname: FlotillaReplicaLagging, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaReplicaLagging
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a, peer: 2, stream: orders }
            exp_annotations:
              summary: Node 2 lags behind in stream orders.
              runbook_url: docs/operations/runbook.md#replica-lagging

  - interval: 1m
    input_series:
      - series: flotilla_persist_duration_seconds_bucket{job="flotilla",instance="a",le="0.1"}
        values: 0+100x40 4000x40
      - series: flotilla_persist_duration_seconds_bucket{job="flotilla",instance="a",le="1"}
        values: 0+100x40 4100+100x40
      - series: flotilla_persist_duration_seconds_bucket{job="flotilla",instance="a",le="+Inf"}
        values: 0+100x40 4100+100x40
    alert_rule_test:
      - { alertname: FlotillaSlowDisk, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaSlowDisk
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Log writes on node a are slow.
              runbook_url: docs/operations/runbook.md#slow-disk

  - interval: 1m
    input_series:
      - series: flotilla_disk_hang_seconds{job="flotilla",instance="a"}
        values: 0 6 0 0 20+60x5
    alert_rule_test:
      - { alertname: FlotillaDiskHanging, eval_time: 2m, exp_alerts: [] }
      - alertname: FlotillaDiskHanging
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: The disk of node a does not respond.
              runbook_url: docs/operations/runbook.md#disk-hanging

  - interval: 1m
    input_series:
      - series: flotilla_disk_free_bytes{job="flotilla",instance="a"}
        values: 1000x40 500-10x40
      - series: flotilla_disk_min_free_bytes{job="flotilla",instance="a"}
        values: 10x40 10x40
    alert_rule_test:
      - { alertname: FlotillaDiskFilling, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaDiskFilling
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: The disk of node a will be full within six hours.
              runbook_url: docs/operations/runbook.md#disk-filling

  - interval: 1m
    input_series:
      - series: flotilla_disk_pressure{job="flotilla",instance="a",state="ok"}
        values: 1x40 0x40
    alert_rule_test:
      - { alertname: FlotillaDiskFull, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaDiskFull
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a, state: ok }
            exp_annotations:
              summary: Node a is out of disk space.
              runbook_url: docs/operations/runbook.md#disk-full

  - interval: 1m
    input_series:
      - series: process_open_fds{job="flotilla",instance="a"}
        values: 100x40 900x40
      - series: process_max_fds{job="flotilla",instance="a"}
        values: 1024x40 1024x40
    alert_rule_test:
      - { alertname: FlotillaFileDescriptorsLow, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaFileDescriptorsLow
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a is close to its limit of open files.
              runbook_url: docs/operations/runbook.md#file-descriptors-low

  - interval: 1m
    input_series:
      - series: flotilla_budget_refusals_total{job="flotilla",instance="a",budget="websockets"}
        values: 0x40 1+5x40
    alert_rule_test:
      - { alertname: FlotillaBudgetExhausted, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaBudgetExhausted
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a, budget: websockets }
            exp_annotations:
              summary: Node a rejects requests because websockets is at its limit.
              runbook_url: docs/operations/runbook.md#budget-exhausted

  - interval: 1m
    input_series:
      - series: flotilla_event_loop_delay_max_seconds{job="flotilla",instance="a"}
        values: 0.01x40 0.9x40
    alert_rule_test:
      - { alertname: FlotillaEventLoopBlocked, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaEventLoopBlocked
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: The event loop of node a is delayed.
              runbook_url: docs/operations/runbook.md#event-loop-blocked

  - interval: 1m
    input_series:
      - series: flotilla_clock_skew_seconds{job="flotilla",instance="a",peer="2"}
        values: 0.01x40 -30x40
    alert_rule_test:
      - { alertname: FlotillaClockSkew, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaClockSkew
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a, peer: 2 }
            exp_annotations:
              summary: The clocks of node a and node 2 differ.
              runbook_url: docs/operations/runbook.md#clock-skew

  - interval: 1m
    input_series:
      - series: flotilla_damage_found_total{job="flotilla",instance="a"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaCorruptionFound, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaCorruptionFound
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a found corrupt data.
              runbook_url: docs/operations/runbook.md#corruption-found

  - interval: 1m
    input_series:
      - series: flotilla_quarantined_replicas{job="flotilla",instance="a"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaReplicaQuarantined, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaReplicaQuarantined
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a has not replaced a corrupt replica.
              runbook_url: docs/operations/runbook.md#replica-quarantined

  - interval: 1m
    input_series:
      - series: flotilla_outcomes_unknown_total{job="flotilla",instance="a"}
        values: 0x10 9x29 10+5x40
    alert_rule_test:
      - { alertname: FlotillaUnknownOutcomes, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaUnknownOutcomes
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Appends through node a keep ending with an unknown outcome.
              runbook_url: docs/operations/runbook.md#unknown-outcomes

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_backlog_age_seconds{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 5x40 1000+60x40
      - series: flotilla_consumer_group_stalled_seconds{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x40 970+60x40
      - series: flotilla_consumer_group_backlog_age_seconds{job="flotilla",instance="a",stream="orders",group="throttled"}
        values: 1000+60x80
      - series: flotilla_consumer_group_stalled_seconds{job="flotilla",instance="a",stream="orders",group="throttled"}
        values: 0x80
    alert_rule_test:
      - { alertname: FlotillaConsumerGroupStalled, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaConsumerGroupStalled
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders is over 15 minutes behind.
              runbook_url: docs/operations/runbook.md#consumer-group-stalled

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_failing_events{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x30 1x5 0x5 3x40
    alert_rule_test:
      - { alertname: FlotillaJobsFailing, eval_time: 36m, exp_alerts: [] }
      - alertname: FlotillaJobsFailing
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders has failing jobs.
              runbook_url: docs/operations/runbook.md#jobs-failing

  - interval: 1m
    input_series:
      - series: flotilla_recurring_schedules_stopped{job="flotilla",instance="a",stream="orders"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaRecurringScheduleStopped, eval_time: 45m, exp_alerts: [] }
      - alertname: FlotillaRecurringScheduleStopped
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders }
            exp_annotations:
              summary: A recurring schedule of stream orders has stopped.
              runbook_url: docs/operations/runbook.md#recurring-schedule-stopped

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_declined_events{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x40 3x40
    alert_rule_test:
      - { alertname: FlotillaEventsDeclined, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaEventsDeclined
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders has events that no consumer knows.
              runbook_url: docs/operations/runbook.md#events-declined

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_missed_events{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x40 3x40
    alert_rule_test:
      - { alertname: FlotillaEventsMissed, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaEventsMissed
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders has missed events.
              runbook_url: docs/operations/runbook.md#events-missed

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_parked_events{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x40 3x40
    alert_rule_test:
      - { alertname: FlotillaEventsParked, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaEventsParked
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders has parked events.
              runbook_url: docs/operations/runbook.md#events-parked

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_skipped_total{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x40 3x40
    alert_rule_test:
      - { alertname: FlotillaEventsSkipped, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaEventsSkipped
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders lost events to retention.
              runbook_url: docs/operations/runbook.md#events-skipped

  - interval: 1m
    input_series:
      - series: flotilla_consumer_group_parked_lost_total{job="flotilla",instance="a",stream="orders",group="mail"}
        values: 0x40 stale
      - series: flotilla_consumer_group_parked_lost_total{job="flotilla",instance="b",stream="orders",group="mail"}
        values: _x41 1x40
    alert_rule_test:
      - { alertname: FlotillaParkedEventsLost, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaParkedEventsLost
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, stream: orders, group: mail }
            exp_annotations:
              summary: Consumer group mail of stream orders lost parked events to retention.
              runbook_url: docs/operations/runbook.md#parked-events-lost

  - interval: 1m
    input_series:
      - series: flotilla_retention_held_bytes{job="flotilla",instance="a",stream="jobs",group="ocr"}
        values: 700x40 800x40
      - series: flotilla_retention_max_bytes{job="flotilla",instance="a",stream="jobs"}
        values: 1000x80
      - series: flotilla_retention_held_bytes{job="flotilla",instance="a",stream="mail",group="send"}
        values: 4000x40 6000x40
      - series: flotilla_disk_free_bytes{job="flotilla",instance="a"}
        values: 5000x80
    alert_rule_test:
      - { alertname: FlotillaRetentionHeld, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaRetentionHeld
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: jobs, group: ocr }
            exp_annotations:
              summary: Unfinished jobs of stream jobs will soon reach its max-bytes or fill the disk.
              runbook_url: docs/operations/runbook.md#retention-held
          - exp_labels: { severity: warning, job: flotilla, stream: mail, group: send }
            exp_annotations:
              summary: Unfinished jobs of stream mail will soon reach its max-bytes or fill the disk.
              runbook_url: docs/operations/runbook.md#retention-held

  - interval: 1m
    input_series:
      - series: flotilla_projection_state{job="flotilla",instance="a",stream="orders",projection="totals",state="running"}
        values: 1x40 0x40
      - series: flotilla_projection_state{job="flotilla",instance="a",stream="orders",projection="totals",state="failing"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaProjectionFailing, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaProjectionFailing
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, stream: orders, projection: totals }
            exp_annotations:
              summary: Projection totals of stream orders cannot continue.
              runbook_url: docs/operations/runbook.md#projection-failing

  - interval: 1m
    input_series:
      - series: flotilla_projection_stalled_seconds{job="flotilla",instance="a",stream="orders",projection="totals"}
        values: 0x40 1000+60x40
    alert_rule_test:
      - { alertname: FlotillaProjectionStalled, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaProjectionStalled
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, stream: orders, projection: totals }
            exp_annotations:
              summary: Projection totals of stream orders has made no progress for 15 minutes.
              runbook_url: docs/operations/runbook.md#projection-stalled

  - interval: 1m
    input_series:
      - series: flotilla_log_lines_dropped_total{job="flotilla",instance="a"}
        values: 0x40 1+1x40
    alert_rule_test:
      - { alertname: FlotillaLogLinesDropped, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaLogLinesDropped
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a is dropping log lines.
              runbook_url: docs/operations/runbook.md#log-lines-dropped

  - interval: 1m
    input_series:
      - series: flotilla_purge_pending_seconds{job="flotilla",instance="a"}
        values: 0+60x80
    alert_rule_test:
      - { alertname: FlotillaPurgeOverdue, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaPurgeOverdue
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a has not purged erased events for over an hour.
              runbook_url: docs/operations/runbook.md#purge-overdue

  - interval: 1m
    input_series:
      - series: flotilla_purge_lost_events{job="flotilla",instance="a"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaPurgeLostEvents, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaPurgeLostEvents
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a lacks events that were never erased.
              runbook_url: docs/operations/runbook.md#events-lost-in-a-purge

  # Node 3 loses its target and all links. Node 2 loses only one of its links.
  - interval: 1m
    input_series:
      - series: flotilla_peer_link_state{job="flotilla",instance="a",peer="3",state="open"}
        values: 1x40 0x40
      - series: flotilla_peer_link_state{job="flotilla",instance="b",peer="3",state="open"}
        values: 1x40 0x40
      - series: flotilla_peer_link_state{job="flotilla",instance="a",peer="2",state="open"}
        values: 1x40 0x40
      - series: flotilla_peer_link_state{job="flotilla",instance="d",peer="2",state="open"}
        values: 1x80
    alert_rule_test:
      - { alertname: FlotillaNodeDown, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaNodeDown
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, peer: "3" }
            exp_annotations:
              summary: Node 3 is unreachable for its peers.
              runbook_url: docs/operations/runbook.md#node-down

  # One backup succeeds for the last time after two hours, and the other never does.
  - interval: 1m
    input_series:
      - series: kube_cronjob_created{cronjob="flotilla-backup"}
        values: 0x400
      - series: kube_cronjob_status_last_successful_time{cronjob="flotilla-backup"}
        values: 0+60x120 7200x280
      - series: kube_cronjob_created{cronjob="shop-flotilla-backup"}
        values: 0x400
    alert_rule_test:
      - { alertname: FlotillaBackupOld, eval_time: 3h, exp_alerts: [] }
      - alertname: FlotillaBackupOld
        eval_time: 5h
        exp_alerts:
          - &never
            exp_labels: { severity: warning, cronjob: shop-flotilla-backup }
            exp_annotations:
              summary: The CronJob shop-flotilla-backup has not completed a backup for four hours.
              runbook_url: docs/operations/runbook.md#backup-old
      - alertname: FlotillaBackupOld
        eval_time: 390m
        exp_alerts:
          - *never
          - exp_labels: { severity: warning, cronjob: flotilla-backup }
            exp_annotations:
              summary: The CronJob flotilla-backup has not completed a backup for four hours.
              runbook_url: docs/operations/runbook.md#backup-old

  - interval: 1m
    input_series:
      - series: flotilla_backup_problems{job="flotilla",instance="a"}
        values: 0x40 1x40
      - series: flotilla_directory_copied{job="flotilla",instance="a"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaDirectoryCopied, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaDirectoryCopied
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a runs on a copied directory, and holds back webhooks or uploads.
              runbook_url: docs/operations/runbook.md#directory-copied
      - { alertname: FlotillaBackupFailing, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaBackupFailing
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: critical, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a has a problem with the continuous backup.
              runbook_url: docs/operations/runbook.md#backup-failing

  - interval: 1m
    input_series:
      - series: flotilla_backup_lag_seconds{job="flotilla",instance="a"}
        values: 15x40 60+60x40
      - series: flotilla_backup_interval_seconds{job="flotilla",instance="a"}
        values: 10x81
    alert_rule_test:
      - { alertname: FlotillaBackupBehind, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaBackupBehind
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a has events that are overdue for a backup.
              runbook_url: docs/operations/runbook.md#backup-behind

  - interval: 1m
    input_series:
      - series: flotilla_backup_gaps{job="flotilla",instance="a"}
        values: 0x40 1x40
    alert_rule_test:
      - { alertname: FlotillaBackupGap, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaBackupGap
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: Node a reports that retention deleted events before they were backed up.
              runbook_url: docs/operations/runbook.md#backup-gap

  - interval: 1m
    input_series:
      # 14 days and one hour.
      - series: flotilla_certificate_expiry_timestamp_seconds{job="flotilla",instance="a"}
        values: 1213200x81
      - series: flotilla_certificate_expiry_timestamp_seconds{job="flotilla",instance="unsecured"}
        values: 0x81
    alert_rule_test:
      - { alertname: FlotillaCertificateExpiring, eval_time: 40m, exp_alerts: [] }
      - alertname: FlotillaCertificateExpiring
        eval_time: 80m
        exp_alerts:
          - exp_labels: { severity: warning, job: flotilla, instance: a }
            exp_annotations:
              summary: The certificate of node a has expired or expires within 14 days.
              runbook_url: docs/operations/runbook.md#certificate-expiring
