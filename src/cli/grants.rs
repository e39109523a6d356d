//! Grants that allow nothing because they are written like a pattern or a URL.

use weir_auth::Grant;

/// Parses a grant for a new token.
pub(crate) fn new(text: &str) -> Result<Grant, String> {
    let grant: Grant = text.parse().map_err(|error| format!("{error}"))?;
    grant.advice().map_or(Ok(grant), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_and_urls_are_no_grants() {
        for (written, meant) in [
            ("read:chat/*", "read:chat"),
            ("read:chat/**", "read:chat"),
            ("read+append:chat/*/*", "read+append:chat"),
            ("read:*", "read:/"),
            ("read:/v1/stream/chat", "read:chat"),
            ("read:v1/stream/chat/*", "read:chat"),
            ("all:/v1/stream/", "all:/"),
        ] {
            let refused = new(written).unwrap_err();
            assert!(refused.ends_with(&format!(": write {meant}")), "{written}: {refused}");
        }
        for text in [
            "read:chat",
            "all:/",
            "administer:/",
            "read:v1/streams",
            "read:chat*",
            "read:*/chat",
        ] {
            assert!(new(text).is_ok(), "{text}");
        }
        assert!(new("fly:chat").unwrap_err().contains("is not a permission"));
    }
}
