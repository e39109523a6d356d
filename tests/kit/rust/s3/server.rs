//! An S3 server in memory, with the faults that tests ask for.
//!
//! It is stricter than S3 where that finds mistakes: a listing has two entries per page, parts must be of equal size, and
//! a part gets another entity tag whenever it is sent, as with SSE-KMS.
//!
//! With `WEIR_TEST_S3=http://127.0.0.1:PORT`, requests that pass the faults go on to that server instead. It needs the bucket
//! [`BUCKET`], and must accept [`ACCESS_KEY`] with [`SECRET_KEY`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Query, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;

pub const BUCKET: &str = "weir-test";
pub const ACCESS_KEY: &str = "weir-test-key";
pub const SECRET_KEY: &str = "weir-test-secret";

const UPLOAD_ID: &str = "x-amz-meta-weir-upload";
const PAGE_ENTRIES: usize = 2;
const MIN_PART_BYTES: usize = 5 << 20;

/// What the server does wrong.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Fault {
    #[default]
    None,
    /// Every third request gets 503.
    Flaky,
    /// All requests get 503.
    Down,
    /// No request gets a response.
    Hangs,
    /// Reads return a flipped bit.
    Corrupts,
    /// Reads find no object.
    Empty,
    /// Puts are stored, and get 500, except those of the small objects with which nodes check the bucket.
    Unconfirmed,
    /// The second part of an upload is refused.
    RefusesParts,
    /// Puts are refused.
    OverQuota,
    /// Deletes are refused.
    KeepsObjects,
    /// All requests get 404, as from an ingress that does not know the host.
    NotFound,
}

#[derive(Default)]
pub struct Bucket {
    /// A name instead of [`BUCKET`]. Such a bucket ignores `WEIR_TEST_S3`.
    pub name: Option<String>,
    pub fault: Fault,
    pub requests: u64,
    /// Those of the requests that read a cluster's marker.
    pub marker_reads: u64,
    /// Each is a method and a part of the URI. The next such request never gets a response.
    pub stalls: Vec<String>,
    /// The keys that reads are refused for.
    pub archived: BTreeSet<String>,
    /// By key. They have no content if another server stores them.
    pub objects: BTreeMap<String, Bytes>,
    /// The parts of unfinished uploads, by key.
    pub uploads: BTreeMap<String, BTreeMap<u32, Bytes>>,
    pub completed_uploads: u64,
    /// Puts need a checksum header, as with Object Lock.
    pub is_locked: bool,
    /// Listings still have a folder whose objects are all deleted, as on MinIO with versioning.
    pub keeps_folders: bool,
    /// A late request replaces the last part of the next upload, just before its completion.
    pub replaces_part: bool,
    /// The keys that were stored or deleted twice within a second, which some servers refuse.
    pub hasty_keys: BTreeSet<String>,
    written_at: BTreeMap<String, Instant>,
    /// The entity tags of parts, by key and number.
    part_tags: BTreeMap<String, BTreeMap<u32, u64>>,
    /// The metadata that identifies an upload, by key: of objects, and of unfinished uploads.
    upload_ids: BTreeMap<String, String>,
    pending_ids: BTreeMap<String, String>,
}

/// Serves the bucket.
pub fn router(bucket: Arc<Mutex<Bucket>>) -> Router {
    Router::new().fallback(serve).with_state(bucket)
}

/// The variables with which Weir uses the server at `endpoint`, and asks no other host.
pub fn variables(endpoint: &str) -> Vec<(&'static str, String)> {
    vec![
        ("AWS_ENDPOINT_URL", endpoint.to_owned()),
        ("AWS_ENDPOINT_URL_S3", endpoint.to_owned()),
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
        // As in a secret that was made from a file.
        ("AWS_SECRET_ACCESS_KEY", format!("{SECRET_KEY}\n")),
        ("AWS_SESSION_TOKEN", String::new()),
    ]
}

