//! The load that clients generate during the faults.
//!
//! | file | what it does |
//! |---|---|
//! | `worker` | The basis of all clients |
//! | `queue` | Appends, and reads on every node |
//! | `producer` | Idempotent producers that retry, and fence each other |
//! | `tail` | Reads of the tail on every node |
//! | `live` | Long-lived readers that reconnect |
//! | `close` | Streams that are closed |
//! | `fork` | Forks, and writes to them and their sources |
//! | `ttl` | Streams that expire |
//! | `churn` | Streams that are deleted and recreated |
//! | `subscriptions/` | Workers that are woken for new data, and receivers of webhooks |
//! | `workers` | Workers that take streams one by one |
//! | `retention/` | Trims, limits and policies, racing with forks and readers |

pub(crate) mod churn;
pub(crate) mod close;
pub(crate) mod fork;
pub(crate) mod live;
pub(crate) mod producer;
pub(crate) mod queue;
pub(crate) mod retention;
pub(crate) mod subscriptions;
pub(crate) mod tail;
pub(crate) mod ttl;
pub(crate) mod worker;
pub(crate) mod workers;

use std::str::FromStr;
use std::sync::Arc;

use tokio::task::JoinSet;

pub use subscriptions::receiver::receive;
pub(crate) use worker::Worker;
pub use worker::{Load, LoadOptions};

/// A workload. [`WORKLOADS`] has the names for the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    /// Appends, and reads on every node.
    Queue,
    /// Idempotent producers that retry, and fence each other.
    Producer,
    /// Reads of the tail on every node.
    Tail,
    /// Long-lived readers that reconnect.
    Live,
    /// Streams that are closed.
    Close,
    /// Forks, and writes to them and their sources.
    Fork,
    /// Streams that expire.
    Ttl,
    /// Streams that are deleted and recreated.
    Churn,
    /// Workers that are woken for new data.
    Subscriptions,
    /// Trims, limits and policies, racing with forks and readers.
    Retention,
    /// Workers that take streams one by one.
    Workers,
}

/// All workloads, with their names and descriptions.
pub const WORKLOADS: [(Workload, &str, &str); 11] = [
    (Workload::Queue, "queue", "appends, and reads on every node"),
    (
        Workload::Producer,
        "producer",
        "idempotent producers that repeat, and fence each other",
    ),
    (
        Workload::Tail,
        "tail",
        "appends, HEAD and reads of few streams on every node",
    ),
    (
        Workload::Live,
        "live",
        "long-poll and SSE, cut off anywhere and gone on with",
    ),
    (Workload::Close, "close", "streams closed while others append to them"),
    (Workload::Fork, "fork", "forks of forks across groups, and deletes"),
    (Workload::Ttl, "ttl", "streams that expire, used and not used"),
    (Workload::Churn, "churn", "streams deleted and made again"),
    (
        Workload::Subscriptions,
        "subscriptions",
        "workers and webhooks that are woken, die and come back late",
    ),
    (
        Workload::Retention,
        "retention",
        "trims, limits and policies, racing with forks and readers",
    ),
    (
        Workload::Workers,
        "workers",
        "workers that take streams one by one, fail, die and freeze",
    ),
];

impl Workload {
    /// Its name on the command line and in histories.
    #[must_use]
    pub fn name(self) -> &'static str {
        let found = WORKLOADS.iter().find(|(workload, ..)| *workload == self);
        found.map_or("", |(_, name, _)| name)
    }

    /// Number of clients on real nodes.
    pub(crate) const fn clients(self) -> u32 {
        12
    }

    /// Creates the streams that all clients share.
    pub async fn prepare(self, load: &Arc<Load>) {
        let mut worker = Worker::new(load, 0);
        match self {
            Self::Queue => queue::prepare(&mut worker).await,
            Self::Producer => producer::prepare(&mut worker).await,
            Self::Tail => tail::prepare(&mut worker).await,
            Self::Live => live::prepare(&mut worker).await,
            Self::Close => close::prepare(&mut worker).await,
            Self::Fork => fork::prepare(&mut worker).await,
            Self::Ttl => ttl::prepare(&mut worker).await,
            Self::Churn => {}
            Self::Workers => workers::prepare(&mut worker).await,
            Self::Retention => retention::prepare(&mut worker).await,
            Self::Subscriptions => subscriptions::prepare(&mut worker).await,
        }
    }

    /// Starts the clients. When the load is told to stop, each client finishes its current operation and ends.
    pub fn start(self, load: &Arc<Load>, count: u32) -> JoinSet<()> {
        let mut clients = JoinSet::new();
        let shared = Arc::default();
        for index in 0..count {
            let worker = Worker::new(load, index);
            match self {
                Self::Queue => clients.spawn(queue::work(worker, index)),
                Self::Producer => clients.spawn(producer::work(worker, index)),
                Self::Tail => clients.spawn(tail::work(worker)),
                Self::Live => clients.spawn(live::work(worker, index)),
                Self::Close => clients.spawn(close::work(worker, index)),
                Self::Fork => clients.spawn(fork::work(worker)),
                Self::Ttl => clients.spawn(ttl::work(worker)),
                Self::Workers => clients.spawn(workers::work(worker, index, Arc::clone(&shared))),
                Self::Churn => clients.spawn(churn::work(worker)),
                Self::Retention => clients.spawn(retention::work(worker, index)),
                Self::Subscriptions => clients.spawn(subscriptions::work(worker, index, Arc::clone(&shared))),
            };
        }
        clients
    }

    /// Waits for the background work that the load has caused. Comes between convergence and the final reads.
    pub async fn settle(self, load: &Arc<Load>) {
        if self == Self::Retention {
            retention::settle(&mut Worker::new(load, 0)).await;
        }
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = WORKLOADS.iter().find(|(_, name, _)| *name == text);
        found.map(|(workload, ..)| *workload).ok_or_else(|| {
            let names: Vec<&str> = WORKLOADS.iter().map(|(_, name, _)| *name).collect();
            format!("there are {}", names.join(", "))
        })
    }
}
