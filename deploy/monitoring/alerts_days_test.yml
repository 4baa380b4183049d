# Tests of the alert rules that span days. They are apart from alerts_test.yml because evaluating
# every minute would be slow.

rule_files: [alerts.yml]
evaluation_interval: 30m

tests:
  - name: outages last for days, and vanished targets are reported for one day
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x4 0x3000}
      - {series: 'duet_ready{job="db", instance="a"}', values: 1x4 stale}
      - {series: 'up{job="db", instance="b"}', values: 1x4 0x3000}
      - {series: 'duet_ready{job="db", instance="b"}', values: 1x4 stale}
      - {series: 'up{job="gone", instance="a"}', values: 1x4 stale}
      - {series: 'duet_ready{job="gone", instance="a"}', values: 1x4 stale}
      - {series: 'up{job="moved", instance="a"}', values: 1x4 stale}
      - {series: 'duet_ready{job="moved", instance="a"}', values: 1x4 stale}
      - {series: 'up{job="moved", instance="b"}', values: _x5 0x3000}
      - {series: 'up{job="other", instance="a"}', values: 1x3000}
      - {series: 'duet_ready{job="other", instance="a"}', values: 1x3000}
      - {series: 'up{job="web", instance="a"}', values: 1x4 0x3000}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="a"}'
            value: 1
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="b"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="db"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="gone"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="moved"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 23h
        exp_samples:
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="a"}'
            value: 1
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="b"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="db"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="gone"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="moved"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 50h
        exp_samples:
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="a"}'
            value: 1
          - labels: '{alertname="DuetNodeDown", severity="warning", job="db", instance="b"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="db"}'
            value: 1
          - labels: '{alertname="DuetAllNodesDown", severity="critical", job="moved"}'
            value: 1

  - name: backups
    interval: 1m
    input_series:
      - {series: 'duet_backup_finished_seconds{job="manual", instance="a"}', values: 1x3000}
      - {series: 'duet_backup_finished_seconds{job="never", instance="a"}', values: 0x3000}
      - {series: 'duet_backup_archived_seconds{job="never", instance="a"}', values: 0x3000}
      - {series: 'duet_backup_interval_seconds{job="never", instance="a"}', values: 0x3000}
      - {series: 'duet_backup_finished_seconds{job="weekly", instance="a"}', values: 1x3000}
      - {series: 'duet_backup_interval_seconds{job="weekly", instance="a"}', values: 604800x3000}
      - {series: 'duet_backup_archived_seconds{job="bad", instance="a"}', values: 1x90}
      - {series: 'duet_backup_archived_seconds{job="good", instance="a"}', values: 1+60x90}
      - {series: 'duet_backup_finished_seconds{job="bad", instance="a"}', values: 1x90}
      - {series: 'duet_backup_finished_seconds{job="good", instance="a"}', values: 1+60x90}
      - {series: 'duet_backup_interval_seconds{job="bad", instance="a"}', values: 600x90}
      - {series: 'duet_backup_interval_seconds{job="good", instance="a"}', values: 600x90}
    promql_expr_test:
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - labels: '{alertname="DuetBackupOld", severity="warning", job="bad"}'
            value: 1
          - labels: '{alertname="DuetScheduledBackupOld", severity="warning", job="bad"}'
            value: 1
      - expr: count by (alertname, severity, job, instance, group) (ALERTS{alertstate="firing"})
        eval_time: 48h30m
        exp_samples:
          - labels: '{alertname="DuetBackupOld", severity="warning", job="manual"}'
            value: 1
