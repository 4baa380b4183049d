# Alert rules for Prometheus: `rule_files: [alerts.yml]`. The descriptions say what to check first.
#
# Give each cluster a Prometheus job of its own, with any name. To test a change, run
# `promtool test rules *_test.yml`.

groups:
  - name: duet
    rules:
      # 1 for a target whose last response came from Duet, and 0 if another program has taken its
      # address. The rule reads its own result, so it remembers a target for as long as it is down.
      # The last line finds nodes that were already down when the rules were loaded.
      - record: duet:target:known
        expr: >-
          (up == 1 and on (job, instance) duet_ready)
          or (1 - up) * last_over_time(duet:target:known[1d])
          or (1 - up == 1 and on (job, instance) last_over_time(duet_ready[1d]))

      # 1 for a job that scrapes a cluster. A job stays known while all its targets are down,
      # because pods return with new addresses. The job "duet" counts even if it never responded.
      - record: duet:job:known
        expr: >-
          group by (job) (duet:target:known == 1 or up{job="duet"} == 0)
          or (last_over_time(duet:job:known[1d]) and on (job) max by (job) (up) == 0)

      # A target that never responded may be another program, so the name of its job decides.
      - alert: DuetNodeDown
        expr: >-
          (up == 0 and duet:target:known == 1)
          or (up{job=~".*duet.*"} == 0 and on (job) duet:job:known)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: >-
            A cluster of three nodes tolerates one failure. Start the node with its data. If that is
            lost, `duet cluster doctor` says what to do
            (docs/operations/failures.md, "A node is lost").

      # If the targets vanish from service discovery, this fires for one day.
      - alert: DuetAllNodesDown
        expr: last_over_time(duet:job:known[1d]) unless on (job) duet_ready
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} responds"
          description: >-
            Check that the nodes are running, and that Prometheus lists and reaches them. Start
            stopped nodes with their data (docs/operations/failures.md, "The quorum is lost").

      - alert: DuetNotReady
        expr: duet_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          description: >-
            It is not in a cluster yet, knows no leader, has not caught up since it started, or does
            not keep up. Its GET /ready says which.

      - alert: DuetNoLeader
        expr: max by (job) (duet_raft_is_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: >-
            Writes are impossible. Is a majority of the voters running, and can they reach each other?
            (docs/operations/failures.md, "The quorum is lost")

      - alert: DuetQuorumAtRisk
        expr: >-
          count by (job) (duet_ready == 1)
          < on (job) floor(max by (job) (duet_raft_voters) / 2) + 2
          and on (job) max by (job) (duet_raft_voters) >= 3
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} does not tolerate another failure"
          description: >-
            No more nodes are ready than a quorum needs, so writes have stopped or the next failure
            stops them. Start the missing nodes with their data, and run `duet cluster doctor`.

      - alert: DuetLeaderChanges
        expr: max by (job) (increase(duet_raft_leader_changes_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} keeps changing"
          description: >-
            Check for slow disks, overloaded CPUs and network problems: the fsync time, the CPU and
            the lag of the members.

      - alert: DuetPeerLags
        expr: duet_raft_peer_lag_entries > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is {{ $value }} entries behind its leader"
          description: >-
            Beyond 10000 entries it may need a snapshot. Is the node down or too slow?

      - alert: DuetApplyLags
        expr: duet_raft_commit_index - duet_raft_applied_index > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} applies entries too slowly"
          description: >-
            At 20000 entries it refuses writes with OVERLOADED. Check apply time, compaction and CPU.

      - alert: DuetSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(duet_raft_log_fsync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: >-
            Every write waits for the fsyncs of a majority. Very slow ones cause elections. Check
            the health of the disk, its other users, and the burst limit of a cloud disk.

      - alert: DuetRecordsDisagree
        expr: increase(duet_storage_inconsistencies_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Stored records on {{ $labels.instance }} disagree"
          description: >-
            Some statements fail. Run `duet cluster check`; see "Checking the data" in the runbook.

      - alert: DuetDiskFilling
        expr: >-
          duet_storage_disk_free_bytes / duet_storage_disk_size_bytes < 0.20
          or predict_linear(duet_storage_disk_free_bytes[6h], 86400) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up"
          description: >-
            Delete rows, shorten retention or enlarge the disk, before writes are refused.

      - alert: DuetDiskFull
        expr: duet_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The free disk space of {{ $labels.instance }} is below the reserve"
          description: >-
            While too many disks are full, writes that need space are refused. A node whose log
            cannot be written stops. docs/operations/failures.md, "A disk is getting full".

      - alert: DuetCertificateEnds
        expr: duet_tls_certificate_not_after_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Replace the files for the {{ $labels.listener }} listener; the node reads them
            automatically. docs/operations/security.md, "Certificates and secrets".

      - alert: DuetCertificateRefused
        expr: duet_tls_certificate_refused == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its new certificate files"
          description: >-
            Its {{ $labels.listener }} listener still works, but may not after a restart. Its log and
            `duet cluster doctor` name the problem.

      - alert: DuetBackupOld
        expr: >-
          (time() - max by (job) (duet_backup_finished_seconds > 0) > 2 * 86400
          unless max by (job) (duet_backup_interval_seconds > 0))
          or time() - max by (job) (duet_backup_archived_seconds > 0) > 3600
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: >-
            `duet backup` fails or no longer runs. It should finish every two days, and `duet backup
            --follow` should archive the log all the time. Adjust the thresholds to your schedule.
            Clusters that never had a backup or an archive are not reported.

      - alert: DuetScheduledBackupOld
        expr: >-
          time() - max by (job) (duet_backup_finished_seconds)
          > 2 * max by (job) (duet_backup_interval_seconds > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has missed two scheduled backups"
          description: >-
            The leader should make a backup in every interval of --backup-seconds. Its log names the
            reason of each failure. All nodes need the same backup options and credentials.

      - alert: DuetReplicasDiffer
        expr: duet_digest_differing_members > 0
        labels: {severity: critical}
        annotations:
          summary: "A member's state differs from that of {{ $labels.instance }}"
          description: >-
            All nodes must have the same state at the same log index. A node that differs from the
            majority stops. Compare GET /v1/api/cluster/digest on all nodes. If no majority agrees,
            stop all clients and keep all data.

      - alert: DuetWritesStopped
        expr: duet_storage_writes_stopped == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} delays writes: {{ $labels.database }} needs compaction"
          description: >-
            The node writes more than compaction can process. Write less or use a faster disk.

      - alert: DuetRefusesRequests
        expr: >-
          sum by (job) (rate(duet_http_request_duration_seconds_count{status=~"503|504|500"}[5m]))
          / sum by (job) (rate(duet_http_request_duration_seconds_count[5m])) > 0.02
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail"
          description: >-
            503 means no leader, overload or a full disk. 504 means a timeout. 500 means a defect or
            a broken disk; read the nodes' logs.

      # Without a token, Prometheus gets totals that have no topic, group or table.
      - alert: DuetGroupLags
        expr: >-
          sum by (job, topic, group)
          (max by (job, topic, group, partition) (duet_topic_group_lag_messages)) > 100000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ or $labels.group "The sum of all groups" }} is {{ $value }} messages behind on
            {{ or $labels.topic "all topics" }}
          description: >-
            Its workers are down or too few. `duet topic lag` shows the partitions. Adjust the
            threshold to your workload.

      # Only ready nodes count, because messages keep aging in the state of a disconnected node.
      - alert: DuetMessagesOld
        expr: >-
          max by (job, topic, group)
          (duet_topic_group_oldest_waiting_seconds and on (job, instance) duet_ready == 1) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A message of {{ or $labels.topic "a topic" }} has waited {{ $value | humanizeDuration }}
            for {{ or $labels.group "a group" }}
          description: >-
            Check with `duet topic groups` whether the group is paused, has no workers, or keeps
            failing on one message (docs/topics.md, "Watching groups"). Adjust the threshold to your
            workload, and leave out groups whose jobs wait for signals or sleep.

      # Only ready nodes count here too. DuetNoLeader covers a cluster without a leader.
      - alert: DuetSchedulesOverdue
        expr: >-
          max by (job, topic, table)
          (duet_topic_schedule_overdue_seconds and on (job, instance) duet_ready == 1) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A scheduled message of {{ or $labels.table "a table" }} for
            {{ or $labels.topic "a topic" }} is {{ $value | humanizeDuration }} overdue
          description: >-
            The leader should append a message within a second of its DELIVER AT. Search its log for
            "scheduled messages wait", and check for full disks. If the value falls, the leader is
            working through a backlog (docs/operations/monitoring.md, "Alerts").

      # The counters of groups are replicated, so the next two rules compare the highest value of
      # all nodes with that of 15 minutes ago. Unlike increase(), this notices a series that begins
      # above 0: it counts from 0 if the cluster already reported its topics at that time. A total
      # falls when a group is dropped, so it is also compared with its lowest value since then.
      - alert: DuetDeadLetters
        expr: >-
          sum by (job, topic, group) (
          max by (job, topic, group, partition) (duet_topic_group_dead_lettered_total)
          - (max by (job, topic, group, partition)
          (last_over_time(duet_topic_group_dead_lettered_total[1h] offset 15m))
          or 0 * max by (job, topic, group, partition) (duet_topic_group_dead_lettered_total)
          and on (job) duet_topic_leases offset 15m) > 0)
          or min by (job) (duet_topic_group_dead_lettered_total{topic=""}
          - min_over_time(duet_topic_group_dead_lettered_total[15m]) > 0)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ or $labels.group "A group" }} has {{ $value }} new dead letters from
            {{ or $labels.topic "its topic" }}
          description: >-
            Read the errors in the group's dead-letter topic, fix their cause, and return the
            messages with REDRIVE (docs/topics.md, "Dead letters").

      - alert: DuetMessagesDropped
        expr: >-
          sum by (job, topic, group) (
          max by (job, topic, group, partition) (duet_topic_group_dropped_total)
          - (max by (job, topic, group, partition)
          (last_over_time(duet_topic_group_dropped_total[1h] offset 15m))
          or 0 * max by (job, topic, group, partition) (duet_topic_group_dropped_total)
          and on (job) duet_topic_leases offset 15m) > 0)
          or min by (job) (duet_topic_group_dropped_total{topic=""}
          - min_over_time(duet_topic_group_dropped_total[15m]) > 0)
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ or $labels.group "A group" }} has dropped {{ $value }} messages of
            {{ or $labels.topic "its topic" }}
          description: >-
            The group gave them up without a dead-letter topic, or retention or CLEAR TOPIC removed
            them first. Check its workers, its max_deliveries and the topic's retention
            (docs/topics.md, "Consumer groups").

      - alert: DuetChunksMissing
        expr: duet_files_missing_chunks > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} parts of files"
          description: >-
            A new node may still be copying them. If the number does not fall, the node's disk is
            full or no reachable node has them. Run `duet cluster doctor`, and remove no node
            meanwhile (docs/operations/cluster.md, "Remove a node").

      - alert: DuetBucketFails
        expr: duet_files_bucket_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket of files"
          description: >-
            Downloads of files that no node has may fail, and new files stay on the disks.
            `duet cluster doctor` shows the error (docs/operations/bucket.md, "The bucket fails").

      # A busy cluster often has a few files that wait, and a large move takes long but progresses.
      - alert: DuetFilesStuck
        expr: >-
          (min_over_time(duet_files_waiting[1h]) > 0
            and min_over_time(duet_files_waiting[1h]) >= duet_files_waiting offset 1h)
          or (min_over_time(duet_files_undeleted[1h]) > 0
            and min_over_time(duet_files_undeleted[1h]) >= duet_files_undeleted offset 1h)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} files of {{ $labels.job }} wait to be moved or deleted"
          description: >-
            Their number has not fallen for an hour. Run `duet cluster doctor`, and read the
            leader's log (docs/operations/bucket.md, "The bucket fails").

      - alert: DuetSnapshotsFail
        expr: increase(duet_raft_snapshot_send_failures_total[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot complete the transfer of a snapshot"
          description: >-
            A node that is far behind cannot catch up. Read the logs of both nodes. The receiver
            needs free disk space for a second copy of the state.

      - alert: DuetFileDescriptors
        expr: process_open_fds / process_max_fds > 0.7 and on (job, instance) duet_ready
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          description: >-
            Raise the limit of the process (LimitNOFILE), or find clients that open too many
            connections. Users are refused at about 73 %, because storage and workers have reserves.
