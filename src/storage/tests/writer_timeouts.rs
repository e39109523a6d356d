//! Streams that close themselves when their writer is gone.

use weir_protocol::import::Part;
use weir_protocol::reason::Mismatch;
use weir_protocol::{
    Append, AppendError, Create, CreateError, CreateStreamResult, Created, HeadError, Lifetime, TailEvent, Timestamp,
};
use weir_storage::RulesVersion;
use weir_storage::command::{self, Command, Refusal, Reply};

use crate::commands;
use crate::support::{
    AppendWords as _, CreateWords as _, Store, content_type, fork, message, name, offset, text, text_stream,
};

crate::suite! {
    closes_at_deadline_and_not_before,
    only_writers_renew,
    regular_close_is_not_abandoned,
    repeated_create_keeps_timeout,
    fork_has_only_its_own_timeout,
    expiry_comes_before_or_after,
    wall_clock_does_not_count,
    longer_timeout_applies_until_first_write,
    first_write_ends_start_timeout,
    only_writers_end_start_timeout,
    repeated_create_gives_no_start_timeout,
    import_ends_start_timeout,
    waiting_stream_expires,
    earlier_rules_refuse_start_timeout,
}

const SECONDS: u64 = 10;
const START_SECONDS: u64 = 100;

fn apply_by(store: &Store, rules: RulesVersion, command: Command) -> Reply {
    store.apply(vec![commands::upgrade(rules), command]).replies.remove(1)
}

fn apply_create(store: &Store, command: Command) -> Result<Created, CreateError> {
    match apply_by(store, RulesVersion::NEWEST, command) {
        Reply::Create(write) => write.result,
        other => panic!("{other:?}"),
    }
}

fn create(store: &Store, stream: &str, create: Create, seconds: u64) -> Result<Created, CreateError> {
    let mut create = command::Create::new(name(stream), create);
    create.writer_timeout = Some(seconds);
    apply_create(store, create.into())
}

/// A create with a writer timeout of [`SECONDS`], and this start timeout.
fn waiting(stream: &str, create: Create, start_seconds: u64) -> Command {
    let mut create = command::Create::new(name(stream), create);
    create.writer_timeout = Some(SECONDS);
    create.start_timeout = Some(start_seconds);
    create.into()
}

/// Lets time pass, sweeps, and returns the events for watchers.
fn sweep_after(store: &mut Store, ms: u64) -> Vec<TailEvent> {
    store.now = Timestamp::from_millis(store.now.as_millis() + ms);
    let cutoff = store.at();
    let applied = store.apply(vec![commands::expire(cutoff, 10)]);
    assert!(!store.storage().has_due(cutoff).unwrap(), "the sweep would never rest");
    applied.changes.into_iter().map(|change| change.event).collect()
}

/// Whether the stream is closed, and whether it is abandoned.
fn state(store: &Store, stream: &str) -> (bool, bool) {
    let head = store.storage().head(&name(stream), store.at()).unwrap();
    (head.closed, head.is_abandoned)
}

fn keep_alive() -> Append {
    Append {
        close: false,
        ..Append::close()
    }
}

fn closes_at_deadline_and_not_before(store: &mut Store) {
    create(store, "a", text_stream(), SECONDS).unwrap();
    store.append("a", text("x")).unwrap();
    store.reopen();
    assert_eq!(sweep_after(store, 9_999), []);
    assert_eq!(state(store, "a"), (false, false));
    let next_offset = offset(1);
    let closed = true;
    assert_eq!(sweep_after(store, 1), [TailEvent::Tail { next_offset, closed }]);
    store.reopen();
    assert_eq!(state(store, "a"), (true, true));
    for append in [text("y"), keep_alive()] {
        assert_eq!(store.append("a", append), Err(AppendError::Closed { next_offset }));
    }
    assert_eq!(store.texts("a"), ["x"]);
}

