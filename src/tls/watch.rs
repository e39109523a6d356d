//! Watches files by polling. Unlike change notifications, this also works for network mounts and for the symbolic
//! links that Kubernetes swaps.

use std::time::Duration;

/// How often watched files are read.
pub const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How long changed files must stay the same before they are used. A file may be read while it is written, and a
/// certificate and its key may be replaced one after the other.
const SETTLE_TIME: Duration = Duration::from_millis(300);

/// Reads a set of files with `read`. Returns `None` if their contents are still `known`. Otherwise blocks until they
/// have stopped changing, and returns the new contents.
pub fn read_if_changed<T: PartialEq, E>(
    known: Option<&T>,
    mut read: impl FnMut() -> Result<T, E>,
) -> Result<Option<T>, E> {
    let mut contents = read()?;
    while known != Some(&contents) {
        std::thread::sleep(SETTLE_TIME);
        let previous = std::mem::replace(&mut contents, read()?);
        if previous == contents {
            return Ok(Some(contents));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settled_changes_are_returned() {
        let poll = |reads: &[Result<&'static str, ()>]| {
            let mut reads = reads.iter();
            read_if_changed(Some(&"old"), || *reads.next().unwrap())
        };
        assert_eq!(poll(&[Ok("old")]), Ok(None));
        assert_eq!(poll(&[Ok("ne"), Ok("new"), Ok("new")]), Ok(Some("new")));
        assert_eq!(poll(&[Ok(""), Ok("old")]), Ok(None));
        assert_eq!(poll(&[Ok("new"), Err(())]), Err(()));
    }
}
