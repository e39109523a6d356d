//! Shows the cluster's long work: as lines of `status`, and as a bar while a command waits.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;
use weir_admin_api::cluster::Status;
use weir_admin_api::routes;
use weir_admin_api::work::{WorkEntry, WorkSummary};

use super::api;
use crate::client::ApiClient;
use crate::format::{count, size};
use crate::progress::{Figures, ProgressLine};

/// The pause between two requests for the status, each of which goes to all nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The lines of `status`: for each kind its sum, and below it each entry that does not just wait for its turn.
pub(super) fn lines(work: &[WorkSummary]) -> String {
    let mut lines = Vec::new();
    for summary in work {
        let mut parts = vec![figures(summary).to_string()];
        let queued = summary.entries.iter().filter(|entry| is_queued(entry)).count();
        if queued > 0 {
            parts.push(format!("{queued} queued"));
        }
        lines.push(format!("{:<14}{}\n", summary.kind, parts.join("; ")));
        for entry in summary
            .entries
            .iter()
            .filter(|entry| !is_queued(entry) || entry.restarts > 0)
        {
            lines.push(format!("{:<14}{}\n", "", describe(entry)));
        }
    }
    lines.concat()
}

fn is_queued(entry: &WorkEntry) -> bool {
    entry.waits_for.as_deref() == Some("turn")
}

fn figures(summary: &WorkSummary) -> Figures {
    Figures {
        done_bytes: summary.done_bytes,
        total_bytes: summary.total_bytes,
        seconds_left: summary.seconds_left,
    }
}

fn describe(entry: &WorkEntry) -> String {
    let mut parts = vec![match entry.waits_for.as_deref() {
        Some("turn") => "waits for its turn".to_owned(),
        Some("source") => "waits for a node that can send it".to_owned(),
        Some("room") => format!("waits for {} more free space", size(entry.missing_bytes)),
        Some(other) => format!("waits for {other}"),
        None if entry.step.is_empty() => "starting".to_owned(),
        None => entry.step.clone(),
    }];
    if entry.total_bytes > 0 {
        let figures = Figures {
            done_bytes: entry.done_bytes,
            total_bytes: entry.total_bytes,
            seconds_left: entry.seconds_left,
        };
        parts.push(figures.to_string());
    }
    let group = entry.group.map(|group| format!(", group {group}")).unwrap_or_default();
    let restarts = entry.restart_reason.as_ref().map(|reason| {
        let times = count(entry.restarts, "time");
        format!("; started over {times}, last because: {reason}")
    });
    format!(
        "node {}{group}: {}{}",
        entry.node,
        parts.join(", "),
        restarts.unwrap_or_default()
    )
}

/// Runs `task`, and meanwhile passes the cluster's status to `show`. A failed request is left to the task to notice.
pub(super) async fn watch<T>(client: &ApiClient, mut show: impl FnMut(&Status), task: impl Future<Output = T>) -> T {
    let mut poll = async || -> Infallible {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Ok((_, status)) = api::get(client, routes::GetCluster).await {
                show(&status);
            }
        }
    };
    tokio::select! {
        biased;
        result = Box::pin(task) => result,
        never = poll() => match never {},
    }
}

/// The progress bar of a command that waits for the cluster's work.
pub(super) struct WorkBar {
    line: ProgressLine,
    /// The kinds that the command waits for. The bar shows the first one that is in progress.
    kinds: &'static [&'static str],
    /// The kind that is shown, and its largest total so far.
    largest: Option<(&'static str, u64)>,
    /// The troubles that were printed: by node and group, with the wait and the number of restarts.
    noted: BTreeSet<(u64, Option<u64>, Option<String>, u64)>,
}

