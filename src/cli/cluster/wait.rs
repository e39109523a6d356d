//! `--wait`: polls until nothing is missing, and reports on stderr whenever what is missing changes.

use std::time::Duration;

use tokio::time::sleep;

use crate::client::{ClientError, print_stderr};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Calls `poll` repeatedly, and returns the first response for which `pending` returns nothing.
///
/// # Errors
/// The first permanent error. Transient errors are reported, and polling goes on.
pub(super) async fn until<T>(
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
            print_stderr(format_args!("weir: {missing}"));
            printed = missing;
        }
        sleep(POLL_INTERVAL).await;
    }
}
