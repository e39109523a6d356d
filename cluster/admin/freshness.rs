//! Whether this node's copy of the control plane's state is up to date.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::Admin;
use crate::replicas::calls::group_status;

/// How long this node may take to apply what a voter has. That may never happen, if the entries were not committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

impl Admin {
    /// Whether [`Admin::states`] has every command that was acknowledged before this call.
    ///
    /// Such a command is in the logs of a majority of the meta group. So it is enough to have applied as many entries as any
    /// majority has logged. Unlike a read index, this needs no leader, and so goes on during an election.
    pub async fn confirm_state(&self) -> bool {
        let replica = self.commands.replica();
        let own = &replica.status();
        let voters: BTreeSet<u64> = own.voters.iter().flatten().copied().collect();
        let mut answers = FuturesUnordered::new();
        for voter in voters {
            answers.push(async move {
                let last_log = if voter == own.replica {
                    own.last_log
                } else {
                    group_status(&self.peers, 0, voter, *own.members.get(&voter)?)
                        .await?
                        .last_log
                };
                timeout(CATCH_UP_TIMEOUT, replica.applied(last_log)).await.ok()?.ok()?;
                Some(voter)
            });
        }
        let mut confirmed = BTreeSet::new();
        while let Some(answer) = answers.next().await {
            confirmed.extend(answer);
            if own
                .voters
                .iter()
                .all(|set| set.intersection(&confirmed).count() * 2 > set.len())
            {
                // Catching up may have shown that others vote by now.
                return replica.status().membership == own.membership;
            }
        }
        false
    }
}
