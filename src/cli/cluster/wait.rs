//! `--wait`: polls until nothing is missing, and reports on stderr whenever what is missing changes. Copies and splits
//! get a progress bar meanwhile.

use std::time::Duration;

use tokio::time::sleep;

use super::work::WorkBar;
use crate::client::{ApiClient, ClientError};
use crate::progress::ProgressLine;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Calls `poll` repeatedly, and returns the first response for which `pending` returns nothing.
///
/// # Errors
/// The first permanent error. Transient errors are reported, and polling goes on.
pub(super) async fn until<T>(
    client: &ApiClient,
    poll: impl AsyncFnMut() -> Result<T, ClientError>,
    pending: impl FnMut(&T) -> Option<String>,
) -> Result<T, ClientError> {
    let progress = ProgressLine::new();
    let bar = WorkBar::new(&progress, &["copy", "split"]);
    bar.during(client, poll_until(&progress, poll, pending)).await
}

async fn poll_until<T>(
    progress: &ProgressLine,
    mut poll: impl AsyncFnMut() -> Result<T, ClientError>,
    mut pending: impl FnMut(&T) -> Option<String>,
) -> Result<T, ClientError> {
    let mut printed = String::new();
    loop {
        let missing = match poll().await {
            Ok(response) => match pending(&response) {
                None => return Ok(response),
                Some(missing) => missing,
            },
            Err(error) if error.is_transient() => error.to_string(),
            Err(error) => return Err(error),
        };
        if missing != printed {
            progress.note(&missing);
            printed = missing;
        }
        sleep(POLL_INTERVAL).await;
    }
}
