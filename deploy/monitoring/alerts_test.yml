# Run with "promtool test rules alerts_test.yml".
#
# The first three tests must fire no alert. Each other test has one fault and exactly the alerts
# for it: consequences of a cause fire no further alert. There is a sample every 15 s. 1x8 means
# nine samples with the value 1, _x8 means eight missing samples.
rule_files: [alerts.yml]
evaluation_interval: 30s

tests:
  - name: a healthy cluster fires no alert, even after a node was killed
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x300'}
      - {series: 'kelpie_build_info{job="kelpie",instance="a",version="v1"}', values: '1x300'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x300'}
      - {series: 'kelpie_doubt{job="kelpie",instance="a"}', values: '0x300'}
      - {series: 'kelpie_draining{job="kelpie",instance="a"}', values: '0x300'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="a"}', values: '1x300'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x300'}
      - {series: 'kelpie_sweeper_last_sweep_seconds{job="kelpie",instance="a"}', values: '0.5x300'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="a"}', values: '0x100 1x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="a"}', values: '0x100 5 0x200'}
      - {series: 'kelpie_active{job="kelpie",instance="a"}', values: '10x300'}
      - {series: 'kelpie_workers{job="kelpie",instance="a"}', values: '10x300'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="a",queue="mail"}', values: '0x100 1x200'}
      - {series: 'kelpie_unserved_total{job="kelpie",instance="a",queue="mail"}', values: '0x300'}
      - {series: 'kelpie_overrunning{job="kelpie",instance="a"}', values: '0x300'}
      - {series: 'kelpie_gossip_isolated{job="kelpie",instance="a"}', values: '0x300'}
      - {series: 'kelpie_gossip_warnings_total{job="kelpie",instance="a",trouble="udp"}', values: '0x100 1x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="a",queue="mail"}', values: '3x300'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="a",queue="mail"}', values: '0x300'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="a",queue="mail",state="waiting"}', values: '20x300'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="dead"}', values: '5+0.05x300'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="stalled"}', values: '0x100 4x200'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x300'}
      - {series: 'kelpie_build_info{job="kelpie",instance="b",version="v1"}', values: '1x300'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="b"}', values: '1x300'}
      - {series: 'kelpie_doubt{job="kelpie",instance="b"}', values: '0x300'}
      - {series: 'kelpie_draining{job="kelpie",instance="b"}', values: '0x300'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="b"}', values: '1x300'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="b"}', values: '0x300'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="b"}', values: '0x100 1x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="b"}', values: '0x100 5 0x200'}
      - {series: 'kelpie_active{job="kelpie",instance="b"}', values: '10x300'}
      - {series: 'kelpie_workers{job="kelpie",instance="b"}', values: '10x300'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="b",queue="mail"}', values: '0x100 1x200'}
      - {series: 'kelpie_unserved_total{job="kelpie",instance="b",queue="mail"}', values: '0x300'}
      - {series: 'kelpie_overrunning{job="kelpie",instance="b"}', values: '0x300'}
      - {series: 'kelpie_gossip_isolated{job="kelpie",instance="b"}', values: '0x300'}
      - {series: 'kelpie_gossip_warnings_total{job="kelpie",instance="b",trouble="udp"}', values: '0x100 1x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="b",queue="mail"}', values: '3x300'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="b",queue="mail"}', values: '0x300'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="b",queue="mail",state="waiting"}', values: '20x300'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="dead"}', values: '5+0.05x300'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="stalled"}', values: '0x100 4x200'}
      - {series: 'up{job="kelpie",instance="c"}', values: '1x300'}
      - {series: 'kelpie_build_info{job="kelpie",instance="c",version="v1"}', values: '1x300'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="c"}', values: '1x300'}
      - {series: 'kelpie_doubt{job="kelpie",instance="c"}', values: '0x300'}
      - {series: 'kelpie_draining{job="kelpie",instance="c"}', values: '0x300'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="c"}', values: '1x300'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="c"}', values: '0x300'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="c"}', values: '0x100 1x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="c"}', values: '0x100 5 0x200'}
      - {series: 'kelpie_active{job="kelpie",instance="c"}', values: '10x300'}
      - {series: 'kelpie_workers{job="kelpie",instance="c"}', values: '10x300'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="c",queue="mail"}', values: '0x100 1x200'}
      - {series: 'kelpie_unserved_total{job="kelpie",instance="c",queue="mail"}', values: '0x300'}
      - {series: 'kelpie_overrunning{job="kelpie",instance="c"}', values: '0x300'}
      - {series: 'kelpie_gossip_isolated{job="kelpie",instance="c"}', values: '0x300'}
      - {series: 'kelpie_gossip_warnings_total{job="kelpie",instance="c",trouble="udp"}', values: '0x100 1x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="c",queue="mail"}', values: '3x300'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="c",queue="mail"}', values: '0x300'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="c",queue="mail",state="waiting"}', values: '20x300'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="c",queue="mail",move="dead"}', values: '5+0.05x300'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="c",queue="mail",move="stalled"}', values: '0x100 4x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 55m}

  - name: a rolling upgrade fires no alert, even if each node takes a minute
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x7 0x3 1x200'}
      - {series: 'kelpie_build_info{job="kelpie",instance="a",version="v1"}', values: '1x7 stale'}
      - {series: 'kelpie_build_info{job="kelpie",instance="a",version="v2"}', values: '_x12 1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x7 stale _x3 0 1x200'}
      - {series: 'kelpie_draining{job="kelpie",instance="a"}', values: '0x5 1 1 stale _x3 0x200'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="a"}', values: '1x7 stale _x3 1x200'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x7 stale _x3 0x11 1x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="dead"}', values: '5x7 stale _x3 5x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="stalled"}', values: '9x7 stale _x3 9x200'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="a",queue="mail"}', values: '7x7 stale _x3 0x200'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x15 0x3 1x200'}
      - {series: 'kelpie_build_info{job="kelpie",instance="b",version="v1"}', values: '1x15 stale'}
      - {series: 'kelpie_build_info{job="kelpie",instance="b",version="v2"}', values: '_x20 1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="b"}', values: '1x15 stale _x3 0 1x200'}
      - {series: 'kelpie_draining{job="kelpie",instance="b"}', values: '0x13 1 1 stale _x3 0x200'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="b"}', values: '2x15 stale _x3 1x200'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="b"}', values: '0x7 1x7 stale _x3 0x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="dead"}', values: '5x15 stale _x3 5x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="stalled"}', values: '9x15 stale _x3 9x200'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="b",queue="mail"}', values: '7x15 stale _x3 0x200'}
      - {series: 'up{job="kelpie",instance="c"}', values: '1x23 0x3 1x200'}
      - {series: 'kelpie_build_info{job="kelpie",instance="c",version="v1"}', values: '1x23 stale'}
      - {series: 'kelpie_build_info{job="kelpie",instance="c",version="v2"}', values: '_x28 1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="c"}', values: '1x23 stale _x3 0 1x200'}
      - {series: 'kelpie_draining{job="kelpie",instance="c"}', values: '0x21 1 1 stale _x3 0x200'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="c"}', values: '1x23 stale _x3 1x200'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="c"}', values: '0x15 1x7 stale _x3 0x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="c",queue="mail",move="dead"}', values: '5x23 stale _x3 5x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="c",queue="mail",move="stalled"}', values: '9x23 stale _x3 9x200'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="c",queue="mail"}', values: '7x23 stale _x3 0x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m}

  - name: a minute without Redis fires no alert
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x19 0x4 1x175'}
      - {series: 'kelpie_doubt{job="kelpie",instance="a"}', values: '0x20 1x3 0x175'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x19 0x4 0x175'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="a"}', values: '0x19 2x180'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="a"}', values: '0x19 0+15x4 0x175'}
      - {series: 'kelpie_active{job="kelpie",instance="a"}', values: '10x200'}
      - {series: 'kelpie_workers{job="kelpie",instance="a"}', values: '10x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="a",queue="mail"}', values: '3x19 stale _x4 70 30 3x173'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="dead"}', values: '5x19 stale _x4 5x175'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="b"}', values: '1x19 0x4 1x175'}
      - {series: 'kelpie_doubt{job="kelpie",instance="b"}', values: '0x20 1x3 0x175'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="b"}', values: '0x24 1x175'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="b"}', values: '1x200'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="b"}', values: '0x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="b"}', values: '0x19 0+15x4 0x175'}
      - {series: 'kelpie_active{job="kelpie",instance="b"}', values: '10x200'}
      - {series: 'kelpie_workers{job="kelpie",instance="b"}', values: '10x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="b",queue="mail"}', values: '3x19 stale _x4 70 30 3x173'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="dead"}', values: '5x19 stale _x4 5x175'}
      - {series: 'up{job="kelpie",instance="c"}', values: '1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="c"}', values: '1x19 0x4 1x175'}
      - {series: 'kelpie_doubt{job="kelpie",instance="c"}', values: '0x20 1x3 0x175'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="c"}', values: '0x200'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="c"}', values: '1x200'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="c"}', values: '0x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="c"}', values: '0x19 0+15x4 0x175'}
      - {series: 'kelpie_active{job="kelpie",instance="c"}', values: '10x200'}
      - {series: 'kelpie_workers{job="kelpie",instance="c"}', values: '10x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="c",queue="mail"}', values: '3x19 stale _x4 70 30 3x173'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="c",queue="mail",move="dead"}', values: '5x19 stale _x4 5x175'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m30s}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m15s}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m}

  - name: all nodes are down
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x7 0x100'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x7 0x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNoNodes",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: Prometheus has no node as a target
    interval: 15s
    input_series:
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNoNodes",alertstate="firing",severity="critical"}', value: 1}

  - name: one node is down
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x7 0x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNodeDown",alertstate="firing",severity="warning",job="kelpie",instance="b"}', value: 1}

  - name: a job kills one node after the other
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="stalled"}', values: '0x19 1+0.05x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="stalled"}', values: '0x19 1+0.05x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNodesKeepDying",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: an upgrade is not finished
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x280'}
      - {series: 'kelpie_build_info{job="kelpie",instance="a",version="v1"}', values: '1x280'}
      - {series: 'kelpie_build_info{job="kelpie",instance="b",version="v2"}', values: '1x280'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 55m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieMixedVersions",alertstate="firing",severity="warning",job="kelpie"}', value: 1}

  - name: a node stays drained
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x280'}
      - {series: 'kelpie_draining{job="kelpie",instance="a"}', values: '1x280'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNodeDrainsForLong",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: 'Redis is down: one alert, not one for each node and consequence'
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x100'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x7 0x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '0x100'}
      - {series: 'kelpie_doubt{job="kelpie",instance="a"}', values: '0x10 1x90'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="b"}', values: '1x7 0x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="b"}', values: '0x100'}
      - {series: 'kelpie_doubt{job="kelpie",instance="b"}', values: '0x10 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisDown",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: Redis refuses one node
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'up{job="kelpie",instance="b"}', values: '1x100'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="b"}', values: '1x7 0x100'}
      - {series: 'kelpie_doubt{job="kelpie",instance="b"}', values: '0x10 1x90'}
      - {series: 'kelpie_redis_errors_total{job="kelpie",instance="b",cause="refused"}', values: '0x7 1+9x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNodeWithoutRedis",alertstate="firing",severity="warning",job="kelpie",instance="b"}', value: 1}

  - name: the memory of Redis fills up
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x140'}
      - {series: 'kelpie_redis_memory_max_bytes{job="kelpie",instance="a"}', values: '1000x140'}
      - {series: 'kelpie_redis_memory_bytes{job="kelpie",instance="a"}', values: '800x40 900x39 1000x60'}
      - {series: 'kelpie_redis_full{job="kelpie",instance="a"}', values: '0x80 1x59'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 18m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisNearlyFull",alertstate="firing",severity="warning",job="kelpie"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisFull",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: a Redis without a memory limit fires no alert
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_redis_memory_max_bytes{job="kelpie",instance="a"}', values: '0x100'}
      - {series: 'kelpie_redis_memory_bytes{job="kelpie",instance="a"}', values: '900x100'}
      - {series: 'kelpie_redis_full{job="kelpie",instance="a"}', values: '0x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m}

  - name: a node sends no heartbeats
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_doubt{job="kelpie",instance="a"}', values: '0x7 1x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNodeInDoubt",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: there is no sweeper
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x7 0x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="b"}', values: '0x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m45s}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNoSweeper",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: there are two sweepers
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="b"}', values: '0x7 1x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieTwoSweepers",alertstate="firing",severity="warning",job="kelpie"}', value: 1}

  - name: the sweeper always fails
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_sweeper_last_sweep_seconds{job="kelpie",instance="a"}', values: '0x7 0+15x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieSweeperStuck",alertstate="firing",severity="critical",job="kelpie",instance="a"}', value: 1}

  - name: refreshes of the lock often fail
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_lock_refresh_failures_total{job="kelpie",instance="a"}', values: '0x7 0+1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieLockRefreshFails",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: jobs wait for too long; a paused queue does not count
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="a",queue="mail"}', values: '0+15x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="a",queue="held"}', values: '0+15x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="b",queue="mail"}', values: '0+15x200'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="b",queue="held"}', values: '0+15x200'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="a",queue="mail"}', values: '0x200'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="a",queue="held"}', values: '1x200'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="b",queue="mail"}', values: '0x200'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="b",queue="held"}', values: '1x200'}
    alert_rule_test:
      - eval_time: 20m
        alertname: KelpieJobsWait
        exp_alerts:
          - exp_labels: {severity: warning, job: kelpie, queue: mail}
            exp_annotations:
              summary: The oldest job of queue mail has waited for 20m 0s.
              description: '"kelpie nodes" shows whether all workers are busy: then add nodes or raise "workers". "kelpie queues mail" shows a limit.'
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieJobsWait",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: one of the nodes that give the numbers of a queue goes down, and then the other one
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="c"}', values: '1x120'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="c"}', values: '1x120'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="c",queue="mail"}', values: '0x120'}
      - {series: 'up{job="queues-of-kelpie",instance="a"}', values: '1x8 0x111'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="a",queue="mail",state="waiting"}', values: '7x8 stale'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="a",queue="mail"}', values: '700+15x8 stale'}
      - {series: 'up{job="queues-of-kelpie",instance="b"}', values: '1x60 0x59'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="b",queue="mail",state="waiting"}', values: '7x60 stale'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="b",queue="mail"}', values: '700+15x60 stale'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieJobsWait",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 22m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieQueueNotScraped",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: a queue stays paused
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x280'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="a",queue="mail"}', values: '1x280'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="a",queue="mail",state="waiting"}', values: '7x280'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="a",queue="empty"}', values: '1x280'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="a",queue="empty",state="waiting"}', values: '0x280'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 55m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieQueuePaused",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: a group stays blocked, another one is mended soon, and throttled jobs pile up
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x280'}
      - {series: 'kelpie_queue_blocked_groups{job="kelpie",instance="a",queue="book"}', values: '2x280'}
      - {series: 'kelpie_queue_blocked_groups{job="kelpie",instance="b",queue="book"}', values: '2x280'}
      - {series: 'kelpie_queue_blocked_groups{job="kelpie",instance="a",queue="mail"}', values: '1x40 0x239'}
      - {series: 'kelpie_queue_throttled_jobs{job="kelpie",instance="a",queue="mail"}', values: '0+100x280'}
      - {series: 'kelpie_queue_jobs{job="kelpie",instance="a",queue="mail",state="waiting"}', values: '0+100x280'}
      - {series: 'kelpie_queue_oldest_waiting_seconds{job="kelpie",instance="a",queue="mail"}', values: '0x280'}
      - {series: 'kelpie_queue_paused{job="kelpie",instance="a",queue="mail"}', values: '0x280'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 16m
        exp_samples: &blocked
          - {labels: 'ALERTS{alertname="KelpieGroupsBlocked",alertstate="firing",severity="warning",job="kelpie",queue="book"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 65m, exp_samples: *blocked}

  - name: a queue comes near its limit of groups, and then reaches it
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_queue_lanes_used_ratio{job="kelpie",instance="a",queue="mail"}', values: '0.85x80 1x119'}
      - {series: 'kelpie_queue_lanes_used_ratio{job="kelpie",instance="a",queue="book"}', values: '0.5x200'}
      - {series: 'kelpie_queue_unsorted_jobs{job="kelpie",instance="a",queue="mail"}', values: '0x80 7x119'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 24m
        exp_samples:
          - &near {labels: 'ALERTS{alertname="KelpieGroupsNearLimit",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 27m
        exp_samples:
          - *near
          - {labels: 'ALERTS{alertname="KelpieJobsUnsorted",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: jobs stay behind a failing head, and others are stuck for a minute
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x40'}
      - {series: 'kelpie_queue_stuck_seconds{job="kelpie",instance="a",queue="book"}', values: '300+15x40'}
      - {series: 'kelpie_queue_stuck_seconds{job="kelpie",instance="a",queue="mail"}', values: '900+15x4 0x35'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieJobsStuck",alertstate="firing",severity="warning",job="kelpie",queue="book"}', value: 1}

  - name: all handlers of a node hang
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="a"}', values: '0+15x200'}
      - {series: 'kelpie_active{job="kelpie",instance="a"}', values: '10x200'}
      - {series: 'kelpie_workers{job="kelpie",instance="a"}', values: '10x200'}
      - {series: 'kelpie_unclaimed_seconds{job="kelpie",instance="b"}', values: '0+15x200'}
      - {series: 'kelpie_active{job="kelpie",instance="b"}', values: '3x200'}
      - {series: 'kelpie_workers{job="kelpie",instance="b"}', values: '10x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieSlotsTaken",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: a handler ignores its time-out
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_overrunning{job="kelpie",instance="a"}', values: '0x40 1x150 0x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 45m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieOverruns",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: a node fails every job of a kind
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_breaker_open{job="kelpie",instance="a",kind="resize"}', values: '0x40 1x160'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieBreakerOpen",alertstate="firing",severity="warning",job="kelpie",instance="a",kind="resize"}', value: 1}

  - name: a handler ends soon after its time-out
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_overrunning{job="kelpie",instance="a"}', values: '0x40 1x4 0x150'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m}

  - name: a key of a queue has the wrong type
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_errors_total{job="kelpie",instance="a",cause="wrong_type"}', values: '0x19 1+3x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieQueueBroken",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: a right to a key is missing
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_sweeper{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_errors_total{job="kelpie",instance="a",cause="refused"}', values: '0x19 1+3x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieQueueBroken",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: jobs die
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="dead"}', values: '5x19 5+1x180'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="b",queue="mail",move="dead"}', values: '5x19 5+1x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieDeadJobs",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: one queue keeps refusing jobs, and another does so once
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="bulk",move="refused"}', values: '0x19 1+1x180'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="refused"}', values: '0x19 500x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieQueueFull",alertstate="firing",severity="warning",job="kelpie",queue="bulk"}', value: 1}

  - name: jobs wait in a queue that no node serves
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_sweeper_unserved_jobs{job="kelpie",instance="a"}', values: '0x19 3x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieQueueWithoutNodes",alertstate="firing",severity="warning",job="kelpie"}', value: 1}

  - name: a node gives up a missed tick before its first scrape
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_schedule_last_missed_timestamp_seconds{job="kelpie",instance="a"}', values: '_x20 295x180'}
      - {series: 'kelpie_schedule_last_missed_timestamp_seconds{job="kelpie",instance="b"}', values: '0x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieScheduleMissed",alertstate="firing",severity="warning",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m}

  - name: a tick cannot fire for ten minutes
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_schedule_overdue_seconds{job="kelpie",instance="a"}', values: '0x19 0+15x40 0x140'}
      - {series: 'kelpie_schedule_overdue_seconds{job="kelpie",instance="b"}', values: '0x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieScheduleOverdue",alertstate="firing",severity="warning",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m}

  - name: the last run of a schedule is dead, and the sweeper changes meanwhile
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_schedule_problems{job="kelpie",instance="a"}', values: '0x19 1x40 stale'}
      - {series: 'kelpie_schedule_problems{job="kelpie",instance="b"}', values: '_x61 0x2 1x40 0x95'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieScheduleProblem",alertstate="firing",severity="warning",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m}

  - name: a schedule is late, and the sweeper changes meanwhile
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_schedule_late{job="kelpie",instance="a",schedule="backup"}', values: '0x19 1x40 stale'}
      - {series: 'kelpie_schedule_late{job="kelpie",instance="b",schedule="backup"}', values: '_x64 1x40 0x95'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m45s
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieScheduleLate",alertstate="firing",severity="warning",job="kelpie",schedule="backup"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m}

  - name: no node has a handler for a kind
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_unserved_total{job="kelpie",instance="a",queue="mail"}', values: '0x19 0+0.25x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieUnservedJobs",alertstate="firing",severity="warning",job="kelpie",queue="mail"}', value: 1}

  - name: a node runs jobs that others have
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="a",queue="mail"}', values: '0x19 0+1x180'}
      - {series: 'kelpie_stale_total{job="kelpie",instance="b",queue="mail"}', values: '0x19 5x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieStaleResults",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: a live node is declared dead
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_sessions_total{job="kelpie",instance="a"}', values: '1x19 2x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieNodeDeclaredDead",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 45m}

  - name: a node is cut off from gossip
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_gossip_isolated{job="kelpie",instance="a"}', values: '0x19 1x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieGossipIsolated",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: UDP is blocked
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_gossip_warnings_total{job="kelpie",instance="a",trouble="udp"}', values: '0x19 0+2x180'}
      - {series: 'kelpie_gossip_warnings_total{job="kelpie",instance="a",trouble="suspected"}', values: '0x19 0+2x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieGossipTrouble",alertstate="firing",severity="warning",job="kelpie",instance="a",trouble="udp"}', value: 1}

  - name: a minute of API errors, one wrong token and one dead pull worker fire no alert
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_http_requests_total{job="kelpie",instance="a",route="POST /v1/jobs",status="200"}', values: '0+10x200'}
      - {series: 'kelpie_http_requests_total{job="kelpie",instance="a",route="POST /v1/jobs",status="503"}', values: '0x19 0+50x4 200x175'}
      - {series: 'kelpie_http_refused_tokens_total{job="kelpie",instance="a"}', values: '0x19 1x180'}
      - {series: 'kelpie_pull_leases_expired_total{job="kelpie",instance="a"}', values: '0x19 5x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m}

  - name: the API fails
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_http_requests_total{job="kelpie",instance="a",route="POST /v1/jobs",status="200"}', values: '0+10x200'}
      - {series: 'kelpie_http_requests_total{job="kelpie",instance="a",route="POST /v1/jobs",status="500"}', values: '0x19 0+2x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieAPIErrors",alertstate="firing",severity="critical",job="kelpie",instance="a"}', value: 1}

  - name: a caller sends too many requests
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_http_requests_total{job="kelpie",instance="a",route="POST /v1/jobs",status="429"}', values: '0x19 0+2x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieAPIThrottled",alertstate="firing",severity="warning",job="kelpie",instance="a",route="POST /v1/jobs"}', value: 1}

  - name: a program uses a revoked token
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_http_refused_tokens_total{job="kelpie",instance="a"}', values: '0x19 0+2x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieTokensRefused",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: pull workers keep dying
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_pull_leases_expired_total{job="kelpie",instance="a"}', values: '0x19 0+2x180'}
      - {series: 'kelpie_queue_moves_total{job="kelpie",instance="a",queue="mail",move="stalled"}', values: '0x19 0+2x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieLeasesExpire",alertstate="firing",severity="warning",job="kelpie"}', value: 1}

  - name: a node is near its limit of polls
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_pull_polls{job="kelpie",instance="a"}', values: '0x19 9500x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieManyPolls",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}

  - name: a relay fails for a minute, and later for good
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_outbox_errors_total{job="kelpie",instance="a",outbox="shop"}', values: '0+3x4 12x34 12+3x160'}
      - {series: 'kelpie_outbox_oldest_seconds{job="kelpie",instance="a",outbox="shop"}', values: '0x39 0+15x160'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieOutboxFails",alertstate="firing",severity="warning",job="kelpie",instance="a",outbox="shop"}', value: 1}

  - name: a relay is too slow
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_outbox_errors_total{job="kelpie",instance="a",outbox="shop"}', values: '0x200'}
      - {series: 'kelpie_outbox_oldest_seconds{job="kelpie",instance="a",outbox="shop"}', values: '0x39 0+15x160'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieOutboxBehind",alertstate="firing",severity="warning",job="kelpie",outbox="shop"}', value: 1}

  - name: rows wait because Redis is full
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_full{job="kelpie",instance="a"}', values: '0x39 1x160'}
      - {series: 'kelpie_outbox_errors_total{job="kelpie",instance="a",outbox="shop"}', values: '0x39 0+3x160'}
      - {series: 'kelpie_outbox_oldest_seconds{job="kelpie",instance="a",outbox="shop"}', values: '0x39 0+15x160'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisFull",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: an outbox has a bad row
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_outbox_bad_rows{job="kelpie",instance="a",outbox="shop"}', values: '0x39 1x160'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieOutboxBadRows",alertstate="firing",severity="warning",job="kelpie",outbox="shop"}', value: 1}

  - name: a row is held for ten minutes, and later for good
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x60'}
      - {series: 'kelpie_outbox_held_rows{job="kelpie",instance="a",outbox="shop"}', values: '1x10 0x9 1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieOutboxHeldRows",alertstate="firing",severity="warning",job="kelpie",outbox="shop"}', value: 1}

  - name: flows are late for two minutes, and later for good
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_flow_lag_seconds{job="kelpie",instance="a"}', values: '0+15x8 0x30 0+15x160'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieFlowsLate",alertstate="firing",severity="warning",job="kelpie"}', value: 1}

  - name: a certificate for 90 days is renewed late, and one for 2 days is new
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_http_certificate_left_seconds{job="kelpie",instance="a"}', values: '1210400-60x59 7776000x40'}
      - {series: 'kelpie_http_certificate_lifetime_seconds{job="kelpie",instance="a"}', values: '7776000x100'}
      - {series: 'kelpie_http_certificate_left_seconds{job="kelpie",instance="b"}', values: '172800-60x100'}
      - {series: 'kelpie_http_certificate_lifetime_seconds{job="kelpie",instance="b"}', values: '172800x100'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieCertificateExpires",alertstate="firing",severity="warning",job="kelpie",instance="a"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}

  - name: a token on two nodes has a week left, and is then replaced
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_http_token_left_seconds{job="kelpie",instance="a",token="shop"}', values: '604800-60x59 stale'}
      - {series: 'kelpie_http_token_left_seconds{job="kelpie",instance="b",token="shop"}', values: '604800-60x59 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieTokenExpires",alertstate="firing",severity="warning",job="kelpie",token="shop"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}

  - name: Redis loses data, and somebody silences that
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_redis_data_losses{job="kelpie",instance="a"}', values: '0x14 1x45 0x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisLostData",alertstate="firing",severity="critical",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}

  - name: one of three machines reboots, and later stays down
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_redis_reserve_whole{job="kelpie",instance="a"}', values: '1x7 0x2 1x9 0x39 1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisNoReserve",alertstate="firing",severity="critical",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}

  - name: one disk runs short, another is slow, and a third machine has no keeper
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x30'}
      - {series: 'kelpie_machine_trouble{job="kelpie",instance="a",machine="vm1",cause="disk-short",level="problem"}', values: '_x10 1x10 stale'}
      - {series: 'kelpie_machine_trouble{job="kelpie",instance="a",machine="vm2",cause="slow-disk",level="problem"}', values: '_x10 1x10 stale'}
      - {series: 'kelpie_machine_trouble{job="kelpie",instance="a",machine="vm3",cause="no-keeper",level="warning"}', values: '1x30'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieMachineDiskLow",alertstate="firing",severity="critical",job="kelpie",machine="vm1"}', value: 1}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieMachineDiskLow",alertstate="firing",severity="critical",job="kelpie",machine="vm1"}', value: 1}
          - {labels: 'ALERTS{alertname="KelpieMachineSick",alertstate="firing",severity="warning",job="kelpie",machine="vm2",cause="slow-disk"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m}

  - name: a daily backup fails
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x30'}
      - {series: 'kelpie_machine_trouble{job="kelpie",instance="a",machine="vm1",cause="backup",level="problem"}', values: '_x10 1x10 stale'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieBackupMissing",alertstate="firing",severity="warning",job="kelpie",machine="vm1"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m}

  - name: flows wait because Redis is full
    interval: 15s
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x200'}
      - {series: 'kelpie_redis_full{job="kelpie",instance="a"}', values: '0x39 1x160'}
      - {series: 'kelpie_flow_lag_seconds{job="kelpie",instance="a"}', values: '0x39 0+15x160'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieRedisFull",alertstate="firing",severity="critical",job="kelpie"}', value: 1}

  - name: a flow completes with an outdated step
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_flows_outdated{job="kelpie",instance="a"}', values: '0x14 1x85'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieFlowsOutdated",alertstate="firing",severity="warning",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}

  - name: one more flow fails, and stays for days
    interval: 1m
    input_series:
      - {series: 'up{job="kelpie",instance="a"}', values: '1x100'}
      - {series: 'kelpie_flows{job="kelpie",instance="a",state="failed"}', values: '2x14 3x85'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KelpieFlowsFailed",alertstate="firing",severity="warning",job="kelpie"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m}
