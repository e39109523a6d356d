//! What applications of the reference server rely on.

use weir_http::Compat;

use crate::logins::{bearer, guarded};
use crate::support::{Front, offset, path};

const JSON: &str = "application/json";

#[tokio::test]
async fn state_events_get_offset_and_keep_other_bytes() {
    let stamped = [
        (
            r#"{"n":1e999,"headers":{"operation":"insert" } }"#,
            r#"{"n":1e999,"headers":{"operation":"insert" ,"offset":@} }"#,
        ),
        (
            r#"{"headers":{"offset": [7],"control":"reset"}}"#,
            r#"{"headers":{"offset": @,"control":"reset"}}"#,
        ),
        (
            r#"{"headers":1,"h\u0065aders":{"control":"é}"}}"#,
            r#"{"headers":1,"h\u0065aders":{"control":"é}","offset":@}}"#,
        ),
    ];
    let unchanged = [
        r#"{"headers":{"operation":1}}"#,
        r#"{"headers":["operation"]}"#,
        r#"{"value":{"headers":{"operation":"insert"}}}"#,
        r#"[{"headers":{"operation":"insert"}}]"#,
        "null",
    ];
    for (written, read) in stamped.into_iter().chain(unchanged.map(|message| (message, message))) {
        let get = async |compat, content_type| {
            let front = Front::long(compat);
            front.create("s", content_type, &format!("[{written}]")).await;
            front.get(&path("s")).await
        };
        let (on, off) = (get(Compat::Reference, JSON).await, get(Compat::Off, JSON).await);
        let end = format!("\"{}\"", offset(written.len() as u64 + 1));
        assert_eq!(on.text(), format!("[{}]", read.replace('@', &end)));
        assert_eq!(off.text(), format!("[{written}]"));
        assert_ne!(on.header("etag"), off.header("etag"));
        assert_eq!(get(Compat::Reference, "text/plain").await.body, off.body);
    }
}

#[tokio::test]
async fn alias_has_same_streams_and_rights() {
    let (front, _policy) = guarded(&["all:own"], &["own/s", "other"]).await;
    let login = ("authorization", &*bearer(0));
    assert_eq!(
        front
            .send("GET", "/v1/streams/own/s?offset=-1", &[login], "")
            .await
            .text(),
        "text"
    );
    for method in ["GET", "HEAD", "PUT", "POST", "DELETE"] {
        assert_eq!(front.send(method, "/v1/streams/other", &[login], "").await.status, 403);
    }
    for (source, status) in [("/v1/streams/other", 403), ("/v1/streams/own/s", 201)] {
        let headers = [login, ("stream-forked-from", source)];
        assert_eq!(
            front.send("PUT", "/v1/streams/own/fork", &headers, "").await.status,
            status
        );
    }
}
