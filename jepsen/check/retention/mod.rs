//! Trims drop what was asked for, and change nothing else.
//!
//! The other checkers expect whole streams, so this one alone judges those below [`crate::history::TRIMMABLE`]. It relies
//! on two habits of the workload: a name is created once, and written only after that was acknowledged.
//!
//! | file | what it holds |
//! |---|---|
//! | `stream` | What the history tells of a stream's origin and tail |
//! | `policies` | Which limits may have been in force, and when |
//! | `content` | An offset has one message for all time, also through forks |
//! | `earliest` | The earliest offset never goes back, and never passes what trims and limits allow |
//! | `snapshots` | The snapshot is the last marked append, also through forks |
//! | `settled` | In the end the excess is gone, and quotas' totals are right |

mod content;
mod earliest;
mod policies;
pub(crate) mod settled;
mod snapshots;
mod stream;

use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Answer, Operation, Outcome};
use policies::Policies;

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("retention");
    let streams = stream::gather(view.history);
    let policies = Policies::new(view.history);
    content::check(&streams, &mut findings);
    earliest::check(&streams, &policies, &mut findings);
    snapshots::check(&streams, &mut findings);
    settled::check(view.history, &streams, &mut findings);
    findings.finish()
}

const fn answer(operation: &Operation) -> Option<&Answer> {
    match &operation.outcome {
        Outcome::Ok(answer) => Some(answer),
        Outcome::Fail(_) | Outcome::Info(_) => None,
    }
}

const fn is_refused(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Fail(_))
}
