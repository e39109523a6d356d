//! Resolves the names of peers, so that slow or failing DNS keeps no node out.
//!
//! Each new connection asks for a look-up, as a restarted node may have another address. All connections to a name share one
//! look-up at a time, which outlives them. If it is late or fails, they use the last known addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::addresses::is_placeholder;
use super::network::{LookUp, Network};

/// How long a connection waits for a look-up if it has the last known addresses to fall back on.
const FRESH_WAIT: Duration = Duration::from_millis(100);

/// A look-up that takes longer is logged. Without known addresses, the calls that wait for it then fail.
const SLOW_AFTER: Duration = Duration::from_secs(2);

/// The system's resolver commonly tries three servers twice, for 5 s each.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Pause between failing look-ups for a connection that uses a last known address.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Shortest time between two warnings about one name.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// What is known of each name, with its port.
#[derive(Default)]
pub(super) struct Names(Mutex<BTreeMap<String, watch::Sender<Record>>>);

#[derive(Default)]
struct Record {
    /// The result of the last look-up that succeeded.
    addresses: Vec<String>,
    /// Why the last look-up failed, if it did.
    failure: Option<String>,
    is_looking_up: bool,
    warned_at: Option<Instant>,
}

impl Record {
    fn has_result(&self) -> bool {
        !self.addresses.is_empty() || self.failure.is_some()
    }

    fn warn(&mut self, name: &str, message: &str) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(name, error = self.failure, last_known = ?self.addresses, "{message}");
        }
    }
}

/// The addresses to connect to.
pub(super) struct Resolved {
    pub(super) addresses: Vec<String>,
    /// Whether they are only the last known ones.
    is_stale: bool,
}

impl Names {
    /// The addresses for a new connection to `location`, or the reason why there are none.
    pub(super) async fn resolve(&self, network: &Network, location: &str) -> Result<Resolved, String> {
        if is_placeholder(location) {
            return Err("its address is not known".to_owned());
        }
        let Some(mut record) = self.refresh(network, location) else {
            return Ok(Resolved {
                addresses: vec![location.to_owned()],
                is_stale: false,
            });
        };
        let is_known = !record.borrow().addresses.is_empty();
        let wait = if is_known { FRESH_WAIT } else { SLOW_AFTER };
        let is_late = timeout(wait, finished(&mut record)).await.is_err();
        let record = record.borrow();
        if record.addresses.is_empty() {
            let cause = record.failure.as_deref().unwrap_or("the look-up has not finished");
            return Err(format!("DNS has not resolved its name: {cause}"));
        }
        Ok(Resolved {
            addresses: record.addresses.clone(),
            is_stale: is_late || record.failure.is_some(),
        })
    }

    /// Waits until a look-up of `location` has succeeded or failed, at any time.
    pub(super) async fn until_looked_up(&self, network: &Network, location: &str) {
        let known = self.0.lock().get(location).cloned();
        if is_placeholder(location) || known.is_some_and(|record| record.borrow().has_result()) {
            return;
        }
        if let Some(mut record) = self.refresh(network, location) {
            let _ = record.wait_for(Record::has_result).await;
        }
    }

    /// Returns if stale addresses turn out to be wrong. Another node may listen there, so the connection need not fail by itself.
    pub(super) async fn until_outdated(&self, network: &Network, location: &str, used: &Resolved) {
        while used.is_stale
            && let Some(mut record) = self.refresh(network, location)
        {
            finished(&mut record).await;
            let current = record.borrow().addresses.clone();
            if used.addresses.iter().any(|address| !current.contains(address)) {
                return;
            }
            if record.borrow().failure.is_none() {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        std::future::pending().await
    }

    /// Starts a look-up, unless one is running. Returns `None` if `location` needs none.
    fn refresh(&self, network: &Network, location: &str) -> Option<watch::Receiver<Record>> {
        if location.parse::<SocketAddr>().is_ok() {
            return None;
        }
        let mut records = self.0.lock();
        let record = records.entry(location.to_owned()).or_default();
        if !record.borrow().is_looking_up {
            let look_up = network.look_up(location)?;
            record.send_modify(|record| record.is_looking_up = true);
            tokio::spawn(run(look_up, location.to_owned(), record.clone()));
        }
        Some(record.subscribe())
    }
}

/// Waits for the end of the look-up that was running when `record` subscribed. The next one may have begun by then.
async fn finished(record: &mut watch::Receiver<Record>) {
    if record.borrow().is_looking_up {
        let _ = record.changed().await;
    }
}

/// Runs a look-up, and records its result.
async fn run(mut look_up: LookUp, name: String, record: watch::Sender<Record>) {
    let mut result = timeout(SLOW_AFTER, &mut look_up).await;
    if result.is_err() {
        record.send_if_modified(|record| {
            record.warn(&name, "DNS is slow to resolve the name of a node");
            // The subscribers wait for the result.
            false
        });
        result = timeout(LOOK_UP_TIMEOUT - SLOW_AFTER, look_up).await;
    }
    let result = match result {
        Ok(Ok(addresses)) if addresses.is_empty() => Err(io::Error::other("the name has no address")),
        Ok(result) => result,
        Err(elapsed) => Err(elapsed.into()),
    };
    record.send_modify(|record| {
        record.is_looking_up = false;
        record.failure = result.as_ref().err().map(ToString::to_string);
        match result {
            Ok(addresses) => record.addresses = addresses.iter().map(ToString::to_string).collect(),
            Err(_) => record.warn(&name, "DNS failed to resolve the name of a node"),
        }
    });
}
