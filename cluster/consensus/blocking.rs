//! Runs blocking calls on separate threads, so that they do not block the runtime.
//!
//! A node's platform may bring an [`Executor`] in place of threads. It belongs to the node's runtime, as timers do, and callers cannot
//! tell which one runs their calls.

use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::rc::Rc;

use bytes::{BufMut as _, Bytes, BytesMut};
use prost::Message;
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, oneshot};

/// The most calls of [`blocking_write`] at a time. Each may hold up a few other calls for the same store.
const MAX_WRITES: usize = 16;

static WRITE_TURNS: Semaphore = Semaphore::const_new(MAX_WRITES);

/// A call that may block. It returns what delivers its result, so that a simulation can let the call's time pass in between.
pub type Call = Box<dyn FnOnce() -> Box<dyn FnOnce() + Send> + Send>;

/// Runs each call once, now or later.
pub type Executor = Rc<dyn Fn(Call)>;

thread_local! {
    /// Several runtimes can share a thread.
    static EXECUTORS: RefCell<Vec<(runtime::Id, Executor)>> = const { RefCell::new(Vec::new()) };
}

/// Gives the further blocking calls of the current runtime, which must have a single thread, to `executor`.
pub fn set_executor(executor: Executor) {
    EXECUTORS.with_borrow_mut(|executors| executors.push((Handle::current().id(), executor)));
}

fn executor() -> Option<Executor> {
    EXECUTORS.with_borrow(|executors| {
        let (_, executor) = executors.iter().rfind(|(id, _)| *id == Handle::current().id())?;
        Some(Rc::clone(executor))
    })
}

/// Separates a call from its result. tokio's code for a task is large, and would otherwise be compiled once per caller.
fn prepare<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> (Call, impl Future<Output = io::Result<T>>) {
    let (done, result) = oneshot::channel();
    let call: Call = Box::new(move || {
        let value = run();
        Box::new(move || drop(done.send(value)))
    });
    let result = async move {
        result
            .await
            .map_err(|_| io::Error::other("a blocking call panicked, or was cancelled"))
    };
    (call, result)
}

/// Up to this many bytes, work runs inline, because passing it to another thread takes as long.
const MAX_INLINE_BYTES: usize = 512 * 1024;

/// Runs work that touches each of `bytes` bytes, such as copying them. A large amount runs on another thread, so that it
/// does not delay other tasks.
///
/// # Errors
/// When the work panics on another thread.
pub async fn by_size<T: Send + 'static>(bytes: usize, run: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    if bytes <= MAX_INLINE_BYTES {
        Ok(run())
    } else {
        blocking(run).await
    }
}

/// Encodes a message after `head`. A large message is copied on another thread.
///
/// # Errors
/// When this panics.
pub async fn encoded<M: Message + Clone + 'static>(head: &'static [u8], message: &M) -> io::Result<Bytes> {
    fn encode(head: &[u8], message: &impl Message, bytes: usize) -> Bytes {
        let mut buffer = BytesMut::with_capacity(bytes);
        buffer.put_slice(head);
        // `encode` would compute the length once more.
        message.encode_raw(&mut buffer);
        buffer.freeze()
    }
    let bytes = head.len() + message.encoded_len();
    if bytes <= MAX_INLINE_BYTES {
        return Ok(encode(head, message, bytes));
    }
    // A cheap clone: the large parts are shared.
    let message = message.clone();
    blocking(move || encode(head, &message, bytes)).await
}

/// Starts a call at once. The future returns its result. Must be called within a runtime.
///
/// # Errors
/// When the call panics.
pub fn blocking<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = io::Result<T>> {
    let (call, result) = prepare(run);
    start(call);
    result
}

fn start(call: Call) {
    match executor() {
        Some(executor) => executor(call),
        None => drop(tokio::task::spawn_blocking(move || call()())),
    }
}

/// Like [`blocking`], for a long write, which may also hang with its disk. Only a few of them run at a time, so that any number
/// of stores leave threads for reads. The call is made even if the future is dropped.
///
/// # Errors
/// When the call panics.
pub fn blocking_write<T: Send + 'static>(
    run: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> {
    let task = tokio::spawn(async move {
        let _turn = WRITE_TURNS.acquire().await;
        blocking(run).await
    });
    async move { task.await.map_err(io::Error::other)? }
}

/// Like [`blocking`], but on a new thread. For long calls that must not occupy a thread of the runtime's pool.
///
/// # Errors
/// When the thread cannot be started. The future fails when the call panics.
pub fn on_its_own_thread<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<impl Future<Output = io::Result<T>>> {
    let (call, result) = prepare(run);
    match executor() {
        Some(executor) => executor(call),
        None => drop(
            std::thread::Builder::new()
                .name(name.to_owned())
                .spawn(move || call()())?,
        ),
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::runtime::Builder;
    use weir_proto::entry::Payload;

    use super::*;

    #[test]
    fn waiting_writes_leave_a_thread_for_reads() {
        let mut builder = Builder::new_current_thread();
        builder.max_blocking_threads(MAX_WRITES + 1).enable_time();
        builder.build().unwrap().block_on(async {
            let (releases, waits): (Vec<_>, Vec<_>) = (0..2 * MAX_WRITES).map(|_| mpsc::channel::<()>()).unzip();
            let writes = Vec::from_iter(waits.into_iter().map(|wait| blocking_write(move || wait.recv())));
            tokio::task::yield_now().await;
            let read = tokio::time::timeout(std::time::Duration::from_secs(60), blocking(|| ()));
            assert!(read.await.is_ok());
            drop(releases);
            for write in writes {
                assert_eq!(write.await.unwrap(), Err(mpsc::RecvError));
            }
        });
    }

    /// The only thread for blocking calls is busy, so large work must wait.
    #[test]
    fn large_message_is_encoded_on_another_thread() {
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            let (release, released) = mpsc::channel::<()>();
            let busy = tokio::task::spawn_blocking(move || released.recv());
            let message = |bytes| Payload {
                data: vec![7; bytes].into(),
                ..Payload::default()
            };
            let small = message(1000);
            let large = message(2 * MAX_INLINE_BYTES);
            assert_eq!(encoded(&[], &small).await.unwrap(), small.encode_to_vec());
            let mut copied = std::pin::pin!(encoded(&[1], &large));
            let mut seen = std::pin::pin!(by_size(large.data.len(), || 2));
            assert!(futures_util::poll!(&mut copied).is_pending());
            assert!(futures_util::poll!(&mut seen).is_pending());
            drop(release);
            assert!(busy.await.unwrap().is_err());
            assert_eq!(copied.await.unwrap(), [vec![1], large.encode_to_vec()].concat());
            assert_eq!(seen.await.unwrap(), 2);
        });
    }
}
