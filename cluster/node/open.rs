//! Opens a node, step by step: its data directory, its cluster, its journal, the meta group, the streams.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Notify, Semaphore, watch as signal};
use weir_budget::{Kind, Pool};
use weir_consensus::blocking::blocking;
use weir_consensus::peer::PeerListener;
use weir_consensus::raft::{LogRoom, RaftSettings, Rounds};
use weir_journal::Journal;
use weir_meta::MetaState;
use weir_storage::MemtableBudget;

use super::bootstrap::{
    bootstrap_cluster, check_auth, check_join, check_restored_auth, check_restored_stores, complete_restored,
    describe_node, wait_for_state,
};
use super::data_directory::{DataDirectory, check_may_switch};
use super::disk_load::watch_disk_load;
use super::dispatch::MemberParts;
use super::flush::flush_memtables;
use super::force_new_cluster::ForceMarker;
use super::journal::open_journal;
use super::journal_volume::check_mounted;
use super::memory::MemoryBudget;
use super::memory_journal;
use super::meta_replica::{Meta, open_machine};
use super::options::{Failure, NodeOptions, OpenError};
use super::peer_endpoint::{NodeState, PeerEndpoint, hello};
use super::peer_links::PeerLinks;
use super::rejoin::{Intent, Rejoiner, rejoin};
use super::restart::Restart;
use super::shared_port::SharedPort;
use super::tasks::{Tasks, first_failure};
use super::{Node, Threads, force_new_cluster};
use crate::base::background::Supervisor;
use crate::base::disk::DiskSpace;
use crate::base::history::{Standing, run_id};
use crate::control::{Discovery, DiskError, Locator, Member, NodeDescription, SplitOptions, Survey, in_use};
use crate::features::streams::ClusterStreams;
use crate::features::subscription::{DeliveryOptions, Service};
use crate::features::tier::{Tier, TierOptions};
use crate::operations::copy::Copier;
use crate::operations::erasure::Eraser;
use crate::operations::recovery::{Recoverer, superseded_at_start};
use crate::operations::repair::{NodeFiles, RepairOptions, Repairs};
use crate::operations::split::Splitter;
use crate::replication::group::{ColdTier, NodeContext, Prefetcher, Routing, RoutingTable};
use crate::replication::lease::Leases;
use crate::replication::replicas::{
    GROUPS_DIR, HostError, ReplicaManager, Router, StorageKind, StoreOptions, addresses, routing_table,
};

impl Node {
    /// Opens a node. The first start bootstraps or joins a cluster. Later ones recover the node's state, also after a crash.
    /// A node whose journal, identity or meta state is damaged rejoins as a new node, if its groups can do without it.
    /// Waits for other nodes where necessary. Must be called within a tokio runtime.
    // Boxed, so that it is compiled here, and not in every crate that awaits it.
    pub fn open(options: NodeOptions, peer_listener: PeerListener) -> BoxFuture<'static, Result<Self, OpenError>> {
        Box::pin(Self::open_or_rejoin(options, peer_listener))
    }

    async fn open_or_rejoin(options: NodeOptions, listener: PeerListener) -> Result<Self, OpenError> {
        options.platform.threads.enter();
        if options.storage != StorageKind::Memory {
            check_mounted(&*options.platform.disk, &options.data_dir)?;
            check_may_switch(&options)?;
        }
        // Only redb is replicated.
        if options.storage != StorageKind::Redb {
            let opened = Self::attempt(options, listener, false).await;
            return opened.map_err(Failure::into_error);
        }
        let port = SharedPort::new(listener)?;
        let (cause, intent) = match Intent::load(&options)? {
            Some(intent) => (OpenError::Replica(intent.cause.clone()), Some(intent)),
            None => match Box::pin(Self::attempt(options.clone(), port.listener()?, false)).await {
                Err(Failure::Damage(cause)) => {
                    let intent = Intent::new(&options, &cause);
                    (cause, intent)
                }
                opened => return opened.map_err(Failure::into_error),
            },
        };
        let Some(intent) = intent else { return Err(cause) };
        if !Box::pin(rejoin(&options, port.listener()?, intent)).await? {
            return Err(cause);
        }
        let as_member = NodeOptions {
            forces_new_cluster: false,
            restore: None,
            ..options
        };
        let opened = Box::pin(Self::attempt(as_member, port.listener()?, true)).await;
        opened.map_err(Failure::into_error)
    }

    async fn attempt(options: NodeOptions, listener: PeerListener, has_rejoined: bool) -> Result<Self, Failure> {
        let mut opening = Opening::join(options, listener).await?;
        let recovered = opening.recover().await?;
        let services = opening.serve_peers(&recovered);
        match opening.open_replicas(&recovered, &services).await {
            Ok(states) => {
                let mut marker = opening.force_marker.clone();
                // It may just have found its successor.
                marker.take_if(|_| force_new_cluster::is_superseded(&opening.node_state.standing));
                let node = opening.start(recovered, services, states, has_rejoined);
                if let Some(marker) = marker {
                    marker.force(&node).await?;
                }
                Ok(node)
            }
            Err(failure) => {
                if matches!(failure, Failure::Damage(_)) {
                    opening.abandon(recovered, services).await;
                }
                Err(failure)
            }
        }
    }
}

