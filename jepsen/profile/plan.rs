//! The runs of each profile.

use super::Profile;
use crate::nemesis::{KINDS, Kind};
use crate::sick::Sickness;
use crate::workload::{WORKLOADS, Workload};

/// The settings of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) workload: Workload,
    pub(crate) nemeses: Vec<Kind>,
    pub(crate) nodes: u32,
    /// Replicas per group.
    pub(crate) replication: u32,
    /// Duration of the faults, in seconds.
    pub(crate) time_s: u64,
    /// Operations per second.
    pub(crate) rate: u64,
    pub(crate) seed: u64,
    /// Whether nodes encrypt what they send each other.
    pub(crate) encrypted: bool,
    /// Whether nodes have a cold tier, and scrub all the time.
    pub(crate) tier: bool,
    /// Whether groups are split all the time.
    pub(crate) splits: bool,
    /// Whether backup points are taken all the time. That implies a cold tier.
    pub(crate) points: bool,
    /// Whether streams are deleted and brought back all the time.
    pub(crate) undelete: bool,
}

impl Plan {
    /// Three nodes at 200 operations per second.
    pub(crate) fn new(workload: Workload, nemeses: &[Kind], time_s: u64, seed: u64) -> Self {
        Self {
            workload,
            nemeses: nemeses.to_vec(),
            nodes: 3,
            replication: 3,
            time_s,
            rate: 200,
            seed,
            encrypted: false,
            tier: false,
            splits: false,
            points: false,
            undelete: false,
        }
    }

    /// The workload and the nemeses, for folders and tables.
    pub(crate) fn name(&self) -> String {
        let nemeses: Vec<&str> = self.nemeses.iter().map(|kind| kind.name()).collect();
        match nemeses.as_slice() {
            [] => format!("{}-none", self.workload.name()),
            few if few.len() <= 3 => format!("{}-{}", self.workload.name(), few.join("+")),
            many => format!("{}-{}-faults", self.workload.name(), many.len()),
        }
    }

    /// The command line arguments.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["--workload".to_owned(), self.workload.name().to_owned()];
        if !self.nemeses.is_empty() {
            let names: Vec<&str> = self.nemeses.iter().map(|kind| kind.name()).collect();
            arguments.extend(["--nemesis".to_owned(), names.join(",")]);
        }
        for (flag, value) in [
            ("--nodes", u64::from(self.nodes)),
            ("--replication", u64::from(self.replication)),
            ("--time", self.time_s),
            ("--rate", self.rate),
            ("--seed", self.seed),
        ] {
            arguments.extend([flag.to_owned(), value.to_string()]);
        }
        if self.encrypted {
            arguments.push("--encrypted".to_owned());
        }
        if self.tier {
            arguments.push("--tier".to_owned());
        }
        if self.splits {
            arguments.push("--splits".to_owned());
        }
        if self.points {
            arguments.push("--points".to_owned());
        }
        if self.undelete {
            arguments.push("--undelete".to_owned());
        }
        arguments
    }
}

/// The runs of a profile, in order. `night` never ends.
pub(super) fn plans(profile: Profile, seed: u64) -> Box<dyn Iterator<Item = Plan>> {
    match profile {
        Profile::Ci => Box::new(ci(seed).into_iter()),
        Profile::Night => Box::new((0..).flat_map(move |round| night(seed + 1000 * round))),
    }
}

fn ci(seed: u64) -> Vec<Plan> {
    use Kind::{BitRot, Clock, Force, Journals, Kill, Object, OldEntry, Packet, Partition, Pause, PowerAll, Rejoin};
    vec![
        Plan {
            splits: true,
            points: true,
            ..Plan::new(Workload::Queue, &[Kill, Pause, Partition], 32, seed)
        },
        Plan {
            encrypted: true,
            ..Plan::new(Workload::Producer, &[Packet, Kill], 26, seed + 1)
        },
        Plan::new(Workload::Tail, &[Pause, Clock], 26, seed + 2),
        Plan::new(Workload::Live, &[Partition], 22, seed + 3),
        Plan::new(Workload::Queue, &[PowerAll], 22, seed + 4),
        Plan::new(Workload::Producer, &[BitRot, OldEntry], 25, seed + 5),
        Plan::new(Workload::Retention, &[Partition], 12, seed + 6),
        Plan::new(Workload::Retention, &[Object, Rejoin, Journals, Force], 20, seed + 7),
        Plan {
            tier: true,
            splits: true,
            ..Plan::new(Workload::Retention, &[], 20, seed + 8)
        },
        Plan {
            rate: 20,
            ..Plan::new(Workload::Live, &[Kind::Sick(Sickness::HungDisk)], 16, seed + 9)
        },
    ]
}

