//! One malformed request, and the expected response.

use serde_json::Value;
use weir_test_kit::server::Server;
use weir_test_kit::wire;
use weir_test_kit::wire::{Reply, Step};

use super::frames;
use super::http2::Whole;

/// The expected response.
#[derive(Debug, Clone, Copy)]
pub(super) enum Expect {
    /// A problem document of this type, with this status.
    Problem(u16, &'static str),
    /// As `Problem`, for HEAD: its status alone.
    HeadStatus(u16),
    /// The protocol's own envelope for control paths, with this status and code.
    Control(u16, &'static str),
    /// hyper's answer, which has no body: this was no HTTP request yet.
    Bare(u16),
    /// The connection closes without a response.
    Closed,
    /// HTTP/2: the stream is reset with this error code.
    Reset(u32),
    /// HTTP/2: the connection is closed with this error code.
    GoAway(u32),
}

/// How the request is sent.
#[derive(Debug, Clone)]
pub(super) enum Talk {
    /// These steps on a new socket, with a response in HTTP/1.1.
    Http1(Vec<Step>),
    /// A complete request over HTTP/2.
    Http2(Whole),
    /// These steps on a new socket, with a response in HTTP/2 frames.
    Frames(Vec<Step>),
}

/// A malformed request.
#[derive(Debug, Clone)]
pub(super) struct Case {
    name: String,
    talk: Talk,
    expect: Expect,
}

impl Case {
    pub(super) fn new(name: impl Into<String>, talk: Talk, expect: Expect) -> Self {
        Self {
            name: name.into(),
            talk,
            expect,
        }
    }

    /// A complete HTTP/1.1 request whose response is a problem document.
    pub(super) fn problem(name: impl Into<String>, request: Vec<u8>, status: u16, code: &'static str) -> Self {
        Self::new(
            name,
            Talk::Http1(vec![Step::Send(request)]),
            Expect::Problem(status, code),
        )
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Sends the request. The error describes an unexpected response.
    pub(super) fn check(&self, weir: &Server) -> Result<(), String> {
        let outcome = match &self.talk {
            Talk::Http1(steps) => {
                let is_head = matches!(self.expect, Expect::HeadStatus(_));
                judge(
                    wire::exchange(weir.address(), steps.clone(), is_head).as_ref(),
                    self.expect,
                )
            }
            Talk::Http2(request) => judge(Some(&request.exchange(weir)), self.expect),
            Talk::Frames(steps) => frames::judge(weir, steps.clone(), self.expect),
        };
        outcome.map_err(|found| format!("{}: expected {:?}, {found}", self.name, self.expect))
    }
}

/// Whether a response is exactly the expected one.
pub(super) fn judge(reply: Option<&Reply>, expect: Expect) -> Result<(), String> {
    let fits = match (reply, expect) {
        (None, Expect::Closed) => true,
        (Some(reply), Expect::Problem(status, code)) => reply.status == status && is_problem(reply, status, code),
        (Some(reply), Expect::HeadStatus(status)) => reply.status == status,
        (Some(reply), Expect::Bare(status)) => reply.status == status && reply.body.is_empty(),
        (Some(reply), Expect::Control(status, code)) => {
            let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
            reply.status == status && body["error"]["code"] == code
        }
        _ => false,
    };
    if fits { Ok(()) } else { Err(describe(reply)) }
}

fn is_problem(reply: &Reply, status: u16, code: &str) -> bool {
    let document: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    let is_text = |key: &str| document[key].as_str().is_some_and(|text| !text.is_empty());
    reply.header("content-type") == Some("application/problem+json")
        && reply.header("cache-control") == Some("no-store")
        && reply.header("x-content-type-options") == Some("nosniff")
        && document["type"] == format!("urn:weir:problem:{code}")
        && document["status"] == status
        && is_text("title")
        && is_text("detail")
        && (status != 405 || reply.header("allow").is_some_and(|methods| methods.contains("GET")))
}

fn describe(reply: Option<&Reply>) -> String {
    match reply {
        None => "the connection ended".to_owned(),
        Some(reply) => format!("got {} {}", reply.status, String::from_utf8_lossy(&reply.body)),
    }
}

/// An HTTP/1.1 request with `Host`, and with `Content-Length` when there is a body.
pub(super) fn request(method: &str, target: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Vec<u8> {
    let mut bytes = format!("{method} {target} HTTP/1.1\r\nHost: weir.test\r\n").into_bytes();
    for (name, value) in headers {
        bytes.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
    }
    let body = body.as_ref();
    if !body.is_empty() {
        bytes.extend_from_slice(format!("Content-Length: {}\r\n", body.len()).as_bytes());
    }
    bytes.extend_from_slice(b"\r\n");
    bytes.extend_from_slice(body);
    bytes
}

/// The request target of a stream.
pub(super) fn stream(name: &str) -> String {
    format!("/v1/stream/{name}")
}

pub(super) const TEXT: (&str, &str) = ("Content-Type", "text/plain");
pub(super) const JSON: (&str, &str) = ("Content-Type", "application/json");

pub(super) fn get(target: &str) -> Vec<u8> {
    request("GET", target, &[], "")
}

/// Creates a stream that does not exist, with a valid body.
pub(super) fn put(target: &str, headers: &[(&str, &str)]) -> Vec<u8> {
    request("PUT", target, headers, "would be stored")
}

/// Appends to the existing text stream.
pub(super) fn append(headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Vec<u8> {
    request("POST", &stream("text"), headers, body)
}

/// The offset at a position, with the tag of a stream's tail.
pub(super) fn offset(weir: &Server, name: &str, position: u64) -> String {
    let tail = weir_test_kit::requests::header(&weir.send("HEAD", name, &[], ""), "stream-next-offset");
    format!("{}_{position:016}", &tail[..16])
}
