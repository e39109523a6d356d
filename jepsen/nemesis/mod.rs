//! The nemeses, which inject the faults. They inject one fault at a time, drawn from the seed, with pauses for about a
//! quarter of the time. Each nemesis undoes its own faults.
//!
//! | file | fault |
//! |---|---|
//! | `stage` | Shared by all: timing, choice of nodes, recording |
//! | `process` | kill -9, pause, pause and then kill, rolling restart |
//! | `partition` | Partitions between nodes |
//! | `packet` | Delay, loss and reordering of frames |
//! | `amnesia` | A disk lost while another replica lags |
//! | `clock` | Wall clocks that jump |
//! | `power` | Power loss, with the loss of unsynced data |
//! | `disk` | Full, slow and read-only disks |
//! | `sick` | A leader that is sick but not dead, with the service judged meanwhile |
//! | `damage` | Files with flipped bits, and truncated files |
//! | `bit_rot` | Flipped bits in stores, which the cluster must repair, with backups and replaced nodes |
//! | `rejoin` | A damaged journal, identity or meta state, on one node or on a majority |
//! | `old_entry` | Damaged entries in the journals of running nodes, which another node needs |
//! | `object` | A lost or damaged object of the cold tier |
//! | `force` | A lost majority, and a forced new cluster |
//! | `recover` | A lost or frozen majority, and a recovery with the others |
//! | `restore` | All volumes restored from snapshots, and a recovery |
//! | `copy` | A copy of the cluster that uses the same bucket |
//! | `canary` | Streams with known content, at which damage is aimed |
//! | `old_copy` | Files restored to an earlier state |
//! | `wipe` | A lost disk |
//! | `rebuild` | A lost disk with more than 1 GiB, in a soak |
//! | `member` | Nodes that join and leave, and replicas that move |
//! | `transfer` | Leadership transfers |
//! | `operator` | An operator's reactions: add, remove and replace nodes |

pub(crate) mod amnesia;
pub(crate) mod bit_rot;
pub(crate) mod canary;
pub(crate) mod clock;
pub(crate) mod copy;
pub(crate) mod damage;
pub(crate) mod disk;
pub(crate) mod force;
pub(crate) mod member;
pub(crate) mod object;
pub(crate) mod old_copy;
pub(crate) mod old_entry;
pub(crate) mod operator;
pub(crate) mod packet;
pub(crate) mod partition;
pub(crate) mod power;
pub(crate) mod process;
pub(crate) mod rebuild;
pub(crate) mod recover;
pub(crate) mod rejoin;
pub(crate) mod restore;
pub(crate) mod sick;
pub(crate) mod stage;
pub(crate) mod transfer;
pub(crate) mod wipe;

use std::str::FromStr;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Error;
use crate::doctor::Machine;
use crate::sick::Sickness;
pub(crate) use stage::Stage;

/// A kind of fault. [`KINDS`] has the names for the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Kill,
    Pause,
    Partition,
    Packet,
    Clock,
    Power,
    PowerAll,
    DiskFull,
    DiskSlow,
    DiskReadOnly,
    Damage,
    BitRot,
    OldCopy,
    Wipe,
    Member,
    Transfer,
    Restart,
    Amnesia,
    OneClock,
    Rejoin,
    Journals,
    Object,
    Force,
    OldEntry,
    Recover,
    Restore,
    Copy,
    Sick(Sickness),
}

