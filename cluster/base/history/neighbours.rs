//! Decides which cluster serves when two meet at one set of addresses. `README.md` explains the rules.

use std::collections::BTreeSet;

use weir_proto::control::HelloReply;

/// What a node has found out about one other cluster.
pub(crate) struct Facts<'a> {
    /// The peer addresses of all nodes of its own cluster.
    pub(crate) addresses: &'a BTreeSet<String>,
    /// The responses of that cluster's nodes, its own included.
    pub(crate) own: Vec<&'a HelloReply>,
    /// Those of the other cluster's nodes.
    pub(crate) other: Vec<&'a HelloReply>,
}

/// What another cluster is to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    /// It was restored in place of this one, so this node stops.
    Successor,
    /// This one has held its addresses since it arrived, so this one goes on.
    Intruder,
    /// This one is its intruder, so this node stops.
    Incumbent,
    /// It is at a member's address, but has yet to run there.
    Waiting,
    /// Its nodes have stopped.
    Stopped,
    /// Nothing shows which of the two should serve.
    Undecided,
    /// Neither has found the other at the address of a member.
    Stranger,
}

/// What some nodes of one cluster tell together. One witness is enough for each fact.
struct Side {
    is_restored: bool,
    age_ms: u64,
    working_ms: u64,
    confirmed_ms: Option<u64>,
}

impl Side {
    fn of(nodes: &[&HelloReply]) -> Self {
        let tenures = || nodes.iter().flat_map(|hello| &hello.tenure);
        // An older release reports only its uptime.
        let working = |hello: &&HelloReply| {
            hello
                .tenure
                .as_ref()
                .map_or(hello.running_ms, |tenure| tenure.working_ms)
        };
        Self {
            is_restored: tenures().any(|tenure| tenure.is_restored),
            age_ms: tenures().map(|tenure| tenure.age_ms).max().unwrap_or_default(),
            working_ms: nodes.iter().map(working).max().unwrap_or_default(),
            confirmed_ms: tenures().filter_map(|tenure| tenure.confirmed_ms).min(),
        }
    }

    /// Whether this cluster was there first, and has held its addresses when the other one arrived, or since.
    fn has_outlasted(&self, other: &Self) -> bool {
        let is_confirmed = self
            .confirmed_ms
            .is_some_and(|confirmed_ms| confirmed_ms < other.age_ms);
        self.age_ms > other.age_ms && (is_confirmed || self.working_ms > other.age_ms)
    }
}

/// Both clusters apply one test to the same facts, so neither has to remember what it has decided.
pub(crate) fn relation(facts: &Facts<'_>) -> Relation {
    let own = Side::of(&facts.own);
    let other = Side::of(&facts.other);
    let is_ours = |address: &String| facts.addresses.contains(&address.to_ascii_lowercase());
    let tenures = || facts.other.iter().flat_map(|hello| &hello.tenure);
    let is_at_a_member = facts.other.iter().any(|hello| is_ours(&hello.peer_address));
    let has_met_us = tenures().flat_map(|tenure| &tenure.met_at).any(is_ours);
    let has_stopped = facts.other.iter().all(|hello| hello.is_isolated);
    let has_no_claim = tenures().next().is_some() && other.age_ms == 0;
    let is_alone = !own.is_restored && facts.addresses.len() == 1;
    if !is_at_a_member && !has_met_us {
        Relation::Stranger
    } else if own.is_restored && other.working_ms > 0 && other.has_outlasted(&own) {
        Relation::Incumbent
    } else if is_alone && has_met_us && other.working_ms > 0 && other.age_ms > own.age_ms {
        // It has formed while that cluster was down, perhaps on the new disk of a member.
        Relation::Incumbent
    } else if is_at_a_member && has_no_claim && !has_stopped {
        Relation::Waiting
    } else if is_at_a_member && (has_no_claim || (other.age_ms > 0 && own.has_outlasted(&other))) {
        Relation::Intruder
    } else if is_at_a_member && other.is_restored && other.age_ms < own.age_ms {
        Relation::Successor
    } else if has_stopped {
        Relation::Stopped
    } else {
        Relation::Undecided
    }
}

/// Another cluster, as a node found it in its last round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Neighbour {
    pub(crate) cluster: String,
    pub(crate) addresses: Vec<String>,
    pub(crate) relation: Relation,
}

impl Neighbour {
    pub(super) fn has_won(&self) -> bool {
        matches!(self.relation, Relation::Successor | Relation::Incumbent)
    }

