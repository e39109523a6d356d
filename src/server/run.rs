//! A server process: everything it holds, in the order of startup and shutdown.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tower::util::BoxCloneService;
use weir_budget::Governor;
use weir_cluster::{
    DeliveryOptions, Node, NodeOptions, NodeSettings, OpenError, OwnSettings, PeerProof, Platform, SharedSettings,
    StorageKind, Supervisor,
};
use weir_http::{ConnectionLimits, Drain, FrontEnd, Observer, STALL_TIMEOUT, Services, ShutdownSignal, Trigger};
use weir_tls::{ClientsTls, ServerFiles, TlsError};
use weir_webhook::{Poster, SystemResolver};

use crate::admin::{self, Guard, Phase, Readiness};
use crate::config::{AccessError, Advertised, Bound, Config, Mode, Storage, Switch, Unreachable, Wanted};
use crate::data_dir::{self, DataDir, DataDirError};
use crate::exit::Exit;
use crate::logins::{self, Logins, LoginsError};
use crate::object_storage::ObjectStorage;
use crate::peer_port::PeerPort;
use crate::signals::{Parent, Signals};
use crate::telemetry::{self, Metrics};
use crate::traces::Traces;
use crate::{exposure, open_files, systemd};

/// Time limit for flushing the storage on shutdown, after requests had their `drain_timeout`.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a starting node waits for a majority before it accepts clients. If there is none by then, the node accepts them
/// anyway, and its responses say so.
const READY_TIMEOUT: Duration = Duration::from_secs(5);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Backlog of connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// How long a running scrape may take after everything else has stopped.
const ADMIN_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Connection limit of the admin port, for operators, probes and scrapers.
const MAX_ADMIN_CONNECTIONS: usize = 64;

const METRICS_UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Why a server process ended without being asked to, or not gracefully.
#[derive(Debug, Error)]
pub enum RunError {
    /// The signal handlers or the metrics could not be installed.
    #[error("the process could not be set up: {0}")]
    Setup(String),
    /// See [`DataDirError`].
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// See [`AccessError`].
    #[error(transparent)]
    Access(#[from] AccessError),
    /// See [`TlsError`].
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    /// The configuration of a bucket is wrong.
    #[error("{0}")]
    Bucket(String),
    /// See [`LoginsError`].
    #[error(transparent)]
    Logins(#[from] LoginsError),
    /// Another process has the port, or the address does not belong to this machine.
    #[error("{key}: cannot listen on {address}: {}", listen_advice(cause))]
    Listen {
        /// The configuration key of the address.
        key: &'static str,
        /// The address.
        address: SocketAddr,
        /// Why.
        cause: io::Error,
    },
    /// Other nodes could not connect to the address that this node would advertise.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    /// No cluster accepts this node.
    #[error("this node cannot join a cluster: {0}")]
    Cluster(String),
    /// The server has stopped to be started again in a new process, with the same arguments.
    #[error("this node's identity has changed: start the node again")]
    Restart,
    /// The storage was refused or could not be read.
    #[error("the storage could not be opened: {0}")]
    Open(String),
    /// Accepting connections failed.
    #[error("the server failed: {0}")]
    Serve(String),
    /// The storage failed while serving.
    #[error("the storage failed, and the process stopped: {0}")]
    Storage(String),
    /// The storage could not be flushed on shutdown.
    #[error("the storage could not be closed: {0}")]
    Close(String),
    /// The graceful shutdown took too long.
    #[error("the graceful shutdown took longer than {} and was aborted", weir_protocol::time::format_duration(*.0))]
    TooSlow(Duration),
}

fn listen_advice(cause: &io::Error) -> String {
    match cause.kind() {
        io::ErrorKind::AddrInUse => {
            "the port is in use; stop the process that uses it, or choose another port".to_owned()
        }
        io::ErrorKind::AddrNotAvailable => "no network interface of this machine has that address".to_owned(),
        _ => cause.to_string(),
    }
}

impl RunError {
    /// The code to exit with.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Setup(_) | Self::Serve(_) => Exit::Failed,
            Self::DataDir(_) => Exit::DataDir,
            Self::Listen { .. } => Exit::Address,
            Self::Unreachable(_) | Self::Access(_) | Self::Tls(_) | Self::Logins(_) | Self::Bucket(_) => Exit::Usage,
            Self::Cluster(_) | Self::Restart => Exit::Cluster,
            Self::Open(_) => Exit::Open,
            Self::Storage(_) => Exit::Storage,
            Self::Close(_) | Self::TooSlow(_) => Exit::Shutdown,
        }
    }
}

