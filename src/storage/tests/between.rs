//! Forks between groups. Each store is one group, and the tests send the commands that the cluster would send.

use weir_protocol::{CreateError, CreateStreamResult, Fault, ForkRequest, Lifetime, Offset, ReadError, ReadFrom};
use weir_storage::command::{self, Command, Reply, Retain, Target, WriteReply};
use weir_storage::contract::Queries as _;
use weir_storage::features::tier::Blocks;
use weir_storage::{
    Boundary, Fetched, Probed, RETAINED_FOR_MS, RedbOptions, RedbStorage, Reference, RemoteRange, ResolvedOrigin,
    Retained,
};

use crate::commands;
use crate::support::*;

fn request(source: &str, offset: Option<u64>, sub_offset: u64) -> ForkRequest {
    fork(source, offset, sub_offset).fork.unwrap()
}

fn retain(store: &Store, request: ForkRequest, fork_id: u64) -> Result<Retained, CreateError> {
    let retain = Retain {
        request,
        content_type: None,
        lifetime: Lifetime::Forever,
        fork: name("fork"),
        fork_id,
        boundary: None,
    };
    match one(store, commands::retain(retain)) {
        Reply::Retain(result) => result.map(|(retained, earliest)| {
            assert_eq!(earliest, Offset::ZERO);
            retained
        }),
        other => panic!("{other:?}"),
    }
}

fn one(store: &Store, op: Command) -> Reply {
    store.apply(vec![op]).replies.remove(0)
}

fn references(store: &Store) -> Vec<Reference> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        // One entry at a time, so that the cursor stops at each.
        let page = store.replica().references(after.as_ref(), 1).unwrap();
        all.extend(page.references);
        after = page.next;
        if after.is_none() {
            assert_eq!(store.replica().references(None, 1000).unwrap().references, all);
            return all;
        }
    }
}

/// A source `abc` with three messages, retained for a fork at `b`.
fn kept() -> (Store, Retained) {
    let store = Store::new(Kind::Redb);
    one(
        &store,
        commands::create(name("source"), text_stream().with(message("a"))),
    );
    one(&store, commands::append(name("source"), text("b")));
    one(&store, commands::append(name("source"), text("c")));
    let retained = retain(&store, request("source", Some(2), 0), 7).unwrap();
    (store, retained)
}

/// A store with the fork of [`kept`], which has one message of its own.
fn with_fork(retained: &Retained) -> Store {
    let store = Store::new(Kind::Redb);
    let create = fork("source", Some(2), 0).with(message("z"));
    let made = one(
        &store,
        commands::create_resolved(name("fork"), create, ResolvedOrigin::Retained(retained.clone())),
    );
    assert!(
        matches!(made, Reply::Create(WriteReply { result: Ok(created), .. }) if created.status == CreateStreamResult::Created)
    );
    store
}

#[test]
fn retain_keeps_source_until_release() {
    let (mut store, retained) = kept();
    assert_eq!(retained.base, Offset::new(2).unwrap());
    assert_eq!(references(&store), std::slice::from_ref(&retained.reference));
    one(&store, commands::create(name("local"), fork("source", Some(1), 0)));
    one(&store, commands::delete(name("source")));
    one(&store, commands::delete(name("local")));
    let place = RemoteRange {
        source: name("source"),
        source_id: retained.reference.source_id,
        until: retained.base,
    };
    store.reopen();
    assert_eq!(references(&store), std::slice::from_ref(&retained.reference));
    let fetched = store
        .replica()
        .fetch(&place, Offset::ZERO, 100, &Blocks::default())
        .unwrap();
    let Fetched::Messages { runs, next_offset } = fetched else {
        panic!("{fetched:?}");
    };
    let payload: Vec<u8> = runs.iter().flat_map(|run| run.payload.to_vec()).collect();
    assert_eq!((payload.as_slice(), next_offset), (b"ab".as_slice(), retained.base));
    // This store does not have another incarnation of the source, nor more messages than it has applied.
    for place in [
        RemoteRange {
            source_id: place.source_id + 1,
            ..place.clone()
        },
        RemoteRange {
            until: Offset::new(4).unwrap(),
            ..place.clone()
        },
        RemoteRange {
            source: name("other"),
            ..place.clone()
        },
    ] {
        assert_eq!(
            store.replica().fetch(&place, Offset::ZERO, 100, &Blocks::default()),
            Ok(Fetched::Behind)
        );
    }
    let other = Reference {
        fork_id: 8,
        ..retained.reference.clone()
    };
    one(&store, command::Release(other).into());
    assert_eq!(store.read("source", ReadFrom::Start, ALL), Err(ReadError::Gone));
    one(&store, command::Release(retained.reference.clone()).into());
    assert_eq!(store.read("source", ReadFrom::Start, ALL), Err(ReadError::NotFound));
    assert_eq!(references(&store), []);
    assert_eq!(
        one(&store, command::Release(retained.reference).into()),
        Reply::Release(())
    );
}

