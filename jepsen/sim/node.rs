//! One simulated node: its hardware, which survives its process, and the process.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join3};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::sync::Notify;
use turmoil::net::TcpListener;
use weir_cluster::{
    DeliveryOptions, Network, Node, NodeOptions, Platform, Probe, RepairOptions, StorageKind, Threads, TierOptions,
};
use weir_http::{FrontEnd, Services, Settings, ShutdownSignal};
use weir_journal::Journal;
use weir_subscription::Transport;

use crate::clock::SimClock;
use crate::disk::SimDisk;
use crate::files::SimFiles;
use crate::jobs::Jobs;
use crate::journal::Steps;
use crate::network::{ADMIN_PORT, CLIENT_PORT, PEER_PORT, SimNetwork, Traced, listen_for_peers, node_name};
use crate::upgrade::Program;
use crate::webhook::Poster;
use crate::{admin, encryption, split, trace};

/// Every node's data directory, on its own disk.
pub(crate) const DATA_DIR: &str = "/data";

/// The time between two probes of a node's readiness.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// Settings that all nodes of a cluster share.
#[derive(Debug, Clone)]
pub struct ClusterPlan {
    /// Number of nodes.
    pub nodes: usize,
    /// Number of groups.
    pub groups: u64,
    /// The leaders' heartbeat interval.
    pub heartbeat: Duration,
    /// Time without a heartbeat until an election starts.
    pub election_timeout: Duration,
    /// How much of the log is kept for lagging followers, in bytes.
    pub keep_log_bytes: u64,
    /// Whether more is kept for an absent member even if that is less than the default.
    pub keeps_log_for_absent_members: bool,
    /// Maximum wait of a long-poll.
    pub long_poll: Duration,
    /// Whether nodes encrypt what they send each other.
    pub encrypted: bool,
    /// The size of a disk, unless a fault fills it.
    pub disk_bytes: u64,
    /// Whether nodes are asked all the time whether they are ready.
    pub is_probed: bool,
    /// When nodes scrub and erase.
    pub repairs: RepairOptions,
}

/// A node's hardware, and its process while there is one.
pub struct Machine {
    /// The node's number, counted from 1.
    pub number: usize,
    /// Its disk.
    pub disk: SimDisk,
    /// Its clock.
    pub clock: SimClock,
    /// Runs its journal.
    pub steps: Arc<Steps>,
    /// The process, when it is open.
    pub node: RefCell<Option<Arc<Node>>>,
    /// Why the process has ended. It must then be taken down.
    pub ended: RefCell<Option<String>>,
    /// Why the open process was not ready at the last probe.
    pub why_not_ready: RefCell<Option<String>>,
    /// Asks the process for a graceful shutdown.
    pub stop: Notify,
    /// The program that its next process runs.
    pub program: Cell<Program>,
    /// A pending command of an operator.
    pub order: RefCell<Option<Order>>,
    /// Signals a pending command.
    pub ordered: Notify,
    /// Posts its webhooks.
    pub poster: Arc<Poster>,
    /// When the first process starts, in milliseconds.
    pub starts_ms: Cell<u64>,
    /// Its cold tier.
    pub tier: Option<TierOptions>,
    /// How many groups the operator wants.
    pub goal: split::Goal,
    /// The commands whose results the operator waits for.
    pub jobs: Jobs,
}

/// A command of an operator.
#[derive(Debug, Clone, Copy)]
pub enum Order {
    /// Transfer the leadership of a group (first number) to a node (second number).
    Lead(u64, u64),
    /// Raise the cluster version.
    Raise,
    /// Recall the cold tier's payload, or upload it again.
    Recall(bool),
    /// Abort the split in progress. The operator then asks for it again.
    CancelSplits,
    /// Keep the routing table for this many milliseconds. No operator can order that.
    HoldRouting(u64),
}

impl Machine {
    /// Sends a command to the process.
    pub fn ask(&self, order: Order) {
        self.order.replace(Some(order));
        self.ordered.notify_waiters();
    }

    /// Access to the state of the process, once it is open.
    #[must_use]
    pub fn looked_at(&self) -> Option<(Probe, Arc<Journal>)> {
        let node = self.node.borrow();
        Some((node.as_ref()?.probe(), self.steps.journal()?))
    }
}

/// At the end of a process, records its synced entries and clears [`Machine::node`], so that checks do not keep it alive.
struct Running(Rc<Machine>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.steps.keep(&self.0);
        self.0.node.borrow_mut().take();
    }
}

fn options(machine: &Machine, plan: &ClusterPlan, network: SimNetwork) -> NodeOptions {
    let name = node_name(machine.number - network.offset);
    let nodes = (1..=plan.nodes).map(|node| format!("{}:{PEER_PORT}", node_name(node)));
    NodeOptions {
        storage: StorageKind::Redb,
        data_dir: PathBuf::from(DATA_DIR),
        cache_bytes: 4 << 20,
        clock: Arc::new(machine.clock.clone()),
        peer_address: format!("{name}:{PEER_PORT}"),
        client_address: format!("{name}:{CLIENT_PORT}"),
        admin_address: format!("{name}:{ADMIN_PORT}"),
        nodes: if plan.nodes == 1 { Vec::new() } else { nodes.collect() },
        groups: plan.groups,
        heartbeat: plan.heartbeat,
        election_timeout: plan.election_timeout,
        keep_log_bytes: plan.keep_log_bytes,
        always_keeps_log_for_members: plan.keeps_log_for_absent_members,
        tier: machine.tier.clone(),
        delivery: DeliveryOptions {
            transport: Some(Arc::clone(&machine.poster) as Arc<dyn Transport>),
            ..DeliveryOptions::default()
        },
        versions: machine.program.get().versions(),
        platform: Platform {
            disk: Arc::new(machine.disk.clone()),
            files: Arc::new(SimFiles(machine.disk.clone())),
            network: Network::Other(Arc::new(network)),
            threads: Threads::None(Arc::clone(&machine.steps) as Arc<dyn weir_cluster::StepJournal>),
        },
        ..NodeOptions::default()
    }
}

