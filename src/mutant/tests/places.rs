//! Each planted bug is at its places, and nowhere else.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use weir_mutant::{BREACHES, MUTANTS};

use crate::absent::workspace;

/// Each bug's file, and how often the file names the bug.
const PLACES: [(&str, &str, usize); 57] = [
    ("AnswerBeforeFsync", "cluster/journal/writer/mod.rs", 1),
    ("AnswerBeforeQuorum", "cluster/consensus/raft/network.rs", 1),
    ("ReadWithoutBarrier", "cluster/replication/group/reader/mod.rs", 1),
    ("ForgetProducers", "src/storage/backends/redb/export.rs", 1),
    ("ReuseReplicaId", "cluster/meta/apply/nodes.rs", 1),
    ("DropLastOnTruncate", "cluster/consensus/raft/log_store.rs", 2),
    ("SkipRowInSnapshot", "src/storage/backends/redb/export.rs", 1),
    ("SkipRowInSnapshot", "src/storage/backends/redb/chunk.rs", 1),
    ("SkipVerification", "src/storage/backends/redb/internals/pages.rs", 1),
    ("SkipVerification", "src/storage/backends/redb/tables.rs", 1),
    ("ExpireByLocalClock", "src/storage/rules/expire.rs", 1),
    ("SkipAfterReconnect", "src/http/handlers/read/live/sse.rs", 1),
    ("ForkBeforeRetain", "cluster/features/fork/create.rs", 1),
    ("SwitchLate", "cluster/replication/group/state/streams_state/mod.rs", 1),
    ("SwitchLate", "cluster/replication/group/state/mutant.rs", 2),
    ("TrustOwnClock", "cluster/base/time/mod.rs", 1),
    ("KeepGeneration", "src/subscription/apply/wake.rs", 1),
    ("HearAnyWorker", "src/subscription/apply/queue.rs", 1),
    ("ForgetNoteEarly", "cluster/features/subscription/relay.rs", 1),
    ("SettleAnyIncarnation", "src/storage/features/subscriptions/watch.rs", 1),
    ("FreeForkPrefix", "src/storage/features/retention/pins.rs", 1),
    ("DropBeforePublishing", "cluster/features/tier/group.rs", 1),
    ("ForcedClusterSweeps", "cluster/features/tier/plan/delete.rs", 1),
    ("DeleteWhileReferenced", "cluster/features/tier/plan/delete.rs", 1),
    ("DeleteWhileReferenced", "src/storage/features/tier/collect.rs", 1),
    ("RejoinWithoutMajority", "cluster/node/rejoin.rs", 1),
    ("RejoinWithoutMajority", "cluster/node/readmit.rs", 1),
    ("WriteAfterFence", "src/storage/features/split/admit.rs", 1),
    ("ProbeOldOwner", "src/storage/features/split/admit.rs", 1),
    ("KeepLocalForks", "src/storage/features/split/convert.rs", 1),
    ("ShareObjects", "src/storage/features/tier/split.rs", 1),
    ("FoundChild", "cluster/meta/state.rs", 1),
    ("RerouteUnknown", "cluster/replication/group/writer/attempt.rs", 1),
    ("ReassignSlots", "cluster/meta/apply/splits.rs", 1),
    ("IgnoreDivergence", "cluster/consensus/raft/history.rs", 1),
    ("IgnoreRollback", "cluster/base/history/peer_filter.rs", 1),
    ("IgnoreMarker", "cluster/features/tier/plan/owner.rs", 1),
    ("SkipRangeInPoint", "cluster/operations/backup/points/copy.rs", 1),
    ("IgnoreProgress", "cluster/base/health/judge.rs", 1),
    (
        "HeartbeatWithoutConfirming",
        "cluster/replication/group/leader/confirm.rs",
        2,
    ),
    ("PublishEachPart", "src/storage/types/record.rs", 1),
    ("PublishEachPart", "src/storage/rules/import.rs", 1),
    ("PurgeDuringCopy", "cluster/consensus/raft/retention.rs", 1),
    ("CopyWithoutRoom", "cluster/operations/copy/mod.rs", 1),
    ("UnreadyWhileReceiving", "cluster/control/assess.rs", 1),
    ("SkipEntry", "cluster/consensus/raft/state_machine.rs", 1),
    ("TruncateTooMuch", "cluster/consensus/raft/log_store.rs", 1),
    ("ForgetTerm", "cluster/consensus/raft/log_store.rs", 1),
    ("CheckpointBeforeSync", "cluster/consensus/raft/state_machine.rs", 1),
    ("PurgeTooMuch", "cluster/consensus/raft/log_store.rs", 1),
    (
        "ApplyRetry",
        "cluster/replication/group/state/streams_state/apply.rs",
        1,
    ),
    ("StoreDuplicate", "src/storage/rules/append.rs", 1),
    ("AppendAtBase", "src/storage/rules/append.rs", 1),
    ("AppendAfterClose", "src/storage/rules/append.rs", 1),
    ("ForgetExtent", "src/storage/features/tier/publish.rs", 1),
    ("ForgetChild", "cluster/meta/apply/splits.rs", 1),
    // The CLI names no mutant.
    ("", "src/cli/main.rs", 0),
];

/// All files below a folder, without build output.
pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let Ok(entries) = std::fs::read_dir(folder) else {
        return found;
    };
    for entry in entries.flatten() {
        let path = entry.path();
        if path.is_dir() && entry.file_name() != "target" && entry.file_name() != "node_modules" {
            found.extend(files(&path));
        } else if path.is_file() {
            found.push(path);
        }
    }
    found
}

#[test]
fn mutants_occur_only_in_listed_files() {
    let mut found: BTreeMap<(String, String), usize> = BTreeMap::new();
    for folder in ["src", "cluster"] {
        for path in files(&workspace().join(folder)) {
            let relative = path
                .strip_prefix(workspace())
                .expect("it was found there")
                .display()
                .to_string();
            if relative.starts_with("src/mutant") || !relative.ends_with(".rs") {
                continue;
            }
            let text = std::fs::read_to_string(&path).expect("a source is text");
            for place in ["Mutant::", "Breach::"]
                .iter()
                .flat_map(|kind| text.split(kind).skip(1))
            {
                let name: String = place.chars().take_while(|c| c.is_ascii_alphanumeric()).collect();
                *found.entry((name, relative.clone())).or_default() += 1;
            }
        }
    }
    let due = PLACES.iter().filter(|(.., times)| *times > 0);
    let due: BTreeMap<(String, String), usize> = due
        .map(|(name, file, times)| ((name.to_string(), file.to_string()), *times))
        .collect();
    assert_eq!(found, due);
    let mutants = MUTANTS.iter().map(|(mutant, name)| (format!("{mutant:?}"), name));
    let breaches = BREACHES.iter().map(|(breach, name)| (format!("{breach:?}"), name));
    for (variant, name) in mutants.chain(breaches) {
        assert!(due.keys().any(|(known, _)| *known == variant), "{name} is nowhere");
    }
}

#[test]
fn names_are_distinct() {
    for (number, (mutant, name)) in MUTANTS.iter().enumerate() {
        assert_eq!(mutant.name(), *name);
        assert_eq!(weir_mutant::Mutant::find(name), Some(*mutant));
        assert!(MUTANTS[..number].iter().all(|(_, other)| other != name));
    }
    assert_eq!(weir_mutant::Mutant::find("none"), None);
}