impl From<OpenError> for RunError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Bootstrap(_)
            | OpenError::Address(..)
            | OpenError::NotReplicated
            | OpenError::Disk(_)
            | OpenError::NothingToForce(_) => Self::Cluster(error.to_string()),
            _ => Self::Open(error.to_string()),
        }
    }
}

/// Runs a server until it is asked to end or the storage fails. Calls `started` once, when this node belongs to a cluster,
/// has recovered and responds to requests.
pub async fn serve(config: &Config, mode: Mode, parent: Parent, started: impl FnOnce(&Bound)) -> Result<(), RunError> {
    let (started_sender, started_receiver) = oneshot::channel();
    let mut running = start(config, mode, parent, started_sender);
    tokio::select! {
        biased;
        Ok(bound) = started_receiver => started(&bound),
        ended = &mut running => return ended,
    }
    running.await
}

/// Boxed and not generic, so that the server is compiled once, in this crate.
fn start(
    config: &Config,
    mode: Mode,
    parent: Parent,
    started: oneshot::Sender<Bound>,
) -> LocalBoxFuture<'_, Result<(), RunError>> {
    Box::pin(run(config, mode, parent, started))
}

async fn run(config: &Config, mode: Mode, parent: Parent, started: oneshot::Sender<Bound>) -> Result<(), RunError> {
    telemetry::start_logs(config);
    #[cfg(any(test, feature = "mutants"))]
    tracing::warn!(active = ?weir_mutant::chosen(), "this build has planted bugs");
    let mut signals = Signals::install(parent).map_err(|cause| RunError::Setup(cause.to_string()))?;
    let mut process = Process::prepare(config, mode)?;
    Governor::install(config.pressure_bytes());
    let ports = Ports::bind(config, mode).await?;
    tokio::spawn(systemd::report_started_after_wait());
    process.traces = Traces::start(&ports.advertised.peer);
    let client_url = config.client_url(&ports.advertised);
    let _admin = process.serve_admin(ports.admin, &ports.advertised);
    let node = tokio::select! {
        node = process.open_node(ports.peer, ports.advertised) => node?,
        (signal, _) = signals.next() => {
            tracing::info!(signal, "shutdown requested before the node was open");
            return Ok(());
        }
    };
    if config.is_standalone(mode) && exposure::has_remote_peers(&node.admin().overview.nodes()) {
        let _ = timeout(CLOSE_TIMEOUT, node.close()).await;
        return Err(config.missing_peer_advertise(&ports.bound).into());
    }
    process.attach(&node);
    tokio::select! {
        // Without a majority, the node does not become ready.
        _ = timeout(READY_TIMEOUT, wait_until_ready(&node, process.logins.as_deref())) => {}
        cause = node.failed() => return Err(stop_for(&node, cause).await),
        (signal, _) = signals.next() => {
            tracing::info!(signal, "shutdown requested before requests were served");
            signals.end_at_once_on_the_next();
            let closed = timeout(CLOSE_TIMEOUT, node.close()).await;
            let closed = closed.map_err(|_| RunError::TooSlow(CLOSE_TIMEOUT))?;
            return closed.map_err(|cause| RunError::Close(cause.to_string()));
        }
    }
    let clients = process.serve_clients(&node, ports.client, &ports.bound, client_url)?;
    systemd::report_started();
    // The receiver lives as long as this future.
    let _ = started.send(ports.bound);
    process.run(node, clients, signals).await?;
    process.traces.flush().await;
    Ok(())
}

/// What the process holds from before the node opens until after it has closed.
struct Process<'a> {
    config: &'a Config,
    mode: Mode,
    max_connections: usize,
    metrics: Metrics,
    traces: Traces,
    tls: Option<ClientsTls>,
    logins: Option<Arc<Logins>>,
    peer_port: PeerPort,
    poster: Arc<Poster>,
    object_storage: ObjectStorage,
    readiness: Readiness,
    data_dir: Option<DataDir>,
}

/// What the node learns of this process's settings.
struct Settings {
    values: BTreeMap<String, String>,
    logins: Option<Arc<Logins>>,
    peer_port: PeerPort,
}

impl NodeSettings for Settings {
    fn shared(&self) -> SharedSettings {
        SharedSettings {
            has_auth: self.logins.is_some(),
            values: self.values.clone(),
            secrets: self.logins.as_deref().map(Logins::secret_hashes).unwrap_or_default(),
        }
    }

    fn set_peer_proof(&self, proof: PeerProof) {
        self.peer_port.set_proof(proof);
    }

    fn since_refused_peer(&self) -> Option<Duration> {
        self.peer_port.since_refusal()
    }
}

