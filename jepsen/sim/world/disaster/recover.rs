//! The operator's recovery, and kills in each of its steps.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::oneshot::Receiver;
use weir_admin_api::recovery::RecoveryRequest;
use weir_cluster::{AdminError, RecoveryReport};

use super::super::{END_LIMIT_MS, World};
use crate::disaster::ledger::{Progress, Recovery};
use crate::invariant::{Checked, Violation, violated};
use crate::trace;

/// How long an operator repeats a command that fails. If the driver is killed, survivors refuse another one for 30 s.
const RETRY_LIMIT_MS: u64 = 120_000;
const RETRY_PAUSE_MS: u64 = 2_000;

/// The steps that the furthest survivor may be in, with the names that kills in them have.
const STEPS: [&str; 4] = ["kill-frozen", "kill-slots", "kill-forks", "kill-subscriptions"];

/// What the operator wants of a recovery, and what the simulation knows about it.
#[derive(Default)]
pub(super) struct Task {
    pub(super) site: usize,
    pub(super) survivors: Vec<usize>,
    pub(super) request: RecoveryRequest,
    /// See [`Recovery::complete_until_ms`]. `None` if no volume has gone back, so that the survivors' indexes tell.
    pub(super) complete_until_ms: Option<u64>,
    /// See [`Recovery::old_nodes`].
    pub(super) old_nodes: BTreeSet<usize>,
}

type Response = Result<RecoveryReport, AdminError>;

impl World {
    /// Recovers, and waits until all survivors serve.
    pub(super) fn recover(&mut self, task: &Task) -> Checked {
        let end_ms = self.now_ms + RETRY_LIMIT_MS;
        let mut kills = *self.rng.pick(&[0, 1, 1, 2]);
        loop {
            let is_interrupted = kills > 0;
            let failure = match self.attempt(task, is_interrupted)? {
                // A recovery that was applied completes by itself, but the operator may lose patience.
                Ok(count) if !is_interrupted || self.rng.chance(60) => return self.await_recovered(task, count),
                Ok(_) => "it was interrupted".to_owned(),
                Err(failure) => failure,
            };
            trace::line(&format!("the recovery is repeated: {failure}"));
            if self.now_ms >= end_ms {
                return Err(violated("a recovery can be repeated", failure));
            }
            kills -= u32::from(is_interrupted);
            self.pass(RETRY_PAUSE_MS)?;
        }
    }

    /// Makes a dry run, and then accepts what it says. Returns the recovery's number, or why it has failed.
    fn attempt(&mut self, task: &Task, is_interrupted: bool) -> Result<Result<u64, String>, Violation> {
        self.until("the survivors open", END_LIMIT_MS, |world| {
            task.survivors.iter().all(|node| world.admin(*node).is_some())
        })?;
        let driver = *self.rng.pick(&task.survivors);
        let mut request = task.request.clone();
        request.dry_run = true;
        let job = self.request_recovery(driver, &request);
        let planned = match flatten(self.finish("a dry run ends", job)?) {
            Ok(planned) if planned.plan.survivors.len() == task.survivors.len() => planned,
            Ok(planned) => return Ok(Err(format!("its survivors are {:?}", planned.plan.survivors))),
            Err(failure) => return Ok(Err(failure)),
        };
        let mut surviving = Progress::default();
        if task.complete_until_ms.is_none() {
            self.add_progress(&task.survivors, &mut surviving);
            surviving.state = self.latest_state(task.site);
        }
        request.dry_run = false;
        request.lost_nodes.clone_from(&planned.plan.lost_nodes);
        request.drop_groups.clone_from(&planned.dropped_groups);
        let job = self.request_recovery(driver, &request);
        if is_interrupted {
            self.interrupt(task, driver, planned.count, &job)?;
        }
        let response = flatten(self.finish("a recovery is applied or refused", job)?);
        // Without a response, the operator has seen only the dry run.
        let plan = &response.as_ref().unwrap_or(&planned).plan;
        trace::line(&format!("the plan was {:?}", plan.groups));
        self.count("dropped-groups", plan.dropped_groups().len() as u64);
        let rebuilt = plan.groups.iter().filter(|group| group.from_parent.is_some());
        self.count("groups-from-parents", rebuilt.count() as u64);
        let recovery = Recovery {
            at_ms: self.now_ms,
            state: Arc::new(plan.state.clone()),
            losses: plan.groups.iter().map(|group| (group.group, group.loss)).collect(),
            surviving,
            complete_until_ms: task.complete_until_ms.unwrap_or_default(),
            old_nodes: task.old_nodes.clone(),
        };
        let ledger = &self.sites[task.site].clients.ledger;
        ledger.borrow_mut().recoveries.push(recovery);
        Ok(response.map(|report| report.count))
    }

    fn request_recovery(&self, driver: usize, request: &RecoveryRequest) -> Receiver<Response> {
        trace::line(&format!("n{driver} is asked for {request:?}"));
        let request = request.clone();
        self.command(driver, async |admin| admin.recovery.recover(request).await)
    }

    /// Kills the driver or another survivor in one step of the recovery with this number.
    fn interrupt(&mut self, task: &Task, driver: usize, count: u64, job: &Receiver<Response>) -> Checked {
        let step = self.rng.below(STEPS.len() as u64) as usize;
        self.until("the recovery takes its steps", END_LIMIT_MS, |world| {
            let mut steps = task.survivors.iter().map(|node| world.step_of(*node, count));
            let is_refused = !job.is_empty() && steps.clone().all(|reached| reached < Some(1));
            is_refused || steps.any(|reached| reached >= Some(step))
        })?;
        let delay_ms = self.rng.below(2) * self.rng.below(4 * self.plan.latency_ms.1);
        self.pass(delay_ms)?;
        let victim = *self.rng.pick(&task.survivors);
        let victim = if self.rng.chance(40) { driver } else { victim };
        let loses_power = self.rng.chance(40);
        trace::line(&format!("fault {} on n{victim}", STEPS[step]));
        self.count(STEPS[step], 1);
        self.alarms.expect_interruption();
        self.end(victim - 1, loses_power);
        Ok(())
    }

    /// The index in [`STEPS`] that a node has reached, or one beyond. `None` if it has not begun.
    fn step_of(&self, node: usize, count: u64) -> Option<usize> {
        let admin = self.admin(node)?;
        if admin.recovery.last().is_none_or(|status| status.count < count) {
            return admin.recovery.refusal().map(|_| 0);
        }
        let step = admin.control.states().borrow().recovery_step();
        Some(step.map_or(STEPS.len(), |step| 1 + step as usize))
    }

    fn await_recovered(&mut self, task: &Task, count: u64) -> Checked {
        self.until("the recovery completes", END_LIMIT_MS, |world| {
            let has_recovered = |node: &usize| world.step_of(*node, count) == Some(STEPS.len()) && world.serves(*node);
            task.survivors.iter().all(has_recovered)
        })
    }
}

fn flatten(response: Option<Response>) -> Result<RecoveryReport, String> {
    let response = response.ok_or("the driver has ended")?;
    response.map_err(|error| error.to_string())
}
