# `make test-alerts` runs this with promtool.
rule_files: [../../../../docs/monitoring/alarms.yml]
tests:
- interval: 1m
  input_series:
  - {series: 'up{job="all",instance="a"}', values: 1 1 0x20}
  - {series: 'barnabas_raft_term{job="all",instance="a"}', values: 1 1 stale}
  - {series: 'up{job="vanished",instance="v"}', values: 1 1 stale}
  - {series: 'barnabas_raft_term{job="vanished",instance="v"}', values: 1 1 stale}
  - {series: 'up{job="barnabas",instance="a"}', values: 0x20}
  - {series: 'up{job="unrelated",instance="a"}', values: 0x20}
  - {series: 'up{job="one",instance="a"}', values: 1 1 0x20}
  - {series: 'barnabas_raft_term{job="one",instance="a"}', values: 1 1 stale}
  - {series: 'barnabas_raft_term{job="one",instance="b"}', values: 1x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 4m, exp_samples: [{labels: '{job="all"}', value: 1},{labels: '{job="vanished"}', value: 1},{labels: '{job="barnabas"}', value: 1}]}
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasNodeDown",alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{job="all"}', value: 1},{labels: '{job="one"}', value: 1},{labels: '{job="barnabas"}', value: 1}]}
- name: allowlist
  interval: 1m
  input_series:
  - {series: 'up{job="barnabas",instance="a"}', values: 1x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 9m, exp_samples: []}
- name: rename
  interval: 1m
  input_series:
  - {series: 'up{job="kafka",instance="a"}', values: 1 1 stale}
  - {series: 'up{job="barnabas",instance="a"}', values: _ _ 1x20}
  - {series: 'barnabas_raft_term{job="kafka",instance="a"}', values: 1 1 stale}
  - {series: 'barnabas_raft_term{job="barnabas",instance="a"}', values: _ _ 1x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 9m, exp_samples: []}
- name: one release name in several namespaces
  interval: 1m
  input_series:
  - {series: 'barnabas_raft_term{job="staging/barnabas-metrics",namespace="staging",pod="barnabas-0",instance="a"}', values: 1x20}
  - {series: 'barnabas_raft_term{job="prod/barnabas-metrics",namespace="prod",pod="barnabas-0",instance="b"}', values: 1 1 stale}
  - {series: 'up{job="new/logs-barnabas-metrics",namespace="new",pod="logs-barnabas-0",instance="c"}', values: 0x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 9m, exp_samples: [{labels: '{job="prod/barnabas-metrics"}', value: 1},{labels: '{job="new/logs-barnabas-metrics"}', value: 1}]}
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasNodeDown",alertstate="firing"})', eval_time: 9m, exp_samples: [{labels: '{job="new/logs-barnabas-metrics"}', value: 1}]}
- name: a pod moves to another job and address
  interval: 1m
  input_series:
  - {series: 'barnabas_raft_term{job="barnabas",namespace="prod",pod="barnabas-0",instance="a"}', values: 1 1 stale}
  - {series: 'barnabas_raft_term{job="prod/barnabas-metrics",namespace="prod",pod="barnabas-0",instance="b"}', values: _ _ 1x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 9m, exp_samples: []}
- name: same names
  interval: 1m
  input_series:
  - {series: 'up{job="x",instance="a"}', values: 1 1 0x20}
  - {series: 'barnabas_raft_term{job="x",instance="a"}', values: 1 1 stale}
  - {series: 'up{job="y",instance="a"}', values: 1x20}
  - {series: 'barnabas_raft_term{job="y",instance="a"}', values: 1x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 9m, exp_samples: [{labels: '{job="x"}', value: 1}]}
