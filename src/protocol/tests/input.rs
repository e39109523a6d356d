use weir_protocol::input::{self, InputError};
use weir_protocol::{Offset, ReadFrom};

#[test]
fn name_path_and_url_are_equivalent() {
    for (text, server) in [
        ("a/b c", None),
        ("/v1/stream/a/b%20c", None),
        ("http://127.0.0.1:4437/v1/stream/a/b%20c", Some("http://127.0.0.1:4437")),
        ("https://proxy/ds/v1/stream/a/b%20c", Some("https://proxy/ds")),
        ("localhost:4437/v1/stream/a/b%20c", Some("http://localhost:4437")),
        ("[::1]:4437/v1/stream/a/b%20c", Some("http://[::1]:4437")),
        ("example.org/ds/v1/stream/a/b%20c", Some("http://example.org/ds")),
    ] {
        let stream = input::stream(text).unwrap();
        assert_eq!((stream.value.as_str(), stream.server.as_deref()), ("a/b c", server));
        assert_eq!(stream.advice, None);
        assert_eq!(input::prefix(&format!("{text}/")).unwrap().value, "a/b c/");
        assert_eq!(input::path(&format!("{text}/")).unwrap().value, "a/b c");
    }
    for name in [
        "notes/v1/stream/a",
        "10:30/log",
        "example.org/a",
        "100%",
        "why?",
        "a#b",
        "v1/streams",
    ] {
        let stream = input::stream(name).unwrap();
        assert_eq!(
            (stream.value.as_str(), stream.server, stream.advice),
            (name, None, None)
        );
    }
    for (text, prefix) in [("", ""), ("/v1/stream", ""), ("a/.", "a/."), ("__ds", "__ds")] {
        assert_eq!(input::prefix(text).unwrap().value, prefix);
    }
    for (text, path) in [("/", ""), ("/v1/stream/", ""), ("/chat/", "chat")] {
        assert_eq!(input::path(text).unwrap().value, path);
    }
}

#[test]
fn unmatchable_input_is_refused() {
    for text in [
        "a//b",
        "//a",
        "a/../b",
        "__ds/a",
        "http://127.0.0.1:4437/a",
        "/v1/stream/a%2",
        "/v1/stream/a?offset=-1",
        "localhost:4437/v1/stream/a?offset=-1",
    ] {
        let refused = [
            input::stream(text).is_err(),
            input::prefix(text).is_err(),
            input::path(text).is_err(),
        ];
        assert_eq!(refused, [true; 3], "{text}");
    }
    assert_eq!(input::prefix("/chat/"), Err(InputError::Slash("chat/".to_owned())));
    assert!(input::stream("").is_err() && input::stream("a/").is_err());
}

#[test]
fn likely_mistakes_parse_literally_with_advice() {
    for (text, part) in [
        ("v1/stream/x", ": 'x'"),
        ("a%20b/", ": 'a b/'"),
        ("x?offset=-1", "name 'x'"),
        ("x ", "name 'x'"),
        ("chat/*", "wildcards are not supported here: the prefix 'chat/'"),
        ("**", "wildcards"),
        (
            "users/{sub}/*",
            "placeholders are not supported here: the prefix 'users/'",
        ),
    ] {
        let prefix = input::prefix(text).unwrap();
        assert_eq!(prefix.value, text);
        assert!(
            prefix.advice.as_ref().is_some_and(|advice| advice.contains(part)),
            "{prefix:?}"
        );
    }
    assert!(input::path("/v1/stream/chat/*").unwrap().advice.is_some());
    let advice = input::path("chat*").unwrap().advice.unwrap();
    assert!(advice.contains("'chat' matches whole segments"), "{advice}");
    let escaped = input::path("/v1/stream/users/%7Bsub%7D").unwrap();
    assert_eq!((escaped.value.as_str(), escaped.advice), ("users/{sub}", None));
}

#[test]
fn offset_may_omit_leading_zeros() {
    for text in ["8", " 008\n", "0000000000000000_8", "0000000000000000_0000000000000008"] {
        assert_eq!(input::offset(text), Offset::new(8).map(ReadFrom::At), "{text}");
    }
    assert_eq!(
        ["-1", "now"].map(input::offset),
        [ReadFrom::Start, ReadFrom::Now].map(Some)
    );
    for text in ["", "+8", "-2", "8kB", "1_8", "0000000000000000_", "00000000000000008"] {
        assert_eq!(input::offset(text), None, "{text}");
    }
}