/// The three ports, bound but not yet served.
struct Ports {
    client: TcpSocket,
    admin: TcpListener,
    peer: TcpListener,
    bound: Bound,
    advertised: Advertised,
}

/// The running client port.
struct Clients {
    server: JoinHandle<io::Result<()>>,
    drain: Drain,
    trigger: Trigger,
}

impl Ports {
    async fn bind(config: &Config, mode: Mode) -> Result<Self, RunError> {
        // Clients that connect during startup are refused, so that they, or their proxy, try another node.
        let (socket, client) = reserve("listen", config.listen)?;
        let (admin_listener, admin) = bind("admin_listen", config.admin_listen).await?;
        let (peer_listener, peer) = bind("peer_listen", config.peer_listen(mode)).await?;
        let bound = Bound { peer, client, admin };
        let advertised = config.advertised(&bound, mode)?;
        exposure::warn_of_open_ports(config, &bound);
        Ok(Self {
            client: socket,
            admin: admin_listener,
            peer: peer_listener,
            bound,
            advertised,
        })
    }
}

impl<'a> Process<'a> {
    /// Reads the configured files, and then locks the data directory, so that a wrong configuration creates nothing.
    fn prepare(config: &'a Config, mode: Mode) -> Result<Self, RunError> {
        config.check_access(mode)?;
        let metrics = Metrics::install().map_err(|cause| RunError::Setup(cause.to_string()))?;
        let logins = Logins::new(config)?.map(Arc::new);
        let process = Self {
            config,
            mode,
            max_connections: open_files::max_connections(open_files::raise_limit(), config.max_connections),
            metrics,
            traces: Traces::default(),
            tls: clients_tls(config)?,
            peer_port: PeerPort::new(config, logins.as_deref().map(Logins::policies))?,
            logins,
            poster: Arc::new(poster(config, mode)?),
            object_storage: ObjectStorage::new(config).map_err(RunError::Bucket)?,
            readiness: Readiness::default(),
            data_dir: take_data_dir(config)?,
        };
        if let Some(dir) = &process.data_dir {
            tokio::spawn(dir.keep_locked());
        }
        Ok(process)
    }