- name: lag in seconds
  interval: 1m
  input_series:
  - {series: 'kafka_topic_partitions{job="j",topic="t"}', values: 3x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="slow",topic="t",side="shared"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="slow",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="slow"}', values: 1x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="slow",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="stuck",topic="t",side="shared"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="stuck",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="stuck"}', values: 1x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="stuck",topic="t"}', values: 0 10x39}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="assigning",topic="t",side="shared"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="assigning",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="assigning"}', values: 0x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="assigning",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="job",topic="t",side="zookeeper"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="job",topic="t",side="zookeeper"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="job"}', values: 0x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="job",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_zookeeper_offset_sum{job="j",consumergroup="job",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="current",topic="t",side="shared"}', values: 5x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="current",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="current"}', values: 1x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="current",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="catching-up",topic="t",side="shared"}', values: 9000-60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="catching-up",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="catching-up"}', values: 1x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="catching-up",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="off-by-one",topic="t",side="shared"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="off-by-one",topic="t",side="shared"}', values: 3x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="off-by-one"}', values: 1x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="off-by-one",topic="t"}', values: 0+10x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="stopped",topic="t",side="shared"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="stopped",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="stopped"}', values: 0x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="stopped",topic="t"}', values: 0 10x39}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="never-commits",topic="t",side="shared"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="never-commits",topic="t",side="shared"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="never-commits"}', values: 1x40}
  - {series: 'barnabas_group_lag_seconds{job="j",consumergroup="left-over",topic="t",side="kafka"}', values: 1000+60x40}
  - {series: 'barnabas_group_lag_records{job="j",consumergroup="left-over",topic="t",side="kafka"}', values: 500x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="left-over"}', values: 0x40}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="left-over",topic="t"}', values: 10x40}
  - {series: 'barnabas_group_zookeeper_offset_sum{job="j",consumergroup="left-over",topic="t"}', values: 0+10x40}
  promql_expr_test:
  - {expr: 'count by (consumergroup)(ALERTS{alertname="BarnabasGroupIsLate",alertstate="firing"})', eval_time: 30m, exp_samples: [{labels: '{consumergroup="slow"}', value: 1},{labels: '{consumergroup="stuck"}', value: 1},{labels: '{consumergroup="assigning"}', value: 1},{labels: '{consumergroup="job"}', value: 1}]}
- name: skipped records
  interval: 1m
  input_series:
  - {series: 'barnabas_group_skipped_records_total{job="j",consumergroup="overtaken",topic="t",side="shared"}', values: _x20 50x30}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="overtaken"}', values: 1x40}
  - {series: 'up{job="j"}', values: 1x40}
  - {series: 'barnabas_group_skipped_records_total{job="j",consumergroup="long-ago",topic="t",side="shared"}', values: 50x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="long-ago"}', values: 1x40}
  - {series: 'barnabas_group_skipped_records_total{job="j",consumergroup="again",topic="t",side="shared"}', values: 50x19 70x20}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="again"}', values: 1x40}
  - {series: 'barnabas_group_skipped_records_total{job="j",consumergroup="abandoned",topic="t",side="shared"}', values: 0+50x40}
  - {series: 'kafka_consumergroup_members{job="j",consumergroup="abandoned"}', values: 0x40}
  promql_expr_test:
  - {expr: 'count by (consumergroup)(ALERTS{alertname="BarnabasGroupSkippedRecords",alertstate="firing"})', eval_time: 12m, exp_samples: []}
  - {expr: 'count by (consumergroup)(ALERTS{alertname="BarnabasGroupSkippedRecords",alertstate="firing"})', eval_time: 22m, exp_samples: [{labels: '{consumergroup="again"}', value: 1},{labels: '{consumergroup="overtaken"}', value: 1}]}
  - {expr: 'count by (consumergroup)(ALERTS{alertname="BarnabasGroupSkippedRecords",alertstate="firing"})', eval_time: 40m, exp_samples: []}
- name: one alert for a job with separate sides
  interval: 1m
  input_series:
  - {series: 'barnabas_group_zookeeper_lag_sum{job="j",consumergroup="job",topic="t"}', values: 20000+1000x60}
  - {series: 'barnabas_group_zookeeper_offset_sum{job="j",consumergroup="job",topic="t"}', values: 0+1x60}
  - {series: 'kafka_consumergroup_lag_sum{job="j",consumergroup="job",topic="t"}', values: 20000+1000x60}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="job",topic="t"}', values: 0+1x60}
  - {series: 'barnabas_group_zookeeper_lag_sum{job="j",consumergroup="both",topic="t"}', values: 20000+1000x60}
  - {series: 'barnabas_group_zookeeper_offset_sum{job="j",consumergroup="both",topic="t"}', values: 0+1x60}
  - {series: 'kafka_consumergroup_lag_sum{job="j",consumergroup="both",topic="t"}', values: 0x60}
  - {series: 'kafka_consumergroup_current_offset_sum{job="j",consumergroup="both",topic="t"}', values: 0+1x60}
  promql_expr_test:
  - {expr: 'count by (consumergroup)(ALERTS{alertname="BarnabasGroupFallsBehind",alertstate="firing"})', eval_time: 50m, exp_samples: [{labels: '{consumergroup="job"}', value: 1}]}
  - {expr: 'count by (consumergroup)(ALERTS{alertname="BarnabasZooKeeperSideFallsBehind",alertstate="firing"})', eval_time: 50m, exp_samples: [{labels: '{consumergroup="both"}', value: 1}]}
