//! The bucket's part of a scrub that an operator has requested. One node per group does it.

use std::sync::Arc;

use weir_proto::control::{self as pb, replica_problem::Kind};

use super::Repairs;
use crate::base::work::{WorkKind, WorkProgress};
use crate::features::tier::{self, LOSS_ADVICE, lost_from_pb};
use crate::replication::group::Group;

impl Repairs {
    /// Whether this node scrubs a group's objects. Groups are assigned round-robin to the nodes of their responding replicas. A
    /// choice by leadership could miss a group whose leader changes while the nodes start their scrubs.
    pub(super) fn scrubs_objects_of(&self, group: &Group) -> bool {
        let context = self.manager.context();
        let routing = context.routing.now();
        let replicas = routing.replicas(group.id());
        let candidates = replicas.iter().cycle().skip(group.id() as usize).take(replicas.len());
        let can_scrub = |node: &u64| *node == context.node || !context.peers.reachability().is_silent(*node);
        candidates.map(|(_, node)| *node).find(can_scrub) == Some(context.node)
    }

    /// Shows the scrubs of these groups' objects as waiting for their turn.
    pub(super) async fn queue_object_scrubs(&self, groups: Vec<Arc<Group>>) -> Vec<(Arc<Group>, WorkProgress)> {
        let mut queue = Vec::new();
        for group in groups {
            let state = group.host.peek(weir_storage::features::tier::state).await;
            let object_bytes = state.map_or(0, |state| state.object_bytes);
            let work = group.host.queue_work(WorkKind::Scrub, object_bytes);
            queue.push((group, work));
        }
        queue
    }

    /// Scrubs a group's objects, and adds the result to the progress.
    pub(super) async fn scrub_objects(&self, group: Arc<Group>, work: &WorkProgress) {
        work.step("verifying objects");
        let result = self.find_losses(&group, work).await;
        self.scrub_requests.update(|progress| match result {
            Ok(losses) => progress.problems.extend(self.as_problems(group.id(), losses)),
            Err(cause) => progress.bucket_error = format!("group {}: {cause}", group.id()),
        });
    }

    async fn find_losses(&self, group: &Arc<Group>, work: &WorkProgress) -> Result<pb::Losses, String> {
        // Reads locally, so that a group without objects needs no majority. The scrub of its store needs none either.
        let state = group.host.read_store(weir_storage::features::tier::state).await;
        let objects = match (state, self.tier.of(Arc::clone(group))) {
            (Ok(state), _) if state.objects == 0 => return Ok(pb::Losses::default()),
            (_, Some(objects)) => objects,
            (Ok(_), None) => return Err("this node has no tier_url".to_owned()),
            (Err(_), None) => return Ok(pb::Losses::default()),
        };
        let scrubbed = objects.scrub(|bytes| {
            work.advance(bytes);
            self.scrub_requests.update(|progress| {
                progress.objects += 1;
                progress.object_bytes += bytes;
            });
        });
        scrubbed.await.map_err(|error| error.to_string())?;
        tier::losses(group).await.map_err(|fault| fault.to_string())
    }

    fn as_problems(&self, group: u64, losses: pb::Losses) -> Vec<pb::ReplicaProblem> {
        let problem = |stream, cause| pb::ReplicaProblem {
            group,
            kind: Kind::Damaged.into(),
            file: self.tier.client.url(),
            stream,
            cause,
            repair_error: Some(LOSS_ADVICE.to_owned()),
        };
        let more = losses.streams - losses.named.len() as u64;
        let more = (more > 0).then(|| {
            format!(
                "data is lost in {}; `weir cluster tier lost` lists all",
                crate::base::text::count(more, "more stream")
            )
        });
        let named = losses.named.into_iter().map(|lost| lost_from_pb(group, lost));
        let named = named.map(|lost| problem(Some(lost.stream.clone()), lost.describe()));
        named.chain(more.map(|cause| problem(None, cause))).collect()
    }
}