    fn observer(&self, port: &'static str, quiet_paths: &'static [&'static str]) -> Observer {
        Observer {
            port,
            access_log: self.config.access_log == Switch::On,
            traces: self.traces.are_exported(),
            quiet_paths,
        }
    }

    /// Serves the admin port until the returned trigger is dropped.
    fn serve_admin(&self, listener: TcpListener, advertised: &Advertised) -> Trigger {
        let metrics = self.metrics.clone();
        let (trigger, shutdown) = ShutdownSignal::new();
        let router = admin::router(
            self.readiness.clone(),
            metrics.clone(),
            self.logins.clone(),
            Guard::new(self.config, &advertised.admin),
            &self.config.client_url(advertised),
            self.config.shown.clone(),
        );
        let router = self
            .observer("admin", admin::POLLED_PATHS)
            .over(BoxCloneService::new(router))
            .behind(self.config.trusted_proxies.clone());
        let limits = ConnectionLimits {
            max_connections: MAX_ADMIN_CONNECTIONS,
            header_timeout: self.config.header_timeout,
            stall_timeout: STALL_TIMEOUT,
            drain_timeout: ADMIN_DRAIN_TIMEOUT,
            tells_address: true,
        };
        let serve = weir_http::serve(listener, self.tls.clone(), router, shutdown, limits);
        tokio::spawn(async move {
            if let Err(cause) = serve.await {
                tracing::error!(%cause, "the admin server stopped");
            }
        });
        Supervisor::default().spawn("metrics", metrics, async |metrics| {
            let mut ticks = interval(METRICS_UPKEEP_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                metrics.upkeep().await;
            }
        });
        trigger
    }

    async fn open_node(&self, peer_listener: TcpListener, advertised: Advertised) -> Result<Node, RunError> {
        let Self { config, mode, .. } = *self;
        tracing::info!(
            storage = config.storage.name(),
            data_dir = %config.data_dir.display(),
            peer_address = advertised.peer,
            "opening the node"
        );
        let (network, peer_listener) = self.peer_port.open(peer_listener);
        let options = NodeOptions {
            restore: self.object_storage.restore_hook(config),
            tier: self.object_storage.tier.clone(),
            delivery: DeliveryOptions {
                transport: Some(Arc::<Poster>::clone(&self.poster)),
                base_url: config.http().base_url(),
                client_scheme: Some(config.scheme()),
            },
            settings: OwnSettings(Some(Arc::new(self.settings()))),
            platform: Platform {
                network,
                ..Platform::default()
            },
            ..node_options(config, mode, advertised)
        };
        Ok(Node::open(options, peer_listener).await?)
    }

    fn settings(&self) -> Settings {
        Settings {
            values: self.config.compared_values(),
            logins: self.logins.clone(),
            peer_port: self.peer_port.clone(),
        }
    }

    /// Configures the open node, and makes it available to the admin port and to authentication.
    fn attach(&self, node: &Node) {
        let config = self.config;
        node.configure_repairs(config.repairs());
        config.warn_of_ignored_groups(node.admin().control.states().borrow().first_groups());
        self.readiness.opened(node.admin());
        Supervisor::default().spawn("history", (node.admin(), self.metrics.clone()), admin::history::sample);
        if let Some(logins) = &self.logins {
            logins.follow(node.admin(), config.key_set());
        }
        self.peer_port.follow(node.admin());
    }

    fn serve_clients(
        &self,
        node: &Node,
        socket: TcpSocket,
        bound: &Bound,
        client_url: String,
    ) -> Result<Clients, RunError> {
        let config = self.config;
        let Bound { peer, client, admin } = *bound;
        let listener = socket.listen(BACKLOG).map_err(|cause| RunError::Listen {
            key: "listen",
            address: client,
            cause,
        })?;
        let (trigger, shutdown) = ShutdownSignal::new();
        let services = Services {
            streams: node.streams(),
            subscriptions: Some(node.subscriptions()),
            token_lease: self.logins.as_deref().and_then(Logins::token_lease),
            clock: node.clock(),
            shutdown: shutdown.clone(),
        };
        let mut settings = config.http();
        if client.ip().is_loopback() && admin.ip().is_loopback() && settings.base_url().is_none() {
            settings.console_url = Some(format!("{}://{admin}/", config.scheme()));
        }
        let mut front_end = FrontEnd::new(services, settings);
        if let Some(logins) = logins::for_clients(self.logins.as_deref(), config.limits()) {
            front_end = front_end.with_logins(logins);
        }
        self.readiness
            .serve_streams(front_end.sibling(config.admin_http(client_url)));
        Supervisor::default().spawn("refusals", (node.admin(), front_end.clone()), admin::refusals::publish);
        let limits = ConnectionLimits {
            max_connections: self.max_connections,
            header_timeout: config.header_timeout,
            stall_timeout: STALL_TIMEOUT,
            drain_timeout: config.drain_timeout,
            tells_address: true,
        };
        let drain = Drain::default();
        let service = self
            .observer("client", &[])
            .over(drain.over(front_end))
            .behind(config.trusted_proxies.clone());
        let server = tokio::spawn(weir_http::serve_clients(
            listener,
            self.tls.clone(),
            service,
            shutdown,
            limits,
        ));
        self.readiness.set(Phase::Ready);
        tracing::info!(listen = %client, admin_listen = %admin, peer_listen = %peer, version = env!("CARGO_PKG_VERSION"), "serving");
        Ok(Clients { server, drain, trigger })
    }

    /// Serves until a signal arrives, then shuts down gracefully.
    async fn run(&self, node: Node, mut clients: Clients, mut signals: Signals) -> Result<(), RunError> {
        let signal = tokio::select! {
            (signal, _) = signals.next() => signal,
            cause = node.failed() => return Err(stop_for(&node, cause).await),
            ended = &mut clients.server => {
                server_result(ended)?;
                return Err(RunError::Serve("it stopped unexpectedly".to_owned()));
            }
        };
        tracing::info!(signal, "draining");
        self.readiness.set(Phase::Draining);
        signals.end_at_once_on_the_next();
        clients.drain.run().await;
        clients.trigger.fire();
        let time_limit = self.config.drain_timeout + CLOSE_TIMEOUT;
        let shutdown = async {
            tokio::select! {
                ended = clients.server => server_result(ended)?,
                cause = node.failed(), if !node.wants_restart() => return Err(storage_failed(cause)),
            }
            if let Some(dir) = &self.data_dir {
                dir.verify();
            }
            node.close().await.map_err(|cause| RunError::Close(cause.to_string()))
        };
        timeout(time_limit, shutdown)
            .await
            .map_err(|_| RunError::TooSlow(time_limit))??;
        tracing::info!("ended");
        Ok(())
    }
}

/// TLS of the client port and the admin port, if it is on.
fn clients_tls(config: &Config) -> Result<Option<ClientsTls>, TlsError> {
    let files = config.tls_cert.clone().zip(config.tls_key.clone());
    let files = files.map(|(certificate, key)| ServerFiles {
        certificate,
        key,
        client_authorities: config.tls_client_ca.clone(),
    });
    files.map(ClientsTls::open).transpose()
}

/// The client that posts webhooks.
fn poster(config: &Config, mode: Mode) -> Result<Poster, RunError> {
    let networks = config.webhook_networks(mode);
    let extra = config.webhook_ca_file.as_deref().map(weir_tls::read_authorities);
    let poster = Poster::new(networks, Arc::new(SystemResolver), extra.transpose()?);
    poster.map_err(|cause| RunError::Setup(cause.to_string()))
}

/// Storage in memory needs no lock on a directory.
fn take_data_dir(config: &Config) -> Result<Option<DataDir>, DataDirError> {
    match config.storage {
        Storage::Memory => Ok(None),
        Storage::Redb if config.restore_from.is_some() => data_dir::take_for_restore(&config.data_dir).map(Some),
        Storage::File | Storage::Redb => data_dir::take(&config.data_dir, config.storage).map(Some),
    }
}

/// Waits until the node can respond to requests.
async fn wait_until_ready(node: &Node, logins: Option<&Logins>) {
    let admin = node.admin();
    while !admin.local.is_ready() {
        sleep(READY_POLL_INTERVAL).await;
    }
    if let Some(logins) = logins {
        logins.first_jwks_attempt().await;
    }
}

/// Binds an address without accepting connections yet.
fn reserve(key: &'static str, address: SocketAddr) -> Result<(TcpSocket, SocketAddr), RunError> {
    let refused = |cause| RunError::Listen { key, address, cause };
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    };
    let socket = socket.map_err(refused)?;
    // Connections of the previous process may still be closing.
    socket.set_reuseaddr(true).map_err(refused)?;
    socket.bind(address).map_err(refused)?;
    let bound = socket.local_addr().map_err(refused)?;
    Ok((socket, bound))
}

