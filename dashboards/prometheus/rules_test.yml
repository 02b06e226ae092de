# Checks that each alert fires when it should, and stays silent in a similar but harmless situation. 'make test-rules'
# runs this.
#
# Series have one sample a minute: '1x4' is five samples, and '_' is a missing sample. Usually the harmless state comes
# first. In alert_rule_test an alert without exp_alerts must be silent. ALERTS{alertstate="firing"} returns all firing
# alerts, so any alert not listed there must be silent, too.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - name: "A rolling restart: each node is away for two minutes, one after the other."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x14 0x1 1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '1x24 0x1 1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_1"}', values: '1x4 0x1 1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '1x24 0x1 1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_1"}', values: '1x4 0x1 1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '1x14 0x1 1x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x4 0x1 1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x14 0x1 1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x24 0x1 1x60'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x6 420x60'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_2"}', values: '0x16 1020x60'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_3"}', values: '0x26 1620x60'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x4 _ 0 1x60'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x14 _ 0 1x60'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '1x24 _ 0 1x60'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="degraded"}', values: '0x4 1024x1 0x7 1024x1 0x7 1024x1 0x60'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x70'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="unavailable"}', values: '0x70'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '0x70'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x120'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x120'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x120'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '1x70'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_2"}', values: '1x70'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_3"}', values: '1x70'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_1"}', values: '1x70'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_2"}', values: '1x70'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_3"}', values: '1x70'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x4 0x1 1x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_2"}', values: '1x4 0x1 1x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_3"}', values: '1x4 0x1 1x60'}
      - {series: 'estorajed_repair_catching_up{job="estorajed",instance="node_1"}', values: '0x6 1x3 0x60'}
      - {series: 'estorajed_repair_catching_up{job="estorajed",instance="node_2"}', values: '0x6 1x3 0x60'}
      - {series: 'estorajed_repair_catching_up{job="estorajed",instance="node_3"}', values: '0x6 1x3 0x60'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_1",peer="node_2"}', values: '0x6 40x3 0x60'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_1",peer="node_3"}', values: '0x6 40x3 0x60'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_2",peer="node_1"}', values: '0x6 40x3 0x60'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_2",peer="node_3"}', values: '0x6 40x3 0x60'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_3",peer="node_1"}', values: '0x6 40x3 0x60'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_3",peer="node_2"}', values: '0x6 40x3 0x60'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_1",version="v1",revision="a",go_version="go"}', values: '1x4 _x60'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_1",version="v2",revision="b",go_version="go"}', values: '_x6 1x60'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_2",version="v1",revision="a",go_version="go"}', values: '1x60'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 26m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples: []

  - name: "A new cluster of which two nodes were started: nothing is served, and there are no requests. The third node starts ten minutes later."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x30'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x30'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '0x9 1x20'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '0x9 1x20'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '0x9 1x20'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '_x9 1x20'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x30'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_2"}', values: '0x30'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '0x9 1x20'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_2"}', values: '0x9 1x20'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x30'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="unavailable"}', values: '0x30'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x120'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x120'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_1"}', values: '0x1 1x30'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_2"}', values: '0x1 1x30'}
      - {series: 'estorajed_store_scrub_due_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x30'}
      - {series: 'estorajed_store_scrub_due_timestamp_seconds{job="estorajed",instance="node_2"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples: []

  - name: "A lost disk is refilled for 20 minutes. Later, so many disks are full that writes have no quorum."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="degraded"}', values: '1000-50x20 0x20'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="read_only"}', values: '0x29 512x10'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedCopiesMissing",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedKeysUnavailable",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "An idle standalone node."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x120'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x120'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '1x120'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x120'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="degraded"}', values: '0x120'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x120'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x120'}
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_1",role="primary"}', values: '1024x120'}
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_1",role="replica"}', values: '0x120'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_1",role="primary"}', values: '1024x120'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_1",role="replica"}', values: '0x120'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_1"}', values: '1x120'}
      - {series: 'estorajed_cluster_members{job="estorajed",instance="node_1"}', values: '1x120'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0x120'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0x120'}
      - {series: 'estorajed_repair_catching_up{job="estorajed",instance="node_1"}', values: '0x120'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples: []

  - name: "Availability: one of ten requests fails for 40 minutes. Before that, a single request fails under low traffic."
    interval: 1m
    input_series:
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+1x60 660+600x60'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0x20 1x39 60+60x40 2460x30'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x2000'}
    alert_rule_test:
      - {eval_time: 30m, alertname: EstorajedErrorsHigh}
      - {eval_time: 110m, alertname: EstorajedErrorsHigh}
      - {eval_time: 30m, alertname: EstorajedErrorsAboveTarget}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedErrorsHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedErrorsAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Availability: 0.4 % fail, for hours."
    interval: 1m
    input_series:
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+5976x300'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0+24x300'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x2000'}
    alert_rule_test:
      - {eval_time: 4h, alertname: EstorajedErrorsHigh}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedErrorsAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Latency: half of the writes are slow. Before that, one in two hundred is."
    interval: 1m
    input_series:
      - {series: 'estorajed_coordinator_op_duration_seconds_count{job="estorajed",instance="node_1",op="get",consistency="linearizable"}', values: '0+600x150'}
      - {series: 'estorajed_coordinator_op_duration_seconds_bucket{job="estorajed",instance="node_1",op="get",consistency="linearizable",le="0.25"}', values: '0+600x150'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_count{job="estorajed",instance="node_1",phase="accept"}', values: '0+600x150'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_bucket{job="estorajed",instance="node_1",phase="accept",le="0.25"}', values: '0+597x60 36120+300x90'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_count{job="estorajed",instance="node_1"}', values: '0+100x150'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_bucket{job="estorajed",instance="node_1",le="0.25"}', values: '0+100x150'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x2000'}
    alert_rule_test:
      - {eval_time: 60m, alertname: EstorajedLatencyHigh}
      - {eval_time: 60m, alertname: EstorajedLatencyAboveTarget}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 140m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedLatencyHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedLatencyAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Latency: 4 % are slow, for hours."
    interval: 1m
    input_series:
      - {series: 'estorajed_coordinator_op_duration_seconds_count{job="estorajed",instance="node_1",op="get",consistency="linearizable"}', values: '0+6000x300'}
      - {series: 'estorajed_coordinator_op_duration_seconds_bucket{job="estorajed",instance="node_1",op="get",consistency="linearizable",le="0.25"}', values: '0+5760x300'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_count{job="estorajed",instance="node_1",phase="accept"}', values: '0x2000'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_bucket{job="estorajed",instance="node_1",phase="accept",le="0.25"}', values: '0x2000'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_count{job="estorajed",instance="node_1"}', values: '0x300'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_bucket{job="estorajed",instance="node_1",le="0.25"}', values: '0x300'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x2000'}
    alert_rule_test:
      - {eval_time: 4h, alertname: EstorajedLatencyHigh}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedLatencyAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Latency: writes of one key queue for long, although each accept is fast."
    interval: 1m
    input_series:
      - {series: 'estorajed_coordinator_op_duration_seconds_count{job="estorajed",instance="node_1",op="get",consistency="linearizable"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_op_duration_seconds_bucket{job="estorajed",instance="node_1",op="get",consistency="linearizable",le="0.25"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_count{job="estorajed",instance="node_1",phase="accept"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_bucket{job="estorajed",instance="node_1",phase="accept",le="0.25"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_count{job="estorajed",instance="node_1"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_bucket{job="estorajed",instance="node_1",le="0.25"}', values: '0+100x30'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedLatencyHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "Latency: the replicas hold up uploads, although each accept is fast."
    interval: 1m
    input_series:
      - {series: 'estorajed_coordinator_op_duration_seconds_count{job="estorajed",instance="node_1",op="get",consistency="linearizable"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_op_duration_seconds_bucket{job="estorajed",instance="node_1",op="get",consistency="linearizable",le="0.25"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_count{job="estorajed",instance="node_1",phase="accept"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_bucket{job="estorajed",instance="node_1",phase="accept",le="0.25"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_count{job="estorajed",instance="node_1"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_bucket{job="estorajed",instance="node_1",le="0.25"}', values: '0+600x30'}
      - {series: 'estorajed_coordinator_slow_uploads_total{job="estorajed",instance="node_1"}', values: '0+500x30'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedLatencyHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "Requests are turned away for some minutes, and later for longer."
    interval: 1m
    input_series:
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+600x100'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="429"}', values: '0x10 0+60x5 360x20 360+60x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x2000'}
    alert_rule_test:
      - {eval_time: 18m, alertname: EstorajedOverloaded}
      - {eval_time: 30m, alertname: EstorajedOverloaded}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 60m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedOverloaded",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A node of three is restarted, and killed half an hour later. The second one follows."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x59 0x20'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '1x9 0x1 1x18 0x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_1"}', values: '1x59 _x20'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '1x9 0x1 1x18 0x29 _x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_1"}', values: '1x29 _x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '1x29 _x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="degraded"}', values: '0x9 1024x1 0x18 1024x29 0x20'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x59 1024x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x120'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x70'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x59 0x20'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x29 0x40'}
    alert_rule_test:
      - {eval_time: 11m, alertname: EstorajedNodeDown}
      - {eval_time: 20m, alertname: EstorajedNodeDown}
      - {eval_time: 11m, alertname: EstorajedCopiesMissing}
      - {eval_time: 40m, alertname: EstorajedKeysUnavailable}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeDown",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedCopiesMissing",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 64m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeDown",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedKeysUnavailable",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "Two nodes do not reach each other, though the third one reaches both."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x5 0x3 1x5 0x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_1"}', values: '1x5 0x3 1x5 0x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_1"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: EstorajedNodeCutOff}
      - {eval_time: 30m, alertname: EstorajedNodeDown}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeCutOff",alertstate="firing",instance="node_2",job="estorajed",peer="node_1",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedNodeCutOff",alertstate="firing",instance="node_1",job="estorajed",peer="node_2",severity="ticket"}', value: 1}

  - name: "A node cannot reach the others, although they reach it. Each link has one alert."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_1"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_1"}', values: '0x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '0x60'}
      - {series: 'estorajed_fault{job="estorajed",instance="node_1",node="node_3",cause="cut",peers="node_1 and node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x60'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeCutOff",alertstate="firing",instance="node_3",job="estorajed",peer="node_1",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedNodeCutOff",alertstate="firing",instance="node_3",job="estorajed",peer="node_2",severity="ticket"}', value: 1}

  - name: "Two nodes blame the disk of a third: for two minutes, and then for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_fault{job="estorajed",instance="node_1",node="node_3",cause="slow_disk"}', values: '1x2 stale _x6 1x50'}
      - {series: 'estorajed_fault{job="estorajed",instance="node_2",node="node_3",cause="slow_disk"}', values: '1x2 stale _x6 1x50'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: EstorajedNodeHalfBroken}
      - eval_time: 30m
        alertname: EstorajedNodeHalfBroken
        exp_alerts:
          - exp_labels: {job: estorajed, instance: node_3, node: node_3, cause: slow_disk, severity: ticket}
            exp_annotations:
              summary: 'The disk of node_3 takes 300 ms or more for each sync. Nodes that say so: 2.'
              description: 'Stop no other node. The command ''estorajed status'' and the runbook have the next step.'
              runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednodehalfbroken
              dashboard: '/d/estorajed-cluster?viewPanel=13&var-job=estorajed'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeHalfBroken",alertstate="firing",cause="slow_disk",instance="node_3",job="estorajed",node="node_3",severity="ticket"}', value: 1}

  - name: "A node that is cut off from all others counts as down; the others do not."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '0x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_1"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '0x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_1"}', values: '0x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '0x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: EstorajedNodeCutOff}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeDown",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}

  - name: "One node of five is cut off, or its clock is days behind, so it serves no key. Later the cluster splits into three parts."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x19 717x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="unavailable"}', values: '0x19 717x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '0x19 717x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_4",state="unavailable"}', values: '0x19 717x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_4"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_4"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_5",state="unavailable"}', values: '1024x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_5"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_5"}', values: '1x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_5"}', values: '0x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeDown",alertstate="firing",instance="node_5",job="estorajed",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeDown",alertstate="firing",instance="node_5",job="estorajed",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedKeysUnavailable",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "The disk of one node of three has failed. Later a second one fails."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="read_only"}', values: '0x19 1024x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="read_only"}', values: '0x19 1024x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x19 0x20'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="read_only"}', values: '1024x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '0x40'}
      - {series: 'estorajed_store_failed{job="estorajed",instance="node_3"}', values: '1x40'}
      - {series: 'estorajed_store_keys{job="estorajed",instance="node_3"}', values: '7x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedSyncFailed",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedSyncFailed",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedKeysUnavailable",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "The disk of one node of three hangs, and later it is full."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '1024x19 0x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '0x19 1x20'}
      - {series: 'estorajed_state{job="estorajed",instance="node_3",state="disk_hung"}', values: '1x19 0x20'}
      - {series: 'estorajed_store_keys{job="estorajed",instance="node_3"}', values: '7x40'}
      - {series: 'estorajed_disk_full{job="estorajed",instance="node_3"}', values: '0x19 1x20'}
      - {series: 'estorajed_disk_free_bytes{job="estorajed",instance="node_3"}', values: '9e8x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskHangs",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskFull",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}

  - name: "The clock of one node of three is days ahead."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '1024x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '0x40'}
      - {series: 'estorajed_state{job="estorajed",instance="node_3",state="clock_ahead"}', values: '1x40'}
      - {series: 'estorajed_store_keys{job="estorajed",instance="node_3"}', values: '7x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedClockAhead",alertstate="firing",instance="node_3",job="estorajed",severity="ticket"}', value: 1}

  - name: "One node of three is dead, and one never finishes its start. That one reports no unavailable keys, which hides nothing."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '1024x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_2",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_2"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '0x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedKeysUnavailable",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "The disk of a standalone node is full."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="read_only"}', values: '0x9 1024x30'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedKeysUnavailable",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "The disk of a standalone node hangs, and the watchdog restarts the node again and again."
    interval: 1m
    input_series:
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x4 0 0 stale 0 0 stale 0 0 stale 0 0 stale 0 0 stale 0 0 stale'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '1x4 1 1 stale 1 1 stale 1 1 stale 1 1 stale 1 1 stale 1 1 stale'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x4 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNoNodeReady",alertstate="firing",job="estorajed",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNoNodeReady",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "A client keeps asking a node that is cut off for ten minutes. Later a node fails requests while it seems well."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '1024x10 0x30'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '1x40'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+600x40'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0x40'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_3",route="/{key}",method="GET",code="503"}', values: '0+300x10 3000x14 3300+300x15'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedErrorsHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedErrorsAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "The links of one node flap, and nginx keeps trying it. Later a second node is unsteady too."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '1x40'}
      - {series: 'estorajed_strict_ready{job="estorajed",instance="node_3"}', values: '0x19 1x20'}
      - {series: 'estorajed_fault{job="estorajed",instance="node_1",node="node_3",cause="unsteady"}', values: '1x40'}
      - {series: 'estorajed_fault{job="estorajed",instance="node_1",node="node_2",cause="unsteady"}', values: '_x20 1x20'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+600x40'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0x40'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_3",route="/{key}",method="GET",code="503"}', values: '0+60x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeHalfBroken",alertstate="firing",cause="unsteady",instance="node_3",job="estorajed",node="node_3",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeHalfBroken",alertstate="firing",cause="unsteady",instance="node_2",job="estorajed",node="node_2",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedNodeHalfBroken",alertstate="firing",cause="unsteady",instance="node_3",job="estorajed",node="node_3",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedErrorsAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedErrorsHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "Reads time out at a node that is cut off. Later that node is starved, and keeps its share of the requests."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '1024x10 0x30'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '1x40'}
      - {series: 'estorajed_coordinator_op_duration_seconds_count{job="estorajed",instance="node_1",op="get"}', values: '0+600x40'}
      - {series: 'estorajed_coordinator_op_duration_seconds_bucket{job="estorajed",instance="node_1",op="get",le="0.25"}', values: '0+600x40'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_count{job="estorajed",instance="node_1",phase="accept"}', values: '0x40'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_bucket{job="estorajed",instance="node_1",phase="accept",le="0.25"}', values: '0x40'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_count{job="estorajed",instance="node_1"}', values: '0x40'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_bucket{job="estorajed",instance="node_1",le="0.25"}', values: '0x40'}
      - {series: 'estorajed_coordinator_op_duration_seconds_count{job="estorajed",instance="node_3",op="get"}', values: '0+300x40'}
      - {series: 'estorajed_coordinator_op_duration_seconds_bucket{job="estorajed",instance="node_3",op="get",le="0.25"}', values: '0x40'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_count{job="estorajed",instance="node_3",phase="accept"}', values: '0x40'}
      - {series: 'estorajed_coordinator_quorum_duration_seconds_bucket{job="estorajed",instance="node_3",phase="accept",le="0.25"}', values: '0x40'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_count{job="estorajed",instance="node_3"}', values: '0x40'}
      - {series: 'estorajed_coordinator_turn_wait_seconds_bucket{job="estorajed",instance="node_3",le="0.25"}', values: '0x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedLatencyHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedLatencyAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A node that is cut off cannot repair a damaged copy. Later it reaches one of the two others."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_1",state="unavailable"}', values: '0x40'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_1"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x40'}
      - {series: 'estorajed_ring_impaired_partitions{job="estorajed",instance="node_3",state="unavailable"}', values: '1024x19 0x20'}
      - {series: 'estorajed_ring_size_partitions{job="estorajed",instance="node_3"}', values: '1024x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_3"}', values: '1x40'}
      - {series: 'estorajed_repair_blocked_keys{job="estorajed",instance="node_3",cause="silent"}', values: '1x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedRepairBlocked",alertstate="firing",cause="silent",instance="node_3",job="estorajed",severity="page"}', value: 1}

  - name: "No node is ready: for a minute, and then for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x5 0 1x5 0x30'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '7x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 6m, alertname: EstorajedNoNodeReady}
      - {eval_time: 16m, alertname: EstorajedNodeNotReady}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNoNodeReady",alertstate="firing",job="estorajed",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedNodeNotReady",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "All targets are down: during a restart of Prometheus, and for good."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x5 0x1 1x5 0x30'}
    alert_rule_test:
      - {eval_time: 7m, alertname: EstorajedNothingScraped}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNothingScraped",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "There are no targets at all."
    interval: 1m
    input_series:
      - {series: 'up{job="caddy",instance="balancer"}', values: '1x60'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNothingScraped",alertstate="firing",severity="page"}', value: 1}

  - name: "A node starts again and again. Another one is restarted three times by hand."
    interval: 1m
    input_series:
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0+120x60'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_2"}', values: '0x9 600x3 840x3 1080x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 3m, alertname: EstorajedNodeRestarts}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedNodeRestarts",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A node runs that Prometheus has no target for. Earlier, its target is missing only briefly."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_1"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_1"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '_x5 1x5 _x50'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EstorajedMetricsMissing}
      - {eval_time: 14m, alertname: EstorajedMetricsMissing}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedMetricsMissing",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "An upgrade takes an hour. The next one gets stuck."
    interval: 5m
    input_series:
      - {series: 'estorajed_build_info{job="estorajed",instance="node_1",version="v1",revision="r",go_version="go1.26"}', values: '1x5 _x200'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_1",version="v2",revision="r",go_version="go1.26"}', values: '_x5 1x20 _x200'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_1",version="v3",revision="r",go_version="go1.26"}', values: '_x26 1x200'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_2",version="v1",revision="r",go_version="go1.26"}', values: '1x11 _x200'}
      - {series: 'estorajed_build_info{job="estorajed",instance="node_2",version="v2",revision="r",go_version="go1.26"}', values: '_x11 1x200'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x200'}
    alert_rule_test:
      - {eval_time: 55m, alertname: EstorajedVersionsDiffer}
      - {eval_time: 7h, alertname: EstorajedVersionsDiffer}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 510m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedVersionsDiffer",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A clock is an hour ahead. Before, clocks are a second apart, as they are after a restart."
    interval: 1m
    input_series:
      - {series: 'estorajed_replica_clock_ahead_seconds{job="estorajed",instance="node_1"}', values: '5x20 3600x40'}
      - {series: 'estorajed_replica_clock_ahead_seconds{job="estorajed",instance="node_2"}', values: '0x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedClocksDiffer}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedClocksDiffer",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A clock is a second behind the median, and later a minute."
    interval: 1m
    input_series:
      - {series: 'estorajed_expiry_clock_offset_seconds{job="estorajed",instance="node_1"}', values: '-1x20 -60x40'}
      - {series: 'estorajed_expiry_clock_offset_seconds{job="estorajed",instance="node_2"}', values: '0x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedClockOffMedian}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedClockOffMedian",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The sweep catches up after a long stop. Later it falls behind for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_expiry_overdue_seconds{job="estorajed",instance="node_1"}', values: '3600-360x10 0x9 0+60x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: EstorajedExpiryBehind}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedExpiryBehind",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A cache evicts and stays near its quota. Files grow until they come near theirs."
    interval: 1m
    input_series:
      - {series: 'estorajed_prefix_quota_used_bytes{job="estorajed",instance="node_1",prefix="cache/"}', values: '94x60'}
      - {series: 'estorajed_prefix_quota_bytes{job="estorajed",instance="node_1",prefix="cache/"}', values: '100x60'}
      - {series: 'estorajed_prefix_quota_evicts{job="estorajed",instance="node_1",prefix="cache/"}', values: '1x60'}
      - {series: 'estorajed_prefix_quota_used_bytes{job="estorajed",instance="node_1",prefix="files/"}', values: '80x20 90x40'}
      - {series: 'estorajed_prefix_quota_bytes{job="estorajed",instance="node_1",prefix="files/"}', values: '100x60'}
      - {series: 'estorajed_prefix_quota_evicts{job="estorajed",instance="node_1",prefix="files/"}', values: '0x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedQuotaLow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedQuotaLow",alertstate="firing",job="estorajed",prefix="files/",severity="ticket"}', value: 1}

  - name: "A disk hangs for a moment, and later for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_state{job="estorajed",instance="node_1",state="disk_hung"}', values: '0x9 1 0x9 1x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x9 0 1x9 0x40'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x60'}
      - {series: 'estorajed_store_keys{job="estorajed",instance="node_1"}', values: '7x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 11m, alertname: EstorajedDiskHangs}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskHangs",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A node sets its logical clock back at once; later it starts with a wrong clock."
    interval: 1m
    input_series:
      - {series: 'estorajed_state{job="estorajed",instance="node_1",state="clock_ahead"}', values: '0x9 1 0x9 1x40'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x9 0 1x9 0x40'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x60'}
      - {series: 'estorajed_store_keys{job="estorajed",instance="node_1"}', values: '7x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 11m, alertname: EstorajedClockAhead}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedClockAhead",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A system clock jumps a month ahead for a moment, and later for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_replica_clock_ignored_step_seconds{job="estorajed",instance="node_1"}', values: '0x9 2592000 0x9 2592000x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 11m, alertname: EstorajedClockJumped}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedClockJumped",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "Connections: a peak, and a client that holds them all."
    interval: 1m
    input_series:
      - {series: 'estorajed_http_connections{job="estorajed",instance="node_1"}', values: '100x9 4096x2 4000x9 4096x40'}
      - {series: 'estorajed_http_connections_limit{job="estorajed",instance="node_1"}', values: '4096x70'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedConnectionsAtLimit}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedConnectionsAtLimit",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "One certificate expires in 29 days, another in 31, and a node has none."
    interval: 1m
    input_series:
      - {series: 'estorajed_tls_expiry_timestamp_seconds{job="estorajed",instance="node_1"}', values: '2505600x60'}
      - {series: 'estorajed_tls_expiry_timestamp_seconds{job="estorajed",instance="node_2"}', values: '2678400x60'}
      - {series: 'estorajed_tls_expiry_timestamp_seconds{job="estorajed",instance="node_3"}', values: '0x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EstorajedCertificateExpires}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedCertificateExpires",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "One balancer's certificate expires in 29 days. Another's was renewed, but a node that is cut off does not know."
    interval: 1m
    input_series:
      - {series: 'estorajed_balancer_tls_expiry_timestamp_seconds{job="estorajed",instance="node_1",balancer="h8"}', values: '2505600x60'}
      - {series: 'estorajed_balancer_tls_expiry_timestamp_seconds{job="estorajed",instance="node_1",balancer="h9"}', values: '2678400x60'}
      - {series: 'estorajed_balancer_tls_expiry_timestamp_seconds{job="estorajed",instance="node_2",balancer="h9"}', values: '86400x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EstorajedBalancerCertificateExpires}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerCertificateExpires",alertstate="firing",balancer="h8",job="estorajed",severity="ticket"}', value: 1}

  - name: "The last backup becomes 36 hours old after 20 minutes. A node that is cut off knows only an older one."
    interval: 1m
    input_series:
      - {series: 'estorajed_backup_timestamp_seconds{job="estorajed",instance="node_1"}', values: '-128400x60'}
      - {series: 'estorajed_backup_timestamp_seconds{job="estorajed",instance="node_2"}', values: '-300000x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 19m, alertname: EstorajedBackupsStopped}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBackupsStopped",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "File descriptors: a peak, and a leak."
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="estorajed",instance="node_1"}', values: '100x9 900x3 100x9 900x40'}
      - {series: 'process_max_fds{job="estorajed",instance="node_1"}', values: '1000x80'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 13m, alertname: EstorajedFileDescriptorsLow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedFileDescriptorsLow",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A request meets a bug."
    interval: 1m
    input_series:
      - {series: 'estorajed_http_panics_total{job="estorajed",instance="node_1"}', values: '0x70 1x200'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x200'}
    alert_rule_test:
      - {eval_time: 60m, alertname: EstorajedPanic}
      - {eval_time: 150m, alertname: EstorajedPanic}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedPanic",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A read finds a damaged file. An hour later that is over."
    interval: 1m
    input_series:
      - {series: 'estorajed_store_damages_total{job="estorajed",instance="node_1",detected_by="read"}', values: '0x70 1x200'}
      - {series: 'estorajed_store_damages_total{job="estorajed",instance="node_1",detected_by="scrub"}', values: '0x270'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 60m, alertname: EstorajedCopiesDamaged}
      - {eval_time: 150m, alertname: EstorajedCopiesDamaged}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedCopiesDamaged",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The scrub finds that files are gone."
    interval: 1m
    input_series:
      - {series: 'estorajed_store_scrub_suspect_leaves_total{job="estorajed",instance="node_1"}', values: '0x70 2x200'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 60m, alertname: EstorajedFilesVanished}
      - {eval_time: 150m, alertname: EstorajedFilesVanished}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedFilesVanished",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A damaged copy waits for a node that is being restarted, and another one for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_repair_blocked_keys{job="estorajed",instance="node_1",cause="silent"}', values: '0x5 1x2 0x60'}
      - {series: 'estorajed_repair_blocked_keys{job="estorajed",instance="node_1",cause="damaged"}', values: '0x20 3x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 8m, alertname: EstorajedRepairBlocked}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedRepairBlocked",alertstate="firing",cause="damaged",instance="node_1",job="estorajed",severity="page"}', value: 1}

  - name: "A node catches up within half an hour. The next time it does not. Differences from a node that is down do not count."
    interval: 5m
    input_series:
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_1",peer="node_2"}', values: '0x5 400x5 0x9 400x50'}
      - {series: 'estorajed_repair_differing_partitions{job="estorajed",instance="node_1",peer="node_3"}', values: '90x70'}
      - {series: 'estorajed_repair_catching_up{job="estorajed",instance="node_1"}', values: '0x5 1x5 0x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x80'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_3",peer="node_2"}', values: '1x80'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '0x80'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_2",peer="node_3"}', values: '1x80'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x80'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x80'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 60m, alertname: EstorajedCopiesDiffer}
      - {eval_time: 3h, alertname: EstorajedCopiesDiffer}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedCopiesDiffer",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedNodeCutOff",alertstate="firing",instance="node_1",job="estorajed",peer="node_3",severity="ticket"}', value: 1}

  - name: "One backlog shrinks after an outage. Another grows while its node is up, and still counts once its queue is full."
    interval: 1m
    input_series:
      - {series: 'estorajed_repair_hints_pending_keys{job="estorajed",instance="node_1",peer="node_2"}', values: '900-30x30 0x30'}
      - {series: 'estorajed_repair_hints_pending_keys{job="estorajed",instance="node_1",peer="node_3"}', values: '0+100x20 2000x40'}
      - {series: 'estorajed_repair_hints_dropped_total{job="estorajed",instance="node_1"}', values: '0x20 100+100x40'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_2"}', values: '1x60'}
      - {series: 'estorajed_peer_up{job="estorajed",instance="node_1",peer="node_3"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: EstorajedBacklogGrows}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBacklogGrows",alertstate="firing",job="estorajed",peer="node_3",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBacklogGrows",alertstate="firing",job="estorajed",peer="node_3",severity="ticket"}', value: 1}

  - name: "The scrub is nearly a day late, and then more than that. It was due 23 hours before the test begins."
    interval: 1m
    input_series:
      - {series: 'estorajed_store_scrub_due_timestamp_seconds{job="estorajed",instance="node_1"}', values: '-82800x240'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x240'}
    alert_rule_test:
      - {eval_time: 50m, alertname: EstorajedScrubOverdue}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedScrubOverdue",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "One node has many waiters during a restart, and one burst of gaps. Another stays full, and keeps falling behind."
    interval: 1m
    input_series:
      - {series: 'estorajed_watch_waiters{job="estorajed",instance="node_1",kind="poll"}', values: '5000x10 9900x9 5000x40'}
      - {series: 'estorajed_watch_waiters_limit{job="estorajed",instance="node_1",kind="poll"}', values: '10000x60'}
      - {series: 'estorajed_watch_waiters{job="estorajed",instance="node_2",kind="stream"}', values: '100x20 950x40'}
      - {series: 'estorajed_watch_waiters_limit{job="estorajed",instance="node_2",kind="stream"}', values: '1000x60'}
      - {series: 'estorajed_watch_gaps_total{job="estorajed",instance="node_1",cause="backlog"}', values: '0x10 500x50'}
      - {series: 'estorajed_watch_gaps_total{job="estorajed",instance="node_1",cause="start"}', values: '0+9x60'}
      - {series: 'estorajed_watch_gaps_total{job="estorajed",instance="node_2",cause="overflow"}', values: '0x20 1+1x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedWaitersNearLimit}
      - {eval_time: 20m, alertname: EstorajedWaitersFallBehind}
      - {eval_time: 35m, alertname: EstorajedWaitersFallBehind}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 55m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedWaitersNearLimit",alertstate="firing",instance="node_2",job="estorajed",kind="stream",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedWaitersFallBehind",alertstate="firing",instance="node_2",job="estorajed",severity="ticket"}', value: 1}

  - name: "One node builds its index in half an hour. Another loses each new index after a minute."
    interval: 1m
    input_series:
      - {series: 'estorajed_store_index_ready{job="estorajed",instance="node_1"}', values: '0x30 1x90'}
      - {series: 'estorajed_store_index_ready{job="estorajed",instance="node_2"}', values: '0x20 1 0x20 1 0x20 1 0x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x120'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x120'}
    alert_rule_test:
      - {eval_time: 55m, alertname: EstorajedIndexUnusable}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedIndexUnusable",alertstate="firing",instance="node_2",job="estorajed",severity="ticket"}', value: 1}

  - name: "A sync fails. The node is not ready then, which fires no second alert."
    interval: 1m
    input_series:
      - {series: 'estorajed_store_failed{job="estorajed",instance="node_1"}', values: '0x20 1x60'}
      - {series: 'estorajed_store_keys{job="estorajed",instance="node_1"}', values: '5000x80'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x20 0x60'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x80'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '1x80'}
      - {series: 'estorajed_start_timestamp_seconds{job="estorajed",instance="node_1"}', values: '0x80'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedSyncFailed}
      - {eval_time: 60m, alertname: EstorajedNodeNotReady}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 60m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedSyncFailed",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The disk is full. The alert for low disk space does not fire as well."
    interval: 1m
    input_series:
      - {series: 'estorajed_disk_size_bytes{job="estorajed",instance="node_1"}', values: '100e9x300'}
      - {series: 'estorajed_disk_free_bytes{job="estorajed",instance="node_1"}', values: '30e9x20 9e8x200'}
      - {series: 'estorajed_disk_reserve_bytes{job="estorajed",instance="node_1"}', values: '1e9x300'}
      - {series: 'estorajed_disk_inodes{job="estorajed",instance="node_1"}', values: '1e6x300'}
      - {series: 'estorajed_disk_free_inodes{job="estorajed",instance="node_1"}', values: '9e5x300'}
      - {series: 'estorajed_disk_reserve_inodes{job="estorajed",instance="node_1"}', values: '1e4x300'}
      - {series: 'estorajed_disk_full{job="estorajed",instance="node_1"}', values: '0x20 1x200'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedDiskFull}
      - {eval_time: 100m, alertname: EstorajedDiskLow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 100m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskFull",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The disk fills slowly, then so fast that it will be full within hours."
    interval: 1m
    input_series:
      - {series: 'estorajed_disk_size_bytes{job="estorajed",instance="node_1"}', values: '100e9x300'}
      - {series: 'estorajed_disk_free_bytes{job="estorajed",instance="node_1"}', values: '39e9-1e6x120 38e9-100e6x100'}
      - {series: 'estorajed_disk_reserve_bytes{job="estorajed",instance="node_1"}', values: '1e9x300'}
      - {series: 'estorajed_disk_inodes{job="estorajed",instance="node_1"}', values: '1e6x300'}
      - {series: 'estorajed_disk_free_inodes{job="estorajed",instance="node_1"}', values: '9e5x300'}
      - {series: 'estorajed_disk_reserve_inodes{job="estorajed",instance="node_1"}', values: '1e4x300'}
      - {series: 'estorajed_disk_full{job="estorajed",instance="node_1"}', values: '0x300'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 2h, alertname: EstorajedDiskLow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 205m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskLow",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The disk is nearly full, and stays so."
    interval: 1m
    input_series:
      - {series: 'estorajed_disk_size_bytes{job="estorajed",instance="node_1"}', values: '100e9x300'}
      - {series: 'estorajed_disk_free_bytes{job="estorajed",instance="node_1"}', values: '10e9x60 5e9x100'}
      - {series: 'estorajed_disk_reserve_bytes{job="estorajed",instance="node_1"}', values: '1e9x300'}
      - {series: 'estorajed_disk_inodes{job="estorajed",instance="node_1"}', values: '1e6x300'}
      - {series: 'estorajed_disk_free_inodes{job="estorajed",instance="node_1"}', values: '9e5x300'}
      - {series: 'estorajed_disk_reserve_inodes{job="estorajed",instance="node_1"}', values: '1e4x300'}
      - {series: 'estorajed_disk_full{job="estorajed",instance="node_1"}', values: '0x300'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 1h, alertname: EstorajedDiskLow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskLow",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "Inodes are nearly used up. Before, a tenth is left."
    interval: 1m
    input_series:
      - {series: 'estorajed_disk_size_bytes{job="estorajed",instance="node_1"}', values: '100e9x300'}
      - {series: 'estorajed_disk_free_bytes{job="estorajed",instance="node_1"}', values: '90e9x200'}
      - {series: 'estorajed_disk_reserve_bytes{job="estorajed",instance="node_1"}', values: '1e9x300'}
      - {series: 'estorajed_disk_inodes{job="estorajed",instance="node_1"}', values: '1e6x300'}
      - {series: 'estorajed_disk_free_inodes{job="estorajed",instance="node_1"}', values: '1e5x60 5e4x100'}
      - {series: 'estorajed_disk_reserve_inodes{job="estorajed",instance="node_1"}', values: '1e4x300'}
      - {series: 'estorajed_disk_full{job="estorajed",instance="node_1"}', values: '0x300'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 1h, alertname: EstorajedInodesLow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedInodesLow",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "One in twenty syncs is slow. A second node is as slow, but has one sync a minute. A third one is fast."
    interval: 1m
    input_series:
      - {series: 'estorajed_journal_sync_duration_seconds_count{job="estorajed",instance="node_1"}', values: '0+600x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_1",le="0.1"}', values: '0+570x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_1",le="0.25"}', values: '0+600x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_1",le="+Inf"}', values: '0+600x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_count{job="estorajed",instance="node_2"}', values: '0+1x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_2",le="0.1"}', values: '0x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_2",le="0.25"}', values: '0+1x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_2",le="+Inf"}', values: '0+1x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_count{job="estorajed",instance="node_3"}', values: '0+600x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_3",le="0.1"}', values: '0+600x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_3",le="0.25"}', values: '0+600x100'}
      - {series: 'estorajed_journal_sync_duration_seconds_bucket{job="estorajed",instance="node_3",le="+Inf"}', values: '0+600x100'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x100'}
      - {series: 'up{job="estorajed",instance="node_2"}', values: '1x100'}
      - {series: 'up{job="estorajed",instance="node_3"}', values: '1x100'}
    alert_rule_test:
      - {eval_time: 20m, alertname: EstorajedDiskSlow}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 60m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedDiskSlow",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The journal reaches its limit under a burst of writes, and then stays there."
    interval: 1m
    input_series:
      - {series: 'estorajed_journal_size_bytes{job="estorajed",instance="node_1"}', values: '10e6x5 64e6x4 10e6x5 64e6x40'}
      - {series: 'estorajed_journal_limit_bytes{job="estorajed",instance="node_1"}', values: '64e6x80'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 10m, alertname: EstorajedJournalFull}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedJournalFull",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "etcd elects a leader, and loses its quorum later."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_1"}', values: '1x5 0 1x5 0x30'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_2"}', values: '1x5 0 1x5 0x30'}
      - {series: 'estorajed_cluster_voters{job="estorajed",instance="node_1"}', values: '3x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x5 0 1x5 0x30'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '4x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 6m, alertname: EstorajedEtcdNoQuorum}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedEtcdNoQuorum",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "The etcd of a node fails and is back after some minutes. The next time it stays away."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_etcd_failed{job="estorajed",instance="node_1"}', values: '0x5 1x6 0x5 1x40'}
      - {series: 'estorajed_cluster_etcd_tries_total{job="estorajed",instance="node_1"}', values: '0x5 1+1x6 7x5 8x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 12m, alertname: EstorajedEtcdFailed}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedEtcdFailed",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "A damaged voter is replaced within a minute. The next alarm stays."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_etcd_alarms{job="estorajed",instance="node_1"}', values: '0x5 1 0x5 1x40'}
      - {series: 'estorajed_cluster_etcd_full{job="estorajed",instance="node_1"}', values: '0x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 7m, alertname: EstorajedEtcdAlarm}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedEtcdAlarm",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Tokens are switched on within three minutes. Later one node restarts without them."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_guard_gaps{job="estorajed",instance="node_1"}', values: '0x5 1x2 0x5 1x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 8m, alertname: EstorajedGuardsDiffer}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedGuardsDiffer",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A node refuses a wrong address, and later its own clone."
    interval: 1m
    input_series:
      - {series: 'estorajed_peer_refusals_total{job="estorajed",instance="node_1",reason="addressee"}', values: '0x5 3x55'}
      - {series: 'estorajed_peer_refusals_total{job="estorajed",instance="node_1",reason="clone"}', values: '0x20 1x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 15m, alertname: EstorajedCloneRefused}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedCloneRefused",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "etcd's file reaches its quota, and there is room again within a minute. The next time there is none."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_etcd_full{job="estorajed",instance="node_1"}', values: '0x5 1 0x5 1x40'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="estorajed",instance="node_1"}', values: '2147483648x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 6m, alertname: EstorajedEtcdFull}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedEtcdFull",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A node does not hear of changes: while a voter restarts, and then for good. It misses one change."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_2"}', values: '1x5 0x2 1x5 0x40'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '4x20 5x40'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_2"}', values: '4x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 8m, alertname: EstorajedClusterNotFollowed}
      - {eval_time: 40m, alertname: EstorajedEpochsDiffer}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedClusterNotFollowed",alertstate="firing",instance="node_2",job="estorajed",severity="ticket"}', value: 1}

  - name: "A new ring reaches one node a minute late, and the next one not at all."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'estorajed_cluster_has_leader{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '4x9 5x9 7x40'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_2"}', values: '4x10 5x50'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 10m, alertname: EstorajedEpochsDiffer}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedEpochsDiffer",alertstate="firing",instance="node_2",job="estorajed",severity="ticket"}', value: 1}

  - name: "Partitions move for an hour, and one node is always scraped before the others."
    interval: 1m
    input_series:
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x60'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_2"}', values: '1x60'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '10+30x60'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_2"}', values: '5+30x60'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 50m, alertname: EstorajedEpochsDiffer}

  - name: "Partitions take half an hour each, because there is much to copy. Later nothing is copied any more, and the moves do not end."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_oldest_move_seconds{job="estorajed",instance="node_1"}', values: '0x5 0+60x29 0+60x120'}
      - {series: 'estorajed_ring_oldest_move_seconds{job="estorajed",instance="node_2"}', values: '0x5 0+60x29 0+60x120'}
      - {series: 'estorajed_ring_moves_total{job="estorajed",instance="node_1",result="completed"}', values: '0x35 32x120'}
      - {series: 'estorajed_ring_moves_total{job="estorajed",instance="node_2",result="completed"}', values: '0x35 32x120'}
      - {series: 'estorajed_repair_value_bytes_total{job="estorajed",instance="node_2"}', values: '0x5 0+3e8x40 12e9x120'}
      - {series: 'estorajed_repair_keys_total{job="estorajed",instance="node_2",cause="round",result="taught"}', values: '0x5 0+60x40 2400+2x120'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x160'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_2"}', values: '1x160'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x160'}
    alert_rule_test:
      - {eval_time: 34m, alertname: EstorajedMoveStuck}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 100m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedMoveStuck",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Many small values are copied. A single move waits for long, while others end. A node that is cut off from etcd sees no move end."
    interval: 1m
    input_series:
      - {series: 'estorajed_ring_oldest_move_seconds{job="estorajed",instance="node_1"}', values: '0+60x120 0x120'}
      - {series: 'estorajed_ring_oldest_move_seconds{job="estorajed",instance="node_2"}', values: '0+60x240'}
      - {series: 'estorajed_ring_moves_total{job="estorajed",instance="node_1",result="completed"}', values: '0x60 0+1x60 60x120'}
      - {series: 'estorajed_ring_moves_total{job="estorajed",instance="node_2",result="completed"}', values: '0x60 0+1x60 60x120'}
      - {series: 'estorajed_repair_value_bytes_total{job="estorajed",instance="node_2"}', values: '0+5e5x60 3e7x180'}
      - {series: 'estorajed_repair_keys_total{job="estorajed",instance="node_2",cause="round",result="taught"}', values: '0+5000x60 3e5x180'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x240'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_2"}', values: '1x120 0x120'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x240'}
    alert_rule_test:
      - {eval_time: 55m, alertname: EstorajedMoveStuck}
      - {eval_time: 110m, alertname: EstorajedMoveStuck}
      - {eval_time: 200m, alertname: EstorajedMoveStuck}

  - name: "Moves are paused: for an hour's maintenance, for a day without anything to move, and then a drain waits for them."
    interval: 5m
    input_series:
      - {series: 'estorajed_ring_misplaced_partitions{job="estorajed",instance="node_1"}', values: '0x5 300x11 300-25x12 0x288 700x50'}
      - {series: 'estorajed_ring_moves_held{job="estorajed",instance="node_1"}', values: '0x5 1x11 0x12 1x400'}
      - {series: 'estorajed_cluster_connected{job="estorajed",instance="node_1"}', values: '1x400'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x400'}
    alert_rule_test:
      - {eval_time: 80m, alertname: EstorajedMovesHeld}
      - {eval_time: 3h, alertname: EstorajedMovesHeld}
      - {eval_time: 26h, alertname: EstorajedMovesHeld}
      - {eval_time: 28h, alertname: EstorajedMovesHeld}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedMovesHeld",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "A token file is broken and soon corrected. Later it stays broken."
    interval: 1m
    input_series:
      - {series: 'estorajed_http_token_file_refused{job="estorajed",instance="node_1"}', values: '0x5 1x3 0x10 1x30'}
      - {series: 'estorajed_http_token_file_refused{job="estorajed",instance="node_2"}', values: '0x50'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x50'}
    alert_rule_test:
      - {eval_time: 9m, alertname: EstorajedTokensRefused}
      - {eval_time: 16m, alertname: EstorajedTokensRefused}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedTokensRefused",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Three tokens are in use. One was made for a job of two hours, one expires in ten days, and one in a year."
    interval: 5m
    input_series:
      - {series: 'estorajed_token_expiry_timestamp_seconds{job="estorajed",instance="node_1",token="job"}', values: '7200x100'}
      - {series: 'estorajed_token_expiry_timestamp_seconds{job="estorajed",instance="node_1",token="ci"}', values: '864000x100'}
      - {series: 'estorajed_token_expiry_timestamp_seconds{job="estorajed",instance="node_1",token="shop"}', values: '31536000x100'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x100'}
    alert_rule_test:
      - {eval_time: 90m, alertname: EstorajedTokenExpires}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7h
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedTokenExpires",alertstate="firing",job="estorajed",severity="ticket",token="ci"}', value: 1}

  - name: "A node was given twice its weight, and its new partitions take a day to arrive."
    interval: 5m
    input_series:
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_1",role="primary"}', values: '341+1x288'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_1",role="primary"}', values: '682.6x288'}
      - {series: 'estorajed_ring_moving_partitions{job="estorajed",instance="node_1"}', values: '32x288'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x288'}
    alert_rule_test:
      - {eval_time: 10h, alertname: EstorajedRingImbalanced}

  - name: "A node was given twice its weight, but not twice its partitions. Another one is off by less than one of its few partitions."
    interval: 5m
    input_series:
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_1",role="primary"}', values: '341x200'}
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_1",role="replica"}', values: '683x200'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_1",role="primary"}', values: '682.6x200'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_1",role="replica"}', values: '1365.4x200'}
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_2",role="primary"}', values: '2x200'}
      - {series: 'estorajed_ring_partitions{job="estorajed",instance="node_2",role="replica"}', values: '0x200'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_2",role="primary"}', values: '1.6x200'}
      - {series: 'estorajed_ring_expected_partitions{job="estorajed",instance="node_2",role="replica"}', values: '0x200'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x200'}
    alert_rule_test:
      - {eval_time: 5h, alertname: EstorajedRingImbalanced}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 370m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedRingImbalanced",alertstate="firing",instance="node_1",job="estorajed",severity="ticket"}', value: 1}

  - name: "The collector is away for ten minutes, and later for good."
    interval: 1m
    input_series:
      - {series: 'estorajed_telemetry_spans_total{job="estorajed",instance="node_1",result="exported"}', values: '0+100x20 2000x10 2100+100x60 8000x90'}
      - {series: 'estorajed_telemetry_spans_total{job="estorajed",instance="node_1",result="failed"}', values: '0x20 0+100x10 1000x60 1100+100x90'}
      - {series: 'estorajed_telemetry_spans_total{job="estorajed",instance="node_1",result="dropped"}', values: '0x200'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 35m, alertname: EstorajedTracesLost}
      - {eval_time: 60m, alertname: EstorajedTracesLost}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 160m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedTracesLost",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "The balancer is restarted, and later it is down."
    interval: 1m
    input_series:
      - {series: 'up{job="caddy",instance="balancer"}', values: '1x5 0 1x5 0x30'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 6m, alertname: EstorajedBalancerDown}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerDown",alertstate="firing",job="caddy",severity="page"}', value: 1}

  - name: "The balancer ends, and its target vanishes."
    interval: 1m
    input_series:
      - {series: 'up{job="caddy",instance="balancer"}', values: '1x5 stale'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
      - {series: 'estorajed_cluster_members{job="estorajed",instance="node_1"}', values: '3x300'}
    alert_rule_test:
      - {eval_time: 7m, alertname: EstorajedBalancerDown}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 200m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerDown",alertstate="firing",job="caddy",severity="page"}', value: 1}

  - name: "One of three balancers is restarted, and later it is down. The target of another one vanishes."
    interval: 1m
    input_series:
      - {series: 'up{job="caddy",instance="balancer_1"}', values: '1x60'}
      - {series: 'up{job="caddy",instance="balancer_2"}', values: '1x5 0x3 1x10 0x40'}
      - {series: 'up{job="caddy",instance="balancer_3"}', values: '1x39 stale'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: EstorajedBalancerMissing}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerMissing",alertstate="firing",instance="balancer_2",job="caddy",severity="ticket"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerMissing",alertstate="firing",instance="balancer_2",job="caddy",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="EstorajedBalancerMissing",alertstate="firing",instance="balancer_3",job="caddy",severity="ticket"}', value: 1}

  - name: "A cluster and its balancer are replaced by a standalone node."
    interval: 1m
    input_series:
      - {series: 'up{job="caddy",instance="balancer"}', values: '1x5 stale'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x5 stale'}
      - {series: 'up{job="estorajed",instance="alone"}', values: '_x6 1x60'}
      - {series: 'estorajed_cluster_members{job="estorajed",instance="alone"}', values: '_x6 1x60'}
    alert_rule_test:
      - {eval_time: 30m, alertname: EstorajedBalancerDown}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}

  - name: "The balancer has one node left of two, and an unused spare name. Then it has none."
    interval: 1m
    input_series:
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy",instance="balancer",upstream="10.0.0.1:8000"}', values: '1x9 0x30'}
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy",instance="balancer",upstream="10.0.0.2:8000"}', values: '1x5 0x30'}
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy",instance="balancer",upstream="10.0.0.3:8000"}', values: '0x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 9m, alertname: EstorajedBalancerWithoutNodes}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerWithoutNodes",alertstate="firing",instance="balancer",job="caddy",severity="page"}', value: 1}

  - name: "Nodes fail, and the balancer passes their errors on. Later only the balancer fails."
    interval: 1m
    input_series:
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy",instance="balancer",handler="subroute",code="200",method="GET",server="srv0"}', values: '0+1000x60'}
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy",instance="balancer",handler="subroute",code="503",method="GET",server="srv0"}', values: '0+30x20 600x40'}
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy",instance="balancer",handler="subroute",code="502",method="PUT",server="srv0"}', values: '0x35 30+30x25'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+1000x60'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0+30x20 600x40'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 18m, alertname: EstorajedBalancerErrors}
      - {eval_time: 34m, alertname: EstorajedBalancerErrors}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerErrors",alertstate="firing",job="caddy",severity="page"}', value: 1}
          # The nodes have stopped failing, but their earlier errors still count in this alert's long windows.
          - {labels: 'ALERTS{alertname="EstorajedErrorsAboveTarget",alertstate="firing",job="estorajed",severity="ticket"}', value: 1}

  - name: "Half of the requests fail at the balancer, while 1 % fail at the nodes."
    interval: 1m
    input_series:
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy",instance="balancer",handler="subroute",code="200",method="GET",server="srv0"}', values: '0+1000x20'}
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy",instance="balancer",handler="subroute",code="502",method="GET",server="srv0"}', values: '0+1000x20'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="200"}', values: '0+1000x20'}
      - {series: 'estorajed_http_requests_total{job="estorajed",instance="node_1",route="/{key}",method="GET",code="503"}', values: '0+10x20'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerErrors",alertstate="firing",job="caddy",severity="page"}', value: 1}
          # This Prometheus has only ten minutes of data, so the alert's long windows hold nothing but these errors.
          - {labels: 'ALERTS{alertname="EstorajedErrorsHigh",alertstate="firing",job="estorajed",severity="page"}', value: 1}

  - name: "The balancer leaves a node out while that one starts, and later for good."
    interval: 1m
    input_series:
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy",instance="balancer",upstream="10.0.0.1:8000"}', values: '1x70'}
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy",instance="balancer",upstream="10.0.0.2:8000"}', values: '1x5 0x3 1x5 0x50'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_1"}', values: '1x70'}
      - {series: 'estorajed_ready{job="estorajed",instance="node_2"}', values: '1x5 0x2 1x60'}
      - {series: 'estorajed_ring_epoch{job="estorajed",instance="node_1"}', values: '1x70'}
      - {series: 'up{job="estorajed",instance="node_1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 9m, alertname: EstorajedBalancerLeavesOutNodes}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="EstorajedBalancerLeavesOutNodes",alertstate="firing",job="caddy",severity="ticket"}', value: 1}

  - name: "Of two healthy clusters, only one has a balancer."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed-a",instance="node_1"}', values: '1x30'}
      - {series: 'up{job="estorajed-b",instance="node_1"}', values: '1x30'}
      - {series: 'up{job="caddy-a",instance="balancer"}', values: '1x30'}
      - {series: 'estorajed_ready{job="estorajed-a",instance="node_1"}', values: '1x30'}
      - {series: 'estorajed_ready{job="estorajed-b",instance="node_1"}', values: '1x30'}
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy-a",instance="balancer",upstream="10.0.0.1:8000"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}

  - name: "Caddies that serve something else fail, whatever their jobs are called."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed-a",instance="node_1"}', values: '1x30'}
      - {series: 'estorajed_cluster_members{job="estorajed-a",instance="node_1"}', values: '3x30'}
      - {series: 'up{job="caddy",instance="www_1"}', values: '1x30'}
      - {series: 'up{job="caddy",instance="www_2"}', values: '0x30'}
      - {series: 'up{job="caddy-blog",instance="blog"}', values: '0x30'}
      - {series: 'up{job="caddy-wiki",instance="wiki"}', values: '1x5 stale'}
      - {series: 'up{job="website",instance="www"}', values: '1x30'}
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="caddy",instance="www_1",upstream="php:9000"}', values: '0x30'}
      - {series: 'caddy_reverse_proxy_upstreams_healthy{job="website",instance="www",upstream="php:9000"}', values: '0x30'}
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy",instance="www_1",handler="subroute",code="502"}', values: '0+60x30'}
      - {series: 'caddy_http_request_duration_seconds_count{job="website",instance="www",handler="subroute",code="502"}', values: '0+60x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}

  - name: "The targets of one of two clusters vanish."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed-a",instance="node_1"}', values: '1x40'}
      - {series: 'up{job="estorajed-b",instance="node_1"}', values: '1x10 stale'}
    alert_rule_test:
      - eval_time: 35m
        alertname: EstorajedNothingScraped
        exp_alerts:
          - exp_labels: {job: estorajed-b, severity: page}
            exp_annotations:
              summary: 'Prometheus gets metrics from 0 nodes: all are down, or it does not reach them.'
              description: 'No other alert of the cluster can fire meanwhile.'
              runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednothingscraped
              dashboard: /d/estorajed-cluster?viewPanel=10&var-job=estorajed-b

  - name: "The balancer of one cluster fails 10 % of the requests, while the nodes of another fail 20 %."
    interval: 1m
    input_series:
      - {series: 'up{job="estorajed-a",instance="node_1"}', values: '1x30'}
      - {series: 'up{job="estorajed-b",instance="node_1"}', values: '1x30'}
      - {series: 'up{job="caddy-a",instance="balancer"}', values: '1x30'}
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy-a",instance="balancer",handler="subroute",code="502"}', values: '0+100x30'}
      - {series: 'caddy_http_request_duration_seconds_count{job="caddy-a",instance="balancer",handler="subroute",code="200"}', values: '0+900x30'}
      - {series: 'estorajed_http_requests_total{job="estorajed-b",instance="node_1",route="/{key}",code="503"}', values: '0+2x30'}
      - {series: 'estorajed_http_requests_total{job="estorajed-b",instance="node_1",route="/{key}",code="200"}', values: '0+8x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: EstorajedBalancerErrors
        exp_alerts:
          - exp_labels: {job: caddy-a, severity: page}
            exp_annotations:
              summary: '10% of the requests fail at the balancer, and not at the nodes.'
              description: 'Clients get 502, 503 or 504, as nodes hang, drop connections or cannot be reached.'
              runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancererrors
              dashboard: /d/estorajed-caddy?viewPanel=10&var-job=estorajed-a
