//! `/metrics`: the process's counters, and the current state of the node.
//!
//! The node's values are written for each scrape instead of being kept in the recorder, where a replica that has left would
//! stay for ever.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use metrics::{Key, Label};
use metrics_exporter_prometheus::LabelSet;
use metrics_exporter_prometheus::formatting::{write_help_line, write_metric_line, write_type_line};
use weir_admin_api::tier::Tier;
use weir_admin_api::work::WorkSummary;
use weir_cluster::meta::MetaState;
use weir_cluster::{JournalStats, RepairReport, ReplicaReport, Report, WRITE_TIME_BOUNDS_US};

use super::Admin;
use super::login::Administrator;

pub(super) async fn render(State(admin): State<Admin>, administrator: Option<Extension<Administrator>>) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"),
        (CACHE_CONTROL, "no-store"),
    ];
    let mut lines = Lines(admin.metrics.render().await);
    lines.gauge(
        "weir_ready",
        "1 while /readyz reports this node as ready.",
        admin.is_ready(),
    );
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    lines.gauge("weir_tasks", "Asynchronous tasks that have not ended.", tasks as u64);
    if let Some(node) = admin.readiness.node() {
        lines.report(&node.local.report());
        let health = node.local.node_health();
        lines.node_status(&health.status, health.cause.as_deref());
        let progress = node.local.progress();
        lines.delays(progress.unfinished_sync, progress.scheduling_delay);
        lines.round_trips(&progress.round_trips);
        let mut repairs = node.local.repair_report();
        if administrator.is_none() {
            // Any token may read the metrics, but not other tenants' stream names.
            for problem in &mut repairs.problems {
                problem.stream = None;
            }
        }
        lines.repairs(&repairs);
        lines.work(&node.work.of_this_node());
        let state = node.control.states().borrow().clone();
        lines.object_storage(node.tier.own_tier().as_ref(), state.backed_up_at());
        lines.backup_points(&state);
        lines.splits(&state, node.splits.is_splitting(&state));
        lines.history(&state, node.settings.differing_settings().keys());
    }
    (headers, lines.0).into_response()
}

/// Metrics in Prometheus' text format.
struct Lines(String);

impl Lines {
    fn header(&mut self, name: &str, kind: &str, help: &str) {
        write_help_line(&mut self.0, name, None, None, help);
        write_type_line(&mut self.0, name, None, None, kind);
    }

