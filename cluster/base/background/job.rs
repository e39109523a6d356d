//! Runs a node's long jobs, such as scrubs and erasures: periodically, and when an operator asks.
//!
//! A job consists of parts, and keeps on disk when each was last done. So a periodic run does only what is due, and resumes after
//! a restart. A requested run does all parts. Requests are in memory: they survive a panic of the job, but not the process.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use weir_consensus::raft::next_round;

use super::Supervisor;

/// How soon a runner notices that a periodic run is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After a failed run, the next periodic one waits for this many times as long as the failed one took.
const PAUSES_PER_FAILURE: u32 = 4;

/// How many requests a node keeps per job.
const MAX_REQUESTS: usize = 32;

/// A long job. It has one run at a time. After a panic, it restarts from a clone of its initial state.
pub(crate) trait Job: Clone + Send + 'static {
    /// What a requested run reports.
    type Progress: Clone + Default + Send + 'static;

    /// The name of its task.
    const NAME: &'static str;

    /// Whether a request may cancel a periodic run. Otherwise the request waits for its end.
    const IS_CANCEL_SAFE: bool;

    /// The pause between periodic runs; `None` while it runs only on request.
    fn check_interval(&self) -> Option<Duration>;

    /// Does the parts that are due.
    fn run_due(&mut self) -> impl Future<Output = RunResult> + Send;

    /// Does all parts, and reports through [`Requests::update`].
    fn run_all(&mut self) -> impl Future<Output = RunResult> + Send;
}

/// Whether the runner should back off after a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunResult {
    Done,
    Failed,
}

/// An operator's request for a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Request<P> {
    pub(crate) id: u64,
    has_begun: bool,
    pub(crate) is_done: bool,
    pub(crate) progress: P,
}

/// The requests for one job. Each gets a run that begins after it has arrived.
#[derive(Default)]
pub(crate) struct Requests<P> {
    /// Ordered from oldest to newest.
    queue: Mutex<VecDeque<Request<P>>>,
    added: Notify,
}

impl<P: Clone + Default> Requests<P> {
    /// Queues a run unless this id is known, and returns the request. While the queue is full, the caller has to retry.
    pub(crate) fn submit(&self, id: u64) -> Request<P> {
        let mut queue = self.queue.lock();
        if let Some(existing) = queue.iter().find(|request| request.id == id) {
            return existing.clone();
        }
        if queue.len() == MAX_REQUESTS {
            queue.pop_front_if(|oldest| oldest.is_done);
        }
        let request = Request {
            id,
            ..Request::default()
        };
        if queue.len() < MAX_REQUESTS {
            queue.push_back(request.clone());
            self.added.notify_one();
        }
        request
    }

    /// Queues a run, unless one is queued that has not begun. For a job whose requests have no ids.
    pub(crate) fn submit_next(&self) {
        let id = match self.queue.lock().back() {
            Some(newest) if !newest.has_begun => return,
            Some(newest) => newest.id + 1,
            None => 0,
        };
        self.submit(id);
    }

    /// Reads the running request, or else the last one. It does not change during `read`.
    pub(crate) fn with_current<T>(&self, read: impl FnOnce(Option<&Request<P>>) -> T) -> T {
        read(current(&mut self.queue.lock()).as_deref())
    }

    /// Changes the progress of the running request, or else that of the last one.
    pub(crate) fn update(&self, change: impl FnOnce(&mut P)) {
        if let Some(request) = current(&mut self.queue.lock()) {
            change(&mut request.progress);
        }
    }

    fn has_pending(&self) -> bool {
        self.queue.lock().iter().any(|request| !request.is_done)
    }

    async fn pending(&self) {
        while !self.has_pending() {
            self.added.notified().await;
        }
    }

    /// Returns whether there is a request to run.
    fn begin_next(&self) -> bool {
        match current(&mut self.queue.lock()) {
            Some(request) if !request.is_done => {
                request.has_begun = true;
                true
            }
            _ => false,
        }
    }

    fn finish_running(&self) {
        if let Some(request) = current(&mut self.queue.lock()) {
            request.is_done = true;
        }
    }
}

/// The oldest request that is not done, or else the newest.
fn current<P>(queue: &mut VecDeque<Request<P>>) -> Option<&mut Request<P>> {
    match queue.iter().position(|request| !request.is_done) {
        Some(index) => queue.get_mut(index),
        None => queue.back_mut(),
    }
}

impl Supervisor {
    /// Runs a job in the background.
    pub(crate) fn spawn_job<J: Job>(&self, job: J, requests: Arc<Requests<J::Progress>>) {
        self.spawn(J::NAME, (job, requests), |(job, requests)| run(job, requests));
    }
}

