//! The limits that apply to a restored stream, and whether they undo the restore.

use std::time::Duration;

use weir_admin_api::policies::{Policies, Policy};
use weir_protocol::{Retention, StreamName, headers};

use crate::client::FullResponse;
use crate::format::{duration, size};

/// The policy that gives a stream its limits.
pub(super) fn policy_of<'a>(all: &'a Policies, name: &StreamName) -> Option<&'a Policy> {
    let policies = all.policies.iter();
    policies
        .filter(|policy| (policy.retain_all || limits_of(policy).is_limited()) && covers(policy, name))
        .max_by_key(|policy| (segments(policy).count(), !policy.each_child))
}

fn segments(policy: &Policy) -> impl Iterator<Item = &str> {
    policy.prefix.split('/').filter(|segment| !segment.is_empty())
}

fn covers(policy: &Policy, name: &StreamName) -> bool {
    let literal = segments(policy).count().saturating_sub(usize::from(policy.each_child));
    let mut rest = name.as_str().split('/');
    let is_below = segments(policy)
        .take(literal)
        .all(|segment| rest.next() == Some(segment));
    is_below && (!policy.each_child || rest.next().is_some())
}

pub(super) fn limits_of(policy: &Policy) -> Retention {
    Retention {
        bytes: policy.retain_bytes,
        seconds: policy.retain_seconds,
    }
}

/// Whether this policy too would have deleted a stream that a policy with the `earlier` limits has deleted.
pub(super) fn still_deletes(policy: &Policy, earlier: Retention) -> bool {
    policy.delete_when_empty && policy.retain_seconds <= earlier.seconds
}

/// The limits in effect for an existing stream.
pub(super) fn retention_of(head: &FullResponse) -> Retention {
    let number = |name| head.header(name)?.parse::<u64>().ok();
    Retention {
        bytes: number(headers::WEIR_RETAIN_BYTES),
        seconds: number(headers::WEIR_RETAIN_SECONDS),
    }
}

/// Why the `present` limits undo a restore. A size limit keeps whole messages, so it goes by the bytes after the first one.
/// A limit that the stream already had in the backup only goes on with its routine.
pub(super) fn threat(present: Retention, backed_up: Retention, bytes_after_first: u64) -> Option<String> {
    if let Some(limit) = stricter(present.bytes, backed_up.bytes).filter(|limit| bytes_after_first >= *limit) {
        return Some(format!("a retention limit trims it to {}", size(limit)));
    }
    let age = duration(Duration::from_secs(stricter(present.seconds, backed_up.seconds)?));
    Some(format!(
        "a retention limit that it did not have drops its messages after {age}"
    ))
}

/// The present limit, if it is new or lower.
pub(super) fn stricter(present: Option<u64>, earlier: Option<u64>) -> Option<u64> {
    present.filter(|present| earlier.is_none_or(|earlier| *present < earlier))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn longest_path_with_limits_applies() {
        let mut policies = json!({"policies": [
            {"prefix": "", "retain_bytes": 1},
            {"prefix": "users", "retain_bytes": 2},
            {"prefix": "users/4", "retain_all": true},
            {"prefix": "users/*", "retain_bytes": 3, "each_child": true},
            {"prefix": "users/5", "max_bytes": 9},
            {"prefix": "old/*", "retain_bytes": 4},
        ]});
        for policy in policies["policies"].as_array_mut().unwrap() {
            for flag in ["retain_all", "delete_when_empty", "each_child", "pending"] {
                policy[flag] = json!(policy[flag] == true);
            }
        }
        let policies: Policies = serde_json::from_value(policies).unwrap();
        for (name, bytes) in [
            ("users2", Some(1)),
            ("users", Some(2)),
            ("users/4/a", None),
            ("users/42", Some(3)),
            ("users/5/a", Some(3)),
            ("old/a", Some(1)),
        ] {
            let policy = policy_of(&policies, &StreamName::new(name).unwrap()).unwrap();
            assert_eq!(policy.retain_bytes, bytes, "{name}");
        }
    }

    #[test]
    fn only_excess_messages_and_shorter_ages_are_threats() {
        let limits = |bytes, seconds| Retention { bytes, seconds };
        for (present, earlier_seconds, is_threat) in [
            (limits(None, None), Some(5), false),
            (limits(Some(11), None), None, false),
            (limits(Some(10), None), None, true),
            (limits(None, Some(5)), Some(5), false),
            (limits(None, Some(5)), Some(6), true),
            (limits(None, Some(5)), None, true),
        ] {
            let found = threat(present, limits(None, earlier_seconds), 10);
            assert_eq!(found.is_some(), is_threat, "{present:?} {earlier_seconds:?}");
        }
    }
}
