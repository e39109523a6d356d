//! The webhooks that a node has under way: bounded per host and in all, so that a slow receiver holds up nobody else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use url::{Host, Url};
use weir_storage::subscriptions::QueueEntry;

use crate::limits::{SLOW_WEBHOOKS, SLOW_WEBHOOKS_PER_HOST, WEBHOOKS_PER_HOST, WEBHOOKS_UNDER_WAY, WEBHOOKS_WAITING};

/// The webhooks in flight on this node.
#[derive(Default)]
pub(super) struct InFlight(Mutex<Posts>);

#[derive(Default)]
struct Posts {
    subscriptions: BTreeSet<String>,
    quick: Places,
    slow: Places,
    /// Those that found their host busy: looking them up again is not needed as long as it is.
    waiting: BTreeMap<QueueEntry, Arc<str>>,
}

/// How many places are taken.
#[derive(Default)]
struct Places {
    in_all: usize,
    hosts: BTreeMap<Arc<str>, usize>,
}

impl Places {
    fn of(&self, host: &str) -> usize {
        self.hosts.get(host).copied().unwrap_or_default()
    }

    fn take(&mut self, host: &Arc<str>) {
        self.in_all += 1;
        *self.hosts.entry(Arc::clone(host)).or_default() += 1;
    }

    fn leave(&mut self, host: &str) {
        self.in_all -= 1;
        if let Some(count) = self.hosts.get_mut(host) {
            *count -= 1;
            if *count == 0 {
                self.hosts.remove(host);
            }
        }
    }
}

impl Posts {
    fn is_busy(&self, host: &str) -> bool {
        self.quick.of(host) >= WEBHOOKS_PER_HOST
    }
}

/// Why a webhook has to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Busy {
    /// Its subscription has one under way.
    Itself,
    /// Its host has as many as it may.
    Host,
    /// The node has.
    Node,
}

/// The place of a webhook in flight. Dropping it frees the place.
pub(super) struct Permit {
    of: Arc<InFlight>,
    id: String,
    host: Arc<str>,
    is_slow: bool,
}

impl InFlight {
    /// Whether a webhook is worth a look: neither under way nor known to wait for its host.
    pub(super) fn may_begin(&self, place: &QueueEntry) -> bool {
        let posts = self.0.lock();
        let waits = posts.waiting.get(place).is_some_and(|host| posts.is_busy(host));
        !waits && !posts.subscriptions.contains(&place.1)
    }

    /// Lets a webhook begin, unless it has to wait.
    pub(super) fn begin(self: &Arc<Self>, place: &QueueEntry, host: Arc<str>) -> Result<Permit, Busy> {
        let mut posts = self.0.lock();
        if posts.subscriptions.contains(&place.1) {
            return Err(Busy::Itself);
        }
        if posts.quick.in_all >= WEBHOOKS_UNDER_WAY {
            return Err(Busy::Node);
        }
        if posts.is_busy(&host) {
            if posts.waiting.len() >= WEBHOOKS_WAITING {
                // Some may have been deleted, or are another node's now.
                posts.waiting.clear();
            }
            posts.waiting.insert(place.clone(), host);
            return Err(Busy::Host);
        }
        posts.waiting.remove(place);
        posts.subscriptions.insert(place.1.clone());
        posts.quick.take(&host);
        Ok(Permit {
            of: Arc::clone(self),
            id: place.1.clone(),
            host,
            is_slow: false,
        })
    }
}

impl Permit {
    /// Makes room for quicker webhooks. Returns false if there are too many slow ones already: this one has to end.
    pub(super) fn slow_down(&mut self) -> bool {
        if self.is_slow {
            return true;
        }
        let mut posts = self.of.0.lock();
        if posts.slow.in_all >= SLOW_WEBHOOKS || posts.slow.of(&self.host) >= SLOW_WEBHOOKS_PER_HOST {
            return false;
        }
        posts.quick.leave(&self.host);
        posts.slow.take(&self.host);
        self.is_slow = true;
        true
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut posts = self.of.0.lock();
        posts.subscriptions.remove(&self.id);
        let places = match self.is_slow {
            true => &mut posts.slow,
            false => &mut posts.quick,
        };
        places.leave(&self.host);
    }
}