/// Every workload with every fault alone, and with a second one; every third of these pairs uses five nodes, half of
/// them with five replicas, another third has encrypted nodes, and the rest a cold tier, backup points and undeletes. All pairs split their groups, and those with
/// a recovery have four to seven nodes. In addition, all faults together,
/// with every workload in turn. The seed determines the order, so that the first runs are a sample of all.
fn night(seed: u64) -> Vec<Plan> {
    let mut plans = Vec::new();
    for (round, (first, ..)) in KINDS.iter().enumerate() {
        for (number, (workload, ..)) in WORKLOADS.iter().enumerate() {
            let second = KINDS[(round + number + 1) % KINDS.len()].0;
            let seed = seed + (round * WORKLOADS.len() + number) as u64;
            plans.push(Plan::new(*workload, &[*first], 45, seed));
            let mut pair = Plan::new(*workload, &[*first, second], 60, seed + 500);
            if (round + number) % 3 == 0 {
                pair.nodes = 5;
                pair.replication = if (round + number) % 2 == 0 { 5 } else { 3 };
            }
            // A certificate is not valid yet on a node whose clock is behind by days.
            pair.encrypted = (round + number) % 3 == 1 && !pair.nemeses.contains(&Kind::OneClock);
            pair.tier = (round + number) % 3 == 2;
            if pair.nemeses.contains(&Kind::Recover) && pair.replication == 3 {
                pair.nodes = 4 + (number % 4) as u32;
            }
            pair.splits = true;
            // The ledgers by which points are judged allow for no loss.
            pair.points = pair.tier && !pair.nemeses.iter().any(|kind| kind.picks_files());
            pair.undelete = pair.points;
            plans.push(pair);
        }
        let all: Vec<Kind> = KINDS.iter().map(|(kind, ..)| *kind).collect();
        let workload = WORKLOADS[round % WORKLOADS.len()].0;
        plans.push(Plan::new(workload, &all, 150, seed + 900 + round as u64));
    }
    fastrand::Rng::with_seed(seed).shuffle(&mut plans);
    plans
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// No run occurs twice.
    #[test]
    fn night_profile_pairs_each_fault_with_each_workload() {
        let plans = night(1);
        for (kind, ..) in KINDS {
            for (workload, ..) in WORKLOADS {
                let has_it = |plan: &&Plan| plan.workload == workload && plan.nemeses == [kind];
                assert_eq!(plans.iter().filter(has_it).count(), 1);
            }
        }
        let distinct: BTreeSet<Vec<String>> = plans.iter().map(Plan::arguments).collect();
        assert_eq!(distinct.len(), plans.len());
        assert!(
            plans
                .iter()
                .all(|plan| plan.nemeses.len() != 2 || plan.nemeses[0] != plan.nemeses[1])
        );
    }

    #[test]
    fn ci_profile_fits_into_six_and_a_half_minutes() {
        // Bootstrap, healing, final reads and the report take about ten seconds per run.
        // A forced new cluster adds two grace periods of the tier.
        let extra_s = |plan: &Plan| if plan.nemeses.contains(&Kind::Force) { 50 } else { 10 };
        let points_s = |plan: &Plan| if plan.points { 25 } else { 0 };
        let total: u64 = ci(1)
            .iter()
            .map(|plan| plan.time_s + extra_s(plan) + points_s(plan))
            .sum();
        assert!(total <= 390, "{total} s");
    }
}
