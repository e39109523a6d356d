//! GET without `live`: positions, caching, entity tags.

use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use weir_http::{CacheControl, Settings};

use crate::fake::NOW;
use crate::support::{Answer, Events, Front, offset, path};

const PUBLIC: &str = "public, max-age=60, stale-while-revalidate=300";

fn at(name: &str, position: u64) -> String {
    format!("{}?offset={}", path(name), offset(position))
}

async fn get_if_none_match(front: &Front, target: &str, tag: &str) -> Answer {
    front.send("GET", target, &[("if-none-match", tag)], "").await
}

#[tokio::test]
async fn read_reports_end_offset() {
    let front = Front::new();
    front.create("s", "text/plain", "hello").await;
    for (query, caching) in [
        ("", "no-store"),
        ("?offset=-1", "no-cache"),
        ("?unknown=1&offset=-1&cursor=7", "no-cache"),
    ] {
        let response = front.get(&(path("s") + query)).await;
        assert_eq!((response.status.as_u16(), response.text()), (200, "hello"), "{query}");
        assert_eq!(response.header("content-type"), "text/plain");
        assert_eq!(response.header("content-length"), "5");
        assert_eq!(response.header("stream-next-offset"), offset(5));
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("stream-closed"), "");
        assert_eq!(response.header("cache-control"), caching);
        assert_ne!(response.header("etag"), "");
    }
    let rest = front.get(&at("s", 2)).await;
    assert_eq!(
        (rest.text(), rest.header("stream-next-offset")),
        ("llo", offset(5).as_str())
    );
}

#[tokio::test]
async fn read_at_open_tail_is_empty_and_revalidated() {
    let front = Front::new();
    front.create("t", "text/plain", "ab").await;
    front.create("j", "application/json", "[1]").await;
    for (name, body) in [("t", ""), ("j", "[]")] {
        let response = front.get(&at(name, 2)).await;
        assert_eq!((response.status.as_u16(), response.text()), (200, body));
        assert_eq!(response.header("stream-next-offset"), offset(2));
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("cache-control"), "no-cache");
        assert_ne!(response.header("etag"), "");
    }
}

#[tokio::test]
async fn read_at_end_of_closed_stream_is_final() {
    let front = Front::new();
    front.create("s", "text/plain", "ab").await;
    front.close("s").await;
    for (position, body) in [(0, "ab"), (2, "")] {
        let response = front.get(&at("s", position)).await;
        assert_eq!(response.text(), body);
        assert_eq!(response.header("stream-closed"), "true");
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("cache-control"), "no-cache");
    }
}

#[tokio::test]
async fn read_from_now_returns_tail_and_is_not_cached() {
    let front = Front::new();
    front.create("t", "text/plain", "ab").await;
    front.create("j", "application/json", "[1]").await;
    front.create("c", "text/plain", "ab").await;
    front.close("c").await;
    for (name, body, closed) in [("t", "", ""), ("j", "[]", ""), ("c", "", "true")] {
        let target = path(name) + "?offset=now";
        let response = get_if_none_match(&front, &target, "*").await;
        assert_eq!((response.status.as_u16(), response.text()), (200, body));
        assert_eq!(response.header("stream-next-offset"), offset(2));
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("stream-closed"), closed);
        assert_eq!(response.header("cache-control"), "no-store");
        assert_eq!(response.header("etag"), "");
    }
}

#[tokio::test]
async fn limited_read_is_up_to_date_only_on_last_page() {
    let front = Front::with(Settings {
        max_read_bytes: 10,
        ..Settings::default()
    });
    front.create("s", "application/json", "").await;
    for value in 100..106 {
        front.append("s", "application/json", &value.to_string()).await;
    }
    front.close("s").await;
    let mut target = path("s") + "?offset=-1";
    for (body, at_end) in [("[100,101]", ""), ("[102,103]", ""), ("[104,105]", "true")] {
        let page = front.get(&target).await;
        assert_eq!(page.text(), body);
        assert_eq!(page.header("stream-up-to-date"), at_end);
        assert_eq!(page.header("stream-closed"), at_end);
        assert_eq!(page.header("cache-control"), "no-cache");
        target = format!("{}?offset={}", path("s"), page.header("stream-next-offset"));
    }
}

/// A front end whose caches may keep pages, which have 10 bytes.
fn keeping() -> Front {
    Front::with(Settings {
        max_read_bytes: 10,
        cache_control: CacheControl::MaxAge,
        ..Settings::default()
    })
}

#[tokio::test]
async fn max_age_applies_only_to_inner_pages() {
    let front = keeping();
    front.create("s", "application/json", "[100,101,102,103,104,105]").await;
    front.close("s").await;
    for (from, caching) in [
        ("-1", "no-cache"),
        (&offset(0), "no-cache"),
        (&offset(8), PUBLIC),
        (&offset(16), "no-cache"),
    ] {
        let page = front.get(&format!("{}?offset={from}", path("s"))).await;
        assert_eq!(page.header("cache-control"), caching, "{from}");
        assert_ne!(page.header("etag"), "");
    }
}

