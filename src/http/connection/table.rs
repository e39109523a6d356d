//! The open connections of a port, and which of them to close when there are too many.
//!
//! A connection counts for the client of its latest request, and before its first one for its address. So one client may use
//! the whole port, but gives way to others:
//!
//! - At the maximum, a client's new connection displaces one of the client that has the most.
//! - While memory is short, the clients that keep the most connections waiting lose some. No budget covers their buffers.
//!   A connection waits for its client if it has no request, or a response that the client does not take.
//! - Thousands of requests in flight may get their bodies at once. So while memory is short, a connection is cut as its buffer
//!   grows, if its client's have grown beyond their share.
//! - Live reads may have taken memory that caches and writes claim later. So if memory becomes critical, the clients with the most
//!   reads lose some, and resume them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use weir_budget::{Client, Pressure};

use crate::backlog::Backlog;
use crate::limits::{
    BUFFER_PARTS, CONNECTION_BYTES, MAX_CONNECTION_BYTES, MAX_REFUSALS, MIN_BUFFER_BYTES_UNDER_PRESSURE, READER_PARTS,
    SWEEP_INTERVAL, SWEEP_INTERVAL_PER_CONNECTION, UNTAKEN_RESPONSE_BYTES,
};

/// The connections of one listener.
#[derive(Debug)]
pub(super) struct ConnectionTable {
    max_connections: usize,
    /// Locked before any connection's state.
    state: Mutex<TableState>,
}

#[derive(Debug, Default)]
struct TableState {
    /// The connections within the maximum, by id.
    admitted: HashMap<u64, Arc<Connection>>,
    /// How many of those each client has.
    counts: HashMap<Client, usize>,
    /// What the buffers of those have grown by, for each client that has any, and in all.
    grown: HashMap<Client, u64>,
    grown_bytes: u64,
    /// The connections beyond the maximum, oldest first. They stay open until a request shows whose they are.
    excess: VecDeque<Arc<Connection>>,
    /// Also counts those that are about to close.
    open: usize,
    last_id: u64,
    next_sweep: Option<Instant>,
}

/// One connection. It is an extension of its requests.
#[derive(Debug)]
pub(crate) struct Connection {
    id: u64,
    table: Arc<ConnectionTable>,
    pub(crate) backlog: Arc<Backlog>,
    state: Mutex<ConnectionState>,
    /// The memory of the pieces of responses that wait for the client.
    untaken_bytes: AtomicU64,
    closing: Notify,
}

#[derive(Debug, Clone, Copy)]
struct ConnectionState {
    client: Client,
    standing: Standing,
    requests: usize,
    /// The memory of those that are reads.
    read_bytes: u64,
    /// When it was opened, or a request last began or ended.
    active_at: Instant,
    received_bytes: u64,
    /// What large reads have added to its buffer.
    grown_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Admitted,
    Excess,
    Displaced,
}

/// Keeps a connection in the table.
#[derive(Debug)]
pub(super) struct Open(pub(super) Arc<Connection>);

/// Counts a request of a connection, until its response is dropped.
#[derive(Debug)]
pub(super) struct Busy {
    connection: Arc<Connection>,
    read_bytes: u64,
}

/// The port has reached its maximum, and the client has its share of it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooManyConnections;

impl ConnectionTable {
    pub(super) fn new(max_connections: usize) -> Arc<Self> {
        Arc::new(Self {
            max_connections,
            state: Mutex::default(),
        })
    }

    /// Adds a new connection from the address `client`. Returns `None` if it must be closed at once.
    pub(super) fn open(self: &Arc<Self>, client: Client) -> Option<Open> {
        let mut table = self.state.lock();
        // A displaced connection keeps its file until its task runs.
        if table.open >= self.max_connections.saturating_add(2 * MAX_REFUSALS) {
            return None;
        }
        table.open += 1;
        table.last_id += 1;
        let connection = Arc::new(Connection {
            id: table.last_id,
            table: Arc::clone(self),
            backlog: Arc::default(),
            state: Mutex::new(ConnectionState {
                client,
                standing: Standing::Excess,
                requests: 0,
                read_bytes: 0,
                active_at: Instant::now(),
                received_bytes: 0,
                grown_bytes: 0,
            }),
            untaken_bytes: AtomicU64::new(0),
            closing: Notify::new(),
        });
        if table.admitted.len() < self.max_connections {
            table.admit(&connection, client);
        } else {
            table.add_excess(&connection);
        }
        drop(table);
        self.sweep_under_pressure();
        Some(Open(connection))
    }

    pub(super) fn shed_readers_if_critical(&self) {
        let Some(pressure) = Pressure::of_process().filter(|pressure| pressure.is_critical()) else {
            return;
        };
        let closed = self
            .state
            .lock()
            .shed_readers(pressure.threshold_bytes() / READER_PARTS);
        if closed > 0 {
            tracing::warn!(closed, "closed connections of readers, as the node is short of memory");
        }
    }