async fn bind(key: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), RunError> {
    let refused = |cause| RunError::Listen { key, address, cause };
    let listener = TcpListener::bind(address).await.map_err(refused)?;
    let bound = listener.local_addr().map_err(refused)?;
    Ok((listener, bound))
}

fn node_options(config: &Config, mode: Mode, advertised: Advertised) -> NodeOptions {
    let join = config.join_addresses(&advertised.peer).to_vec();
    NodeOptions {
        storage: match config.storage {
            Storage::Memory => StorageKind::Memory,
            Storage::File => StorageKind::File,
            Storage::Redb => StorageKind::Redb,
        },
        data_dir: config.data_dir.clone(),
        cache_bytes: usize::try_from(config.cache_bytes).unwrap_or(usize::MAX),
        memory: config.announce_memory(),
        peer_address: advertised.peer,
        client_address: advertised.client,
        admin_address: advertised.admin,
        zone: config.zone.clone(),
        nodes: config.nodes.clone(),
        join,
        discover: config.discover.clone(),
        forces_new_cluster: config.force_new_cluster == Wanted::Yes,
        groups: config.groups(mode),
        splits: config.splits(),
        replication_factor: config.replication_factor,
        heartbeat: config.heartbeat_interval,
        election_timeout: config.election_timeout,
        keep_log_bytes: config.keep_log_bytes,
        upgrade_after: config.upgrade_after,
        ..NodeOptions::default()
    }
}

/// Prints the first two lines on stdout. Programs parse them, so they never change.
///
/// # Errors
/// When stdout cannot be written to.
pub fn announce(out: &mut impl Write, config: &Config, bound: &Bound) -> io::Result<()> {
    let scheme = config.scheme();
    writeln!(out, "weir: listening on {scheme}://{}", bound.client)?;
    writeln!(out, "weir: admin on {scheme}://{}", bound.admin)?;
    out.flush()
}

/// Why the process stops after [`Node::failed`]. A node that only has to restart is closed first.
async fn stop_for(node: &Node, cause: String) -> RunError {
    if !node.wants_restart() {
        return storage_failed(cause);
    }
    // Everything that was acknowledged is durable anyway.
    let _ = timeout(CLOSE_TIMEOUT, node.close()).await;
    RunError::Restart
}

/// The process must stop, as its responses might differ from what is stored.
fn storage_failed(cause: String) -> RunError {
    tracing::error!(%cause, "the storage failed");
    RunError::Storage(cause)
}

fn server_result(ended: Result<io::Result<()>, JoinError>) -> Result<(), RunError> {
    match ended {
        Ok(Ok(())) => Ok(()),
        Ok(Err(cause)) => Err(RunError::Serve(cause.to_string())),
        Err(cause) => Err(RunError::Serve(cause.to_string())),
    }
}