fn only_writers_renew(store: &mut Store) {
    create(store, "a", text_stream().lasting(Lifetime::Ttl(60)), SECONDS).unwrap();
    for append in [text("x").by("p", 0, 0), text("x").by("p", 0, 0), keep_alive()] {
        assert_eq!(sweep_after(store, 9_000), []);
        store.append("a", append).unwrap();
    }
    let head = store.head("a").unwrap();
    assert_eq!((head.message_count, head.updated_at.plus_seconds(18)), (1, store.now));

    assert_eq!(sweep_after(store, 9_000), []);
    store.apply(vec![commands::touch(name("a"))]);
    store.append("a", text("x").by("p", 0, 5)).unwrap_err();
    create(store, "a", text_stream().lasting(Lifetime::Ttl(60)), SECONDS).unwrap();
    sweep_after(store, 1_000);
    assert_eq!(state(store, "a"), (true, true));
}

fn regular_close_is_not_abandoned(store: &mut Store) {
    create(store, "a", text_stream(), SECONDS).unwrap();
    create(store, "b", text_stream().closed(), SECONDS).unwrap();
    store.close_stream("a").unwrap();
    assert_eq!(sweep_after(store, 60_000), []);
    assert_eq!([state(store, "a"), state(store, "b")], [(true, false); 2]);
}

fn repeated_create_keeps_timeout(store: &mut Store) {
    let mismatch = Err(CreateError::ConfigMismatch(Mismatch::WriterTimeout));
    create(store, "a", text_stream(), SECONDS).unwrap();
    assert_eq!(create(store, "a", text_stream(), SECONDS + 1), mismatch);
    let confirmed = store.create("a", text_stream()).unwrap();
    assert_eq!(confirmed.status, CreateStreamResult::AlreadyExists);
    store.created("plain", text_stream());
    assert_eq!(create(store, "plain", text_stream(), SECONDS), mismatch);

    store.delete("a").unwrap();
    store.created("a", text_stream());
    assert_eq!(sweep_after(store, 60_000), []);
}

fn fork_has_only_its_own_timeout(store: &mut Store) {
    create(store, "a", text_stream(), SECONDS).unwrap();
    store.created("plain", fork("a", None, 0));
    create(store, "later", fork("a", None, 0), 2 * SECONDS).unwrap();
    create(store, "deleted", text_stream(), SECONDS).unwrap();
    store.created("heir", fork("deleted", None, 0));
    store.delete("deleted").unwrap();
    assert_eq!(sweep_after(store, 10_000).len(), 1);
    assert_eq!(state(store, "a"), (true, true));
    sweep_after(store, 10_000);
    let states = ["plain", "later", "heir"].map(|stream| state(store, stream));
    assert_eq!(states, [(false, false), (true, true), (false, false)]);
}

fn expiry_comes_before_or_after(store: &mut Store) {
    for seconds in [5, 20] {
        for is_instant in [false, true] {
            let lifetime = match is_instant {
                true => Lifetime::ExpiresAt(store.now.plus_seconds(seconds)),
                false => Lifetime::Ttl(seconds),
            };
            create(store, "a", text_stream().lasting(lifetime), SECONDS).unwrap();
            if seconds > SECONDS {
                sweep_after(store, SECONDS * 1000);
                assert_eq!(state(store, "a"), (true, true), "{lifetime:?}");
            }
            let left_ms = if seconds > SECONDS { seconds - SECONDS } else { seconds } * 1000;
            assert_eq!(sweep_after(store, left_ms), [TailEvent::Gone], "{lifetime:?}");
            assert_eq!(store.head("a"), Err(HeadError::NotFound));
        }
    }
}

fn wall_clock_does_not_count(store: &mut Store) {
    create(store, "a", text_stream(), SECONDS).unwrap();
    create(store, "endless", text_stream(), u64::MAX).unwrap();
    store.wall_ahead = 3_600_000;
    assert_eq!(sweep_after(store, 9_000), []);
    store.wall_ahead = -3_600_000;
    assert_eq!(sweep_after(store, 1_000).len(), 1);
    assert_eq!(state(store, "endless"), (false, false));
}

/// Asserts that the stream is abandoned after exactly this time.
#[track_caller]
fn assert_abandoned_after(store: &mut Store, stream: &str, seconds: u64) {
    sweep_after(store, seconds * 1000 - 1);
    assert_eq!(state(store, stream), (false, false), "{stream}");
    sweep_after(store, 1);
    assert_eq!(state(store, stream), (true, true), "{stream}");
}

