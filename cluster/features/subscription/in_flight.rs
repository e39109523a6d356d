//! Admits webhooks, so that slow receivers delay only their own tenant.
//!
//! A tenant may start a webhook while it holds less than a fraction of the slots that are still free. So its share shrinks
//! as the node fills, and slots remain for tenants that hold few. Webhooks that take long move to a second pool.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use url::{Host, Url};
use weir_storage::features::subscriptions::QueueEntry;
use weir_subscription::{Owner, Subscription};

use crate::base::limits::{
    SLOW_WEBHOOKS, SLOW_WEBHOOKS_PER_HOST, WEBHOOK_BODY_BYTES_PER_SLOT, WEBHOOK_SLOTS, WEBHOOKS_IN_FLIGHT,
    WEBHOOKS_PER_HOST, WEBHOOKS_WAITING,
};

/// The webhooks of one tenant to one host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    tenant: Arc<str>,
    host: Arc<str>,
}

impl Lane {
    /// The tenant, as budgets know it.
    pub(super) fn client(&self) -> weir_budget::Client {
        weir_budget::Client::named(&format!("webhooks of {}", self.tenant))
    }

    pub(super) fn of(subscription: &Subscription) -> Self {
        let host = host(subscription.config.webhook_url.as_deref().unwrap_or_default());
        let tenant = match &subscription.owner {
            Some(Owner { token: Some(name), .. }) => format!("token {name}"),
            Some(Owner {
                subject: Some(name), ..
            }) => format!("subject {name}"),
            _ => format!("host {host}"),
        };
        Self {
            tenant: tenant.into(),
            host,
        }
    }
}

/// Of [`WEBHOOK_SLOTS`] slots, a tenant that is alone gets `PER_TENANT`. Of fewer, it gets the same fraction.
#[derive(Default)]
struct Pool<const PER_TENANT: usize, const PER_LANE: usize> {
    slots: usize,
    taken: usize,
    tenants: BTreeMap<Arc<str>, usize>,
    lanes: BTreeMap<Lane, usize>,
}

impl<const PER_TENANT: usize, const PER_LANE: usize> Pool<PER_TENANT, PER_LANE> {
    fn has_room(&self, lane: &Lane) -> bool {
        let held = self.tenants.get(&lane.tenant).copied().unwrap_or_default();
        let left_by_others = self.slots - (self.taken - held);
        held * WEBHOOK_SLOTS < left_by_others * PER_TENANT && self.lanes.get(lane).is_none_or(|held| *held < PER_LANE)
    }

    fn take(&mut self, lane: &Lane) {
        self.taken += 1;
        *self.tenants.entry(Arc::clone(&lane.tenant)).or_default() += 1;
        *self.lanes.entry(lane.clone()).or_default() += 1;
    }

    fn free(&mut self, lane: &Lane) {
        self.taken -= 1;
        decrement(&mut self.tenants, &lane.tenant);
        decrement(&mut self.lanes, lane);
    }
}

fn decrement<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => {
            counts.remove(key);
        }
    }
}

/// The webhooks in flight on this node.
pub(super) struct InFlight(Mutex<Posts>);

#[derive(Default)]
struct Posts {
    subscriptions: BTreeSet<String>,
    quick: Pool<WEBHOOKS_IN_FLIGHT, WEBHOOKS_PER_HOST>,
    slow: Pool<SLOW_WEBHOOKS, SLOW_WEBHOOKS_PER_HOST>,
    /// Webhooks that got no slot. Their subscriptions are not read again until one is free.
    waiting: BTreeMap<QueueEntry, Lane>,
}

/// The slot of a webhook in flight. Dropping it frees the slot.
pub(super) struct Permit {
    in_flight: Arc<InFlight>,
    id: String,
    lane: Lane,
    is_slow: bool,
}

impl InFlight {
    /// The slots of a node that has `body_bytes` for the bodies of webhooks.
    pub(super) fn new(body_bytes: u64) -> Self {
        let slots = (body_bytes / WEBHOOK_BODY_BYTES_PER_SLOT).clamp(1, WEBHOOK_SLOTS as u64) as usize;
        let mut posts = Posts::default();
        posts.quick.slots = slots;
        posts.slow.slots = slots;
        Self(Mutex::new(posts))
    }

    /// Whether a webhook is neither in flight nor still waiting for a slot.
    pub(super) fn may_begin(&self, entry: &QueueEntry) -> bool {
        let (_, id) = entry;
        let posts = self.0.lock();
        let has_room = posts.waiting.get(entry).is_none_or(|lane| posts.quick.has_room(lane));
        has_room && !posts.subscriptions.contains(id)
    }

    /// Admits a webhook, unless it has to wait.
    pub(super) fn begin(self: &Arc<Self>, entry: &QueueEntry, lane: Lane) -> Option<Permit> {
        let (_, id) = entry;
        let mut posts = self.0.lock();
        if posts.subscriptions.contains(id) {
            return None;
        }
        if !posts.quick.has_room(&lane) {
            if posts.waiting.len() >= WEBHOOKS_WAITING {
                // Some entries may belong to deleted subscriptions, or to groups that another node leads now.
                posts.waiting.clear();
            }
            posts.waiting.insert(entry.clone(), lane);
            return None;
        }
        posts.waiting.remove(entry);
        posts.subscriptions.insert(id.clone());
        posts.quick.take(&lane);
        Some(Permit {
            in_flight: Arc::clone(self),
            id: id.clone(),
            lane,
            is_slow: false,
        })
    }
}

