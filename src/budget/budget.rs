//! Reservations, and the queue of those that wait.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::pressure::{Room, admission};
use crate::shares::Shares;

/// How far a release looks for a waiting client that fits. Thousands may wait.
const MAX_PASSED_CLIENTS: usize = 16;

/// An amount that clients share: bytes, or places in a queue.
#[derive(Debug)]
pub struct Budget {
    shares: Shares,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Everything that is held or expected.
    used: u64,
    held: HashMap<Client, u64, foldhash::fast::FixedState>,
    /// The sum of `held`, with no client beyond [`Shares::per_client`].
    counted: u64,
    /// The clients in the order of their turns.
    waiting: VecDeque<(Client, VecDeque<Waiter>)>,
}

#[derive(Debug)]
struct Waiter {
    amount: u64,
    grant: oneshot::Sender<Reservation>,
}

/// A wait for a reservation. If it is given up, those behind it may fit.
struct Turn<'a> {
    budget: &'a Arc<Budget>,
    granted: oneshot::Receiver<Reservation>,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.granted.close();
        self.budget.serve_waiters(self.budget.state.lock());
    }
}

/// The budget has no room for this client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverBudget;

impl State {
    fn held_by(&self, client: Client) -> u64 {
        self.held.get(&client).copied().unwrap_or(0)
    }

    /// Whether a client may replace a reservation of `before` by one of `wanted`.
    fn admits(&self, shares: Shares, client: Client, before: u64, wanted: u64) -> bool {
        let held = self.held_by(client);
        let others = self.counted - held.min(shares.per_client());
        shares.admit(wanted, held - before, others)
    }

    fn replace(&mut self, shares: Shares, client: Client, before: u64, after: u64) {
        let held = self.held.entry(client).or_default();
        self.counted -= shares.per_client().min(*held);
        *held = *held - before + after;
        self.counted += shares.per_client().min(*held);
        self.used = self.used - before + after;
        if *held == 0 {
            self.held.remove(&client);
        }
    }
}

impl Budget {
    /// A budget of `limit`. While one client holds all of it, another one can still reserve `largest`.
    #[must_use]
    pub fn new(limit: u64, largest: u64) -> Arc<Self> {
        Self::of(Shares::new(limit, largest))
    }

    /// As [`Self::new`], for a budget of which a cache may keep half. That never stands in the way of a large reservation.
    #[must_use]
    pub fn with_cache(limit: u64, largest: u64) -> Arc<Self> {
        let mut shares = Shares::new(limit, largest);
        shares.idle = limit / 2;
        Self::of(shares)
    }

    fn of(shares: Shares) -> Arc<Self> {
        Arc::new(Self {
            shares,
            state: Mutex::default(),
        })
    }

    /// What one client may hold.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.shares.limit
    }

    /// The part of the limit that is not reserved.
    #[must_use]
    pub fn free(&self) -> u64 {
        self.shares.limit.saturating_sub(self.state.lock().used)
    }

    /// Reserves `amount` for the current client.
    ///
    /// # Errors
    /// If that is beyond its share.
    pub fn try_reserve(self: &Arc<Self>, amount: u64) -> Result<Reservation, OverBudget> {
        let mut reservation = Reservation::new(self);
        reservation.resize(amount)?;
        Ok(reservation)
    }

    /// Waits until the current client can reserve `amount`. The caller must hold nothing of this budget meanwhile.
    pub async fn reserve(self: &Arc<Self>, amount: u64) -> Reservation {
        let client = Client::current();
        let (grant, granted) = oneshot::channel();
        {
            let mut state = self.state.lock();
            let may_pass = state.waiting.is_empty() || self.may_pass(&state, client, amount);
            if may_pass && state.admits(self.shares, client, 0, amount) {
                return self.grant(&mut state, client, amount);
            }
            let waiter = Waiter { amount, grant };
            match state.waiting.iter_mut().find(|(waiting, _)| *waiting == client) {
                Some((_, queue)) => queue.push_back(waiter),
                None => state.waiting.push_back((client, VecDeque::from([waiter]))),
            }
            // Its client may be the next in line.
            self.serve_waiters(state);
        }
        let mut turn = Turn { budget: self, granted };
        // A waiter is dropped only after its receiver, or with the budget.
        (&mut turn.granted).await.unwrap_or_else(|_| Reservation::new(self))
    }

    fn grant(self: &Arc<Self>, state: &mut State, client: Client, amount: u64) -> Reservation {
        state.replace(self.shares, client, 0, amount);
        Reservation {
            budget: Arc::clone(self),
            client,
            amount,
            is_expected: false,
            room: None,
        }
    }

    /// Whether a client may go before those that wait. A large reservation would wait for ever if all others could.
    fn may_pass(&self, state: &State, client: Client, amount: u64) -> bool {
        state.held_by(client) + amount <= self.shares.reserve()
    }

    /// Grants one reservation to each waiting client in turn. One that does not fit keeps its place.
    fn serve_waiters(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let mut granted = Vec::new();
        let mut blocked = VecDeque::new();
        while let Some((client, mut queue)) = state.waiting.pop_front() {
            while queue.pop_front_if(|waiter| waiter.grant.is_closed()).is_some() {}
            let fits = |waiter: &mut Waiter| {
                let has_turn = blocked.is_empty() || self.may_pass(&state, client, waiter.amount);
                has_turn && state.admits(self.shares, client, 0, waiter.amount)
            };
            match queue.pop_front_if(fits) {
                Some(waiter) => {
                    granted.push((waiter.grant, self.grant(&mut state, client, waiter.amount)));
                    state.waiting.push_back((client, queue));
                }
                None if queue.is_empty() => {}
                None => blocked.push_back((client, queue)),
            }
            if blocked.len() == MAX_PASSED_CLIENTS {
                break;
            }
        }
        blocked
            .into_iter()
            .rev()
            .for_each(|waiting| state.waiting.push_front(waiting));
        // A reservation that cannot be delivered is dropped, which takes the lock.
        drop(state);
        for (grant, reservation) in granted {
            let _ = grant.send(reservation);
        }
    }
}

