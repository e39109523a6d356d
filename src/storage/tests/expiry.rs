//! Expiry: TTLs, which reads and writes renew, fixed deadlines, and expired streams that have forks.

use weir_protocol::{
    AppendError, CreateError, CreateStreamResult, DeleteError, HeadError, Lifetime, ListRequest, ReadError, ReadFrom,
    Timestamp,
};
use weir_storage::command::{Expired, Reply};

use crate::commands;
use crate::support::{ALL, AppendWords as _, CreateWords as _, Store, fork, message, name, text, text_stream};

crate::suite! {
    stream_is_not_found_from_deadline_on,
    append_renews_ttl,
    touch_renews_ttl,
    duplicate_and_close_renew_ttl,
    head_read_and_refused_append_do_not_renew_ttl,
    expires_at_is_not_renewed,
    zero_ttl_expires_immediately,
    create_reuses_expired_name,
    expired_source_is_kept_for_forks,
    create_over_expired_source_with_forks_fails,
    expiry_of_last_fork_removes_expired_source,
    tombstone_does_not_expire,
    sweep_removes_due_streams,
    sweep_keeps_renewed_streams,
    sweep_stops_at_limit,
    sweep_keeps_streams_due_after_cutoff,
    maximum_ttl_never_expires,
}

fn ttl(seconds: u64) -> weir_protocol::Create {
    text_stream().lasting(Lifetime::Ttl(seconds))
}

fn sweep(store: &Store, cutoff: Timestamp, limit: usize) -> Expired {
    match store.apply(vec![commands::expire(cutoff.into(), limit)]).replies[..] {
        [Reply::Expire(expired)] => expired,
        _ => panic!("not the answer to an expire"),
    }
}

fn stream_is_not_found_from_deadline_on(store: &mut Store) {
    store.created("a", ttl(10));
    store.now = Timestamp::from_millis(store.now.as_millis() + 9_999);
    assert!(store.head("a").is_ok());
    store.now = Timestamp::from_millis(store.now.as_millis() + 1);
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
    assert_eq!(store.read("a", ReadFrom::Now, ALL), Err(ReadError::NotFound));
    assert_eq!(store.append("a", text("x")), Err(AppendError::NotFound));
    assert_eq!(store.delete("a"), Err(DeleteError::NotFound));
    assert!(!store.storage().exists(&name("a"), store.at()).unwrap());
    let everything = ListRequest {
        prefix: String::new(),
        after: None,
        limit: 10,
        with_expired: false,
    };
    assert!(
        store
            .storage()
            .list_streams(&everything, store.at())
            .unwrap()
            .streams
            .is_empty()
    );
}

fn append_renews_ttl(store: &mut Store) {
    store.created("a", ttl(10));
    for _ in 0..3 {
        store.pass_seconds(9);
        store.append("a", text("x")).unwrap();
        store.reopen();
    }
    assert_eq!(store.head("a").unwrap().expires_at, Some(store.now.plus_seconds(10)));
    assert_eq!(
        store.head("a").unwrap().lifetime,
        Lifetime::Ttl(10),
        "the window, not what is left of it"
    );
    store.pass_seconds(10);
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
}

fn touch_renews_ttl(store: &mut Store) {
    store.created("a", ttl(10));
    store.pass_seconds(9);
    store.apply(vec![commands::touch(name("a")), commands::touch(name("none"))]);
    store.reopen();
    store.pass_seconds(9);
    assert!(store.head("a").is_ok());
    store.pass_seconds(1);
    store.apply(vec![commands::touch(name("a"))]);
    assert_eq!(store.head("a"), Err(HeadError::NotFound), "the end comes once");
}

fn duplicate_and_close_renew_ttl(store: &mut Store) {
    store.created("a", ttl(10));
    store.append("a", text("x").by("p", 0, 0)).unwrap();
    let mut renewed = |append| {
        store.pass_seconds(9);
        store.append("a", append).unwrap();
        assert_eq!(store.head("a").unwrap().expires_at, Some(store.now.plus_seconds(10)));
    };
    renewed(text("x").by("p", 0, 0));
    renewed(weir_protocol::Append::close().by("p", 0, 1));
    renewed(weir_protocol::Append::close().by("p", 0, 1));
    renewed(weir_protocol::Append::close());
}

fn head_read_and_refused_append_do_not_renew_ttl(store: &mut Store) {
    store.created("a", ttl(10).closed());
    store.pass_seconds(9);
    store.head("a").unwrap();
    store.read("a", ReadFrom::Start, ALL).unwrap();
    store.append("a", text("x")).unwrap_err();
    store.pass_seconds(1);
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
}

fn expires_at_is_not_renewed(store: &mut Store) {
    let deadline = store.now.plus_seconds(10);
    store.created("a", text_stream().lasting(Lifetime::ExpiresAt(deadline)));
    store.pass_seconds(9);
    store.append("a", text("x")).unwrap();
    store.apply(vec![commands::touch(name("a"))]);
    assert_eq!(store.head("a").unwrap().expires_at, Some(deadline));
    store.pass_seconds(1);
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
}

