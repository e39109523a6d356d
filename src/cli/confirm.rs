//! Asks before a command drops data.

use std::io::{self, IsTerminal as _, Write as _};

use crate::client::ClientError;

/// Returns once the user has agreed.
///
/// # Errors
/// On any answer but yes, and without a terminal: input from a script does not count as confirmation.
pub(crate) fn confirm(question: &str) -> Result<(), ClientError> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        let reason = "nothing was changed: there is no terminal to confirm on; add --yes to proceed";
        return Err(ClientError::Argument(reason.to_owned()));
    }
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    let is_read = io::stdin().read_line(&mut answer).is_ok();
    if is_read && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        Ok(())
    } else {
        Err(ClientError::Cancelled)
    }
}
