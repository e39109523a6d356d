//! Items of bulk requests have the same results and effects as single requests.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use reqwest::blocking::{Client, RequestBuilder, Response};
use serde_json::{Value, json};
use weir_protocol::StreamName;
use weir_test_kit::process::Signal;
use weir_test_kit::requests::header;
use weir_test_kit::server::Server;
use weir_test_kit::wait::{LONG, eventually};

use crate::logins::{OPERATOR, client, create, token_file, with_token};

/// The folders of the streams that get single requests and bulk requests.
const SIDES: [&str; 2] = ["one", "many"];

/// The streams of a round. The token may not write to `foreign`, and `full` has used up its quota.
const STREAMS: [(&str, &str); 6] = [
    ("own/json", "application/json"),
    ("own/é %41?#", "text/plain"),
    ("own/bytes", "application/octet-stream"),
    ("own/full/json", "application/json"),
    ("foreign/json", "application/json"),
    ("own/missing", "application/json"),
];

/// Stands for the stream's incarnation, which differs between the sides.
const CURRENT: &str = "CURRENT";

const ROUNDS: usize = 12;
const ITEMS_PER_ROUND: usize = 100;

#[derive(Debug)]
struct Write {
    stream: usize,
    method: &'static str,
    headers: BTreeMap<&'static str, &'static str>,
    /// The item's field, and the bytes that it stands for.
    body: Option<(&'static str, &'static [u8])>,
}

