# `make test-alerts` runs this with promtool.
rule_files: [../../../docs/monitoring/alarms.yml]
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
- name: same names
  interval: 1m
  input_series:
  - {series: 'up{job="x",instance="a"}', values: 1 1 0x20}
  - {series: 'barnabas_raft_term{job="x",instance="a"}', values: 1 1 stale}
  - {series: 'up{job="y",instance="a"}', values: 1x20}
  - {series: 'barnabas_raft_term{job="y",instance="a"}', values: 1x20}
  promql_expr_test:
  - {expr: 'count by (job)(ALERTS{alertname="BarnabasClusterDown",alertstate="firing"})', eval_time: 9m, exp_samples: [{labels: '{job="x"}', value: 1}]}
