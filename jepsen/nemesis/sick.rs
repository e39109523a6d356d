//! A leader that is sick but not dead, while a probe samples the service of every node.

use std::sync::Arc;
use std::time::Duration;

use super::Kind;
use super::disk::limit;
use super::stage::Stage;
use crate::client::Tcp;
use crate::cluster::disk::Frozen;
use crate::cluster::{Error, View};
use crate::history::{Case, Leader};
use crate::net::{End, Rule};
use crate::sick::{META_GROUP, NARROW_BYTES_PER_S, Probe, ProbeOptions, SLOW_LINK_DELAY, Sickness, is_balanced};

/// Time limit for the cluster to recover from earlier faults, and to balance its leaders.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

const SLOW_WRITES_PER_S: u32 = 2;

/// Makes a node sick for the whole time that a verdict needs, also beyond the deadline for faults.
pub(super) async fn strike(stage: &mut Stage, sickness: Sickness) -> Result<(), Error> {
    let name = Kind::Sick(sickness).name();
    let (case, probe) = match prepare(stage, sickness).await {
        Ok(prepared) => prepared,
        Err(error) => {
            // A run in which this always happens gets no verdict.
            println!("jepsen: no {name}: {error}");
            return Ok(());
        }
    };
    let open = stage.begin(name, case.targets(stage.cluster.size()));
    let mut injected = Injected::Nothing;
    for (is_active, time) in sickness.periods() {
        undo(stage, &case, injected).await?;
        injected = match is_active {
            true => inject(stage, &case).await?,
            false => Injected::Nothing,
        };
        stage.wait(time).await;
    }
    let last_leaders = match case.fixed_leaders {
        Some(_) => leaders(&stage.cluster.view().await?),
        None => Vec::new(),
    };
    probe.finish(last_leaders);
    let frames = stage.counts(&open).touched();
    let effect = match injected {
        Injected::Nothing => false,
        Injected::Rules => frames > 0,
        Injected::Freeze(_) | Injected::Throttle | Injected::Pause => true,
    };
    undo(stage, &case, injected).await?;
    let evidence = format!(
        "n{} led group {}; {frames} frames dropped or late",
        case.victim, case.group
    );
    stage.end(open, effect, evidence);
    Ok(())
}

/// Waits until all nodes are healthy, as the promise needs a healthy majority. Then picks the victim, and starts the probe.
async fn prepare(stage: &mut Stage, sickness: Sickness) -> Result<(Case, Probe), Error> {
    let cluster = Arc::clone(&stage.cluster);
    cluster.wait_settled(SETTLE_TIMEOUT).await?;
    let has_fixed_leaders = sickness == Sickness::AllSlow && stage.has_single_cause;
    let is_at_rest = async || {
        let view = cluster.view().await;
        view.is_ok_and(|view| is_balanced(&leaders(&view), cluster.size()))
    };
    if has_fixed_leaders && !stage.until(SETTLE_TIMEOUT, is_at_rest).await {
        return Err(Error::state("the leaders are not balanced"));
    }
    let view = cluster.view().await?;
    let mut case = draw(stage, &view, sickness).ok_or_else(|| Error::state("no leader has a follower"))?;
    case.fixed_leaders = has_fixed_leaders.then(|| leaders(&view));
    let options = ProbeOptions {
        recorder: stage.recorder.clone(),
        network: Arc::new(Tcp(cluster.members().map(|node| node.addresses.client).collect())),
        admin: Arc::new(Tcp(cluster.members().map(|node| node.addresses.admin).collect())),
        nodes: cluster.size(),
        groups: view.groups.iter().filter(|group| group.id != META_GROUP).count() as u64,
        id: stage.rng.u64(..),
    };
    let probe = Probe::start(options, case.clone()).await.map_err(Error::state)?;
    Ok((case, probe))
}

