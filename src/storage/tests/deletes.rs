//! Deletes: tombstones that are kept for forks, and the cascade that removes them.

use weir_protocol::{AppendError, CreateError, DeleteError, HeadError, ReadError, ReadFrom};

use crate::support::{ALL, CreateWords as _, Store, fork, message, text, text_stream};

crate::suite! {
    delete_removes_stream,
    create_reuses_deleted_name,
    delete_of_source_leaves_tombstone,
    fork_of_tombstone_fails,
    delete_of_last_fork_removes_tombstone,
    delete_of_last_fork_cascades_through_chain,
    delete_of_fork_keeps_live_source,
    maintain_frees_deleted_streams,
}

fn delete_removes_stream(store: &mut Store) {
    store.created("a", text_stream().with(message("x")));
    assert_eq!(store.delete("a"), Ok(()));
    store.reopen();
    assert_eq!(store.delete("a"), Err(DeleteError::NotFound));
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
    assert_eq!(store.read("a", ReadFrom::Start, ALL), Err(ReadError::NotFound));
    assert_eq!(store.append("a", text("x")), Err(AppendError::NotFound));
}

fn create_reuses_deleted_name(store: &mut Store) {
    store.created("a", text_stream().with(message("old")));
    store.delete("a").unwrap();
    store.created("a", text_stream().with(message("new")));
    store.reopen();
    assert_eq!(store.texts("a"), ["new"]);
    store.maintain();
    assert_eq!(store.texts("a"), ["new"]);
}

fn delete_of_source_leaves_tombstone(store: &mut Store) {
    store.created("a", text_stream().with(message("x")));
    store.created("b", fork("a", None, 0));
    assert_eq!(store.delete("a"), Ok(()));
    store.reopen();
    assert_eq!(store.delete("a"), Err(DeleteError::Gone));
    assert_eq!(store.head("a"), Err(HeadError::Gone));
    assert_eq!(store.read("a", ReadFrom::Now, ALL), Err(ReadError::Gone));
    assert_eq!(store.append("a", text("x")), Err(AppendError::Gone));
    assert_eq!(store.close_stream("a"), Err(AppendError::Gone));
    assert_eq!(store.create("a", text_stream()), Err(CreateError::NameHeld));
    store.maintain();
    assert_eq!(store.texts("b"), ["x"]);
}

fn fork_of_tombstone_fails(store: &mut Store) {
    store.created("a", text_stream());
    store.created("b", fork("a", None, 0));
    store.delete("a").unwrap();
    assert_eq!(store.create("c", fork("a", None, 0)), Err(CreateError::SourceGone));
}

fn delete_of_last_fork_removes_tombstone(store: &mut Store) {
    store.created("a", text_stream());
    store.created("b", fork("a", None, 0));
    store.created("c", fork("a", None, 0));
    store.delete("a").unwrap();
    store.delete("b").unwrap();
    assert_eq!(store.head("a"), Err(HeadError::Gone));
    store.reopen();
    store.delete("c").unwrap();
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
    store.created("a", text_stream());
}

fn delete_of_last_fork_cascades_through_chain(store: &mut Store) {
    store.created("a", text_stream().with(message("a")));
    store.created("b", fork("a", None, 0).with(message("b")));
    store.created("c", fork("b", None, 0).with(message("c")));
    store.delete("b").unwrap();
    store.delete("a").unwrap();
    store.reopen();
    assert_eq!(store.texts("c"), ["a", "b", "c"]);
    assert_eq!(
        (store.head("a"), store.head("b")),
        (Err(HeadError::Gone), Err(HeadError::Gone))
    );
    store.delete("c").unwrap();
    store.reopen();
    assert_eq!(
        (store.head("a"), store.head("b")),
        (Err(HeadError::NotFound), Err(HeadError::NotFound))
    );
}

fn delete_of_fork_keeps_live_source(store: &mut Store) {
    store.created("a", text_stream().with(message("a")));
    store.created("b", fork("a", None, 0));
    store.delete("b").unwrap();
    assert_eq!(store.texts("a"), ["a"]);
    store.delete("a").unwrap();
    assert_eq!(
        store.head("a"),
        Err(HeadError::NotFound),
        "no fork is left to keep it for"
    );
}

fn maintain_frees_deleted_streams(store: &mut Store) {
    let large = "0123456789".repeat(100_000);
    for number in 0..8 {
        store.created(&number.to_string(), text_stream().with(message(&large)));
    }
    for number in 0..8 {
        store.delete(&number.to_string()).unwrap();
    }
    store.maintain();
    assert!(!store.storage().maintain().unwrap(), "nothing is left to do");
    if store.kind == crate::support::Kind::File {
        let logs = store
            .files()
            .into_iter()
            .filter(|(path, _)| path.ends_with(".log") && path != "redo.log");
        assert_eq!(logs.count(), 0);
    }
    store.reopen();
    store.created("0", text_stream());
    assert!(store.texts("0").is_empty());
}
