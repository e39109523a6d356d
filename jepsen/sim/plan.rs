//! Everything that the seed determines before the simulation starts.

use std::collections::BTreeSet;
use std::time::Duration;

use weir_cluster::RepairOptions;
use weir_jepsen::check;
use weir_jepsen::history::{Limits, Run};
use weir_jepsen::sick::Sickness;
use weir_jepsen::workload::Workload;

use crate::bandwidth::Rates;
use crate::clock::BEGIN_MS;
use crate::damage;
use crate::encryption;
use crate::fault::{Fault, Timed};
use crate::journal::JournalPlan;
use crate::node::ClusterPlan;
use crate::one_clock;
use crate::rng::Rng;
use crate::runner::Variant;
use crate::sick;
use crate::upgrade::Upgrade;
use crate::window::{Ambush, ambushes};

/// The plan of one simulation.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The cluster.
    pub cluster: ClusterPlan,
    /// Its journals.
    pub journal: JournalPlan,
    /// Minimum and maximum latency of a packet, in milliseconds.
    pub latency_ms: (u64, u64),
    /// The bandwidths of disks and links.
    pub rates: Rates,
    /// How far each node's clock is ahead at the start, in milliseconds.
    pub skews_ms: Vec<i64>,
    /// When each node starts, in milliseconds.
    pub starts_ms: Vec<u64>,
    /// The workloads, and the number of clients for each.
    pub workloads: Vec<(Workload, u32)>,
    /// Pause between two operations of a client.
    pub think: Duration,
    /// How long a client waits for a response.
    pub request_timeout: Duration,
    /// Duration of the load.
    pub load: Duration,
    /// The faults, sorted by their times after the start of the load.
    pub faults: Vec<Timed>,
    /// Checks one of this many changes of a replica's state. A check makes a checkpoint, so seeds with many checks test
    /// other restarts than seeds with few.
    pub look_at_one_of: u64,
    /// The rolling upgrade, if there is one.
    pub upgrade: Option<Upgrade>,
    /// Leaders to be killed between two steps of the work for subscriptions.
    pub ambushes: Vec<Ambush>,
    /// What replaces a part of it.
    pub variant: Variant,
}

/// Percentage of seeds without any fault. A failure there is not caused by a fault.
const QUIET_SEEDS: u64 = 4;

/// A node keeps a reserve on a small disk. A large one fills up without warning.
const SMALL_DISK_BYTES: u64 = 1 << 30;
const LARGE_DISK_BYTES: u64 = 64 << 30;

impl Plan {
    /// Draws the plan of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let rng = &mut Rng::of(seed, "plan");
        let nodes = match rng.below(10) {
            _ if one_clock::SEEDS.contains(&seed) => one_clock::NODES,
            0 => 1,
            1 => 5,
            _ => 3,
        };
        let heartbeat = rng.between(100, 300);
        let machine_rng = &mut Rng::of(seed, "machine");
        let cluster = ClusterPlan {
            nodes,
            groups: rng.between(1, 3),
            heartbeat: Duration::from_millis(heartbeat),
            election_timeout: Duration::from_millis(heartbeat * 5),
            keep_log_bytes: *rng.pick(&[2 << 10, 16 << 10, 256 << 10, 64 << 20]),
            keeps_log_for_absent_members: seed % 11 == 7,
            long_poll: Duration::from_millis(rng.between(500, 3000)),
            encrypted: seed >= encryption::FIRST_SEED,
            disk_bytes: *machine_rng.pick(&[SMALL_DISK_BYTES, LARGE_DISK_BYTES]),
            is_probed: false,
            repairs: repairs(machine_rng),
        };
        let journal = JournalPlan {
            segment_bytes: *rng.pick(&[96 << 10, 192 << 10, 1 << 20]),
            cache_bytes: *rng.pick(&[0, 4 << 10, 64 << 10, 16 << 20]),
            max_segments: 2 + rng.below(4) as usize,
            sync_ms: *rng.pick(&[0, 2, 10]),
            scheduling_delay: Duration::from_micros(*machine_rng.pick(&[0, 30, 1000])),
        };
        let slowest = *rng.pick(&[2, 10, 40]);
        let skew = *rng.pick(&[0, 0, 500, 60_000]);
        let load_ms = rng.between(4_000, 12_000);
        let mut plan = Self {
            seed,
            cluster,
            journal,
            latency_ms: (1, slowest),
            rates: match has_bandwidths(seed) {
                true => Rates::draw(&mut Rng::of(seed, "rates")),
                false => Rates::default(),
            },
            skews_ms: (0..nodes).map(|_| signed(rng, skew)).collect(),
            starts_ms: (0..nodes).map(|_| rng.below(1500)).collect(),
            workloads: workloads(&mut Rng::of(seed, "workloads"), nodes as u64),
            think: Duration::from_millis(*rng.pick(&[20, 60, 200])),
            request_timeout: Duration::from_millis(*rng.pick(&[1_000, 3_000, 10_000])),
            load: Duration::from_millis(load_ms),
            faults: Vec::new(),
            look_at_one_of: *rng.pick(&[4, 40, u64::MAX]),
            upgrade: Upgrade::of(seed, nodes, load_ms),
            ambushes: Vec::new(),
            variant: Variant::default(),
        };
        plan.faults = faults(&mut Rng::of(seed, "faults"), nodes, load_ms, slowest);
        if one_clock::SEEDS.contains(&seed) {
            one_clock::change(&mut plan);
        }
        plan
    }
}

