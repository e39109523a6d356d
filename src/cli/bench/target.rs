//! The kinds of servers, with their paths and headers.
//!
//! Weir and crate `durable-streams` speak the protocol under `/v1/stream/`. Ursula speaks it under `/BUCKET/STREAM` and
//! takes writes at the leader of the stream's group only, to which it redirects.

use std::sync::LazyLock;

use clap::ValueEnum;
use weir_protocol::headers;

use crate::client::TokenArgs;

/// The kind of server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Target {
    /// Weir
    Weir,
    /// The Rust server of the Durable Streams project
    DurableStreams,
    /// Ursula; requests for each stream go to its leader
    Ursula,
}

impl Target {
    /// The target's name in reports and on the command line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Weir => "weir",
            Self::DurableStreams => "durable-streams",
            Self::Ursula => "ursula",
        }
    }

    /// The path of a run's stream.
    pub(super) fn path(self, prefix: &str, number: u64) -> String {
        match self {
            Self::Weir | Self::DurableStreams => format!("/v1/stream/{prefix}-{number}"),
            Self::Ursula => format!("/{prefix}/{number}"),
        }
    }
}

/// The `Authorization` header, with the token of `WEIR_TOKEN` or `WEIR_TOKEN_FILE`. Empty without one.
static AUTHORIZATION: LazyLock<String> = LazyLock::new(|| {
    let credentials = TokenArgs::default().find(false).unwrap_or_default();
    match credentials.token {
        Some(token) => format!("Authorization: Bearer {}\r\n", token.expose()),
        None => String::new(),
    }
});

/// Encodes a request with a body. `path` and `content_type` come from this program and need no escaping.
pub(super) fn request_with_body(method: &str, address: &str, path: &str, content_type: &str, body: &[u8]) -> Vec<u8> {
    let mut request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n{}\r\n",
        body.len(),
        *AUTHORIZATION
    )
    .into_bytes();
    request.extend_from_slice(body);
    request
}

/// Encodes a read.
pub(super) fn get(address: &str, path: &str, query: &str) -> Vec<u8> {
    format!(
        "GET {path}?{query} HTTP/1.1\r\nHost: {address}\r\n{}\r\n",
        *AUTHORIZATION
    )
    .into_bytes()
}

/// The response headers that a reader needs.
#[derive(Debug, Default)]
pub(super) struct ReadHeaders {
    /// The offset of the next read.
    pub(super) next_offset: Option<String>,
    /// The cursor for the next long-poll, which keeps caches from returning the same response again.
    pub(super) cursor: Option<String>,
    /// Whether the response reached the tail.
    pub(super) up_to_date: bool,
}

impl ReadHeaders {
    /// Reads a header.
    pub(super) fn read_header(&mut self, name: &str, value: &[u8]) {
        let has_name = |header: &str| name.eq_ignore_ascii_case(header);
        let text = || std::str::from_utf8(value).ok().map(ToOwned::to_owned);
        if has_name(headers::STREAM_NEXT_OFFSET) {
            self.next_offset = text();
        } else if has_name(headers::STREAM_CURSOR) {
            self.cursor = text();
        } else if has_name(headers::STREAM_UP_TO_DATE) {
            self.up_to_date = value.eq_ignore_ascii_case(b"true");
        }
    }
}
