//! What a process may do with its bucket, as a state machine. `../README.md` has the diagram.

use tokio::time::Instant;

/// What the checks of the marker have shown so far.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BucketOwnership {
    /// The next upload has to check the bucket.
    Unchecked(Past),
    /// Uploads may go on while the confirmed marker has this number.
    Accepted {
        marker: u64,
        announced_at: Instant,
    },
    Restricted(Problem, Past),
    /// The process has deleted the marker after a recall.
    Released(Past),
}

/// What remains of earlier states.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Past {
    /// Whether the process has ever accepted its bucket. It cannot have got another one since.
    pub(crate) was_accepted: bool,
    /// Since when a copy of the cluster can have noticed this process.
    pub(crate) announced_at: Option<Instant>,
}

/// What is wrong with this node's bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Problem {
    /// It lacks objects, and the marker or the other nodes show that they are elsewhere.
    Wrong,
    /// Other nodes have another one, which the text explains.
    Mismatched(String),
    Contested,
}

#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// A check has passed while the confirmed marker had this number.
    Accept(u64),
    /// There is a reason to check again.
    Withdraw,
    Report(Problem),
    /// The bucket has refused a marker. The attempt counts as an announcement, as only deletes help a bucket over its quota.
    Announce,
    /// A recall has left nothing in the bucket.
    Release,
    /// The cluster uses the bucket, if only for a sweep.
    Use,
}

impl Default for BucketOwnership {
    fn default() -> Self {
        Self::Unchecked(Past::default())
    }
}

impl BucketOwnership {
    pub(crate) fn step(&self, event: Event, now: Instant) -> Self {
        let past = self.past();
        let announced_at = past.announced_at.unwrap_or(now);
        let announced = Past {
            announced_at: Some(announced_at),
            ..past
        };
        let unannounced = Past {
            announced_at: None,
            ..past
        };
        match (self, event) {
            (_, Event::Accept(marker)) => Self::Accepted { marker, announced_at },
            // The wrong bucket explains the mismatch.
            (Self::Restricted(Problem::Wrong, _), Event::Report(Problem::Mismatched(_))) => {
                Self::Restricted(Problem::Wrong, unannounced)
            }
            (_, Event::Report(problem)) => Self::Restricted(problem, unannounced),
            (_, Event::Release) => Self::Released(past),
            (Self::Accepted { .. }, Event::Withdraw) | (Self::Released(_), Event::Use) => Self::Unchecked(past),
            (Self::Unchecked(_) | Self::Released(_), Event::Announce) => Self::Unchecked(announced),
            (Self::Restricted(problem, _), Event::Announce) => Self::Restricted(problem.clone(), announced),
            (_, Event::Withdraw | Event::Use | Event::Announce) => self.clone(),
        }
    }

    pub(crate) fn past(&self) -> Past {
        match self {
            Self::Accepted { announced_at, .. } => Past {
                was_accepted: true,
                announced_at: Some(*announced_at),
            },
            Self::Unchecked(past) | Self::Restricted(_, past) | Self::Released(past) => *past,
        }
    }

    /// Whether uploads need no check while the confirmed marker has this number.
    pub(crate) fn accepts(&self, confirmed: u64) -> bool {
        matches!(self, Self::Accepted { marker, .. } if *marker == confirmed)
    }

    pub(crate) fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Restricted(problem, _) => Some(problem),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::BucketOwnership::{Released, Restricted, Unchecked};
    use super::Event::{Accept, Announce, Release, Report, Use, Withdraw};
    use super::Problem::{Contested, Wrong};
    use super::*;

    #[test]
    fn ownership_after_each_event() {
        let then = Instant::now();
        let now = then + Duration::from_secs(1);
        let past = |was_accepted, announced_at| Past {
            was_accepted,
            announced_at,
        };
        let new = past(false, None);
        let tried = past(false, Some(now));
        let known = past(true, Some(then));
        let silent = past(true, None);
        let accepted = |marker, announced_at| BucketOwnership::Accepted { marker, announced_at };
        let mismatch = || Problem::Mismatched("node 2".to_owned());
        for (state, event, expected) in [
            (Unchecked(new), Accept(1), accepted(1, now)),
            (Unchecked(known), Accept(2), accepted(2, then)),
            (Unchecked(new), Announce, Unchecked(tried)),
            (Unchecked(known), Announce, Unchecked(known)),
            (Unchecked(new), Report(Wrong), Restricted(Wrong, new)),
            (accepted(1, then), Accept(2), accepted(2, then)),
            (accepted(1, then), Announce, accepted(1, then)),
            (accepted(1, then), Use, accepted(1, then)),
            (accepted(1, then), Withdraw, Unchecked(known)),
            (accepted(1, then), Release, Released(known)),
            // After a contest, deletes wait for a copy's objection again.
            (accepted(1, then), Report(Contested), Restricted(Contested, silent)),
            (Restricted(Contested, silent), Accept(2), accepted(2, now)),
            (Restricted(Contested, new), Withdraw, Restricted(Contested, new)),
            (Restricted(Wrong, new), Use, Restricted(Wrong, new)),
            (Restricted(Wrong, new), Announce, Restricted(Wrong, tried)),
            (Restricted(Wrong, tried), Report(mismatch()), Restricted(Wrong, new)),
            (Restricted(mismatch(), new), Report(Wrong), Restricted(Wrong, new)),
            (Restricted(Wrong, new), Release, Released(new)),
            (Released(known), Withdraw, Released(known)),
            (Released(known), Use, Unchecked(known)),
            (Released(known), Accept(2), accepted(2, then)),
        ] {
            assert_eq!(state.step(event.clone(), now), expected, "{state:?} {event:?}");
        }
    }
}
