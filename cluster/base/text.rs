//! Wording that messages share.

/// A number with its noun, such as `1 stream` or `2 streams`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{ending}")
}

/// Names ids after their noun: `node 1`, `nodes 1, 2`.
pub(crate) fn list(noun: &str, ids: impl IntoIterator<Item = u64>) -> String {
    let ids = Vec::from_iter(ids.into_iter().map(|id| id.to_string()));
    let plural = if ids.len() == 1 { "" } else { "s" };
    format!("{noun}{plural} {}", ids.join(", "))
}

/// A [`list`] of nodes.
pub(crate) fn nodes(ids: impl IntoIterator<Item = u64>) -> String {
    list("node", ids)
}
