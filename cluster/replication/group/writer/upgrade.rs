//! Switches a group to the cluster's version. The switch is an entry in the group's log, so that every replica applies
//! each entry by the same rules.

use weir_proto::entry as pb;
use weir_proto::entry::proposal::Op;
use weir_protocol::Timestamp;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::Writer;
use crate::base::limits::COMMAND_ATTEMPT_TIMEOUT;
use crate::replication::group::faults::{AttemptError, not_proposed};
use crate::replication::group::host::replica::LocalReplica;

impl Writer {
    /// Switches the group, if the cluster runs a newer version than the group's rules. Must be called before anything
    /// is proposed: an entry that only the new rules know must come after the switch.
    pub(crate) async fn upgrade(&self, local: &LocalReplica) -> Result<(), AttemptError> {
        let version = self.host.context.versions.running();
        if version < OLDEST_SERVED_VERSION {
            // The meta group switches first.
            return Err(AttemptError::NotDone);
        }
        if local.machine.rules() >= version {
            return Ok(());
        }
        // Boxed, so that it does not enlarge the future of every write.
        Box::pin(self.switch(local, version)).await
    }

    async fn switch(&self, local: &LocalReplica, version: u32) -> Result<(), AttemptError> {
        let _upgrading = self.upgrading.lock().await;
        if local.machine.rules() >= version {
            return Ok(());
        }
        // After a restart, the log may have the switch and later times beyond what is applied. Stamped by the time of day,
        // another switch would move the steady clock.
        let catch_up = async {
            let index = local.replica.reader.read_index(None).await?;
            local.replica.observer.until_applied(index).await
        };
        match tokio::time::timeout(COMMAND_ATTEMPT_TIMEOUT, catch_up).await {
            Ok(Ok(())) if local.machine.rules() >= version => return Ok(()),
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(not_proposed(&error)),
            Err(_) => return Err(AttemptError::NotDone),
        }
        let mut upgrade = pb::Batch {
            proposals: vec![pb::Proposal {
                op: Some(Op::Upgrade(pb::Upgrade { version })),
                ..pb::Proposal::default()
            }],
            ..pb::Batch::default()
        };
        let time = &self.host.context.time;
        let leader = local.lead_clock(time).await?;
        // Stamped like any other batch: the time of day would move a steady clock that is behind it.
        local.stamp(time, &mut upgrade);
        if !local.machine.has_own_clock() {
            // The group's own clock starts at this stamp.
            let at = Timestamp::from_millis(upgrade.at);
            let now_ms = time.monotonic_ms();
            local.clock.sync(leader, at, now_ms, now_ms);
        }
        let write = async {
            local
                .replica
                .writer
                .propose_as(Some(leader), &upgrade, None)
                .await?
                .await
        };
        match tokio::time::timeout(COMMAND_ATTEMPT_TIMEOUT, write).await {
            Ok(Ok(_)) => {
                tracing::info!(
                    group = self.host.id,
                    version,
                    "the group switched to the cluster's version"
                );
                Ok(())
            }
            // The caller's own command was not applied, whatever became of the switch.
            Ok(Err(error)) => Err(not_proposed(&error)),
            Err(_) => Err(AttemptError::NotDone),
        }
    }
}
