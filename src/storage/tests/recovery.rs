//! The file backend with damaged files: either everything synced is there, or opening fails and names the damaged byte.

use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;
use weir_protocol::ReadFrom;
use weir_storage::command::{Batch, Command};
use weir_storage::{Storage, StorageError};

use crate::model::{World, seen};
use crate::support::{AppendWords as _, CreateWords as _, Kind, Store, fork, message, name, text, text_stream};
use crate::{commands, support};

/// A store of the file backend, and the model's state after each of its batches.
struct History {
    store: Store,
    worlds: Vec<World>,
    durable: bool,
}

impl History {
    /// Durable batches, which both the redo log and the streams' logs have.
    fn new() -> Self {
        Self::whole(true)
    }

    /// The same batches without a sync. Only the redo log has them.
    fn waiting() -> Self {
        Self::whole(false)
    }

    fn whole(durable: bool) -> Self {
        let mut history = Self::without_last(durable);
        history.batch(vec![commands::append(name("f"), text("last").closing())]);
        history
    }

    fn without_last(durable: bool) -> Self {
        let mut history = Self {
            store: Store::new(Kind::File),
            worlds: vec![World::default()],
            durable,
        };
        history.batch(vec![
            commands::create(name("a"), text_stream()),
            commands::create(name("b"), text_stream()),
        ]);
        for number in 0..4 {
            history.batch(vec![
                commands::append(name("a"), text(&format!("a{number}")).by("p", 0, number)),
                commands::append(name("b"), text(&"b".repeat(50)).seq(&number.to_string())),
            ]);
        }
        history.batch(vec![
            commands::create(name("f"), fork("a", Some(3), 1).with(message("fork"))),
            commands::delete(name("a")),
        ]);
        history.batch(vec![
            commands::delete(name("b")),
            commands::create(name("b"), text_stream().with(message("new"))),
        ]);
        history
    }

    /// The same batches in the streams' logs, with an empty redo log.
    fn settled() -> Self {
        let mut history = Self::new();
        history.store.reopen();
        history
    }

    fn batch(&mut self, ops: Vec<Command>) {
        let mut world = self.worlds.last().unwrap().clone();
        let batch = Batch {
            applied: Some(Bytes::from(self.worlds.len().to_string())),
            durable: self.durable,
            ..self.store.batch(ops)
        };
        for (at, command) in &batch.commands {
            world.apply(*at, command);
        }
        self.store.storage().apply(batch).unwrap();
        self.worlds.push(world);
    }

    /// Changes a copy of the store and opens it. Returns the last batch that it has.
    fn open_changed(&self, change: impl FnOnce(&Path)) -> Result<usize, StorageError> {
        self.with_changed(change, |storage| self.find(storage))
    }

    fn with_changed<T>(
        &self,
        change: impl FnOnce(&Path),
        look: impl FnOnce(&dyn Storage) -> T,
    ) -> Result<T, StorageError> {
        let dir = tempfile::tempdir().unwrap();
        for (path, bytes) in self.store.files() {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
        change(dir.path());
        let storage = Kind::File.open(dir.path())?;
        Ok(look(&*storage))
    }

    /// The last batch that the store has. Fails if the store is in a state between two batches.
    fn find(&self, storage: &dyn Storage) -> usize {
        let batch = Self::applied(storage);
        for name in ["a", "b", "f"] {
            assert!(self.stands_at(batch, storage, name), "{name} after batch {batch}");
        }
        batch
    }

    fn applied(storage: &dyn Storage) -> usize {
        let applied = storage.applied().unwrap();
        applied.map_or(0, |applied| std::str::from_utf8(&applied).unwrap().parse().unwrap())
    }

    /// Whether a stream has its state after this batch.
    fn stands_at(&self, batch: usize, storage: &dyn Storage, stream: &str) -> bool {
        let (name, now, world) = (name(stream), self.store.at(), &self.worlds[batch]);
        let read = support::read(storage, &name, ReadFrom::Start, u64::MAX, now).map(seen);
        support::head(storage, &name, now) == world.head(&name, now)
            && read == world.read(&name, ReadFrom::Start, u64::MAX, now)
    }

    fn last(&self) -> usize {
        self.worlds.len() - 1
    }
}

/// The text after the store's folder.
fn damage(opened: Result<usize, StorageError>) -> String {
    match opened {
        Err(StorageError::Damaged(what)) => what.split_once(": ").unwrap().1.to_owned(),
        other => panic!("damage went unnoticed: {other:?}"),
    }
}

fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 0x40;
    std::fs::write(path, bytes).unwrap();
}

