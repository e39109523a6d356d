//! Runs seeds by the `sim` program, each in its own process. This test must not link the simulation, which replaces the
//! process's clocks.

use std::process::{Command, Output};

use parking_lot::Mutex;
/// Allows one command at a time, as each uses all processors.
static TURN: Mutex<()> = Mutex::new(());

fn sim(arguments: &[&str]) -> Output {
    let _turn = TURN.lock();
    let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output();
    output.expect("cargo has built it")
}

fn must_hold(arguments: &[&str]) -> String {
    let output = sim(arguments);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    let status = output.status;
    assert!(
        status.success(),
        "sim {arguments:?} ended with {status}\n{text}\n{errors}"
    );
    text
}

/// Number of seeds: more before a release than for each change.
fn seeds() -> u32 {
    let is_release = std::env::var("WEIR_TESTS").is_ok_and(|profile| profile == "release");
    if is_release { 300 } else { 30 }
}

/// Checks that `count` seeds hold, and that the first `repeated` of them give the same history and trace twice.
fn must_hold_and_repeat(from: u32, count: u32, repeated: u32) {
    let text = must_hold(&["twice", "--from", &from.to_string(), "--count", &repeated.to_string()]);
    assert!(text.contains(&format!("{repeated} seeds, 0 failed")), "{text}");
    assert!(text.contains(&format!("{repeated} seeds twice, 0 differ")), "{text}");
    let (from, count) = ((from + repeated).to_string(), (count - repeated).to_string());
    let text = must_hold(&["many", "--from", &from, "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
}

#[test]
fn seeds_pass_and_repeat_byte_for_byte() {
    must_hold_and_repeat(1, seeds(), 10);
}

/// Leaders also die between two steps of the work for subscriptions.
#[test]
fn subscriptions_lose_nothing_when_leaders_crash() {
    let count = (seeds() / 3).to_string();
    let text = must_hold(&["many", "--workload", "subscriptions", "--from", "1", "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
    // The end of a lease is hit too seldom for so few seeds.
    for window in ["note", "match", "event", "webhook", "pattern"] {
        assert!(text.contains(&format!("window-{window} ")), "{window}: {text}");
    }
}

/// Workers die and freeze, and write under the epochs of their leases.
#[test]
fn workers_handle_every_message_in_order() {
    let count = (seeds() / 5).to_string();
    let text = must_hold(&["many", "--workload", "workers", "--from", "1", "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
}

/// Trims and policies race with forks, snapshots, upgrades and leader changes; in the last seeds, one clock is wrong.
#[test]
fn trims_and_policies_drop_only_permitted_data() {
    for (from, count) in [("3", seeds() / 10), ("500000002", seeds() / 30)] {
        let count = count.to_string();
        let text = must_hold(&["many", "--workload", "retention", "--from", from, "--count", &count]);
        assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
        // A seed in which nothing was trimmed has the verdict `unknown`.
        assert!(text.contains(" valid "), "{text}");
    }
}

/// Nodes die and leaders change in each step of upload, publication and deletion, while the bucket fails.
#[test]
fn cold_tier_loses_no_data_and_leaks_no_objects() {
    let mut text = String::new();
    for (workload, count) in [(&[][..], seeds() / 2), (&["--workload", "retention"], seeds() / 15)] {
        let count = count.to_string();
        text += &must_hold(&[&["many", "--tier", "--from", "1", "--count", &count], workload].concat());
        assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
    }
    for step in ["sending", "stored", "verified", "read", "deleting", "deleted", "listed"] {
        assert!(text.contains(&format!("tier-{step} ")), "{step}: {text}");
    }
    for trouble in ["refuses", "delays", "acts-silently", "lies"] {
        assert!(text.contains(&format!("bucket-{trouble} ")), "{trouble}: {text}");
    }
}

/// Nodes die, leaders change and operators cancel in each step of a split.
#[test]
fn splits_lose_nothing() {
    let mut text = String::new();
    for (variant, count) in [
        (&[][..], seeds() / 4),
        (&["--tier"], seeds() / 10),
        (&["--workload=subscriptions"], seeds() / 15),
        (&["--workload=workers"], seeds() / 15),
        (&["--workload=retention"], seeds() / 15),
    ] {
        let count = count.to_string();
        let result = must_hold(&[&["many", "--splits", "--from", "1", "--count", &count], variant].concat());
        assert!(result.contains(&format!("{count} seeds, 0 failed")), "{result}");
        text += &result;
    }
    for step in ["converting", "copying", "sealed", "fenced", "active", "dropping"] {
        assert!(text.contains(&format!("split-{step} ")), "{step}: {text}");
    }
}

/// Five consecutive seeds have every kind of damage.
#[test]
fn damaged_node_repairs_itself_or_rejoins() {
    let count = (seeds() / 6).to_string();
    let mut text = must_hold(&["many", "--damage", "--from", "1", "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
    for reaction in ["rebuilt-store ", "repaired ", "rejoined "] {
        assert!(text.contains(reaction), "{reaction}: {text}");
    }
    text = must_hold(&["twice", "--damage", "--from", "7", "--count", "1"]);
    assert!(text.contains("1 seeds twice, 0 differ"), "{text}");
}

/// Eight consecutive seeds have every kind of disaster.
#[test]
fn disasters_lose_only_what_is_reported() {
    let count = (seeds() / 30 * 8).to_string();
    let variant = ["--disaster=any", "--splits", "--tier"];
    let text = must_hold(&[&["many", "--from", "1", "--count", &count][..], &variant].concat());
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
    for event in [
        "loss",
        "thaw",
        "rollback",
        "divergence",
        "restore",
        "copy",
        "lost-writes",
    ] {
        assert!(text.contains(&format!("disaster-{event} ")), "{event}: {text}");
    }
}

#[test]
fn recovery_repeats_byte_for_byte() {
    let text = must_hold(&["twice", "--disaster=thaw", "--tier", "--from", "1", "--count", "1"]);
    assert!(text.contains("1 seeds twice, 0 differ"), "{text}");
}

/// Nine consecutive seeds have every kind of sickness, some on five nodes, and some of the meta group's leader.
#[test]
fn sick_node_costs_seconds() {
    let mut text = must_hold(&["twice", "--sick=any", "--from", "9", "--count", "1"]);
    assert!(text.contains("1 seeds twice, 0 differ"), "{text}");
    let count = (seeds() / 30 * 8).to_string();
    text += &must_hold(&["many", "--sick=any", "--from", "1", "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
    for kind in [
        "hung-disk",
        "slow-disk",
        "starved-cpu",
        "broken-link",
        "one-way-link",
        "cut-off",
        "narrow-link",
        "flapping",
        "all-slow",
    ] {
        assert!(text.contains(&format!("sick-{kind} ")), "{kind}: {text}");
    }
}

/// Five consecutive seeds have every case, and forty have each with every event during a copy.
#[test]
fn large_replicas_catch_up_under_load() {
    let count = (seeds() / 6).to_string();
    let text = must_hold(&["many", "--large=any", "--from", "1", "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
    for case in ["short-absence", "long-absence", "lost-disk", "dead-node", "no-room"] {
        assert!(text.contains(&format!("large-{case} ")), "{case}: {text}");
    }
    for event in ["broken-links", "leader-change", "source-killed", "receiver-killed"] {
        assert!(text.contains(&format!("copy-{event} ")), "{event}: {text}");
    }
    assert!(text.contains("began-copy "), "{text}");
}

#[cfg_attr(feature = "mutants", test)]
#[cfg_attr(not(feature = "mutants"), allow(dead_code))]
fn planted_bugs_are_found() {
    for (bug, variant, found) in [
        ("keep-generation", "--workload=subscriptions", "wakes: "),
        ("hear-any-worker", "--workload=workers", "workers: "),
        ("forget-note-early", "--workload=subscriptions", "delivery: "),
        ("settle-any-incarnation", "--workload=subscriptions", "delivery: "),
        (
            "free-fork-prefix",
            "--workload=retention",
            "a fork keeps what it has inherited",
        ),
        (
            "drop-before-publishing",
            "--tier",
            "the bucket has what the index names",
        ),
        (
            "delete-while-referenced",
            "--tier",
            "the bucket has what the index names",
        ),
        ("write-after-fence", "--splits", "only a stream's group appends to it"),
        (
            "keep-local-forks",
            "--splits --workload=fork",
            "the source of a fork is missing",
        ),
        (
            "share-objects",
            "--splits --tier",
            "the bucket has what the index names",
        ),
        ("found-child", "--splits", "a child is never founded"),
        ("reroute-unknown", "--splits --workload=queue", "duplicate"),
        ("reassign-slots", "--splits", "one group per stream"),
        ("ignore-divergence", "--disaster=divergence", "nothing panics"),
        (
            "ignore-rollback",
            "--disaster=rollback",
            "a node that went back is noticed",
        ),
        ("ignore-marker", "--disaster=copy", "a copy and its original both alert"),
        ("ignore-progress", "--sick=hung-disk", "ready-without-service"),
        ("heartbeat-without-confirming", "--sick=any", "false-heartbeat"),
        ("skip-entry", "--workload=queue", "entries apply in order"),
        (
            "truncate-too-much",
            "--sick=cut-off",
            "committed entries are never truncated",
        ),
        ("forget-term", "--workload=queue", "a term never goes back"),
        (
            "checkpoint-before-sync",
            "--sick=slow-disk",
            "never durable beyond the log",
        ),
        (
            "purge-too-much",
            "--workload=queue",
            "never purged beyond the durable store",
        ),
        (
            "apply-retry",
            "--sick=one-way-link",
            "a retry is applied once: proposal",
        ),
        (
            "store-duplicate",
            "--workload=producer",
            "a retry is applied once: a producer",
        ),
        ("append-at-base", "--workload=queue", "offsets only grow"),
        ("append-after-close", "--workload=close", "a close or a delete is final"),
        ("forget-extent", "--tier", "payload is in a row or in a verified object"),
        ("forget-child", "--splits", "the meta state is consistent"),
        (
            "purge-during-copy",
            "--large=lost-disk",
            "a copy is not made over and over",
        ),
        ("copy-without-room", "--large=no-room", "a copy leaves room for appends"),
        (
            "unready-while-receiving",
            "--large=dead-node",
            "a node that receives replicas stays ready",
        ),
    ] {
        let _turn = TURN.lock();
        // Any change of the product shifts what a seed does, and some bugs show in only one seed of thirty.
        let is_found = (1..=160).step_by(8).any(|from| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
            command
                .args(["many", "--from", &from.to_string(), "--count", "8"])
                .args(variant.split(' '));
            let output = command.env("WEIR_MUTANT", bug).output().expect("cargo has built it");
            output.status.code() == Some(1) && String::from_utf8_lossy(&output.stdout).contains(found)
        });
        assert!(is_found, "{bug}");
    }
}

#[test]
fn regression_seeds_pass() {
    let text = must_hold(&["regressions"]);
    assert!(text.contains("seeds, 0 failed"), "{text}");
    // A replica that was removed while it waited for disk space went on applying entries.
    must_hold(&["run", "1020", "--splits"]);
    // Leaders sent batch after batch to the replicas of a lost node, and its replacement refused them.
    must_hold(&["run", "17", "--large=lost-disk"]);
    // All nodes were unready while they opened the child of a split.
    must_hold(&["run", "37", "--large=lost-disk"]);
    // A node adopted the child that it had built from a parent with another history.
    must_hold(&["run", "47", "--disaster=any", "--splits", "--tier"]);
}

/// From this seed on, the clock of one node is wrong.
const FIRST_WITH_A_WRONG_CLOCK: &str = "500000000";

#[test]
fn one_wrong_clock_is_invisible_to_clients() {
    let count = (seeds() / 5).to_string();
    let text = must_hold(&["many", "--from", FIRST_WITH_A_WRONG_CLOCK, "--count", &count]);
    assert!(text.contains(&format!("{count} seeds, 0 failed")), "{text}");
}

/// The power fails everywhere before the first checkpoint.
#[test]
fn ttls_do_not_expire_early_after_full_restart() {
    must_hold(&["run", "3015", "--workload", "ttl"]);
}

/// From this seed on, nodes encrypt what they send each other.
const FIRST_ENCRYPTED: u32 = 1_000_000_000;

#[test]
fn seeds_with_encrypted_nodes_pass_and_repeat() {
    must_hold_and_repeat(FIRST_ENCRYPTED, seeds() / 10, 1);
}

/// This bug is planted beneath everything: no acknowledged write is on any disk.
#[test]
fn disks_ignoring_sync_are_found() {
    let output = sim(&["many", "--from", "1", "--count", "8", "--lying-disks"]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{text}");
    // Mostly a node notices that its disk lacks written data, and does not open.
    let found = ["does not open", "what was synced survives"];
    assert!(found.iter().any(|how| text.contains(how)), "{text}");
    assert!(text.contains("--lying-disks"), "{text}");
}
