//! A planted bug in the switch to a new version.

use prost::Message as _;
use weir_consensus::raft::LogEntry;
use weir_mutant::Mutant;
use weir_proto::entry::{self as pb, proposal};
use weir_storage::RulesVersion;

use super::store_kind::StoreKind;

/// Every other replica applies the entry after a switch by the old rules. No replica may do that.
pub(super) fn switch_late(mut entries: Vec<LogEntry>, kind: &StoreKind) -> Vec<LogEntry> {
    let StoreKind::Replaceable(file) = kind else {
        return entries;
    };
    // The directory is named after the replica.
    let folder = file.path.parent().unwrap_or(&file.path).to_string_lossy();
    let key = folder
        .bytes()
        .fold(0, |key: u64, byte| key.wrapping_mul(31).wrapping_add(byte.into()));
    if !key.is_multiple_of(2) {
        return entries;
    }
    for entry in &mut entries {
        let Some(mut batch) = entry
            .command
            .clone()
            .and_then(|command| pb::Batch::decode(command).ok())
        else {
            continue;
        };
        let is_late = weir_mutant::take(Mutant::SwitchLate, key);
        for proposal in &mut batch.proposals {
            if let Some(proposal::Op::Upgrade(upgrade)) = &mut proposal.op {
                upgrade.version = RulesVersion::FIRST.number();
                weir_mutant::mark(Mutant::SwitchLate, key);
            }
        }
        if is_late {
            let version = RulesVersion::NEWEST.number();
            batch.proposals.push(pb::Proposal {
                op: Some(proposal::Op::Upgrade(pb::Upgrade { version })),
                ..pb::Proposal::default()
            });
        }
        entry.command = Some(batch.encode_to_vec().into());
    }
    entries
}