/// A node that knows its cluster and its id. Dropping it stops the tasks that were started so far.
struct Opening {
    data_dir: DataDirectory,
    description: NodeDescription,
    member: Member,
    node_state: NodeState,
    endpoint: PeerEndpoint,
    peers: PeerLinks,
    stores: StoreOptions,
    memory: MemoryBudget,
    /// The most that the settings allow.
    log_room: LogRoom,
    tier: Option<TierOptions>,
    delivery: DeliveryOptions,
    flush_requested: Arc<Notify>,
    space: Arc<DiskSpace>,
    threads: Threads,
    peer_address: String,
    upgrade_after: Duration,
    configured_nodes: usize,
    splits: SplitOptions,
    /// Whether the node was a member before this start.
    was_member: bool,
    /// Set if this start forces a new cluster.
    force_marker: Option<ForceMarker>,
    stop: signal::Sender<bool>,
    /// Supervises the tasks that do not end with `stop`.
    supervisor: Supervisor,
}

/// The state that a node recovers from its own disk.
struct Recovered {
    journal: Arc<Journal>,
    meta: Meta,
    discovery: Arc<Discovery>,
}

/// The components that serve requests.
struct Services {
    manager: Arc<ReplicaManager>,
    streams: Arc<ClusterStreams>,
    survey: Arc<Survey>,
    repairs: Arc<Repairs>,
    eraser: Arc<Eraser>,
    leases: Arc<Leases>,
    splitter: Arc<Splitter>,
    recoverer: Arc<Recoverer>,
}

impl Opening {
    /// Opens the data directory and the peer port. On the first start, finds or forms a cluster.
    async fn join(options: NodeOptions, listener: PeerListener) -> Result<Self, OpenError> {
        let memory = options.memory;
        let mut splits = options.splits;
        if options.storage != StorageKind::Redb {
            splits.automatic = None;
        }
        if options.storage != StorageKind::Redb && !(options.nodes.is_empty() && options.join.is_empty()) {
            return Err(OpenError::NotReplicated);
        }
        let threads = options.platform.threads.clone();
        let mut data_dir = DataDirectory::open(&options)?;
        let description = describe_node(&options, &data_dir.identity)?;
        let mut force_marker = None;
        if force_new_cluster::is_due(&data_dir, options.forces_new_cluster)? {
            force_marker = ForceMarker::of(&data_dir);
        }
        let was_member = data_dir.identity.member.is_some();
        let flush_requested = Arc::default();
        let stores = store_options(&options, &data_dir, Arc::clone(&flush_requested));
        let (stop, stopped) = signal::channel(false);
        let space = Arc::new(data_dir.space());
        let supervisor = Supervisor::default();
        let until_stopped = supervisor.until(stopped.clone());
        until_stopped.spawn("disk-reserve", Arc::clone(&space), DiskSpace::run);

        let node_state = NodeState::of(&options);
        let standing = &node_state.standing;
        if let Some(member) = &data_dir.identity.member {
            standing.load(member.node.0, data_dir.standing_files(member));
        }
        if force_marker.is_some() && force_new_cluster::is_superseded(standing) {
            force_marker = None;
        }
        let endpoint = PeerEndpoint::of(
            hello(&options, &data_dir.identity),
            &data_dir.identity,
            node_state.clone(),
            memory,
        );
        endpoint.open(listener, &stopped, &supervisor);
        let member = data_dir
            .ensure_membership(
                &description,
                &options.platform.network,
                &node_state,
                options.restore.clone(),
            )
            .await?;
        check_restored_stores(&data_dir, &member)?;
        if !was_member {
            standing.load(member.node.0, data_dir.standing_files(&member));
        }
        endpoint.set_member(&member);
        tracing::info!(cluster = %member.cluster, node = %member.node, "this node belongs to a cluster");
        let peers = PeerLinks::with(&member, &options.platform.network, &node_state, memory);
        Ok(Self {
            data_dir,
            description,
            member,
            node_state,
            endpoint,
            peers,
            stores,
            memory,
            log_room: options.log_room(),
            tier: options.tier,
            delivery: options.delivery,
            flush_requested,
            space,
            threads,
            peer_address: options.peer_address,
            upgrade_after: options.upgrade_after,
            configured_nodes: options.nodes.len(),
            splits,
            was_member,
            force_marker,
            stop,
            supervisor,
        })
    }

