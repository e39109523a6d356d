//! Append, close, both at once, and `Stream-Seq`.

use weir_protocol::{Append, AppendError, Payload};

use crate::support::{
    AppendWords as _, CreateWords as _, Store, append, content_type, json, json_stream, message, offset, stream, text,
    text_stream,
};

crate::suite! {
    appends_in_order,
    counts_messages_and_bytes,
    append_to_missing_stream_fails,
    append_with_other_media_type_fails,
    closes_and_appends_in_one_step,
    append_to_closed_stream_fails,
    repeated_close_changes_nothing,
    closed_error_precedes_content_type_error,
    plain_close_ignores_content_type,
    keeps_stream_seq_increasing,
    compares_stream_seq_by_bytes,
    refused_append_keeps_stream_seq,
    offset_overflow_is_refused,
    append_advances_updated_at,
}

fn appends_in_order(store: &mut Store) {
    store.created("a", text_stream());
    for (number, end) in [(1, 5), (2, 10), (3, 15)] {
        let appended = store.append("a", text(&format!("text{number}"))).unwrap();
        assert_eq!(appended.next_offset, offset(end));
        assert!(!appended.closed && appended.producer.is_none());
    }
    store.reopen();
    assert_eq!(store.texts("a"), ["text1", "text2", "text3"]);
}

fn counts_messages_and_bytes(store: &mut Store) {
    store.created("a", json_stream());
    store.append("a", json(&["1", "22", "333"])).unwrap();
    store.append("a", json(&["{}"])).unwrap();
    let head = store.head("a").unwrap();
    assert_eq!((head.message_count, head.total_bytes), (4, 12));
    assert_eq!(head.next_offset, offset(12));
}

fn append_to_missing_stream_fails(store: &mut Store) {
    assert_eq!(store.append("a", text("x")), Err(AppendError::NotFound));
    assert_eq!(store.close_stream("a"), Err(AppendError::NotFound));
}

fn append_with_other_media_type_fails(store: &mut Store) {
    store.created("a", stream("text/plain; charset=utf-8"));
    let mismatch = Err(AppendError::ContentTypeMismatch(content_type(
        "text/plain; charset=utf-8",
    )));
    assert_eq!(store.append("a", append("text/html", message("x"))), mismatch);
    let untyped = Append {
        content_type: None,
        ..text("x")
    };
    assert_eq!(store.append("a", untyped), mismatch);
    store.append("a", append("TEXT/plain", message("x"))).unwrap();
    assert_eq!(store.texts("a"), ["x"]);
}

fn closes_and_appends_in_one_step(store: &mut Store) {
    store.created("a", text_stream());
    let appended = store.append("a", text("last").closing()).unwrap();
    assert!(appended.closed);
    assert_eq!(appended.next_offset, offset(4));
    store.reopen();
    assert!(store.head("a").unwrap().closed);
    assert_eq!(store.texts("a"), ["last"]);
}

fn append_to_closed_stream_fails(store: &mut Store) {
    store.created("a", text_stream().with(message("x")));
    store.close_stream("a").unwrap();
    let closed = Err(AppendError::Closed { next_offset: offset(1) });
    assert_eq!(store.append("a", text("y")), closed);
    assert_eq!(store.append("a", text("y").closing()), closed);
    assert_eq!(store.append("a", text("y").by("p", 0, 0)), closed);
    assert_eq!(store.append("a", Append::close().by("p", 0, 0)), closed);
    assert_eq!(store.texts("a"), ["x"]);
}

fn repeated_close_changes_nothing(store: &mut Store) {
    store.created("a", text_stream().with(message("x")));
    let first = store.close_stream("a").unwrap();
    assert_eq!(store.close_stream("a"), Ok(first));
    assert_eq!(first.next_offset, offset(1));
}

fn closed_error_precedes_content_type_error(store: &mut Store) {
    store.created("a", text_stream().closed());
    let wrong_type = append("text/html", message("x")).seq("1");
    assert_eq!(
        store.append("a", wrong_type),
        Err(AppendError::Closed { next_offset: offset(0) })
    );
}

fn plain_close_ignores_content_type(store: &mut Store) {
    store.created("a", json_stream());
    let close = append("text/html", Payload::empty()).closing();
    assert!(store.append("a", close).unwrap().closed);
}

fn keeps_stream_seq_increasing(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("x").seq("b")).unwrap();
    for stale in ["b", "a", "B"] {
        assert_eq!(
            store.append("a", text("y").seq(stale)),
            Err(AppendError::StreamSeqRegression)
        );
    }
    store.append("a", text("y")).unwrap();
    store.reopen();
    assert_eq!(
        store.append("a", text("z").seq("b")),
        Err(AppendError::StreamSeqRegression)
    );
    store.append("a", text("z").seq("ba")).unwrap();
    assert_eq!(store.texts("a"), ["x", "y", "z"]);
}

fn compares_stream_seq_by_bytes(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("x").seq("9")).unwrap();
    assert_eq!(
        store.append("a", text("y").seq("10")),
        Err(AppendError::StreamSeqRegression)
    );
    store.append("a", text("y").seq("é")).unwrap();
    assert_eq!(
        store.append("a", text("z").seq("z")),
        Err(AppendError::StreamSeqRegression)
    );
}

fn refused_append_keeps_stream_seq(store: &mut Store) {
    store.created("a", text_stream());
    store.append("a", text("x").by("p", 0, 0)).unwrap();
    // Repeated writes and gaps are detected before `Stream-Seq` is checked.
    store.append("a", text("x").by("p", 0, 0).seq("9")).unwrap();
    store.append("a", text("x").by("p", 0, 5).seq("9")).unwrap_err();
    store
        .append("a", append("text/html", message("x")).seq("9"))
        .unwrap_err();
    store.append("a", text("y").seq("1")).unwrap();
    assert_eq!(store.texts("a"), ["x", "y"]);
}

fn offset_overflow_is_refused(store: &mut Store) {
    // No test can append that much. A fork with such a sub-offset shows that the sum is checked.
    store.created("a", text_stream().with(message("x")));
    let beyond = crate::support::fork("a", Some(1), u64::MAX);
    assert_eq!(
        store.create("b", beyond),
        Err(weir_protocol::CreateError::ForkSubOffsetOvershoot)
    );
}

fn append_advances_updated_at(store: &mut Store) {
    store.created("a", text_stream());
    let created = store.now;
    store.pass_seconds(5);
    store.append("a", text("x")).unwrap();
    assert_eq!(store.head("a").unwrap().updated_at, store.now);
    store.now = created;
    store.append("a", text("x")).unwrap();
    assert_eq!(
        store.head("a").unwrap().updated_at,
        created.plus_seconds(5),
        "time runs back"
    );
}