    pub(super) fn sweep_under_pressure(&self) {
        let mut table = self.state.lock();
        let now = Instant::now();
        if table.next_sweep.is_some_and(|at| now < at) {
            return;
        }
        let open = u32::try_from(table.open).unwrap_or(u32::MAX);
        table.next_sweep = Some(now + SWEEP_INTERVAL + SWEEP_INTERVAL_PER_CONNECTION * open);
        if let Some(pressure) = Pressure::of_process().filter(|pressure| pressure.is_high()) {
            table.sweep(max_buffer_bytes(pressure));
        }
    }
}

fn max_buffer_bytes(pressure: &Pressure) -> u64 {
    (pressure.threshold_bytes() / BUFFER_PARTS).max(MIN_BUFFER_BYTES_UNDER_PRESSURE)
}

impl TableState {
    fn admit(&mut self, connection: &Arc<Connection>, client: Client) {
        self.admitted.insert(connection.id, Arc::clone(connection));
        *self.counts.entry(client).or_default() += 1;
        let mut state = connection.state.lock();
        state.client = client;
        state.standing = Standing::Admitted;
        self.count_growth(client, 0, state.grown_bytes);
    }

    fn count_growth(&mut self, client: Client, before: u64, after: u64) {
        if before == after {
            return;
        }
        self.grown_bytes = self.grown_bytes + after - before;
        let own = self.grown.entry(client).or_default();
        *own = *own + after - before;
        if *own == 0 {
            self.grown.remove(&client);
        }
    }

    /// Whether all buffers have grown by more than `max_bytes`, and those of this client by more than its share.
    fn has_outgrown_share(&self, client: Client, max_bytes: u64) -> bool {
        let share = (max_bytes / self.grown.len().max(1) as u64).max(MAX_CONNECTION_BYTES);
        self.grown_bytes > max_bytes && self.grown.get(&client).is_some_and(|own| *own > share)
    }

    fn remove(&mut self, connection: &Connection) {
        self.excess.retain(|excess| excess.id != connection.id);
        if self.admitted.remove(&connection.id).is_none() {
            return;
        }
        let ConnectionState {
            client, grown_bytes, ..
        } = connection.state();
        self.count_growth(client, grown_bytes, 0);
        match self.counts.get_mut(&client) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.counts.remove(&client)),
        }
    }

    fn displace(&mut self, connection: &Connection) {
        self.remove(connection);
        connection.state.lock().standing = Standing::Displaced;
        connection.closing.notify_one();
    }

    /// Beyond the limit, the address with the most excess connections loses its oldest.
    fn add_excess(&mut self, connection: &Arc<Connection>) {
        self.excess.push_back(Arc::clone(connection));
        if self.excess.len() <= MAX_REFUSALS {
            return;
        }
        let clients = Vec::from_iter(self.excess.iter().map(|excess| excess.state().client));
        let count = |index: &usize| clients.iter().filter(|other| **other == clients[*index]).count();
        if let Some(oldest) = (0..clients.len()).rev().max_by_key(count) {
            self.displace(&Arc::clone(&self.excess[oldest]));
        }
    }

    /// Displaces a connection of the client that has the most, if that has more than `client` would have.
    fn make_room_for(&mut self, client: Client) -> Result<(), TooManyConnections> {
        let own = self.counts.get(&client).copied().unwrap_or(0);
        let largest = self.counts.iter().max_by_key(|(_, count)| **count);
        let (&largest, _) = largest
            .filter(|&(_, &count)| count > own + 1)
            .ok_or(TooManyConnections)?;
        let theirs = self.admitted.values().filter(|other| other.state().client == largest);
        let least_used = theirs.min_by_key(|other| (!other.is_idle(), other.state().active_at));
        self.displace(&Arc::clone(least_used.ok_or(TooManyConnections)?));
        Ok(())
    }

    /// Closes waiting connections until the rest take `max_bytes`.
    fn sweep(&self, max_bytes: u64) {
        for connection in self.surplus(max_bytes, Connection::waits_for_client) {
            connection.closing.notify_one();
        }
    }

    /// Closes connections with reads until the rest take `max_bytes`. Returns how many.
    fn shed_readers(&mut self, max_bytes: u64) -> usize {
        let surplus = self.surplus(max_bytes, |connection| connection.state().read_bytes > 0);
        surplus.iter().for_each(|connection| self.displace(connection));
        surplus.len()
    }

    /// The candidates beyond `max_bytes`. All clients may keep the same amount, of their latest ones.
    fn surplus(&self, max_bytes: u64, is_candidate: fn(&Connection) -> bool) -> Vec<Arc<Connection>> {
        let candidates = self.admitted.values().filter(|connection| is_candidate(connection));
        let mut candidates = Vec::from_iter(candidates.map(|connection| (connection, connection.state())));
        candidates.sort_unstable_by_key(|(_, state)| std::cmp::Reverse(state.active_at));
        let mut of_clients: HashMap<Client, u64> = HashMap::new();
        let mut ranked = Vec::with_capacity(candidates.len());
        for (connection, state) in candidates {
            let bytes = state.bytes() + connection.untaken_bytes();
            let of_client = of_clients.entry(state.client).or_default();
            *of_client += bytes;
            ranked.push((*of_client, bytes, connection));
        }
        ranked.sort_by_key(|(of_client, ..)| *of_client);
        let mut total = 0;
        let mut surplus = Vec::new();
        for (_, bytes, connection) in ranked {
            total += bytes;
            if total > max_bytes {
                surplus.push(Arc::clone(connection));
            }
        }
        surplus
    }
}

