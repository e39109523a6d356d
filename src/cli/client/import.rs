//! Sends a stream to the server's importer, which makes all its parts visible at once.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use reqwest::{Method, RequestBuilder, StatusCode};
use weir_protocol::{Offset, StreamName, headers};

use crate::client::error::ClientError;
use crate::client::http::{ApiClient, FullResponse, in_incarnation};
use crate::client::retry;

/// Keeps `Weir-Message-Lengths` within what proxies allow for a header.
const MAX_LENGTHS: usize = 1000;

/// A user is waiting, and the server discards an abandoned import by itself.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(3);

/// What is imported, and where to.
pub(crate) struct Import<'a> {
    pub(crate) client: &'a ApiClient,
    pub(crate) name: &'a StreamName,
    /// Names the source: imports with equal ids have equal bytes at equal positions, and continue each other.
    pub(crate) id: String,
    /// Of the stream to complete. `None` creates one.
    pub(crate) incarnation: Option<&'a str>,
    /// The headers with the content type, and with the settings of a new stream.
    pub(crate) settings: Vec<(&'static str, String)>,
    pub(crate) closes: bool,
    pub(crate) retry_for: Duration,
    pub(crate) part: Part,
}

#[derive(Debug)]
pub(crate) enum ImportError {
    /// The stream or the import has changed, perhaps by a request whose response was lost. Look at the stream, and begin again.
    Raced,
    Failed(ClientError),
}

impl From<ClientError> for ImportError {
    fn from(error: ClientError) -> Self {
        match error.status() {
            Some(StatusCode::PRECONDITION_FAILED) => Self::Raced,
            _ => Self::Failed(error),
        }
    }
}

impl Import<'_> {
    /// Whether requests reach the importer, which a proxy may not route. This changes nothing.
    pub(crate) async fn is_reachable(client: &ApiClient, name: &StreamName) -> bool {
        cancel(client, name, "weir-probe").await
    }

    /// Takes the next message. A JSON message is a value without a comma.
    pub(crate) async fn push(&mut self, message: Bytes) -> Result<(), ImportError> {
        while !self.part.has_room_for(&message) {
            self.send(false).await?;
        }
        self.part.push(message);
        Ok(())
    }

    /// Sends the last part, and returns the response to it.
    pub(crate) async fn finish(&mut self) -> Result<FullResponse, ImportError> {
        while self.part.position <= self.part.end {
            let response = self.send(true).await?;
            if response.status == StatusCode::OK {
                return Ok(response);
            }
        }
        // Another run had more of the same source.
        self.cancel().await;
        Err(ImportError::Raced)
    }

    /// Discards the parts that were sent. Returns whether none is left for certain.
    pub(crate) async fn cancel(&self) -> bool {
        cancel(self.client, self.name, &self.id).await
    }

    async fn send(&mut self, is_last: bool) -> Result<FullResponse, ImportError> {
        let response = retry::send(self.client, self.retry_for, || self.request(is_last)).await?;
        let next = response.next_position()?;
        if response.status != StatusCode::OK && next <= self.part.position {
            return Err(ImportError::Raced);
        }
        self.part.advance_to(next);
        Ok(response)
    }

    /// The request with the current part.
    fn request(&self, is_last: bool) -> RequestBuilder {
        let mut request = self
            .client
            .import(Method::POST, self.name)
            .header(headers::WEIR_IMPORT_ID, &self.id)
            .header(headers::WEIR_IMPORT_START, offset_at(self.part.start))
            .header(headers::WEIR_IMPORT_OFFSET, offset_at(self.part.position));
        if is_last {
            request = request.header(headers::WEIR_IMPORT_LAST, "true");
        }
        for (name, value) in &self.settings {
            request = request.header(*name, value);
        }
        if is_last && self.closes {
            request = request.header(headers::STREAM_CLOSED, "true");
        }
        if self.part.snapshot == Some(self.part.position) {
            request = request.header(headers::WEIR_SNAPSHOT, "true");
        }
        if let Some(lengths) = self.part.lengths() {
            request = request.header(headers::WEIR_MESSAGE_LENGTHS, lengths);
        }
        in_incarnation(request, self.incarnation).body(self.part.body())
    }
}

async fn cancel(client: &ApiClient, name: &StreamName, id: &str) -> bool {
    let request = client.import(Method::DELETE, name).header(headers::WEIR_IMPORT_ID, id);
    let response = client.send(request.timeout(CANCEL_TIMEOUT)).await;
    response.is_ok_and(|response| response.confirm_no_content().is_ok())
}

fn offset_at(position: u64) -> String {
    Offset::new(position).unwrap_or(Offset::MAX).to_string()
}

