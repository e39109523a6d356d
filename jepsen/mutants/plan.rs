//! The run for each planted bug.

use weir_mutant::Mutant;

use crate::nemesis::Kind;
use crate::profile::plan::Plan;
use crate::sick::Sickness;
use crate::workload::Workload;

/// Keeps so little of the log that a follower needs a snapshot after seconds of absence.
const SHORT_LOG: (&str, &str) = ("keep_log_bytes", "4096");

/// A run and its settings.
#[derive(Debug, Clone)]
pub(super) struct MutantPlan {
    pub(super) mutant: Mutant,
    pub(super) run: Plan,
    set: &'static [(&'static str, &'static str)],
}

impl MutantPlan {
    pub(super) fn with_seed(&self, seed: u64) -> Self {
        let mut plan = self.clone();
        plan.run.seed = seed;
        plan
    }

    /// The settings as command line arguments.
    pub(super) fn settings(&self) -> Vec<String> {
        let settings: Vec<String> = self.set.iter().map(|(key, value)| format!("{key}={value}")).collect();
        match settings.as_slice() {
            [] => Vec::new(),
            some => vec!["--set".to_owned(), some.join(",")],
        }
    }
}

/// The run that should find the bug. `None` for a bug that only the simulation can find, as it checks every step.
pub(super) fn of(mutant: Mutant) -> Option<MutantPlan> {
    let (workload, nemeses, time_s): (_, &[Kind], _) = match mutant {
        Mutant::SwitchLate | Mutant::DropBeforePublishing | Mutant::DeleteWhileReferenced => return None,
        // Each needs a fault or a request in one particular step of a split.
        Mutant::WriteAfterFence
        | Mutant::ProbeOldOwner
        | Mutant::KeepLocalForks
        | Mutant::ShareObjects
        | Mutant::FoundChild
        | Mutant::RerouteUnknown
        | Mutant::ReassignSlots => return None,
        // Its disasters find these within seconds.
        Mutant::IgnoreDivergence | Mutant::IgnoreRollback | Mutant::IgnoreMarker => return None,
        // They need copies that take long, which the simulation has on its slow disks.
        Mutant::PurgeDuringCopy | Mutant::CopyWithoutRoom | Mutant::UnreadyWhileReceiving => return None,
        // A stream must be re-created while one command is in flight, which the simulation delays.
        Mutant::SettleAnyIncarnation => return None,
        // A power loss of all nodes loses writes that were acknowledged but not synced.
        Mutant::AnswerBeforeFsync => (Workload::Queue, &[Kind::PowerAll], 30),
        // An isolated leader continues to acknowledge writes until it notices.
        Mutant::AnswerBeforeQuorum => (Workload::Queue, &[Kind::Partition], 40),
        // A follower always lags a little, and an isolated one lags far.
        Mutant::ReadWithoutBarrier => (Workload::Tail, &[Kind::Partition], 30),
        // A follower restored from a snapshot later leads. It refuses the next number, or accepts an old one as new.
        Mutant::ForgetProducers => (Workload::Producer, &[Kind::Kill, Kind::Partition], 40),
        // One of the two replicas with an entry forgets it, and votes for the one that never had it.
        Mutant::ReuseReplicaId => (Workload::Queue, &[Kind::Amnesia], 60),
        // A deposed leader's followers have entries that the new leader lacks, so they truncate.
        Mutant::DropLastOnTruncate => (Workload::Queue, &[Kind::Partition], 45),
        Mutant::SkipRowInSnapshot => (Workload::Queue, &[Kind::Kill, Kind::Partition], 40),
        // Damaged bytes reach readers. With a short log, a snapshot would replace them after each restart.
        Mutant::SkipVerification => (Workload::Queue, &[Kind::BitRot], 45),
        // One replica removes streams that the others keep.
        Mutant::ExpireByLocalClock => (Workload::Ttl, &[Kind::Clock], 45),
        // Clients of the node with the wrong clock find streams gone, and so do all clients when it leads.
        Mutant::TrustOwnClock => (Workload::Ttl, &[Kind::OneClock], 40),
        Mutant::SkipAfterReconnect => (Workload::Live, &[Kind::Partition], 25),
        // A paused worker comes back, and two have the same generation.
        Mutant::KeepGeneration => (Workload::Subscriptions, &[Kind::Pause], 20),
        Mutant::HearAnyWorker => (Workload::Workers, &[Kind::Pause], 20),
        // The leader dies, or cannot reach the subscription's group.
        Mutant::ForgetNoteEarly => (Workload::Subscriptions, &[Kind::Kill, Kind::Partition], 45),
        // The source is deleted before it is retained for the fork.
        Mutant::ForkBeforeRetain => (Workload::Fork, &[Kind::Partition, Kind::Kill], 45),
        // A source is trimmed past the boundary of its fork.
        Mutant::FreeForkPrefix => (Workload::Retention, &[Kind::Partition], 15),
        // Two of three nodes give up their files, so the third cannot recover a majority.
        Mutant::RejoinWithoutMajority => (Workload::Queue, &[Kind::Journals], 10),
        // The objects that the lost nodes wrote last look like orphans to the survivor.
        Mutant::ForcedClusterSweeps => (Workload::Retention, &[Kind::Force], 10),
        // A stream grows between two points.
        Mutant::SkipRangeInPoint => (Workload::Queue, &[Kind::Kill], 15),
        // The command is killed between two parts, and readers find those that it has sent.
        Mutant::PublishEachPart => (Workload::Tail, &[Kind::Kill], 8),
        // The node responds to pings, so it keeps its groups and stays ready.
        Mutant::IgnoreProgress => (Workload::Queue, &[Kind::Sick(Sickness::HungDisk)], 16),
        // The others acknowledge appends that this node's replicas cannot store.
        Mutant::HeartbeatWithoutConfirming => (Workload::Live, &[Kind::Sick(Sickness::HungDisk)], 16),
    };
    let mut run = Plan::new(workload, nemeses, time_s, 1);
    run.points = mutant == Mutant::SkipRangeInPoint;
    run.undelete = mutant == Mutant::PublishEachPart;
    if mutant == Mutant::ReuseReplicaId {
        // A node with a lost disk must be able to join again while two of its group's three replicas are away.
        run.nodes = 5;
    }
    let needs_snapshots = matches!(mutant, Mutant::ForgetProducers | Mutant::SkipRowInSnapshot);
    Some(MutantPlan {
        mutant,
        run,
        set: if needs_snapshots { &[SHORT_LOG] } else { &[] },
    })
}

