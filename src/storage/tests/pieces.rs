//! A checkpoint is synced in pieces, so that the journal's writes do not queue behind all of it.

use weir_storage::command::Batch;
use weir_storage::contract::Maintenance as _;
use weir_storage::{RedbStorage, Storage as _};

use crate::commands;
use crate::counted::CountedFiles;
use crate::support::{BEGIN, CreateWords as _, message, name, text_stream};

/// Stores 4 MiB in the memtable.
fn create(store: &RedbStorage, stream: &str) {
    let create = text_stream().with(message(&"x".repeat(4 << 20)));
    store
        .apply(Batch::of([commands::create(name(stream), create)], BEGIN.into()))
        .unwrap();
}

#[test]
fn checkpoint_is_synced_in_pieces_and_lost_if_one_fails() {
    let (dir, files) = (tempfile::tempdir().unwrap(), CountedFiles::default());
    let path = dir.path().join("store");
    let store = files.open_store(&path);
    create(&store, "kept");
    files.take();
    store.checkpoint().unwrap();
    let counts = files.take();
    assert!(counts.synced_pieces >= 4, "{counts:?}");

    create(&store, "lost");
    files.fail_pieces();
    assert!(store.checkpoint().is_err());
    files.take();
    // The kernel reports a lost page only once, so a later sync proves nothing.
    assert!(store.checkpoint().is_err());
    drop(store);
    let store = files.open_store(&path);
    let exists = |stream| store.exists(&name(stream), BEGIN.into()).unwrap();
    assert_eq!((exists("kept"), exists("lost")), (true, false));
}
