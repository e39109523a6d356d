//! Finds input that is valid, but unlikely to do what was meant.

use weir_protocol::name::STREAM_ROOT;

use super::excerpt;
use super::json::Fields;
use crate::error::Refusal;
use crate::limits::MAX_LINTS;

/// Names that people try, in lower case and without punctuation, and what to use instead.
const MISNAMED: [(&[&str], &str); 8] = [
    (
        &["lease", "leasems", "leasettl", "leasettlms", "leasettlseconds"],
        "use lease_ttl_ms",
    ),
    (&["pattern", "patterns", "glob"], "use pattern"),
    (&["stream", "streams"], "use streams"),
    (&["start", "from", "fromstart", "frombeginning", "offset"], "use start"),
    (&["wakestream"], "use wake_stream"),
    (&["pendingonly", "webhookpendingonly"], "use pending_only"),
    (&["headers", "webhookheader", "webhookheaders"], "use webhook.headers"),
    (
        &["secret", "webhooksecret", "webhooktoken"],
        "verify the signature with __ds/jwks.json, or send a secret in webhook.headers",
    ),
];

/// Findings about a request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lints {
    /// Mistakes reject a new subscription. An existing one keeps its meaning, and can still be confirmed.
    #[prost(string, repeated, tag = "1")]
    mistakes: Vec<String>,
    /// These may be intended, such as fields of a later version of the protocol.
    #[prost(string, repeated, tag = "2")]
    warnings: Vec<String>,
}

impl Lints {
    /// Checks a request that creates something.
    ///
    /// # Errors
    /// [`Refusal`] with the first mistake.
    pub fn check(&self) -> Result<(), Refusal> {
        match self.mistakes.first() {
            Some(mistake) => Err(Refusal::invalid(mistake)),
            None => Ok(()),
        }
    }

    /// All findings, for the response to a request that was accepted.
    #[must_use]
    pub fn into_warnings(self) -> Vec<String> {
        [self.mistakes, self.warnings].concat()
    }

    fn refuse(&mut self, text: String) {
        self.mistakes.push(text);
        self.mistakes.truncate(MAX_LINTS);
    }

    pub(super) fn warn(&mut self, text: String) {
        self.warnings.push(text);
        self.warnings.truncate(MAX_LINTS);
    }

    pub(super) fn unknown_fields(&mut self, prefix: &str, fields: Fields<'_>) {
        for (name, _) in fields.rest() {
            let name = format!("{prefix}{name}");
            let plain = name.to_lowercase().replace(['_', '-', '.'], "");
            match MISNAMED.iter().find(|(names, _)| names.contains(&plain.as_str())) {
                Some((_, advice)) => self.refuse(format!("there is no field {name:?}: {advice}")),
                None => self.warn(format!("the field {name:?} is ignored")),
            }
        }
    }

    /// Checks a stream's name, as the client wrote it.
    pub(super) fn name(&mut self, written: &str) {
        self.check_relative(written);
        if written.contains('*') {
            self.warn(format!(
                "{:?} names one stream: wildcards work only in the field pattern",
                excerpt(written)
            ));
        }
    }

    /// Checks a pattern, as the client wrote it.
    pub(super) fn pattern(&mut self, written: &str) {
        self.check_relative(written);
        for segment in written.split('/').filter(|segment| !matches!(*segment, "*" | "**")) {
            let location = format!("pattern: in segment {:?}", excerpt(segment));
            if segment.contains('*') {
                self.refuse(format!(
                    "{location}, * must be a whole segment, as in chat/*; write %2A for a literal star"
                ));
            } else if segment.to_lowercase().contains("%2f") {
                self.refuse(format!("{location}, %2F never matches: write /"));
            } else if segment.contains(['?', '[', '{'])
                || segment.trim() != segment
                || matches!(segment, ">" | "#" | "+")
            {
                self.warn(format!(
                    "{location}, every character is literal: the wildcards are * and **"
                ));
            }
        }
    }

    /// Reports a name or pattern that begins with the base path of all streams.
    fn check_relative(&mut self, written: &str) {
        let Some(rest) = format!("/{}", written.trim_start_matches('/'))
            .strip_prefix(STREAM_ROOT)
            .and_then(|rest| rest.strip_prefix('/'))
            .map(excerpt)
        else {
            return;
        };
        let text = format!(
            "names are relative to {STREAM_ROOT}: write {rest:?} instead of {:?}",
            excerpt(written)
        );
        // Without the first slash, it is the way to name a stream that really begins like that.
        if written.starts_with('/') {
            self.refuse(text);
        } else {
            self.warn(text);
        }
    }
}
