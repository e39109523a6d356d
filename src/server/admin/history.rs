//! The last hour of the cluster's total load, for the console's charts. Each node samples its own metrics.

use std::collections::BTreeMap;
use std::num::ParseIntError;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use weir_admin_api::cluster::{self, HistoryQuery, LoadHistory};
use weir_admin_api::routes;

use super::credentials;
use super::problem::{Code, Problem};
use super::request::Parsed;
use super::routing::{Call, Routes};
use crate::telemetry::Metrics;

const INTERVAL_MS: u64 = 10_000;
const MAX_SAMPLES: usize = 360;

/// Every node has taken a sample at most this long after the sample's nominal time.
const SETTLED_MS: u64 = 1000;

pub(super) fn add_to(router: &mut Routes) {
    router.add(history);
}

/// Counts since the start of the process, or within one interval.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Sample {
    /// Successful appends, failed ones, catch-up reads and live reads.
    requests: [u64; 4],
    /// Cumulative histograms: for each upper bound in microseconds, how many requests took at most that long.
    append_times: BTreeMap<u64, u64>,
    read_times: BTreeMap<u64, u64>,
    /// Disk space of the stores and of the journal.
    bytes: [u64; 2],
}

impl Sample {
    /// Parses Prometheus' text format.
    fn parse(text: &str) -> Self {
        let mut sample = Self::default();
        for (series, value) in text.lines().filter_map(|line| line.rsplit_once(' ')) {
            let label = |name: &str| series.split_once(name).and_then(|(_, rest)| rest.split('"').next());
            let (Some(operation), Ok(count)) = (label("operation=\""), value.parse::<u64>()) else {
                continue;
            };
            if series.starts_with("weir_http_requests_total{") {
                match (operation, label("status=\"").and_then(|status| status.bytes().next())) {
                    ("append", Some(b'2')) => sample.requests[0] += count,
                    ("append", _) => sample.requests[1] += count,
                    ("read", Some(b'2' | b'3')) => sample.requests[2] += count,
                    ("long-poll" | "sse", Some(b'2' | b'3')) => sample.requests[3] += count,
                    _ => {}
                }
            } else if series.starts_with("weir_http_request_duration_seconds_bucket{")
                && let Some(seconds) = label("le=\"").and_then(|bound| bound.parse::<f64>().ok())
            {
                let times = match operation {
                    "append" => &mut sample.append_times,
                    "read" => &mut sample.read_times,
                    _ => continue,
                };
                times.insert((seconds * 1e6) as u64, count);
            }
        }
        sample
    }

    /// Applies `operator` to each count and the corresponding count of `other`.
    fn combine(mut self, other: &Self, operator: fn(u64, u64) -> u64) -> Self {
        let counts = self.requests.iter_mut().chain(&mut self.bytes);
        let other_counts = other.requests.iter().chain(&other.bytes);
        for (count, other_count) in counts.zip(other_counts) {
            *count = operator(*count, *other_count);
        }
        for (times, other_times) in [
            (&mut self.append_times, &other.append_times),
            (&mut self.read_times, &other.read_times),
        ] {
            for (bound, other_count) in other_times {
                let count = times.entry(*bound).or_default();
                *count = operator(*count, *other_count);
            }
        }
        self
    }

    fn render(&self, at: u64, nodes: usize) -> cluster::Sample {
        let [appends, failed_appends, reads, live_reads] =
            self.requests.map(|count| count as f64 * 1e3 / INTERVAL_MS as f64);
        cluster::Sample {
            at: at / 1000,
            nodes,
            appends,
            failed_appends,
            reads,
            live_reads,
            append_p50: quantile(&self.append_times, 0.5),
            append_p99: quantile(&self.append_times, 0.99),
            read_p99: quantile(&self.read_times, 0.99),
            store_bytes: self.bytes[0],
            journal_bytes: self.bytes[1],
        }
    }
}

/// A quantile in seconds, interpolated within its bucket as Prometheus does.
fn quantile(times: &BTreeMap<u64, u64>, part: f64) -> Option<f64> {
    let total = *times.values().last()?;
    if total == 0 {
        return None;
    }
    let rank = total as f64 * part;
    let mut lower_seconds = 0.0;
    let mut lower_count = 0.0;
    for (bound, count) in times {
        // The last bucket, `+Inf`, has no upper bound to interpolate to.
        if *bound == u64::MAX {
            break;
        }
        let seconds = *bound as f64 / 1e6;
        let count = *count as f64;
        if count >= rank {
            return Some(lower_seconds + (seconds - lower_seconds) * (rank - lower_count) / (count - lower_count));
        }
        lower_seconds = seconds;
        lower_count = count;
    }
    Some(lower_seconds)
}