#[test]
fn retain_fails_with_errors_of_create() {
    let (store, _) = kept();
    assert_eq!(
        retain(&store, request("none", None, 0), 1),
        Err(CreateError::SourceNotFound)
    );
    assert_eq!(
        retain(&store, request("source", Some(9), 0), 1),
        Err(CreateError::ForkOffsetBeyondTail)
    );
    assert_eq!(
        retain(&store, request("source", Some(0), 2), 1),
        Err(CreateError::ForkSubOffsetOvershoot)
    );
    one(&store, commands::delete(name("source")));
    assert_eq!(
        retain(&store, request("source", None, 0), 1),
        Err(CreateError::SourceGone)
    );
    assert_eq!(references(&store).len(), 1);
}

#[test]
fn removing_fork_queues_release() {
    let (_, retained) = kept();
    let mut store = with_fork(&retained);
    assert_eq!(store.replica().outbox(10), Ok(Vec::new()));
    one(&store, commands::create(name("branch"), fork("fork", None, 0)));
    one(&store, commands::delete(name("fork")));
    assert_eq!(
        store.replica().outbox(10),
        Ok(Vec::new()),
        "a hidden fork needs its source"
    );
    let probed = one(&store, command::Probe(retained.reference.clone()).into());
    assert_eq!(
        probed,
        Reply::Probe(Probed {
            exists: true,
            decided: false
        })
    );
    one(&store, commands::delete(name("branch")));
    store.reopen();
    assert_eq!(store.replica().outbox(10), Ok(vec![retained.reference.clone()]));
    let probed = one(&store, command::Probe(retained.reference.clone()).into());
    assert_eq!(
        probed,
        Reply::Probe(Probed {
            exists: false,
            decided: false
        })
    );
    one(&store, command::Acknowledge { fork_id: 8 }.into());
    assert_eq!(store.replica().outbox(10), Ok(vec![retained.reference]));
    one(&store, command::Acknowledge { fork_id: 7 }.into());
    assert_eq!(store.replica().outbox(10), Ok(Vec::new()));
}

#[test]
fn expiring_fork_queues_release() {
    let (_, mut retained) = kept();
    retained.lifetime = Lifetime::Ttl(1);
    for makes_anew in [false, true] {
        let mut store = with_fork(&retained);
        store.now = store.now.plus_seconds(5);
        if makes_anew {
            one(&store, commands::create(name("fork"), text_stream()));
        } else {
            one(&store, commands::expire(store.at(), 10));
        }
        assert_eq!(store.replica().outbox(10), Ok(vec![retained.reference.clone()]));
    }
}

