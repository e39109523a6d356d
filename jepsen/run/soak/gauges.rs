//! What must not grow in a soak. The first quarter is for warming up, so the last is compared with the second.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, command};
use crate::history::{History, Op, Outcome};

const INTERVAL: Duration = Duration::from_secs(5);
const MAX_GROWTH: f64 = 1.15;

/// With what each is divided by.
const METRICS: [(&str, &str, f64); 3] = [
    ("memory, MB", "process_resident_memory_bytes", 1e6),
    ("open files", "process_open_fds", 1.0),
    ("tasks", "weir_tasks", 1.0),
];

/// The others are means.
const LATENCY: &str = "p99 of appends, ms";

/// By name, each with its second of the soak.
type Samples = BTreeMap<String, Vec<(f64, f64)>>;

pub(super) struct Gauges {
    began: Instant,
    samples: Arc<Mutex<Samples>>,
    _sampler: JoinSet<()>,
}

impl Gauges {
    pub(super) fn start(cluster: Arc<Cluster>) -> Self {
        let (began, samples) = (Instant::now(), Arc::<Mutex<Samples>>::default());
        Self {
            began,
            _sampler: JoinSet::from_iter([sample(cluster, began, Arc::clone(&samples))]),
            samples,
        }
    }

    /// Of a round that has just ended.
    pub(super) fn add_latencies(&self, history: &History) {
        let round_began = self.began.elapsed().as_secs_f64() - history.end_ns() as f64 / 1e9;
        let appends = (history.operations.iter()).filter(|append| {
            matches!(
                (&append.op, &append.outcome),
                (Op::Append { .. }, Outcome::Ok(_) | Outcome::Info(_))
            )
        });
        let latencies = appends.map(|append| {
            let took_ms = (append.seen_ns - append.invoke_ns) as f64 / 1e6;
            (round_began + append.invoke_ns as f64 / 1e9, took_ms)
        });
        self.samples
            .lock()
            .entry(LATENCY.to_owned())
            .or_default()
            .extend(latencies);
    }

    /// A table of all quarters, and the names of what has grown or was not measured.
    pub(super) fn compare(&self) -> (String, Vec<String>) {
        compare(&self.samples.lock(), self.began.elapsed().as_secs_f64())
    }
}

async fn sample(cluster: Arc<Cluster>, began: Instant, samples: Arc<Mutex<Samples>>) {
    loop {
        for node in cluster.members() {
            // A node may be down, and files vanish while they are counted.
            let add = |name: &str, value: Option<f64>| {
                let sample = value.map(|value| (began.elapsed().as_secs_f64(), value));
                samples
                    .lock()
                    .entry(format!("{name}, {}", node.name()))
                    .or_default()
                    .extend(sample);
            };
            for (name, metric, unit) in METRICS {
                let value = cluster
                    .admin(node.id)
                    .counter(metric)
                    .await
                    .ok()
                    .filter(|value| *value > 0);
                add(name, value.map(|value| value as f64 / unit));
            }
            let used = command::run("du", &["-sk", &node.data_dir().to_string_lossy()]).await;
            let kib = used
                .ok()
                .and_then(|text| text.split_whitespace().next()?.parse::<f64>().ok());
            add("disk, MB", kib.map(|kib| kib * 1024.0 / 1e6));
        }
        sleep(INTERVAL).await;
    }
}

fn compare(samples: &Samples, seconds: f64) -> (String, Vec<String>) {
    let (mut table, mut grown) = (
        format!("{:<22}{:>10}{:>10}{:>10}{:>10}\n", "quarter", 1, 2, 3, 4),
        Vec::new(),
    );
    for (name, samples) in samples {
        let quarters = [0, 1, 2, 3].map(|quarter| {
            let within = samples.iter().filter(|(at, _)| (at * 4.0 / seconds) as u32 == quarter);
            let mut values = Vec::from_iter(within.map(|(_, value)| *value));
            values.sort_by(f64::total_cmp);
            match values.get(values.len() * 99 / 100) {
                Some(p99) if name == LATENCY => *p99,
                _ => values.iter().sum::<f64>() / values.len() as f64,
            }
        });
        let [first, second, third, last] = quarters;
        // Writing to a string does not fail.
        let _ = writeln!(table, "{name:<22}{first:>10.1}{second:>10.1}{third:>10.1}{last:>10.1}");
        let is_steady = last <= second * MAX_GROWTH;
        grown.extend((!is_steady).then(|| name.clone()));
    }
    (table, grown)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Growth counts only after the first quarter of the run.
    #[test]
    fn late_growth_and_missing_samples_are_reported() {
        let series = |value: fn(f64) -> f64| Vec::from_iter((0..400).map(f64::from).map(|at| (at, value(at))));
        let samples = Samples::from([
            ("warms up".to_owned(), series(|at| at.min(100.0))),
            ("leaks".to_owned(), series(|at| 1000.0 + at)),
            ("missing".to_owned(), Vec::new()),
            (LATENCY.to_owned(), series(|at| if at > 397.0 { 12.0 } else { 10.0 })),
        ]);
        assert_eq!(compare(&samples, 400.0).1, ["leaks", "missing", LATENCY]);
    }
}
