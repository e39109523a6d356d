//! Wording that messages share.

/// A number with its noun, such as `1 stream` or `2 streams`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{ending}")
}