/// Takes a sample whenever the time of day is a multiple of the interval, so that those of all nodes line up. Also
/// publishes the warnings that the metrics show.
pub(crate) async fn sample((node, metrics): (weir_cluster::Admin, Metrics)) {
    let mut before = Sample::default();
    loop {
        let wait_ms = INTERVAL_MS - node.samples.time_of_day_ms() % INTERVAL_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let recorded = metrics.render_recorded().await;
        credentials::publish_warnings(&node, &recorded);
        let totals = Sample::parse(&recorded);
        let report = node.local.report();
        let mut sample = totals.clone().combine(&before, u64::saturating_sub);
        sample.bytes = [
            report.stores.live_bytes + report.stores.reusable_bytes,
            report.journal.disk_bytes,
        ];
        let at = (node.samples.time_of_day_ms() + INTERVAL_MS / 2) / INTERVAL_MS * INTERVAL_MS;
        node.samples
            .record_sample(at, serde_json::to_vec(&sample).unwrap_or_default().into(), MAX_SAMPLES);
        before = totals;
        // A timer may fire just before the time of day has reached the multiple.
        tokio::time::sleep(Duration::from_millis(SETTLED_MS)).await;
    }
}

/// The first `after` that has a value, or 0. Releases accept a repeated or bare one, which serde would refuse.
fn parse_after(query: &str) -> Result<u64, ParseIntError> {
    let after = query.split('&').find_map(|pair| pair.strip_prefix("after="));
    after.map_or(Ok(0), str::parse::<u64>)
}

async fn history(call: Call<routes::GetHistory>, _: Parsed<HistoryQuery>) -> Result<LoadHistory, Problem> {
    let query = call.parts.uri.query().unwrap_or_default();
    let after = parse_after(query).map_err(|_| {
        Problem::new(
            Code::InvalidRequest,
            "the parameter 'after' must be a time in seconds since 1970",
        )
    })?;
    let node = call.node()?;
    let mut sums = BTreeMap::<u64, (Sample, usize)>::new();
    let settled = node.samples.time_of_day_ms().saturating_sub(SETTLED_MS);
    let samples_by_node = node.samples.gather(after.saturating_mul(1000)).await;
    let samples = samples_by_node.values().flatten().flatten();
    for (at, value) in samples.filter(|(at, _)| *at <= settled) {
        let (sum, nodes) = sums.entry(*at).or_default();
        let sample: Sample = serde_json::from_slice(value).unwrap_or_default();
        *sum = std::mem::take(sum).combine(&sample, u64::saturating_add);
        *nodes += 1;
    }
    let missing = samples_by_node
        .iter()
        .filter_map(|(node, samples)| samples.is_none().then_some(*node));
    Ok(LoadHistory {
        interval_seconds: INTERVAL_MS / 1000,
        missing_nodes: Vec::from_iter(missing),
        samples: Vec::from_iter(sums.iter().map(|(at, (sum, nodes))| sum.render(*at, *nodes))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_covers_interval_since_previous() {
        let totals = |fast: u64, slow: u64| {
            let all = fast + slow;
            Sample::parse(&format!(
                "# TYPE weir_http_requests_total counter\n\
                 weir_http_requests_total{{operation=\"append\",status=\"204\"}} {fast}\n\
                 weir_http_requests_total{{operation=\"append\",status=\"503\"}} {slow}\n\
                 weir_http_request_duration_seconds_bucket{{operation=\"append\",le=\"0.01\"}} {fast}\n\
                 weir_http_request_duration_seconds_bucket{{operation=\"append\",le=\"+Inf\"}} {all}\n"
            ))
        };
        let shown = totals(105, 25)
            .combine(&totals(25, 5), u64::saturating_sub)
            .render(0, 1);
        let values = (shown.appends, shown.failed_appends, shown.append_p50, shown.append_p99);
        assert_eq!((values, shown.read_p99), ((8.0, 2.0, Some(0.00625), Some(0.01)), None));
    }

    #[test]
    fn first_after_with_value_counts() {
        for (query, after) in [
            ("", Some(0)),
            ("after", Some(0)),
            ("after=5&after=x", Some(5)),
            ("other=1&after&after=+5", Some(5)),
            ("after=", None),
            ("after=x&after=5", None),
        ] {
            assert_eq!(parse_after(query).ok(), after, "{query}");
        }
    }
}