/// A client's part of a budget. Dropping it releases that.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    client: Client,
    amount: u64,
    is_expected: bool,
    room: Option<Box<Room<'static>>>,
}

impl Reservation {
    /// An empty reservation of the current client.
    #[must_use]
    pub fn new(budget: &Arc<Budget>) -> Self {
        Self::of(Client::current(), budget)
    }

    /// An empty reservation of this client.
    #[must_use]
    pub fn of(client: Client, budget: &Arc<Budget>) -> Self {
        Self {
            budget: Arc::clone(budget),
            client,
            amount: 0,
            is_expected: false,
            room: None,
        }
    }

    /// Also waits for [`admission`] of `bytes`, which lasts until the reservation is dropped, kept or lent.
    pub async fn admitted(mut self, bytes: u64) -> Self {
        self.room = admission(bytes).await.map(Box::new);
        self
    }

    /// The memory is taken by now, and so is measured. Its scope may go on to work that needs admission again.
    pub(crate) fn end_admission(&mut self) {
        self.room = None;
    }

    /// An empty reservation of the same client, in the same budget.
    #[must_use]
    pub fn another(&self) -> Self {
        Self::of(self.client, &self.budget)
    }

    /// Sets the reservation to `amount`.
    ///
    /// # Errors
    /// If it would grow beyond the client's share. It then keeps its amount.
    pub fn resize(&mut self, amount: u64) -> Result<(), OverBudget> {
        self.force(amount.min(self.amount));
        if amount == self.amount {
            return Ok(());
        }
        let shares = self.budget.shares;
        let mut state = self.budget.state.lock();
        if !state.admits(shares, self.client, self.amount, amount) {
            return Err(OverBudget);
        }
        state.replace(shares, self.client, self.amount, amount);
        self.amount = amount;
        Ok(())
    }

    /// Reserves bytes that a read has yet to return, even beyond the budget. Until the next change they lower
    /// [`Budget::free`], but make no other reservation fail: the read may wait for seconds, on the cold tier or a leader.
    pub fn expect(&mut self, amount: u64) {
        self.force(0);
        self.budget.state.lock().used += amount;
        self.amount = amount;
        self.is_expected = true;
    }

    /// Sets the reservation to `amount`, even beyond the budget.
    pub fn force(&mut self, amount: u64) {
        if amount == self.amount && !self.is_expected {
            return;
        }
        let before = self.held();
        let mut state = self.budget.state.lock();
        state.used -= self.amount - before;
        state.replace(self.budget.shares, self.client, before, amount);
        self.amount = amount;
        self.is_expected = false;
        if amount < before && !state.waiting.is_empty() {
            self.budget.serve_waiters(state);
        }
    }

    /// What is reserved or expected.
    #[must_use]
    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// The amount, unless it is only expected.
    #[must_use]
    pub fn held(&self) -> u64 {
        if self.is_expected { 0 } else { self.amount }
    }

    /// What all reservations of its client hold.
    #[must_use]
    pub fn held_by_client(&self) -> u64 {
        self.budget.state.lock().held_by(self.client)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.force(0);
    }
}

/// Returns the same bytes and keeps `kept` alive until the last reference to any part of them is dropped.
pub fn hold(bytes: Bytes, kept: impl Send + 'static) -> Bytes {
    struct Owner<K> {
        bytes: Bytes,
        _kept: K,
    }
    impl<K> AsRef<[u8]> for Owner<K> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Owner { bytes, _kept: kept })
}
