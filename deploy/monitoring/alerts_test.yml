# promtool test rules alerts_test.yml: what is alerted of in which state, and nothing else. Every alert occurs here.
rule_files: [ alerts.yml ]
evaluation_interval: 1m
tests:
  - name: a healthy cluster is silent
    interval: 1m
    input_series:
      - { series: 'up{instance="node1:7480", job="seawall"}', values: 1x60 }
      - { series: 'up{instance="node2:7480", job="seawall"}', values: 1x60 }
      - { series: 'up{instance="node3:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_ready{instance="node1:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_ready{instance="node2:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_ready{instance="node3:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_safe{instance="node1:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_at_risk{instance="node1:7480", job="seawall"}', values: 0x60 }
      - { series: 'seawall_certificate_expiry_timestamp_seconds{instance="node1:7480", job="seawall"}', values: 2592000x60 }
      - { series: 'seawall_raft_term{instance="node1:7480", job="seawall"}', values: 3x60 }
      - { series: 'seawall_raft_applied_index{instance="node1:7480", job="seawall"}', values: 0+1000x60 }
      - { series: 'seawall_raft_applied_index{instance="node2:7480", job="seawall"}', values: 0+1000x60 }
      - { series: 'seawall_log_batch_seconds_bucket{instance="node1:7480", job="seawall", le="0.05"}', values: 0+100x60 }
      - { series: 'seawall_log_batch_seconds_bucket{instance="node1:7480", job="seawall", le="+Inf"}', values: 0+100x60 }
      - { series: 'seawall_clock_ahead_seconds{instance="node1:7480", job="seawall"}', values: 0.2x60 }
      - { series: 'seawall_agent_gone_seconds{instance="node1:7480", job="seawall", database="app"}', values: 0x60 }
      - { series: 'seawall_agent_behind_seconds{instance="node1:7480", job="seawall", database="app"}', values: 0x60 }
      - { series: 'seawall_disk_free_bytes{instance="node1:7480", job="seawall"}', values: 100x60 }
      - { series: 'seawall_disk_reserve_bytes{instance="node1:7480", job="seawall"}', values: 10x60 }
      - { series: 'seawall_disk_budget_bytes{instance="node1:7480", job="seawall"}', values: 1000x60 }
      - { series: 'seawall_appends_refused_for_space{instance="node1:7480", job="seawall"}', values: 0x60 }
      - { series: 'seawall_log_waits_for_room{instance="node1:7480", job="seawall"}', values: 0x60 }
      - { series: 'seawall_image_quarantined{instance="node1:7480", job="seawall", database="app"}', values: 0x60 }
      - { series: 'seawall_destination_lag_seconds{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 10x60 }
      - { series: 'seawall_destination_errors_total{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 3x60 }
      - { series: 'seawall_destination_backlog_bytes{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 100x60 }
      - { series: 'seawall_destination_detached{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0x60 }
      - { series: 'seawall_destination_verified_timestamp_seconds{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0x60 }
      - { series: 'seawall_destination_damaged_objects{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0x60 }
      - { series: 'seawall_destination_verification_failures_total{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: the databases are at risk, and then not safe
    interval: 1m
    input_series:
      - { series: 'seawall_safe{instance="node1:7480", job="seawall"}', values: 0x60 }
      - { series: 'seawall_at_risk{instance="node1:7480", job="seawall"}', values: 1x30 0x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="SeawallAtRisk"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallNotSafe"}', value: 1 }
  - name: one of three nodes is down
    interval: 1m
    input_series:
      - { series: 'up{instance="node1:7480", job="seawall"}', values: 1x60 }
      - { series: 'up{instance="node2:7480", job="seawall"}', values: 1x60 }
      - { series: 'up{instance="node3:7480", job="seawall"}', values: 1x10 0x50 }
      - { series: 'seawall_ready{instance="node1:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_ready{instance="node2:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_ready{instance="node3:7480", job="seawall"}', values: 1x10 stale }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallNodeDown"}', value: 1 }
  - name: two of three nodes are down, and nobody looks for them any more
    interval: 1m
    input_series:
      - { series: 'up{instance="node1:7480", job="seawall"}', values: 1x60 }
      - { series: 'seawall_ready{instance="node1:7480", job="seawall"}', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallNoMajority"}', value: 1 }
          - { labels: '{alertname="SeawallNodeNotReady"}', value: 1 }
  - name: no node answers
    interval: 1m
    input_series:
      - { series: 'up{instance="node1:7480", job="seawall"}', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallNodeDown"}', value: 1 }
          - { labels: '{alertname="SeawallNoMajority"}', value: 1 }
  - name: a certificate ends in three weeks
    interval: 1m
    input_series:
      - { series: 'seawall_certificate_expiry_timestamp_seconds{instance="node1:7480", job="seawall"}', values: 1814400x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallCertificateEnds"}', value: 1 }
  - name: leaders change every minute
    interval: 1m
    input_series:
      - { series: 'seawall_raft_term{instance="node1:7480", job="seawall"}', values: 1+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallElections"}', value: 1 }
  - name: a node does not keep up
    interval: 1m
    input_series:
      - { series: 'seawall_raft_applied_index{instance="node1:7480", job="seawall"}', values: 0+1000x60 }
      - { series: 'seawall_raft_applied_index{instance="node2:7480", job="seawall"}', values: 0+1000x60 }
      - { series: 'seawall_raft_applied_index{instance="node3:7480", job="seawall"}', values: 0+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallNodeBehind"}', value: 1 }
  - name: a disk takes seconds to sync
    interval: 1m
    input_series:
      - { series: 'seawall_log_batch_seconds_bucket{instance="node1:7480", job="seawall", le="0.5"}', values: 0+1x60 }
      - { series: 'seawall_log_batch_seconds_bucket{instance="node1:7480", job="seawall", le="2.5"}', values: 0+100x60 }
      - { series: 'seawall_log_batch_seconds_bucket{instance="node1:7480", job="seawall", le="+Inf"}', values: 0+100x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallSlowLog"}', value: 1 }
  - name: a clock runs ahead
    interval: 1m
    input_series:
      - { series: 'seawall_clock_ahead_seconds{instance="node1:7480", job="seawall"}', values: 6x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallClockAhead"}', value: 1 }
  - name: stamps come from the future, for the first time
    interval: 1m
    input_series:
      - { series: 'seawall_stamps_far_ahead_total{instance="node1:7480", job="seawall"}', values: _x30 1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallStampsFarAhead"}', value: 1 }
  - name: stamps came from the future once more
    interval: 1m
    input_series:
      - { series: 'seawall_stamps_far_ahead_total{instance="node1:7480", job="seawall"}', values: 5x30 6x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallStampsFarAhead"}', value: 1 }
  - name: an agent is gone, and another node comes to lead
    interval: 1m
    input_series:
      - { series: 'seawall_agent_gone_seconds{instance="node1:7480", job="seawall", database="app"}', values: 0+60x30 0x30 }
      - { series: 'seawall_agent_gone_seconds{instance="node2:7480", job="seawall", database="app"}', values: _x31 0+60x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="SeawallAgentGone"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallAgentGone"}', value: 1 }
  - name: an agent gets nothing through
    interval: 1m
    input_series:
      - { series: 'seawall_agent_behind_seconds{instance="node1:7480", job="seawall", database="app"}', values: 0+60x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallAgentBehind"}', value: 1 }
  - name: free space gets scarce
    interval: 1m
    input_series:
      - { series: 'seawall_disk_free_bytes{instance="node1:7480", job="seawall"}', values: 19x60 }
      - { series: 'seawall_disk_reserve_bytes{instance="node1:7480", job="seawall"}', values: 10x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDiskFilling"}', value: 1 }
  - name: a node refuses appends
    interval: 1m
    input_series:
      - { series: 'seawall_appends_refused_for_space{instance="node1:7480", job="seawall"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallAppendsRefused"}', value: 1 }
  - name: a disk is full
    interval: 1m
    input_series:
      - { series: 'seawall_log_waits_for_room{instance="node1:7480", job="seawall"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDiskFull"}', value: 1 }
  - name: a disk changed a payload that another node has
    interval: 1m
    input_series:
      - { series: 'seawall_log_payloads_mended_total{instance="node1:7480", job="seawall"}', values: _x30 1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallLogDamaged"}', value: 1 }
  - name: a payload is lost
    interval: 1m
    input_series:
      - { series: 'seawall_log_payloads_lost_total{instance="node1:7480", job="seawall"}', values: _x30 1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallLogLost"}', value: 1 }
  - name: an image stays damaged
    interval: 1m
    input_series:
      - { series: 'seawall_image_quarantined{instance="node1:7480", job="seawall", database="app"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallImageQuarantined"}', value: 1 }
  - name: a destination is behind
    interval: 1m
    input_series:
      - { series: 'seawall_destination_lag_seconds{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 1000x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDestinationBehind"}', value: 1 }
  - name: uploads fail
    interval: 1m
    input_series:
      - { series: 'seawall_destination_errors_total{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDestinationFails"}', value: 1 }
  - name: two databases together keep a lot of the log for one destination
    interval: 1m
    input_series:
      - { series: 'seawall_destination_backlog_bytes{instance="node1:7480", job="seawall", database="a", destination="s3"}', values: 100x60 }
      - { series: 'seawall_destination_backlog_bytes{instance="node1:7480", job="seawall", database="b", destination="s3"}', values: 100x60 }
      - { series: 'seawall_disk_budget_bytes{instance="node1:7480", job="seawall"}', values: 1000x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDestinationKeepsLog"}', value: 1 }
  - name: a destination is detached
    interval: 1m
    input_series:
      - { series: 'seawall_destination_detached{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDestinationDetached"}', value: 1 }
  - name: nothing was verified for three and a half days, as two nodes say
    interval: 2m
    input_series:
      - { series: 'seawall_destination_verified_timestamp_seconds{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: -300000x70 }
      - { series: 'seawall_destination_verified_timestamp_seconds{instance="node2:7480", job="seawall", database="app", destination="s3"}', values: -300000x70 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="SeawallDestinationNotVerified"}', value: 1 }
  - name: an object is damaged, as three nodes say
    interval: 1m
    input_series:
      - { series: 'seawall_destination_damaged_objects{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 1x60 }
      - { series: 'seawall_destination_damaged_objects{instance="node2:7480", job="seawall", database="app", destination="s3"}', values: 1x60 }
      - { series: 'seawall_destination_damaged_objects{instance="node3:7480", job="seawall", database="app", destination="s3"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDestinationDamaged"}', value: 1 }
  - name: a verification finds something
    interval: 1m
    input_series:
      - { series: 'seawall_destination_verification_failures_total{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0x30 1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallVerificationFails"}', value: 1 }
  - name: an object is replaced
    interval: 1m
    input_series:
      - { series: 'seawall_destination_healed_objects_total{instance="node1:7480", job="seawall", database="app", destination="s3", kind="lost"}', values: _x30 1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallDestinationHealed"}', value: 1 }
  - name: nothing can be deleted
    interval: 1m
    input_series:
      - { series: 'seawall_destination_retention_errors_total{instance="node1:7480", job="seawall", database="app", destination="s3"}', values: 0+1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="SeawallRetentionFails"}', value: 1 }