    fn sample(&mut self, name: &str, labels: &[(&'static str, &dyn Display)], value: impl Display) {
        // The library takes a backslash before another one, or before a quote, for an escape.
        let label =
            |(key, text): &(&'static str, &dyn Display)| Label::new(*key, text.to_string().replace('\\', r"\\"));
        let key = Key::from_parts("", Vec::from_iter(labels.iter().map(label)));
        let labels = LabelSet::from_key_and_global(&key, &Default::default());
        write_metric_line::<&str, _>(&mut self.0, name, None, &labels, None, value, None);
    }

    fn metric(&mut self, name: &str, kind: &str, help: &str, value: impl Into<u64>) {
        self.header(name, kind, help);
        self.sample(name, &[], value.into());
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Into<u64>) {
        self.metric(name, "gauge", help, value);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.metric(name, "counter", help, value);
    }

    fn duration(&mut self, name: &str, help: &str, value: Duration) {
        self.header(name, "gauge", help);
        self.sample(name, &[], format_args!("{:.6}", value.as_secs_f64()));
    }

    fn node_status(&mut self, status: &str, cause: Option<&str>) {
        let name = "weir_node_status";
        self.header(
            name,
            "gauge",
            "Always 1. The labels give this node's status and the cause of that status.",
        );
        let cause = cause.unwrap_or_default();
        self.sample(name, &[("status", &status), ("cause", &cause)], 1);
    }

    fn delays(&mut self, unfinished_sync: Duration, scheduling_delay: Duration) {
        let help = "How long the journal has been waiting for its disk; 0 if it is not waiting.";
        self.duration("weir_journal_unfinished_sync_seconds", help, unfinished_sync);
        let help = "How late this node's timers have recently fired.";
        self.duration("weir_scheduling_delay_seconds", help, scheduling_delay);
    }

    fn round_trips(&mut self, round_trips: &BTreeMap<u64, Duration>) {
        let name = "weir_peer_round_trip_seconds";
        self.header(name, "gauge", "Round-trip time of the last ping to another node.");
        for (peer, round_trip) in round_trips {
            self.sample(name, &[("peer", peer)], format_args!("{:.6}", round_trip.as_secs_f64()));
        }
    }

    fn repairs(&mut self, report: &RepairReport) {
        self.counter(
            "weir_scrubbed_bytes_total",
            "Bytes that scrubs have verified.",
            report.scrubbed_bytes,
        );
        self.counter("weir_repairs_total", "Replicas that were repaired.", report.repaired);
        let help = "1 if this process found its files damaged or outdated, and rejoined as a new node.";
        self.counter("weir_rejoins_total", help, report.rejoins);
        let help = "Bytes that were copied or uploaded again to erase deleted data.";
        self.counter("weir_erasure_rewritten_bytes_total", help, report.erasure_bytes);
        let help = "1 if this node has failed to erase deleted data within erase_within.";
        self.gauge("weir_erasure_overdue", help, report.is_erasure_overdue);
        let help = "Groups that need a replica for which no node has room.";
        self.gauge("weir_cluster_groups_without_room", help, report.groups_without_room);
        self.header(
            "weir_replica_problem",
            "gauge",
            "1 for each replica that is damaged, diverged, out of space or far behind; group 0 stands for the node.",
        );
        // At most one series per replica, so a stream's name is a bounded label here.
        for problem in &report.problems {
            let stream = problem.stream.as_deref().unwrap_or_default();
            self.sample(
                "weir_replica_problem",
                &[
                    ("group", &problem.group),
                    ("kind", &problem.kind),
                    ("file", &problem.file),
                    ("stream", &stream),
                ],
                1,
            );
        }
    }

    /// Writes a gauge for each kind of long work that has a value.
    fn per_kind(&mut self, work: &[WorkSummary], name: &str, help: &str, value_of: fn(&WorkSummary) -> Option<u64>) {
        self.header(name, "gauge", help);
        for summary in work {
            if let Some(value) = value_of(summary) {
                self.sample(name, &[("kind", &summary.kind)], value);
            }
        }
    }

    fn work(&mut self, work: &[WorkSummary]) {
        let help = "How much of this node's long work in progress is done.";
        self.per_kind(work, "weir_work_done_bytes", help, |summary| Some(summary.done_bytes));
        let help = "The estimated size of this node's long work in progress.";
        self.per_kind(work, "weir_work_total_bytes", help, |summary| Some(summary.total_bytes));
        let help = "The estimated time until this node's long work ends. Absent without recent progress.";
        self.per_kind(work, "weir_work_left_seconds", help, |summary| summary.seconds_left);
        let help = "The most free disk space that a part of this node's long work lacks; 0 if none waits for room.";
        self.per_kind(work, "weir_work_missing_bytes", help, |summary| {
            summary.entries.iter().map(|entry| entry.missing_bytes).max()
        });
        let help = "The most times that an unfinished part of this node's long work has started over.";
        self.per_kind(work, "weir_work_restarts", help, |summary| {
            summary.entries.iter().map(|entry| entry.restarts).max()
        });
    }

    fn history<'a>(&mut self, state: &weir_cluster::meta::MetaState, differing: impl Iterator<Item = &'a String>) {
        let help = "Recoveries of this cluster after the loss of a majority.";
        self.counter(
            "weir_recoveries_total",
            help,
            weir_cluster::meta::recoveries(state.history()),
        );
        let help = "1 while a recovery is in progress. The node serves no clients during a recovery.";
        self.gauge("weir_recovering", help, state.recovery_step().is_some());
        let help = "1 while the cluster is a copy that has not been promoted, and so sends no webhooks.";
        self.gauge("weir_cluster_is_copy", help, state.is_copy());
        let help = "1 for each setting that differs between nodes but should be the same on all of them.";
        self.header("weir_setting_differs", "gauge", help);
        for key in differing {
            self.sample("weir_setting_differs", &[("key", key)], 1);
        }
    }

    fn splits(&mut self, state: &weir_cluster::meta::MetaState, is_splitting: bool) {
        let splits = state.splits();
        self.gauge(
            "weir_cluster_groups",
            "Groups that store streams.",
            state.groups().len() as u64,
        );
        self.counter(
            "weir_splits_total",
            "Groups that were created by splits.",
            splits.parents.len() as u64,
        );
        self.gauge(
            "weir_splitting",
            "1 while a split is running or waiting to begin.",
            is_splitting,
        );
        let help = "1 if the last split was aborted and will be retried.";
        self.gauge("weir_split_failed", help, is_splitting && !splits.failure.is_empty());
    }

    fn backup_points(&mut self, state: &MetaState) {
        let point = state.last_point().unwrap_or_default();
        let help = "When the cluster's last backup point was completed, or 0 if there has been no point.";
        self.gauge("weir_backup_point_timestamp_seconds", help, point.completed_at);
        let help = "The interval at which the backup job takes points, or 0 if there has been no such job.";
        self.gauge("weir_backup_point_interval_seconds", help, point.interval);
        let help = "When the backup job's next full copy is due.";
        self.gauge("weir_backup_full_due_timestamp_seconds", help, point.full_due_at);
    }

    fn object_storage(&mut self, tier: Option<&Tier>, backed_up_at: u64) {
        let help = "When the cluster's last backup was completed, or 0 if there has been no backup.";
        self.gauge("weir_backup_completed_timestamp_seconds", help, backed_up_at);
        let Some(tier) = tier else { return };
        let help = "1 while this node cannot use its bucket, or an object in it.";
        self.gauge(
            "weir_tier_problem",
            help,
            !tier.problems.is_empty() || tier.lost_bytes > 0,
        );
        let help = "1 while another cluster with this id uses the bucket's folder, or has used it.";
        self.gauge("weir_tier_contested", help, tier.is_contested);
        for (name, what, value) in [
            ("weir_tier_local_bytes", "Disk space of one replica", tier.local_bytes),
            (
                "weir_tier_tiered_bytes",
                "Size of the messages in the bucket",
                tier.tiered_bytes,
            ),
            ("weir_tier_objects", "Objects in the bucket", tier.objects),
            (
                "weir_tier_object_bytes",
                "Size of the objects in the bucket",
                tier.object_bytes,
            ),
            ("weir_tier_lost_bytes", "Data that the bucket has lost", tier.lost_bytes),
            (
                "weir_tier_unknown_objects",
                "Objects that another cluster with the same id has written",
                tier.unknown_objects,
            ),
        ] {
            self.gauge(
                name,
                &format!("{what}, summed over the groups that this node leads."),
                value,
            );
        }
        let name = "weir_tier_requests_total";
        self.header(name, "counter", "Requests to the bucket.");
        for (kind, count) in &tier.requests {
            self.sample(name, &[("kind", kind)], count);
        }
        self.counter(
            "weir_tier_failures_total",
            "Requests to the bucket that failed.",
            tier.failures,
        );
        self.counter(
            "weir_tier_uploaded_bytes_total",
            "Bytes sent to the bucket.",
            tier.uploaded_bytes,
        );
        self.counter(
            "weir_tier_downloaded_bytes_total",
            "Bytes read from the bucket.",
            tier.downloaded_bytes,
        );
    }

    /// Writes a gauge for each replica that has a value.
    fn per_group(&mut self, report: &Report, name: &str, help: &str, value_of: impl Fn(&ReplicaReport) -> Option<u64>) {
        self.header(name, "gauge", help);
        for replica in &report.replicas {
            if let Some(value) = value_of(replica) {
                self.sample(name, &[("group", &replica.group)], value);
            }
        }
    }

    fn report(&mut self, report: &Report) {
        self.gauge(
            "weir_refuses_writes",
            "1 while writes are refused for lack of disk space.",
            report.refuses_writes,
        );
        if let Some(free_bytes) = report.free_bytes {
            self.gauge(
                "weir_disk_free_bytes",
                "Free space on the data directory's disk.",
                free_bytes,
            );
        }
        self.gauge(
            "weir_store_live_bytes",
            "Disk space of the pages that are in use in the stores.",
            report.stores.live_bytes,
        );
        self.gauge(
            "weir_store_reusable_bytes",
            "Disk space of the free pages in the stores.",
            report.stores.reusable_bytes,
        );
        self.header("weir_cluster_nodes", "gauge", "Nodes by state, as known to this node.");
        for (state, count) in &report.nodes {
            self.sample("weir_cluster_nodes", &[("state", state)], count);
        }
        self.gauge("weir_cluster_moves", "Replica moves in progress.", report.moves);
        self.gauge(
            "weir_cluster_version",
            "The current cluster version, as known to this node.",
            report.cluster_version,
        );
        let name = "weir_clock_offset_seconds";
        self.header(
            name,
            "gauge",
            "How far this machine's clock is ahead of the clocks of most nodes.",
        );
        let sign = if report.clock_ahead_ms < 0 { "-" } else { "" };
        let offset = seconds(report.clock_ahead_ms.unsigned_abs().saturating_mul(1000));
        self.sample(name, &[], format_args!("{sign}{offset}"));
        let name = "weir_subscriptions";
        self.header(
            name,
            "gauge",
            "Subscriptions by condition, in the groups that this node leads.",
        );
        for (condition, count) in &report.subscriptions {
            self.sample(name, &[("condition", condition)], count);
        }
        self.replicas(report);
        self.journal(&report.journal);
    }

    /// Writes the replicas' gauges. Group 0 is the meta group.
    fn replicas(&mut self, report: &Report) {
        self.per_group(
            report,
            "weir_group_leads",
            "1 if this node's replica is the group's leader, and a majority follows it.",
            |replica| Some(replica.leads.into()),
        );
        self.per_group(
            report,
            "weir_group_has_leader",
            "1 if this node knows the group's leader.",
            |replica| Some(replica.has_leader.into()),
        );
        self.per_group(
            report,
            "weir_group_term",
            "The Raft term, which rises with each election.",
            |replica| Some(replica.term),
        );
        self.per_group(
            report,
            "weir_group_log_index",
            "The index of the last entry in the replica's log.",
            |replica| Some(replica.last_log),
        );
        self.per_group(
            report,
            "weir_group_applied_index",
            "The index of the last entry that the replica has applied.",
            |replica| Some(replica.applied),
        );
        let help = "On the leader, the number of log entries that the slowest voting replica lacks.";
        self.per_group(report, "weir_group_worst_lag", help, |replica| replica.worst_lag);
    }

    fn journal(&mut self, stats: &JournalStats) {
        let name = "weir_journal_write_seconds";
        self.header(name, "histogram", "Time to write and sync one batch to the journal.");
        let bucket = format!("{name}_bucket");
        let mut count = 0;
        for (bound_us, times) in WRITE_TIME_BOUNDS_US.iter().zip(stats.write_times) {
            count += times;
            self.sample(&bucket, &[("le", &seconds(*bound_us))], count);
        }
        count = stats.write_times.iter().sum();
        self.sample(&bucket, &[("le", &"+Inf")], count);
        self.sample(&format!("{name}_sum"), &[], seconds(stats.write_time_us));
        self.sample(&format!("{name}_count"), &[], count);
        self.counter(
            "weir_journal_written_bytes_total",
            "Bytes that were written and synced to the journal.",
            stats.frame_bytes,
        );
        self.gauge(
            "weir_journal_queued_bytes",
            "Bytes that are waiting to be written to the journal.",
            stats.queued_bytes,
        );
        self.gauge(
            "weir_journal_bytes",
            "Disk space of all of the journal's segment files.",
            stats.disk_bytes,
        );
        self.gauge(
            "weir_journal_segments",
            "Segment files that the journal is using.",
            stats.segments,
        );
        self.gauge(
            "weir_journal_spare_segments",
            "Segment files that the journal has prepared for later use.",
            stats.spare_segments,
        );
    }
}

fn seconds(micros: u64) -> String {
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copies() -> WorkSummary {
        let mut summary = WorkSummary {
            kind: "copy".to_owned(),
            done_bytes: 30,
            total_bytes: 100,
            seconds_left: Some(7),
            entries: vec![Default::default(); 2],
        };
        summary.entries[0].restarts = 2;
        summary.entries[1].missing_bytes = 9;
        summary
    }

    #[test]
    fn report_renders_as_prometheus_text() {
        let replica = |group, leads| ReplicaReport {
            group,
            leads,
            has_leader: true,
            term: 7,
            last_log: 12,
            applied: 11,
            worst_lag: leads.then_some(3),
        };
        let mut journal = JournalStats {
            write_time_us: 1_250_000,
            frame_bytes: 8192,
            ..JournalStats::default()
        };
        journal.write_times[0] = 2;
        journal.write_times[3] = 1;
        journal.write_times[WRITE_TIME_BOUNDS_US.len()] = 1;
        let report = Report {
            nodes: [("active".to_owned(), 3)].into(),
            moves: 1,
            cluster_version: 2,
            clock_ahead_ms: -1500,
            replicas: vec![replica(0, false), replica(4, true)],
            journal,
            stores: Default::default(),
            free_bytes: None,
            subscriptions: [("failing", 2), ("idle", 5)].into(),
            refuses_writes: false,
        };
        let mut lines = Lines(String::new());
        lines.report(&report);
        lines.node_status("stalled", Some("disk-stalled"));
        lines.delays(Duration::from_millis(4500), Duration::from_millis(2));
        lines.round_trips(&[(2, Duration::from_micros(350))].into());
        let mut tier = Tier::default();
        tier.requests.insert("get".to_owned(), 4);
        lines.object_storage(Some(&tier), 1_798_000_000);
        lines.backup_points(&Default::default());
        lines.work(&[copies()]);
        let differing = ["stream_roots".to_owned(), "a\\\"b\\\\\n".to_owned()];
        lines.history(&Default::default(), differing.iter());
        let text = lines.0;
        for line in [
            "weir_refuses_writes 0",
            "weir_node_status{status=\"stalled\",cause=\"disk-stalled\"} 1",
            "weir_journal_unfinished_sync_seconds 4.500000",
            "weir_scheduling_delay_seconds 0.002000",
            "weir_peer_round_trip_seconds{peer=\"2\"} 0.000350",
            "weir_backup_completed_timestamp_seconds 1798000000",
            "weir_tier_requests_total{kind=\"get\"} 4",
            "weir_cluster_nodes{state=\"active\"} 3",
            "weir_tier_contested 0",
            "weir_work_done_bytes{kind=\"copy\"} 30",
            "weir_work_total_bytes{kind=\"copy\"} 100",
            "weir_work_left_seconds{kind=\"copy\"} 7",
            "weir_work_missing_bytes{kind=\"copy\"} 9",
            "weir_work_restarts{kind=\"copy\"} 2",
            "weir_recovering 0",
            "weir_recoveries_total 0",
            "weir_setting_differs{key=\"stream_roots\"} 1",
            r#"weir_setting_differs{key="a\\\"b\\\\\n"} 1"#,
            "weir_cluster_version 2",
            "weir_clock_offset_seconds -1.500000",
            "weir_subscriptions{condition=\"failing\"} 2",
            "weir_group_leads{group=\"0\"} 0",
            "weir_group_leads{group=\"4\"} 1",
            "weir_group_worst_lag{group=\"4\"} 3",
            "weir_journal_write_seconds_bucket{le=\"0.000100\"} 2",
            "weir_journal_write_seconds_bucket{le=\"0.000500\"} 2",
            "weir_journal_write_seconds_bucket{le=\"0.001000\"} 3",
            "weir_journal_write_seconds_bucket{le=\"1.000000\"} 3",
            "weir_journal_write_seconds_bucket{le=\"+Inf\"} 4",
            "weir_journal_write_seconds_sum 1.250000",
            "weir_journal_write_seconds_count 4",
            "weir_journal_written_bytes_total 8192",
        ] {
            assert!(text.lines().any(|own| own == line), "{line} in\n{text}");
        }
        assert_monitored_metrics_exist(&text);
        let reference = include_str!("../../docs/reference/metrics.md");
        for name in text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        {
            assert!(reference.contains(&format!("`{name}")), "metrics.md lacks {name}");
        }
        assert!(!text.contains("weir_group_worst_lag{group=\"0\"}"), "it does not lead");
        assert!(!text.contains("weir_disk_free_bytes"), "it has no disk");
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            assert!(name.starts_with("weir_") && value.parse::<f64>().is_ok(), "{line}");
        }
    }

    /// Checks that all metrics in alerts and dashboard exist. A rule on a missing metric would never fire.
    fn assert_monitored_metrics_exist(text: &str) {
        // Metrics of the front end and of subscriptions, which have their own tests, and some that need a running node.
        let others = [
            "weir_http_requests_total",
            "weir_http_request_duration_seconds_bucket",
            "weir_http_live_subscribers",
            "weir_subscription_deliveries_total",
            "weir_subscription_leases_expired_total",
            "weir_subscription_steps_failing",
            "weir_subscription_wakes_total",
            "weir_disk_at_limit",
            "weir_disk_free_bytes",
            "weir_ready",
            "weir_split_failed",
            "weir_task_panics_total",
            "weir_tls_certificate_expiry_timestamp_seconds",
            "weir_tls_files_refused",
            "weir_auth_source_refused",
            // tests/cluster/repair.rs checks these.
            "weir_replica_problem",
            "weir_repairs_total",
            // tests/cluster/splits.rs checks this.
            "weir_cluster_groups",
            // tests/cluster/rejoin.rs checks these.
            "weir_rejoins_total",
            "weir_cluster_groups_without_room",
            // tests/cluster/erasure.rs checks this.
            "weir_erasure_overdue",
            // tests/cluster/retention.rs checks this.
            "weir_quotas_exceeded",
            // tests/cluster/full_disk.rs checks this.
            "weir_journal_free_bytes",
        ];
        let alerts = include_str!("../../../deploy/monitoring/alerts.yaml");
        let dashboard = include_str!("../../../deploy/monitoring/dashboard.json");
        let mut asked = 0;
        for file in [alerts, dashboard] {
            let words = file.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
            for name in words.filter(|word| word.starts_with("weir_")) {
                let is_there = text
                    .lines()
                    .any(|line| line.starts_with(&format!("{name}{{")) || line.starts_with(&format!("{name} ")));
                assert!(is_there || others.contains(&name), "{name}");
                asked += 1;
            }
        }
        assert!(asked > 20, "{asked}");
    }
}