/// Runs a node's process until its storage fails or it is asked to stop. The simulation then takes it down; the reason is
/// in [`Machine::ended`].
///
/// # Errors
/// None: [`Machine::ended`] has them.
pub async fn run(machine: Rc<Machine>, plan: ClusterPlan) -> turmoil::Result {
    tokio::time::sleep(Duration::from_millis(machine.starts_ms.take())).await;
    let running = Running(Rc::clone(&machine));
    let reason = match live(&machine, &plan).await {
        Ok(reason) => reason,
        Err(error) => format!("it does not open: {error}"),
    };
    drop(running);
    trace::line(&format!("n{} ends: {reason}", machine.number));
    machine.ended.replace(Some(reason));
    std::future::pending().await
}

async fn live(machine: &Rc<Machine>, plan: &ClusterPlan) -> Result<String, Box<dyn std::error::Error>> {
    let listener = TcpListener::bind(("0.0.0.0", CLIENT_PORT)).await?;
    let admin_listener = TcpListener::bind(("0.0.0.0", ADMIN_PORT)).await?;
    let tls = plan.encrypted.then(encryption::tls).transpose()?;
    let listening = listen_for_peers(tls.clone()).await?;
    // The machines of a copy follow those of its original.
    let offset = (machine.number - 1) / plan.nodes * plan.nodes;
    let options = options(machine, plan, SimNetwork { tls, offset });
    let program = machine.program.get();
    let node = Arc::new(Node::open(options, listening).await?);
    if machine.program.get() != program {
        // The program was replaced while the node was opening, so the node missed the request to stop.
        node.close().await?;
        return Ok("asked to".to_owned());
    }
    node.configure_repairs(plan.repairs);
    *machine.node.borrow_mut() = Some(Arc::clone(&node));
    let settings = Settings {
        long_poll_timeout: plan.long_poll,
        ..Settings::default()
    };
    let (_trigger, shutdown) = ShutdownSignal::new();
    node.probe().delay_subscription_commands(crate::window::delay);
    let services = Services {
        streams: node.streams(),
        subscriptions: Some(node.subscriptions()),
        token_lease: None,
        clock: node.clock(),
        shutdown,
    };
    let front_end = FrontEnd::new(services, settings);
    trace::line(&format!("n{} is open", machine.number));
    Ok(tokio::select! {
        failure = node.failed() => match node.wants_restart() {
            true => close(&node).await,
            false => failure,
        },
        _ = join(serve(listener, front_end), admin::serve(admin_listener, &node)) => String::new(),
        _ = join3(run_commands(machine, &node), split::operate(&machine.goal, &node), machine.jobs.serve()) => String::new(),
        () = probe_readiness(machine, &node), if plan.is_probed => String::new(),
        () = machine.stop.notified() => close(&node).await,
    })
}

/// Shuts a node down. Returns the reason for the end of its process.
async fn close(node: &Node) -> String {
    match node.close().await {
        Ok(()) => "asked to".to_owned(),
        Err(error) => error.to_string(),
    }
}

/// Runs within the process, as a node judges itself by the clock of its runtime.
async fn probe_readiness(machine: &Machine, node: &Node) {
    loop {
        machine.why_not_ready.replace(node.admin().local.why_not_ready());
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// Executes the operator's commands.
async fn run_commands(machine: &Machine, node: &Node) {
    loop {
        machine.ordered.notified().await;
        let order = machine.order.borrow_mut().take();
        match order {
            Some(Order::Lead(group, to)) => {
                let told = node.admin().leaders.transfer(group, to).await;
                trace::line(&format!("n{to} is to lead group {group}: {told:?}"));
            }
            Some(Order::Raise) => {
                let told = node.admin().control.upgrade().await;
                trace::line(&format!("the cluster version is to rise: {told:?}"));
            }
            Some(Order::Recall(recalls)) => {
                let told = node.admin().tier.set_recalls(recalls).await;
                trace::line(&format!("the cold tier is to recall ({recalls}): {told:?}"));
            }
            Some(Order::CancelSplits) => {
                let told = node.admin().splits.cancel_splits().await;
                trace::line(&format!("splits are cancelled: {told:?}"));
            }
            Some(Order::HoldRouting(time_ms)) => node.probe().hold_routing(Duration::from_millis(time_ms)),
            None => {}
        }
    }
}

/// Serves clients.
async fn serve(listener: TcpListener, front_end: FrontEnd) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            continue;
        };
        let service = TowerToHyperService::new(front_end.clone());
        tokio::spawn(async move {
            let mut builder = auto::Builder::new(TokioExecutor::new());
            builder.http1().timer(TokioTimer::new());
            let io = TokioIo::new(Traced(stream));
            let _ = builder.serve_connection(io, service).await;
        });
    }
}