/// All kinds, with their names and descriptions.
pub(crate) const KINDS: [(Kind, &str, &str); 36] = [
    (
        Kind::Kill,
        "kill",
        "kill -9 of one, a minority, a majority or all nodes",
    ),
    (
        Kind::Pause,
        "pause",
        "SIGSTOP of one, a minority, a majority or a leader; then SIGCONT, or kill -9",
    ),
    (
        Kind::Partition,
        "partition",
        "one node, halves, a ring of majorities, one way, a leader, flapping",
    ),
    (Kind::Packet, "packet", "delay, jitter, loss and reordering of frames"),
    (Kind::Clock, "clock", "wall clocks that jump, and that go to and fro"),
    (Kind::Power, "power", "power loss of one node, a minority or all"),
    (Kind::PowerAll, "power-all", "power loss of all nodes at once"),
    (Kind::DiskFull, "disk-full", "no space left"),
    (Kind::DiskSlow, "disk-slow", "few writes per second"),
    (Kind::DiskReadOnly, "disk-ro", "a file system that turns read-only"),
    (
        Kind::Damage,
        "damage",
        "flipped bits, and files cut short, on as many nodes as groups can do without",
    ),
    (
        Kind::BitRot,
        "bit-rot",
        "flipped bits in one node's stores, then a backup or a replaced node, and a scrub",
    ),
    (Kind::OldCopy, "old-copy", "files as they were some time before"),
    (Kind::Wipe, "wipe", "a disk that is lost, and a new node in its place"),
    (
        Kind::Member,
        "member",
        "nodes that join, take over, and are sent away; replicas that move",
    ),
    (Kind::Transfer, "transfer", "leaders handed over"),
    (
        Kind::Restart,
        "restart",
        "a graceful restart of one node after the other",
    ),
    (
        Kind::Amnesia,
        "amnesia",
        "a disk that is lost, with what only it and one more had, while that one is cut off",
    ),
    (
        Kind::OneClock,
        "one-clock",
        "one wall clock that is wrong by minutes to a day, also when its node starts",
    ),
    (
        Kind::Rejoin,
        "rejoin",
        "a damaged journal, identity or meta state, from which the node must return by itself",
    ),
    (
        Kind::Journals,
        "journals",
        "damaged journals on a majority, whose nodes must keep their files",
    ),
    (
        Kind::Object,
        "object",
        "a lost or damaged object of the cold tier, a scrub, and a repair",
    ),
    (
        Kind::Force,
        "force",
        "at the end, the loss of all nodes but one, which forces a new cluster",
    ),
    (
        Kind::OldEntry,
        "old-entry",
        "a damaged entry in the journals of running nodes, while another node is behind or new",
    ),
    (
        Kind::Recover,
        "recover",
        "at the end, a majority that is lost, or frozen until the others have been recovered",
    ),
    (
        Kind::Restore,
        "restore",
        "at the end, all volumes as they were at different moments, and a recovery",
    ),
    (
        Kind::Copy,
        "copy",
        "at the end, a copy of the cluster that uses the same folder of the bucket",
    ),
    (
        Kind::Sick(Sickness::HungDisk),
        "sick-hung-disk",
        "a leader whose disk hangs",
    ),
    (
        Kind::Sick(Sickness::SlowDisk),
        "sick-slow-disk",
        "a leader whose disk takes two writes per second",
    ),
    (
        Kind::Sick(Sickness::StarvedCpu),
        "sick-starved-cpu",
        "a leader that runs for 20 ms in every 500",
    ),
    (
        Kind::Sick(Sickness::BrokenLink),
        "sick-broken-link",
        "a broken link between a leader and one follower",
    ),
    (
        Kind::Sick(Sickness::OneWayLink),
        "sick-one-way-link",
        "such a link that is broken in one direction",
    ),
    (
        Kind::Sick(Sickness::CutOff),
        "sick-cut-off",
        "a leader that only clients reach",
    ),
    (
        Kind::Sick(Sickness::NarrowLink),
        "sick-narrow-link",
        "a leader with links of 2 Mbit/s, and a large write",
    ),
    (
        Kind::Sick(Sickness::Flapping),
        "sick-flapping",
        "a leader that is cut off three times",
    ),
    (
        Kind::Sick(Sickness::AllSlow),
        "sick-all-slow",
        "equally slow links between all nodes",
    ),
];