    /// The supervisor of tasks that end when the node is closed or dropped.
    fn until_stopped(&self) -> Supervisor {
        self.supervisor.until(self.stop.subscribe())
    }

    /// Recovers the journal and the meta group.
    async fn recover(&mut self) -> Result<Recovered, Failure> {
        let data_dir = &mut self.data_dir;
        let member = &self.member;
        let peers = &self.peers;
        let machine = open_machine(&self.stores, data_dir, member).await?;
        let standing = &self.node_state.standing;
        let stored = Arc::clone(&machine.states().borrow());
        self.node_state.settings.follow(&stored, standing);
        standing.enter(&stored);
        let listed = self.description.listed.iter().chain(&self.description.join);
        let discovery = Arc::new(Discovery {
            machine: Arc::clone(&machine),
            peers: Arc::clone(&peers.peers),
            addresses: Arc::clone(&peers.addresses),
            cluster: member.cluster.to_string(),
            node: member.node,
            uuid: data_dir.identity.uuid,
            process: self.node_state.process,
            standing: Arc::clone(standing),
            listed: listed.chain([&self.peer_address]).cloned().collect(),
        });
        let checked = async {
            if self.was_member && !data_dir.in_memory {
                discovery.check_disk().await
            } else {
                Ok(())
            }
        };
        let journal = open_journal(
            data_dir,
            member,
            &self.space,
            self.threads.clone(),
            self.memory,
            self.log_room,
            &self.supervisor,
        );
        let (checked, journal) = tokio::join!(checked, journal);
        if let (Err(DiskError::Removed(_)), Ok(journal)) = (&checked, &journal)
            && let Some(verdict) = superseded_at_start(&discovery, journal).await
        {
            standing.log_verdict();
            standing.isolate(verdict);
            if let Some(marker) = ForceMarker::of(data_dir) {
                marker.note(standing, &stored);
            }
            standing.save().await;
        }
        checked?;
        let journal = journal?;
        data_dir.note_start(member)?;
        if self.force_marker.is_some() {
            discovery.check_vacant().await?;
        }
        standing.arrive(&discovery.cluster, self.node_state.time.system_time(), member.started);
        let run = run_id(self.node_state.time.system_time(), self.node_state.process.id);
        standing.begin_run(run, &journal);
        let until_stopped = self.supervisor.until(self.stop.subscribe());
        until_stopped.spawn("standing-files", Arc::clone(standing), Standing::keep_saved);
        let meta = Meta::open(&self.stores, &data_dir.dir, member, machine, &journal, peers).await?;
        self.node_state
            .versions
            .note_running(meta.machine.states().borrow().cluster_version());
        Ok(Recovered {
            journal,
            meta,
            discovery,
        })
    }