/// In one case of three, the victim is the meta group's leader.
fn draw(stage: &mut Stage, view: &View, sickness: Sickness) -> Option<Case> {
    let size = stage.cluster.size();
    let is_meta = stage.rng.u32(..3) == 0;
    let mut candidates = leaders(view);
    candidates.retain(|leader| (leader.group == META_GROUP) == is_meta && leader.node <= size);
    let leader = stage.rng.choice(candidates)?;
    let mut followers: Vec<u32> = match view.groups.iter().find(|group| group.id == leader.group) {
        Some(group) => group
            .replicas
            .iter()
            .filter_map(|replica| view.number(replica.node))
            .collect(),
        None => (1..=size).collect(),
    };
    followers.retain(|node| *node != leader.node);
    Some(Case {
        sickness,
        group: leader.group,
        victim: leader.node,
        follower: stage.rng.choice(followers)?,
        is_outbound: stage.rng.bool(),
        fixed_leaders: None,
    })
}

fn leaders(view: &View) -> Vec<Leader> {
    let of_data = view
        .groups
        .iter()
        .map(|group| (group.id, group.leader_node, Some(group.term)));
    let all = of_data.chain([(META_GROUP, view.meta_leader, None)]);
    let known = all.filter_map(|(group, member, term)| {
        let node = view.number(member?)?;
        Some(Leader { group, node, term })
    });
    known.collect()
}

/// What has to be undone.
enum Injected {
    Nothing,
    Freeze(Frozen),
    Throttle,
    Pause,
    Rules,
}

async fn inject(stage: &Stage, case: &Case) -> Result<Injected, Error> {
    let node = stage.cluster.node(case.victim);
    let (sender, receiver) = case.direction();
    let is_of_victim = |from, to| from == case.victim || to == case.victim;
    Ok(match case.sickness {
        Sickness::HungDisk => match &node.disk {
            Some(disk) => Injected::Freeze(disk.freeze().await?),
            None => Injected::Nothing,
        },
        Sickness::SlowDisk => match limit(stage, case.victim, Some(SLOW_WRITES_PER_S)).await? {
            true => Injected::Throttle,
            false => Injected::Nothing,
        },
        Sickness::StarvedCpu => match node.hold().await.pause()? {
            Some(_) => Injected::Pause,
            None => Injected::Nothing,
        },
        Sickness::BrokenLink => degrade(stage, Rule::CUT, |from, to| {
            !case.is_healthy(from) && !case.is_healthy(to)
        }),
        Sickness::OneWayLink => degrade(stage, Rule::CUT, |from, to| from == sender && to == receiver),
        Sickness::CutOff | Sickness::Flapping => degrade(stage, Rule::CUT, is_of_victim),
        Sickness::NarrowLink => {
            stage.cluster.rules.narrow(case.victim as End, NARROW_BYTES_PER_S);
            Injected::Rules
        }
        Sickness::AllSlow => {
            let rule = Rule {
                delay: SLOW_LINK_DELAY,
                ..Rule::default()
            };
            degrade(stage, rule, |_, _| true)
        }
    })
}

/// Sets a rule for some of the links between nodes.
fn degrade(stage: &Stage, rule: Rule, is_meant: impl Fn(u32, u32) -> bool) -> Injected {
    let ids = || stage.cluster.nodes().iter().map(|node| node.id);
    for from in ids() {
        for to in ids().filter(|to| *to != from && is_meant(from, *to)) {
            stage.cluster.rules.set(from as End, to as End, rule);
        }
    }
    Injected::Rules
}

async fn undo(stage: &Stage, case: &Case, injected: Injected) -> Result<(), Error> {
    match injected {
        Injected::Nothing => {}
        Injected::Freeze(frozen) => drop(frozen),
        Injected::Throttle => _ = limit(stage, case.victim, None).await?,
        Injected::Pause => stage.cluster.node(case.victim).hold().await.resume()?,
        Injected::Rules => stage.cluster.rules.heal(),
    }
    Ok(())
}