async fn run<J: Job>(mut job: J, requests: Arc<Requests<J::Progress>>) {
    let mut ended_at = Instant::now();
    let mut backoff = Duration::ZERO;
    loop {
        let began = Instant::now();
        let is_due = job
            .check_interval()
            .is_some_and(|interval| ended_at.elapsed() >= interval.max(backoff));
        let result = if requests.begin_next() {
            let result = job.run_all().await;
            requests.finish_running();
            result
        } else if is_due {
            tokio::select! {
                biased;
                () = requests.pending(), if J::IS_CANCEL_SAFE => continue,
                result = job.run_due() => result,
            }
        } else {
            let _ = timeout_at(next_round(POLL_INTERVAL), requests.pending()).await;
            continue;
        };
        ended_at = Instant::now();
        backoff = match result {
            RunResult::Done => Duration::ZERO,
            RunResult::Failed => began.elapsed() * PAUSES_PER_FAILURE,
        };
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(60);
    const RUN_TIME: Duration = Duration::from_secs(100);
    const MARGIN: Duration = Duration::from_secs(5);

    /// Logs the start and the end of each run.
    #[derive(Clone)]
    struct Logged<const IS_CANCEL_SAFE: bool> {
        log: Arc<Mutex<Vec<&'static str>>>,
        requests: Arc<Requests<u32>>,
        result: RunResult,
        panics_once: bool,
    }

    impl<const IS_CANCEL_SAFE: bool> Logged<IS_CANCEL_SAFE> {
        fn start(result: RunResult, panics_once: bool) -> Self {
            let job = Self {
                log: Arc::default(),
                requests: Arc::default(),
                result,
                panics_once,
            };
            Supervisor::default().spawn_job(job.clone(), Arc::clone(&job.requests));
            job
        }

        async fn run(&self, name: &'static str) -> RunResult {
            self.log.lock().push(name);
            assert!(!self.panics_once || self.log.lock().len() > 1, "planned");
            sleep(RUN_TIME).await;
            self.log.lock().push("end");
            self.result
        }

        async fn log_after(&self, time: Duration) -> String {
            sleep(time).await;
            self.log.lock().join(" ")
        }
    }

    impl<const IS_CANCEL_SAFE: bool> Job for Logged<IS_CANCEL_SAFE> {
        type Progress = u32;
        const NAME: &'static str = "test";
        const IS_CANCEL_SAFE: bool = IS_CANCEL_SAFE;

        fn check_interval(&self) -> Option<Duration> {
            Some(INTERVAL)
        }

        async fn run_due(&mut self) -> RunResult {
            self.run("due").await
        }

        async fn run_all(&mut self) -> RunResult {
            self.requests.update(|attempts| *attempts += 1);
            self.run("all").await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn request_cancels_periodic_run_if_safe() {
        let job = Logged::<true>::start(RunResult::Done, false);
        assert_eq!(job.log_after(INTERVAL + MARGIN).await, "due");
        job.requests.submit(1);
        assert_eq!(job.log_after(MARGIN).await, "due all");
    }

    #[tokio::test(start_paused = true)]
    async fn request_waits_for_periodic_run_otherwise() {
        let job = Logged::<false>::start(RunResult::Done, false);
        assert_eq!(job.log_after(INTERVAL + MARGIN).await, "due");
        job.requests.submit(1);
        assert_eq!(job.log_after(RUN_TIME).await, "due end all");
    }

    #[tokio::test(start_paused = true)]
    async fn each_id_gets_one_run() {
        let job = Logged::<false>::start(RunResult::Done, false);
        for id in [1, 2, 1] {
            assert!(!job.requests.submit(id).is_done);
        }
        assert_eq!(job.log_after(RUN_TIME + MARGIN).await, "all end all");
        assert!(job.requests.submit(1).is_done);
        assert!(!job.requests.submit(2).is_done);
        assert_eq!(job.log_after(RUN_TIME + MARGIN).await, "all end all end");
    }

    #[tokio::test(start_paused = true)]
    async fn requests_during_run_share_next_run() {
        let job = Logged::<false>::start(RunResult::Done, false);
        job.requests.submit_next();
        assert_eq!(job.log_after(MARGIN).await, "all");
        job.requests.submit_next();
        job.requests.submit_next();
        assert_eq!(job.log_after(2 * RUN_TIME + MARGIN).await, "all end all end");
    }

    #[tokio::test(start_paused = true)]
    async fn request_is_resumed_after_panic() {
        let job = Logged::<false>::start(RunResult::Done, true);
        job.requests.submit(1);
        assert_eq!(job.log_after(RUN_TIME + MARGIN).await, "all all end");
        let expected = Request {
            id: 1,
            has_begun: true,
            is_done: true,
            progress: 2,
        };
        assert_eq!(job.requests.submit(1), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn failure_delays_next_periodic_run() {
        let job = Logged::<false>::start(RunResult::Failed, false);
        let next_run = INTERVAL + RUN_TIME * (1 + PAUSES_PER_FAILURE);
        assert_eq!(job.log_after(next_run - MARGIN).await, "due end");
        assert_eq!(job.log_after(2 * MARGIN).await, "due end due");
    }

    #[test]
    fn full_queue_drops_only_finished_requests() {
        let requests = Requests::<u32>::default();
        let newest = || requests.queue.lock().back().map(|request| request.id);
        let last = MAX_REQUESTS as u64;
        for id in 1..=last + 1 {
            requests.submit(id);
        }
        assert_eq!(newest(), Some(last));
        requests.finish_running();
        requests.submit(last + 1);
        assert_eq!(newest(), Some(last + 1));
    }
}
