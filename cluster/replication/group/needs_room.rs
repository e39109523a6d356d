//! Which commands need disk space.

use prost::Message as _;
use weir_proto::entry as pb;
use weir_storage::features::tier;

/// Whether a batch has a command that adds data.
pub(super) fn batch_needs_room(batch: &pb::Batch) -> bool {
    batch.proposals.iter().any(needs_room)
}

/// Whether a command adds data to a stream. A full disk must still accept all other commands, for which it has a reserve:
/// without renewals, streams would expire although they are read, and without deletes, the disk would stay full.
pub(super) fn needs_room(proposal: &pb::Proposal) -> bool {
    use weir_proto::entry::proposal::Op;
    match &proposal.op {
        Some(Op::Conditional(conditional)) => conditional.write.as_deref().is_some_and(needs_room),
        Some(Op::Create(_) | Op::Retain(_) | Op::Import(_)) => true,
        // A keep-alive is a renewal, and a close is all that a writer can still do.
        Some(Op::Append(append)) => append.payload.as_ref().is_some_and(|payload| !payload.data.is_empty()),
        Some(Op::Subscription(command)) => !weir_subscription::Command::is_essential(command),
        Some(Op::Delete(_) | Op::Touch(_) | Op::Expire(_) | Op::Release(_) | Op::Acknowledge(_) | Op::Probe(_)) => {
            false
        }
        // Publishing makes room.
        Some(Op::Tier(command)) => {
            tier::Command::decode(command.clone()).is_ok_and(|command| !command.recalls.is_empty())
        }
        Some(
            Op::Trim(_)
            | Op::Retention(_)
            | Op::Upgrade(_)
            | Op::Bucket(_)
            | Op::Split(_)
            | Op::Install(_)
            | Op::Relink(_)
            | Op::CancelImport(_),
        )
        | None => false,
    }
}