impl ConnectionState {
    /// The most that the connection may take. Its buffers grow with what it receives, and do not shrink.
    fn bytes(&self) -> u64 {
        (CONNECTION_BYTES + 2 * self.received_bytes).min(MAX_CONNECTION_BYTES) + self.read_bytes
    }
}

impl Connection {
    fn state(&self) -> ConnectionState {
        *self.state.lock()
    }

    fn is_idle(&self) -> bool {
        self.state().requests == 0 && self.backlog.is_empty()
    }

    fn untaken_bytes(&self) -> u64 {
        self.untaken_bytes.load(Ordering::Relaxed)
    }

    fn waits_for_client(&self) -> bool {
        self.state().requests == 0 || self.untaken_bytes() > 0
    }

    /// Whether it is within the maximum.
    pub(crate) fn is_admitted(&self) -> bool {
        self.state().standing == Standing::Admitted
    }

    /// Counts the connection for the client of its request, and admits it if it was beyond the maximum.
    pub(crate) fn claim(self: &Arc<Self>, client: Client) -> Result<(), TooManyConnections> {
        let state = self.state();
        if state.client == client && state.standing == Standing::Admitted {
            return Ok(());
        }
        let mut table = self.table.state.lock();
        match self.state().standing {
            Standing::Displaced => return Err(TooManyConnections),
            Standing::Excess if table.admitted.len() >= self.table.max_connections => table.make_room_for(client)?,
            Standing::Excess | Standing::Admitted => {}
        }
        table.remove(self);
        table.admit(self, client);
        Ok(())
    }

    pub(super) fn begin_request(self: &Arc<Self>, read_bytes: u64) -> Busy {
        let mut state = self.state.lock();
        state.requests += 1;
        state.read_bytes += read_bytes;
        state.active_at = Instant::now();
        Busy {
            connection: Arc::clone(self),
            read_bytes,
        }
    }

    pub(super) fn record_received(&self, bytes: u64) {
        self.state.lock().received_bytes += bytes;
        self.table.sweep_under_pressure();
    }

    /// Records the largest read from the socket so far, after which hyper doubles its buffer. Returns `false` if the connection
    /// must be cut at once.
    pub(super) fn record_largest_read(&self, bytes: u64) -> bool {
        let mut table = self.table.state.lock();
        let mut state = self.state.lock();
        let before = std::mem::replace(&mut state.grown_bytes, (2 * bytes).min(MAX_CONNECTION_BYTES));
        if state.standing != Standing::Admitted || state.grown_bytes == before {
            return true;
        }
        table.count_growth(state.client, before, state.grown_bytes);
        let Some(pressure) = Pressure::of_process() else {
            return true;
        };
        let is_beyond_share = table.has_outgrown_share(state.client, max_buffer_bytes(pressure));
        !(is_beyond_share && pressure.is_high())
    }

    /// Completes when the connection must be closed.
    pub(super) async fn closing(&self) {
        loop {
            self.closing.notified().await;
            // A request may have begun since a sweep.
            if self.waits_for_client() || self.state().standing == Standing::Displaced {
                return;
            }
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let mut table = self.0.table.state.lock();
        table.remove(&self.0);
        table.open -= 1;
        // A request may outlive its connection.
        self.0.state.lock().standing = Standing::Displaced;
    }
}

impl Busy {
    /// Counts a piece of the response as waiting for the client, until the result is dropped.
    pub(super) fn untaken(&self, piece_bytes: u64) -> Untaken {
        // The response budget refuses larger pieces, but not these.
        let bytes = UNTAKEN_RESPONSE_BYTES + piece_bytes.min(MAX_CONNECTION_BYTES);
        self.connection.untaken_bytes.fetch_add(bytes, Ordering::Relaxed);
        let connection = Arc::clone(&self.connection);
        Untaken { connection, bytes }
    }
}

/// See [`Busy::untaken`].
pub(super) struct Untaken {
    connection: Arc<Connection>,
    bytes: u64,
}

impl Drop for Untaken {
    fn drop(&mut self) {
        self.connection.untaken_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut state = self.connection.state.lock();
        state.requests -= 1;
        state.read_bytes -= self.read_bytes;
        state.active_at = Instant::now();
    }
}

#[cfg(test)]
mod tests;