fn longer_timeout_applies_until_first_write(store: &mut Store) {
    apply_create(store, waiting("endless", text_stream(), u64::MAX)).unwrap();
    for (stream, create, start_seconds, seconds) in [
        ("long", text_stream(), START_SECONDS, START_SECONDS),
        ("short", text_stream(), 1, SECONDS),
        ("filled", text_stream().with(message("x")), START_SECONDS, START_SECONDS),
        ("fork", fork("endless", None, 0), START_SECONDS, START_SECONDS),
    ] {
        apply_create(store, waiting(stream, create, start_seconds)).unwrap();
        store.reopen();
        assert_abandoned_after(store, stream, seconds);
    }
    assert_eq!(state(store, "endless"), (false, false));
}

fn first_write_ends_start_timeout(store: &mut Store) {
    // The write comes in the create's own millisecond, after the writer timeout, and at the last moment.
    for wait_ms in [0, 50_000, 99_999] {
        for (kind, append) in [("append", text("x")), ("keep-alive", keep_alive())] {
            let stream = format!("{kind}/{wait_ms}");
            apply_create(store, waiting(&stream, text_stream(), START_SECONDS)).unwrap();
            assert_eq!(sweep_after(store, wait_ms), []);
            store.append(&stream, append).unwrap();
            store.reopen();
            assert_abandoned_after(store, &stream, SECONDS);
        }
    }
    let later = store.now.plus_seconds(START_SECONDS).into();
    assert!(!store.storage().has_due(later).unwrap(), "the index has a stale entry");
}

fn only_writers_end_start_timeout(store: &mut Store) {
    let lasting = || text_stream().lasting(Lifetime::Ttl(600));
    apply_create(store, waiting("a", lasting(), START_SECONDS)).unwrap();
    sweep_after(store, 20_000);
    store.apply(vec![commands::touch(name("a"))]);
    store.append("a", text("x").by("p", 0, 5)).unwrap_err();
    for confirmed in [
        store.create("a", lasting()),
        create(store, "a", lasting(), SECONDS),
        apply_create(store, waiting("a", lasting(), 1)),
        apply_create(store, waiting("a", lasting(), 5 * START_SECONDS)),
    ] {
        assert_eq!(confirmed.unwrap().status, CreateStreamResult::AlreadyExists);
    }
    assert_abandoned_after(store, "a", START_SECONDS - 20);
}

fn repeated_create_gives_no_start_timeout(store: &mut Store) {
    create(store, "a", text_stream(), SECONDS).unwrap();
    let confirmed = apply_create(store, waiting("a", text_stream(), START_SECONDS)).unwrap();
    assert_eq!(confirmed.status, CreateStreamResult::AlreadyExists);
    assert_abandoned_after(store, "a", SECONDS);
}

fn import_ends_start_timeout(store: &mut Store) {
    apply_create(store, waiting("a", text_stream(), START_SECONDS)).unwrap();
    let mut part = Part::new("id".to_owned(), offset(0), content_type("text/plain"));
    part.incarnation = Some(store.head("a").unwrap().incarnation);
    part.payload = message("x");
    part.is_last = true;
    apply_by(
        store,
        RulesVersion::NEWEST,
        command::Import::new(name("a"), part).into(),
    );
    assert_eq!(store.texts("a"), ["x"]);
    assert_abandoned_after(store, "a", SECONDS);
}

fn waiting_stream_expires(store: &mut Store) {
    let create = text_stream().lasting(Lifetime::Ttl(50));
    apply_create(store, waiting("a", create, START_SECONDS)).unwrap();
    assert_eq!(sweep_after(store, 49_999), []);
    assert_eq!(sweep_after(store, 1), [TailEvent::Gone]);
}

fn earlier_rules_refuse_start_timeout(store: &mut Store) {
    let op = waiting("a", text_stream(), START_SECONDS);
    let reply = apply_by(store, RulesVersion::new(8).unwrap(), op);
    assert_eq!(reply, Reply::Refused(Refusal::Unsupported));
    assert_eq!(store.head("a"), Err(HeadError::NotFound));
}
