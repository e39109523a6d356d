//! Blocking reads and writes of large objects, in bounded memory.
//!
//! Requests run on a runtime of their own. So these calls work on any thread, as calls on files do.

use std::io::{self, Read, Write};
use std::sync::{LazyLock, mpsc};

use bytes::{Buf as _, Bytes};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt as _};
use tokio::runtime::{Builder, Runtime};

use crate::{BucketError, S3};

static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("bucket")
        .enable_all()
        .build()
});

/// A request in flight.
pub(crate) struct Pending<T>(mpsc::Receiver<object_store::Result<T>>);

pub(crate) fn start<T: Send + 'static>(
    request: impl Future<Output = object_store::Result<T>> + Send + 'static,
) -> io::Result<Pending<T>> {
    let runtime = RUNTIME.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
    let (sender, receiver) = mpsc::channel();
    runtime.spawn(async move { drop(sender.send(request.await)) });
    Ok(Pending(receiver))
}

impl<T> Pending<T> {
    pub(crate) fn wait(self) -> io::Result<T> {
        let result = self
            .0
            .recv()
            .map_err(|_| io::Error::other("a request to the bucket panicked"))?;
        Ok(result.map_err(BucketError::from)?)
    }
}

type Body = BoxStream<'static, object_store::Result<Bytes>>;

/// Reads an object. The library resumes a broken download if the object is unchanged.
pub(crate) struct Download {
    piece: Bytes,
    /// The next piece is fetched while the caller works on this one.
    next: Option<Pending<(Option<Bytes>, Body)>>,
}

impl Download {
    /// Also returns the object's size.
    pub(crate) fn open(s3: &S3, key: &str) -> io::Result<(Self, u64)> {
        let (store, path) = (s3.store.clone(), s3.url.key(key)?);
        let response = start(async move { store.get(&path).await })?.wait()?;
        let size = response.meta.size;
        let (piece, next) = (Bytes::new(), Some(Self::fetch(response.into_stream())?));
        Ok((Self { piece, next }, size))
    }

    fn fetch(mut body: Body) -> io::Result<Pending<(Option<Bytes>, Body)>> {
        start(async move { Ok((body.next().await.transpose()?, body)) })
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some((Some(piece), body)) = self.next.take().map(Pending::wait).transpose()? else {
                return Ok(0);
            };
            (self.piece, self.next) = (piece, Some(Self::fetch(body)?));
        }
        let bytes = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..bytes]);
        Ok(bytes)
    }
}

/// S3 takes at most so many parts.
const MAX_PARTS: usize = 10_000;

/// The size of the part with this index. Some servers want equal parts, so they grow only beyond 31 GiB, to reach 2.4 TiB.
fn part_bytes(index: usize) -> usize {
    (16 << 20) << (index / 1000).saturating_sub(1).min(5)
}

/// Writes an object: with one request if it is small, and otherwise in parts. Holds two parts at most.
pub(crate) struct Upload {
    s3: S3,
    path: Path,
    buffer: Vec<u8>,
    multipart: Option<Box<dyn MultipartUpload>>,
    parts: usize,
    last_part: Option<Pending<()>>,
}

impl Upload {
    pub(crate) fn new(s3: &S3, key: &str) -> io::Result<Self> {
        Ok(Self {
            s3: s3.clone(),
            path: s3.url.key(key)?,
            buffer: Vec::new(),
            multipart: None,
            parts: 0,
            last_part: None,
        })
    }

    fn send_part(&mut self) -> io::Result<()> {
        if self.parts == MAX_PARTS {
            return Err(io::Error::other("it is larger than an object can be"));
        }
        self.flush()?;
        let (store, path) = (self.s3.store.clone(), self.path.clone());
        let multipart = match &mut self.multipart {
            Some(multipart) => multipart,
            none => none.insert(start(async move { store.put_multipart(&path).await })?.wait()?),
        };
        self.last_part = Some(start(multipart.put_part(std::mem::take(&mut self.buffer).into()))?);
        self.parts += 1;
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        if self.multipart.is_some() && !self.buffer.is_empty() {
            self.send_part()?;
        }
        self.flush()?;
        let (store, path, data) = (
            self.s3.store.clone(),
            self.path.clone(),
            std::mem::take(&mut self.buffer),
        );
        let multipart = self.multipart.take();
        let finished = start(async move {
            let Some(mut multipart) = multipart else {
                return store.put(&path, data.into()).await;
            };
            let completed = multipart.complete().await;
            if completed.is_err() {
                let _ = multipart.abort().await;
            }
            completed
        });
        finished?.wait().map(drop)
    }
}

impl Write for Upload {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == part_bytes(self.parts) {
            self.send_part()?;
        }
        let room = part_bytes(self.parts) - self.buffer.len();
        self.buffer.reserve_exact(room);
        let taken = &data[..data.len().min(room)];
        self.buffer.extend_from_slice(taken);
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.last_part.take().map_or(Ok(()), Pending::wait)
    }
}

impl Drop for Upload {
    /// The parts of an unfinished upload are invisible, but they are billed.
    fn drop(&mut self) {
        let _ = self.flush();
        if let Some(mut multipart) = self.multipart.take() {
            let _ = start(async move { multipart.abort().await }).and_then(Pending::wait);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_to_the_limits_of_s3() {
        let sizes: Vec<u64> = (0..MAX_PARTS).map(|index| part_bytes(index) as u64).collect();
        assert!(sizes.iter().all(|size| (5 << 20..=5 << 30).contains(size)));
        assert!(sizes[..2000].iter().all(|size| *size == sizes[0]));
        assert!((2 << 40..5 << 40).contains(&sizes.iter().sum::<u64>()));
    }
}