/// The messages of the next request. Positions are those of [`Offset`], so a JSON message counts one byte more than its length.
pub(crate) struct Part {
    is_json: bool,
    max_body_bytes: usize,
    /// A part begins at this position, so that it can be marked as the snapshot.
    snapshot: Option<u64>,
    /// Where the first part began.
    start: u64,
    /// Where this one begins. It is beyond `end` while another run is ahead.
    position: u64,
    /// Where the last message ends.
    end: u64,
    messages: VecDeque<Bytes>,
}

impl Part {
    pub(crate) fn first(start: u64, is_json: bool, max_body_bytes: usize, snapshot: Option<u64>) -> Self {
        Self {
            is_json,
            max_body_bytes,
            snapshot,
            start,
            position: start,
            end: start,
            messages: VecDeque::new(),
        }
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// An empty part has room for any message.
    fn has_room_for(&self, message: &[u8]) -> bool {
        if self.messages.is_empty() {
            return true;
        }
        let brackets = if self.is_json { "[]".len() } else { 0 };
        let body_bytes = (self.end - self.position) as usize + message.len() + brackets;
        let has_all_lengths = !self.is_json && self.messages.len() == MAX_LENGTHS;
        body_bytes <= self.max_body_bytes && !has_all_lengths && self.snapshot != Some(self.end)
    }

    fn push(&mut self, message: Bytes) {
        let stored_bytes = self.position.saturating_sub(self.end);
        self.end += message.len() as u64 + u64::from(self.is_json);
        self.messages.push_back(message);
        self.drop_first(stored_bytes);
    }

    fn advance_to(&mut self, position: u64) {
        self.drop_first(position.saturating_sub(self.position));
        self.position = position;
    }

    fn drop_first(&mut self, mut bytes: u64) {
        while let Some(first) = self.messages.front_mut() {
            let Some(rest) = bytes.checked_sub(first.len() as u64 + u64::from(self.is_json)) else {
                return first.advance(bytes as usize);
            };
            bytes = rest;
            self.messages.pop_front();
        }
    }

    fn lengths(&self) -> Option<String> {
        if self.is_json || self.messages.len() < 2 {
            return None;
        }
        Some(Vec::from_iter(self.messages.iter().map(|message| message.len().to_string())).join(","))
    }

    fn body(&self) -> Bytes {
        body(self.is_json, &Vec::from_iter(self.messages.iter().cloned()))
    }
}

/// The body of a write. A single JSON message goes without brackets, as it may have the size of the largest body.
pub(super) fn body(is_json: bool, messages: &[Bytes]) -> Bytes {
    match messages {
        [] => Bytes::new(),
        [only] if !is_json || !only.starts_with(b"[") => only.clone(),
        _ if is_json => [b"[", &messages.join(&b',')[..], b"]"].concat().into(),
        _ => messages.concat().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The requests to a server that has everything before `stored` from another run.
    fn cut(messages: &[&'static str], mut part: Part, stored: u64) -> Vec<String> {
        let show = |part: &Part| {
            let body = String::from_utf8(part.body().into()).unwrap();
            format!("{} {body} {}", part.position, part.lengths().unwrap_or_default())
        };
        let mut requests = Vec::new();
        for message in messages {
            while !part.has_room_for(message.as_bytes()) {
                requests.push(show(&part));
                part.advance_to(if part.position < stored { stored } else { part.end });
            }
            part.push(Bytes::from(*message));
        }
        requests.push(show(&part));
        requests
    }

    #[test]
    fn parts_end_at_limits_and_at_snapshot() {
        let json = |max_body_bytes, snapshot| Part::first(10, true, max_body_bytes, snapshot);
        assert_eq!(cut(&[], json(9, None), 0), ["10  "]);
        assert_eq!(
            cut(&["1", "[2]", "3", "4"], json(99, Some(16)), 0),
            ["10 [1,[2]] ", "16 [3,4] "]
        );
        assert_eq!(cut(&["1", "2", "3"], json(5, Some(10)), 0), ["10 [1,2] ", "14 3 "]);
        assert_eq!(cut(&["[1]", "234"], json(5, None), 0), ["10 [[1]] ", "14 234 "]);
        assert_eq!(
            cut(&["a"; MAX_LENGTHS + 1], Part::first(0, false, 9999, None), 0)[1],
            "1000 a "
        );
    }

    #[test]
    fn parts_continue_where_server_stands() {
        let cut = |stored| cut(&["a", "bc", "d", "efghij", "k"], Part::first(0, false, 4, None), stored);
        assert_eq!(cut(0), ["0 abcd 1,2,1", "4 efghij ", "10 k "]);
        assert_eq!(cut(1)[1..], ["1 bcd 2,1", "4 efghij ", "10 k "]);
        assert_eq!(cut(8)[1..], ["8 ijk 2,1"]);
        assert_eq!(cut(11)[1..], ["11  "]);
    }
}