fn cut(path: &Path, length: u64) {
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_len(length).unwrap();
}

fn length(history: &History, path: &str) -> usize {
    std::fs::metadata(history.store.dir.path().join(path))
        .unwrap()
        .len()
        .try_into()
        .unwrap()
}

/// The logs that exist at the end. `a` has id 1, the first `b` 2, `f` 3 and the second `b` 4.
const LOGS: [&str; 3] = ["streams/1.log", "streams/3.log", "streams/4.log"];

#[test]
fn torn_redo_log_ends_at_last_complete_batch() {
    let history = History::waiting();
    let whole = length(&history, "redo.log");
    let mut found = Vec::new();
    for length in (50..=whole).rev().step_by(7) {
        found.push(
            history
                .open_changed(|dir| cut(&dir.join("redo.log"), length as u64))
                .unwrap(),
        );
    }
    assert!(found.is_sorted_by(|later, earlier| later >= earlier), "{found:?}");
    assert_eq!((found[0], found[found.len() - 1]), (history.last(), 0));
}

#[test]
fn trailing_zeros_in_redo_log_are_torn_end() {
    let history = History::waiting();
    let whole = length(&history, "redo.log") as u64;
    let opened = history.open_changed(|dir| {
        cut(&dir.join("redo.log"), whole - 20);
        cut(&dir.join("redo.log"), whole + 10_000);
    });
    assert_eq!(opened, Ok(history.last() - 1));
}

#[test]
fn unreadable_unsynced_batch_ends_redo_log() {
    let history = History::waiting();
    let whole = length(&history, "redo.log");
    let mut found = Vec::new();
    // The first record was synced when the file was created.
    for at in (60..whole).step_by(11) {
        found.push(history.open_changed(|dir| flip(&dir.join("redo.log"), at)).unwrap());
    }
    assert!(found.is_sorted(), "{found:?}");
    assert_eq!((found[0], found[found.len() - 1]), (0, history.last() - 1));
}

#[test]
fn unreadable_synced_batch_is_damage() {
    let history = History::new();
    for at in (0..length(&history, "redo.log")).step_by(11) {
        let what = damage(history.open_changed(|dir| flip(&dir.join("redo.log"), at)));
        if let Some(byte) = what.strip_prefix("no valid record in redo.log at byte ") {
            assert!(byte.parse::<usize>().unwrap() <= at, "byte {at}: {what}");
        } else {
            // No later record shows that the last batch was synced, but the streams' logs do.
            assert_eq!(
                what,
                format!("redo.log ends with batch {}, but streams/3.log has batch {}", 7, 8)
            );
        }
    }
}

#[test]
fn redo_replay_repairs_stream_logs() {
    let history = History::new();
    for log in LOGS {
        for at in (0..length(&history, log)).step_by(17) {
            let path = |dir: &Path| dir.join(log);
            assert_eq!(history.open_changed(|dir| flip(&path(dir), at)), Ok(history.last()));
            assert_eq!(
                history.open_changed(|dir| cut(&path(dir), at as u64)),
                Ok(history.last())
            );
        }
        assert_eq!(
            history.open_changed(|dir| std::fs::remove_file(dir.join(log)).unwrap()),
            Ok(history.last())
        );
    }
}

#[test]
fn changed_byte_in_stream_log_is_detected() {
    let history = History::settled();
    assert_eq!(history.open_changed(|_| ()), Ok(history.last()));
    for log in LOGS {
        for at in (0..length(&history, log)).step_by(5) {
            let what = damage(history.open_changed(|dir| flip(&dir.join(log), at)));
            let byte = what
                .strip_prefix(&format!("no valid frame in {log} at byte "))
                .map(str::parse::<usize>);
            assert!(byte.is_some_and(|byte| byte.unwrap() <= at), "{what}");
        }
    }
}

#[test]
fn truncated_stream_log_is_detected() {
    let history = History::settled();
    let log = "streams/3.log";
    let whole = length(&history, log);
    // This damage goes undetected: a log that ends exactly where an earlier batch ended is valid.
    let earlier = length(&History::without_last(true), log);
    for end in (0..whole).filter(|end| *end != earlier) {
        let what = damage(history.open_changed(|dir| cut(&dir.join(log), end as u64)));
        assert!(what.contains(log), "{what}");
    }
}

#[test]
fn trailing_bytes_in_stream_log_are_damage() {
    let history = History::settled();
    let whole = length(&history, "streams/3.log");
    let what = damage(history.open_changed(|dir| cut(&dir.join("streams/3.log"), whole as u64 + 100)));
    assert_eq!(what, format!("no valid frame in streams/3.log at byte {whole}"));
}

