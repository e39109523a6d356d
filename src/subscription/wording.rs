//! The wording in which clients get the refusals of the state machine.
//!
//! Replicas store the outcomes of commands, with their texts, and replicas of different releases must store the same.
//! So the texts in `apply` cannot change. Those that need a better explanation get it here, on their way to the client.

use crate::error::{Code, Refusal};

/// A refusal's code, the end of its stored text, and what replaces that end.
const ENDINGS: [(Code, &str, &str); 7] = [
    (
        Code::NoPendingWork,
        "nothing lies behind the cursors",
        "there is no work to claim: no linked stream has unacknowledged data",
    ),
    (
        Code::InvalidRequest,
        "wakes of a webhook subscription are posted, not claimed",
        "only pull-wake subscriptions can be claimed or released; this subscription sends its wakes to a webhook",
    ),
    (
        Code::InvalidRequest,
        "streams may not have the wake_stream: the subscription would wake itself for ever",
        "the wake_stream cannot be a linked stream, because each wake would cause another",
    ),
    (
        Code::InvalidOffset,
        "was acknowledged further already",
        "has already been acknowledged beyond this offset",
    ),
    (
        Code::InvalidOffset,
        "does not reach that far",
        "ends before this offset",
    ),
    (Code::NotFound, "is another one", "was deleted and created again"),
    (
        Code::TooMany,
        "and this one has them",
        "and this group has reached that limit",
    ),
];

/// The message that a client gets for a refusal.
pub(crate) fn message(refusal: &Refusal) -> String {
    for (code, stored, shown) in ENDINGS {
        if code == refusal.code
            && let Some(start) = refusal.message.strip_suffix(stored)
        {
            return format!("{start}{shown}");
        }
    }
    refusal.message.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_changes_ending_but_not_stream_name() {
        let stored = "'does not reach that far' does not reach that far";
        let shown = message(&Refusal::new(Code::InvalidOffset, stored));
        assert_eq!(shown, "'does not reach that far' ends before this offset");
        assert_eq!(message(&Refusal::invalid(stored)), stored);
    }
}
