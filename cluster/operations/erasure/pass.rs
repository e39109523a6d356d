//! One pass of an erasure: prepares the groups, and then erases each part that is due. One that fails does not hold up the others.

use std::sync::Arc;
use std::time::Duration;

use weir_consensus::raft::Replica;
use weir_proto::control as pb;

use super::error::retried;
use super::stamps::{Stamps, StoreStamp, is_older};
use super::{Eraser, SPLIT_TIMEOUT, concurrently};
use crate::base::work::{Wait, WorkKind, WorkProgress};
use crate::features::subscription::Service;
use crate::features::tier::OnUpload;
use crate::replication::group::Group;
use crate::replication::lease::Work;

pub(super) struct Pass<'a> {
    pub(super) eraser: &'a Eraser,
    pub(super) subscriptions: &'a Service,
    pub(super) meta: &'a Replica,
    /// Gets what is copied and uploaded.
    pub(super) on_bytes: OnUpload<'a>,
    pub(super) stamps: &'a mut Stamps,
    /// A part is due if its last erasure has this age.
    pub(super) age: Duration,
    /// When the pass began, on the wall clock.
    pub(super) now: u64,
    pub(super) reply: pb::EraseReply,
}

impl Pass<'_> {
    pub(super) async fn run(mut self) -> pb::EraseReply {
        let mut has_released = false;
        if is_older(self.stamps.prepared_at(), self.now, self.age) {
            let work = self.queue(None);
            // No part would cover the unopened store of a split's child. One that is begun later has nothing that is dropped now.
            let waiter = self.eraser.leases.waiter(Work::Erasure);
            if waiter.wait_all(SPLIT_TIMEOUT).await.is_err() {
                let cause = "a split is copying a store: `weir cluster split --cancel` ends it";
                self.reply.errors.push(cause.to_owned());
                return self.reply;
            }
            work.step("preparing");
            has_released = self.prepare().await;
        }
        self.erase_objects().await;
        let hosted = self.eraser.hosted();
        let journal_work = self.is_due(self.stamps.journal_at).then(|| self.queue(None));
        self.erase_stores(&hosted).await;
        if let Some(work) = journal_work {
            work.step("replacing the journal");
            self.erase_logs(&hosted).await;
        }
        if has_released {
            // Other nodes may have erased their stores before the releases. Without these, the request is repeated on all nodes.
            self.reply.replicas.clear();
        }
        self.reply
    }

    /// Shows a part whose size is not known as waiting for its turn.
    fn queue(&self, group: Option<u64>) -> WorkProgress {
        let work = self.eraser.manager.context().work.begin(WorkKind::Erasure, group);
        work.wait(Wait::Turn);
        work
    }

    /// Whether a part that was last erased then is due. One that was erased after a failed preparation may have kept something.
    fn is_due(&self, erased_at: u64) -> bool {
        let prepared_at = self.stamps.prepared_at().min(self.now);
        erased_at < prepared_at || is_older(erased_at, self.now, self.age)
    }

    /// Returns whether it has released the sources of forks that were never created.
    async fn prepare(&mut self) -> bool {
        let prepared = self.eraser.prepare(self.subscriptions).await;
        let prepared_at = if prepared.errors.is_empty() {
            self.now
        } else {
            self.stamps.prepared_at()
        };
        self.stamps.prepared_at = Some(prepared_at);
        self.eraser.save_stamps(self.stamps).await;
        self.reply.errors.extend(prepared.errors);
        prepared.has_released
    }

    async fn erase_objects(&mut self) {
        let eraser = self.eraser;
        let on_bytes = self.on_bytes;
        let mut erasures = Vec::new();
        for (group, erased_at) in eraser.led_groups().await {
            // A request also covers the groups without objects, which may have orphans.
            if self.age.is_zero() || erased_at.is_some_and(|at| self.is_due(at)) {
                let work = self.queue(Some(group.id()));
                erasures.push(async move {
                    work.step("rewriting objects");
                    let on_upload = |bytes| {
                        on_bytes(bytes);
                        work.advance(bytes);
                    };
                    (group.id(), eraser.erase_objects(&group, &on_upload).await)
                });
            }
        }
        for (group, result) in concurrently(erasures).await {
            match result {
                Ok(()) => self.reply.buckets.push(group),
                Err(error) => self.reply.errors.push(format!("the objects of group {group}: {error}")),
            }
        }
    }

    async fn erase_stores(&mut self, hosted: &[(Arc<Group>, u64)]) {
        let eraser = self.eraser;
        let on_bytes = self.on_bytes;
        self.stamps.track(hosted);
        let mut due = Vec::new();
        for (group, replica) in hosted {
            if self.is_due(self.stamps.stores[&group.id()].at) {
                let work = group.host.queue_work(WorkKind::Erasure, group.host.store_bytes());
                due.push((group, replica, work));
            }
        }
        for (group, replica, work) in due {
            let id = group.id();
            let last = self.stamps.stores[&id];
            let _copying = eraser.copying.lock().await;
            match retried(|| eraser.erase_store(group, last.dropped, on_bytes, &work)).await {
                Ok(dropped) => {
                    let stamp = StoreStamp {
                        replica: *replica,
                        at: self.now,
                        dropped,
                    };
                    self.stamps.stores.insert(id, stamp);
                    eraser.save_stamps(self.stamps).await;
                    self.reply.replicas.insert(id, *replica);
                }
                Err(error) => self.reply.errors.push(format!("the store of group {id}: {error}")),
            }
        }
    }

    async fn erase_logs(&mut self, hosted: &[(Arc<Group>, u64)]) {
        match self.eraser.erase_logs(self.meta, hosted).await {
            Ok(()) => {
                self.stamps.journal_at = self.now;
                self.eraser.save_stamps(self.stamps).await;
            }
            Err(error) => self.reply.errors.push(error),
        }
    }
}
