//! What an operator does: stop and start nodes, run commands, and wait for them.

use tokio::sync::oneshot::{Receiver, error::TryRecvError};
use weir_cluster::{Admin, Probe};

use super::{END_LIMIT_MS, Process, World};
use crate::invariant::{Checked, Violation};
use crate::trace;

/// Time limit for the replicas that a recovery has left out to be rebuilt, and for splits to end.
const SETTLE_LIMIT_MS: u64 = 90_000;

/// How often an operator scrubs, and asks for the status.
pub(super) const POLL_MS: u64 = 500;

impl World {
    pub(super) fn probe(&self, node: usize) -> Option<Probe> {
        Some(self.machines[node - 1].node.borrow().as_ref()?.probe())
    }

    pub(super) fn admin(&self, node: usize) -> Option<Admin> {
        Some(self.machines[node - 1].node.borrow().as_ref()?.admin())
    }

    /// Ends a process until [`Self::start`].
    pub(super) fn stop(&mut self, node: usize, loses_power: bool) {
        self.end(node - 1, loses_power);
        self.processes[node - 1] = Process::Down(u64::MAX);
    }

    /// Starts a stopped node within a moment.
    pub(super) fn start(&mut self, node: usize) {
        self.processes[node - 1] = Process::Down(self.now_ms + self.rng.between(1, 500));
    }

    /// Starts an operator's command on a node. The receiver is closed if the node is down, or goes down.
    pub(super) fn command<T: 'static>(
        &self,
        node: usize,
        command: impl AsyncFnOnce(Admin) -> T + 'static,
    ) -> Receiver<T> {
        let admin = self.admin(node);
        let jobs = &self.machines[node - 1].jobs;
        match admin {
            Some(admin) => jobs.start(async move { command(admin).await }),
            None => tokio::sync::oneshot::channel().1,
        }
    }

    /// Waits for a job's result. `None` if its process has ended.
    pub(super) fn finish<T>(&mut self, what: &'static str, mut job: Receiver<T>) -> Result<Option<T>, Violation> {
        let end_ms = self.now_ms + END_LIMIT_MS;
        loop {
            match job.try_recv() {
                Err(TryRecvError::Empty) if self.now_ms < end_ms => self.step()?,
                Err(TryRecvError::Empty) => return Err(self.overdue(what, END_LIMIT_MS)),
                result => return Ok(result.ok()),
            }
        }
    }

    /// Waits until the status says that nothing is left to do.
    pub(super) fn await_settled(&mut self, nodes: &[usize]) -> Checked {
        let end_ms = self.now_ms + SETTLE_LIMIT_MS;
        loop {
            let job = self.command(nodes[0], async |admin| admin.overview.status().await);
            let status = self.finish("the status is shown", job)?;
            if status.as_ref().is_some_and(|status| status.settled) {
                return Ok(());
            }
            if self.now_ms >= end_ms {
                trace::line(&format!("{status:?}"));
                return Err(self.overdue("the cluster settles", SETTLE_LIMIT_MS));
            }
            self.pass(POLL_MS)?;
        }
    }
}