    /// Builds the services, still without replicas, and opens them to other nodes.
    fn serve_peers(&self, recovered: &Recovered) -> Services {
        let journal = &recovered.journal;
        let meta = &recovered.meta;
        let member = &self.member;
        let peers = &self.peers;
        let versions = &self.node_state.versions;
        let time = &self.node_state.time;
        let routing = Routing::new(RoutingTable::default());
        let tier = Tier::new(
            self.tier.clone(),
            member.cluster.to_string(),
            self.memory.tier_cache_bytes(),
            RepairOptions::default().scrub_interval,
        );
        let (rounds, group_commit) = Rounds::new(self.threads.unseen_delay());
        self.supervisor.spawn_critical("group-commit", group_commit);
        let context = NodeContext {
            recent: Default::default(),
            work: Arc::default(),
            rounds,
            time: Arc::clone(time),
            versions: Arc::clone(versions),
            peers: Arc::clone(&peers.peers),
            standing: Arc::clone(&self.node_state.standing),
            health: Arc::clone(&self.node_state.health),
            routing: routing.clone(),
            renewals: Default::default(),
            journal: Arc::clone(journal),
            disk: Arc::clone(&self.space),
            cold_tier: Arc::clone(&tier) as Arc<dyn ColdTier>,
            node: member.node.0,
            // Never 0, which stands for no proposer.
            proposer_id: uuid::Uuid::new_v4().as_u64_pair().0 | 1,
            blocking_reads: !self.data_dir.in_memory,
            reads: Arc::new(Semaphore::new(self.memory.reads_in_flight())),
            working_memory: Pool::new(Kind::Working, self.memory.working_bytes(), 0),
            large_writes: Pool::new(Kind::LargeWrites, self.memory.body_bytes(), 0),
            webhook_memory: Pool::new(Kind::Webhooks, self.memory.webhook_bytes(), self.memory.webhook_bytes()),
            releases: Arc::default(),
            subscription_work: Arc::default(),
            supervisor: self.supervisor.clone(),
        };
        let manager = Arc::new(ReplicaManager::new(Arc::new(context), self.stores.clone()));
        tier.replicas.get_or_init(|| Arc::downgrade(&manager));
        let memtables = Arc::clone(&self.stores.memtables);
        self.space.count_memtables(move || memtables.used_bytes());
        let weak_manager = Arc::downgrade(&manager);
        self.space
            .count_unapplied(move || weak_manager.upgrade().map_or(0, |manager| manager.unapplied_bytes()));
        let weak_manager = Arc::downgrade(&manager);
        self.space
            .watch_refusals(move || weak_manager.upgrade().is_some_and(|manager| manager.lacks_space()));
        let weak_manager = Arc::downgrade(&manager);
        let share_bytes = self.memory.stored_stream_bytes();
        self.space.watch_memory(move || {
            weak_manager
                .upgrade()
                .is_some_and(|manager| manager.streams_in_memory_bytes() >= share_bytes)
        });
        if self.data_dir.in_memory {
            let task = memory_journal::keep_small(Arc::clone(&manager), self.data_dir.memory_disk.used_bytes());
            self.until_stopped().spawn_critical("memory journal", task);
        }
        let flush = flush_memtables(Arc::clone(&manager), Arc::clone(&self.flush_requested));
        self.until_stopped().spawn_critical("flush", flush);
        let disk_load = watch_disk_load(Arc::clone(&manager));
        self.until_stopped().spawn_critical("disk load", disk_load);
        let streams = Arc::new(ClusterStreams::new(Router::new(routing, Arc::clone(&manager))));
        let survey = Arc::new(Survey::new(Arc::clone(&peers.peers), Arc::clone(time), member.node.0));
        let copier = Copier::new(
            Arc::clone(&manager),
            Arc::clone(&meta.machine),
            Arc::clone(&survey),
            self.memory.copy_window(),
        );
        let repairs = Arc::new(Repairs::new(
            copier,
            Arc::clone(&manager),
            Arc::clone(&meta.machine),
            Arc::clone(&meta.replica),
            Arc::clone(&survey),
            Arc::clone(&tier),
        ));
        let leases = Arc::new(Leases::new(meta.machine.states()));
        let eraser = Arc::new(Eraser::new(
            Arc::clone(&manager),
            Arc::clone(&survey),
            Arc::clone(&repairs),
            Arc::clone(&leases),
        ));
        let recoverer = Arc::new(Recoverer::new(
            Arc::clone(&manager),
            Arc::clone(&meta.replica),
            Arc::clone(&recovered.discovery),
            Arc::clone(&tier),
            self.description.node.clone(),
        ));
        let splitter = Splitter::new(
            Arc::clone(&manager),
            Arc::clone(&meta.commands),
            meta.machine.states(),
            Arc::clone(&tier),
            self.splits,
        );
        let splitter = Arc::new(splitter);
        // From here on, other nodes can reach this node's replicas.
        self.endpoint.set_member_parts(MemberParts {
            cluster: member.cluster.to_string(),
            can_replicate: self.stores.kind == StorageKind::Redb,
            repairs: Arc::clone(&repairs),
            eraser: Arc::clone(&eraser),
            leases: Arc::clone(&leases),
            commands: Arc::clone(&meta.commands),
            machine: Arc::clone(&meta.machine),
            manager: Arc::clone(&manager),
            streams: Arc::clone(&streams),
            tier,
            splitter: Arc::clone(&splitter),
            recoverer: Arc::clone(&recoverer),
            rejoining: tokio::sync::Mutex::default(),
        });
        Services {
            manager,
            streams,
            survey,
            repairs,
            eraser,
            leases,
            splitter,
            recoverer,
        }
    }

