# Tests of the alert rules: `promtool test rules *_test.yml`.
#
# Series have one value per minute. Most checks list all alerts that fire at a time, so the other
# series of a test show when a rule must not fire.

rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: one node is down, and a cluster returns
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x60}
      - {series: 'duet_ready{job="db", instance="a"}', values: 1x60}
      - {series: 'up{job="db", instance="b"}', values: 1x4 0x60}
      - {series: 'duet_ready{job="db", instance="b"}', values: 1x4 stale}
      - {series: 'up{job="back", instance="a"}', values: 1x4 0x4 1x20}
      - {series: 'duet_ready{job="back", instance="a"}', values: 1x4 stale _x4 1x20}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="b"}'
            value: 1
          - labels: '{alertname="DuetNodeDown", severity="warning", job="back", instance="a"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="back"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="b"}'
            value: 1

  - name: other programs never fire, even in the same job or at the address of a former node
    interval: 1m
    input_series:
      - {series: 'up{job="pods", instance="a"}', values: 1x60}
      - {series: 'duet_ready{job="pods", instance="a"}', values: 1x60}
      - {series: 'up{job="pods", instance="web"}', values: 1x4 0x20}
      - {series: 'up{job="pods", instance="new"}', values: 0x20}
      - {series: 'up{job="pods", instance="reused"}', values: 1x9 0x10}
      - {series: 'duet_ready{job="pods", instance="reused"}', values: 1x4 stale}
      - {series: 'up{job="duet-website", instance="a"}', values: 1x4 0x20}
      - {series: 'process_open_fds{job="duet-website", instance="a"}', values: 99x20}
      - {series: 'process_max_fds{job="duet-website", instance="a"}', values: 100x20}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: targets that never responded count if the name of the job says so
    interval: 1m
    input_series:
      - {series: 'up{job="duet", instance="a"}', values: 0x10}
      - {series: 'up{job="duet-eu", instance="a"}', values: 1x60}
      - {series: 'duet_ready{job="duet-eu", instance="a"}', values: 1x60}
      - {series: 'up{job="duet-eu", instance="b"}', values: 0x10}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="DuetNodeDown", severity="warning", job="duet", instance="a"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="duet"}'
            value: 1
          - labels: '{alertname="DuetNodeDown", severity="warning", job="duet-eu", instance="b"}'
            value: 1

  - name: readiness, leaders and the quorum
    interval: 1m
    input_series:
      - {series: 'duet_ready{job="bad", instance="a"}', values: 1x20}
      - {series: 'duet_ready{job="bad", instance="b"}', values: 1x20}
      - {series: 'duet_ready{job="bad", instance="c"}', values: 0x20}
      - {series: 'duet_raft_voters{job="bad", instance="a"}', values: 3x20}
      - {series: 'duet_raft_is_leader{job="bad", instance="a"}', values: 0x20}
      - {series: 'duet_raft_leader_changes_total{job="bad", instance="a"}', values: 0+1x20}
      - {series: 'duet_ready{job="good", instance="a"}', values: 1x20}
      - {series: 'duet_ready{job="good", instance="b"}', values: 1x20}
      - {series: 'duet_ready{job="good", instance="c"}', values: 1x20}
      - {series: 'duet_raft_voters{job="good", instance="a"}', values: 3x20}
      - {series: 'duet_raft_is_leader{job="good", instance="a"}', values: 1x20}
      - {series: 'duet_raft_is_leader{job="good", instance="b"}', values: 0x20}
      - {series: 'duet_raft_leader_changes_total{job="good", instance="a"}', values: 0x5 1x15}
      - {series: 'duet_ready{job="single", instance="a"}', values: 1x20}
      - {series: 'duet_raft_voters{job="single", instance="a"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="DuetNotReady", severity="warning", job="bad", instance="c"}'
            value: 1
          - labels: '{alertname="DuetNoLeader", severity="critical", job="bad"}'
            value: 1
          - labels: '{alertname="DuetQuorumAtRisk", severity="critical", job="bad"}'
            value: 1
          - labels: '{alertname="DuetLeaderChanges", severity="warning", job="bad"}'
            value: 1

  - name: replication
    interval: 1m
    input_series:
      - {series: 'duet_raft_peer_lag_entries{job="bad", instance="a", peer="2"}', values: 10001x20}
      - {series: 'duet_raft_peer_lag_entries{job="good", instance="a", peer="2"}', values: 10000x20}
      - {series: 'duet_raft_commit_index{job="bad", instance="a"}', values: 6001x20}
      - {series: 'duet_raft_commit_index{job="good", instance="a"}', values: 6000x20}
      - {series: 'duet_raft_applied_index{job="bad", instance="a"}', values: 1000x20}
      - {series: 'duet_raft_applied_index{job="good", instance="a"}', values: 1000x20}
      - {series: 'duet_digest_differing_members{job="bad", instance="a"}', values: 0 1x20}
      - {series: 'duet_digest_differing_members{job="good", instance="a"}', values: 0x20}
      - {series: 'duet_raft_snapshot_send_failures_total{job="bad", instance="a"}', values: 0+1x20}
      - series: duet_raft_snapshot_send_failures_total{job="good", instance="a"}
        values: 0x5 1x15
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="DuetPeerLags", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetApplyLags", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetReplicasDiffer", severity="critical", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetSnapshotsFail", severity="warning", job="bad", instance="a"}'
            value: 1

  - name: disks and files
    interval: 1m
    input_series:
      - series: duet_raft_log_fsync_duration_seconds_bucket{job="bad", instance="a", le="0.1"}
        values: 0x20
      - series: duet_raft_log_fsync_duration_seconds_bucket{job="good", instance="a", le="0.1"}
        values: 0+60x20
      - series: duet_raft_log_fsync_duration_seconds_bucket{job="bad", instance="a", le="1"}
        values: 0+60x20
      - series: duet_raft_log_fsync_duration_seconds_bucket{job="good", instance="a", le="1"}
        values: 0+60x20
      - series: duet_raft_log_fsync_duration_seconds_bucket{job="bad", instance="a", le="+Inf"}
        values: 0+60x20
      - series: duet_raft_log_fsync_duration_seconds_bucket{job="good", instance="a", le="+Inf"}
        values: 0+60x20
      - {series: 'duet_storage_disk_free_bytes{job="bad", instance="a"}', values: 19x20}
      - {series: 'duet_storage_disk_free_bytes{job="good", instance="a"}', values: 21x20}
      - {series: 'duet_storage_disk_size_bytes{job="bad", instance="a"}', values: 100x20}
      - {series: 'duet_storage_disk_size_bytes{job="good", instance="a"}', values: 100x20}
      - {series: 'duet_disk_full{job="bad", instance="a"}', values: 1x20}
      - {series: 'duet_disk_full{job="good", instance="a"}', values: 0x20}
      - {series: 'duet_storage_writes_stopped{job="bad", instance="a"}', values: 1x20}
      - {series: 'duet_storage_writes_stopped{job="good", instance="a"}', values: 1 0x20}
      - {series: 'duet_storage_inconsistencies_total{job="bad", instance="a"}', values: 0 1x20}
      - {series: 'duet_storage_inconsistencies_total{job="good", instance="a"}', values: 0x20}
      - {series: 'duet_files_missing_chunks{job="bad", instance="a"}', values: 3x20}
      - {series: 'duet_files_missing_chunks{job="good", instance="a"}', values: 10-1x10 0x10}
      - {series: 'duet_ready{job="bad", instance="a"}', values: 1x20}
      - {series: 'duet_ready{job="good", instance="a"}', values: 1x20}
      - {series: 'process_open_fds{job="bad", instance="a"}', values: 71x20}
      - {series: 'process_open_fds{job="good", instance="a"}', values: 70x20}
      - {series: 'process_max_fds{job="bad", instance="a"}', values: 100x20}
      - {series: 'process_max_fds{job="good", instance="a"}', values: 100x20}
      - {series: 'duet_storage_disk_free_bytes{job="falling", instance="a"}', values: 900-1x20}
      - {series: 'duet_storage_disk_size_bytes{job="falling", instance="a"}', values: 1000x20}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - labels: '{alertname="DuetSlowDisk", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetDiskFilling", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetDiskFilling", severity="warning", job="falling", instance="a"}'
            value: 1
          - labels: '{alertname="DuetDiskFull", severity="critical", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetWritesStopped", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetRecordsDisagree", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetChunksMissing", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetFileDescriptors", severity="warning", job="bad", instance="a"}'
            value: 1

  - name: certificates and requests
    interval: 1m
    input_series:
      - series: duet_tls_certificate_not_after_seconds{job="bad", instance="a"}
        values: 86400x70
      - series: duet_tls_certificate_not_after_seconds{job="good", instance="a"}
        values: 2592000x70
      - {series: 'duet_tls_certificate_refused{job="bad", instance="a"}', values: 1x70}
      - {series: 'duet_tls_certificate_refused{job="good", instance="a"}', values: 0x70}
      - series: duet_http_request_duration_seconds_count{job="bad", instance="a", status="200"}
        values: 0+100x70
      - series: duet_http_request_duration_seconds_count{job="good", instance="a", status="200"}
        values: 0+100x70
      - series: duet_http_request_duration_seconds_count{job="bad", instance="a", status="503"}
        values: 0+3x70
      - series: duet_http_request_duration_seconds_count{job="good", instance="a", status="503"}
        values: 0+1x70
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - labels: '{alertname="DuetCertificateEnds", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetCertificateRefused", severity="warning", job="bad", instance="a"}'
            value: 1
          - labels: '{alertname="DuetRefusesRequests", severity="critical", job="bad"}'
            value: 1

  - name: lag counts each partition once, and old messages count only on ready nodes
    interval: 1m
    input_series:
      - {series: 'duet_ready{job="db", instance="a"}', values: 1x20}
      - {series: 'duet_ready{job="db", instance="b"}', values: 0x20}
      - series: >-
          duet_topic_group_lag_messages{
          job="db", instance="a", topic="t", group="far", partition="0"}
        values: 60000x20
      - series: >-
          duet_topic_group_lag_messages{
          job="db", instance="a", topic="t", group="far", partition="1"}
        values: 60000x20
      - series: >-
          duet_topic_group_lag_messages{
          job="db", instance="a", topic="t", group="near", partition="0"}
        values: 60000x20
      - series: >-
          duet_topic_group_lag_messages{
          job="db", instance="b", topic="t", group="near", partition="0"}
        values: 60000x20
      - series: >-
          duet_topic_group_oldest_waiting_seconds{
          job="db", instance="a", topic="t", group="far", partition="0"}
        values: 600+60x20
      - series: >-
          duet_topic_group_oldest_waiting_seconds{
          job="db", instance="a", topic="t", group="near", partition="0"}
        values: 30x20
      - series: >-
          duet_topic_group_oldest_waiting_seconds{
          job="db", instance="b", topic="t", group="near", partition="0"}
        values: 600+60x20
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="DuetNotReady", severity="warning", job="db", instance="b"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="DuetNotReady", severity="warning", job="db", instance="b"}'
            value: 1
          - labels: '{alertname="DuetGroupLags", severity="warning", job="db", group="far"}'
            value: 1
          - labels: '{alertname="DuetMessagesOld", severity="warning", job="db", group="far"}'
            value: 1

  - name: a stuck schedule fires once, but a short delay or a node that is not ready does not
    interval: 1m
    input_series:
      - {series: 'duet_ready{job="db", instance="a"}', values: 1x20}
      - {series: 'duet_ready{job="db", instance="b"}', values: 1x20}
      - {series: 'duet_ready{job="db", instance="c"}', values: 0x20}
      - series: >-
          duet_topic_schedule_overdue_seconds{job="db", instance="a", topic="t", table="stuck"}
        values: 0+60x12 0x7
      - series: >-
          duet_topic_schedule_overdue_seconds{job="db", instance="b", topic="t", table="stuck"}
        values: 0+60x12 0x7
      - series: >-
          duet_topic_schedule_overdue_seconds{job="db", instance="a", topic="t", table="burst"}
        values: 0 200 150 100 0x16
      - series: >-
          duet_topic_schedule_overdue_seconds{job="db", instance="a", topic="t", table="busy"}
        values: 30x20
      - series: >-
          duet_topic_schedule_overdue_seconds{job="db", instance="c", topic="t", table="busy"}
        values: 0+60x20
    alert_rule_test:
      - {alertname: DuetSchedulesOverdue, eval_time: 3m, exp_alerts: []}
      - {alertname: DuetSchedulesOverdue, eval_time: 6m, exp_alerts: []}
      - alertname: DuetSchedulesOverdue
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: db, topic: t, table: stuck}
            exp_annotations:
              summary: A scheduled message of stuck for t is 10m 0s overdue
              description: >-
                The leader should append a message within a second of its DELIVER AT. Search its log for
                "scheduled messages wait", and check for full disks. If the value falls, the leader is
                working through a backlog (docs/operations/monitoring.md, "Alerts").
      - {alertname: DuetSchedulesOverdue, eval_time: 14m, exp_alerts: []}

  - name: new dead letters fire, but old ones do not after a restart or on a new node
    interval: 1m
    input_series:
      - {series: 'duet_topic_leases{job="db", instance="a"}', values: 0x19 0x5 stale _x3 0x30}
      - series: >-
          duet_topic_group_dead_lettered_total{
          job="db", instance="a", topic="t", group="rises", partition="0"}
        values: 5x19 7x40
      - series: >-
          duet_topic_group_dead_lettered_total{
          job="db", instance="b", topic="t", group="rises", partition="0"}
        values: 5x19 7x40
      - series: >-
          duet_topic_group_dead_lettered_total{
          job="db", instance="a", topic="t", group="begins", partition="0"}
        values: _x22 1x40
      - series: >-
          duet_topic_group_dead_lettered_total{
          job="db", instance="a", topic="t", group="old", partition="0"}
        values: 9x25 stale _x3 9x30
      - series: >-
          duet_topic_group_dead_lettered_total{
          job="db", instance="c", topic="t", group="old", partition="0"}
        values: _x30 4 9x30
      - series: >-
          duet_topic_group_dead_lettered_total{
          job="db", instance="a", topic="t", group="none", partition="0"}
        values: _x22 0x40
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - labels: '{alertname="DuetDeadLetters", severity="warning", job="db", group="rises"}'
            value: 1
          - labels: '{alertname="DuetDeadLetters", severity="warning", job="db", group="begins"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 42m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []
    alert_rule_test:
      - alertname: DuetDeadLetters
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: db, topic: t, group: rises}
            exp_annotations:
              summary: rises has 2 new dead letters from t
              description: >-
                Read the errors in the group's dead-letter topic, fix their cause, and return the
                messages with REDRIVE (docs/topics.md, "Dead letters").

  - name: totals without names fire, also after a group was dropped
    interval: 1m
    input_series:
      - {series: 'duet_ready{job="db", instance="a"}', values: 1x40}
      - {series: 'duet_topic_leases{job="db", instance="a"}', values: 0x40}
      - {series: 'duet_topic_group_lag_messages{job="db", instance="a"}', values: 0x4 200000x35}
      - series: 'duet_topic_group_oldest_waiting_seconds{job="db", instance="a"}'
        values: 0x19 1000x20
      - {series: 'duet_topic_schedule_overdue_seconds{job="db", instance="a"}', values: 0x19 99x20}
      - {series: 'duet_topic_group_dropped_total{job="db", instance="a"}', values: 5x24 7x15}
      - series: 'duet_topic_group_dead_lettered_total{job="db", instance="a"}'
        values: 90x16 0x6 2x16
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 27m
        exp_samples:
          - {labels: '{alertname="DuetGroupLags"}', value: 1}
          - {labels: '{alertname="DuetMessagesOld"}', value: 1}
          - {labels: '{alertname="DuetSchedulesOverdue"}', value: 1}
          - {labels: '{alertname="DuetDeadLetters"}', value: 1}
          - {labels: '{alertname="DuetMessagesDropped"}', value: 1}
    alert_rule_test:
      - alertname: DuetDeadLetters
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: db}
            exp_annotations:
              summary: A group has 2 new dead letters from its topic
              description: >-
                Read the errors in the group's dead-letter topic, fix their cause, and return the
                messages with REDRIVE (docs/topics.md, "Dead letters").

  - name: new drops fire, but old ones do not after a restart or on a new node
    interval: 1m
    input_series:
      - {series: 'duet_topic_leases{job="db", instance="a"}', values: 0x19 0x5 stale _x3 0x30}
      - series: >-
          duet_topic_group_dropped_total{
          job="db", instance="a", topic="t", group="rises", partition="0"}
        values: 5x19 7x40
      - series: >-
          duet_topic_group_dropped_total{
          job="db", instance="b", topic="t", group="rises", partition="0"}
        values: 5x19 7x40
      - series: >-
          duet_topic_group_dropped_total{
          job="db", instance="a", topic="t", group="begins", partition="0"}
        values: _x22 1x40
      - series: >-
          duet_topic_group_dropped_total{
          job="db", instance="a", topic="t", group="old", partition="0"}
        values: 9x25 stale _x3 9x30
      - series: >-
          duet_topic_group_dropped_total{
          job="db", instance="c", topic="t", group="old", partition="0"}
        values: _x30 4 9x30
      - series: >-
          duet_topic_group_dropped_total{
          job="db", instance="a", topic="t", group="none", partition="0"}
        values: _x22 0x40
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - labels: '{alertname="DuetMessagesDropped", severity="warning", job="db", group="rises"}'
            value: 1
          - labels: '{alertname="DuetMessagesDropped", severity="warning", job="db", group="begins"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 42m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []

  - name: the bucket of files
    interval: 1m
    input_series:
      - {series: 'duet_files_bucket_failing{job="down"}', values: 1x80}
      - {series: 'duet_files_bucket_failing{job="brief"}', values: 0x77 1x2}
      - {series: 'duet_files_waiting{job="down"}', values: 1+1x80}
      - {series: 'duet_files_waiting{job="moving"}', values: 900-1x80}
      - {series: 'duet_files_waiting{job="busy"}', values: 2x40 1 3x40}
      - {series: 'duet_files_undeleted{job="denied"}', values: 2x80}
      - {series: 'duet_files_undeleted{job="idle"}', values: 0x80}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="DuetBucketFails", job="down"}', value: 1}
          - {labels: '{alertname="DuetFilesStuck", job="down"}', value: 1}
          - {labels: '{alertname="DuetFilesStuck", job="denied"}', value: 1}
