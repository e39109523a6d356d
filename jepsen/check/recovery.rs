//! Recovery brings back what still exists, and destroys no last copy.

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Observation, Reading};

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("recovery");
    for (index, node, observation) in &view.history.observations {
        let (what, error) = match observation {
            Observation::Command { command, passed, said } => {
                let error = || ("command-failed", format!("`weir cluster {command}` failed: {said}"));
                ("commands", (!passed).then(error))
            }
            Observation::Read {
                stream,
                is_stored,
                reading,
            } => {
                let kind = match (reading, is_stored) {
                    (Reading::Whole, _) | (Reading::Damaged, false) => None,
                    (Reading::Wrong, _) => Some("wrong-bytes"),
                    (Reading::Damaged | Reading::Failed(_), true) => Some("unreadable"),
                    (Reading::Failed(_), false) => Some("no-intact-offset"),
                };
                (
                    "reads",
                    kind.map(|kind| (kind, format!("{stream} on n{node}: {reading:?}"))),
                )
            }
            Observation::Rejoin { missing } => {
                let error = |missing| ("no-rejoin", format!("n{node} has not returned by itself: {missing}"));
                ("rejoins", missing.as_ref().map(error))
            }
            Observation::Minority { changed } => {
                let text = format!("n{node} gave up {changed:?}, although there was no healthy majority");
                (
                    "minorities",
                    (!changed.is_empty()).then_some(("last-copy-discarded", text)),
                )
            }
            Observation::UnknownObjects { count, deleted } => {
                if *count == 0 {
                    findings.undecided("the survivor knew all objects");
                }
                let text = format!("the forced cluster deleted {deleted:?}, which it did not know");
                ("forced-clusters", (!deleted.is_empty()).then_some(("swept", text)))
            }
            Observation::ContestedFolder { deleted } => {
                let text = format!("{deleted:?} were deleted while two clusters used their folder");
                ("copies", (!deleted.is_empty()).then_some(("deleted-in-contest", text)))
            }
            _ => continue,
        };
        findings.checked(what, 1);
        if let Some((kind, text)) = error {
            findings.error(kind, &[*index], || text);
        }
    }
    findings.finish()
}