impl Kind {
    /// Its name on the command line and in histories.
    pub(crate) fn name(self) -> &'static str {
        KINDS
            .iter()
            .find(|(kind, ..)| *kind == self)
            .map_or("", |(_, name, _)| name)
    }

    /// Why this machine does not support the fault, if so.
    pub(crate) fn missing(self, machine: &Machine) -> Option<String> {
        match self {
            Self::Kill | Self::Pause | Self::Partition | Self::Transfer | Self::Restart => None,
            Self::Damage | Self::BitRot | Self::OldCopy | Self::Wipe | Self::Amnesia | Self::Member => None,
            Self::Rejoin | Self::Journals | Self::Object | Self::Force | Self::OldEntry => None,
            Self::Recover | Self::Restore | Self::Copy => None,
            Self::Packet => machine.switch.missing(),
            Self::Clock | Self::OneClock => machine.faketime.missing(),
            Self::Power | Self::PowerAll => machine.power.missing(),
            Self::DiskSlow => machine.throttle.missing(),
            Self::DiskFull | Self::DiskReadOnly => machine.disks.missing(),
            Self::Sick(Sickness::HungDisk) => machine.disks.missing().or(machine.freeze.missing()),
            Self::Sick(Sickness::SlowDisk) => machine.throttle.missing(),
            Self::Sick(Sickness::NarrowLink | Sickness::AllSlow) => machine.switch.missing(),
            Self::Sick(_) => None,
        }
    }

    /// Whether the service is judged during the fault.
    pub(crate) const fn is_sickness(self) -> bool {
        matches!(self, Self::Sick(_))
    }

    /// Whether the fault needs a spare node.
    pub(crate) const fn needs_spare(self) -> bool {
        matches!(
            self,
            Self::Damage | Self::OldCopy | Self::Wipe | Self::Member | Self::Copy
        )
    }

    /// Whether the fault needs a cold tier.
    pub(crate) const fn needs_tier(self) -> bool {
        matches!(self, Self::Object | Self::Force | Self::Copy)
    }

    /// Whether the fault picks a file or an object to damage, which an erasure might remove first.
    pub(crate) const fn picks_files(self) -> bool {
        matches!(
            self,
            Self::Damage | Self::BitRot | Self::Rejoin | Self::Journals | Self::Object | Self::Force | Self::OldEntry
        )
    }

    /// Whether the fault needs a replica of every group on every node.
    pub(crate) const fn needs_full_replication(self) -> bool {
        matches!(self, Self::Journals | Self::Force | Self::Copy)
    }

    /// Whether each node needs a clock of its own.
    pub(crate) const fn needs_clocks(self) -> bool {
        matches!(self, Self::Clock | Self::OneClock)
    }

    /// Begins it, lets it last, and undoes it.
    ///
    /// # Errors
    /// When the harness fails. Errors of the system under test are not reported here.
    pub(crate) async fn strike(self, stage: &mut Stage) -> Result<(), Error> {
        match self {
            Self::Kill => process::kill(stage).await,
            Self::Pause => process::pause(stage).await,
            Self::Restart => process::rolling_restart(stage).await,
            Self::Partition => partition::strike(stage).await,
            Self::Packet => packet::strike(stage).await,
            Self::Clock => clock::strike(stage).await,
            Self::OneClock => clock::strike_one(stage).await,
            Self::Power => power::some(stage).await,
            Self::PowerAll => power::all(stage).await,
            Self::DiskFull => disk::full(stage).await,
            Self::DiskSlow => disk::slow(stage).await,
            Self::DiskReadOnly => disk::read_only(stage).await,
            Self::Damage => damage::strike(stage).await,
            Self::BitRot => bit_rot::strike(stage).await,
            Self::OldCopy => old_copy::strike(stage).await,
            Self::Wipe => wipe::strike(stage).await,
            Self::Amnesia => amnesia::strike(stage).await,
            Self::Member => member::strike(stage).await,
            Self::Transfer => transfer::strike(stage).await,
            Self::Rejoin => rejoin::one(stage).await,
            Self::Journals => rejoin::majority(stage).await,
            Self::OldEntry => old_entry::strike(stage).await,
            Self::Object => object::strike(stage).await,
            Self::Sick(sickness) => sick::strike(stage, sickness).await,
            Self::Force | Self::Recover | Self::Restore | Self::Copy => Ok(()),
        }
    }

    /// Injects it if it is one of those that come after the final reads. `streams` are those of the workload.
    ///
    /// # Errors
    /// As [`Self::strike`].
    pub(crate) async fn strike_last(self, stage: &mut Stage, streams: &[String]) -> Result<(), Error> {
        match self {
            Self::Force => force::strike(stage, streams).await,
            Self::Recover => recover::strike(stage, streams).await,
            Self::Restore => restore::strike(stage, streams).await,
            Self::Copy => copy::strike(stage).await,
            _ => Ok(()),
        }
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = KINDS.iter().find(|(_, name, _)| *name == text);
        found.map(|(kind, ..)| *kind).ok_or_else(|| {
            let names: Vec<&str> = KINDS.iter().map(|(_, name, _)| *name).collect();
            format!("there are {}", names.join(", "))
        })
    }
}

/// Replaces nodes that do not start because the harness damaged their files.
///
/// # Errors
/// When the harness fails.
pub(crate) async fn mend(stage: &mut Stage) -> Result<(), Error> {
    for id in stage.spoiled.clone() {
        let marks = operator::marks(&stage.cluster, &[id]).await;
        let came = operator::wait_whole(stage, id, &marks).await;
        let said = operator::mend(stage, id, &came).await?;
        println!("jepsen: {said}");
    }
    Ok(())
}

/// Injects faults until the time is over, with pauses in between.
///
/// # Errors
/// The first error of the harness.
pub(crate) async fn run(kinds: &[Kind], stage: &mut Stage) -> Result<(), Error> {
    if kinds.is_empty() {
        return Ok(());
    }
    stage.quiet(Duration::ZERO).await;
    let (mut waiting, mut strikes) = (Vec::new(), 0);
    while !stage.is_over() {
        // Each kind comes once in random order, then all again, so that even a short run has them all.
        if waiting.is_empty() {
            waiting = kinds.to_vec();
            stage.rng.shuffle(&mut waiting);
        }
        let began = Instant::now();
        if let Some(kind) = waiting.pop() {
            kind.strike(stage).await?;
        }
        stage.quiet(began.elapsed()).await;
        strikes += 1;
        if strikes < kinds.len() {
            stage.make_time();
        }
    }
    Ok(())
}