/// Stands for all names of this machine in [`host`].
pub(super) const LOOPBACK: &str = "127.0.0.1";

/// The host and port to which a URL leads, however they are written.
pub(super) fn host(url: &str) -> Arc<str> {
    let Ok(url) = Url::parse(url) else {
        return url.into();
    };
    let host = match url.host() {
        Some(Host::Domain(name)) => name.trim_end_matches('.').to_owned(),
        Some(Host::Ipv6(address)) => address.to_canonical().to_string(),
        Some(Host::Ipv4(address)) => address.to_string(),
        None => String::new(),
    };
    let host = match host.as_str() {
        "localhost" | "::1" => LOOPBACK,
        other => other,
    };
    format!("{host} {}", url.port_or_known_default().unwrap_or_default()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_many_names() {
        let local = host("http://127.0.0.1:80/a");
        for url in [
            "http://localhost/b?c",
            "http://LOCALHOST./",
            "http://127.1",
            "http://0x7f.1:80/",
            "http://[::1]/",
            "http://[::ffff:127.0.0.1]/",
            "HTTP://user@localhost",
        ] {
            assert_eq!(host(url), local, "{url}");
        }
        assert_eq!(host("https://Example.org/"), host("https://example.org.:443/in"));
        for other in ["https://localhost/", "http://127.0.0.2/", "http://localhost:81/"] {
            assert_ne!(host(other), local, "{other}");
        }
    }

    #[test]
    fn a_busy_host_hides_no_other() {
        let in_flight = Arc::new(InFlight::default());
        let place = |number: usize| (7, format!("{number:06}"));
        let (slow, other) = (host("https://slow.example/"), host("https://other.example/"));
        let begin = |number, host: &Arc<str>| in_flight.begin(&place(number), Arc::clone(host));
        let mut permits: Vec<Permit> = (0..WEBHOOKS_PER_HOST)
            .filter_map(|number| begin(number, &slow).ok())
            .collect();
        assert_eq!(permits.len(), WEBHOOKS_PER_HOST);
        assert_eq!(begin(0, &slow).err(), Some(Busy::Itself));
        assert_eq!(begin(100, &slow).err(), Some(Busy::Host));
        assert_eq!(
            [0, 100, 101].map(|number| in_flight.may_begin(&place(number))),
            [false, false, true]
        );
        permits.extend(begin(101, &other).ok());
        assert!(!in_flight.may_begin(&place(101)));
        // Once one has ended, another may begin.
        drop(permits.remove(0));
        assert!(in_flight.may_begin(&place(100)));
        assert!(begin(100, &slow).is_ok());
    }
    #[test]
    fn a_slow_webhook_leaves_its_place_to_others() {
        let in_flight = Arc::new(InFlight::default());
        let slow = host("https://slow.example/");
        let mut begun = 0;
        let mut begin = || {
            begun += 1;
            in_flight.begin(&(7, begun.to_string()), Arc::clone(&slow)).ok()
        };
        let mut permits = Vec::new();
        for _ in 0..SLOW_WEBHOOKS_PER_HOST {
            let mut permit = begin().unwrap();
            assert!(permit.slow_down());
            permits.push(permit);
        }
        // No more of them: these keep their places until they are given up.
        for _ in 0..WEBHOOKS_PER_HOST {
            let mut permit = begin().unwrap();
            assert!(!permit.slow_down());
            permits.push(permit);
        }
        assert!(begin().is_none());
        permits.remove(0);
        assert!(permits.last_mut().unwrap().slow_down() && begin().is_some());
        permits.clear();
        let posts = in_flight.0.lock();
        assert_eq!(
            (posts.quick.in_all, posts.slow.in_all, posts.subscriptions.len()),
            (0, 0, 0)
        );
    }
}