#[test]
fn fork_after_retain_timeout_is_refused() {
    let (_, retained) = kept();
    for (late_ms, is_made) in [(RETAINED_FOR_MS, true), (RETAINED_FOR_MS + 1, false)] {
        let mut store = Store::new(Kind::Redb);
        store.now = weir_protocol::Timestamp::from_millis(BEGIN.as_millis() + late_ms);
        let probed = one(&store, command::Probe(retained.reference.clone()).into());
        assert_eq!(
            probed,
            Reply::Probe(Probed {
                exists: false,
                decided: !is_made
            })
        );
        let given = ResolvedOrigin::Retained(retained.clone());
        let made = one(
            &store,
            commands::create_resolved(name("fork"), fork("source", Some(2), 0), given),
        );
        match made {
            Reply::Create(WriteReply { result: Ok(_), .. }) => assert!(is_made),
            Reply::Create(WriteReply {
                result: Err(CreateError::Fault(Fault::Unavailable(_))),
                ..
            }) => assert!(!is_made),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn read_of_inherited_part_reports_elsewhere() {
    let (_, retained) = kept();
    let store = with_fork(&retained);
    one(&store, commands::create(name("branch"), fork("fork", Some(3), 0)));
    let place = RemoteRange {
        source: name("source"),
        source_id: retained.reference.source_id,
        until: retained.base,
    };
    for stream in ["fork", "branch"] {
        assert_eq!(store.read(stream, ReadFrom::Start, ALL), Err(ReadError::Elsewhere));
        let own = store.read(stream, ReadFrom::At(retained.base), ALL).unwrap();
        assert_eq!(own.into_chunks().concat(), b"z");
        let inherited = store.replica().inherited(&name(stream), store.at()).unwrap().value;
        assert_eq!((inherited.place, inherited.tail.position()), (place.clone(), 3));
    }
    assert!(matches!(
        store.replica().inherited(&name("none"), store.at()),
        Err(ReadError::NotFound)
    ));
    // This store does not know where the source's message ends. The request must include the boundary.
    let create = fork("fork", Some(0), 1);
    let made = one(&store, commands::create(name("cut"), create.clone()));
    assert_eq!(
        made,
        Reply::Create(Target::Unchecked.reply(Err(CreateError::Elsewhere)))
    );
    let source_id = store.storage().head(&name("fork"), store.at()).unwrap().incarnation.id;
    for (source_id, is_made) in [(source_id + 9, false), (source_id, true)] {
        let boundary = Boundary {
            source_id,
            base: Offset::new(1).unwrap(),
        };
        let made = one(
            &store,
            commands::create_resolved(name("cut"), create.clone(), ResolvedOrigin::Boundary(boundary)),
        );
        match made {
            Reply::Create(WriteReply {
                result: Ok(created), ..
            }) => assert_eq!((is_made, created.next_offset.position()), (true, 1)),
            other => assert!(!is_made, "{other:?}"),
        }
    }
    // An offset in the inherited part is accepted if no message has to be read for it.
    let made = one(&store, commands::create(name("plain"), fork("fork", Some(1), 0)));
    assert!(
        matches!(made, Reply::Create(WriteReply { result: Ok(_), .. })),
        "{made:?}"
    );
    let made = one(
        &store,
        commands::create_resolved(name("absent"), create, ResolvedOrigin::Existing),
    );
    assert_eq!(
        made,
        Reply::Create(Target::Unchecked.reply(Err(CreateError::Elsewhere)))
    );
}

#[test]
fn references_and_outbox_are_exported() {
    let (sources, retained) = kept();
    let forks = with_fork(&retained);
    one(&forks, commands::delete(name("fork")));
    one(&sources, commands::create(name("local"), fork("source", None, 0)));
    for store in [&sources, &forks] {
        let export = store.replica().export().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let options = RedbOptions {
            path: dir.path().join("copy.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        let mut import = RedbStorage::import(&options).unwrap();
        let mut cursor = Some(bytes::Bytes::new());
        while let Some(at) = cursor {
            let (piece, next) = export.piece(&at, 1).unwrap();
            import.put(piece).unwrap();
            cursor = next;
        }
        import.finish().unwrap();
        let copy = RedbStorage::open(&options).unwrap();
        assert_eq!(copy.replica().unwrap().outbox(10), store.replica().outbox(10));
        assert_eq!(
            copy.replica().unwrap().references(None, 10),
            store.replica().references(None, 10)
        );
    }
    assert_eq!(forks.replica().outbox(10).unwrap().len(), 1);
}