impl WorkBar {
    pub(super) fn new(line: &ProgressLine, kinds: &'static [&'static str]) -> Self {
        Self {
            line: line.clone(),
            kinds,
            largest: None,
            noted: BTreeSet::new(),
        }
    }

    /// Shows the bar while `task` runs.
    pub(super) async fn during<T>(mut self, client: &ApiClient, task: impl Future<Output = T>) -> T {
        watch(client, |status| self.show(&status.work), task).await
    }

    fn show(&mut self, work: &[WorkSummary]) {
        let find = |kind: &&'static str| Some((*kind, work.iter().find(|summary| summary.kind == *kind)?));
        let Some((kind, summary)) = self.kinds.iter().find_map(find) else {
            self.largest = None;
            self.line.hide_figures();
            return;
        };
        for trouble in self.new_troubles(summary) {
            self.line.note(&format!("{kind} on {trouble}"));
        }
        let figures = self.steady_figures(kind, summary);
        let running = summary.entries.iter().find(|entry| entry.waits_for.is_none());
        // Without an estimate, only the step says what goes on.
        let label = match running {
            Some(entry) if !figures.has_estimate() && !entry.step.is_empty() => format!("{kind}, {}", entry.step),
            _ => kind.to_owned(),
        };
        self.line.show_figures(&label, figures);
    }

    /// The entries that have begun to wait for more than their turn, or have started over.
    fn new_troubles(&mut self, summary: &WorkSummary) -> Vec<String> {
        let mut troubles = Vec::new();
        for entry in &summary.entries {
            let wait = if is_queued(entry) {
                None
            } else {
                entry.waits_for.clone()
            };
            let is_troubled = wait.is_some() || entry.restarts > 0;
            if is_troubled && self.noted.insert((entry.node, entry.group, wait, entry.restarts)) {
                troubles.push(describe(entry));
            }
        }
        troubles
    }

    /// A node that has finished leaves the status with its share of both sums. The bar must not fall back then.
    fn steady_figures(&mut self, kind: &'static str, summary: &WorkSummary) -> Figures {
        let earlier = self.largest.filter(|(shown, _)| *shown == kind);
        let total_bytes = summary.total_bytes.max(earlier.map_or(0, |(_, bytes)| bytes));
        self.largest = Some((kind, total_bytes));
        Figures {
            done_bytes: total_bytes - summary.total_bytes.saturating_sub(summary.done_bytes),
            total_bytes,
            seconds_left: summary.seconds_left,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn entry(group: u64, changes: Value) -> Value {
        let mut entry = json!({
            "node": 3, "group": group, "step": "copying", "done_bytes": 0, "total_bytes": 2000, "missing_bytes": 0, "restarts": 0,
        });
        let fields = entry.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        entry
    }

    fn copies(done_bytes: u64, total_bytes: u64, entries: &[Value]) -> WorkSummary {
        from_value(json!({"kind": "copy", "done_bytes": done_bytes, "total_bytes": total_bytes, "entries": entries}))
            .unwrap()
    }

    #[test]
    fn status_shows_sum_and_entries_that_are_not_queued() {
        let entries = [
            entry(1, json!({"done_bytes": 500, "seconds_left": 15})),
            entry(2, json!({"waits_for": "turn"})),
            entry(3, json!({"waits_for": "room", "missing_bytes": 1500})),
            entry(
                4,
                json!({"step": "verifying", "total_bytes": 0, "restarts": 2, "restart_reason": "a checksum differs"}),
            ),
        ];
        let text = lines(&[copies(2500, 8000, &entries)]);
        let expected = [
            "copy          2.5 kB of 8.0 kB (31%); 1 queued",
            "              node 3, group 1: copying, 500 B of 2.0 kB (25%), 15s left",
            "              node 3, group 3: waits for 1.5 kB more free space, 0 B of 2.0 kB (0%)",
            "              node 3, group 4: verifying; started over 2 times, last because: a checksum differs",
        ];
        assert_eq!(Vec::from_iter(text.lines()), expected);
    }

    #[test]
    fn bar_does_not_fall_back_when_a_node_has_finished() {
        let mut bar = WorkBar::new(&ProgressLine::new(), &["copy"]);
        let mut shown = |kind, done_bytes, total_bytes| {
            let figures = bar.steady_figures(kind, &copies(done_bytes, total_bytes, &[]));
            (figures.done_bytes, figures.total_bytes)
        };
        assert_eq!(shown("copy", 600, 1000), (600, 1000));
        assert_eq!(shown("copy", 200, 500), (700, 1000));
        assert_eq!(shown("split", 1, 10), (1, 10));
    }

    #[test]
    fn each_trouble_is_printed_once() {
        let mut bar = WorkBar::new(&ProgressLine::new(), &["copy"]);
        for (changes, is_printed) in [
            (json!({"waits_for": "turn"}), false),
            (json!({"waits_for": "room", "missing_bytes": 9}), true),
            (json!({"waits_for": "room", "missing_bytes": 8}), false),
            (json!({"restarts": 1, "restart_reason": "a"}), true),
            (json!({"restarts": 1, "restart_reason": "a", "done_bytes": 5}), false),
            (json!({"restarts": 2, "restart_reason": "a"}), true),
        ] {
            let troubles = bar.new_troubles(&copies(0, 0, &[entry(1, changes.clone())]));
            assert_eq!(troubles.len(), usize::from(is_printed), "{changes}");
        }
    }
}
