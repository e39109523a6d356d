//! Ties a client's connections to their owner. hyper runs each in a task that nothing else can end.

use hyper::rt::Executor;
use tokio::sync::watch;

/// Dropping it ends the tasks.
#[derive(Default)]
pub(crate) struct Tasks(watch::Sender<()>);

#[derive(Clone)]
pub(crate) struct Spawner(watch::Receiver<()>);

impl Tasks {
    pub(crate) fn spawner(&self) -> Spawner {
        Spawner(self.0.subscribe())
    }

    /// Returns once no task and no spawner is left.
    pub(crate) async fn finished(&self) {
        self.0.closed().await;
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Spawner {
    fn execute(&self, task: F) {
        let mut owner = self.0.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = task => {}
                _ = owner.changed() => {}
            }
        });
    }
}
