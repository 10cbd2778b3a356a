# Alarm rules for Prometheus. One job scrapes all nodes of one cluster. Only the first rule needs its name.
groups:
  - name: barnabas
    rules:
      - alert: BarnabasNodeDown
        expr: up{job="barnabas"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: "Is its process running? Its log says why it has stopped."

      - alert: BarnabasNoController
        expr: count by (job) (barnabas_raft_term) unless count by (job) (kafka_brokers)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node is the controller. No topic, group or leader can change."
          description: "More than half of the voters must run and reach each other."

      - alert: BarnabasPartitionsOffline
        expr: sum by (job) (barnabas_partitions_offline) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader that serves. Nobody can read or write them."
          description: "Bring back a broker that has all of their records."

      - alert: BarnabasTooFewInSync
        expr: sum by (job) (barnabas_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse producers with acks=all."
          description: "`barnabas cluster status` says which brokers are missing."

      - alert: BarnabasUnderReplicated
        expr: sum by (job) (barnabas_partitions_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions lack a copy."
          description: "A broker is away, or still copies records."

      - alert: BarnabasReplicasFlap
        expr: sum by (job) (increase(barnabas_isr_shrinks_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Replicas fall out of sync again and again."
          description: "Look for a slow disk or network."

      - alert: BarnabasUnhealthy
        expr: barnabas_unhealthy_reasons > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs attention."
          description: "`barnabas cluster doctor` says why."

      - alert: BarnabasMetadataStandsStill
        expr: changes(barnabas_raft_applied_index[5m]) == 0 and barnabas_raft_applied_index < on (job) group_left max by (job) (barnabas_raft_applied_index)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not follow the metadata log."
          description: "Do the other nodes reach its cluster port?"

      - alert: BarnabasDiskFillsUp
        expr: barnabas_disk_free_bytes / barnabas_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} left."
          description: "Shorten the retention, or add a disk or a broker."

      - alert: BarnabasSlowDisk
        expr: histogram_quantile(0.99, rate(barnabas_log_flush_seconds_bucket[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Syncs take {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          description: "Producers with acks=all wait for them."

      - alert: BarnabasRequestsFail
        expr: sum by (job, api) (rate(barnabas_request_errors_total{api=~"Produce|Fetch"}[5m])) / sum by (job, api) (rate(barnabas_request_seconds_count[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.api }} requests fail."
          description: "The board shows with which errors."

      - alert: BarnabasGroupFallsBehind
        expr: min_over_time(deriv(sum by (job, consumergroup) (kafka_consumergroup_lag_sum)[10m:1m])[20m:1m]) > 0 and sum by (job, consumergroup) (kafka_consumergroup_lag_sum) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The lag of {{ $labels.consumergroup }} grows and grows."
          description: "`barnabas group describe` says who reads what."

      - alert: BarnabasTransactionStaysOpen
        expr: barnabas_transaction_open_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Readers of committed records wait for {{ $labels.transactional_id }}."
          description: "The web console shows where, and can abort it."