impl Permit {
    /// Moves the webhook to the slow pool. Returns false if that is full, in which case the caller must abort it.
    pub(super) fn move_to_slow_pool(&mut self) -> bool {
        let mut posts = self.in_flight.0.lock();
        if !self.is_slow && posts.slow.has_room(&self.lane) {
            posts.quick.free(&self.lane);
            posts.slow.take(&self.lane);
            self.is_slow = true;
        }
        self.is_slow
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut posts = self.in_flight.0.lock();
        posts.subscriptions.remove(&self.id);
        if self.is_slow {
            posts.slow.free(&self.lane);
        } else {
            posts.quick.free(&self.lane);
        }
    }
}

/// Stands for all names of this machine in [`host`].
pub(super) const LOOPBACK: &str = "127.0.0.1";

/// The normalised host and port of a URL.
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
    fn host_normalises_equivalent_names() {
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

    fn lane(tenant: &str, host: &str) -> Lane {
        let mut subscription = Subscription::default();
        subscription.config.webhook_url = Some(format!("https://{host}.example/"));
        subscription.owner.get_or_insert_default().token = Some(tenant.to_owned());
        Lane::of(&subscription)
    }

    #[test]
    fn hanging_receivers_leave_slots_for_other_tenants() {
        let in_flight = Arc::new(InFlight::new(u64::MAX));
        let flood = |tenant: usize| -> Vec<Permit> {
            let begin = |number: usize| {
                let lane = lane(&tenant.to_string(), &format!("host{}", number / 40));
                in_flight.begin(&(0, format!("{tenant}/{number}")), lane)
            };
            (0..600).filter_map(begin).collect()
        };
        let held: Vec<_> = (0..16).map(flood).collect();
        assert_eq!(held[0].len(), WEBHOOKS_IN_FLIGHT);
        // Also on a host where the others hang.
        assert!(in_flight.begin(&(0, "b".to_owned()), lane("b", "host0")).is_some());
        let more: Vec<_> = (16..32).map(flood).collect();
        assert_eq!(held.iter().chain(&more).flatten().count(), WEBHOOK_SLOTS);
    }

    #[test]
    fn small_node_has_fewer_slots_and_shares_them_alike() {
        let in_flight = Arc::new(InFlight::new(4 << 20));
        let begin = |number: usize| {
            let lane = lane(&(number / 100).to_string(), &format!("host{number}"));
            in_flight.begin(&(0, number.to_string()), lane)
        };
        let first = Vec::from_iter((0..100).filter_map(begin));
        let others = Vec::from_iter((100..3000).filter_map(begin));
        assert_eq!((first.len(), others.len()), (32, 96));
    }

    #[test]
    fn busy_host_does_not_block_other_hosts() {
        let in_flight = Arc::new(InFlight::new(u64::MAX));
        let entry = |number: usize| (7, format!("{number:06}"));
        let slow = lane("a", "slow");
        let other = lane("a", "other");
        let begin = |number, lane: &Lane| in_flight.begin(&entry(number), lane.clone());
        let mut permits: Vec<Permit> = (0..WEBHOOKS_PER_HOST)
            .filter_map(|number| begin(number, &slow))
            .collect();
        assert_eq!(permits.len(), WEBHOOKS_PER_HOST);
        assert!(begin(0, &slow).is_none());
        assert!(begin(100, &slow).is_none());
        assert_eq!(
            [0, 100, 101].map(|number| in_flight.may_begin(&entry(number))),
            [false, false, true]
        );
        permits.extend(begin(101, &other));
        assert!(!in_flight.may_begin(&entry(101)));
        // A freed slot admits the next webhook.
        drop(permits.remove(0));
        assert!(in_flight.may_begin(&entry(100)));
        assert!(begin(100, &slow).is_some());
    }

    #[test]
    fn slow_webhook_frees_quick_slot() {
        let in_flight = Arc::new(InFlight::new(u64::MAX));
        let slow = lane("a", "slow");
        let mut begun = 0;
        let mut begin = || {
            begun += 1;
            in_flight.begin(&(7, begun.to_string()), slow.clone())
        };
        let mut permits = Vec::new();
        for _ in 0..SLOW_WEBHOOKS_PER_HOST {
            let mut permit = begin().unwrap();
            assert!(permit.move_to_slow_pool());
            permits.push(permit);
        }
        // The slow pool is full, so these keep their slots until they are aborted.
        for _ in 0..WEBHOOKS_PER_HOST {
            let mut permit = begin().unwrap();
            assert!(!permit.move_to_slow_pool());
            permits.push(permit);
        }
        assert!(begin().is_none());
        permits.remove(0);
        assert!(permits.last_mut().unwrap().move_to_slow_pool() && begin().is_some());
        permits.clear();
        let posts = in_flight.0.lock();
        assert_eq!(
            (posts.quick.taken, posts.slow.taken, posts.subscriptions.len()),
            (0, 0, 0)
        );
    }
}
