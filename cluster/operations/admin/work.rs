//! The long work of all nodes, added up by kind, and the warnings about work that does not get to its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytesize::ByteSize;
use weir_admin_api::work::{WorkEntry, WorkSummary};
use weir_meta::NodeId;
use weir_proto::control as pb;

use super::placement::QueuedCopy;
use super::{AdminInputs, Control};
use crate::base::work::{Wait, WorkKind, seconds_left};
use crate::control::Survey;
use crate::replication::replicas::ReplicaManager;

/// Work that has started over this often gets a warning. The alert `WeirCopyStartsOver` has the same limit.
const MANY_RESTARTS: u64 = 3;

fn describe_entry(node: u64, entry: &pb::WorkEntry) -> WorkEntry {
    let unless_empty = |text: &String| (!text.is_empty()).then(|| text.clone());
    WorkEntry {
        node,
        group: entry.group,
        step: entry.step.clone(),
        done_bytes: entry.done_bytes,
        total_bytes: entry.total_bytes,
        seconds_left: seconds_left(left_bytes(entry), entry.bytes_per_second),
        waits_for: unless_empty(&entry.waits_for),
        missing_bytes: entry.missing_bytes,
        restarts: entry.restarts,
        restart_reason: unless_empty(&entry.restart_reason),
    }
}

fn is_blocked(entry: &WorkEntry) -> bool {
    entry.waits_for.as_ref().is_some_and(|wait| wait != Wait::Turn.name())
}

fn left_bytes(entry: &pb::WorkEntry) -> u64 {
    entry.total_bytes.saturating_sub(entry.done_bytes)
}

/// Adds up the nodes' batches of one kind.
fn sum_up(kind: String, batches: &[(u64, pb::WorkBatch)]) -> WorkSummary {
    let mut summary = WorkSummary {
        kind,
        ..WorkSummary::default()
    };
    let mut slowest_node_seconds = None;
    let mut bytes_per_second = 0;
    for (node, batch) in batches {
        let done: u64 = batch.entries.iter().map(|entry| entry.done_bytes).sum();
        let left: u64 = batch.entries.iter().map(left_bytes).sum();
        summary.done_bytes += batch.ended_bytes + done;
        summary.total_bytes += batch.ended_bytes + done + left;
        let entries = batch.entries.iter().map(|entry| describe_entry(*node, entry));
        summary.entries.extend(entries);
        slowest_node_seconds = slowest_node_seconds.max(seconds_left(left, batch.bytes_per_second));
        bytes_per_second += batch.bytes_per_second;
    }
    summary.entries.sort_by_key(|entry| entry.node);
    if !summary.entries.iter().any(is_blocked) {
        // This also covers the nodes that have no speed yet, because they wait for the others.
        let all_seconds = seconds_left(summary.total_bytes - summary.done_bytes, bytes_per_second);
        summary.seconds_left = slowest_node_seconds.max(all_seconds);
    }
    summary
}

pub(super) fn warnings_of(summary: &WorkSummary) -> Vec<String> {
    let mut warnings = Vec::new();
    for entry in &summary.entries {
        let group = entry.group.map(|group| format!(" of group {group}"));
        let work = format!(
            "the {}{} on node {}",
            summary.kind,
            group.unwrap_or_default(),
            entry.node
        );
        if entry.missing_bytes > 0 {
            let missing = ByteSize(entry.missing_bytes).display().si();
            warnings.push(format!(
                "{work} waits for room: the disk needs {missing} more free space. Enlarge it, or delete streams"
            ));
        }
        if let Some(reason) = &entry.restart_reason
            && entry.restarts >= MANY_RESTARTS
        {
            let restarts = entry.restarts;
            warnings.push(format!(
                "{work} has started over {restarts} times. The last reason: {reason}"
            ));
        }
    }
    warnings
}

/// One summary for each kind. Each batch comes with its node.
fn summarize(batches: Vec<(u64, pb::WorkBatch)>) -> Vec<WorkSummary> {
    let mut by_kind: BTreeMap<String, Vec<(u64, pb::WorkBatch)>> = BTreeMap::new();
    for (node, batch) in batches {
        by_kind.entry(batch.kind.clone()).or_default().push((node, batch));
    }
    let summaries = by_kind.into_iter().map(|(kind, batches)| sum_up(kind, &batches));
    summaries.collect()
}

