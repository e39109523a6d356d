//! Lets the simulation run a future on a host, and take its result.

use std::cell::RefCell;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, StreamExt as _};
use tokio::sync::{mpsc, oneshot};

/// The jobs of one host. They end with its process.
#[derive(Default)]
pub struct Jobs(RefCell<Option<mpsc::UnboundedSender<LocalBoxFuture<'static, ()>>>>);

impl Jobs {
    /// Starts a job. The receiver is closed if no process runs, or if it ends first.
    pub(crate) fn start<T: 'static>(&self, job: impl Future<Output = T> + 'static) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        if let Some(queue) = &*self.0.borrow() {
            let _ = queue.send(Box::pin(async move {
                let _ = sender.send(job.await);
            }));
        }
        result
    }

    /// Runs the jobs for ever.
    pub(crate) async fn serve(&self) {
        let (queue, mut jobs) = mpsc::unbounded_channel();
        self.0.replace(Some(queue));
        let jobs = stream::poll_fn(|context| jobs.poll_recv(context));
        jobs.for_each_concurrent(None, |job| job).await;
    }
}
