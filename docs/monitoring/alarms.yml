# Prometheus alert rules. They assume one scrape job per cluster.
# The first two rules know the job barnabas, and those of the chart's PodMonitor. They recognize a job with another
# name for a day after its last successful scrape.
groups:
  - name: barnabas
    rules:
      - alert: BarnabasClusterDown
        # This also fires if service discovery has removed every target, unless they have moved to another job.
        expr: |
          count by (job) (
            up{job=~"barnabas|.+/(.+-)?barnabas-metrics"}
            or (max_over_time(barnabas_raft_term[1d]) and on (job) up)
            or (
              max_over_time(barnabas_raft_term[1d])
              unless on (instance) barnabas_raft_term
              unless on (namespace, pod) barnabas_raft_term{pod!=""}
            )
          ) unless count by (job) (barnabas_raft_term or up{job=~"barnabas|.+/(.+-)?barnabas-metrics"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped."
          description: "Start the nodes, or restore Prometheus's access to them. Until then, the alerts on partitions and disks cannot fire."

      - alert: BarnabasNodeDown
        expr: up{job=~"barnabas|.+/(.+-)?barnabas-metrics"} == 0 or (up == 0 and on (job, instance) max_over_time(barnabas_raft_term[1d]))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: "Check that the process is running, and look in its log for the reason it stopped. With an authorizer, Prometheus needs Describe on the cluster."

      - alert: BarnabasNoController
        expr: count by (job) (barnabas_raft_term) unless count by (job) (kafka_brokers)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no controller: topics, groups and partition leaders cannot change."
          description: "A majority of the Raft voters must be running and able to reach each other."

      - alert: BarnabasPartitionsOffline
        expr: sum by (job) (barnabas_partitions_offline) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are offline and cannot be read or written."
          description: "Start a broker that has an in-sync replica of them."

      - alert: BarnabasTooFewInSync
        expr: sum by (job) (barnabas_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are below min.insync.replicas and reject acks=all writes."
          description: "Run `barnabas cluster status` to find the missing brokers."

      - alert: BarnabasUnderReplicated
        expr: sum by (job) (barnabas_partitions_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          description: "A broker is down or still catching up."

      - alert: BarnabasReplicasFlap
        expr: sum by (job) (increase(barnabas_isr_shrinks_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Replicas keep dropping out of the ISR."
          description: "Check disk and network latency."

      - alert: BarnabasUnhealthy
        expr: barnabas_unhealthy_reasons > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails its health check."
          description: "Run `barnabas cluster doctor` for the cause."

      - alert: BarnabasMetadataStandsStill
        expr: changes(barnabas_raft_applied_index[5m]) == 0 and barnabas_raft_applied_index < on (job) group_left max by (job) (barnabas_raft_applied_index)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stopped applying the metadata log."
          description: "Check its disk, and that the other nodes can reach its cluster port."

      - alert: BarnabasDiskFillsUp
        expr: barnabas_disk_free_bytes / barnabas_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free space."
          description: "Reduce retention, or add a disk or a broker."

      - alert: BarnabasSlowDisk
        expr: histogram_quantile(0.99, rate(barnabas_log_flush_seconds_bucket[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The p99 sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: "Slow syncs delay acks=all producers. Check the disk."

      - alert: BarnabasRequestsFail
        expr: sum by (job, api) (rate(barnabas_request_errors_total{api=~"Produce|Fetch"}[5m])) / sum by (job, api) (rate(barnabas_request_seconds_count[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.api }} requests fail."
          description: "The dashboard shows the error codes."

      - alert: BarnabasGroupFallsBehind
        expr: min_over_time(deriv(sum by (job, consumergroup) (kafka_consumergroup_lag_sum)[10m:1m])[20m:1m]) > 0 and sum by (job, consumergroup) (kafka_consumergroup_lag_sum) > 10000 and on (job, consumergroup) (max_over_time(kafka_consumergroup_members[1d]) > 0 or changes(kafka_consumergroup_current_offset_sum[1d]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The lag of consumer group {{ $labels.consumergroup }} keeps growing."
          description: "The group has had a member or a commit within a day. Run `barnabas group describe` for its members and their lag."

      - alert: BarnabasZooKeeperSideFallsBehind
        expr: min_over_time(deriv(sum by (job, consumergroup) (barnabas_group_zookeeper_lag_sum)[10m:1m])[20m:1m]) > 0 and sum by (job, consumergroup) (barnabas_group_zookeeper_lag_sum) > 10000 and on (job, consumergroup) changes(barnabas_group_zookeeper_offset_sum[1d]) > 0 unless sum by (job, consumergroup) (barnabas_group_zookeeper_lag_sum) == sum by (job, consumergroup) (kafka_consumergroup_lag_sum)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The lag on the separate ZooKeeper side of consumer group {{ $labels.consumergroup }} keeps growing."
          description: "That side has had a commit within a day. Run `barnabas group describe` for its members and their lag."

      # A lag of one offset per partition is harmless, and a stopped group or an abandoned topic is not late.
      - alert: BarnabasGroupIsLate
        expr: >-
          (max by (job, consumergroup, topic, side) (barnabas_group_lag_seconds) > 900)
          >= max by (job, consumergroup, topic, side) (barnabas_group_lag_seconds offset 5m)
          and max by (job, consumergroup, topic, side) (barnabas_group_lag_records) > on (job, topic) group_left max by (job, topic) (kafka_topic_partitions)
          and (
            max by (job, consumergroup, topic, side) (barnabas_group_lag_seconds{side!="zookeeper"})
            and on (job, consumergroup, topic) changes(kafka_consumergroup_current_offset_sum[1d]) > 0
            and on (job, consumergroup) (kafka_consumergroup_members > 0 or changes(kafka_consumergroup_current_offset_sum[5m]) > 0)
            or max by (job, consumergroup, topic, side) (barnabas_group_lag_seconds{side="zookeeper"})
            and on (job, consumergroup, topic) changes(barnabas_group_zookeeper_offset_sum[5m]) > 0
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}."
          description: "The group is running, and does not catch up. Run `barnabas group explain` for the cause."

      # The counter is absent while it is 0, so its appearance is its first increase.
      - alert: BarnabasGroupSkippedRecords
        expr: >-
          sum by (job, consumergroup, topic, side) (
            (barnabas_group_skipped_records_total unless last_over_time(barnabas_group_skipped_records_total[1h] offset 15m))
            and on (job, instance) up offset 15m
            or increase(barnabas_group_skipped_records_total[15m])
          ) > 0
          and on (job, consumergroup) (
            max_over_time(kafka_consumergroup_members[1d]) > 0
            or changes(kafka_consumergroup_current_offset_sum[1d]) > 0
            or changes(barnabas_group_zookeeper_offset_sum[1d]) > 0
          )
        labels: {severity: warning}
        annotations:
          summary: "Records of {{ $labels.topic }} were deleted before consumer group {{ $labels.consumergroup }} read them."
          description: "Raise the topic's retention, and run `barnabas group explain` to see why the group is behind."

      - alert: BarnabasTransactionStaysOpen
        expr: barnabas_transaction_open_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Transaction {{ $labels.transactional_id }} is blocking read_committed consumers."
          description: "The web console lists its partitions and can abort it."

      - alert: BarnabasDiskStalled
        expr: barnabas_disk_stalled_seconds > 7
        labels: {severity: critical}
        annotations:
          summary: "An I/O operation in {{ $labels.dir }} on {{ $labels.instance }} has been pending for {{ $value | humanizeDuration }}."
          description: "Check the device and the kernel log. Keep this threshold equal to disk.stall.timeout.ms."

      - alert: BarnabasDiskSlow
        expr: barnabas_disk_slow > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} is much slower than those of the other brokers."
          description: "barnabas cluster doctor names the directory. Check the device and its I/O limits."

      - alert: BarnabasDiskOverloaded
        expr: avg_over_time(barnabas_log_dirs_overloaded[5m]) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} cannot keep up with the writes."
          description: "barnabas cluster doctor names the directory. Add log directories or brokers, or limit producers."

      - alert: BarnabasLogDirOffline
        expr: barnabas_log_dirs_offline > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} offline log directories."
          description: "Run `barnabas cluster doctor`, then remount or replace the disk."

      - alert: BarnabasRecordsTruncated
        # The second term catches an increase between startup and the first scrape.
        expr: increase(barnabas_truncated_records_total[15m]) > 0 or (barnabas_truncated_records_total > 0 and time() - process_start_time_seconds < 900)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} truncated records that may have been acknowledged with acks=1."
          description: "Its log lists the partitions and offsets. Use acks=all for records that must survive a crash."

      - alert: BarnabasRecordsLost
        expr: max by (job) (barnabas_partitions_lost_records) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions lost acknowledged records on every replica."
          description: "Run `barnabas cluster doctor` for the offsets and the remedy."

      - alert: BarnabasUncleanElection
        # The second term catches an increase between startup and the first scrape.
        expr: increase(barnabas_unclean_leader_elections_total[15m]) > 0 or (barnabas_unclean_leader_elections_total > 0 and time() - process_start_time_seconds < 900)
        labels: {severity: critical}
        annotations:
          summary: "An unclean leader election may have lost committed records."
          description: "Check the broker logs for truncations, and review unclean.leader.election.enable."

      - alert: BarnabasReloadFailed
        expr: barnabas_failed_reloads > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reload a key store, certificate or keytab."
          description: "It keeps using the previous one, which may expire. Its log names the file and the error."

      - alert: BarnabasMirrorLagging
        expr: max by (job, mirror) (barnabas_mirror_lag_seconds) > 60 or max by (job, mirror) (barnabas_mirror_sync_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Records or offsets of mirror {{ $labels.mirror }} are {{ $value | humanizeDuration }} behind."
          description: "A failover would lose that much. Run barnabas mirror describe."

      - alert: BarnabasMirrorStopped
        expr: sum by (job, mirror) (barnabas_mirror_stopped_partitions) > 0 or sum by (job, mirror) (barnabas_mirror_sync_problems) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is not copying everything."
          description: "barnabas mirror describe shows the reason and the remedy."

      - alert: BarnabasMirrorLateWrites
        expr: sum by (job, mirror, topic) (barnabas_mirror_late_records) > 0
        labels: {severity: critical}
        annotations:
          summary: "Topic {{ $labels.topic }} was written at the source of mirror {{ $labels.mirror }} after its promotion."
          description: "Those records are missing here. barnabas mirror describe shows their offsets and the remedy."

      - alert: BarnabasBackupOverdue
        expr: min by (job) (barnabas_backup_age_seconds) > 3 * max by (job) (barnabas_backup_interval_seconds)
        labels: {severity: warning}
        annotations:
          summary: "The last complete recovery point is {{ $value | humanizeDuration }} old."
          description: "A restore would lose that much. barnabas backup status shows the cause and the remedy."

      - alert: BarnabasObjectStorageFailing
        expr: rate(barnabas_object_storage_errors_total[5m]) / rate(barnabas_object_storage_requests_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.operation }} requests from {{ $labels.instance }} to the object store fail."
          description: "Backups and reads of tiered records depend on them. The node's log has the cause."

      - alert: BarnabasLimitNearlyReached
        expr: barnabas_limit_used / barnabas_limit_max > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit for {{ $labels.resource }}."
          description: "barnabas cluster doctor names the largest users and the remedy."

      - alert: BarnabasCertificateExpiring
        expr: max by (job, instance, subject) (barnabas_certificate_expiry_urgency) >= 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.subject }} on {{ $labels.instance }} is due for renewal."
          description: "Connections that depend on it fail once it expires. barnabas cluster doctor shows where it is used."

      - alert: BarnabasCertificateAboutToExpire
        expr: max by (job, instance, subject) (barnabas_certificate_expiry_urgency) >= 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The certificate {{ $labels.subject }} on {{ $labels.instance }} is in use and about to expire."
          description: "Connections that depend on it fail once it expires. barnabas cluster doctor shows where it is used."

      - alert: BarnabasRetentionPaused
        expr: max by (job) (barnabas_retention_paused) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Retention and compaction are paused, so disks are filling."
          description: "Review barnabas cluster retention, then run it with --resume."

      - alert: BarnabasMemoryHigh
        expr: process_resident_memory_bytes / barnabas_memory_limit_bytes > 0.95
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit."
          description: "Raise the container's memory or barnabas.memory.limit.bytes."