    /// Waits for the cluster's state, and opens the replicas that it places here. Returns a receiver that has seen this state.
    async fn open_replicas(
        &mut self,
        recovered: &Recovered,
        services: &Services,
    ) -> Result<signal::Receiver<Arc<MetaState>>, Failure> {
        let meta = &recovered.meta;
        let manager = &services.manager;
        check_restored_auth(&self.data_dir.identity, self.node_state.settings.has_auth())?;
        // A node without a state must reach another member to get one.
        let locator = Locator {
            commands: Arc::clone(&meta.commands),
            peers: Arc::clone(&self.peers.peers),
            discovery: Arc::clone(&recovered.discovery),
        };
        self.until_stopped().spawn("locate", locator, Locator::run);
        let mut states = meta.machine.states();
        let state = tokio::select! {
            bootstrapped = async {
                let settings = self.node_state.settings.0.as_ref();
                let has_auth = settings.is_some_and(|settings| settings.shared().has_auth);
                bootstrap_cluster(&self.member, &self.description.node, has_auth, meta).await?;
                complete_restored(&mut self.data_dir, &meta.commands).await?;
                Ok(wait_for_state(&mut states, self.member.node).await)
            } => bootstrapped,
            failure = first_failure(&recovered.journal, &meta.replica) => Err(OpenError::Replica(failure)),
        }?;
        check_auth(&state, self.node_state.settings.has_auth())?;
        check_join(&state, &self.description).map_err(OpenError::from)?;
        self.node_state.versions.note_running(state.cluster_version());
        self.peers.addresses.update(addresses(&state));
        manager.context().routing.replace(routing_table(&state));
        let standing = &self.node_state.standing;
        self.node_state.settings.follow(&state, standing);
        // Sets the clocks before anything depends on them, and stops a replaced node before it can accept a write.
        tokio::join!(services.survey.round(in_use(&state)), services.recoverer.look_around());
        if let Err(error) = manager.follow(&state).await {
            let is_damage = matches!(error, HostError::LogLost { .. });
            return Err(Failure::new(error.to_string(), is_damage));
        }
        standing.enter(&state);
        Ok(states)
    }

    /// Closes what was opened, so that nothing of the damaged node takes part in a group or writes to its files.
    async fn abandon(self, recovered: Recovered, services: Services) {
        self.stop.send_replace(true);
        services.manager.end().await;
        for group in services.manager.groups() {
            if let Some(local) = group.host.hosted() {
                group.host.set_local(None);
                let _ = local.replica.close().await;
            }
        }
        let _ = recovered.meta.replica.close().await;
        let _ = blocking(move || recovered.journal.close()).await;
    }

