use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metrics_exporter_prometheus::PrometheusBuilder;
use parking_lot::Mutex;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// When something happened, in milliseconds since the test began.
#[derive(Clone)]
struct Times(Instant, Arc<Mutex<Vec<u128>>>);

impl Times {
    fn new() -> Self {
        Self(Instant::now(), Arc::default())
    }

    /// Returns how often it has happened.
    fn record(&self) -> usize {
        let mut times = self.1.lock();
        times.push(self.0.elapsed().as_millis());
        times.len()
    }

    fn get(&self) -> Vec<u128> {
        self.1.lock().clone()
    }
}

struct Group {
    id: u64,
    leads: AtomicBool,
    rounds: Times,
}

impl Leadership for Group {
    fn id(&self) -> u64 {
        self.id
    }

    fn leads(&self) -> bool {
        self.leads.load(Ordering::Relaxed)
    }
}

/// Two groups, whose rounds are `round(group, number of the round)`.
fn lead<F>(duty: Duty, round: impl Fn(u64, usize) -> F + Send + Sync + 'static) -> [Arc<Group>; 2]
where
    F: Future<Output = Duration> + Send + 'static,
{
    let groups = [1, 2].map(|id| {
        Arc::new(Group {
            id,
            leads: true.into(),
            rounds: Times::new(),
        })
    });
    let listed = groups.to_vec();
    let round = move |group: Arc<Group>| Some(round(group.id, group.rounds.record()));
    Supervisor::default().spawn_for_leaders(duty, move || listed.clone(), round);
    groups
}

#[tokio::test(start_paused = true)]
async fn panic_is_counted_and_restarts_task_with_backoff() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let (supervisor, starts) = (Supervisor::default(), Times::new());
    supervisor.spawn("flaky", starts.clone(), async |starts| {
        let start = starts.record();
        if start == 4 {
            sleep(60 * SECOND).await;
        }
        assert!(start > 4, "start {start}");
    });
    assert!((recorder.handle().render()).contains("weir_task_panics_total{task=\"flaky\"} 0"));
    sleep(600 * SECOND).await;
    assert_eq!(starts.get(), [0, 500, 1500, 3500, 64_000]);
    assert!((recorder.handle().render()).contains("weir_task_panics_total{task=\"flaky\"} 4"));
    assert_eq!(*supervisor.failed().borrow(), None);
}

#[tokio::test(start_paused = true)]
async fn panic_of_critical_task_fails_node() {
    let (supervisor, (_stop, stopped)) = (Supervisor::default(), watch::channel(false));
    supervisor.spawn_critical("healthy", async {});
    sleep(SECOND).await;
    assert_eq!(*supervisor.failed().borrow(), None);
    let task = async { panic!("index {} is out of range", 7) };
    supervisor.until(stopped).spawn_critical("apply", task);
    sleep(SECOND).await;
    assert_eq!(
        supervisor.failed().borrow().as_deref(),
        Some("the task apply panicked: index 7 is out of range")
    );
}

#[tokio::test(start_paused = true)]
async fn stop_ends_restarts() {
    let (starts, (stop, stopped)) = (Times::new(), watch::channel(false));
    let supervisor = Supervisor::default().until(stopped);
    supervisor.spawn("broken", starts.clone(), async |starts| assert_eq!(starts.record(), 0));
    sleep(SECOND).await;
    stop.send_replace(true);
    sleep(60 * SECOND).await;
    assert_eq!(starts.get(), [0, 500]);
}

/// The other group's running round is neither cancelled nor started again.
#[tokio::test(start_paused = true)]
async fn panic_of_round_backs_off_only_its_group() {
    let trigger = Trigger::default();
    let duty = Duty::every(SECOND, "duty").and_on(&trigger);
    let [broken, busy] = lead(duty, async |group, round| {
        assert!(group == 2 || round > 3, "round {round}");
        if group == 2 {
            sleep(3600 * SECOND).await;
        }
        SECOND
    });
    sleep(3 * SECOND).await;
    trigger.raise(1);
    sleep(Duration::from_millis(3100)).await;
    assert_eq!(broken.rounds.get(), [1000, 1500, 2500, 4500, 5000, 6000]);
    assert_eq!(busy.rounds.get(), [1000]);
}

#[tokio::test(start_paused = true)]
async fn trigger_during_round_queues_another() {
    let trigger = Trigger::default();
    let round = async |_, _| {
        sleep(Duration::from_millis(100)).await;
        Duration::MAX
    };
    let [first, second] = lead(Duty::every(60 * SECOND, "first").and_on(&trigger), round);
    let [listener, _] = lead(Duty::every(60 * SECOND, "second").and_on(&trigger), round);
    for _ in 0..3 {
        trigger.raise(1);
        sleep(Duration::from_millis(30)).await;
    }
    sleep(SECOND).await;
    assert_eq!(first.rounds.get(), [0, 100]);
    assert_eq!(listener.rounds.get(), [0, 100]);
    assert_eq!(second.rounds.get(), []);
}

#[tokio::test(start_paused = true)]
async fn rounds_follow_returned_delay_and_leadership() {
    let [eager, deposed] = lead(Duty::every(SECOND, "duty"), async |group, round| {
        Duration::from_millis(if group == 1 && round < 3 { 10 } else { 5000 })
    });
    sleep(Duration::from_millis(1500)).await;
    deposed.leads.store(false, Ordering::Relaxed);
    sleep(2 * SECOND).await;
    assert_eq!(eager.rounds.get(), [1000, 1010, 1020, 2000, 3000]);
    assert_eq!(deposed.rounds.get(), [1000]);
}