fn error(status: StatusCode, code: &str) -> Response {
    (
        status,
        format!("<Error><Code>{code}</Code><Message>The test says so.</Message></Error>"),
    )
        .into_response()
}

async fn serve(State(bucket): State<Arc<Mutex<Bucket>>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let Ok(body) = to_bytes(body, usize::MAX).await else {
        return error(StatusCode::BAD_REQUEST, "IncompleteBody");
    };
    let Query(query) = Query::<BTreeMap<String, String>>::try_from_uri(&parts.uri).unwrap();
    let is_this = |stall: &mut String| {
        let (method, part) = stall.split_once(' ').unwrap_or_default();
        parts.method == method && parts.uri.to_string().contains(part)
    };
    let (fault, number, stalls) = {
        let mut bucket = bucket.lock().unwrap();
        bucket.requests += 1;
        if parts.method == "GET" && parts.uri.path().ends_with("/0/owner") {
            bucket.marker_reads += 1;
        }
        let stalls = bucket.stalls.extract_if(.., is_this).next().is_some();
        (bucket.fault, bucket.requests, stalls)
    };
    if stalls {
        return std::future::pending().await;
    }
    let has_checksum = parts.headers.contains_key("x-amz-checksum-sha256");
    if parts.method == Method::PUT && !has_checksum && bucket.lock().unwrap().is_locked {
        let message = "Content-MD5 OR x-amz-checksum- HTTP header is required";
        let body = format!("<Error><Code>InvalidRequest</Code><Message>{message}</Message></Error>");
        return (StatusCode::BAD_REQUEST, body).into_response();
    }
    let reads = parts.method == Method::GET && !query.contains_key("list-type");
    match fault {
        Fault::Flaky if number.is_multiple_of(3) => return error(StatusCode::SERVICE_UNAVAILABLE, "SlowDown"),
        Fault::Down => return error(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"),
        Fault::NotFound => return (StatusCode::NOT_FOUND, "no route").into_response(),
        Fault::Empty if reads => return error(StatusCode::NOT_FOUND, "NoSuchKey"),
        Fault::OverQuota if parts.method == Method::PUT => return error(StatusCode::FORBIDDEN, "QuotaExceeded"),
        Fault::KeepsObjects if parts.method == Method::DELETE => return error(StatusCode::FORBIDDEN, "AccessDenied"),
        Fault::RefusesParts if query.get("partNumber").is_some_and(|number| number == "2") => {
            return error(StatusCode::FORBIDDEN, "AccessDenied");
        }
        _ => {}
    }
    if fault == Fault::Hangs {
        while bucket.lock().unwrap().fault == Fault::Hangs {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        return error(StatusCode::GATEWAY_TIMEOUT, "RequestTimeout");
    }
    let may_forward = bucket.lock().unwrap().name.is_none();
    let response = match std::env::var("WEIR_TEST_S3") {
        Ok(server) if may_forward => {
            let response = forward(&server, &parts, body.clone()).await;
            if response.status().is_success() && parts.method != Method::GET {
                bucket.lock().unwrap().respond(&parts, &query, body);
            }
            response
        }
        _ => {
            let mut bucket = bucket.lock().unwrap();
            if parts.method == Method::POST && query.contains_key("uploadId") && !bucket.has_tags(&parts, &body) {
                return error(StatusCode::BAD_REQUEST, "InvalidPart");
            }
            bucket.respond(&parts, &query, body)
        }
    };
    match fault {
        Fault::Unconfirmed if parts.method == Method::PUT && !parts.uri.path().contains("/0/") => {
            error(StatusCode::INTERNAL_SERVER_ERROR, "InternalError")
        }
        Fault::Corrupts if reads && response.status().is_success() => {
            let (head, body) = response.into_parts();
            let mut data = to_bytes(body, usize::MAX).await.unwrap().to_vec();
            *data.last_mut().unwrap() ^= 1;
            Response::from_parts(head, data.into())
        }
        _ => response,
    }
}

/// Keeps `Host`, which the signature covers.
async fn forward(server: &str, parts: &Parts, body: Bytes) -> Response {
    let client = reqwest::Client::builder().tls_backend_preconfigured(weir_tls::trust_nobody());
    let request = client
        .no_proxy()
        .build()
        .unwrap()
        .request(parts.method.clone(), format!("{server}{}", parts.uri));
    let response = request.headers(parts.headers.clone()).body(body).send().await.unwrap();
    let (status, mut headers) = (response.status(), response.headers().clone());
    headers.remove("transfer-encoding");
    (status, headers, Body::from(response.bytes().await.unwrap())).into_response()
}

impl Bucket {
    /// The key in a request's path. `None` if the path names another bucket.
    fn key_of<'a>(&self, parts: &'a Parts) -> Option<&'a str> {
        let path = &parts.uri.path()[1..];
        let (name, key) = path.split_once('/').unwrap_or((path, ""));
        (name == self.name.as_deref().unwrap_or(BUCKET)).then_some(key)
    }

    fn respond(&mut self, parts: &Parts, query: &BTreeMap<String, String>, body: Bytes) -> Response {
        let header = |name: &str| parts.headers.get(name).map(|value| value.to_str().unwrap());
        let credential = header("authorization").or(query.get("X-Amz-Credential").map(String::as_str));
        if !credential.is_some_and(|credential| credential.split(['=', '/']).any(|part| part == ACCESS_KEY)) {
            return error(StatusCode::FORBIDDEN, "InvalidAccessKeyId");
        }
        let Some(key) = self.key_of(parts) else {
            return error(StatusCode::NOT_FOUND, "NoSuchBucket");
        };
        let (key, id) = (key.to_owned(), header(UPLOAD_ID).unwrap_or_default().to_owned());
        let stored_id = self.upload_ids.get(&key).cloned().unwrap_or_default();
        let tag = [("etag", format!("\"1{stored_id}\"")), (UPLOAD_ID, stored_id)];
        let is_taken = header("if-none-match") == Some("*") && self.objects.contains_key(&key);
        let request = (parts.method.as_str(), query.contains_key("uploadId"));
        if matches!(request, ("PUT" | "DELETE", false) | ("POST", true)) {
            let previous = self.written_at.insert(key.clone(), Instant::now());
            if previous.is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
                self.hasty_keys.insert(key.clone());
            }
        }
        match request {
            (_, true) if !self.uploads.contains_key(&key) => error(StatusCode::NOT_FOUND, "NoSuchUpload"),
            _ if is_taken => error(StatusCode::PRECONDITION_FAILED, "PreconditionFailed"),
            ("GET", true) => self.list_parts(&key, query).into_response(),
            ("GET", _) if key.is_empty() => self.list(query).into_response(),
            ("GET", _) if self.archived.contains(&key) => error(StatusCode::FORBIDDEN, "InvalidObjectState"),
            ("GET", _) => match self.objects.get(&key) {
                Some(object) => (tag, get(object, header("range"))).into_response(),
                None => error(StatusCode::NOT_FOUND, "NoSuchKey"),
            },
            ("PUT", false) => {
                self.upload_ids.insert(key.clone(), id);
                self.objects.insert(key, body);
                tag.into_response()
            }
            ("DELETE", false) => {
                self.objects.remove(&key);
                StatusCode::NO_CONTENT.into_response()
            }
            ("POST", false) => {
                self.pending_ids.insert(key.clone(), id);
                self.part_tags.remove(&key);
                self.uploads.entry(key).or_default();
                "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>".into_response()
            }
            ("PUT", true) => {
                let number = query["partNumber"].parse().unwrap();
                self.uploads.get_mut(&key).unwrap().insert(number, body);
                self.part_tags.entry(key).or_default().insert(number, self.requests);
                [("etag", format!("\"part-{}-\"", self.requests))].into_response()
            }
            ("POST", true) => self.complete(key),
            ("DELETE", true) => {
                self.uploads.remove(&key);
                StatusCode::NO_CONTENT.into_response()
            }
            _ => error(StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
        }
    }

    /// Whether a completion names the current tags of the parts.
    fn has_tags(&mut self, parts: &Parts, body: &[u8]) -> bool {
        let key = self.key_of(parts).unwrap_or_default();
        let Some(tags) = self.part_tags.get_mut(key) else {
            return true;
        };
        if std::mem::take(&mut self.replaces_part) {
            *tags.values_mut().last().unwrap() = self.requests;
        }
        let body = String::from_utf8_lossy(body);
        let mut named = tags.values().zip(body.split("<Part>").skip(1));
        named.all(|(tag, part)| part.contains(&format!("part-{tag}-")))
    }

    /// Has one part per page.
    fn list_parts(&self, key: &str, query: &BTreeMap<String, String>) -> String {
        let number = query["part-number-marker"].parse::<u32>().unwrap() + 1;
        let tag = self.part_tags[key][&number];
        let part = format!("<PartNumber>{number}</PartNumber><ETag>&quot;part-{tag}-&quot;</ETag>");
        format!("<ListPartsResult><Part>{part}</Part></ListPartsResult>")
    }

    fn complete(&mut self, key: String) -> Response {
        let parts = Vec::from_iter(self.uploads.remove(&key).unwrap().into_values());
        if !parts[..parts.len() - 1]
            .iter()
            .all(|part| part.len() == parts[0].len().max(MIN_PART_BYTES))
        {
            return error(StatusCode::BAD_REQUEST, "EntityTooSmall");
        }
        self.upload_ids.extend(self.pending_ids.remove_entry(&key));
        self.objects.insert(key, parts.concat().into());
        self.completed_uploads += 1;
        "<CompleteMultipartUploadResult><ETag>\"1\"</ETag></CompleteMultipartUploadResult>".into_response()
    }

    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let given = |name: &str| query.get(name).map_or("", String::as_str);
        let prefix = given("prefix");
        let below = self.objects.keys().filter_map(|key| key.strip_prefix(prefix));
        let names = below.map(|name| match name.find('/').filter(|_| given("delimiter") == "/") {
            Some(slash) => &name[..=slash],
            None => name,
        });
        let written = self.written_at.keys().filter_map(|key| key.strip_prefix(prefix));
        let folders = written.filter_map(|name| Some(&name[..=name.find('/')?]));
        let names = names.chain(folders.filter(|_| self.keeps_folders && given("delimiter") == "/"));
        let left = BTreeSet::from_iter(names.filter(|name| *name > given("continuation-token")));
        let page = Vec::from_iter(left.iter().take(PAGE_ENTRIES));
        let entry = |name: &&&str| match self.objects.get(&format!("{prefix}{name}")) {
            Some(object) => format!(
                "<Contents><Key>{prefix}{name}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                object.len()
            ),
            None => format!("<CommonPrefixes><Prefix>{prefix}{name}</Prefix></CommonPrefixes>"),
        };
        let next = page.last().filter(|_| left.len() > page.len());
        let next = next.map(|last| format!("<NextContinuationToken>{last}</NextContinuationToken>"));
        let entries: String = page.iter().map(entry).chain(next).collect();
        format!("<ListBucketResult>{entries}</ListBucketResult>")
    }
}

fn get(object: &Bytes, range: Option<&str>) -> Response {
    let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
        return object.clone().into_response();
    };
    let (first, last) = (
        first.parse::<usize>().unwrap(),
        last.parse::<usize>().unwrap().min(object.len() - 1),
    );
    let range = [("content-range", format!("bytes {first}-{last}/{}", object.len()))];
    (StatusCode::PARTIAL_CONTENT, range, object.slice(first..=last)).into_response()
}