/// Reads from a cache do not renew a TTL, so a response is kept for half of it only.
#[tokio::test]
async fn max_age_never_exceeds_stream_lifetime() {
    let front = keeping();
    let after = |seconds: u64| NOW.plus_seconds(seconds).to_rfc3339();
    for (lifetime, value, caching) in [
        ("stream-ttl", "1000", PUBLIC),
        ("stream-ttl", "720", PUBLIC),
        ("stream-ttl", "200", "public, max-age=60, stale-while-revalidate=40"),
        ("stream-ttl", "7", "public, max-age=3, stale-while-revalidate=0"),
        ("stream-ttl", "1", "no-cache"),
        ("stream-expires-at", &after(1000), PUBLIC),
        (
            "stream-expires-at",
            &after(90),
            "public, max-age=60, stale-while-revalidate=30",
        ),
    ] {
        let headers = [("content-type", "application/json"), (lifetime, value)];
        let created = front
            .send("PUT", &path("s"), &headers, "[100,101,102,103,104,105]")
            .await;
        assert_eq!(created.status, 201);
        for (live, more) in [("", ""), ("&live=long-poll", ", no-transform")] {
            let response = front.get(&(at("s", 8) + live)).await;
            assert_eq!(
                response.header("cache-control"),
                [caching, more].concat(),
                "{lifetime}: {value}"
            );
        }
        front.send("DELETE", &path("s"), &[], "").await;
    }
}

#[tokio::test]
async fn cache_control_private_limits_caching_to_browser() {
    let front = Front::with(Settings {
        cache_control: CacheControl::Private,
        ..Settings::default()
    });
    front.create("s", "text/plain", "x").await;
    assert_eq!(
        front.get(&at("s", 0)).await.header("cache-control"),
        "private, no-cache"
    );
    assert_eq!(front.get(&path("s")).await.header("cache-control"), "no-store");
}

#[tokio::test(start_paused = true)]
async fn binary_message_is_never_sent_partially() {
    let front = Front::new();
    let large = "x".repeat(10_000);
    for (name, kind) in [("b", "application/octet-stream"), ("n", "application/x-ndjson")] {
        front.create(name, kind, "").await;
        for message in ["1st", "2nd", &large, "l", "last"] {
            front.append(name, kind, message).await;
        }
        let both = format!("{large}llast");
        for (position, rest) in [
            (0, format!("1st2nd{both}")),
            (1, format!("1st2nd{both}")),
            (3, format!("2nd{both}")),
            (4, format!("2nd{both}")),
            (6, both.clone()),
            (7, both.clone()),
            (9_000, both.clone()),
            (10_005, both.clone()),
            (10_006, "llast".to_owned()),
            (10_007, "last".to_owned()),
            (10_010, "last".to_owned()),
            (10_011, String::new()),
            (10_012, String::new()),
        ] {
            let response = front.get(&at(name, position)).await;
            assert_eq!(
                (response.status.as_u16(), response.text()),
                (200, rest.as_str()),
                "{position}"
            );
            assert_eq!(response.header("stream-next-offset"), offset(10_011));
            assert_eq!(response.header("stream-up-to-date"), "true");
            if !rest.is_empty() {
                let polled = front.get(&(at(name, position) + "&live=long-poll")).await;
                assert_eq!(polled.text(), rest);
                let mut events = Events::of(front.start("GET", &(at(name, position) + "&live=sse"), &[], "").await);
                assert_eq!(events.data().await, STANDARD.encode(rest));
            }
        }
        front.get(&at(name, 10_013)).await.is_problem(400, "offset-beyond-tail");
    }
    // A poll from one past the tail starts at the tail, so it misses nothing.
    let target = at("b", 10_012) + "&live=long-poll";
    let (response, ()) = tokio::join!(front.get(&target), async {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        front.append("b", "application/octet-stream", "!").await;
    });
    assert_eq!(
        (response.text(), response.header("stream-next-offset")),
        ("!", offset(10_012).as_str())
    );
}