    /// Starts the tasks that prepare the data directory for the next start.
    fn watch_identity(&self, recovered: &Recovered, services: &Services, restart: &Restart) {
        let Some(marker) = ForceMarker::of(&self.data_dir) else {
            return;
        };
        let supervisor = self.until_stopped();
        let standing = &self.node_state.standing;
        let states = recovered.meta.machine.states();
        let copy = (restart.clone(), self.member.cluster, states.clone());
        supervisor.spawn("copy", copy, Restart::after_copy);
        supervisor.spawn(
            "force-marker",
            (marker, Arc::clone(standing), states),
            ForceMarker::keep_noted,
        );
        let rejoiner = Rejoiner {
            discovery: Arc::clone(&recovered.discovery),
            manager: Arc::clone(&services.manager),
            own: self.description.node.clone(),
            disk: Arc::clone(&self.data_dir.disk),
            dir: self.data_dir.dir.clone(),
            restart: restart.clone(),
        };
        supervisor.spawn("rejoin", rejoiner, Rejoiner::run);
    }

    /// Starts the background tasks.
    fn start(
        self,
        recovered: Recovered,
        services: Services,
        states: signal::Receiver<Arc<MetaState>>,
        has_rejoined: bool,
    ) -> Node {
        if !self.data_dir.in_memory {
            let DataDirectory {
                dir, disk, identity, ..
            } = &self.data_dir;
            let files = NodeFiles::new(dir.clone(), Arc::clone(disk), identity.clone(), has_rejoined);
            services.repairs.include(files);
        }
        let restart = Restart::new(self.supervisor.failed().clone());
        self.watch_identity(&recovered, &services, &restart);
        let Recovered { journal, meta, .. } = recovered;
        let Services { manager, streams, .. } = services;
        let subscriptions = Arc::new(Service::new(
            Arc::clone(&streams),
            meta.machine.states(),
            self.delivery.clone(),
        ));
        let supervisor = self.until_stopped();
        let tasks = Tasks {
            new_node: self.description.node,
            cluster: self.member.cluster,
            node: self.member.node,
            node_state: self.node_state.clone(),
            states,
            commands: meta.commands,
            machine: Arc::clone(&meta.machine),
            meta: Arc::clone(&meta.replica),
            manager: Arc::clone(&manager),
            journal: Arc::clone(&journal),
            peers: self.peers.peers,
            addresses: self.peers.addresses,
            routing: manager.context().routing.clone(),
            survey: services.survey,
            repairs: services.repairs,
            eraser: services.eraser,
            leases: services.leases,
            splitter: services.splitter,
            recoverer: services.recoverer,
            streams: Arc::clone(&streams),
            subscriptions: Arc::clone(&subscriptions),
            upgrade_after: self.upgrade_after,
            configured_nodes: self.configured_nodes,
        };
        Node {
            admin: tasks.spawn(&supervisor),
            streams,
            subscriptions,
            time: self.node_state.time,
            manager,
            meta: meta.replica,
            meta_machine: meta.machine,
            journal,
            failed: supervisor.failed().subscribe(),
            restart,
            stop: self.stop,
        }
    }
}

fn store_options(options: &NodeOptions, data_dir: &DataDirectory, flush_requested: Arc<Notify>) -> StoreOptions {
    StoreOptions {
        kind: options.storage,
        dir: data_dir.dir.join(GROUPS_DIR),
        cache_bytes: options.cache_bytes,
        memtables: MemtableBudget::new(options.memory.memtable_bytes(), move || flush_requested.notify_one()),
        prefetcher: Prefetcher::new(),
        settings: RaftSettings {
            heartbeat: options.heartbeat,
            election_timeout: options.election_timeout,
        },
        keep_log_bytes: match data_dir.in_memory {
            true => memory_journal::KEEP_LOG_BYTES,
            false => options.keep_log_bytes,
        },
        versions: options.versions,
        disk: Arc::clone(&data_dir.disk),
        files: Arc::clone(&options.platform.files),
    }
}
