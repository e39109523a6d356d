//! The input to append: an argument, a file or standard input.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::net::unix::pipe::Receiver;
use tokio::task::coop;

use crate::client::error::ClientError;

/// An opened input.
pub(super) struct Input {
    source: Source,
    /// The input's name in error messages.
    pub(super) name: PathBuf,
    /// The length in bytes, if known.
    pub(super) length: Option<u64>,
}

enum Source {
    Argument(io::Cursor<String>),
    /// A regular file or a device that always has more data, or ends.
    File(File),
    /// A pipe, a socket or a terminal. It stays in blocking mode, as other processes may share it, so the receiver
    /// only serves to wait for data.
    Pipe(File, Receiver),
}

/// The argument that means standard input.
const STANDARD_INPUT: &str = "-";

impl Input {
    /// Opens the argument `data`, the file, or standard input if there is neither.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(super) fn open(data: Option<&str>, file: Option<&Path>) -> Result<Self, ClientError> {
        match (data, file) {
            (Some(data), _) if data != STANDARD_INPUT => Ok(Self {
                source: Source::Argument(io::Cursor::new(data.to_owned())),
                name: PathBuf::from("the argument"),
                length: Some(data.len() as u64),
            }),
            (None, Some(path)) if path != Path::new(STANDARD_INPUT) => Self::from_file(path, File::open(path)),
            // Not through the standard library's buffer, as polling does not see the data in it.
            _ => Self::from_file(
                Path::new("standard input"),
                io::stdin().as_fd().try_clone_to_owned().map(File::from),
            ),
        }
    }

    fn from_file(name: &Path, file: io::Result<File>) -> Result<Self, ClientError> {
        let measured = file.and_then(|file| Ok((file.metadata()?, file)));
        let (metadata, file) = measured.map_err(|cause| ClientError::Input {
            path: name.to_owned(),
            cause,
        })?;
        // The system refuses to watch what never waits, such as /dev/null.
        let watched = (!metadata.is_file()).then(|| file.try_clone().and_then(Receiver::from_file_unchecked));
        let source = match watched {
            Some(Ok(receiver)) => Source::Pipe(file, receiver),
            _ => Source::File(file),
        };
        Ok(Self {
            source,
            name: name.to_owned(),
            length: metadata.is_file().then_some(metadata.len()),
        })
    }

    pub(super) fn is_argument(&self) -> bool {
        matches!(self.source, Source::Argument(_))
    }

    /// Waits for data, and returns its length, which is 0 at the end. Nothing is lost if the future is dropped.
    pub(super) async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // An input that never waits must not keep signals and keep-alives from being handled.
        coop::consume_budget().await;
        let Source::Pipe(file, receiver) = &self.source else {
            return self.read_now(buffer);
        };
        let mut read = read_ready(file, buffer);
        while read
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        {
            receiver.readable().await?;
            read = receiver.try_io(|| read_ready(file, buffer));
        }
        read
    }

    /// Like [`Self::read`], but fails with [`io::ErrorKind::WouldBlock`] instead of waiting.
    pub(super) fn read_now(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.source {
            Source::Argument(text) => text.read(buffer),
            Source::File(file) => file.read(buffer),
            Source::Pipe(file, _) => read_ready(file, buffer),
        }
    }
}

/// Reads only if that will not block.
fn read_ready(mut file: &File, buffer: &mut [u8]) -> io::Result<usize> {
    let mut wanted = [PollFd::new(&file, PollFlags::IN)];
    match rustix::io::retry_on_intr(|| poll(&mut wanted, Some(&Timespec::default())))? {
        0 => Err(io::ErrorKind::WouldBlock.into()),
        _ => file.read(buffer),
    }
}