#[tokio::test]
async fn read_does_not_copy_stored_bytes() {
    let front = Front::new();
    front.create("b", "application/octet-stream", "hello").await;
    front.append("b", "application/octet-stream", "world").await;
    front.create("j", "application/json", r#"["hello","world"]"#).await;
    for (name, live) in [("b", ""), ("j", ""), ("b", "&live=long-poll"), ("j", "&live=long-poll")] {
        let stored = front.fake.messages(name);
        let target = format!("{}?offset=-1{live}", path(name));
        let mut body = front.start("GET", &target, &[], "").await.into_body();
        let mut sent = Vec::new();
        while let Some(frame) = body.frame().await {
            sent.push(frame.unwrap().into_data().unwrap().as_ptr());
        }
        for message in stored {
            assert!(sent.contains(&message.as_ptr()), "{name}{live}: a message was copied");
        }
    }
}

#[tokio::test]
async fn read_with_matching_etag_returns_304() {
    let front = Front::new();
    front.create("s", "application/octet-stream", "ab").await;
    let tag = front.get(&path("s")).await.header("etag").to_owned();
    assert!(tag.starts_with('"') && tag.ends_with('"'), "{tag}");
    for list in [tag.clone(), format!("\"x\", W/{tag}"), "*".to_owned()] {
        let response = get_if_none_match(&front, &path("s"), &list).await;
        assert_eq!(response.status, 304, "{list}");
        assert!(response.body.is_empty());
        assert_eq!(response.header("etag"), tag);
        assert_eq!(response.header("cache-control"), "no-store");
        assert_eq!(response.header("stream-next-offset"), offset(2));
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("content-length"), "");
    }
    assert_eq!(get_if_none_match(&front, &path("s"), "\"other\"").await.status, 200);
    let two_headers = [("if-none-match", "\"x\""), ("if-none-match", tag.as_str())];
    assert_eq!(front.send("GET", &path("s"), &two_headers, "").await.status, 304);
}

#[tokio::test]
async fn etag_changes_with_data_close_range_and_incarnation() {
    let front = Front::new();
    let mut seen: Vec<String> = Vec::new();
    let mut must_be_new = async |target: String| {
        for tag in &seen {
            let response = get_if_none_match(&front, &target, tag).await;
            assert_eq!(response.status, 200, "{target} matches {tag}");
        }
        seen.push(front.get(&target).await.header("etag").to_owned());
    };
    front.create("s", "text/plain", "ab").await;
    must_be_new(path("s")).await;
    must_be_new(at("s", 1)).await;
    must_be_new(at("s", 2)).await;
    front.append("s", "text/plain", "c").await;
    must_be_new(path("s")).await;
    front.close("s").await;
    must_be_new(path("s")).await;
    must_be_new(at("s", 3)).await;
    front.send("DELETE", &path("s"), &[], "").await;
    front.create("s", "text/plain", "xyz").await;
    must_be_new(path("s")).await;
    front.close("s").await;
    must_be_new(path("s")).await;
}

#[tokio::test]
async fn etag_of_full_page_changes_after_append() {
    let front = Front::with(Settings {
        max_read_bytes: 4,
        ..Settings::default()
    });
    front.create("s", "text/plain", "page").await;
    let last = front.get(&path("s")).await;
    assert_eq!(last.header("stream-up-to-date"), "true");
    front.append("s", "text/plain", "more").await;
    let page = get_if_none_match(&front, &path("s"), last.header("etag")).await;
    assert_eq!((page.status.as_u16(), page.text()), (200, "page"));
    assert_eq!(page.header("stream-up-to-date"), "");
    let again = get_if_none_match(&front, &path("s"), page.header("etag")).await;
    assert_eq!(again.status, 304);
    front.close("s").await;
    let again = get_if_none_match(&front, &path("s"), page.header("etag")).await;
    assert_eq!(again.status, 304, "the page is not the last");
}

#[tokio::test]
async fn read_renews_ttl_once() {
    let front = Front::new();
    front.create("s", "text/plain", "ab").await;
    for query in ["", "?offset=-1", "?offset=now"] {
        let before = front.fake.renewals.load(Ordering::Relaxed);
        front.get(&(path("s") + query)).await;
        assert_eq!(front.fake.renewals.load(Ordering::Relaxed), before + 1, "{query}");
    }
}

#[tokio::test]
async fn invalid_read_is_refused() {
    let front = Front::new();
    front.create("t", "text/plain", "hello").await;
    front.create("j", "application/json", "[100]").await;
    let beyond = format!("?offset={}", offset(6));
    let inside = format!("?offset={}", offset(1));
    for (name, query, code) in [
        ("t", "?offset=", "invalid-offset"),
        ("t", "?offset=-2", "invalid-offset"),
        ("t", "?offset=NOW", "invalid-offset"),
        ("t", "?offset=0", "invalid-offset"),
        ("t", "?offset=0000000000000000_000000000000000a", "invalid-offset"),
        ("t", "?offset=000000000000000a_0000000000000000", "invalid-offset"),
        ("t", "?offset=0000000000000000_0000000000000000%0A", "invalid-offset"),
        ("t", "?offset=%00", "invalid-offset"),
        ("t", "?offset=%ff", "invalid-offset"),
        ("t", "?offset=-1&offset=-1", "invalid-query"),
        ("t", "?live=", "invalid-query"),
        ("t", "?live=websocket&offset=-1", "invalid-query"),
        ("t", "?live=sse&live=sse&offset=-1", "invalid-query"),
        ("t", "?live=sse", "offset-required"),
        ("t", "?live=long-poll", "offset-required"),
        ("t", "?cursor=1&cursor=2&offset=-1", "invalid-query"),
        ("t", beyond.as_str(), "offset-beyond-tail"),
        ("j", inside.as_str(), "invalid-offset"),
    ] {
        front.get(&(path(name) + query)).await.is_problem(400, code);
    }
}
