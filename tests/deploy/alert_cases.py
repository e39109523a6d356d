"""Faults, each with the alerts that it must raise, and ordinary events, which must raise none.

A case starts as a healthy cluster of three nodes, scraped once a minute. Faults begin at minute 10, unless they need a
history. monitoring.py turns the cases into tests for promtool.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

NODES = ("weir-0", "weir-1", "weir-2")
HOUR, DAY, GB = 60, 24 * 60, 10**9
# A constant, or a function of the minute. None means that the scrape lacks the series.
Value = float | Callable[[int], float] | None


def counter(per_minute: float, since: int = 0) -> Callable[[int], float]:
    return lambda minute: per_minute * max(minute - since, 0)


BACKED_UP = "weir_backup_completed_timestamp_seconds"
POINT = "weir_backup_point_timestamp_seconds"
POINT_INTERVAL = "weir_backup_point_interval_seconds"
FULL_DUE = "weir_backup_full_due_timestamp_seconds"
IS_HEALTHY = 'weir_node_status{status="healthy",cause=""}'
UNFINISHED_SYNC = "weir_journal_unfinished_sync_seconds"
HEALTHY: dict[str, Value] = {
    "up": 1,
    "process_start_time_seconds": -86400,
    "weir_ready": 1,
    IS_HEALTHY: 1,
    UNFINISHED_SYNC: 0.004,
    "weir_refuses_writes": 0,
    "weir_disk_at_limit": 0,
    "weir_disk_free_bytes": lambda minute: 50 * GB - minute * 10**6,
    'weir_cluster_nodes{state="active"}': 3,
    "weir_cluster_groups": 1,
    "weir_cluster_moves": 0,
    "weir_cluster_groups_without_room": 0,
    "weir_clock_offset_seconds": 0.002,
    'weir_group_has_leader{group="1"}': 1,
    'weir_group_term{group="1"}': 2,
    'weir_group_worst_lag{group="1"}': 3,
    'weir_journal_write_seconds_bucket{le="0.250000"}': counter(1000),
    'weir_journal_write_seconds_bucket{le="1.000000"}': counter(1000),
    'weir_journal_write_seconds_bucket{le="+Inf"}': counter(1000),
    'weir_http_requests_total{operation="append",status="200"}': counter(1000),
    'weir_http_requests_total{operation="read",status="404"}': counter(100),
    'weir_subscriptions{condition="awake"}': 4,
    'weir_subscriptions{condition="failing"}': 0,
    'weir_subscriptions{condition="unclaimed"}': 0,
    "weir_subscription_steps_failing": 0,
    'weir_subscription_wakes_total{type="webhook"}': counter(10),
    "weir_subscription_leases_expired_total": counter(4),
    'weir_tls_certificate_expiry_timestamp_seconds{purpose="nodes"}': 30 * 86400,
    'weir_tls_files_refused{purpose="nodes"}': 0,
    'weir_auth_source_refused{source="jwks"}': 0,
    'weir_task_panics_total{task="scrub"}': 0,
    "weir_repairs_total": 0,
    "weir_rejoins_total": 0,
    "weir_quotas_exceeded": 0,
    BACKED_UP: 1,
    "weir_erasure_overdue": 0,
    "weir_split_failed": 0,
    "weir_tier_problem": 0,
    "weir_tier_lost_bytes": 0,
    "weir_tier_contested": 0,
    "weir_recovering": 0,
    "weir_recoveries_total": 0,
}
UNAVAILABLE = 'weir_http_requests_total{operation="append",status="503"}'
ABANDONED = 'weir_http_requests_total{operation="append",status="499"}'


@dataclass
class Alert:
    name: str
    # The first minute in which it fires, and the first in which it no longer does.
    start: int
    end: int | None
    summary: str
    # Other than the job and the severity.
    labels: dict[str, str]


class Case:
    """What Prometheus scrapes, and all the alerts that follow from it."""

    def __init__(self, name: str, minutes: int = 45, healthy: dict[str, Value] = HEALTHY) -> None:
        self.name, self.minutes = name, minutes
        self.samples: dict[tuple[str, str], list[float | None]] = {}
        self.alerts: list[Alert] = []
        for series, value in healthy.items():
            self.set(series, value, start=0)

    def set(self, series: str, value: Value, node: str = "", start: int = 10, end: int | None = None) -> "Case":
        """Changes a series of one node, or of all."""
        for instance in [node] if node else NODES:
            samples = self.samples.setdefault((series, instance), [None] * (self.minutes + 1))
            for minute in range(start, end or len(samples)):
                samples[minute] = value(minute) if callable(value) else value
        return self

    def gone(self, node: str, start: int = 10, end: int | None = None) -> "Case":
        """Prometheus has no target for the node."""
        for series, instance in self.samples:
            if instance == node:
                self.set(series, None, node, start, end)
        return self

    def down(self, node: str, start: int = 10, end: int | None = None) -> "Case":
        return self.gone(node, start, end).set("up", 0, node, start, end)

    def restart(self, node: str, start: int = 10) -> "Case":
        """One scrape fails. At the next, a new process counts from zero, and is still catching up."""
        for (series, instance), samples in self.samples.items():
            if instance == node and ("_total" in series or "_bucket" in series):
                counted = samples[start] or 0
                samples[start:] = [None if value is None else value - counted for value in samples[start:]]
        self.down(node, start, start + 1).set("process_start_time_seconds", start * 60 + 30, node, start + 1)
        return self.set("weir_ready", 0, node, start + 1, start + 2)

    def fires(self, name: str, start: int, summary: str, end: int | None = None, **labels: str) -> "Case":
        self.alerts.append(Alert(name, start, end, summary, labels))
        return self


def problem(kind: str, group: int = 0) -> str:
    return f'weir_replica_problem{{group="{group}",kind="{kind}",file="data",stream=""}}'


def points(completed_at: Value, full_due_at: int = 86400) -> dict[str, Value]:
    return {"up": 1, BACKED_UP: completed_at, POINT: completed_at, POINT_INTERVAL: 60, FULL_DUE: full_due_at}


def ordinary_events() -> Iterator[Case]:
    yield Case("a healthy cluster", 3 * HOUR)
    yield Case("daily backups", 28 * HOUR, {"up": 1, BACKED_UP: lambda minute: minute // DAY * 86400 + 1})
    yield Case("points every minute", 3 * HOUR, points(lambda minute: minute * 60))

    case = Case("three rolling restarts, as for turning on TLS", 90)
    case.set('weir_group_term{group="1"}', lambda minute: 2 + min(minute - 10, 18) // 2)
    case.set('weir_setting_differs{key="peer_tls"}', 1, end=27)
    for step, node in enumerate(NODES * 3):
        case.restart(node, 10 + 2 * step)
    yield case

    case = Case("a recovery").set("weir_recovering", 1, start=20, end=22).set("weir_recoveries_total", 1, start=20)
    yield case.set('weir_group_term{group="1"}', 1002, start=20)

    left = 'weir_http_requests_total{operation="long-poll",status="499"}'
    yield Case("readers that leave their long-polls").set(left, counter(500), start=0)

    yield Case("a pod that waits four minutes for a machine").gone("weir-1", end=14)

    case = Case("a split that succeeds at the second attempt", 3 * HOUR).set("weir_split_failed", 1, end=25)
    case.set("weir_disk_free_bytes", lambda minute: 50 * GB - (minute - 20) * GB // 2, start=20, end=28)
    case.set('weir_group_has_leader{group="2"}', 1, start=25).set('weir_group_has_leader{group="2"}', 0, "", 25, 26)
    yield case.set('weir_group_term{group="2"}', 1, start=25).set(UNAVAILABLE, 100, start=25)

    case = Case("a new node that receives 15 GB of replicas", 3 * HOUR).set("weir_ready", 0, "weir-2", end=15)
    case.set("weir_disk_free_bytes", lambda minute: 50 * GB - min(minute - 10, 5) * 3 * GB, "weir-2")
    case.set("weir_cluster_moves", 1, end=15)
    case.set('weir_cluster_nodes{state="active"}', 2, start=0, end=10)
    yield case.set('weir_group_worst_lag{group="1"}', 10**6, "weir-0", end=15).gone("weir-2", 0, 10)

    case = Case("an election, during which requests fail").set('weir_group_has_leader{group="1"}', 0, end=11)
    yield case.set('weir_group_term{group="1"}', 3).set(UNAVAILABLE, 0, start=0).set(UNAVAILABLE, 500)

    case = Case("one replica that knows no leader").set('weir_group_has_leader{group="0"}', 1, start=0)
    yield case.set('weir_group_has_leader{group="1"}', 0, "weir-1")

    case = Case("values just within the limits").set("weir_clock_offset_seconds", -5, "weir-1")
    case.set('weir_group_worst_lag{group="1"}', 50_000).set('weir_group_term{group="1"}', 7, start=20)
    case.set('weir_journal_write_seconds_bucket{le="0.250000"}', counter(991), start=0).set(UNAVAILABLE, counter(11))
    yield case.set('weir_tls_certificate_expiry_timestamp_seconds{purpose="nodes"}', 14 * 86400 + 3600)


def nodes() -> Iterator[Case]:
    case = Case("a node stops and returns").down("weir-1", end=20)
    yield case.fires("WeirNodeDown", 12, "weir-1 does not respond", end=20, instance="weir-1")

    case = Case("a pod stays Pending").gone("weir-1")
    yield case.fires("WeirNodeMissing", 15, "Prometheus has no target for 1 of the cluster's nodes")

    down, gone = Case("all nodes stop"), Case("all targets disappear")
    for node in NODES:
        down.down(node).fires("WeirNodeDown", 12, f"{node} does not respond", instance=node)
        gone.gone(node)
    for case in (down, gone):
        yield case.fires("WeirClusterDown", 12, "no node of {job} responds to Prometheus")

    case = Case("all nodes wait for their cluster", 9, {"up": 1, "weir_ready": 0})
    yield case.fires("WeirClusterNotReady", 5, "no node of {job} is ready")

    case = Case("a node crashes every three minutes", 60)
    for minute in range(10, 25, 3):
        case.restart("weir-1", minute)
    yield case.fires("WeirNodeRestarts", 23, "weir-1 has restarted 5 times in 30 minutes", instance="weir-1")

    case = Case("a node is cut off from its peers").set('weir_group_has_leader{group="1"}', 0, "weir-1")
    yield case.fires("WeirNodeCutOff", 12, "weir-1 reaches no leader, although other nodes do", instance="weir-1")

    case = Case("a node never catches up").set("weir_ready", 0, "weir-1")
    yield case.fires("WeirNotReady", 20, "weir-1 is not ready", instance="weir-1")

    for offset in (6, -6):
        case = Case(f"a clock is off by {offset} s").set("weir_clock_offset_seconds", offset, "weir-1")
        summary = "the clock of weir-1 differs from most other nodes' by more than 5 s"
        yield case.fires("WeirClockWrong", 11, summary, instance="weir-1")

    summary = "the background task scrub on weir-1 has panicked, and was restarted"
    case = Case("a task panics").set('weir_task_panics_total{task="scrub"}', 1, "weir-1")
    yield case.fires("WeirTaskPanicked", 10, summary, end=40, instance="weir-1", task="scrub")
    case = Case("a task panics before the first scrape").set('weir_task_panics_total{task="scrub"}', 1, "weir-1")
    case.set("process_start_time_seconds", 570, "weir-1").gone("weir-1", 0, 10)
    case.set('weir_cluster_nodes{state="active"}', 2, start=0, end=10)
    yield case.fires("WeirTaskPanicked", 10, summary, end=40, instance="weir-1", task="scrub")


def groups() -> Iterator[Case]:
    case = Case("a group loses its majority").set('weir_group_has_leader{group="1"}', 0)
    case.set('weir_group_has_leader{group="2"}', 1)
    summary = "group 1 has no leader: its streams accept no writes and serve only eventual reads"
    yield case.fires("WeirGroupWithoutLeader", 11, summary, group="1")

    case = Case("only a leader reaches itself").set('weir_group_has_leader{group="1"}', 0)
    case.set('weir_group_has_leader{group="1"}', 1, "weir-1").set('weir_group_has_leader{group="2"}', 1)
    yield case.fires("WeirGroupWithoutLeader", 11, summary, group="1")

    summary = "1 groups have no replica on any node that responds"
    case = Case("nobody reports on one of two groups").set("weir_cluster_groups", 2)
    yield case.fires("WeirGroupMissing", 12, summary)
    case = Case("nobody reports on the only group").set('weir_group_has_leader{group="1"}', None)
    yield case.set('weir_group_has_leader{group="0"}', 1).fires("WeirGroupMissing", 12, summary)

    case = Case("a replica stays behind").set('weir_group_worst_lag{group="1"}', 50_001, "weir-0")
    yield case.fires("WeirReplicaLags", 20, "a replica of group 1 is more than 50,000 entries behind", group="1")

    summary = "group 1 keeps electing new leaders"
    case = Case("an election every minute").set('weir_group_term{group="1"}', lambda minute: minute - 17, start=20)
    yield case.fires("WeirLeadersChange", 25, summary, group="1")
    case = Case("elections go on after a restart").set('weir_group_term{group="1"}', counter(1)).restart("weir-1")
    yield case.fires("WeirLeadersChange", 26, summary, group="1")

    case = Case("a split keeps failing").set("weir_split_failed", 1)
    yield case.fires("WeirSplitFails", 40, "a split of a group keeps failing")

    missing, restarts = 'weir_work_missing_bytes{kind="copy"}', 'weir_work_restarts{kind="copy"}'
    case = Case("a copy does not fit").set(missing, 2 * GB, "weir-1")
    summary = "a copy on weir-1 waits for 2GB more free space"
    yield case.fires("WeirWorkWaitsForRoom", 20, summary, instance="weir-1", kind="copy")
    yield (
        Case("a copy waits until another has freed its room")
        .set(missing, 0, "weir-1")
        .set(missing, GB, "weir-1", 10, 15)
    )

    without_room = "weir_cluster_groups_without_room"
    case = Case("the replicas of a dead node fit nowhere").set(without_room, 2)
    yield case.fires(
        "WeirReplicasFitNowhere", 20, "no node of {job} has room for the replicas that 2 of its groups need"
    )
    yield Case("replicas fit once another move has ended").set(without_room, 1, end=15)

    case = Case("a disk has too few operations").set("weir_disk_at_limit", 1, "weir-1")
    summary = "the disk of weir-1 has too few operations per second for the load"
    yield case.fires("WeirDiskAtLimit", 10, summary, instance="weir-1")
    case = Case("a disk is at its limit now and then").set("weir_disk_at_limit", 1, "weir-1", 10, 11)
    case.set("weir_disk_at_limit", 1, "weir-1", 18, 19)
    yield case.fires("WeirDiskAtLimit", 10, summary, end=29, instance="weir-1")

    case = Case("a copy keeps starting over").set(restarts, 3, "weir-1")
    summary = "the copy of a replica to weir-1 has started over 3 times"
    yield case.fires("WeirCopyStartsOver", 15, summary, instance="weir-1", kind="copy")
    yield Case("a long copy starts over twice").set(restarts, 2, "weir-1")


def histories() -> Iterator[Case]:
    no_leader = 'weir_group_has_leader{group="1"}'
    for group in (0, 1):
        case = Case(f"a replica of group {group} diverges").set(problem("diverged", group), 1, "weir-1", end=20)
        if group == 0:
            case.set(no_leader, 0, "weir-1", end=20)
        summary = f"the replica of group {group} on weir-1 has diverged: acknowledged writes may be missing"
        yield case.fires("WeirReplicaDiverged", 10, summary, end=20, instance="weir-1", group=str(group))

    case = Case("a node goes back, and cannot rejoin").set(problem("rolled-back"), 1, "weir-1")
    summary = "weir-1 went back in time, as by a snapshot of its volume, and cannot rejoin"
    yield case.set(no_leader, 0, "weir-1").fires("WeirNodeWentBack", 12, summary, instance="weir-1")

    case = Case("two old nodes meet the recovered cluster")
    for node in NODES[1:]:
        case.set(problem("superseded"), 1, node).set(no_leader, 0, node)
        summary = f"the cluster was recovered or restored without {node}, which no longer serves"
        case.fires("WeirNodeSuperseded", 10, summary, instance=node)
    yield case

    case = Case("a recovery does not finish").set("weir_recovering", 1, end=20)
    summary = "a recovery of {job} has not finished, so no client is served"
    yield case.fires("WeirRecoveryUnfinished", 15, summary, end=20)

    case = Case("one node keeps another setting").set('weir_setting_differs{key="stream_roots"}', 1)
    summary = "the nodes of {job} differ in the setting stream_roots"
    yield case.fires("WeirSettingDiffers", 40, summary, key="stream_roots")


def disks() -> Iterator[Case]:
    damage = 'weir_replica_problem{group="1",kind="damaged",file="1.redb",stream="chat"}'
    case = Case("damage is not repaired").set(damage, 1, "weir-1")
    case.set('weir_replica_problem{group="2",kind="lagging",file="",stream=""}', 1, "weir-1")
    labels = {"instance": "weir-1", "group": "1", "kind": "damaged", "file": "1.redb", "stream": "chat"}
    summary = "group 1 on weir-1 is damaged: file 1.redb, stream 'chat'"
    yield case.fires("WeirReplicaDamaged", 15, summary, None, **labels)

    summary = "weir-1 has rebuilt a replica that was damaged or out of space"
    case = Case("damage is repaired", 90).set(damage, 1, "weir-1", 8, 10).set("weir_repairs_total", 1, "weir-1")
    yield case.fires("WeirReplicaRepaired", 10, summary, end=70, instance="weir-1")
    case = Case("damage is repaired at every start", 90).restart("weir-1").set("weir_repairs_total", 1, "weir-1", 0)
    yield case.down("weir-1", end=11).fires("WeirReplicaRepaired", 11, summary, end=71, instance="weir-1")

    summary = "weir-1 found its files damaged or outdated, and has rejoined as a new node"
    case = Case("a node rejoins", 90).restart("weir-1").set("weir_rejoins_total", 1, "weir-1", 11)
    yield case.fires("WeirNodeRejoined", 11, summary, end=71, instance="weir-1")
    case = Case("a node rejoins after a long wait", 160).set("weir_rejoins_total", 1, "weir-1", 80)
    case.set("weir_rejoins_total", None, "weir-1", end=80)
    yield case.fires("WeirNodeRejoined", 80, summary, end=140, instance="weir-1")
    case = Case("a node rejoins for the second time", 160).restart("weir-1", 80)
    case.set("weir_rejoins_total", 1, "weir-1", 0).down("weir-1", 80, 81)
    case.fires("WeirNodeRejoined", 0, summary, end=60, instance="weir-1")
    yield case.fires("WeirNodeRejoined", 81, summary, end=141, instance="weir-1")

    case = Case("a disk is full").set("weir_refuses_writes", 1, "weir-1", end=20)
    yield case.fires("WeirNoRoom", 11, "weir-1 refuses writes for lack of disk space (507)", end=20, instance="weir-1")
    case = Case("a journal's own volume is full").set("weir_journal_free_bytes", 4 * GB, start=0)
    case.set("weir_journal_free_bytes", 10**6, "weir-1", end=20)
    yield case.fires("WeirNoRoom", 11, "weir-1 refuses writes for lack of disk space (507)", end=20, instance="weir-1")

    summary = "the volume of weir-1 will be full within a day at this rate"
    case = Case("a disk fills in 20 hours, also after a move").set("weir_cluster_moves", 1, end=15)
    case.set("weir_disk_free_bytes", lambda minute: 50 * GB * (1 - minute / (20 * HOUR)), "weir-1", 0)
    yield case.fires("WeirVolumeFillsUp", 31, summary, instance="weir-1")
    case = Case("an import writes 5 GB every hour", 80)
    case.set("weir_disk_free_bytes", lambda minute: 50 * GB - (minute + 50) // HOUR * 5 * GB, "weir-1", 0)
    yield case.fires("WeirVolumeFillsUp", 40, summary, instance="weir-1")

    case = Case("one write in 50 is slow")
    case.set('weir_journal_write_seconds_bucket{le="0.250000"}', counter(980), "weir-1", 0)
    yield case.fires("WeirSlowDisk", 11, "one write in 100 of weir-1 takes more than 250 ms to sync", instance="weir-1")

    case = Case("an erasure is late").set("weir_erasure_overdue", 1, "weir-1")
    summary = "weir-1 has not erased deleted data within erase_within"
    yield case.fires("WeirErasureOverdue", 20, summary, instance="weir-1")


def sickness() -> Iterator[Case]:
    def with_status(name: str, status: str, cause: str, minutes: range) -> Case:
        case = Case(name)
        for minute in minutes:
            case.set(IS_HEALTHY, None, "weir-1", minute, minute + 1)
            case.set(f'weir_node_status{{status="{status}",cause="{cause}"}}', 1, "weir-1", minute, minute + 1)
        return case

    case = with_status("a node is starved of CPU", "impaired", "cpu-starved", range(10, 45))
    yield case.fires("WeirNodeSick", 13, "weir-1 is sick: cpu-starved", instance="weir-1", cause="cpu-starved")
    case = with_status("a link breaks every other minute", "impaired", "link-broken", range(10, 45, 2))
    yield case.fires("WeirNodeSick", 14, "weir-1 is sick: link-broken", instance="weir-1", cause="link-broken")
    yield with_status("a disk is slow for a moment", "impaired", "disk-slow", range(10, 11))
    yield with_status("a node is cordoned", "cordoned", "cordoned", range(10, 45))
    yield with_status("a node is on probation", "probation", "recent-failures", range(10, 20))

    summary = "the disk of {} has not finished a sync for more than 10 s"
    case = with_status("a disk hangs", "stalled", "disk-stalled", range(10, 45))
    case.set(UNFINISHED_SYNC, counter(60, 9), "weir-1")
    yield case.fires("WeirDiskStalled", 10, summary.format("weir-1"), instance="weir-1")
    case = Case("all disks hang, so no node is worse than the others").set(UNFINISHED_SYNC, counter(60, 9))
    for node in NODES:
        case.fires("WeirDiskStalled", 10, summary.format(node), instance=node)
    yield case


def buckets() -> Iterator[Case]:
    case = Case("backups stop", 27 * HOUR, {"up": 1, BACKED_UP: 60})
    yield case.fires("WeirBackupTooOld", 26 * HOUR + 2, "the last complete backup is 1d 2h 1m 0s old")

    case = Case("a restored cluster is not promoted", HOUR, {"up": 1, "weir_cluster_is_copy": 1})
    yield case.fires("WeirCopyNotPromoted", 15, "this cluster was restored or copied, and holds back all webhooks")

    case = Case("points stop", HOUR, points(60))
    yield case.fires("WeirBackupPointTooOld", 15, "the last backup point is 14m 0s old")

    case = Case("full copies fail", 13 * HOUR, points(lambda minute: minute * 60, full_due_at=60))
    summary = "the next full copy for backup points is overdue by 12h 1m 0s"
    yield case.fires("WeirFullCopyOverdue", 12 * HOUR + 2, summary)

    case = Case("there are no backups", 27 * HOUR, {"up": 1, BACKED_UP: 0})
    yield case.fires("WeirNeverBackedUp", 26 * HOUR, "no backup of this cluster has been completed")

    case = Case("a node cannot reach the bucket").set("weir_tier_problem", 1, "weir-1")
    summary = "weir-1 cannot use its bucket: reads of old data get 503, and its disk fills"
    yield case.fires("WeirColdTierFails", 12, summary, instance="weir-1")

    case = Case("an object is lost").set("weir_tier_problem", 1, "weir-1").set("weir_tier_lost_bytes", 2**20, "weir-1")
    summary = "the bucket has lost 1MiB of streams: reads of them get 500, and backups fail"
    yield case.fires("WeirColdTierLostData", 10, summary)

    case = Case("a copy of the cluster uses the folder").set("weir_tier_contested", 1)
    summary = "another cluster with the id of {job} uses its folder in the bucket, so no object is deleted"
    yield case.fires("WeirColdTierContested", 15, summary)


def clients() -> Iterator[Case]:
    summary = "more than one request in 100 gets a 5xx, or is abandoned by its client"
    case = Case("one request in 50 fails").set(UNAVAILABLE, counter(22), start=0)
    yield case.fires("WeirErrors", 6, summary)
    case = Case("one request in 50 times out").set(ABANDONED, counter(22), start=0)
    yield case.fires("WeirErrors", 6, summary)
    case = Case("one request in 140 fails, and as many time out").set(UNAVAILABLE, counter(8), start=0)
    yield case.set(ABANDONED, counter(8), start=0).fires("WeirErrors", 6, summary)

    case = Case("two quotas are used up").set("weir_quotas_exceeded", 2)
    yield case.fires("WeirQuotaExceeded", 15, "2 quotas are used up: writes below their prefixes are refused")

    for condition, series in {
        "failing": 'weir_subscriptions{condition="failing"}',
        "unclaimed": 'weir_subscriptions{condition="unclaimed"}',
        "held up": "weir_subscription_steps_failing",
    }.items():
        case = Case(f"subscriptions are {condition}").set(series, 1)
        summary = (
            f"subscriptions are {condition} (3): a handler fails, a wake is not delivered, or no worker takes the work"
        )
        yield case.fires("WeirSubscriptionsStuck", 25, summary, condition=condition)

    case = Case("workers never report").set("weir_subscription_leases_expired_total", counter(10), start=0)
    yield case.fires("WeirLeasesExpire", 16, "most wakes end because their worker is silent")

    summary = "the certificate of weir-1 for nodes expires within 14 days, or its new one cannot be used"
    for name, series, value in [
        ("a certificate is not renewed", "weir_tls_certificate_expiry_timestamp_seconds", 14 * 86400),
        ("a new certificate is refused", "weir_tls_files_refused", 1),
    ]:
        case = Case(name).set(series + '{purpose="nodes"}', value, "weir-1")
        yield case.fires("WeirCertificateExpires", 20, summary, instance="weir-1", purpose="nodes")

    case = Case("the JWKS cannot be read").set('weir_auth_source_refused{source="jwks"}', 1, "weir-1")
    summary = "weir-1 cannot use its jwks, so authentication fails or uses outdated keys"
    yield case.fires("WeirLoginKeysRefused", 20, summary, instance="weir-1", source="jwks")


CASES = [*ordinary_events(), *nodes(), *groups(), *histories(), *disks(), *sickness(), *buckets(), *clients()]
