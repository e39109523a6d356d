//! Wakes a task only once the waking thread has done its other work.
//!
//! The first write in a queue would otherwise wake its consumer on an idle thread, which proposes it while the other writes of
//! the same request are still being queued. Yielding in the consumer does not help, as that thread has nothing else to run.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::task::coop::unconstrained;
use tokio::task::yield_now;

/// A waker of one task.
pub(super) struct LateWaker(Waker);

impl LateWaker {
    /// For the task that calls this.
    pub(super) async fn of_task() -> Self {
        let task = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        Self(Arc::new(Deferred(task)).into())
    }

    /// Waits for `event`, which wakes the task late if `is_late`. The event must not yield.
    pub(super) async fn wait<T>(&self, event: impl Future<Output = T>, is_late: bool) -> T {
        if !is_late {
            return event.await;
        }
        // Cooperative scheduling would defer this waker, and the runtime cannot defer another one while it wakes those.
        let mut event = pin!(unconstrained(event));
        poll_fn(|_| event.as_mut().poll(&mut Context::from_waker(&self.0))).await
    }
}

struct Deferred(Waker);

impl Wake for Deferred {
    /// Yields in the task's name, so that this thread's scheduler wakes it after the tasks that are ready here.
    fn wake(self: Arc<Self>) {
        if pin!(yield_now()).poll(&mut Context::from_waker(&self.0)).is_ready() {
            self.0.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    /// How many of ten writers that are ready together have queued when the consumer runs.
    async fn first_batch(is_late: bool) -> usize {
        let (sender, mut queue) = mpsc::unbounded_channel();
        let consumer = tokio::spawn(async move {
            for _ in 0..10 {
                let sender = sender.clone();
                tokio::spawn(async move { sender.send(()) });
            }
            LateWaker::of_task().await.wait(queue.recv(), is_late).await;
            1 + queue.len()
        });
        consumer.await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn late_wake_follows_ready_tasks() {
        assert!(first_batch(false).await < 10);
        assert_eq!(first_batch(true).await, 10);
    }

    #[tokio::test]
    async fn late_wake_works_outside_runtime() {
        let (sender, mut queue) = mpsc::unbounded_channel();
        tokio::spawn(async move { std::thread::spawn(move || sender.send(7)) });
        assert_eq!(LateWaker::of_task().await.wait(queue.recv(), true).await, Some(7));
    }
}
