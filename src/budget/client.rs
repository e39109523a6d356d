//! Whom a task works for. The traits between the layers do not name the client, so it travels with the task.

use std::cell::{Cell, RefCell};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::budget::{Reservation, hold};

/// A client, as budgets tell it from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Client(u64);

/// A reservation that ends with some bytes or with a scope, whichever ends first.
type Loan = Mutex<Option<Reservation>>;

struct Scope {
    client: Client,
    kept: Cell<Option<Reservation>>,
    loans: RefCell<Vec<Weak<Loan>>>,
}

tokio::task_local! {
    static SCOPE: Scope;
}

impl Drop for Scope {
    fn drop(&mut self) {
        for loan in self.loans.get_mut().iter().filter_map(Weak::upgrade) {
            loan.lock().take();
        }
    }
}

impl Client {
    /// The node itself: its background work, and requests of other nodes.
    pub const NODE: Self = Self(0);

    /// The client with this name or address.
    #[must_use]
    pub fn named(name: &(impl Hash + ?Sized)) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish())
    }

    /// The client that the current task works for.
    #[must_use]
    pub fn current() -> Self {
        SCOPE.try_with(|scope| scope.client).unwrap_or(Self::NODE)
    }

    /// Runs `work` for this client, as a scope for [`Reservation::keep`] and [`Reservation::lend`]. Scopes may be nested.
    pub fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        let scope = Scope {
            client: self,
            kept: Cell::default(),
            loans: RefCell::default(),
        };
        SCOPE.scope(scope, work)
    }
}

impl Reservation {
    /// Keeps the reservation until the current scope ends, for a result that the caller has yet to turn into a response. A
    /// scope keeps only its latest one.
    pub fn keep(mut self) {
        self.end_admission();
        // Without a scope, no request waits for the result.
        let _ = SCOPE.try_with(|scope| scope.kept.set(Some(self)));
    }

    /// Keeps the reservation until `bytes` are dropped or the current scope ends. Whoever keeps them beyond that must count them.
    #[must_use]
    pub fn lend(mut self, bytes: Bytes) -> Bytes {
        self.end_admission();
        let loan = Arc::new(Mutex::new(Some(self)));
        let _ = SCOPE.try_with(|scope| {
            let mut loans = scope.loans.borrow_mut();
            loans.retain(|loan| loan.strong_count() > 0);
            loans.push(Arc::downgrade(&loan));
        });
        hold(bytes, loan)
    }
}

/// Ends the reservation that the current scope keeps. Waiting for another one meanwhile could deadlock.
pub fn release_kept() {
    let _ = SCOPE.try_with(|scope| scope.kept.take());
}