fn random_write(random: &mut Rng) -> Write {
    const BODIES: [(&str, &[u8]); 7] = [
        (r#""json": [1.0, {"a":  "\u00e9"}]"#, br#"[1.0, {"a":  "\u00e9"}]"#),
        (r#""json": null"#, b"null"),
        (r#""json": []"#, b"[]"),
        (r#""text": "\"é\"\n""#, "\"é\"\n".as_bytes()),
        (r#""text": "123""#, b"123"),
        (r#""text": """#, b""),
        (r#""base64": "AP8K""#, b"\0\xff\n"),
    ];
    // Each header is in one of so many writes.
    const HEADERS: [(&str, u8, &[&str]); 8] = [
        ("stream-incarnation", 3, &[CURRENT, CURRENT, "other"]),
        ("stream-expected-offset", 10, &["-1", "now"]),
        ("stream-seq", 4, &["a", "b", "c"]),
        ("stream-closed", 12, &["true", "false"]),
        ("weir-keep-alive", 10, &["true"]),
        ("weir-snapshot", 10, &["true", "maybe"]),
        ("weir-message-lengths", 12, &["1,2"]),
        ("content-type", 12, &["text/html", "nothing"]),
    ];
    let stream = random.choice([0, 0, 1, 1, 2, 2, 3, 4, 5]).unwrap();
    let mut headers = BTreeMap::from([("content-type", STREAMS[stream].1)]);
    for (name, rarity, values) in HEADERS {
        if random.u8(..rarity) == 0 {
            headers.insert(name, random.choice(values).unwrap());
        }
    }
    if random.bool() {
        headers.insert("producer-id", random.choice(["p", " p"]).unwrap());
        headers.insert("producer-epoch", random.choice(["0", "1"]).unwrap());
        headers.insert("producer-seq", random.choice(["0", "0", "0", "1", "2", "-1"]).unwrap());
    }
    let mut method = "POST";
    let mut body = BODIES.get(random.usize(..=BODIES.len())).copied();
    if random.u8(..15) == 0 {
        method = "HEAD";
        body = None;
        headers.retain(|name, _| *name == "stream-incarnation");
    }
    Write {
        stream,
        method,
        headers,
        body,
    }
}

/// A stream of one side and round.
struct Stream {
    name: String,
    url: String,
    incarnation: String,
    tag: String,
}

impl Stream {
    fn create(http: &Client, server: &Server, name: String, content_type: &str) -> Self {
        let url = format!(
            "{}/v1/stream/{}",
            server.url,
            StreamName::new(&name).unwrap().to_url_path()
        );
        let mut incarnation = "unknown-incarnation".to_owned();
        let mut tag = "1".repeat(16);
        if !name.contains("missing") {
            let request = http.put(&url).header("content-type", content_type).body("10");
            let created = as_operator(request);
            incarnation = header(&created, "stream-incarnation");
            header(&created, "stream-next-offset")[..16].clone_into(&mut tag);
        }
        Self {
            name,
            url,
            incarnation,
            tag,
        }
    }

    fn headers(&self, write: &Write) -> BTreeMap<&str, String> {
        let headers = write.headers.iter();
        headers
            .map(|(name, value)| (*name, value.replace(CURRENT, &self.incarnation)))
            .collect()
    }

    /// Sends a single request, and returns its response in the form of an item's result.
    fn send(&self, http: &Client, token: &str, write: &Write) -> Value {
        let mut request = http
            .request(write.method.parse().unwrap(), &self.url)
            .bearer_auth(token);
        for (name, value) in self.headers(write) {
            request = request.header(name, value);
        }
        let response = request.body(write.body.unwrap_or_default().1).send().unwrap();
        let mut result = json!({"status": response.status().as_u16(), "headers": {}});
        for name in response.headers().keys().map(|name| name.as_str()) {
            let is_of_stream = ["stream-", "producer-", "weir-", "retry-", "www-"]
                .iter()
                .any(|start| name.starts_with(start));
            if is_of_stream || (name == "content-type" && response.status().is_success()) {
                result["headers"][name] = header(&response, name).into();
            }
        }
        result["problem"] = serde_json::from_reader(response).unwrap_or_default();
        result
    }

    fn item(&self, write: &Write) -> String {
        let mut item = json!({"stream": self.name, "method": write.method, "headers": self.headers(write)}).to_string();
        if let Some((field, _)) = write.body {
            item.insert_str(1, &format!("{field},"));
        }
        item
    }

    /// A result without what must differ between the sides. A response to HEAD has no body.
    fn comparable(&self, write: &Write, result: &Value) -> String {
        let problem = if write.method == "HEAD" {
            &Value::Null
        } else {
            &result["problem"]
        };
        let text = json!([result["status"], result["headers"], problem]).to_string();
        let text = text.replace(&self.incarnation, CURRENT).replace(&self.tag, "TAG");
        text.replace("'many/", "'one/")
    }
}

fn as_operator(request: RequestBuilder) -> Response {
    request.bearer_auth(OPERATOR).send().unwrap()
}

/// Returns the results in the order of the items.
fn send_bulk(http: &Client, server: &Server, token: &str, items: &[String]) -> Vec<Value> {
    let request = http.post(format!("{}/v1/bulk", server.url)).bearer_auth(token);
    let request = request.header("content-type", "application/json");
    let lines = request
        .body(format!("[{}]", items.join(",")))
        .send()
        .unwrap()
        .text()
        .unwrap();
    let mut results: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    results.sort_by_key(|result| result["item"].as_u64());
    assert_eq!(results.len(), items.len(), "{lines}");
    results
}

fn use_up_quota(http: &Client, server: &Server, side: &str) {
    let prefix = format!("{side}/own/full");
    let probe = Stream::create(http, server, format!("{prefix}/probe"), "text/plain");
    with_token(
        OPERATOR,
        &[
            "policy",
            "set",
            &prefix,
            "--max-bytes",
            "1",
            "--admin-url",
            &server.admin_url,
        ],
    )
    .ok();
    eventually("the quota is in force", || {
        as_operator(http.post(&probe.url).header("content-type", "text/plain").body("a")).status() == 413
    });
}

#[test]
fn random_items_equal_single_requests() {
    let mut random = weir_test_kit::seeded();
    let home = tempfile::tempdir().unwrap();
    let file = token_file(home.path());
    let server = Server::start_in(
        &home.path().join("data"),
        &["--auth", "on", "--auth-token-file", file.to_str().unwrap()],
    );
    let http = client();
    let [single_token, bulk_token] =
        SIDES.map(|side| create(&server.admin_url, side, &format!("create+append:{side}/own")));
    let streams_of =
        |side, round| STREAMS.map(|(name, kind)| Stream::create(&http, &server, format!("{side}/{name}{round}"), kind));
    let rounds = Vec::from_iter((0..ROUNDS).map(|round| SIDES.map(|side| streams_of(side, round))));
    for side in SIDES {
        use_up_quota(&http, &server, side);
    }

    let mut statuses = BTreeSet::new();
    for [single, bulk] in rounds {
        let writes = Vec::from_iter((0..ITEMS_PER_ROUND).map(|_| random_write(&mut random)));
        let items = Vec::from_iter(writes.iter().map(|write| bulk[write.stream].item(write)));
        for (write, result) in writes.iter().zip(send_bulk(&http, &server, &bulk_token, &items)) {
            let expected = single[write.stream].send(&http, &single_token, write);
            let expected = single[write.stream].comparable(write, &expected);
            assert_eq!(bulk[write.stream].comparable(write, &result), expected, "{write:?}");
            statuses.insert(result["status"].as_u64().unwrap());
        }
        let stored = |stream: Stream| {
            Some(
                as_operator(http.get(stream.url))
                    .error_for_status()
                    .ok()?
                    .bytes()
                    .unwrap(),
            )
        };
        assert_eq!(bulk.map(stored), single.map(stored));
    }
    assert_eq!(Vec::from_iter(statuses), [200, 204, 400, 403, 404, 409, 412, 413]);
}

#[test]
fn access_log_names_each_items_stream() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &["--access-log", "on", "--log-format", "json"]);
    assert_eq!(server.send("PUT", "a", &[], "").status(), 201);
    let items = ["a", "b"].map(|name| json!({"stream": name, "json": 1}).to_string());
    send_bulk(&client(), &server, OPERATOR, &items);
    server.signal(Signal::INT);
    let (_, log) = server.wait(LONG);
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("/v1/bulk")));
    assert_eq!(lines.len(), 3, "{log}");
    for fields in [
        [r#""operation":"append","stream":"a""#, r#""status":204"#],
        [r#""operation":"append","stream":"b""#, r#""status":404"#],
        [r#""operation":"bulk""#, r#""status":200"#],
    ] {
        assert!(
            lines.iter().any(|line| fields.iter().all(|field| line.contains(field))),
            "{log}"
        );
    }
}
