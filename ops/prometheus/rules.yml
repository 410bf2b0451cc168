# Alerts for nodes, alone or in a cluster. Load with rule_files in prometheus.yml; scrape /metrics of every node as job
# "posthouse", on loopback or with an admin token (posthouse admin token). Every metric: docs/reference/metrics.md.
groups:
  - name: posthouse
    rules:
      - alert: PosthouseDown
        expr: up{job="posthouse"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: PosthouseNotReady
        expr: posthouse_ready == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is not ready; /readyz says why"
      - alert: PosthouseTrouble
        expr: posthouse_troubles > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} finds something wrong with itself; posthouse check says what, and the cure"
      # A certificate with a short life is always near its end, and is no problem while the line `certificates` is ok.
      - alert: PosthouseCertificateEndsSoon
        expr: posthouse_certificate_end_timestamp_seconds > 0 and posthouse_certificate_end_timestamp_seconds - time() < 30 * 86400 unless ignoring (check) posthouse_check_status{check="certificates"} == 0
        for: 2m
        annotations:
          summary: "a certificate of {{ $labels.instance }} ends within 30 days, or has ended; posthouse check says which"
      - alert: PosthouseCertificateEnds
        expr: posthouse_certificate_end_timestamp_seconds > 0 and posthouse_certificate_end_timestamp_seconds - time() < 7 * 86400 unless ignoring (check) posthouse_check_status{check="certificates"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "a certificate of {{ $labels.instance }} ends within 7 days, or has ended; posthouse check says which"
      - alert: PosthouseCredentialProblem
        expr: posthouse_credential_problems > 0
        for: 5m
        annotations:
          summary: "agents' credentials at {{ $labels.instance }} have the problem {{ $labels.problem }}; posthouse credential ls says which"
      - alert: PosthouseBackupOld
        expr: posthouse_backup_last_timestamp_seconds > 0 and time() - posthouse_backup_last_timestamp_seconds > 7 * 86400
        annotations:
          summary: "the last backup of {{ $labels.instance }} is older than 7 days; posthouse cluster backup"
      - alert: PosthouseDiskLow
        expr: posthouse_disk_free_bytes < 2 * 1024 * 1024 * 1024
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has less than 2 GiB free; below disk.min_free it refuses messages"
      - alert: PosthouseLongTurns
        expr: posthouse_loop_longest_turn_seconds > 0.25
        for: 10m
        annotations:
          summary: "loop {{ $labels.loop }} of {{ $labels.instance }} keeps stalling its work for over 250 ms"
      - alert: PosthouseMemoryHigh
        expr: posthouse_memory_used_bytes > 0.8 * posthouse_memory_limit_bytes
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} uses over 80% of its memory limit; run posthouse check"
      - alert: PosthouseTenantOverMemoryShare
        expr: max_over_time(posthouse_memory_refused_tenants[2m]) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} refuses the new calls of a tenant above its share of the memory; posthouse check names it"
      - alert: PosthouseTenantNearLimit
        expr: posthouse_tenants_near_limit > 0
        for: 15m
        annotations:
          summary: "a tenant of {{ $labels.instance }} has used 80% of its limit ({{ $labels.limit }}); posthouse check names it"
      - alert: PosthouseTenantOverLimit
        expr: posthouse_tenants_over_limit > 0
        for: 5m
        annotations:
          summary: "a tenant of {{ $labels.instance }} is refused or throttled at its limit ({{ $labels.limit }}); posthouse check names it"
      - alert: PosthouseDamage
        expr: increase(posthouse_damaged_records_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} met records that fail their check; run posthouse channel verify"
      - alert: PosthouseDamageRepaired
        expr: increase(posthouse_repair_runs_total[1h]) > 0
        annotations:
          summary: "{{ $labels.instance }} repaired damaged files from replicas; check its disk"
      - alert: PosthouseDamageNotRepaired
        expr: posthouse_repair_damaged_files > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has damaged files that it cannot repair; run posthouse check"
      - alert: PosthouseCopiesDiffer
        expr: posthouse_scrub_different_chains > 0
        annotations:
          summary: "{{ $labels.instance }} has channels that differ from their replicas; run posthouse check"
      - alert: PosthouseWritesRefused
        expr: increase(posthouse_store_refused_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} refuses writes"
      - alert: PosthouseSubscribersDropped
        expr: increase(posthouse_subscribers_dropped_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} disconnected subscribers that fell behind"
      - alert: PosthouseAuditFailing
        expr: increase(posthouse_audit_failures_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
      - alert: PosthouseDroppedWithoutRight
        expr: rate(posthouse_dropped_without_right_total[10m]) > 1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} drops messages for want of a right; a client misses a grant"
      - alert: PosthouseAccessLogLinesDropped
        expr: increase(posthouse_access_log_lines_dropped_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} drops lines of its access log"
      - alert: PosthouseLogLinesDropped
        expr: increase(posthouse_log_lines_dropped_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} has more to log than its log takes"
      - alert: PosthouseSlimGroupsNotKept
        expr: increase(posthouse_slim_refused_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} could not write messages of SLIM groups"
      - alert: PosthouseSlimAppsDoNotRead
        expr: rate(posthouse_slim_overflows_total[10m]) > 0.1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} keeps ending streams of SLIM apps that do not read"
  - name: posthouse-registry
    rules:
      - alert: PosthouseFederationFailing
        expr: posthouse_registry_failing_peers > 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} cannot exchange registrations; run posthouse gossip peer ls"
      - alert: PosthouseRelaysHidden
        expr: posthouse_registry_hidden_origins > 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} hides the agents of relays it has not heard of for origin_timeout"
  - name: posthouse-cluster
    rules:
      - alert: PosthouseNodesMissing
        expr: posthouse_cluster_members{state=~"dead|suspect"} > 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} misses nodes of its cluster; run posthouse node ls"
      - alert: PosthouseNodesCutOff
        expr: (posthouse_link_up == 0) and on (peer) (max by (peer) (posthouse_link_up) == 1)
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} does not reach {{ $labels.peer }}, though another node does; run posthouse check"
      - alert: PosthouseDetour
        expr: posthouse_cluster_detours > 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} reaches a node only through a third one; run posthouse check"
      - alert: PosthouseLinkSlow
        expr: posthouse_link_limited_bytes_per_second > 0 and posthouse_link_limited_bytes_per_second < 5000000
        for: 15m
        annotations:
          summary: "The link from {{ $labels.instance }} to {{ $labels.peer }} is slow; run posthouse check"
      - alert: PosthouseClocksDiffer
        expr: posthouse_cluster_clock_difference_seconds > 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} and another node differ in time; posthouse check says whose clock is wrong"
      - alert: PosthouseMapsDiffer
        expr: max by (job, cluster) (posthouse_ring_version) != min by (job, cluster) (posthouse_ring_version)
        for: 5m
        annotations:
          summary: "nodes go by different maps of the ring; run posthouse ring show --here on each"
      - alert: PosthouseMetadataUnreachable
        expr: increase(posthouse_cluster_sync_failures_total[5m]) > 30
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} does not reach the host of the metadata: joins and changes of the ring wait"
      - alert: PosthouseEtcdAway
        expr: posthouse_cluster_etcd_away > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not reach etcd: failover, joins and moves wait; run posthouse check"
      - alert: PosthouseEtcdAlarm
        expr: posthouse_cluster_etcd_alarms > 0
        for: 1m
        annotations:
          summary: "etcd has an alarm and refuses writes: failover, joins and moves wait; run posthouse check"
      - alert: PosthouseSlotsMoving
        expr: posthouse_ring_slots_moving > 0
        for: 2h
        annotations:
          summary: "slots wait to be handed over for two hours; run posthouse ring show"
      - alert: PosthouseCopiesMissing
        expr: posthouse_copies_whole < posthouse_copies_wanted
        for: 30m
        annotations:
          summary: "slots of {{ $labels.instance }} lack replicas on other nodes; run posthouse ring show"
      - alert: PosthouseStrangersCall
        expr: rate(posthouse_cluster_handshakes_refused_total[10m]) > 0.1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} refuses node handshakes; the log says which and why (docs/operating/tls.md)"
  - name: posthouse-traffic
    rules:
      - alert: PosthouseCallsWaiting
        expr: posthouse_queue_oldest_waiting_seconds > 300
        for: 5m
        annotations:
          summary: "calls at {{ $labels.instance }} wait for a worker for five minutes; run posthouse queue ls"
      - alert: PosthouseDeadLetters
        expr: posthouse_queue_dead_letters > 0
        for: 15m
        annotations:
          summary: "queues at {{ $labels.instance }} keep calls that no attempt has answered; run posthouse queue ls"
      - alert: PosthouseCallsWithoutWorker
        expr: posthouse_skills_with_problem{cause=~"credential|no_worker|frozen_worker|blocked_calls"} > 0
        for: 5m
        annotations:
          summary: "calls at {{ $labels.instance }} have no worker that takes them; posthouse check names the skills"
      - alert: PosthouseSkillFailing
        expr: posthouse_skills_with_problem{cause=~"failing_handler|failing_worker"} > 0
        for: 10m
        annotations:
          summary: "handlers of skills at {{ $labels.instance }} fail; posthouse check names the skills"
      - alert: PosthouseSkillMostlyFailing
        expr: sum by (skill) (rate(posthouse_skill_calls_total{outcome=~"errored|refused|dead",skill!="other"}[5m])) / sum by (skill) (rate(posthouse_skill_calls_total[5m])) > 0.5
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "most calls of {{ $labels.skill }} fail; run posthouse queue show {{ $labels.skill }}"
      - alert: PosthouseCallsUnanswered
        expr: sum by (instance) (rate(posthouse_call_outcomes_total{outcome=~"expired|aborted"}[5m])) / sum by (instance) (rate(posthouse_call_outcomes_total[5m])) > 0.1
        for: 10m
        annotations:
          summary: "over a tenth of the calls at {{ $labels.instance }} end without an answer; run posthouse queue ls"
      - alert: PosthouseCallsStartLate
        expr: histogram_quantile(0.95, sum by (instance, le) (rate(posthouse_call_wait_seconds_bucket[5m]))) > 30
        for: 15m
        annotations:
          summary: "calls at {{ $labels.instance }} wait over 30 s for a worker; run posthouse queue ls"
      - alert: PosthouseChannelStuck
        expr: posthouse_channels_stuck > 0
        for: 5m
        annotations:
          summary: "channels at {{ $labels.instance }} are stuck; posthouse check names them and the cause"
      - alert: PosthousePublishesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(posthouse_publish_seconds_bucket[5m]))) > 1
        for: 10m
        annotations:
          summary: "publishes at {{ $labels.instance }} take over a second; compare the times of syncs and of replication"
      - alert: PosthouseSyncsSlow
        expr: histogram_quantile(0.9, sum by (instance, le) (rate(posthouse_store_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        annotations:
          summary: "syncs at {{ $labels.instance }} take over half a second; check its disk"
      - alert: PosthouseReplicationSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(posthouse_replication_seconds_bucket[5m]))) > 1
        for: 10m
        annotations:
          summary: "followers of {{ $labels.instance }} take over a second to confirm; run posthouse check"
      - alert: PosthousePeerDown
        expr: posthouse_peers{state="down"} > 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} does not reach a peer cluster; run posthouse federation ls"
  # These alerts cover every line of `posthouse check`. Several nodes see the same problem, so a line alerts once for a cluster.
  - name: posthouse-check
    rules:
      - alert: PosthouseCheckBad
        expr: max by (job, cluster, namespace, service, check) (posthouse_check_status) > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "the line {{ $labels.check }} of posthouse check is bad; run it for the cause and the fix"
      - alert: PosthouseCheckWarning
        expr: max by (job, cluster, namespace, service, check) (posthouse_check_status) > 0
        for: 15m
        annotations:
          summary: "the line {{ $labels.check }} of posthouse check is not ok; run it for the cause and the fix"
      - alert: PosthouseCheckStale
        expr: posthouse_health_age_seconds > 300
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} does not finish its checks, so their metrics are out of date"
