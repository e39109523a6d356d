//! The input to append: an argument, a file or standard input.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::client::error::ClientError;

/// An input that can detect a pause of its writer.
pub(super) trait Input: Read {
    /// Waits until there is more to read, or the input ends. Returns false if nothing arrived by `deadline`.
    fn wait_readable(&self, deadline: Instant) -> bool;
}

impl<I: Input + ?Sized> Input for Box<I> {
    fn wait_readable(&self, deadline: Instant) -> bool {
        (**self).wait_readable(deadline)
    }
}

/// An argument is always complete.
impl Input for io::Cursor<String> {
    fn wait_readable(&self, _: Instant) -> bool {
        true
    }
}

/// A regular file always has more data, or ends.
impl Input for File {
    fn wait_readable(&self, deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(Instant::now());
        let timeout = Timespec {
            tv_sec: left.as_secs().try_into().unwrap_or(i64::MAX),
            tv_nsec: left.subsec_nanos().into(),
        };
        let mut wanted = [PollFd::new(self, PollFlags::IN)];
        // If polling fails, reading will report the error.
        poll(&mut wanted, Some(&timeout)).map_or(true, |ready| ready > 0)
    }
}

/// An opened input.
pub(super) struct OpenedInput {
    pub(super) input: Box<dyn Input>,
    /// The input's name in error messages.
    pub(super) name: PathBuf,
    /// The length in bytes, if known.
    pub(super) length: Option<u64>,
    /// Whether it is an argument.
    pub(super) is_argument: bool,
}

/// The argument that means standard input.
const STANDARD_INPUT: &str = "-";

/// Opens the argument `data`, the file, or standard input if there is neither.
///
/// # Errors
/// When it cannot be read.
pub(super) fn open(data: Option<&str>, file: Option<&Path>) -> Result<OpenedInput, ClientError> {
    match (data, file) {
        (Some(data), _) if data != STANDARD_INPUT => Ok(OpenedInput {
            input: Box::new(io::Cursor::new(data.to_owned())),
            name: PathBuf::from("the argument"),
            length: Some(data.len() as u64),
            is_argument: true,
        }),
        (None, Some(path)) if path != Path::new(STANDARD_INPUT) => from_file(path, File::open(path)),
        // Not through the standard library's buffer, as polling does not see the data in it.
        _ => from_file(
            Path::new("standard input"),
            io::stdin().as_fd().try_clone_to_owned().map(File::from),
        ),
    }
}

fn from_file(name: &Path, file: io::Result<File>) -> Result<OpenedInput, ClientError> {
    let measured = file.and_then(|file| Ok((file.metadata()?, file)));
    let (metadata, file) = measured.map_err(|cause| ClientError::Input {
        path: name.to_owned(),
        cause,
    })?;
    Ok(OpenedInput {
        input: Box::new(file),
        name: name.to_owned(),
        length: metadata.is_file().then_some(metadata.len()),
        is_argument: false,
    })
}

/// How long to wait for the beginning of JSON input. Another program may write it in several parts, and an error in any of
/// them should leave the stream unchanged.
pub(super) const JSON_START_TIMEOUT: Duration = Duration::from_millis(100);
