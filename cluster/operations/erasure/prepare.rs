//! Has the groups remove all that they still keep of what is deleted.

use tokio::time::{Instant, sleep};

use super::error::{EraseError, retried};
use super::pending::await_drops;
use super::{Eraser, POLL_INTERVAL, STEP_TIMEOUT, catch_up, concurrently};
use crate::features::retention::{free_unpinned, has_policy_scans};
use crate::features::subscription::Service;
use crate::replication::group::Group;

/// The result of a preparation.
#[derive(Default)]
pub(super) struct Prepared {
    pub(super) errors: Vec<String>,
    /// Whether it has released the sources of forks that were never created.
    pub(super) has_released: bool,
}

impl Eraser {
    pub(super) async fn prepare(&self, subscriptions: &Service) -> Prepared {
        let streams = &subscriptions.streams;
        let mut prepared = Prepared::default();

        let releases = self.hosted().into_iter().map(|(group, _)| async move {
            let release = || async { Ok(streams.forks.release_orphans(&group).await?) };
            (group.id(), retried(release).await)
        });
        for (group, result) in concurrently(releases.collect()).await {
            match result {
                Ok(has_released) => prepared.has_released |= has_released,
                Err(error) => prepared.errors.push(format!("group {group}: {error}")),
            }
        }

        let dropped = await_drops(&streams.router).await;

        let cleanups = self
            .hosted()
            .into_iter()
            .map(|(group, _)| async move { (group.id(), retried(|| forget_deleted(subscriptions, &group)).await) });
        for (group, result) in concurrently(cleanups.collect()).await {
            if let Err(error) = result {
                prepared.errors.push(format!("group {group}: {error}"));
            }
        }
        if let Err(error) = dropped {
            prepared.errors.push(error.to_string());
        }
        prepared
    }
}

/// Has a group remove what its policies, pins and subscriptions still keep of what is deleted.
async fn forget_deleted(subscriptions: &Service, group: &Group) -> Result<(), EraseError> {
    catch_up(group).await?;
    let began = Instant::now();
    while has_policy_scans(group).await {
        if began.elapsed() >= STEP_TIMEOUT {
            return Err(EraseError::Prevented("a changed policy is still being applied"));
        }
        sleep(POLL_INTERVAL).await;
    }
    free_unpinned(group).await?;
    Ok(subscriptions.forget_deleted(group).await?)
}
