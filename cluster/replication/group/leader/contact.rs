//! When this node last confirmed that it follows the leader.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

pub(super) const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

/// How long a confirmation is good for heartbeats.
const VALID_FOR: Duration = Duration::from_secs(3);

/// This node's contact with a group's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Contact {
    Confirmed,
    /// Other nodes should watch another replica.
    Stale,
    /// Clients should try another node.
    Lost,
}

pub(crate) struct Confirmations {
    /// When the last successful attempt began.
    confirmed_at: Mutex<Instant>,
    /// When the first attempt since then began, once it has failed.
    pub(super) failing_since: Mutex<Option<Instant>>,
    /// Each watch on another node's replica, or for another node, has a receiver.
    pub(crate) contact: watch::Sender<Contact>,
}

impl Confirmations {
    pub(super) fn new() -> Self {
        Self {
            confirmed_at: Mutex::new(Instant::now()),
            failing_since: Mutex::default(),
            contact: watch::Sender::new(Contact::Confirmed),
        }
    }

    pub(crate) fn subscribe(&self) -> ContactWatch {
        ContactWatch(self.contact.subscribe())
    }

    /// Whether the next confirmation is a whole interval late.
    pub(super) fn is_overdue(&self) -> bool {
        self.confirmed_at.lock().elapsed() >= CONFIRM_INTERVAL * 2
    }

    pub(super) fn is_stale(&self) -> bool {
        self.confirmed_at.lock().elapsed() >= VALID_FOR
    }

    pub(super) fn note_success(&self, began: Instant) {
        *self.confirmed_at.lock() = began;
        *self.failing_since.lock() = None;
        self.set_contact(Contact::Confirmed);
    }

    pub(super) fn set_contact(&self, new: Contact) {
        self.contact.send_if_modified(|old| std::mem::replace(old, new) != new);
    }
}

pub(crate) struct ContactWatch(watch::Receiver<Contact>);

impl ContactWatch {
    /// Waits until the contact is this bad, or worse.
    pub(crate) async fn until(&mut self, bad: Contact) {
        // Fails only if the group is gone.
        let _ = self.0.wait_for(|contact| *contact >= bad).await;
    }
}