fn zero_ttl_expires_immediately(store: &mut Store) {
    assert_eq!(store.create("a", ttl(0)).unwrap().status, CreateStreamResult::Created);
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
    assert_eq!(store.create("a", ttl(0)).unwrap().status, CreateStreamResult::Created);
}

fn create_reuses_expired_name(store: &mut Store) {
    store.created("a", ttl(10).with(message("old")));
    store.append("a", text("x").by("p", 0, 0)).unwrap();
    store.pass_seconds(10);
    store.created("a", text_stream().with(message("new")));
    store.append("a", text("y").by("p", 0, 0)).unwrap();
    store.pass_seconds(100);
    assert_eq!(sweep(store, store.now, 10), Expired::default());
    store.reopen();
    assert_eq!(store.texts("a"), ["new", "y"]);
}

fn expired_source_is_kept_for_forks(store: &mut Store) {
    store.created("a", ttl(10).with(message("x")));
    store.created("b", fork("a", None, 0).lasting(Lifetime::Ttl(100)));
    store.pass_seconds(10);
    assert_eq!(store.texts("b"), ["x"]);
    assert_eq!(sweep(store, store.now, 10).removed, 1);
    store.reopen();
    store.maintain();
    assert_eq!(store.texts("b"), ["x"]);
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
    assert_eq!(store.delete("a"), Err(DeleteError::NotFound));
    assert_eq!(sweep(store, store.now, 10).removed, 0);
}

fn create_over_expired_source_with_forks_fails(store: &mut Store) {
    store.created("a", ttl(10));
    store.created("b", fork("a", None, 0).lasting(Lifetime::Ttl(100)));
    store.pass_seconds(10);
    assert_eq!(store.create("a", text_stream()), Err(CreateError::NameHeld));
    sweep(store, store.now, 10);
    assert_eq!(store.create("a", text_stream()), Err(CreateError::NameHeld));
    assert_eq!(store.create("c", fork("a", None, 0)), Err(CreateError::SourceNotFound));
}

fn expiry_of_last_fork_removes_expired_source(store: &mut Store) {
    store.created("a", ttl(10));
    store.created("b", fork("a", None, 0).lasting(Lifetime::Ttl(100)));
    store.pass_seconds(10);
    sweep(store, store.now, 10);
    store.pass_seconds(90);
    assert_eq!(sweep(store, store.now, 10).removed, 1);
    store.created("a", text_stream());
}

fn tombstone_does_not_expire(store: &mut Store) {
    store.created("a", ttl(10));
    store.created("b", fork("a", None, 0).lasting(Lifetime::Ttl(100)));
    store.delete("a").unwrap();
    store.pass_seconds(20);
    assert_eq!(sweep(store, store.now, 10).removed, 0);
    assert_eq!(store.head("a"), Err(HeadError::Gone));
}

fn sweep_removes_due_streams(store: &mut Store) {
    for seconds in 1..=5 {
        store.created(&seconds.to_string(), ttl(seconds));
    }
    store.created("ever", text_stream());
    store.pass_seconds(3);
    store.reopen();
    assert_eq!(store.storage().cleanup_expired_streams(store.at()).unwrap(), 3);
    assert_eq!(store.storage().cleanup_expired_streams(store.at()).unwrap(), 0);
    assert!(store.head("4").is_ok() && store.head("ever").is_ok());
}

fn sweep_keeps_renewed_streams(store: &mut Store) {
    store.created("a", ttl(10));
    store.pass_seconds(9);
    store.append("a", text("x")).unwrap();
    store.pass_seconds(5);
    assert_eq!(
        sweep(store, store.now, 10),
        Expired {
            removed: 0,
            more: false
        }
    );
    store.reopen();
    assert_eq!(store.texts("a"), ["x"]);
    store.pass_seconds(5);
    assert_eq!(sweep(store, store.now, 10).removed, 1);
}

fn sweep_stops_at_limit(store: &mut Store) {
    for number in 0..7 {
        store.created(&number.to_string(), ttl(1));
    }
    store.pass_seconds(1);
    assert_eq!(
        sweep(store, store.now, 0),
        Expired {
            removed: 0,
            more: false
        }
    );
    assert_eq!(sweep(store, store.now, 3), Expired { removed: 3, more: true });
    assert_eq!(sweep(store, store.now, 3), Expired { removed: 3, more: true });
    assert_eq!(
        sweep(store, store.now, 3),
        Expired {
            removed: 1,
            more: false
        }
    );
}

fn sweep_keeps_streams_due_after_cutoff(store: &mut Store) {
    store.created("a", ttl(10));
    let deadline = store.now.plus_seconds(10);
    store.pass_seconds(60);
    let before = Timestamp::from_millis(deadline.as_millis() - 1);
    assert_eq!(sweep(store, before, 10).removed, 0);
    assert_eq!(sweep(store, deadline, 10).removed, 1);
}

fn maximum_ttl_never_expires(store: &mut Store) {
    store.created("a", ttl(u64::MAX));
    store.pass_seconds(1_000_000_000);
    store.reopen();
    assert_eq!(sweep(store, store.now, 10).removed, 0);
    assert_eq!(store.head("a").unwrap().lifetime, Lifetime::Ttl(u64::MAX));
}
