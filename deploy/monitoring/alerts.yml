# Prometheus alerts for a cluster of Kelpie nodes. Each one needs a person: the summary says what
# is wrong, and the description what to do. A rolling restart and a minute without Redis cause no
# alert (see alerts_test.yml).
#
# A cluster is one scrape job whose name begins with kelpie (see prometheus.yml). All nodes of a
# queue report the same numbers for it, and Prometheus stores those of a few. So the expressions use
# the maximum.
#
# critical: jobs do not run or get lost; act now. warning: act today.
groups:
  - name: kelpie-cluster
    rules:
      - alert: KelpieNoNodes
        expr: sum by (job) (up{job=~"kelpie.*"}) == 0 or absent(up{job=~"kelpie.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No Kelpie node answers, so no job runs.
          description: On a node's host, "systemctl status kelpie" and "journalctl -u kelpie -n 50" show why. If the nodes run, Prometheus cannot reach their port 9746.

      - alert: KelpieNodeDown
        expr: up{job=~"kelpie.*"} == 0 unless on (job) sum by (job) (up{job=~"kelpie.*"}) == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} does not answer. Its jobs run on other nodes.
          description: On its host, "systemctl status kelpie" and "journalctl -u kelpie -n 50" show why. If the host is gone for good, remove it from the targets of Prometheus.

      - alert: KelpieNodesKeepDying
        expr: max by (job, queue) (increase(kelpie_queue_moves_total{move="stalled"}[10m])) > 0 unless on (job) increase(kelpie_pull_leases_expired_total[15m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: Nodes die again and again while they run jobs of queue {{ $labels.queue }}.
          description: '"kelpie dead list --queue {{ $labels.queue }} --reason stalled" lists the dead jobs. An error that contains "the only suspect" means that the job has probably killed its node. On the hosts, "journalctl -k -g oom" shows whether memory ran out.'

      - alert: KelpieMixedVersions
        expr: count by (job) (count by (job, version) (kelpie_build_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Nodes of {{ $value }} different versions have been running for an hour.
          description: An upgrade is not finished. "kelpie nodes" shows the version of each node. Finish the upgrade, or undo it.

      - alert: KelpieNodeDrainsForLong
        expr: kelpie_draining == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} has taken no jobs for an hour, because it was drained.
          description: '"kelpie nodes" shows its name. "kelpie nodes resume NAME" lets it take jobs again, like "systemctl restart kelpie" on its host.'

  - name: kelpie-redis
    rules:
      - alert: KelpieRedisDown
        expr: max by (job) (kelpie_redis_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Redis answers no node, so no jobs run and none are accepted.
          description: '"kelpie doctor" on a node''s host shows what is wrong with Redis. When Redis works again, everything continues. Do not restart the nodes.'

      - alert: KelpieNodeWithoutRedis
        expr: kelpie_redis_up == 0 and on (job) max by (job) (kelpie_redis_up) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Redis does not answer the node at {{ $labels.instance }}, although it answers others.
          description: '"curl -s localhost:9746/readyz" on its host shows the error, and "kelpie doctor" checks network, login and rights.'

      - alert: KelpieQueueBroken
        expr: sum by (job) (increase(kelpie_redis_errors_total{cause=~"wrong_type|refused"}[5m]) and on (job, instance) kelpie_redis_up == 1) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Redis refuses some keys or commands, so the jobs of a queue do not run.
          description: '"journalctl -u kelpie -g ''in queue'' -n 5" on a node''s host names the queue. WRONGTYPE: another program writes under this prefix. Otherwise the Redis user lacks a right (see redis.md in /usr/share/doc/kelpie).'

      - alert: KelpieRedisLostData
        expr: max by (job) (kelpie_redis_data_losses) > 0
        labels: {severity: critical}
        annotations:
          summary: Redis has lost data. Jobs may be missing, and finished jobs may run again.
          description: '"kelpie top" shows when, and how much. Enqueue the missing jobs again, or restore a backup. Then "kelpie silence data-loss" ends this alert.'

      - alert: KelpieRedisNoReserve
        expr: min by (job) (kelpie_redis_reserve_whole) == 0
        for: 3m # longer than a reboot
        labels: {severity: critical}
        annotations:
          summary: Redis lacks a healthy replica or Sentinel. The next failure may stop all work.
          description: '"kelpie machines" says what is missing, and what to do. Restart no other machine meanwhile.'

      - alert: KelpieMachineDiskLow
        expr: max by (job, machine) (kelpie_machine_trouble{cause="disk-short"}) == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.machine }} has too little room for Redis. When two are nearly full, new jobs are refused.
          description: '"kelpie machines" says how much it needs. Delete other files, enlarge the disk, or purge jobs.'

      - alert: KelpieMachineSick
        expr: max by (job, machine, cause) (kelpie_machine_trouble{level="problem", cause!~"disk-short|refusing|backup"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The machine {{ $labels.machine }} is sick ({{ $labels.cause }}).
          description: '"kelpie machines" says what is wrong, and what to do.'

      - alert: KelpieBackupMissing
        expr: max by (job, machine) (kelpie_machine_trouble{cause="backup"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The daily backup of {{ $labels.machine }} has failed, or is older than 30 hours.
          description: '"kelpie machines" says why, and how to make one now.'

      - alert: KelpieRedisFull
        expr: max by (job) (kelpie_redis_full) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Redis is full and accepts no new jobs.
          description: '"kelpie queues" shows which queue takes the memory. Raise maxmemory, or make room with "kelpie dead purge" and "kelpie jobs remove". With KelpieMachineDiskLow the cause may be the disks; "kelpie top" tells.'

      - alert: KelpieRedisNearlyFull
        expr: max by (job) (kelpie_redis_memory_bytes / (kelpie_redis_memory_max_bytes > 0)) > 0.8 unless on (job) max by (job) (kelpie_redis_full) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Redis uses {{ $value | humanizePercentage }} of its memory. When it is full, it accepts no new jobs.
          description: '"kelpie queues" shows which queue takes the memory. Raise maxmemory, or make room with "kelpie dead purge" and "kelpie jobs remove".'

      - alert: KelpieNodeInDoubt
        expr: kelpie_doubt == 1 and kelpie_redis_up == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} takes no jobs, because its heartbeats are not answered.
          description: One of its loops hangs, or the host has too little CPU. Check the load of the host, then run "systemctl restart kelpie" there.

  - name: kelpie-sweeper
    rules:
      - alert: KelpieNoSweeper
        expr: sum by (job) (kelpie_sweeper) == 0 and on (job) max by (job) (kelpie_redis_up) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: There is no sweeper, so delayed jobs are late and jobs of dead nodes do not return.
          description: '"kelpie sweeper" shows the reason, such as a foreign lock.'

      - alert: KelpieTwoSweepers
        expr: sum by (job) (kelpie_sweeper) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'There are {{ $value }} sweepers, so these nodes are not one cluster.'
          description: Some nodes use another Redis or another prefix. "kelpie nodes" on each host lists the nodes of its cluster. Compare "redis" and "prefix" in their configurations.

      - alert: KelpieSweeperStuck
        expr: kelpie_sweeper_last_sweep_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The sweeper at {{ $labels.instance }} has had errors for a minute, so delayed jobs are late.
          description: '"journalctl -u kelpie -p warning -n 50" on its host names the queue and the error. After "systemctl restart kelpie" there, another node is the sweeper.'

      - alert: KelpieLockRefreshFails
        expr: increase(kelpie_lock_refresh_failures_total[10m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The sweeper at {{ $labels.instance }} often fails to refresh its lock.
          description: Redis is slow or full, or the network to it loses packets. "kelpie doctor" on that host checks both.

  - name: kelpie-jobs
    rules:
      - alert: KelpieJobsWait
        expr: max by (job, queue) (kelpie_queue_oldest_waiting_seconds) > 600 unless on (job, queue) kelpie_queue_paused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The oldest job of queue {{ $labels.queue }} has waited for {{ $value | humanizeDuration }}.
          description: '"kelpie nodes" shows whether all workers are busy: then add nodes or raise "workers". "kelpie queues {{ $labels.queue }}" shows a limit.'

      - alert: KelpieQueueNotScraped
        expr: count by (job, queue) (kelpie_queue_paused and on (job, instance) kelpie_redis_up == 1) unless on (job, queue) kelpie_queue_jobs
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus lacks the numbers of queue {{ $labels.queue }}, so its alerts cannot fire.
          description: '"kelpie nodes" shows the nodes of this queue. Add three of them to the job queues-of-kelpie in prometheus.yml.'

      - alert: KelpieQueuePaused
        expr: max by (job, queue) (kelpie_queue_jobs{state="waiting"}) > 0 and on (job, queue) max by (job, queue) (kelpie_queue_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} has been paused for an hour, and {{ $value }} jobs wait in it.
          description: '"kelpie queues resume {{ $labels.queue }}" lets the jobs run.'

      - alert: KelpieGroupsBlocked
        expr: max by (job, queue) (kelpie_queue_blocked_groups) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} groups of queue {{ $labels.queue }} run no jobs, because a job with strict order is dead.'
          description: '"kelpie groups list {{ $labels.queue }}" shows the dead job of each blocked group. Run it again with "kelpie jobs retry", or go on without it with "kelpie jobs remove".'

      - alert: KelpieGroupsNearLimit
        expr: max by (job, queue) (kelpie_queue_lanes_used_ratio) >= 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} is at {{ $value | humanizePercentage }} of its limit of groups with jobs.
          description: '"kelpie groups list {{ $labels.queue }}" shows what holds their jobs. Add workers, raise the limits of groups, or spread the groups over more queues.'

      - alert: KelpieJobsUnsorted
        expr: max by (job, queue) (kelpie_queue_unsorted_jobs) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} jobs of queue {{ $labels.queue }} cannot start, because there is no room for their groups.'
          description: '"kelpie top" says whether the queue is at its limit of groups, or the lane of one group is full.'

      - alert: KelpieJobsStuck
        expr: max by (job, queue) (kelpie_queue_stuck_seconds) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Jobs of queue {{ $labels.queue }} have not advanced for {{ $value | humanizeDuration }}.
          description: '"kelpie top" names the oldest one, says what it waits for, such as the failing head of its group, and what helps.'

      - alert: KelpieQueueFull
        expr: max by (job, queue) (increase(kelpie_queue_moves_total{move="refused"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} has been refusing jobs for 10 minutes, because it is at its capacity.
          description: '"kelpie top" shows whether nodes run its jobs. Add workers, slow its producers down, or raise the capacity with "kelpie queues limit {{ $labels.queue }} --capacity 1000000".'

      - alert: KelpieSlotsTaken
        expr: kelpie_unclaimed_seconds > 600 and kelpie_active >= (kelpie_workers > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: All workers of the node at {{ $labels.instance }} have been busy for {{ $value | humanizeDuration }} while jobs wait.
          description: Handlers hang, or jobs take longer than expected. "kelpie jobs list --state active" shows them. Give their kind a shorter time-out, or the node more workers.

      - alert: KelpieBreakerOpen
        expr: kelpie_breaker_open > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }}, or one of its pull workers, pauses the kind {{ $labels.kind }} after many failures or crashes.
          description: Its circuit breaker is open. The cause may be the machine or the jobs. "kelpie top" names the machine if others complete this kind, and "kelpie nodes --json" shows the error.

      - alert: KelpieOverruns
        expr: kelpie_overrunning > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} handlers of the node at {{ $labels.instance }} still run long after their time-out. Each of them occupies a worker.'
          description: '"journalctl -u kelpie -g ignores" on its host names their kinds. Correct these handlers: they must return when their context ends. Until then, "systemctl restart kelpie" frees the workers.'

      - alert: KelpieDeadJobs
        expr: max by (job, queue) (increase(kelpie_queue_moves_total{move="dead"}[15m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanize }} jobs of queue {{ $labels.queue }} died within 15 minutes.'
          description: '"kelpie dead summary --queue {{ $labels.queue }}" groups them by error, and shows the command that retries each group.'

      - alert: KelpieQueueWithoutNodes
        expr: max by (job) (kelpie_sweeper_unserved_jobs) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} jobs wait in queues that no node serves.'
          description: '"kelpie queues" names the queues. Correct the name where the jobs are enqueued, or add the queue to "queues" of a node.'

      - alert: KelpieScheduleMissed
        expr: time() - max by (job) (kelpie_schedule_last_missed_timestamp_seconds > 0) < 1800
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A schedule missed a run, and its policy did not catch up on it.
          description: The log of the sweeper names the schedule, and for one with expect so does "kelpie top". "kelpie schedules list" shows the last runs, and "kelpie schedules run NAME" starts a job now.

      - alert: KelpieScheduleOverdue
        expr: max by (job) (kelpie_schedule_overdue_seconds) > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The sweeper cannot start the job of a schedule.
          description: '"kelpie schedules list" marks the schedule as overdue. "kelpie doctor" finds the usual causes, such as a full Redis.'

      - alert: KelpieScheduleLate
        expr: max by (job, schedule) (max_over_time(kelpie_schedule_late[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'Schedule {{ $labels.schedule }} has had no successful run within its expect.'
          description: '"kelpie schedules show {{ $labels.schedule }}" names the cause. For example, its job waits, hangs or has expired, or it is paused.'

      - alert: KelpieScheduleProblem
        expr: max by (job) (max_over_time(kelpie_schedule_problems[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} schedules need you.'
          description: '"kelpie top" names each one and says what helps. For example, a run has failed, ticks got no run, its host is away, or it is not in force.'

      - alert: KelpieUnservedJobs
        expr: sum by (job, queue) (increase(kelpie_unserved_total[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} has jobs of a kind without a handler on its nodes.
          description: '"kelpie jobs list --queue {{ $labels.queue }} --state delayed" shows their kinds, and "kelpie nodes --json" the kinds of each node. Deploy the handler, or use a separate queue for such jobs.'

      - alert: KelpieStaleResults
        expr: sum by (job, instance) (increase(kelpie_stale_total[15m])) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Many results of the node at {{ $labels.instance }} are refused, because its jobs also run on other nodes.
          description: The node was declared dead while it was working. Look for pauses of its host (CPU, memory, snapshots of the machine), and check its network with "kelpie doctor" there.

  - name: kelpie-outbox
    rules:
      - alert: KelpieOutboxFails
        expr: increase(kelpie_outbox_errors_total[2m]) > 0 unless on (job, instance) (kelpie_redis_up == 0 or kelpie_redis_full == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} cannot relay outbox {{ $labels.outbox }}.
          description: '"kelpie top" shows the error, and whether other nodes relay it. "kelpie doctor" on its host checks the database, the table and the rights. The rows wait, and none is lost.'

      - alert: KelpieOutboxBehind
        expr: max by (job, outbox) (kelpie_outbox_oldest_seconds) > 300 unless on (job) (max by (job) (kelpie_redis_up) == 0 or max by (job) (kelpie_redis_full) == 1) unless on (job, outbox) increase(kelpie_outbox_errors_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The oldest row of outbox {{ $labels.outbox }} has waited for {{ $value | humanizeDuration }}.
          description: '"kelpie outbox status" needs the URL of the database, in --outbox or the configuration file. It shows whether the rows get fewer. If not, they come faster than a relay moves them, or the database is slow. In PostgreSQL, look for a long transaction.'

      - alert: KelpieOutboxBadRows
        expr: max by (job, outbox) (kelpie_outbox_bad_rows) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} rows of outbox {{ $labels.outbox }} cannot become jobs.'
          description: '"kelpie outbox status" needs the URL of the database, in --outbox or the configuration file. It shows their errors. Correct each row and set its error to NULL, or delete it.'

      - alert: KelpieOutboxHeldRows
        expr: max by (job, outbox) (kelpie_outbox_held_rows) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} rows of outbox {{ $labels.outbox }} are held back.'
          description: '"kelpie top" says whether they wait behind a bad row of their strict group, or for the id of a cancelled job.'

  - name: kelpie-flows
    rules:
      - alert: KelpieFlowsLate
        expr: max by (job) (kelpie_flow_lag_seconds) > 60 unless on (job) max by (job) (kelpie_redis_full) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Flows do not advance. The sweeper's work on one is overdue by {{ $value | humanizeDuration }}.
          description: '"kelpie sweeper" names the node, and its log has the errors. "kelpie doctor" finds the usual causes.'

      - alert: KelpieFlowsOutdated
        expr: max by (job) (kelpie_flows_outdated) > min by (job) (min_over_time(kelpie_flows_outdated[1h]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More flows have completed with an outdated step within the last hour. There are {{ $value }} now.
          description: '"kelpie flows list --state outdated" names them, and "kelpie flows retry ID --outdated" runs such steps again.'

      - alert: KelpieFlowsFailed
        expr: max by (job) (kelpie_flows{state="failed"}) > min by (job) (min_over_time(kelpie_flows{state="failed"}[1h]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More flows have failed within the last hour. There are {{ $value }} now.
          description: '"kelpie top" names the steps, and "kelpie flows list --state failed" the flows. When the cause is gone, "kelpie flows retry ID" continues one.'

  - name: kelpie-gossip
    rules:
      - alert: KelpieNodeDeclaredDead
        expr: kelpie_sessions_total > 1 and increase(kelpie_sessions_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} was declared dead although it was alive, so some of its jobs ran twice.
          description: It was paused, had too little CPU, or lost its network. "journalctl -u kelpie -p warning" on its host shows the time. Compare it with the load and the network of the host.

      - alert: KelpieGossipIsolated
        expr: kelpie_gossip_isolated == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} reaches no other node by gossip, so dead nodes are noticed after 15 s instead of 2 s.
          description: '"kelpie doctor" on its host tests TCP and UDP to each node. Open the gossip ports (7946 to 7949) for both protocols in both directions.'

      - alert: KelpieGossipTrouble
        expr: increase(kelpie_gossip_warnings_total{trouble=~"udp|tcp|key|address|foreign"}[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The node at {{ $labels.instance }} has a lasting gossip problem: {{ $labels.trouble }}.'
          description: '"journalctl -u kelpie -g {{ $labels.trouble }}" on its host names the other node and the remedy (see gossip.md in /usr/share/doc/kelpie). "kelpie doctor" there tests TCP and UDP to each node.'

  - name: kelpie-api
    rules:
      - alert: KelpieAPIErrors
        expr: sum by (job, instance) (rate(kelpie_http_requests_total{status=~"5..",route!="GET /v1/ready"}[5m])) / sum by (job, instance) (rate(kelpie_http_requests_total{route!="GET /v1/ready"}[5m])) > 0.05 unless on (job, instance) (kelpie_redis_up == 0 or kelpie_draining == 1)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The node at {{ $labels.instance }} fails {{ $value | humanizePercentage }} of its API requests.
          description: '"journalctl -u kelpie -p warning" on its host shows the errors. "kelpie doctor" finds the usual causes, such as a full Redis.'

      - alert: KelpieAPIThrottled
        expr: sum by (job, instance, route) (rate(kelpie_http_requests_total{status="429"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} refuses {{ $labels.route }} because of too many requests.
          description: The answer names the limit. Send many jobs in one request, or spread the callers over more nodes.

      - alert: KelpieTokensRefused
        expr: increase(kelpie_http_refused_tokens_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} keeps getting tokens that it does not know.
          description: A program uses a revoked or expired token, or the token files of the nodes differ. Compare the files. "kelpie config check" on the host names wrong lines.

      - alert: KelpieTokenExpires
        expr: min by (job, token) (kelpie_http_token_left_seconds) < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The token {{ $labels.token }} expires soon, or has expired and is still used.
          description: Make a new one with "kelpie token new", give it to the program, and revoke the old one. A worker exits when its token expires.

      - alert: KelpieCertificateExpires
        expr: kelpie_http_certificate_left_seconds < clamp_max(kelpie_http_certificate_lifetime_seconds / 5, 14 * 86400)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The certificate of the node at {{ $labels.instance }} expires soon, or has expired.
          description: '"kelpie doctor" on its host names the file and the date. Renew it. The node reads the new files without a restart.'

      - alert: KelpieLeasesExpire
        expr: sum by (job) (increase(kelpie_pull_leases_expired_total[10m])) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: Pull workers keep going silent, so their jobs run again.
          description: The workers crash, or send no heartbeat within their lease. Check their logs. "kelpie dead list --reason stalled" shows the jobs that died of it.

      - alert: KelpieManyPolls
        expr: kelpie_pull_polls > 9000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The node at {{ $labels.instance }} has {{ $value }} open polls, and accepts at most 10,000.
          description: Spread the pull workers over more nodes, or let each poll ask for several jobs.
