//! A leader asks for a split when its group's store has grown too large to move quickly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_meta::{Command, GroupId, MetaState};
use weir_protocol::Fault;

use super::{Splitter, slot_set};
use crate::replication::group::Group;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The pause between two scans of a store's sizes, as a multiple of the time that a scan takes.
const SCAN_PAUSE_FACTOR: u32 = 1000;

/// Each side of a split must get at least 1 / `MIN_PART` of the store. No split helps a group that is mostly one stream.
const MIN_PART: u64 = 4;

impl Splitter {
    pub(super) async fn watch_sizes(self: Arc<Self>) {
        let mut next_scans: BTreeMap<u64, Instant> = BTreeMap::new();
        loop {
            sleep(CHECK_INTERVAL).await;
            let state = self.state();
            let is_on = state.splits().are_automatic() && self.options.automatic != Some(false);
            if !is_on || state.splits().current.is_some() {
                continue;
            }
            for group in self.manager.groups() {
                let began = Instant::now();
                let is_due = next_scans.get(&group.id()).is_none_or(|at| *at <= began);
                if self.is_split_candidate(&state, &group) && is_due {
                    // After a failure, the next scan tries again.
                    let _ = self.request_if_even(&state, &group).await;
                    next_scans.insert(group.id(), Instant::now() + began.elapsed() * SCAN_PAUSE_FACTOR);
                }
            }
        }
    }

    /// Whether this node leads a group that is too large and may be split. The file's size counts, which may include free space.
    fn is_split_candidate(&self, state: &MetaState, group: &Group) -> bool {
        let id = GroupId(group.id());
        let usage = group
            .host
            .local()
            .and_then(|local| local.machine.with_replica_store(|store| store.disk_usage()));
        let is_large = usage.is_some_and(|usage| usage.live_bytes > self.options.max_group_bytes);
        group.host.leads() && is_large && !state.splits().requested.contains(&id) && state.check_splittable(id).is_ok()
    }

    async fn request_if_even(&self, state: &MetaState, group: &Group) -> Result<(), Fault> {
        let id = GroupId(group.id());
        let size = |slots: &[weir_meta::Slot]| {
            let slots = slot_set(slots);
            group.host.read_replica_store(move |store| store.size_of(&slots))
        };
        let owned = state.slots_of(id);
        let all = size(&owned).await?;
        let half = size(&state.half_of(id)).await?.plain_bytes;
        let smaller_side = half.min(all.plain_bytes.saturating_sub(half));
        if all.file_bytes > self.options.max_group_bytes && smaller_side >= all.plain_bytes / MIN_PART {
            tracing::info!(
                group = group.id(),
                bytes = all.file_bytes,
                "requesting a split of a large group"
            );
            let request = Command::RequestSplit {
                group: id,
                slots: owned.len() as u64,
            };
            let _ = self.commands.run(request).await;
        }
        Ok(())
    }
}
