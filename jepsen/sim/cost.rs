//! `sim cost`: what the nodes of a large cluster send each other, at rest and under load. It has no faults and no checks.

use std::cell::Cell;
use std::error::Error;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures_util::future::join;
use tokio::time::sleep;
use turmoil::Sim;
use weir_budget::Client;
use weir_protocol::{Append, ContentType, Create, Lifetime, Payload, StreamName, WriteOptions};

use crate::invariant::Invariants;
use crate::network::{self, node_name};
use crate::node::{ClusterPlan, Machine};
use crate::plan::Plan;
use crate::{seed, world};

/// Each node's client has this many streams, and pauses this long between two appends.
const STREAMS: usize = 20;
const PAUSE: Duration = Duration::from_millis(15);

/// Long enough for everything that nodes do periodically.
const SECONDS: u64 = 10;

const FORM_LIMIT: Duration = Duration::from_secs(120);

/// The size of the cluster.
#[derive(Debug, Clone, Args)]
pub struct CostOptions {
    /// How many nodes there are, and groups
    nodes: usize,
}

/// What the clients share with the simulation.
#[derive(Default)]
struct Clients {
    ready: Cell<usize>,
    appends: Cell<Option<u64>>,
}

impl CostOptions {
    /// Prints the figures.
    #[must_use]
    pub fn run(&self) -> ExitCode {
        let nodes = self.nodes;
        let measured = seed::isolated(1, move || measure(nodes).map_err(|error| error.to_string()));
        match measured.map_err(str::to_owned).flatten() {
            Ok(text) => println!("{text}"),
            Err(error) => {
                eprintln!("error: {error}");
                return ExitCode::FAILURE;
            }
        }
        ExitCode::SUCCESS
    }
}

fn measure(nodes: usize) -> Result<String, Box<dyn Error>> {
    let mut plan = Plan::of(1);
    plan.cluster = ClusterPlan {
        nodes,
        groups: nodes as u64,
        // The defaults of `weir serve`.
        heartbeat: Duration::from_millis(400),
        election_timeout: Duration::from_millis(1500),
        keep_log_bytes: 64 << 20,
        ..plan.cluster
    };
    (plan.skews_ms, plan.starts_ms, plan.upgrade) = (vec![0; nodes], vec![0; nodes], None);
    (plan.latency_ms, plan.journal.sync_ms) = ((1, 1), 0);
    let (mut sim, invariants) = (world::network(&plan), Invariants::new(plan.seed, u64::MAX));
    let clients = Rc::new(Clients::default());
    for number in 1..=nodes {
        let machine = Rc::new(world::machine(&plan, number, &invariants, None, None));
        let (cluster, clients) = (plan.cluster.clone(), Rc::clone(&clients));
        sim.host(node_name(number), move || {
            let node = crate::node::run(Rc::clone(&machine), cluster.clone());
            let both = join(node, client(Rc::clone(&machine), Rc::clone(&clients)));
            async move { both.await.0 }
        });
    }
    while clients.ready.get() < nodes {
        if sim.elapsed() > FORM_LIMIT {
            return Err(format!("only {} nodes have begun to serve", clients.ready.get()).into());
        }
        pass(&mut sim, 1)?;
    }
    let formed = sim.elapsed().as_secs();
    // Leaders are balanced meanwhile.
    pass(&mut sim, 2 * SECONDS)?;
    let idle = pass(&mut sim, SECONDS)?;
    clients.appends.set(Some(0));
    pass(&mut sim, 1)?;
    clients.appends.set(Some(0));
    let busy = pass(&mut sim, SECONDS)?;
    let (appends, node_seconds) = (
        clients.appends.get().unwrap_or(0) as f64,
        (nodes as u64 * SECONDS) as f64,
    );
    Ok(format!(
        "{nodes} nodes, formed in {formed} s: {:.1} packets and {:.0} bytes per append; {:.0} packets and {:.0} bytes per idle node and second",
        (busy.0 - idle.0) / appends,
        (busy.1 - idle.1) / appends,
        idle.0 / node_seconds,
        idle.1 / node_seconds,
    ))
}

/// Returns the packets and bytes that were sent meanwhile.
fn pass(sim: &mut Sim<'_>, seconds: u64) -> Result<(f64, f64), Box<dyn Error>> {
    let (before, end) = (network::sent(), sim.elapsed() + Duration::from_secs(seconds));
    while sim.elapsed() < end {
        sim.step()?;
    }
    let after = network::sent();
    Ok(((after.0 - before.0) as f64, (after.1 - before.1) as f64))
}

/// Creates its streams, and appends to them in turn once appends are counted.
async fn client(machine: Rc<Machine>, clients: Rc<Clients>) {
    let streams = loop {
        sleep(PAUSE).await;
        if let Some(node) = machine.node.borrow().as_ref().map(Arc::clone) {
            break node.streams();
        }
    };
    let names = (0..STREAMS).filter_map(|stream| StreamName::new(&format!("{}/{stream}", machine.number)).ok());
    let names = Vec::from_iter(names);
    let create = Create {
        content_type: None,
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    };
    let (client, options) = (Client::node(), WriteOptions::default());
    for name in &names {
        while streams.create(client, name, create.clone(), options).await.is_err() {
            sleep(PAUSE).await;
        }
    }
    clients.ready.set(clients.ready.get() + 1);
    let append = Append {
        content_type: Some(ContentType::octet_stream()),
        payload: Payload::single(Bytes::from_static(&[b'x'; 256])).unwrap_or_default(),
        close: false,
        stream_seq: None,
        producer: None,
    };
    for name in names.iter().cycle() {
        sleep(PAUSE).await;
        if clients.appends.get().is_some() && streams.append(client, name, append.clone(), options).await.is_ok() {
            clients.appends.set(clients.appends.get().map(|appends| appends + 1));
        }
    }
}
