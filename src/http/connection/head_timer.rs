//! The timer for the heads of one HTTP/1.1 connection's requests.
//!
//! hyper starts and cancels a timer for every request. Here they share one, which is moved only when it fires too early.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

#[derive(Clone, Default)]
pub(super) struct HeadTimer(Arc<Mutex<Option<Pin<Box<tokio::time::Sleep>>>>>);

struct Deadline(Instant, HeadTimer);

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Deadline(deadline.into(), self.clone()))
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }
}

impl Future for Deadline {
    type Output = ();

    /// Each deadline is later than the one before.
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self(deadline, HeadTimer(timer)) = &*self;
        let mut timer = timer.lock();
        let timer = timer.get_or_insert_with(|| Box::pin(sleep_until(*deadline)));
        loop {
            ready!(timer.as_mut().poll(cx));
            if timer.deadline() >= *deadline {
                return Poll::Ready(());
            }
            timer.as_mut().reset(*deadline);
        }
    }
}

impl Sleep for Deadline {}
