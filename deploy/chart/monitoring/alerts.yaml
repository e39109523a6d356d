# Alert rules for Prometheus. They assume a job named weir, one target per node: port 4439, path /metrics.
# They keep the label namespace, if targets have it, because the Prometheus Operator routes alerts by it.
# Each runbook_url is relative to the repository's root. The tests are in tests/deploy/alert_cases.py.
groups:
  - name: weir
    rules:
      - alert: WeirNodeDown
        expr: up{job="weir"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          action: "A cluster of three works with two. Look at the last line of its log: a storage error ends the process."
          runbook_url: src/docs/runbook.md#weirnodedown

      # A pod that cannot be scheduled has no address, and so no target that could be down.
      - alert: WeirNodeMissing
        expr: max by (namespace, job) (weir_cluster_nodes{state="active"}) - count by (namespace, job) (up) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no target for {{ $value }} of the cluster's nodes"
          action: "weir cluster status says which nodes do not respond. On Kubernetes, look for a Pending pod."
          runbook_url: src/docs/runbook.md#weirnodemissing

      - alert: WeirClusterDown
        expr: max by (namespace, job) (up{job="weir"}) == 0 or absent(up{job="weir"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.job }} responds to Prometheus"
          action: "If weir cluster status works, correct the scrape configuration: no other alert works without it."
          runbook_url: src/docs/runbook.md#weirclusterdown

      # A node that waits for its cluster reports on no group, so the alerts on groups stay silent.
      - alert: WeirClusterNotReady
        expr: max by (namespace, job) (weir_ready) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.job }} is ready"
          action: "Each node's log says what it waits for. Delete no data directory."
          runbook_url: src/docs/runbook.md#weirclusternotready

      # Turning on TLS between nodes takes three restarts.
      - alert: WeirNodeRestarts
        expr: changes(process_start_time_seconds{job="weir"}[30m]) > 4
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes"
          action: "Look at its exit code, and at the last lines that the previous process logged."
          runbook_url: src/docs/runbook.md#weirnoderestarts

      - alert: WeirNotReady
        expr: weir_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          action: "GET /readyz says what is missing. Restart no other node until it is ready."
          runbook_url: src/docs/runbook.md#weirnotready

      # A leader to which no other node can connect still counts itself. Nodes that a recovery has left out have no say.
      - alert: WeirGroupWithoutLeader
        expr: |
          avg by (namespace, job, group) (
            weir_group_has_leader unless on (namespace, job, instance) weir_replica_problem{kind="superseded"}
          ) <= 0.5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "group {{ $labels.group }} has no leader: its streams accept no writes and serve only eventual reads"
          action: "A majority of its replicas is needed: weir cluster groups. Group 0 is the meta group; without it nothing can be moved, but streams work."
          runbook_url: src/docs/runbook.md#weirgroupwithoutleader

      # Only its replicas report on a group.
      - alert: WeirGroupMissing
        expr: |
          max by (namespace, job) (weir_cluster_groups)
            - (count by (namespace, job) (count by (namespace, job, group) (weir_group_has_leader{group!="0"}))
              or 0 * max by (namespace, job) (weir_cluster_groups)) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} groups have no replica on any node that responds"
          action: "weir cluster groups names their nodes. Start them with their data directories."
          runbook_url: src/docs/runbook.md#weirgroupmissing

      # Each node judges itself against the others. Sickness in a third of the scrapes counts, so that flapping does too.
      # The other causes have alerts of their own.
      - alert: WeirNodeSick
        expr: |
          sum by (namespace, job, instance, cause) (count_over_time(weir_node_status{
            cause=~"disk-slow|cpu-starved|network-slow|apply-stalled|storage-hung|replica-stopped|commits-slow|link-broken|port-blocked|leader-unreachable"
          }[5m]))
            / on (namespace, job, instance) group_left sum by (namespace, job, instance) (count_over_time(weir_node_status[5m]))
            > 0.3
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is sick: {{ $labels.cause }}"
          action: "weir cluster status has the details. Other nodes take over its leadership; weir cluster cordon keeps it from returning."
          runbook_url: src/docs/runbook.md#weirnodesick

      # Such a node may still be scraped. One that has isolated itself has an alert of its own.
      - alert: WeirNodeCutOff
        expr: |
          max by (namespace, job, instance) (weir_group_has_leader) == 0
            and on (namespace, job) max by (namespace, job) (weir_group_has_leader) == 1
            unless on (namespace, job, instance) weir_replica_problem{group="0", kind=~"diverged|rolled-back|superseded"}
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches no leader, although other nodes do"
          action: "Check the network to the other nodes' peer ports, and its log for refused certificates."
          runbook_url: src/docs/runbook.md#weirnodecutoff

      - alert: WeirReplicaDamaged
        expr: weir_replica_problem{kind="damaged"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "group {{ $labels.group }} on {{ $labels.instance }} is damaged: file {{ $labels.file }}, stream '{{ $labels.stream }}'"
          action: "weir cluster status says why it is not repaired yet. Keep the node's files: they may have the last intact copy of other data."
          runbook_url: src/docs/runbook.md#weirreplicadamaged

      - alert: WeirReplicaDiverged
        expr: max by (namespace, job, instance, group) (weir_replica_problem{kind="diverged"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "the replica of group {{ $labels.group }} on {{ $labels.instance }} has diverged: acknowledged writes may be missing"
          action: "Keep the node's files. weir cluster recover --dry-run shows what each side has, and weir cluster recover [--prefer NODE] chooses one."
          runbook_url: src/docs/runbook.md#weirreplicadiverged

      # Beside a healthy majority, it rejoins within seconds.
      - alert: WeirNodeWentBack
        expr: max by (namespace, job, instance) (weir_replica_problem{kind="rolled-back"}) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} went back in time, as by a snapshot of its volume, and cannot rejoin"
          action: "Start the nodes that are down. If its groups cannot have a healthy majority without it, run weir cluster recover."
          runbook_url: src/docs/runbook.md#weirnodewentback

      - alert: WeirNodeSuperseded
        expr: max by (namespace, job, instance) (weir_replica_problem{kind="superseded"}) == 1
        labels: { severity: warning }
        annotations:
          summary: "the cluster was recovered or restored without {{ $labels.instance }}, which no longer serves"
          action: "Its log says whether it has writes that the cluster lacks. If not, empty its data directory, and let it join."
          runbook_url: src/docs/runbook.md#weirnodesuperseded

      - alert: WeirRecoveryUnfinished
        expr: max by (namespace, job) (weir_recovering) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "a recovery of {{ $labels.job }} has not finished, so no client is served"
          action: "weir cluster status names the groups that it waits for. If a survivor has failed, start it or repeat weir cluster recover."
          runbook_url: src/docs/runbook.md#weirrecoveryunfinished

      # A rolling restart with a new value passes within the delay.
      - alert: WeirSettingDiffers
        expr: max by (namespace, job, key) (weir_setting_differs) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "the nodes of {{ $labels.job }} differ in the setting {{ $labels.key }}"
          action: "weir cluster status has each node's value. Correct it, and restart those nodes one at a time."
          runbook_url: src/docs/runbook.md#weirsettingdiffers

      # increase() misses what a process counts before its first scrape.
      - alert: WeirReplicaRepaired
        expr: |
          increase(weir_repairs_total[1h]) > 0
            or (weir_repairs_total > 0 and on (namespace, job, instance) time() - process_start_time_seconds < 3600)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has rebuilt a replica that was damaged or out of space"
          action: "Its log names the group, file and stream. A disk that has damaged data once may do so again."
          runbook_url: src/docs/runbook.md#weirreplicarepaired

      # The counter is 1 from a process's first sample on. This fires until the same process has shown that for an hour.
      - alert: WeirNodeRejoined
        expr: |
          weir_rejoins_total > 0 unless (
            max_over_time(weir_rejoins_total[1h] offset 1h) > 0
              and on (namespace, job, instance) time() - process_start_time_seconds >= 3600
          )
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found its files damaged or outdated, and has rejoined as a new node"
          action: "Its log has the cause. Wait for weir cluster status --wait before you restart another node, and check the disk."
          runbook_url: src/docs/runbook.md#weirnoderejoined

      - alert: WeirNoRoom
        # With a full volume of its own, a journal refuses writes only in bursts.
        expr: weir_refuses_writes == 1 or weir_journal_free_bytes < 128 * 2^20
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of disk space (507)"
          action: "Free space on its volume or enlarge it; writes resume automatically."
          runbook_url: src/docs/runbook.md#weirnoroom

      - alert: WeirClockWrong
        expr: abs(weir_clock_offset_seconds) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from most other nodes' by more than 5 s"
          action: "Correct it (NTP). Until then the node leads no groups; streams expire by the time that most nodes have."
          runbook_url: src/docs/runbook.md#weirclockwrong

      - alert: WeirCertificateExpires
        expr: weir_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400 or weir_tls_files_refused == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the certificate of {{ $labels.instance }} for {{ $labels.purpose }} expires within 14 days, or its new one cannot be used"
          action: "Replace the files; the server reads them again by itself. Its log says what is wrong with them."
          runbook_url: src/docs/runbook.md#weircertificateexpires

      - alert: WeirLoginKeysRefused
        expr: weir_auth_source_refused == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its {{ $labels.source }}, so authentication fails or uses outdated keys"
          action: "Its log says what is wrong with auth_token_file, auth_jwt_secret_file or auth_jwks. It reads them again by itself."
          runbook_url: src/docs/runbook.md#weirloginkeysrefused

      # Replicas that have moved to a node are a step, not a trend.
      - alert: WeirVolumeFillsUp
        expr: |
          predict_linear(weir_disk_free_bytes[6h], 86400) < 0 unless (
            predict_linear(weir_disk_free_bytes[15m], 86400) > 0 and on (namespace, job) max_over_time(weir_cluster_moves[6h]) > 0
          )
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "the volume of {{ $labels.instance }} will be full within a day at this rate"
          action: "Enlarge it, or trim or delete streams. weir usage shows the largest ones."
          runbook_url: src/docs/runbook.md#weirvolumefillsup

      # WeirSlowDisk counts only finished writes. This does not go by the node's status, as a sole node never gives up.
      - alert: WeirDiskStalled
        expr: weir_journal_unfinished_sync_seconds > 10
        labels: { severity: critical }
        annotations:
          summary: "the disk of {{ $labels.instance }} has not finished a sync for more than 10 s"
          action: "Check its volume. Writes go on only in groups that have a majority of their replicas on other disks."
          runbook_url: src/docs/runbook.md#weirdiskstalled

      - alert: WeirSlowDisk
        expr: histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(weir_journal_write_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "one write in 100 of {{ $labels.instance }} takes more than 250 ms to sync"
          action: "Every append waits for a majority of such writes. At more than a second leaders change."
          runbook_url: src/docs/runbook.md#weirslowdisk

      # Under a moderate overload, each node reaches its limit only now and then.
      - alert: WeirDiskAtLimit
        expr: max_over_time(weir_disk_at_limit[10m]) == 1
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} has too few operations per second for the load"
          action: "New streams get 429 at times, so that running ones go on. Give the volumes more IOPS, or add nodes."
          runbook_url: src/docs/runbook.md#weirdiskatlimit

      - alert: WeirReplicaLags
        expr: max by (namespace, job, group) (weir_group_worst_lag) > 50000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a replica of group {{ $labels.group }} is more than 50,000 entries behind"
          action: "weir cluster groups says which. Until it has caught up, the group tolerates one failure fewer."
          runbook_url: src/docs/runbook.md#weirreplicalags

      # A restart transfers leaderships away and back, and each transfer begins a term. A recovery skips many terms.
      - alert: WeirLeadersChange
        expr: |
          max by (namespace, job, group) (weir_group_term) - max by (namespace, job, group) (weir_group_term offset 15m) > 5
            unless on (namespace, job) time() - process_start_time_seconds < 900
            unless on (namespace, job) weir_recoveries_total > weir_recoveries_total offset 15m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} keeps electing new leaders"
          action: "Nodes that pause (CPU limits, slow disks) or a network that loses packets; else raise election_timeout."
          runbook_url: src/docs/runbook.md#weirleaderschange

      - alert: WeirSubscriptionsStuck
        expr: |
          sum by (namespace, job, condition) (weir_subscriptions{condition=~"failing|unclaimed"}) > 0
            or label_replace(sum by (namespace, job) (weir_subscription_steps_failing) > 0, "condition", "held up", "", "")
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "subscriptions are {{ $labels.condition }} ({{ $value }}): a handler fails, a wake is not delivered, or no worker takes the work"
          action: "weir subscription list says which, and their errors. If they are held up, weir cluster groups says which group does not respond. Nothing is skipped: the work is offered again."
          runbook_url: src/docs/runbook.md#weirsubscriptionsstuck

      - alert: WeirLeasesExpire
        expr: |
          sum by (namespace, job) (rate(weir_subscription_leases_expired_total[15m]))
            > 0.5 * sum by (namespace, job) (rate(weir_subscription_wakes_total[15m]))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "most wakes end because their worker is silent"
          action: "weir subscription list shows which subscriptions stay behind. Their workers must send heartbeats and done."
          runbook_url: src/docs/runbook.md#weirleasesexpire

      - alert: WeirQuotaExceeded
        expr: max by (namespace, job) (weir_quotas_exceeded) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} quotas are used up: writes below their prefixes are refused"
          action: "weir policy list names them, and weir usage shows the largest streams. Trim or delete some, or raise the quota."
          runbook_url: src/docs/runbook.md#weirquotaexceeded

      # 26 hours fit a daily backup. Change both rules for another schedule.
      - alert: WeirCopyNotPromoted
        expr: max by (namespace, job) (weir_cluster_is_copy) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "this cluster was restored or copied, and holds back all webhooks"
          action: "If it replaces the original, run weir cluster promote."
          runbook_url: src/docs/runbook.md#weircopynotpromoted

      - alert: WeirBackupTooOld
        expr: time() - max by (namespace, job) (weir_backup_completed_timestamp_seconds > 0) > 26 * 3600
        labels: { severity: warning }
        annotations:
          summary: "the last complete backup is {{ $value | humanizeDuration }} old"
          action: "The log of the last weir cluster backup says why it failed. Older backups stay until one succeeds."
          runbook_url: src/docs/runbook.md#weirbackuptooold

      - alert: WeirNeverBackedUp
        expr: max by (namespace, job) (weir_backup_completed_timestamp_seconds) == 0
        for: 26h
        labels: { severity: warning }
        annotations:
          summary: "no backup of this cluster has been completed"
          action: "Schedule weir cluster backup, or read the log of the job that runs it."
          runbook_url: src/docs/runbook.md#weirneverbackedup

      # The last condition ends the alert for a cluster that has gone back to backups without points.
      - alert: WeirBackupPointTooOld
        expr: |
          time() - max by (namespace, job) (weir_backup_point_timestamp_seconds)
            > 3 * max by (namespace, job) (weir_backup_point_interval_seconds > 0) + 600
          and max by (namespace, job) (weir_backup_completed_timestamp_seconds - weir_backup_point_timestamp_seconds) < 26 * 3600
        labels: { severity: warning }
        annotations:
          summary: "the last backup point is {{ $value | humanizeDuration }} old"
          action: "The log of weir cluster backup --every says why. The job retries by itself while it runs."
          runbook_url: src/docs/runbook.md#weirbackuppointtooold

      - alert: WeirFullCopyOverdue
        expr: max by (namespace, job) (weir_backup_point_timestamp_seconds - weir_backup_full_due_timestamp_seconds) > 12 * 3600
        labels: { severity: warning }
        annotations:
          summary: "the next full copy for backup points is overdue by {{ $value | humanizeDuration }}"
          action: "The log of weir cluster backup --every says why. Points go on, but no old or deleted data leaves the series."
          runbook_url: src/docs/runbook.md#weirfullcopyoverdue

      - alert: WeirErasureOverdue
        expr: weir_erasure_overdue == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not erased deleted data within erase_within"
          action: "weir cluster status gives the cause, such as a disk without room for a copy of a store."
          runbook_url: src/docs/runbook.md#weirerasureoverdue

      - alert: WeirSplitFails
        expr: max by (namespace, job) (weir_split_failed) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "a split of a group keeps failing"
          action: "weir cluster split gives the cause, such as a disk without room for half of the group."
          runbook_url: src/docs/runbook.md#weirsplitfails

      - alert: WeirWorkWaitsForRoom
        expr: weir_work_missing_bytes > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a {{ $labels.kind }} on {{ $labels.instance }} waits for {{ $value | humanize }}B more free space"
          action: "weir cluster status names the group. Enlarge the volume, add a node, or delete streams."
          runbook_url: src/docs/runbook.md#weirworkwaitsforroom

      - alert: WeirReplicasFitNowhere
        expr: max by (namespace, job) (weir_cluster_groups_without_room) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "no node of {{ $labels.job }} has room for the replicas that {{ $value }} of its groups need"
          action: "weir cluster status names the groups and their size. Enlarge the volumes, add a node, or delete streams."
          runbook_url: src/docs/runbook.md#weirreplicasfitnowhere

      - alert: WeirCopyStartsOver
        expr: weir_work_restarts{kind="copy"} >= 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the copy of a replica to {{ $labels.instance }} has started over {{ $value }} times"
          action: "weir cluster status names the group and the last reason."
          runbook_url: src/docs/runbook.md#weircopystartsover

      - alert: WeirColdTierLostData
        expr: sum by (namespace, job) (weir_tier_lost_bytes) > 0
        labels: { severity: critical }
        annotations:
          summary: "the bucket has lost {{ $value | humanize1024 }}B of streams: reads of them get 500, and backups fail"
          action: "weir cluster tier lost names them. Run weir cluster tier repair --from BACKUP before that backup is pruned."
          runbook_url: src/docs/runbook.md#weircoldtierlostdata

      - alert: WeirColdTierFails
        expr: weir_tier_problem == 1 unless weir_tier_lost_bytes > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot use its bucket: reads of old data get 503, and its disk fills"
          action: "weir cluster tier gives the cause. Writes and reads of recent data go on."
          runbook_url: src/docs/runbook.md#weircoldtierfails

      # A copy that leaves for a folder of its own contests this one until then.
      - alert: WeirColdTierContested
        expr: max by (namespace, job) (weir_tier_contested) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "another cluster with the id of {{ $labels.job }} uses its folder in the bucket, so no object is deleted"
          action: "On the copy, run weir cluster recover --as-copy. If it is gone, run weir cluster tier claim on the original."
          runbook_url: src/docs/runbook.md#weircoldtiercontested

      - alert: WeirTaskPanicked
        expr: |
          increase(weir_task_panics_total[30m]) > 0
            or (weir_task_panics_total > 0 and on (namespace, job, instance) time() - process_start_time_seconds < 1800)
        labels: { severity: warning }
        annotations:
          summary: "the background task {{ $labels.task }} on {{ $labels.instance }} has panicked, and was restarted"
          action: "This is a bug in Weir. Report it with the node's log, which has the message and its source location."
          runbook_url: src/docs/runbook.md#weirtaskpanicked

      # 499 stands for a client that left before its response. That is the ordinary end of a long-poll.
      - alert: WeirErrors
        expr: |
          sum by (namespace, job) (
            rate(weir_http_requests_total{status=~"5.."}[5m])
              or rate(weir_http_requests_total{status="499", operation!="long-poll"}[5m])
          ) / sum by (namespace, job) (rate(weir_http_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "more than one request in 100 gets a 5xx, or is abandoned by its client"
          action: "The dashboard shows the operation and the status. Every 500 is logged with its cause."
          runbook_url: src/docs/runbook.md#weirerrors