#[cfg(test)]
mod tests {
    use weir_mutant::MUTANTS;

    use super::*;

    #[test]
    fn every_bug_has_run_of_at_most_one_minute() {
        for (mutant, name) in MUTANTS {
            let Some(plan) = of(mutant) else {
                let simulated = [
                    "switch-late",
                    "drop-before-publishing",
                    "delete-while-referenced",
                    "write-after-fence",
                    "probe-old-owner",
                    "keep-local-forks",
                    "share-objects",
                    "found-child",
                    "reroute-unknown",
                    "reassign-slots",
                    "ignore-divergence",
                    "ignore-rollback",
                    "ignore-marker",
                    "settle-any-incarnation",
                    "purge-during-copy",
                    "copy-without-room",
                    "unready-while-receiving",
                ];
                assert!(simulated.contains(&name), "no run looks for {name}");
                continue;
            };
            assert_eq!(plan.mutant, mutant);
            assert!(plan.run.time_s <= 60 && !plan.run.nemeses.is_empty(), "{name}");
            assert_eq!(plan.with_seed(7).run.seed, 7);
        }
    }

    #[test]
    fn settings_are_one_argument() {
        assert_eq!(
            of(Mutant::SkipRowInSnapshot).unwrap().settings(),
            ["--set", "keep_log_bytes=4096"]
        );
        assert!(of(Mutant::ReadWithoutBarrier).unwrap().settings().is_empty());
    }
}