    /// What has happened, and what the operator should do.
    pub(super) fn advice(&self) -> String {
        let other = format!("{} at {}", self.cluster, self.addresses.join(", "));
        match self.relation {
            Relation::Successor => format!(
                "its cluster was replaced by the restored cluster {other}. It keeps its files, which may have writes \
                 that the backup lacks. To join the restored cluster, move its data directory aside, and start it with \
                 an empty one. If the restore was a mistake, stop the restored nodes, and run `weir cluster recover` here"
            ),
            Relation::Intruder => format!(
                "another cluster, {other}, took a member's address while this cluster was working, so this cluster \
                 goes on. If that node was restored by mistake, start it with an empty data directory. If it should \
                 replace this cluster, stop this cluster's nodes, and follow the status of that node"
            ),
            Relation::Incumbent => format!(
                "its cluster has given way to the cluster {other}, which has the later claim to these addresses. To \
                 replace that cluster, stop its nodes, and run `weir cluster recover` here. To join it, move this \
                 node's data directory aside, and start it with an empty one and with --join"
            ),
            Relation::Waiting => format!(
                "a node of another cluster, {other}, waits at a member's address, so this cluster goes on. It will \
                 replace this cluster once all its nodes are silent. If it was restored by mistake, start it with an \
                 empty data directory now"
            ),
            Relation::Stopped => format!(
                "old nodes of the cluster {other} have stopped serving. To add them to this cluster, move their data \
                 directories aside, and start them with empty ones"
            ),
            Relation::Undecided | Relation::Stranger => format!(
                "another cluster, {other}, runs at this cluster's addresses, and may accept writes that are meant \
                 for this one. Stop one of the two"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use weir_proto::control::Tenure;

    use super::Relation::{Incumbent, Intruder, Stopped, Stranger, Successor, Undecided, Waiting};
    use super::*;

    fn node(is_restored: bool, age_ms: u64, working_ms: u64, confirmed_ms: u64) -> HelloReply {
        let tenure = Tenure {
            is_restored,
            age_ms,
            working_ms,
            confirmed_ms: Some(confirmed_ms),
            met_at: Vec::new(),
        };
        HelloReply {
            tenure: Some(tenure),
            peer_address: "member".to_owned(),
            ..HelloReply::default()
        }
    }

    fn old(working_ms: u64, confirmed_ms: u64) -> HelloReply {
        node(false, 900, working_ms, confirmed_ms)
    }

    fn restored(age_ms: u64) -> HelloReply {
        node(true, age_ms, 0, age_ms)
    }

    fn old_release(running_ms: u64) -> HelloReply {
        HelloReply {
            running_ms,
            ..HelloReply::default()
        }
    }

    fn stopped(hello: HelloReply) -> HelloReply {
        HelloReply {
            is_isolated: true,
            ..hello
        }
    }

    fn judge(own: &[HelloReply], other: &[HelloReply]) -> Relation {
        relation(&Facts {
            addresses: &BTreeSet::from(["member".to_owned()]),
            own: own.iter().collect(),
            other: other.iter().collect(),
        })
    }

    #[test]
    fn relations_of_two_clusters_at_the_addresses_of_members() {
        let new = || restored(50);
        let down = || old(0, 800);
        let replaced = [Successor, Undecided];
        let kept = [Intruder, Incumbent];
        for (case, first, second, expected) in [
            ("reboot after a restore", vec![down(), down()], new(), replaced),
            ("the successor was down", vec![old(40, 800)], new(), replaced),
            ("second restore", vec![restored(900)], new(), replaced),
            ("it waited", vec![old(0, 60)], new(), replaced),
            ("mixed reboot", vec![down(), old_release(40)], new(), replaced),
            ("they know", vec![stopped(down())], new(), [Successor, Stopped]),
            ("mistaken restore", vec![old(60, 800)], new(), kept),
            ("the others went on", vec![down(), old(60, 800)], new(), kept),
            ("an earlier trial", vec![old(5, 40)], node(true, 50, 1, 45), kept),
            ("a member knows", vec![down(), old(5, 40)], new(), kept),
            ("rolling upgrade", vec![down(), old_release(60)], new(), kept),
            ("full restart", vec![old(5, 800)], stopped(restored(0)), kept),
            ("a minority returns", vec![old(0, 40)], new(), [Intruder, Undecided]),
            ("it has yet to run", vec![down()], restored(0), [Waiting, Undecided]),
            ("not restored", vec![down()], node(false, 50, 9, 9), [Undecided; 2]),
        ] {
            let second = [second];
            assert_eq!([judge(&first, &second), judge(&second, &first)], expected, "{case}");
        }
    }

    #[test]
    fn relation_of_a_restored_node_to_a_cluster_at_other_addresses() {
        for (case, mut other, met_at, expected) in [
            ("it went on", old(60, 800), "member", Incumbent),
            ("it was recovered", old(10, 10), "member", Incumbent),
            ("its claim is earlier", old(10, 60), "member", Undecided),
            ("it became a copy", node(false, 10, 10, 10), "member", Undecided),
            ("it has stopped", stopped(old(0, 60)), "member", Stopped),
            ("a trial restore", restored(10), "member", Undecided),
            ("a stale DNS record", old(60, 10), "", Stranger),
        ] {
            other.peer_address = "elsewhere".to_owned();
            other.tenure.as_mut().unwrap().met_at = vec![met_at.to_owned()];
            assert_eq!(judge(&[restored(50)], &[other]), expected, "{case}");
        }
    }
}
