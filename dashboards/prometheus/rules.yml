# Recording rules for the service level objectives, and one alert for each state in which an operator must act.
#
# Severities: 'page' means act now, as clients get errors or data may be lost; 'ticket' means act today.
# One bad node is a ticket, as long as the others serve all keys and the balancer can leave it out.
# Every alert has a section in ../RUNBOOK.md and a panel in Grafana.
#
# One cause can fire several alerts. For example, when a node is down, its keys also lack a copy. Each expression
# excludes cases that another alert reports for the same node. Alertmanager suppresses the remaining duplicates, using
# the inhibit_rules in the runbook.
#
# Each cluster is one scrape job, whose name begins with 'estorajed'. Its balancers are the job with 'caddy' in place of
# that word: 'estorajed' and 'caddy', or 'estorajed-shop' and 'caddy-shop'. Every expression keeps the label 'job', so
# that clusters stay apart. The label 'instance' must be the node's name.
groups:
  # Availability: over 30 days, 99.9 % of the requests on keys get no 5xx. Status 501 does not count as an error,
  # because it answers a request that no server could serve.
  # Latency: 99 % of the operations take at most 250 ms. A read is timed to its first byte. A write is timed in its
  # accept phase, which ends when a majority has it on disk. A write's whole duration is not used, because it includes
  # the client's upload. A wait of more than 250 ms behind other writes of the same key counts as one more slow
  # operation, even if the wait ends in 429. So does an upload that the replicas have held up; releases before 0.6 do
  # not count those.
  - name: estorajed-service-level
    rules:
      - record: estorajed:slo_requests:rate5m
        expr: sum by (job) (rate(estorajed_http_requests_total{route="/{key}"}[5m]))
      - record: estorajed:slo_errors:rate5m
        expr: sum by (job) (rate(estorajed_http_requests_total{route="/{key}",code=~"5..",code!="501"}[5m]))
      - record: estorajed:node_operations:rate5m
        expr: |
          sum by (job, instance) (rate(estorajed_coordinator_op_duration_seconds_count{op="get"}[5m]))
            + sum by (job, instance) (rate(estorajed_coordinator_quorum_duration_seconds_count{phase="accept"}[5m]))
            + sum by (job, instance) (rate(estorajed_coordinator_turn_wait_seconds_count[5m]))
            - sum by (job, instance) (rate(estorajed_coordinator_turn_wait_seconds_bucket{le="0.25"}[5m]))
            + (
              sum by (job, instance) (rate(estorajed_coordinator_slow_uploads_total[5m]))
                or 0 * sum by (job, instance) (rate(estorajed_coordinator_turn_wait_seconds_count[5m]))
            )
      - record: estorajed:node_slow:rate5m
        expr: |
          estorajed:node_operations:rate5m
            - sum by (job, instance) (rate(estorajed_coordinator_op_duration_seconds_bucket{op="get",le="0.25"}[5m]))
            - sum by (job, instance) (rate(estorajed_coordinator_quorum_duration_seconds_bucket{phase="accept",le="0.25"}[5m]))
      - record: estorajed:slo_operations:rate5m
        expr: sum by (job) (estorajed:node_operations:rate5m)
      - record: estorajed:slo_slow:rate5m
        expr: sum by (job) (estorajed:node_slow:rate5m)

      - record: estorajed:slo_errors:increase1h
        expr: sum by (job) (increase(estorajed_http_requests_total{route="/{key}",code=~"5..",code!="501"}[1h]))

      # The ratios of failed and of slow operations. They have no value while there are no requests.
      - record: estorajed:slo_errors:ratio_rate5m
        expr: estorajed:slo_errors:rate5m / (estorajed:slo_requests:rate5m > 0)
      - record: estorajed:slo_errors:ratio_rate30m
        expr: avg_over_time(estorajed:slo_errors:rate5m[30m]) / (avg_over_time(estorajed:slo_requests:rate5m[30m]) > 0)
      - record: estorajed:slo_errors:ratio_rate1h
        expr: avg_over_time(estorajed:slo_errors:rate5m[1h]) / (avg_over_time(estorajed:slo_requests:rate5m[1h]) > 0)
      - record: estorajed:slo_errors:ratio_rate2h
        expr: avg_over_time(estorajed:slo_errors:rate5m[2h]) / (avg_over_time(estorajed:slo_requests:rate5m[2h]) > 0)
      - record: estorajed:slo_errors:ratio_rate6h
        expr: avg_over_time(estorajed:slo_errors:rate5m[6h]) / (avg_over_time(estorajed:slo_requests:rate5m[6h]) > 0)
      - record: estorajed:slo_slow:ratio_rate5m
        expr: estorajed:slo_slow:rate5m / (estorajed:slo_operations:rate5m > 0)
      - record: estorajed:slo_slow:ratio_rate30m
        expr: avg_over_time(estorajed:slo_slow:rate5m[30m]) / (avg_over_time(estorajed:slo_operations:rate5m[30m]) > 0)
      - record: estorajed:slo_slow:ratio_rate1h
        expr: avg_over_time(estorajed:slo_slow:rate5m[1h]) / (avg_over_time(estorajed:slo_operations:rate5m[1h]) > 0)
      - record: estorajed:slo_slow:ratio_rate2h
        expr: avg_over_time(estorajed:slo_slow:rate5m[2h]) / (avg_over_time(estorajed:slo_operations:rate5m[2h]) > 0)
      - record: estorajed:slo_slow:ratio_rate6h
        expr: avg_over_time(estorajed:slo_slow:rate5m[6h]) / (avg_over_time(estorajed:slo_operations:rate5m[6h]) > 0)

  # Long windows change slowly, so they are computed less often.
  - name: estorajed-service-level-long
    interval: 1m
    rules:
      - record: estorajed:slo_errors:ratio_rate1d
        expr: avg_over_time(estorajed:slo_errors:rate5m[1d]) / (avg_over_time(estorajed:slo_requests:rate5m[1d]) > 0)
      - record: estorajed:slo_errors:ratio_rate3d
        expr: avg_over_time(estorajed:slo_errors:rate5m[3d]) / (avg_over_time(estorajed:slo_requests:rate5m[3d]) > 0)
      - record: estorajed:slo_errors:ratio_rate30d
        expr: avg_over_time(estorajed:slo_errors:rate5m[30d]) / (avg_over_time(estorajed:slo_requests:rate5m[30d]) > 0)
      - record: estorajed:slo_slow:ratio_rate1d
        expr: avg_over_time(estorajed:slo_slow:rate5m[1d]) / (avg_over_time(estorajed:slo_operations:rate5m[1d]) > 0)
      - record: estorajed:slo_slow:ratio_rate3d
        expr: avg_over_time(estorajed:slo_slow:rate5m[3d]) / (avg_over_time(estorajed:slo_operations:rate5m[3d]) > 0)
      - record: estorajed:slo_slow:ratio_rate30d
        expr: avg_over_time(estorajed:slo_slow:rate5m[30d]) / (avg_over_time(estorajed:slo_operations:rate5m[30d]) > 0)

  # Series that several alerts and dashboards use.
  - name: estorajed-derived
    rules:
      # The value is 1 while at least one other node can reach this node.
      - record: estorajed:node_up:max
        expr: max by (job, instance) (label_replace(max by (job, peer) (estorajed_peer_up), "instance", "$1", "peer", "(.+)"))
      # The share of the keys that a node cannot serve. It is the node's own view, so the cluster's share is the lowest.
      # A node that is not ready vouches for no key: while it starts, it reports 0.
      - record: estorajed:unavailable_keys:ratio
        expr: |
          sum by (job, instance) (estorajed_ring_impaired_partitions{state=~"unavailable|read_only"})
            / on (job, instance) (estorajed_ring_size_partitions > 0)
            unless on (job, instance) (
              sum by (job, instance) (estorajed_ring_impaired_partitions{state=~"unavailable|read_only"}) == 0
                and on (job, instance) estorajed_ready == 0
            )
      # The value is 1 if a node fails the strict probe or cannot serve some keys, while another node serves them all.
      - record: estorajed:node_left_out:bool
        expr: |
          max by (job, instance) (estorajed_ready == 0 or estorajed_strict_ready == 0 or estorajed:unavailable_keys:ratio > 0) >= bool 0
            and on (job) min by (job) (estorajed:unavailable_keys:ratio) == 0
            or 0 * max by (job, instance) (estorajed_ready)
      # The same, if it has lasted for a minute. It then holds until the node's errors have left the rates of 5 minutes.
      - record: estorajed:node_left_out:lately
        expr: max_over_time(min_over_time(estorajed:node_left_out:bool[1m])[7m:30s])
      # The ratios of failed and of slow operations, without those at nodes that are left out.
      - record: estorajed:slo_errors_in_rotation:ratio_rate5m
        expr: |
          sum by (job) (
            rate(estorajed_http_requests_total{route="/{key}",code=~"5..",code!="501"}[5m])
              unless on (job, instance) estorajed:node_left_out:lately == 1
          ) / (estorajed:slo_requests:rate5m > 0)
      - record: estorajed:slo_slow_in_rotation:ratio_rate5m
        expr: |
          sum by (job) (estorajed:node_slow:rate5m unless on (job, instance) estorajed:node_left_out:lately == 1)
            / (estorajed:slo_operations:rate5m > 0)
      # The number of partitions in which a node's copies differ from a peer's, summed over the peers that are up.
      - record: estorajed:differing_partitions:sum
        expr: sum by (job, instance) (estorajed_repair_differing_partitions and on (job, instance, peer) estorajed_peer_up == 1)
      # The fraction of the disk that can still be filled before the node refuses writes.
      - record: estorajed:disk_free:ratio
        expr: clamp_min(estorajed_disk_free_bytes - estorajed_disk_reserve_bytes, 0) / estorajed_disk_size_bytes
      - record: estorajed:disk_free_inodes:ratio
        expr: clamp_min(estorajed_disk_free_inodes - estorajed_disk_reserve_inodes, 0) / (estorajed_disk_inodes > 0)
      # The ratio is 1 if the node holds exactly the share of partitions that its weight and zone call for.
      - record: estorajed:ring_share:ratio
        expr: sum by (job, instance) (estorajed_ring_partitions) / (sum by (job, instance) (estorajed_ring_expected_partitions) > 0)

  # Burn rates: page if the 30-day error budget is spent at 14.4 or 6 times the sustainable rate; open a ticket at 3
  # times or 1 times that rate. The shorter windows check that the problem is still present. A minimum count keeps a few
  # errors under low traffic from firing an alert. A node that is left out spends the budget too, but does not page.
  - name: estorajed-alerts-service
    rules:
      - alert: EstorajedErrorsHigh
        expr: |
          (
            (estorajed:slo_errors:ratio_rate1h > 14.4 * 0.001 and estorajed:slo_errors:ratio_rate5m > 14.4 * 0.001)
              or (estorajed:slo_errors:ratio_rate6h > 6 * 0.001 and estorajed:slo_errors:ratio_rate30m > 6 * 0.001)
          )
            and estorajed:slo_errors_in_rotation:ratio_rate5m > 0.001
            and estorajed:slo_errors:increase1h > 10
        for: 2m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests of the last hours failed; the target is at most 0.1%.'
          description: 'At this rate the errors that are allowed in 30 days are used up within days.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajederrorshigh
          dashboard: '/d/estorajed-overview?viewPanel=33&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedErrorsAboveTarget
        expr: |
          (
            (estorajed:slo_errors:ratio_rate1d > 3 * 0.001 and estorajed:slo_errors:ratio_rate2h > 3 * 0.001)
              or (estorajed:slo_errors:ratio_rate3d > 0.001 and estorajed:slo_errors:ratio_rate6h > 0.001)
          )
            and estorajed:slo_errors:increase1h > 10
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'Over the last day or longer {{ $value | humanizePercentage }} of the requests failed; the target is at most 0.1%.'
          description: 'If it goes on, the service misses its target of 99.9% over 30 days.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajederrorsabovetarget
          dashboard: '/d/estorajed-overview?viewPanel=33&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedLatencyHigh
        expr: |
          (
            (estorajed:slo_slow:ratio_rate1h > 14.4 * 0.01 and estorajed:slo_slow:ratio_rate5m > 14.4 * 0.01)
              or (estorajed:slo_slow:ratio_rate6h > 6 * 0.01 and estorajed:slo_slow:ratio_rate30m > 6 * 0.01)
          )
            and estorajed:slo_slow_in_rotation:ratio_rate5m > 0.01
            and estorajed:slo_operations:rate5m > 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the reads and writes of the last hours took more than 250 ms; the target is at most 1%.'
          description: 'Time spent waiting for slow clients is not counted: the disks, the network or the processors of the nodes are slow.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedlatencyhigh
          dashboard: '/d/estorajed-latency?viewPanel=21&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedLatencyAboveTarget
        expr: |
          (
            (estorajed:slo_slow:ratio_rate1d > 3 * 0.01 and estorajed:slo_slow:ratio_rate2h > 3 * 0.01)
              or (estorajed:slo_slow:ratio_rate3d > 0.01 and estorajed:slo_slow:ratio_rate6h > 0.01)
          )
            and estorajed:slo_operations:rate5m > 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'Over the last day or longer {{ $value | humanizePercentage }} of the reads and writes took more than 250 ms; the target is at most 1%.'
          description: 'If it goes on, the service misses its target of 99% within 250 ms over 30 days.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedlatencyabovetarget
          dashboard: '/d/estorajed-latency?viewPanel=21&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedOverloaded
        expr: sum by (job) (rate(estorajed_http_requests_total{route="/{key}",code="429"}[5m])) / (estorajed:slo_requests:rate5m > 0) > 0.01
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests are turned away with 429.'
          description: 'The load on the cluster, or on a few keys, exceeds its capacity.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedoverloaded
          dashboard: '/d/estorajed-latency?viewPanel=6&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedWaitersNearLimit
        expr: estorajed_watch_waiters / estorajed_watch_waiters_limit > 0.9
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} holds {{ $value | humanizePercentage }} of its limit of waiters of the kind {{ $labels.kind }}.'
          description: 'At the limit, further long polls or streams get 429. Other requests are not affected.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedwaitersnearlimit
          dashboard: '/d/estorajed-waiters?viewPanel=11&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedWaitersFallBehind
        expr: sum by (job, instance) (increase(estorajed_watch_gaps_total{cause=~"overflow|backlog"}[10m])) > 3
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: 'Waiters at {{ $labels.instance }} fell behind the writes {{ $value | humanize }} times in 10 minutes.'
          description: 'They miss no last state, but hear of it late, and each time costs reads and lists.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedwaitersfallbehind
          dashboard: '/d/estorajed-waiters?viewPanel=21&var-job={{ $labels.job | urlquery }}'

  # A node counts as down if the other nodes report it as down. Prometheus's own 'up' metric is not enough, because a
  # stopped node's scrape target may disappear.
  - name: estorajed-alerts-nodes
    rules:
      - alert: EstorajedKeysUnavailable
        expr: min by (job) (estorajed:unavailable_keys:ratio) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the keys cannot be served, as too many of their copies are missing.'
          description: 'Too many copies are unreachable, lost, or on disks that take no writes. Writes fail, and reads may fail, too.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedkeysunavailable
          dashboard: '/d/estorajed-ring?viewPanel=22&var-job={{ $labels.job | urlquery }}'

      # The epoch check keeps the alert silent while a new cluster is forming, because its ring epoch is still 0.
      # The windows bridge restarts, such as those by the watchdog while a disk hangs.
      - alert: EstorajedNoNodeReady
        expr: |
          (sum by (job) (estorajed_ready) or sum by (job) (last_over_time(estorajed_ready[90s]))) == 0
            and on (job) max by (job) (max_over_time(estorajed_ring_epoch[90s])) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'The balancer has no node to send requests to. Nodes that are ready: {{ $value }}.'
          description: 'The nodes run, but /_ready answers 503 at each of them.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednonodeready
          dashboard: '/d/estorajed-cluster?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      # Targets from service discovery vanish when their nodes stop, so the rule considers all jobs seen in the last day.
      - alert: EstorajedNothingScraped
        expr: |
          (sum by (job) (up{job=~"estorajed.*"}) or 0 * sum by (job) (last_over_time(up{job=~"estorajed.*"}[1d]))) == 0
            or absent(last_over_time(up{job=~"estorajed.*"}[1d])) - 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: 'Prometheus gets metrics from {{ $value }} nodes: all are down, or it does not reach them.'
          description: 'No other alert of the cluster can fire meanwhile.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednothingscraped
          dashboard: '/d/estorajed-cluster?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedNodeDown
        expr: estorajed:node_up:max == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} is down. Nodes that reach it: {{ $value }}.'
          description: 'Keys are served from the other copies. One more node down may make keys unavailable.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednodedown
          dashboard: '/d/estorajed-cluster?viewPanel=11&var-job={{ $labels.job | urlquery }}'

      # One alert for each direction of a link between two nodes that others reach.
      - alert: EstorajedNodeCutOff
        expr: |
          (sum by (job, peer) (estorajed_peer_up) > 0) + on (job, peer) group_right ()
            (estorajed_peer_up == 0 unless on (job, instance) estorajed:node_up:max == 0)
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} cannot reach {{ $labels.peer }}. Nodes that can: {{ $value }}.'
          description: 'Check the routes and firewalls between the two, for the peer port. Requests at {{ $labels.instance }} may fail.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednodecutoff
          dashboard: '/d/estorajed-cluster?viewPanel=12&var-job={{ $labels.job | urlquery }}'

      # The nodes name the culprit themselves. A cut link has the alert above, unless it makes a node look down.
      - alert: EstorajedNodeHalfBroken
        expr: |
          label_replace(count by (job, node, cause, peers) (estorajed_fault), "instance", "$1", "node", "(.+)")
            unless on (job, instance, cause) label_replace(estorajed:node_up:max == 1, "cause", "cut", "", "")
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ if eq $labels.cause "cut" }}{{ $labels.peers }} cannot reach {{ $labels.instance }}, although it runs
            {{- else if eq $labels.cause "large_packets_lost" }}Large packets between {{ $labels.instance }} and {{ $labels.peers }} are lost
            {{- else if eq $labels.cause "foreign_ca" }}{{ $labels.instance }} has a certificate of another CA
            {{- else if eq $labels.cause "expired_certificate" }}The certificate of {{ $labels.instance }} has expired, or its clock is wrong
            {{- else if eq $labels.cause "bad_certificate" }}The certificate of {{ $labels.instance }} is refused
            {{- else if eq $labels.cause "slow_disk" }}The disk of {{ $labels.instance }} takes 300 ms or more for each sync
            {{- else if eq $labels.cause "pauses" }}{{ $labels.instance }} keeps standing still
            {{- else if eq $labels.cause "unhealthy_voter" }}The etcd of {{ $labels.instance }} is not healthy
            {{- else if eq $labels.cause "repair_stalled" }}The repair of {{ $labels.instance }} makes no progress
            {{- else if eq $labels.cause "cpu_shortage" }}{{ $labels.instance }} is short of processor time
            {{- else if eq $labels.cause "no_descriptors" }}{{ $labels.instance }} has run out of file descriptors
            {{- else if eq $labels.cause "lookup_failed" }}Lookups of names fail between {{ $labels.instance }} and {{ $labels.peers }}
            {{- else if eq $labels.cause "slow_link" }}Messages between {{ $labels.instance }} and {{ $labels.peers }} are late or lost
            {{- else if eq $labels.cause "unsteady" }}{{ $labels.instance }} keeps dropping out{{ with $labels.peers }} for {{ . }}{{ end }}
            {{- else }}{{ $labels.instance }} has the fault {{ $labels.cause }}{{ end }}. Nodes that say so: {{ $value }}.
          description: 'Stop no other node. The command ''estorajed status'' and the runbook have the next step.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednodehalfbroken
          dashboard: '/d/estorajed-cluster?viewPanel=13&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedCopiesMissing
        expr: |
          max by (job) (
            sum by (job, instance) (estorajed_ring_impaired_partitions{state=~"degraded|damaged"})
              / on (job, instance) estorajed_ring_size_partitions
          ) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the keys are missing a copy.'
          description: 'A copy is unreachable, lost, damaged or still being filled. One more failure may make the keys unavailable.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedcopiesmissing
          dashboard: '/d/estorajed-ring?viewPanel=22&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedNodeNotReady
        expr: |
          time() - estorajed_start_timestamp_seconds
            and on (job, instance) estorajed_ready == 0
            unless on (job, instance) estorajed_store_failed == 1
            unless on (job, instance) estorajed_state{state=~"disk_hung|clock_ahead"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} runs, but does not serve; it was started {{ $value | humanizeDuration }} ago.'
          description: 'Its /_ready says what it waits for. The other nodes serve its keys.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednodenotready
          dashboard: '/d/estorajed-cluster?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedNodeRestarts
        expr: changes(estorajed_start_timestamp_seconds[30m]) > 3
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} was started {{ $value }} times within 30 minutes.'
          description: 'The node keeps crashing or being stopped.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajednoderestarts
          dashboard: '/d/estorajed-runtime?viewPanel=13&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedMetricsMissing
        expr: |
          1 + max by (job) (sum by (job, instance) (estorajed_peer_up))
            - on (job) count by (job) (up{job=~"estorajed.*"} == 1) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'Nodes that run, but give Prometheus no metrics: {{ $value }}.'
          description: 'Alerts about these nodes cannot fire.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedmetricsmissing
          dashboard: '/d/estorajed-cluster?viewPanel=1&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedVersionsDiffer
        expr: count by (job) (count by (job, version) (estorajed_build_info)) > 1
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} versions have run side by side for 6 hours.'
          description: 'An upgrade got stuck.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedversionsdiffer
          dashboard: '/d/estorajed-runtime?viewPanel=4&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedClockJumped
        expr: estorajed_replica_clock_ignored_step_seconds > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: 'The system clock of {{ $labels.instance }} has jumped {{ $value | humanizeDuration }} ahead.'
          description: 'The node ignores the jump and serves. Correct the clock before the node restarts.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedclockjumped
          dashboard: '/d/estorajed-cluster?viewPanel=50&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedClockAhead
        expr: estorajed_store_keys and on (job, instance) estorajed_state{state="clock_ahead"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} has left the rotation, as its clock is over a day ahead; it holds {{ $value }} keys.'
          description: 'The other nodes serve these keys. Correct the clock, and the node returns by itself.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedclockahead
          dashboard: '/d/estorajed-cluster?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedConnectionsAtLimit
        expr: estorajed_http_connections >= estorajed_http_connections_limit
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} has reached its limit of {{ $value }} connections.'
          description: 'Further connections are closed after one request, and may get 429.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedconnectionsatlimit
          dashboard: '/d/estorajed-runtime?viewPanel=15&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedClocksDiffer
        expr: max by (job) (estorajed_replica_clock_ahead_seconds) > 30
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The clocks of the nodes are {{ $value | humanizeDuration }} apart.'
          description: 'No write is at risk, but deleted keys keep their files longer, and keys with a ttl depend on the other clocks. If the skew exceeds a day, nodes refuse each other.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedclocksdiffer
          dashboard: '/d/estorajed-cluster?viewPanel=50&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedClockOffMedian
        expr: abs(estorajed_expiry_clock_offset_seconds) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off the median of the nodes.'
          description: 'One wrong clock makes no key expire early, but a second one can.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedclockoffmedian
          dashboard: '/d/estorajed-expiry?viewPanel=20&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedExpiryBehind
        expr: estorajed_expiry_overdue_seconds > 300
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} has not swept a key that was due {{ $value | humanizeDuration }} ago.'
          description: 'Reads do not get expired keys, but these keys take up disk space and appear in lists.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedexpirybehind
          dashboard: '/d/estorajed-expiry?viewPanel=11&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedQuotaLow
        # A quota that evicts is meant to stay near 90 %.
        expr: |
          max by (job, prefix) (
            estorajed_prefix_quota_used_bytes / estorajed_prefix_quota_bytes > 0.85 + 0.13 * estorajed_prefix_quota_evicts
          )
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'The prefix {{ $labels.prefix }} uses {{ $value | humanizePercentage }} of its quota.'
          description: 'At 100 % its writes get 413. Other prefixes are not affected.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedquotalow
          dashboard: '/d/estorajed-prefixes?viewPanel=11&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedCertificateExpires
        expr: (estorajed_tls_expiry_timestamp_seconds > 0) - time() < 30 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The certificate of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}.'
          description: 'After that, clients, load balancers and other nodes refuse it.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedcertificateexpires
          dashboard: '/d/estorajed-runtime?viewPanel=16&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedBalancerCertificateExpires
        expr: max by (job, balancer) (estorajed_balancer_tls_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The certificate of the balancer on {{ $labels.balancer }} expires in {{ $value | humanizeDuration }}.'
          description: 'After that, clients refuse it.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancercertificateexpires
          dashboard: '/d/estorajed-runtime?viewPanel=17&var-job={{ $labels.job | urlquery }}'

      # The nodes remember the last backup, so this fires even if the machine that made it is gone.
      - alert: EstorajedBackupsStopped
        expr: time() - max by (job) (estorajed_backup_timestamp_seconds) > 36 * 3600
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The last verified backup is {{ $value | humanizeDuration }} old.'
          description: 'Later writes would not survive the loss of the cluster.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbackupsstopped
          dashboard: '/d/estorajed-runtime?viewPanel=18&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedFileDescriptorsLow
        expr: process_open_fds{job=~"estorajed.*"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.'
          description: 'Without free ones it refuses connections and cannot open files.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedfiledescriptorslow
          dashboard: '/d/estorajed-runtime?viewPanel=15&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedTokensRefused
        expr: sum by (job) (estorajed_http_token_file_refused) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'An edit of the token file or the rules has no effect on {{ $value }} nodes.'
          description: 'The file is broken, or the cluster holds the tokens. A token that was removed from the file may still work.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedtokensrefused
          dashboard: '/d/estorajed-latency?viewPanel=36&var-job={{ $labels.job | urlquery }}'

      # Short-lived tokens have no such series. Nodes of 0.6 report them too, so the alert waits until most have expired.
      - alert: EstorajedTokenExpires
        expr: max by (job, token) (estorajed_token_expiry_timestamp_seconds) - time() > 0 < 14 * 86400
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: 'The token {{ $labels.token }} is in use, and expires in {{ $value | humanizeDuration }}.'
          description: 'After that, its clients get 401.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedtokenexpires
          dashboard: '/d/estorajed-latency?viewPanel=37&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedPanic
        expr: round(sum by (job, instance) (increase(estorajed_http_panics_total[1h]))) > 0
        labels: {severity: ticket}
        annotations:
          summary: 'Requests that hit a bug at {{ $labels.instance }} and got 500: {{ $value }}.'
          description: 'The log has the stack. The node goes on.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedpanic
          dashboard: '/d/estorajed-runtime?viewPanel=5&var-job={{ $labels.job | urlquery }}'

  # Copies that are damaged, or differ.
  - name: estorajed-alerts-data
    rules:
      - alert: EstorajedCopiesDamaged
        expr: |
          round(sum by (job, instance) (increase(estorajed_store_damages_total[1h]))) > 0
            or estorajed_store_damaged_files > 0
        labels: {severity: ticket}
        annotations:
          summary: 'Damaged files on {{ $labels.instance }}, found within an hour or still there: {{ $value }}.'
          description: 'They are repaired automatically from the other copies. The disk may be failing.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedcopiesdamaged
          dashboard: '/d/estorajed-repair?viewPanel=30&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedFilesVanished
        expr: |
          round(increase(estorajed_store_scrub_suspect_leaves_total[1h])) > 0
            or estorajed_store_suspect_leaves > 0
        labels: {severity: ticket}
        annotations:
          summary: 'Files vanished from {{ $labels.instance }}. Parts of folders affected: {{ $value }}.'
          description: 'Somebody, or something, changed the data directory.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedfilesvanished
          dashboard: '/d/estorajed-repair?viewPanel=32&var-job={{ $labels.job | urlquery }}'

      # To a node that is cut off, all others are silent. They still serve its keys.
      - alert: EstorajedRepairBlocked
        expr: |
          estorajed_repair_blocked_keys > 0
            unless (estorajed_repair_blocked_keys{cause="silent"} and on (job, instance) estorajed:node_left_out:bool == 1)
        for: 10m
        labels: {severity: page}
        annotations:
          summary: 'Damaged keys on {{ $labels.instance }} that cannot be repaired, as other copies are {{ $labels.cause }}: {{ $value }}.'
          description: 'Most likely these keys answer 503.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedrepairblocked
          dashboard: '/d/estorajed-repair?viewPanel=31&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedCopiesDiffer
        expr: |
          max by (job) (estorajed:differing_partitions:sum) > 0
            or max by (job) (estorajed:differing_partitions:sum) and on (job) max by (job) (estorajed_repair_catching_up) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: 'Copies have differed for 2 hours. Partitions that differ: {{ $value }}.'
          description: 'Reads are correct, as a majority answers them. But some copies are out of date.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedcopiesdiffer
          dashboard: '/d/estorajed-repair?viewPanel=11&var-job={{ $labels.job | urlquery }}'

      # Hints also pile up for a node that is down. Once their queue is full, they are dropped and no longer grow.
      - alert: EstorajedBacklogGrows
        expr: |
          sum by (job, peer) (
            estorajed_repair_hints_pending_keys > 0
              and (delta(estorajed_repair_hints_pending_keys[5m]) > 0 or estorajed_repair_hints_pending_keys and on (job, instance) rate(estorajed_repair_hints_dropped_total[5m]) > 0)
              and estorajed_peer_up == 1
          )
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.peer }} takes writes more slowly than they come. Keys that it lacks: {{ $value }}.'
          description: 'The node is up, but its link or its disk is too slow. More and more keys have one copy less.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbackloggrows
          dashboard: '/d/estorajed-repair?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedScrubOverdue
        expr: time() - (estorajed_store_scrub_due_timestamp_seconds != 0) > 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: 'The scrub of {{ $labels.instance }} is {{ $value | humanizeDuration }} late.'
          description: 'Damage to files that nobody reads is found late, or not at all.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedscruboverdue
          dashboard: '/d/estorajed-store?viewPanel=40&var-job={{ $labels.job | urlquery }}'

      # The average also catches an index that is lost again soon after each build.
      - alert: EstorajedIndexUnusable
        expr: avg_over_time(estorajed_store_index_ready[10m]) < 0.5
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} had a usable index of keys for {{ $value | humanizePercentage }} of the last 10 minutes.'
          description: 'This has lasted an hour. The node serves keys, but takes no part in lists. Lists and backups fail if too few other nodes answer.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedindexunusable
          dashboard: '/d/estorajed-store?viewPanel=70&var-job={{ $labels.job | urlquery }}'

  # The disk under the data directory.
  - name: estorajed-alerts-disk
    rules:
      - alert: EstorajedSyncFailed
        expr: estorajed_store_keys and on (job, instance) estorajed_store_failed == 1
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} takes no more writes, as its disk failed; it holds {{ $value }} keys.'
          description: 'The other nodes serve these keys. This node does not recover by itself.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedsyncfailed
          dashboard: '/d/estorajed-store?viewPanel=4&var-job={{ $labels.job | urlquery }}'

      # This alert fires early, because the watchdog may end the node, and with it the metric that names the cause.
      - alert: EstorajedDiskHangs
        expr: estorajed_store_keys and on (job, instance) estorajed_state{state="disk_hung"} == 1
        for: 15s
        labels: {severity: ticket}
        annotations:
          summary: 'The disk of {{ $labels.instance }} does not answer; it holds {{ $value }} keys.'
          description: 'The node has left the rotation, and returns when the disk answers. The other nodes serve these keys.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajeddiskhangs
          dashboard: '/d/estorajed-cluster?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      # One full disk makes no request fail. Once writes have no quorum, EstorajedKeysUnavailable pages.
      - alert: EstorajedDiskFull
        expr: estorajed_disk_free_bytes and on (job, instance) estorajed_disk_full == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} refuses writes, as its disk is full: {{ $value | humanize1024 }}B are left for deletes.'
          description: 'Once a majority of a key''s nodes is full, its writes answer 507. Reads and deletes go on.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajeddiskfull
          dashboard: '/d/estorajed-store?viewPanel=4&var-job={{ $labels.job | urlquery }}'

      # A few minutes of samples are too few for a prediction, so the rule requires a sample from an hour ago.
      - alert: EstorajedDiskLow
        expr: |
          (
            estorajed:disk_free:ratio < 0.05
              or (
                estorajed:disk_free:ratio < 0.4
                  and on (job, instance) predict_linear(estorajed_disk_free_bytes[6h], 86400) < estorajed_disk_reserve_bytes
                  and on (job, instance) estorajed_disk_free_bytes offset 1h
              )
          )
            unless on (job, instance) estorajed_disk_full == 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is left.'
          description: 'It is nearly full, or will be within a day. Then writes are refused.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajeddisklow
          dashboard: '/d/estorajed-store?viewPanel=10&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedInodesLow
        expr: |
          (
            estorajed:disk_free_inodes:ratio < 0.05
              or (
                estorajed:disk_free_inodes:ratio < 0.4
                  and on (job, instance) predict_linear(estorajed_disk_free_inodes[6h], 86400) < estorajed_disk_reserve_inodes
                  and on (job, instance) estorajed_disk_free_inodes offset 1h
              )
          )
            unless on (job, instance) estorajed_disk_full == 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the inodes of {{ $labels.instance }} are left.'
          description: 'Each key takes one. They are nearly used up, or will be within a day. Then writes are refused.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedinodeslow
          dashboard: '/d/estorajed-store?viewPanel=11&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(estorajed_journal_sync_duration_seconds_bucket[10m]))) > 0.1
            and on (job, instance) rate(estorajed_journal_sync_duration_seconds_count[10m]) > 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: 'One in a hundred syncs of the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more.'
          description: 'Each write waits for such a sync at a majority of its nodes.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajeddiskslow
          dashboard: '/d/estorajed-store?viewPanel=20&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedJournalFull
        expr: estorajed_journal_size_bytes / estorajed_journal_limit_bytes > 0.95
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The journal of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its limit; writes wait at the limit.'
          description: 'The disk does not keep up with the writes, or checkpoints fail.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedjournalfull
          dashboard: '/d/estorajed-store?viewPanel=22&var-job={{ $labels.job | urlquery }}'

  # etcd, membership and the ring. Keys are still served during these alerts.
  - name: estorajed-alerts-cluster
    rules:
      - alert: EstorajedEtcdNoQuorum
        expr: max by (job) (estorajed_cluster_voters) and on (job) max by (job) (estorajed_cluster_has_leader) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'etcd has no quorum among its {{ $value }} voters.'
          description: 'Members and ring cannot change. Keys are served.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedetcdnoquorum
          dashboard: '/d/estorajed-cluster?viewPanel=20&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedEtcdFailed
        expr: estorajed_cluster_etcd_tries_total and on (job, instance) estorajed_cluster_etcd_failed == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'The etcd of {{ $labels.instance }} does not run. Restart attempts: {{ $value }}.'
          description: 'The node serves keys and asks the other voters. One fewer voter is available for the quorum.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedetcdfailed
          dashboard: '/d/estorajed-cluster?viewPanel=30&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedEtcdAlarm
        expr: max by (job) (estorajed_cluster_etcd_alarms) > 0 unless on (job) max by (job) (estorajed_cluster_etcd_full) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Alarms of etcd that do not clear: {{ $value }}.'
          description: 'Members and ring cannot change. Keys are served.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedetcdalarm
          dashboard: '/d/estorajed-cluster?viewPanel=36&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedGuardsDiffer
        expr: max by (job) (estorajed_cluster_guard_gaps) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Guards that only some nodes demand of clients: {{ $value }}.'
          description: 'All keys can be reached without a token, TLS or a client certificate, although other nodes demand it.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedguardsdiffer
          dashboard: '/d/estorajed-cluster?viewPanel=37&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedCloneRefused
        expr: round(sum by (job, instance) (increase(estorajed_peer_refusals_total{reason="clone"}[1h]))) > 0
        labels: {severity: ticket}
        annotations:
          summary: 'Starts of a clone of {{ $labels.instance }} in the last hour: {{ $value }}.'
          description: 'The clone was refused. It could take the place of the node while that is stopped.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedclonerefused
          dashboard: '/d/estorajed-cluster?viewPanel=44&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedEtcdFull
        expr: max by (job) (etcd_mvcc_db_total_size_in_bytes) and on (job) max by (job) (estorajed_cluster_etcd_full) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'etcd takes no changes, as its file of {{ $value | humanize1024 }}B reached the quota.'
          description: 'Members and ring cannot change. Keys are served. The leader''s node should have freed space within seconds.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedetcdfull
          dashboard: '/d/estorajed-cluster?viewPanel=24&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedClusterNotFollowed
        expr: |
          estorajed_ring_epoch
            and on (job, instance) estorajed_cluster_connected == 0
            and on (job) max by (job) (estorajed_cluster_has_leader) == 1
            unless on (job, instance) estorajed:node_up:max == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} is cut off from etcd and uses epoch {{ $value }} of the ring.'
          description: 'It receives no membership or ring updates. Keys are served.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedclusternotfollowed
          dashboard: '/d/estorajed-cluster?viewPanel=5&var-job={{ $labels.job | urlquery }}'

      # While partitions move, the ring epoch grows every few seconds. Nodes are scraped at different moments, so even
      # healthy nodes show different epochs. A node therefore counts as behind only if its epoch is lower than another
      # node's was a minute ago.
      - alert: EstorajedEpochsDiffer
        expr: |
          max by (job) (estorajed_ring_epoch offset 1m) - on (job) group_right () (estorajed_ring_epoch > 0) > 0
            unless on (job, instance) estorajed_cluster_connected == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} uses an older ring than others. Epochs behind: {{ $value }}.'
          description: 'It refuses to work with the other nodes on partitions that have moved since.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedepochsdiffer
          dashboard: '/d/estorajed-ring?viewPanel=23&var-job={{ $labels.job | urlquery }}'

      # A move that is still copying data is not stuck: large partitions take hours, and longer under client load. Nodes
      # that are cut off from etcd are ignored, because they do not see moves finish.
      - alert: EstorajedMoveStuck
        expr: |
          max by (job) (estorajed_ring_oldest_move_seconds * on (job, instance) estorajed_cluster_connected) > 900
            and on (job) max by (job) (increase(estorajed_ring_moves_total{result="completed"}[15m])) == 0
            unless on (job) sum by (job) (rate(estorajed_repair_keys_total{result=~"taught|settled"}[15m])) > 10
            unless on (job) sum by (job) (rate(estorajed_repair_value_bytes_total[15m])) > 1e6
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'A partition has been moving for {{ $value | humanizeDuration }}, and almost nothing is being copied.'
          description: 'Keys are served. Writes to partitions that move need a majority of the old and of the new nodes.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedmovestuck
          dashboard: '/d/estorajed-ring?viewPanel=38&var-job={{ $labels.job | urlquery }}'

      - alert: EstorajedMovesHeld
        expr: |
          max by (job) (
            estorajed_ring_misplaced_partitions
              * on (job, instance) estorajed_ring_moves_held
              * on (job, instance) estorajed_cluster_connected
          ) > 0
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: 'Moves have been held for 2 hours. Partitions that wait for them: {{ $value }}.'
          description: 'Somebody paused or canceled all moves, and may have forgotten it. Keys are served.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedmovesheld
          dashboard: '/d/estorajed-ring?viewPanel=36&var-job={{ $labels.job | urlquery }}'

      # Imbalance is expected while partitions move, so the alert stays silent then.
      - alert: EstorajedRingImbalanced
        expr: |
          (estorajed:ring_share:ratio > 1.1 or estorajed:ring_share:ratio < 0.9)
            and on (job, instance) abs(sum by (job, instance) (estorajed_ring_partitions) - sum by (job, instance) (estorajed_ring_expected_partitions)) > 1
            unless on (job) max by (job) (estorajed_ring_moving_partitions) > 0
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} holds {{ $value | humanizePercentage }} of the partitions that it should.'
          description: 'Partitions are not moving to match the weights and zones of the nodes.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedringimbalanced
          dashboard: '/d/estorajed-ring?viewPanel=10&var-job={{ $labels.job | urlquery }}'

  # The trace collector and the load balancers.
  - name: estorajed-alerts-around
    rules:
      # The value is 1 if a Caddy job belongs to a cluster, which the label cluster_job names. It is 0 for a Caddy that
      # serves something else.
      - record: estorajed:balancer_has_cluster:bool
        expr: |
          label_replace(
            label_replace(group by (job) (last_over_time(up{job=~"estorajed.*"}[1d])), "job", "caddy$1", "job", "estorajed(.*)")
              * on (job) group by (job) (last_over_time(up{job=~"caddy.*"}[1d]))
              or 0 * group by (job) (last_over_time(up{job=~"caddy.*"}[1d])),
            "cluster_job", "estorajed$1", "job", "caddy(.*)"
          )

      - alert: EstorajedTracesLost
        expr: |
          sum by (job) (rate(estorajed_telemetry_spans_total{result=~"failed|dropped"}[15m]))
            / (sum by (job) (rate(estorajed_telemetry_spans_total{result=~"exported|failed|dropped"}[15m])) > 0) > 0.05
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the traces'' spans are lost.'
          description: 'The collector is unreachable or too slow. Requests are not affected.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedtraceslost
          dashboard: '/d/estorajed-runtime?viewPanel=21&var-job={{ $labels.job | urlquery }}'

      # A target discovered by DNS disappears when its balancer stops, so the rule considers all balancers seen in the
      # last day. A standalone node needs no balancer.
      - alert: EstorajedBalancerDown
        expr: |
          (
            sum by (job) (up{job=~"caddy.*"}) == 0
              or (
                0 * sum by (job) (last_over_time(up{job=~"caddy.*"}[1d]))
                  and on (job) label_replace(max by (job) (estorajed_cluster_members), "job", "caddy$1", "job", "estorajed(.*)") > 1
                  unless on (job) up{job=~"caddy.*"}
              )
          )
            unless on (job) estorajed:balancer_has_cluster:bool == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'Clients get no connection. Balancers that answer: {{ $value }}.'
          description: 'The nodes may be healthy.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancerdown
          dashboard: '/d/estorajed-caddy?viewPanel=1&var-job={{ $labels.job | reReplaceAll "^caddy" "estorajed" | urlquery }}'

      # Fires for each balancer that was seen in the last day but does not answer now. The value is the number of
      # balancers that still answer. If none does, EstorajedBalancerDown fires.
      - alert: EstorajedBalancerMissing
        expr: |
          0 * sum by (job, instance) (last_over_time(up{job=~"caddy.*"}[1d]))
            + on (job) group_left () count by (job) (up{job=~"caddy.*"} == 1)
            unless on (job, instance) up{job=~"caddy.*"} == 1
            unless on (job) estorajed:balancer_has_cluster:bool == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The balancer {{ $labels.instance }} is down. Balancers that still answer: {{ $value }}.'
          description: 'Clients that are sent to it get no connection. The others carry its load.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancermissing
          dashboard: '/d/estorajed-caddy?viewPanel=20&var-job={{ $labels.job | reReplaceAll "^caddy" "estorajed" | urlquery }}'

      - alert: EstorajedBalancerWithoutNodes
        expr: |
          sum by (job, instance) (caddy_reverse_proxy_upstreams_healthy{job=~"caddy.*",upstream!~"unix/.*"}) == 0
            unless on (job) estorajed:balancer_has_cluster:bool == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'The balancer {{ $labels.instance }} has {{ $value }} nodes to send requests to.'
          description: 'Clients get 503.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancerwithoutnodes
          dashboard: '/d/estorajed-caddy?viewPanel=12&var-job={{ $labels.job | reReplaceAll "^caddy" "estorajed" | urlquery }}'

      # The service level is measured at the nodes. If a node hangs, drops a connection or is unreachable, only the
      # balancer sees the failure. The nodes' own errors are subtracted, because EstorajedErrorsHigh reports those.
      - alert: EstorajedBalancerErrors
        expr: |
          (
            sum by (job) (rate(caddy_http_request_duration_seconds_count{job=~"caddy.*",handler=~"subroute|reverse_proxy",code=~"5..",code!="501"}[5m]))
              / (sum by (job) (rate(caddy_http_request_duration_seconds_count{job=~"caddy.*",handler=~"subroute|reverse_proxy"}[5m])) > 0)
              - on (job) (
                label_replace(estorajed:slo_errors:ratio_rate5m{job=~"estorajed.*"}, "job", "caddy$1", "job", "estorajed(.*)")
                  or 0 * group by (job) (caddy_http_request_duration_seconds_count{job=~"caddy.*"})
              )
          ) > 0.0144
            and sum by (job) (increase(caddy_http_request_duration_seconds_count{job=~"caddy.*",handler=~"subroute|reverse_proxy",code=~"5..",code!="501"}[5m])) > 10
            unless on (job) estorajed:balancer_has_cluster:bool == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests fail at the balancer, and not at the nodes.'
          description: 'Clients get 502, 503 or 504, as nodes hang, drop connections or cannot be reached.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancererrors
          dashboard: '/d/estorajed-caddy?viewPanel=10&var-job={{ $labels.job | reReplaceAll "^caddy" "estorajed" | urlquery }}'

      - alert: EstorajedBalancerLeavesOutNodes
        expr: |
          label_replace(sum by (job) (estorajed_ready), "job", "caddy$1", "job", "estorajed(.*)")
            - count by (job) (max by (job, upstream) (caddy_reverse_proxy_upstreams_healthy{job=~"caddy.*",upstream!~"unix/.*"}) == 1) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'Nodes that are ready, but get nothing from the balancer: {{ $value }}.'
          description: 'They are missing in its list, or it does not reach them.'
          runbook_url: https://github.com/estorajed/estorajed/blob/main/dashboards/RUNBOOK.md#estorajedbalancerleavesoutnodes
          dashboard: '/d/estorajed-caddy?viewPanel=2&var-job={{ $labels.job | reReplaceAll "^caddy" "estorajed" | urlquery }}'