impl Plan {
    /// Replaces what the variant says. All else stays as the seed determines it.
    #[must_use]
    pub fn with(mut self, variant: Variant) -> Self {
        self.variant = variant;
        if let Some(disaster) = variant.disaster {
            disaster.change(&mut self);
        }
        if variant.sick.is_some() {
            sick::change(&mut self);
        }
        if let Some(large) = variant.large {
            large.change(&mut self);
        }
        if variant.damage {
            damage::change(&mut self);
        }
        if variant.splits {
            // Splits begin only once the upgrade has ended.
            self.upgrade = self.upgrade.filter(|_| self.seed.is_multiple_of(3));
            self.look_at_one_of = self.look_at_one_of.max(40);
        }
        if let Some(workload) = variant.workload {
            let rng = &mut Rng::of(self.seed, workload.name());
            self.workloads = vec![(workload, clients(rng, self.cluster.nodes as u64))];
            if workload == Workload::Subscriptions {
                // Subscriptions change the state often, and each look at it costs as much as all else in a step.
                self.look_at_one_of = self.look_at_one_of.max(40);
                if variant.sick.is_none() {
                    self.ambushes = ambushes(self.seed, self.load.as_millis() as u64);
                }
            }
            if workload == Workload::Workers {
                self.look_at_one_of = self.look_at_one_of.max(40);
                // Half of the clients write, and one worker must outlive another.
                self.workloads[0].1 = self.workloads[0].1.max(4);
            }
            if workload == Workload::Retention {
                self.look_at_one_of = self.look_at_one_of.max(40);
                // The operator and a live reader come on top.
                self.workloads[0].1 += 2;
            }
        }
        self
    }

    /// The settings for the history.
    #[must_use]
    pub fn head(&self) -> Run {
        let names: Vec<&str> = self.workloads.iter().map(|(workload, _)| workload.name()).collect();
        let expected = match self.workloads.as_slice() {
            [(workload, _)] => check::expected(workload.name()),
            _ => &[],
        };
        Run {
            workload: names.join("+"),
            nodes: u32::try_from(self.cluster.nodes).unwrap_or(u32::MAX),
            replication: 3,
            is_upgrade: self.upgrade.is_some(),
            seed: self.seed,
            time_s: self.load.as_secs(),
            place: "simulation".to_owned(),
            command: crate::runner::command(self.seed, self.variant),
            began_ms: self.began_ms().unwrap_or_default(),
            expects: expected.iter().map(|name| (*name).to_owned()).collect(),
            limits: Limits {
                min_ok: MIN_OK,
                clock_error_ms: self.clock_error_ms(),
                // A node collects the renewals from its reads and sends them later, so it may stop or be isolated before
                // that.
                renew_lag_ms: match self.is_undisturbed() {
                    true => Limits::default().renew_lag_ms,
                    false => RENEW_LAG_MS,
                },
                expiry_lag_ms: Limits::default().expiry_lag_ms + self.standstill_ms(),
                ..Limits::default()
            },
            ..Run::default()
        }
    }

    fn is_undisturbed(&self) -> bool {
        let Variant {
            splits, sick, large, ..
        } = self.variant;
        self.faults.is_empty() && !splits && sick.is_none() && large.is_none()
    }

    /// The sickness, if the seed has one.
    pub(crate) fn sickness(&self) -> Option<Sickness> {
        self.variant.sick.map(|sick| sick.of(self.seed))
    }

    /// The time of day at the start, where clients name instants.
    pub(crate) fn began_ms(&self) -> Option<u64> {
        let began_ms = u64::try_from(BEGIN_MS).ok();
        began_ms.filter(|_| one_clock::SEEDS.contains(&self.seed))
    }

    /// How long no majority runs at most. TTLs may stand still meanwhile.
    fn standstill_ms(&self) -> u64 {
        let faults = self.faults.iter().map(|timed| match timed.fault {
            Fault::Alone { time_ms, .. } => time_ms,
            _ => 0,
        });
        faults.sum()
    }

