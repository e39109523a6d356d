//! Decides whether the cluster is settled, which means that any one node may be stopped. It reads no clock, and sends no requests.

use weir_admin_api::cluster::Status;
use weir_proto::control as pb;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use crate::base::health::{Cause, Service, hung_sync};
use crate::base::work::WorkKind;

pub(super) struct Facts<'a> {
    pub(super) status: &'a Status,
    /// Whether a move, a split or a change of the meta group's voters is in progress or due.
    pub(super) is_layout_changing: bool,
    /// The nodes in use, and the one that reports.
    pub(super) nodes: Vec<NodeFacts>,
}

pub(super) struct NodeFacts {
    /// Whether it has a replica or a vote, or responds to pings. The cluster does not depend on any other node.
    pub(super) is_expected: bool,
    /// Whether its replica of the meta group has applied all that the leader has, and knows the intended voters.
    pub(super) knows_state: bool,
    /// What it says about itself, if it responds.
    pub(super) report: Option<pb::HealthReport>,
}

pub(super) fn is_settled(facts: &Facts<'_>) -> bool {
    let status = facts.status;
    let is_formed = status.missing_nodes == 0 && status.cluster_version >= OLDEST_SERVED_VERSION;
    let is_led =
        status.meta_leader.is_some() && status.groups_without_leader.is_empty() && status.unfit_leaders.is_empty();
    let has_all_replicas = status.silent_nodes.is_empty() && status.problems.is_empty();
    let is_at_rest = !facts.is_layout_changing
        && status.work.iter().all(|work| work.kind != WorkKind::Copy.name())
        && status.recovery.as_ref().is_none_or(|recovery| recovery.is_finished);
    is_formed && is_led && has_all_replicas && is_at_rest && facts.nodes.iter().all(is_node_settled)
}

fn is_node_settled(node: &NodeFacts) -> bool {
    match &node.report {
        Some(report) => node.knows_state && can_take_over(report),
        None => !node.is_expected,
    }
}

/// Whether a node could do its share without another one. Readiness says less: a slow node is ready, and so is one that stands in
/// while its replicas catch up. A node that only must not lead, such as a cordoned one, still votes and serves.
///
/// A replica counts as caught up only after its group has switched to a version that is served.
fn can_take_over(report: &pb::HealthReport) -> bool {
    let has = |cause: Cause| report.cause() == cause.name();
    let is_sick = Cause::SICKNESSES.into_iter().any(has) || has(Cause::StorageHung) || hung_sync(report).is_some();
    let serves_all = report.service() >= Service::Complete as u32 && !report.is_client_port_closed;
    serves_all && !is_sick && !report.refuses_entries
}

#[cfg(test)]
mod tests {
    use weir_admin_api::recovery::Recovery;
    use weir_admin_api::repair::ReplicaProblem;
    use weir_admin_api::work::WorkSummary;

    use super::*;

    fn status() -> Status {
        Status {
            cluster_version: OLDEST_SERVED_VERSION,
            meta_leader: Some(1),
            ..Status::default()
        }
    }

    fn node(cause: Option<Cause>, service: Service) -> NodeFacts {
        let report = pb::HealthReport {
            cause: cause.map(|cause| cause.name().to_owned()),
            service: Some(service as u32),
            ..pb::HealthReport::default()
        };
        NodeFacts {
            is_expected: true,
            knows_state: true,
            report: Some(report),
        }
    }

    fn healthy() -> NodeFacts {
        node(None, Service::Complete)
    }

    fn reporting(change: fn(&mut pb::HealthReport)) -> NodeFacts {
        let mut node = healthy();
        change(node.report.as_mut().unwrap());
        node
    }

    fn settles(status: &Status, is_layout_changing: bool, third: NodeFacts) -> bool {
        is_settled(&Facts {
            status,
            is_layout_changing,
            nodes: vec![healthy(), healthy(), third],
        })
    }

    #[test]
    fn cause_and_service_of_each_node_decide() {
        for (cause, service, expected) in [
            (Cause::Cordoned, Service::Complete, true),
            (Cause::RecentFailures, Service::Complete, true),
            (Cause::ClockWrong, Service::Complete, true),
            (Cause::DiskFull, Service::Complete, true),
            (Cause::DiskFull, Service::Forwarding, false),
            (Cause::Opening, Service::None, false),
            (Cause::Opening, Service::Starting, false),
            (Cause::CatchingUp, Service::Forwarding, false),
            (Cause::Rebuilding, Service::Forwarding, false),
            (Cause::Isolated, Service::None, false),
            (Cause::NoAuth, Service::None, false),
            (Cause::Removed, Service::None, false),
            (Cause::NoMajority, Service::None, false),
            (Cause::Stopping, Service::None, false),
            (Cause::DiskSlow, Service::Complete, false),
            (Cause::LinkBroken, Service::Complete, false),
            (Cause::StorageHung, Service::Complete, false),
        ] {
            let settled = settles(&status(), false, node(Some(cause), service));
            assert_eq!(settled, expected, "{cause:?}, {service:?}");
        }
    }

    #[test]
    fn each_node_must_respond_know_the_state_and_serve() {
        let silent = |is_expected| NodeFacts {
            is_expected,
            knows_state: false,
            report: None,
        };
        let behind = NodeFacts {
            knows_state: false,
            ..healthy()
        };
        let hung = reporting(|report| {
            let progress = report.progress.get_or_insert_default();
            progress.delays.get_or_insert_default().sync_ms = 3000;
        });
        let closed = reporting(|report| report.is_client_port_closed = true);
        let full = reporting(|report| report.refuses_entries = true);
        for (case, node, expected) in [
            ("healthy", healthy(), true),
            ("gone, without a replica or a vote", silent(false), true),
            ("silent", silent(true), false),
            ("behind the meta group", behind, false),
            ("not listening yet, or draining its clients", closed, false),
            ("too full to follow", full, false),
            ("in a sync that hangs", hung, false),
        ] {
            assert_eq!(settles(&status(), false, node), expected, "{case}");
        }
    }

    fn work(kind: WorkKind) -> Vec<WorkSummary> {
        vec![WorkSummary {
            kind: kind.name().to_owned(),
            ..WorkSummary::default()
        }]
    }

    fn recovery(is_finished: bool) -> Option<Recovery> {
        Some(Recovery {
            is_finished,
            ..Recovery::default()
        })
    }

    #[test]
    fn cluster_must_be_complete_and_at_rest() {
        type Change = fn(&mut Status);
        let cases: [(&str, Change, bool); 12] = [
            ("a warning", |status| status.warnings = vec!["a risk".to_owned()], true),
            ("a scrub", |status| status.work = work(WorkKind::Scrub), true),
            ("a copy", |status| status.work = work(WorkKind::Copy), false),
            ("a past recovery", |status| status.recovery = recovery(true), true),
            ("a recovery", |status| status.recovery = recovery(false), false),
            ("older data", |status| status.cluster_version -= 1, false),
            ("a node has not joined", |status| status.missing_nodes = 1, false),
            ("no meta leader", |status| status.meta_leader = None, false),
            ("no leader", |status| status.groups_without_leader = vec![2], false),
            ("an unfit leader", |status| status.unfit_leaders = vec![3], false),
            ("a silent replica", |status| status.silent_nodes = vec![3], false),
            (
                "a problem",
                |status| status.problems.push(ReplicaProblem::default()),
                false,
            ),
        ];
        for (case, change, expected) in cases {
            let mut status = status();
            change(&mut status);
            assert_eq!(settles(&status, false, healthy()), expected, "{case}");
        }
        assert!(!settles(&status(), true, healthy()), "the layout changes");
    }
}
