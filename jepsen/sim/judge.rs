//! Runs the checkers of the fault tests on a simulation's history.

use std::fmt::Write as _;

use weir_jepsen::check::{Verdict, check};
use weir_jepsen::history::{History, Outcome};

/// The judgement as text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Judged {
    /// The verdict.
    pub verdict: String,
    /// The errors, why a checker could not decide, and the pauses beside a sick node; one per line.
    pub findings: String,
    /// The errors that make the history invalid.
    pub violation: Option<String>,
    /// Number of operations.
    pub operations: u64,
    /// Number of successful operations.
    pub succeeded: u64,
}

/// Judges a history.
#[must_use]
pub fn judge(bytes: &[u8]) -> Judged {
    let history = match History::read(bytes) {
        Ok(history) => history,
        Err(error) => {
            return Judged {
                verdict: "no history".to_owned(),
                violation: Some(error.to_string()),
                ..Judged::default()
            };
        }
    };
    let judgement = check(&history);
    let mut judged = Judged {
        verdict: judgement.verdict.to_string(),
        operations: history.operations.len() as u64,
        succeeded: history
            .operations
            .iter()
            .filter(|operation| matches!(operation.outcome, Outcome::Ok(_)))
            .count() as u64,
        ..Judged::default()
    };
    for check in &judgement.checks {
        if check.verdict == Verdict::Unknown {
            // Writing to a string does not fail.
            let _ = writeln!(judged.findings, "{}: {}", check.name, check.why);
        }
        if check.name == "availability" && check.verdict != Verdict::NotApplicable {
            let _ = writeln!(judged.findings, "{}: {:?}", check.name, check.statistics);
            // A seed with a sick node exists for this verdict.
            if check.verdict == Verdict::Unknown {
                judged.violation.get_or_insert(format!("{}: {}", check.name, check.why));
            }
        }
        for example in &check.examples {
            let text = format!(
                "{}: {}: {} (events {:?})",
                check.name, example.kind, example.text, example.events
            );
            let _ = writeln!(judged.findings, "{text}");
            judged.violation.get_or_insert(text);
        }
    }
    judged
}