#[test]
fn missing_and_swapped_files_are_detected() {
    let history = History::settled();
    let what = damage(history.open_changed(|dir| std::fs::remove_file(dir.join("redo.log")).unwrap()));
    assert_eq!(what, "redo.log is missing, although streams/1.log exists");
    let what = damage(history.open_changed(|dir| std::fs::remove_file(dir.join("streams/1.log")).unwrap()));
    assert_eq!(
        what,
        "streams/3.log: stream f is a fork of a, which is missing or incomplete"
    );
    let what = damage(history.open_changed(|dir| {
        std::fs::copy(dir.join("streams/3.log"), dir.join("streams/9.log")).unwrap();
    }));
    assert_eq!(what, "no valid frame in streams/9.log at byte 0");
}

#[test]
fn open_tolerates_leftover_files() {
    let history = History::settled();
    let opened = history.open_changed(|dir| {
        std::fs::write(dir.join("streams/3.new"), b"half a copy").unwrap();
        std::fs::write(dir.join("redo.new"), b"half a redo log").unwrap();
        std::fs::write(dir.join("trash/2.log"), b"a removed log").unwrap();
        std::fs::write(dir.join("streams/README"), b"somebody's note").unwrap();
    });
    assert_eq!(opened, Ok(history.last()));
}

/// Random damage to a file.
#[derive(Debug, Clone)]
enum Change {
    Write { at: prop::sample::Index, bytes: Vec<u8> },
    Insert { at: prop::sample::Index, bytes: Vec<u8> },
    Replace { bytes: Vec<u8> },
    Cut { at: prop::sample::Index },
    CopyOver { from: prop::sample::Index },
    Remove,
}

fn change() -> impl Strategy<Value = (prop::sample::Index, Change)> {
    let bytes = || prop::collection::vec(prop_oneof![Just(0_u8), Just(0xff), any::<u8>()], 0..40);
    let change = prop_oneof![
        4 => (any::<prop::sample::Index>(), bytes()).prop_map(|(at, bytes)| Change::Write { at, bytes }),
        2 => (any::<prop::sample::Index>(), bytes()).prop_map(|(at, bytes)| Change::Insert { at, bytes }),
        1 => bytes().prop_map(|bytes| Change::Replace { bytes }),
        2 => any::<prop::sample::Index>().prop_map(|at| Change::Cut { at }),
        1 => any::<prop::sample::Index>().prop_map(|from| Change::CopyOver { from }),
        1 => Just(Change::Remove),
    ];
    (any::<prop::sample::Index>(), change)
}

fn make(dir: &Path, paths: &[String], (file, change): &(prop::sample::Index, Change)) {
    let path = dir.join(&paths[file.index(paths.len())]);
    let Ok(mut bytes) = std::fs::read(&path) else {
        return;
    };
    match change {
        Change::Write { at, bytes: new } => {
            let at = at.index(bytes.len() + 1);
            let end = (at + new.len()).min(bytes.len());
            bytes.splice(at..end, new.iter().copied());
        }
        Change::Insert { at, bytes: new } => {
            let at = at.index(bytes.len() + 1);
            bytes.splice(at..at, new.iter().copied());
        }
        Change::Replace { bytes: new } => bytes.clone_from(new),
        Change::Cut { at } => bytes.truncate(at.index(bytes.len() + 1)),
        Change::CopyOver { from } => bytes = std::fs::read(dir.join(&paths[from.index(paths.len())])).unwrap_or(bytes),
        Change::Remove => return std::fs::remove_file(path).unwrap(),
    }
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn open_after_random_damage_is_consistent_or_fails() {
    let histories = [History::new(), History::settled()];
    let config = ProptestConfig {
        cases: 96,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(which in 0_usize..2, changes in prop::collection::vec(change(), 1..4))| {
        let history = &histories[which];
        let paths: Vec<String> = history.store.files().into_iter().map(|(path, _)| path).filter(|path| path != "lock").collect();
        // Undetected damage may leave a stream at an earlier batch, or remove one that no fork needs.
        let whole = |storage: &dyn Storage| {
            let batches = 0..=history.last();
            ["a", "b", "f"].map(|name| batches.clone().any(|batch| history.stands_at(batch, storage, name)))
        };
        match history.with_changed(|dir| changes.iter().for_each(|change| make(dir, &paths, change)), whole) {
            Ok(whole) => prop_assert_eq!(whole, [true; 3]),
            Err(error) => prop_assert!(matches!(error, StorageError::Damaged(_)), "{error}"),
        }
    });
}
