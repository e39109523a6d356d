//! Metrics of wakes, counted by the leader of the subscription's group.

use weir_subscription::{Delivery, Wake};

const WAKES: &str = "weir_subscription_wakes_total";
const DELIVERIES: &str = "weir_subscription_deliveries_total";
const EXPIRED: &str = "weir_subscription_leases_expired_total";
const FAILING: &str = "weir_subscription_steps_failing";

/// Describes the metrics to the recorder.
pub(super) fn describe() {
    metrics::describe_counter!(WAKES, "wakes with at least one delivery attempt, by subscription type");
    metrics::describe_counter!(DELIVERIES, "attempts to deliver wakes, by subscription type and result");
    metrics::describe_counter!(EXPIRED, "wakes whose lease expired");
    metrics::describe_gauge!(
        FAILING,
        "groups that cannot be notified of changes, plus subscriptions whose background work fails"
    );
}

/// Counts a finished delivery attempt.
pub(super) fn delivered(kind: &'static str, wake: &Wake, delivery: Delivery) {
    let result = match delivery {
        Delivery::Failed => "failed",
        Delivery::Accepted => "accepted",
        Delivery::Done => "done",
    };
    if wake.deliveries == 0 {
        metrics::counter!(WAKES, "type" => kind).increment(1);
    }
    metrics::counter!(DELIVERIES, "type" => kind, "result" => result).increment(1);
}

/// Sets the number of steps that are currently failing.
pub(super) fn failing(steps: usize) {
    let steps = u32::try_from(steps).unwrap_or(u32::MAX);
    metrics::gauge!(FAILING).set(f64::from(steps));
}

/// Counts an expired lease.
pub(super) fn expired() {
    metrics::counter!(EXPIRED).increment(1);
}