/// A node learns of a move only when it begins.
fn add_queued(batches: &mut Vec<(u64, pb::WorkBatch)>, copy: &QueuedCopy) {
    let kind = WorkKind::Copy.name();
    let entry = pb::WorkEntry {
        group: Some(copy.group),
        total_bytes: copy.store_bytes,
        waits_for: Wait::Turn.name().to_owned(),
        ..pb::WorkEntry::default()
    };
    let is_its_batch = |(node, batch): &&mut (u64, pb::WorkBatch)| *node == copy.node && batch.kind == kind;
    if let Some((_, batch)) = batches.iter_mut().find(is_its_batch) {
        batch.entries.push(entry);
        return;
    }
    let batch = pb::WorkBatch {
        kind: kind.to_owned(),
        entries: vec![entry],
        ..pb::WorkBatch::default()
    };
    batches.push((copy.node, batch));
}

/// The progress of the nodes' long work.
pub struct LongWork {
    control: Arc<Control>,
    survey: Arc<Survey>,
    manager: Arc<ReplicaManager>,
    node: NodeId,
}

impl LongWork {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            survey: Arc::clone(&inputs.reconciler.survey),
            manager: Arc::clone(&inputs.manager),
            node: NodeId(inputs.manager.context().node),
        })
    }

    /// This node's long work, for its metrics. Sends no requests.
    #[must_use]
    pub fn of_this_node(&self) -> Vec<WorkSummary> {
        summarize(self.own_batches())
    }

    /// The long work of all nodes, by their latest responses.
    pub(super) fn of_all_nodes(&self) -> Vec<WorkSummary> {
        let mut batches = self.own_batches();
        for (node, response) in self.survey.latest() {
            batches.extend(response.work.into_iter().map(|batch| (node, batch)));
        }
        for copy in self.control.queued_copies() {
            add_queued(&mut batches, &copy);
        }
        summarize(batches)
    }

    fn own_batches(&self) -> Vec<(u64, pb::WorkBatch)> {
        let batches = self.manager.context().work.report();
        batches.into_iter().map(|batch| (self.node.0, batch)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::base::work::WorkBoard;

    /// A node's copies. Each has its done bytes, its total, and what it waits for.
    fn copies(node: u64, bytes_per_second: u64, entries: &[(u64, u64, &str)]) -> (u64, pb::WorkBatch) {
        let entry = |&(done_bytes, total_bytes, waits_for): &(u64, u64, &str)| pb::WorkEntry {
            done_bytes,
            total_bytes,
            waits_for: waits_for.to_owned(),
            ..pb::WorkEntry::default()
        };
        let batch = pb::WorkBatch {
            kind: "copy".to_owned(),
            entries: entries.iter().map(entry).collect(),
            ended_bytes: 1000,
            bytes_per_second,
        };
        (node, batch)
    }

    #[test]
    fn whole_ends_with_its_last_part() {
        let running = || copies(1, 10, &[(100, 300, ""), (0, 400, "turn")]);
        let summary = summarize(vec![running()]).remove(0);
        assert_eq!((summary.done_bytes, summary.total_bytes), (1100, 1700));
        assert_eq!(summary.seconds_left, Some(60));
        for (case, other, seconds_left) in [
            ("a faster node", copies(2, 100, &[(0, 500, "")]), Some(60)),
            ("a slower node", copies(2, 1, &[(0, 500, "")]), Some(500)),
            ("a node that follows", copies(2, 0, &[(0, 500, "turn")]), Some(110)),
            ("a node without room", copies(2, 0, &[(0, 500, "room")]), None),
            ("a node without a source", copies(2, 0, &[(0, 500, "source")]), None),
        ] {
            assert_eq!(
                summarize(vec![running(), other])[0].seconds_left,
                seconds_left,
                "{case}"
            );
        }
        let stalled = copies(1, 0, &[(100, 300, "")]);
        assert_eq!(summarize(vec![stalled])[0].seconds_left, None);
        let beyond_estimate = copies(1, 10, &[(300, 300, "")]);
        assert_eq!(summarize(vec![beyond_estimate])[0].seconds_left, None);
    }

    #[test]
    fn lack_of_room_and_many_restarts_are_warnings() {
        let board = Arc::<WorkBoard>::default();
        let warnings = || warnings_of(&summarize(vec![(3, board.report().remove(0))])[0]);
        let copy = board.begin(WorkKind::Copy, Some(7));
        copy.wait(Wait::Source);
        for _ in 1..MANY_RESTARTS {
            copy.start_over("the source has restarted".to_owned());
        }
        assert_eq!(warnings(), [""; 0]);
        copy.start_over("a checksum differs".to_owned());
        copy.wait(Wait::Room {
            missing_bytes: 1_500_000,
        });
        let [room, restarts] = warnings().try_into().unwrap();
        assert!(room.starts_with("the copy of group 7 on node 3 waits for room: the disk needs 1.5 MB more"));
        assert!(restarts.ends_with("started over 3 times. The last reason: a checksum differs"));
    }
}
