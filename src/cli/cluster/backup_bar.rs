//! The progress bar of a backup.
//!
//! What a download will weigh is not known beforehand: it is compressed, and a point takes only what has changed. So the bar
//! counts the size of the streams that the backup has covered. The node that sends a group reports which share of it is sent.

use std::cell::RefCell;
use std::collections::BTreeMap;

use weir_admin_api::cluster::Status;
use weir_cluster::RateMeter;

use super::work;
use crate::client::{ApiClient, ClientError};
use crate::progress::{Figures, ProgressLine};

/// The progress of a backup through its groups.
pub(super) struct BackupBar(RefCell<Covered>);

#[derive(Default)]
struct Covered {
    groups: BTreeMap<u64, GroupShare>,
    done_bytes: u64,
    pace: RateMeter,
}

#[derive(Default)]
struct GroupShare {
    /// `None` until the cluster has counted it.
    bytes: Option<u64>,
    /// From 0 to 1.
    sent: f64,
}

impl BackupBar {
    /// Takes the groups to copy, each with its size if that is known.
    pub(super) fn new(groups: impl Iterator<Item = (u64, Option<u64>)>) -> Self {
        let groups = groups.map(|(id, bytes)| (id, GroupShare { bytes, sent: 0.0 }));
        Self(RefCell::new(Covered {
            groups: groups.collect(),
            ..Covered::default()
        }))
    }

    /// Shows the bar while `copy` downloads `group` through `client`.
    pub(super) async fn during<T>(
        &self,
        client: &ApiClient,
        group: u64,
        line: &mut ProgressLine,
        copy: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let mut show = || line.show_figures("backup", self.0.borrow_mut().figures());
        self.0.borrow_mut().groups.entry(group).or_default().sent = 0.0;
        show();
        let on_status = |status: &Status| {
            self.0.borrow_mut().update(group, status);
            show();
        };
        let copied = work::watch(client, on_status, copy).await?;
        self.0.borrow_mut().groups.entry(group).or_default().sent = 1.0;
        Ok(copied)
    }
}

impl Covered {
    fn update(&mut self, group: u64, status: &Status) {
        for size in &status.group_sizes {
            if let Some(share) = self.groups.get_mut(&size.group) {
                share.bytes.get_or_insert(size.bytes);
            }
        }
        let backups = status.work.iter().filter(|summary| summary.kind == "backup");
        let entries = backups.flat_map(|summary| &summary.entries);
        // Another backup may copy the same group from another node. Without an estimate, the total equals what is done.
        let entry = entries
            .filter(|entry| entry.group == Some(group))
            .max_by_key(|entry| entry.node == status.answered_by)
            .filter(|entry| entry.done_bytes < entry.total_bytes);
        if let Some(entry) = entry {
            let share = self.groups.entry(group).or_default();
            // A cluster without a majority counts nothing.
            share.bytes.get_or_insert(entry.total_bytes);
            share.sent = entry.done_bytes as f64 / entry.total_bytes as f64;
        }
    }

    fn figures(&mut self) -> Figures {
        let sent_bytes = |share: &GroupShare| (share.bytes.unwrap_or_default() as f64 * share.sent) as u64;
        let done_bytes: u64 = self.groups.values().map(sent_bytes).sum();
        self.pace.advance(done_bytes.saturating_sub(self.done_bytes));
        self.done_bytes = done_bytes;
        let total_bytes: Option<u64> = self.groups.values().map(|share| share.bytes).sum();
        let total_bytes = total_bytes.unwrap_or_default().max(done_bytes);
        Figures {
            done_bytes,
            total_bytes,
            seconds_left: self.pace.seconds_left(total_bytes - done_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{from_value, json};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bar_weighs_the_nodes_progress_by_the_groups_sizes() {
        let mut covered = BackupBar::new([(1, Some(1000)), (2, None)].into_iter()).0.into_inner();
        let mut show = |done_bytes: u64, sizes| {
            let entry = json!({
                "node": 1, "group": 1, "step": "sending", "done_bytes": done_bytes, "total_bytes": 40, "missing_bytes": 0, "restarts": 0,
            });
            let status = Status {
                work: from_value(json!([{"kind": "backup", "done_bytes": 0, "total_bytes": 0, "entries": [entry]}]))
                    .unwrap(),
                group_sizes: from_value(sizes).unwrap(),
                ..Status::default()
            };
            covered.update(1, &status);
            covered.figures().to_string()
        };
        assert_eq!(show(10, json!([])), "250 B so far");
        tokio::time::advance(Duration::from_secs(1)).await;
        let sizes = json!([{"group": 2, "streams": 1, "bytes": 3000}]);
        assert_eq!(show(20, sizes), "500 B of 4.0 kB (12%), 14s left");
    }
}
