//! Whom a task works for, and the memory of its results.
//!
//! The traits between the layers are public and stable. Their arguments cannot name the client, and their results cannot carry a
//! reservation. So both travel with the task.

use std::cell::{OnceCell, RefCell};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::account::Client;
use crate::reservation::{Reservation, hold};

/// A reservation that ends with some bytes or with a scope, whichever ends first.
type Loan = Mutex<Option<Reservation>>;

/// Small, as it is moved whenever its task is polled.
struct Scope {
    client: Client,
    results: OnceCell<Box<RefCell<Results>>>,
}

#[derive(Default)]
struct Results {
    kept: Option<Reservation>,
    loans: Vec<Weak<Loan>>,
}

tokio::task_local! {
    static SCOPE: Scope;
}

impl Drop for Results {
    fn drop(&mut self) {
        for loan in self.loans.iter().filter_map(Weak::upgrade) {
            loan.lock().take();
        }
    }
}

/// `None` without a scope, where no request waits for a result.
fn with_results<T>(access: impl FnOnce(&mut Results) -> T) -> Option<T> {
    let accessed = SCOPE.try_with(|scope| access(&mut scope.results.get_or_init(Box::default).borrow_mut()));
    accessed.ok()
}

/// Takes the reservation that the current scope keeps, if it is the wanted one.
pub(crate) fn take_kept(is_wanted: impl FnOnce(&mut Reservation) -> bool) -> Option<Reservation> {
    with_results(|results| results.kept.take_if(is_wanted))?
}

impl Client {
    /// The client that the current task works for.
    #[must_use]
    pub fn current() -> Self {
        SCOPE
            .try_with(|scope| scope.client.clone())
            .unwrap_or_else(|_| Self::node())
    }

    /// Runs `work` for this client, as a scope for [`Reservation::keep`] and [`Reservation::lend`]. Scopes may be nested.
    pub fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        let scope = Scope {
            client: self,
            results: OnceCell::new(),
        };
        SCOPE.scope(scope, work)
    }
}

impl Reservation {
    /// Keeps the reservation until the current scope ends, for a result that the caller has yet to turn into a response. A
    /// scope keeps only its latest one.
    pub fn keep(mut self) {
        self.end_admission();
        with_results(|results| results.kept.replace(self));
    }

    /// Keeps the reservation until `bytes` are dropped or the current scope ends. Whoever keeps them beyond that must count them.
    #[must_use]
    pub fn lend(mut self, bytes: Bytes) -> Bytes {
        self.end_admission();
        let loan = Arc::new(Mutex::new(Some(self)));
        with_results(|results| {
            results.loans.retain(|loan| loan.strong_count() > 0);
            results.loans.push(Arc::downgrade(&loan));
        });
        hold(bytes, loan)
    }
}

/// A result that owns its memory, for a caller that is done with it long before its scope ends.
#[derive(Debug)]
pub struct Held<T> {
    /// The result.
    pub value: T,
    memory: Option<Reservation>,
}

impl<T> Held<T> {
    /// Joins the scope's latest result with the reservation that was [kept](Reservation::keep) for it.
    pub fn latest(value: T) -> Self {
        let memory = take_kept(|_| true);
        Self { value, memory }
    }

    /// Leaves the reservation to the scope again.
    pub fn keep(self) -> T {
        if let Some(memory) = self.memory {
            memory.keep();
        }
        self.value
    }
}
