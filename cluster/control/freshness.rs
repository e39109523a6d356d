//! Whether this node's copy of the control plane's state is up to date.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::Commands;
use crate::replication::replicas::calls::group_status;

/// How long this node may take to apply a voter's log. That may never happen, if the entries were not committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

impl Commands {
    /// Whether this node's state has every command that was acknowledged before this call.
    ///
    /// Such a command is in the logs of a majority of the meta group. So it is enough to have applied as many entries as any
    /// majority has logged. Unlike a read index, this needs no leader, and so works during an election.
    pub(crate) async fn confirm_state(&self) -> bool {
        let replica = self.replica();
        let status = &replica.observer.status();
        let voters: BTreeSet<u64> = status.voters.iter().flatten().copied().collect();
        let mut confirmations = FuturesUnordered::new();
        for voter in voters {
            confirmations.push(async move {
                let last_log = if voter == status.replica {
                    status.last_log
                } else {
                    let node = *status.members.get(&voter)?;
                    let remote = group_status(&self.peers, 0, voter, node).await?;
                    remote.last_log
                };
                timeout(CATCH_UP_TIMEOUT, replica.observer.until_applied(last_log))
                    .await
                    .ok()?
                    .ok()?;
                Some(voter)
            });
        }
        let mut confirmed = BTreeSet::new();
        while let Some(confirmation) = confirmations.next().await {
            if let Some(voter) = confirmation {
                confirmed.insert(voter);
            }
            let is_majority = |voters: &BTreeSet<u64>| voters.intersection(&confirmed).count() * 2 > voters.len();
            if status.voters.iter().all(is_majority) {
                // Catching up may have applied a change of the voters.
                return replica.observer.status().membership == status.membership;
            }
        }
        false
    }
}
