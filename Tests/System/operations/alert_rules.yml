# For `promtool test rules`; alert_rules.py runs it on rules.yml and on the chart's copy, whose scope the series have.
# In each case node n1 has the problem for 20 minutes. Node n2 has it too briefly or too little.
rule_files: [rules.yml]
tests:
  - interval: 1m
    input_series:
      - series: 'posthouse_queue_oldest_waiting_seconds{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 0+60x20 0x20
      - series: 'posthouse_queue_oldest_waiting_seconds{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 20x40
    alert_rule_test:
      - alertname: PosthouseCallsWaiting
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations: {summary: "calls at n1 wait for a worker for five minutes; run posthouse queue ls"}
      - {alertname: PosthouseCallsWaiting, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_queue_dead_letters{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 1x20 0x20
      - series: 'posthouse_queue_dead_letters{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 0x18 1x2 0x20
    alert_rule_test:
      - alertname: PosthouseDeadLetters
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations: {summary: "queues at n1 keep calls that no attempt has answered; run posthouse queue ls"}
      - {alertname: PosthouseDeadLetters, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_skills_with_problem{namespace="ns",service="posthouse-nodes",instance="n1",cause="no_worker"}'
        values: 1x20 0x20
      - series: 'posthouse_skills_with_problem{namespace="ns",service="posthouse-nodes",instance="n2",cause="no_worker"}'
        values: 0x18 1x2 0x20
    alert_rule_test:
      - alertname: PosthouseCallsWithoutWorker
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1, cause: no_worker}
            exp_annotations: {summary: "calls at n1 have no worker that takes them; posthouse check names the skills"}
      - {alertname: PosthouseCallsWithoutWorker, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_skills_with_problem{namespace="ns",service="posthouse-nodes",instance="n1",cause="failing_handler"}'
        values: 1x20 0x20
      - series: 'posthouse_skills_with_problem{namespace="ns",service="posthouse-nodes",instance="n2",cause="failing_handler"}'
        values: 0x18 1x2 0x20
    alert_rule_test:
      - alertname: PosthouseSkillFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1, cause: failing_handler}
            exp_annotations: {summary: "handlers of skills at n1 fail; posthouse check names the skills"}
      - {alertname: PosthouseSkillFailing, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_skill_calls_total{namespace="ns",service="posthouse-nodes",instance="n1",skill="acme/n1",outcome="errored"}'
        values: 0+60x20 1200x20
      - series: 'posthouse_skill_calls_total{namespace="ns",service="posthouse-nodes",instance="n1",skill="acme/n1",outcome="succeeded"}'
        values: 0+6x40
      - series: 'posthouse_skill_calls_total{namespace="ns",service="posthouse-nodes",instance="n2",skill="acme/n2",outcome="errored"}'
        values: 0+1x40
      - series: 'posthouse_skill_calls_total{namespace="ns",service="posthouse-nodes",instance="n2",skill="acme/n2",outcome="succeeded"}'
        values: 0+60x40
    alert_rule_test:
      - alertname: PosthouseSkillMostlyFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {skill: acme/n1, severity: critical}
            exp_annotations: {summary: "most calls of acme/n1 fail; run posthouse queue show acme/n1"}
      - {alertname: PosthouseSkillMostlyFailing, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_call_outcomes_total{namespace="ns",service="posthouse-nodes",instance="n1",outcome="expired"}'
        values: 0+60x20 1200x20
      - series: 'posthouse_call_outcomes_total{namespace="ns",service="posthouse-nodes",instance="n1",outcome="succeeded"}'
        values: 0+6x40
      - series: 'posthouse_call_outcomes_total{namespace="ns",service="posthouse-nodes",instance="n2",outcome="expired"}'
        values: 0+1x40
      - series: 'posthouse_call_outcomes_total{namespace="ns",service="posthouse-nodes",instance="n2",outcome="succeeded"}'
        values: 0+60x40
    alert_rule_test:
      - alertname: PosthouseCallsUnanswered
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations: {summary: "over a tenth of the calls at n1 end without an answer; run posthouse queue ls"}
      - {alertname: PosthouseCallsUnanswered, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_call_wait_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="30"}'
        values: 0x20 60+60x20
      - series: 'posthouse_call_wait_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="60"}'
        values: 0+60x40
      - series: 'posthouse_call_wait_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="+Inf"}'
        values: 0+60x40
      - series: 'posthouse_call_wait_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="30"}'
        values: 0+60x40
      - series: 'posthouse_call_wait_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="60"}'
        values: 0+60x40
      - series: 'posthouse_call_wait_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="+Inf"}'
        values: 0+60x40
    alert_rule_test:
      - alertname: PosthouseCallsStartLate
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations: {summary: "calls at n1 wait over 30 s for a worker; run posthouse queue ls"}
      - {alertname: PosthouseCallsStartLate, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_channels_stuck{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 1x20 0x20
      - series: 'posthouse_channels_stuck{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 0x18 1x2 0x20
    alert_rule_test:
      - alertname: PosthouseChannelStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations: {summary: "channels at n1 are stuck; posthouse check names them and the cause"}
      - {alertname: PosthouseChannelStuck, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_publish_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="1"}'
        values: 0x20 60+60x20
      - series: 'posthouse_publish_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="2.5"}'
        values: 0+60x40
      - series: 'posthouse_publish_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="+Inf"}'
        values: 0+60x40
      - series: 'posthouse_publish_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="1"}'
        values: 0+60x40
      - series: 'posthouse_publish_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="2.5"}'
        values: 0+60x40
      - series: 'posthouse_publish_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="+Inf"}'
        values: 0+60x40
    alert_rule_test:
      - alertname: PosthousePublishesSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations: {summary: "publishes at n1 take over a second; compare the times of syncs and of replication"}
      - {alertname: PosthousePublishesSlow, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_store_sync_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="0.5"}'
        values: 0x20 60+60x20
      - series: 'posthouse_store_sync_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="1"}'
        values: 0+60x40
      - series: 'posthouse_store_sync_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="+Inf"}'
        values: 0+60x40
      - series: 'posthouse_store_sync_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="0.5"}'
        values: 0+60x40
      - series: 'posthouse_store_sync_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="1"}'
        values: 0+60x40
      - series: 'posthouse_store_sync_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="+Inf"}'
        values: 0+60x40
    alert_rule_test:
      - alertname: PosthouseSyncsSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations: {summary: "syncs at n1 take over half a second; check its disk"}
      - {alertname: PosthouseSyncsSlow, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_replication_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="1"}'
        values: 0x20 60+60x20
      - series: 'posthouse_replication_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="2.5"}'
        values: 0+60x40
      - series: 'posthouse_replication_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n1",le="+Inf"}'
        values: 0+60x40
      - series: 'posthouse_replication_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="1"}'
        values: 0+60x40
      - series: 'posthouse_replication_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="2.5"}'
        values: 0+60x40
      - series: 'posthouse_replication_seconds_bucket{namespace="ns",service="posthouse-nodes",instance="n2",le="+Inf"}'
        values: 0+60x40
    alert_rule_test:
      - alertname: PosthouseReplicationSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations: {summary: "followers of n1 take over a second to confirm; run posthouse check"}
      - {alertname: PosthouseReplicationSlow, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_peers{namespace="ns",service="posthouse-nodes",instance="n1",state="down"}'
        values: 1x20 0x20
      - series: 'posthouse_peers{namespace="ns",service="posthouse-nodes",instance="n2",state="down"}'
        values: 0x18 1x2 0x20
    alert_rule_test:
      - alertname: PosthousePeerDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1, state: down}
            exp_annotations: {summary: "n1 does not reach a peer cluster; run posthouse federation ls"}
      - {alertname: PosthousePeerDown, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_loop_longest_turn_seconds{namespace="ns",service="posthouse-nodes",instance="n1",loop="0"}'
        values: 0.4x20 0.01x20
      - series: 'posthouse_loop_longest_turn_seconds{namespace="ns",service="posthouse-nodes",instance="n2",loop="0"}'
        values: 0.01x18 3x2 0.01x20
    alert_rule_test:
      - alertname: PosthouseLongTurns
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1, loop: "0"}
            exp_annotations: {summary: "loop 0 of n1 keeps stalling its work for over 250 ms"}
      - {alertname: PosthouseLongTurns, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_memory_used_bytes{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 85x20 50x20
      - series: 'posthouse_memory_used_bytes{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 75x40
      - series: 'posthouse_memory_limit_bytes{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 100x40
      - series: 'posthouse_memory_limit_bytes{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 100x40
    alert_rule_test:
      - alertname: PosthouseMemoryHigh
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations:
              summary: "n1 uses over 80% of its memory limit; run posthouse check"
      - {alertname: PosthouseMemoryHigh, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_memory_refused_tenants{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 1x17 0 1x1 0x20
      - series: 'posthouse_memory_refused_tenants{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 0x18 1x2 0x20
    alert_rule_test:
      - alertname: PosthouseTenantOverMemoryShare
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations:
              summary: "n1 refuses the new calls of a tenant above its share of the memory; posthouse check names it"
      - {alertname: PosthouseTenantOverMemoryShare, eval_time: 30m, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'posthouse_check_status{namespace="ns",service="posthouse-nodes",instance="n1",check="restart"}'
        values: 2x20 0x20
      - series: 'posthouse_check_status{namespace="ns",service="posthouse-nodes",instance="n2",check="restart"}'
        values: 0x40
      - series: 'posthouse_check_status{namespace="ns",service="posthouse-nodes",instance="n1",check="failover"}'
        values: 1x20 0x20
      - series: 'posthouse_check_status{namespace="ns",service="posthouse-nodes",instance="n2",check="members"}'
        values: 0x18 2x2 0x20
      - series: 'posthouse_health_age_seconds{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 0+60x20 0x20
      - series: 'posthouse_health_age_seconds{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 60x40
    alert_rule_test:
      - alertname: PosthouseCheckBad
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, check: restart, severity: critical}
            exp_annotations: {summary: "the line restart of posthouse check is bad; run it for the cause and the fix"}
      - alertname: PosthouseCheckWarning
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, check: restart}
            exp_annotations: {summary: "the line restart of posthouse check is not ok; run it for the cause and the fix"}
          - exp_labels: {namespace: ns, service: posthouse-nodes, check: failover}
            exp_annotations: {summary: "the line failover of posthouse check is not ok; run it for the cause and the fix"}
      - alertname: PosthouseCheckStale
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations: {summary: "n1 does not finish its checks, so their metrics are out of date"}
      - {alertname: PosthouseCheckBad, eval_time: 30m, exp_alerts: []}
      - {alertname: PosthouseCheckWarning, eval_time: 30m, exp_alerts: []}
      - {alertname: PosthouseCheckStale, eval_time: 30m, exp_alerts: []}
  # Node n2 renews a short certificate in time. Node n3 runs version 0.3.0.
  - interval: 1m
    input_series:
      - series: 'posthouse_certificate_end_timestamp_seconds{namespace="ns",service="posthouse-nodes",instance="n1"}'
        values: 1500000x40
      - series: 'posthouse_certificate_end_timestamp_seconds{namespace="ns",service="posthouse-nodes",instance="n2"}'
        values: 1500000x40
      - series: 'posthouse_certificate_end_timestamp_seconds{namespace="ns",service="posthouse-nodes",instance="n3"}'
        values: 1500000x40
      - series: 'posthouse_check_status{namespace="ns",service="posthouse-nodes",instance="n1",check="certificates"}'
        values: 1x40
      - series: 'posthouse_check_status{namespace="ns",service="posthouse-nodes",instance="n2",check="certificates"}'
        values: 0x40
    alert_rule_test:
      - alertname: PosthouseCertificateEndsSoon
        eval_time: 20m
        exp_alerts:
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n1}
            exp_annotations: {summary: "a certificate of n1 ends within 30 days, or has ended; posthouse check says which"}
          - exp_labels: {namespace: ns, service: posthouse-nodes, instance: n3}
            exp_annotations: {summary: "a certificate of n3 ends within 30 days, or has ended; posthouse check says which"}
