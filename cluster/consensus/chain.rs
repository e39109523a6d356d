//! Runs tasks that wake each other one after the other, on one thread.
//!
//! A write passes through dozens of tasks, each of which works for a few microseconds. tokio wakes another thread whenever a
//! task wakes two others, or more than three follow each other. That costs more than their work, and moves it to a cold cache.
//!
//! So a [`chained`] future that another one wakes is polled by the same task of tokio, as soon as the first has returned. Both
//! the queue and the length of such a chain are bounded. Whatever exceeds them goes to tokio, so a busy node uses all its threads.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::{self, Handle};
use tokio::task::coop::has_budget_remaining;

/// With more futures ready, another thread has enough to do.
const MAX_READY: usize = 8;

/// Futures that keep waking each other must not starve other tasks.
const MAX_POLLS: usize = 64;

thread_local! {
    static CHAIN: RefCell<TaskChain> = const { RefCell::new(TaskChain { runtime: None, ready: VecDeque::new() }) };
}

/// The chain of one thread.
struct TaskChain {
    /// Set while it runs. A simulation has many runtimes on one thread.
    runtime: Option<runtime::Id>,
    ready: VecDeque<Arc<Task>>,
}

/// A future that any chain of its runtime may poll.
struct Task {
    runtime: runtime::Id,
    state: Mutex<State>,
    /// Wakes the task of tokio that awaits the future.
    owner: AtomicWaker,
}

struct State {
    /// `None` while it is polled, and after its end.
    future: Option<BoxFuture<'static, ()>>,
    is_woken: bool,
    is_cancelled: bool,
}

/// Lets `future` run in chains. It must neither block nor rely on task-local values. Its output or its panic reaches the caller.
pub fn chained<F>(future: F) -> impl Future<Output = F::Output> + Send
where
    F: Future<Output: Send> + Send + 'static,
{
    let outcome = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&outcome);
    let future = AssertUnwindSafe(future).catch_unwind();
    let owner = Owner::new(future.map(move |ended| *slot.lock() = Some(ended)).boxed());
    poll_fn(move |cx| {
        owner.run(cx.waker());
        match outcome.lock().take() {
            Some(Ok(output)) => Poll::Ready(output),
            Some(Err(panic)) => resume_unwind(panic),
            None => Poll::Pending,
        }
    })
}

/// Spawns the tasks of an HTTP/2 connection as [`chained`] ones.
pub(crate) struct Executor;

impl hyper::rt::Executor<BoxFuture<'static, ()>> for Executor {
    fn execute(&self, future: BoxFuture<'static, ()>) {
        tokio::spawn(chained(future));
    }
}

/// Cancels its task when it is dropped.
struct Owner(Arc<Task>);

impl Owner {
    fn new(future: BoxFuture<'static, ()>) -> Self {
        let state = State {
            future: Some(future),
            is_woken: true,
            is_cancelled: false,
        };
        Self(Arc::new(Task {
            runtime: Handle::current().id(),
            state: Mutex::new(state),
            owner: AtomicWaker::new(),
        }))
    }

    /// Runs a chain that begins with this task.
    fn run(&self, waker: &Waker) {
        self.0.owner.register(waker);
        let outer = CHAIN.with_borrow_mut(|chain| chain.runtime.replace(self.0.runtime));
        self.0.poll();
        let mut polls = 1;
        while let Some(task) = CHAIN.with_borrow_mut(|chain| chain.ready.pop_front()) {
            let may_go_on = polls < MAX_POLLS && has_budget_remaining();
            if !may_go_on || task.poll() {
                task.owner.wake();
            }
            polls += 1;
        }
        CHAIN.with_borrow_mut(|chain| chain.runtime = outer);
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_cancelled = true;
        let future = state.future.take();
        // Dropping the future may wake it.
        drop(state);
        drop(future);
    }
}

impl Task {
    /// Polls the future if it is ready. Returns whether that has ended it.
    fn poll(self: &Arc<Self>) -> bool {
        let Some(mut future) = self.take_ready() else {
            return false;
        };
        let waker = Waker::from(Arc::clone(self));
        if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            return true;
        }
        let mut state = self.state.lock();
        if state.is_cancelled {
            return false;
        }
        state.future = Some(future);
        if state.is_woken {
            drop(state);
            self.schedule();
        }
        false
    }

    fn take_ready(&self) -> Option<BoxFuture<'static, ()>> {
        let mut state = self.state.lock();
        if !state.is_woken {
            return None;
        }
        let future = state.future.take()?;
        state.is_woken = false;
        Some(future)
    }

    fn schedule(self: &Arc<Self>) {
        let join = |chain: &RefCell<TaskChain>| {
            let mut chain = chain.borrow_mut();
            let may_join = chain.runtime == Some(self.runtime) && chain.ready.len() < MAX_READY;
            if may_join {
                chain.ready.push_back(Arc::clone(self));
            }
            may_join
        };
        // A thread that is ending has no chain.
        if CHAIN.try_with(join) != Ok(true) {
            self.owner.wake();
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let was_woken = std::mem::replace(&mut state.is_woken, true);
        // A future that is being polled is scheduled after that.
        if !was_woken && state.future.is_some() {
            drop(state);
            self.schedule();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, oneshot};
    use tokio::task::{JoinHandle, id, yield_now};

    use super::*;

    /// Spawns a chained task that calls `then` once it is woken.
    async fn waiting<T: Send + 'static>(then: fn() -> T) -> (oneshot::Sender<()>, JoinHandle<T>) {
        let (wake, woken) = oneshot::channel();
        let task = tokio::spawn(chained(woken.map(move |_| then())));
        yield_now().await;
        (wake, task)
    }

    #[tokio::test]
    async fn woken_futures_join_the_chain_until_it_is_full() {
        let waiting = futures_util::future::join_all((0..MAX_READY + 3).map(|_| waiting(id))).await;
        let (wakes, tasks): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
        let first = tokio::spawn(chained(async { drop(wakes) })).id();
        for (place, task) in tasks.into_iter().enumerate() {
            assert_eq!(task.await.unwrap() == first, place < MAX_READY);
        }
    }

    #[tokio::test]
    async fn panic_reaches_only_its_owner() {
        let (wake, task) = waiting::<()>(|| panic!("in a chain")).await;
        chained(async { drop(wake) }).await;
        assert!(task.await.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn restless_future_lets_others_run_and_can_be_cancelled() {
        let (alive, ended) = oneshot::channel::<()>();
        let task = tokio::spawn(chained(poll_fn(move |cx| {
            assert!(!alive.is_closed());
            cx.waker().wake_by_ref();
            Poll::<()>::Pending
        })));
        yield_now().await;
        task.abort();
        assert!(ended.await.is_err());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_wake_up_is_lost_between_threads() {
        let (first, mut last) = mpsc::channel(1);
        for _ in 0..20 {
            let (output, next) = mpsc::channel(1);
            let mut input = std::mem::replace(&mut last, next);
            tokio::spawn(chained(async move {
                while let Some(number) = input.recv().await {
                    output.send(number).await.unwrap();
                }
            }));
        }
        std::thread::spawn(move || (0..2000).try_for_each(|number| first.blocking_send(number)));
        for number in 0..2000 {
            assert_eq!(last.recv().await, Some(number));
        }
        assert_eq!(last.recv().await, None);
    }
}
