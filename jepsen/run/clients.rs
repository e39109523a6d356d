//! The clients of one workload, from their start to the final reads.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::{Below, Tcp};
use crate::cluster::{Cluster, Error};
use crate::history::{Recorder, Run};
use crate::net::{CLIENTS, wire};
use crate::workload::{Load, LoadOptions, Workload, receive};

/// How long a client waits for a response. The server may try for 15 s, so some outcomes that it knows stay unknown here.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A workload's clients. Dropping it ends them and their receiver of webhooks.
pub(super) struct Clients {
    pub(super) load: Arc<Load>,
    workload: Workload,
    count: u32,
    end: watch::Sender<bool>,
    running: Vec<JoinSet<()>>,
    _receiver: JoinSet<()>,
}

impl Clients {
    /// Creates the first streams below `root`, for `count` clients that share the run's rate.
    pub(super) async fn prepare(
        (cluster, root): (&Cluster, &str),
        (recorder, run): (&Recorder, &Run),
        workload: Workload,
        count: u32,
    ) -> Result<Self, Error> {
        let (end, stop) = watch::channel(false);
        let addresses: Vec<_> = cluster.members().map(|node| node.addresses.client).collect();
        let receivers = match workload {
            Workload::Subscriptions => Some(receivers(addresses[0].ip()).await?),
            _ => None,
        };
        let admin = Tcp(cluster.members().map(|node| node.addresses.admin).collect());
        let load = Load::with_bulk(LoadOptions {
            recorder: recorder.clone(),
            nodes: cluster.size(),
            network: Arc::new(Below(root.to_owned(), Tcp(addresses))),
            admin: Arc::new(Below(root.to_owned(), admin)),
            began_ms: Some(run.began_ms),
            receiver: receivers.as_ref().map(|(_, url)| url.clone()),
            seed: run.seed,
            interval: Duration::from_secs_f64(f64::from(count) / run.rate.max(1) as f64),
            request_timeout: REQUEST_TIMEOUT,
            stop,
        });
        let receiver = receivers.map(|(listener, _)| receive_all(listener, Arc::clone(&load)));
        let receiver = JoinSet::from_iter(receiver);
        workload.prepare(&load).await;
        Ok(Self {
            load,
            workload,
            count,
            end,
            running: Vec::new(),
            _receiver: receiver,
        })
    }

    pub(super) fn start(&mut self) {
        self.add(self.workload, self.count);
    }

    /// Starts further clients on the same load. Their workload is not prepared.
    pub(super) fn add(&mut self, workload: Workload, count: u32) {
        self.running.push(workload.start(&self.load, count));
    }

    /// Returns when each client has finished its current operation.
    pub(super) async fn end(&mut self) {
        self.end.send_replace(true);
        for clients in &mut self.running {
            while clients.join_next().await.is_some() {}
        }
    }

    /// See [`Workload::settle`].
    pub(super) async fn settle(&self) {
        self.workload.settle(&self.load).await;
    }
}

/// Listens for webhooks where the nodes reach this process. Returns the URL as well.
async fn receivers(node: IpAddr) -> Result<(TcpListener, String), Error> {
    let address = match node.is_loopback() {
        true => node,
        false => wire::address(CLIENTS).into(),
    };
    let listener = TcpListener::bind((address, 0)).await;
    let listener = listener.map_err(Error::io("a port for webhooks"))?;
    let address = listener.local_addr().map_err(Error::io("a port for webhooks"))?;
    Ok((listener, format!("http://{address}")))
}

async fn receive_all(listener: TcpListener, load: Arc<Load>) {
    loop {
        if let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(receive(Arc::clone(&load), Box::new(stream)));
        }
    }
}