    /// By how much clocks may mislead the cluster. One wrong clock of three or more does not, unless it is so little wrong that
    /// it counts as right.
    fn clock_error_ms(&self) -> u64 {
        let faults = self.faults.iter().filter_map(|timed| match timed.fault {
            Fault::Clock(node, skew_ms) => Some((node, skew_ms)),
            _ => None,
        });
        let skews = (1..).zip(self.skews_ms.iter().copied());
        let errors = faults.chain(skews).filter(|(_, skew_ms)| *skew_ms != 0);
        let errors: Vec<(usize, u64)> = errors.map(|(node, skew_ms)| (node, skew_ms.unsigned_abs())).collect();
        let wrong: BTreeSet<usize> = errors.iter().map(|(node, _)| *node).collect();
        let errors_ms = errors.into_iter().map(|(_, error_ms)| error_ms);
        if wrong.len() <= 1 && self.cluster.nodes >= 3 {
            return errors_ms.filter(|error_ms| *error_ms <= RIGHT_MS).max().unwrap_or(0);
        }
        2 * errors_ms.max().unwrap_or(0)
    }
}

/// Two of eleven seeds have bandwidths. The period has no common divisor with those in which consecutive seeds get other things.
const fn has_bandwidths(seed: u64) -> bool {
    matches!(seed % 11, 6 | 7)
}

/// Two clocks that differ by less count as equal.
const RIGHT_MS: u64 = 5_000;

/// Number of successful operations needed for a verdict. It is low, because simulations are short.
const MIN_OK: u64 = 30;

/// Time for reads to renew a TTL when there are faults. It is longer than any TTL, so these reads do not count.
const RENEW_LAG_MS: u64 = 60_000;

/// Percentage of seeds with two workloads.
const MIXED_SEEDS: u64 = 30;

/// The workloads to draw from. Some appear several times, because others depend on what they test.
const WORKLOADS: [Workload; 12] = [
    Workload::Queue,
    Workload::Queue,
    Workload::Producer,
    Workload::Producer,
    Workload::Producer,
    Workload::Tail,
    Workload::Live,
    Workload::Close,
    Workload::Fork,
    Workload::Fork,
    Workload::Ttl,
    Workload::Churn,
];

/// Draws the workloads. Each has more clients than there are nodes, since in most workloads the first client of each node
/// writes.
fn workloads(rng: &mut Rng, nodes: u64) -> Vec<(Workload, u32)> {
    let first = *rng.pick(&WORKLOADS);
    let second = rng.chance(MIXED_SEEDS).then(|| *rng.pick(&WORKLOADS));
    let kinds = [Some(first), second.filter(|second| *second != first)];
    kinds
        .into_iter()
        .flatten()
        .map(|kind| (kind, clients(rng, nodes)))
        .collect()
}

/// In some seeds, scrubs and erasures are due every few seconds.
fn repairs(rng: &mut Rng) -> RepairOptions {
    let mut options = RepairOptions::default();
    if rng.chance(30) {
        options.scrub_interval = Duration::from_secs(5);
    }
    if rng.chance(20) {
        options.erase_within = Duration::from_secs(10);
    }
    options
}

fn clients(rng: &mut Rng, nodes: u64) -> u32 {
    u32::try_from(nodes + rng.between(1, 4)).unwrap_or(u32::MAX)
}

/// A number from -`most` to `most`.
pub(crate) fn signed(rng: &mut Rng, most: u64) -> i64 {
    let number = i64::try_from(rng.below(2 * most + 1)).unwrap_or_default();
    number - i64::try_from(most).unwrap_or_default()
}

/// Draws faults, some of them simultaneous, with pauses for about a quarter of the time.
pub(crate) fn faults(rng: &mut Rng, nodes: usize, load_ms: u64, latency_ms: u64) -> Vec<Timed> {
    let mut faults = Vec::new();
    if rng.chance(QUIET_SEEDS) {
        return faults;
    }
    // Few kinds per seed let each seed concentrate on something.
    let kinds: Vec<u64> = (0..rng.between(1, 4)).map(|_| rng.below(Fault::KINDS)).collect();
    let mut at_ms = rng.between(100, 1500);
    while at_ms < load_ms {
        for _ in 0..rng.between(1, 2) {
            let lasts_ms = rng.between(200, 4000);
            let kind = *rng.pick(&kinds);
            let fault = Fault::draw(rng, kind, nodes, latency_ms);
            faults.push(Timed { at_ms, lasts_ms, fault });
        }
        at_ms += rng.between(200, 3000);
        if rng.chance(25) {
            at_ms += rng.between(500, 2000);
        }
    }
    faults
}
