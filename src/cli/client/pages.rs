//! Reads a stream page by page, up to its tail.

use bytes::Bytes;
use weir_protocol::{StreamName, headers};

use crate::client::error::ClientError;
use crate::client::http::{ApiClient, FullResponse, in_incarnation};
use crate::client::retry;

/// Reads from an offset to the tail.
#[derive(Debug)]
pub(crate) struct Pages<'a> {
    client: &'a ApiClient,
    name: &'a StreamName,
    /// Offset of the next page. At the end, the offset of later messages.
    pub(crate) offset: String,
    /// Whether the stream is closed and was read completely.
    pub(crate) closed: bool,
    /// Whether its writer timeout has closed it.
    pub(crate) abandoned: bool,
    /// The incarnation that all pages must have; by default the first page's.
    incarnation: Option<String>,
    /// Reads only this many messages before the tail.
    tail: Option<usize>,
    begun: bool,
    done: bool,
}

/// The messages of one response.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) is_json: bool,
    pub(crate) body: Bytes,
}

impl<'a> Pages<'a> {
    /// Begins at `offset`, which is an offset, `-1` or `now`.
    pub(crate) fn new(client: &'a ApiClient, name: &'a StreamName, offset: &str) -> Self {
        Self {
            client,
            name,
            offset: offset.to_owned(),
            closed: false,
            abandoned: false,
            incarnation: None,
            tail: None,
            begun: false,
            done: false,
        }
    }

    /// Begins `count` messages before the tail. A server without this extension begins at the beginning.
    pub(crate) fn last(client: &'a ApiClient, name: &'a StreamName, count: usize) -> Self {
        Self {
            tail: Some(count),
            ..Self::new(client, name, "-1")
        }
    }

    /// Reads only this incarnation, if the server has reported one.
    pub(crate) fn with_incarnation(self, incarnation: Option<&str>) -> Self {
        Self {
            incarnation: incarnation.map(ToOwned::to_owned),
            ..self
        }
    }

    /// The next page; `None` at the tail. A page that broke off is requested again, and never returned in part.
    pub(crate) async fn next(&mut self) -> Result<Option<Page>, ClientError> {
        if self.done {
            return Ok(None);
        }
        let request = || {
            let read = self.client.read(self.name, &self.offset, self.tail);
            in_incarnation(read, self.incarnation.as_deref())
        };
        let response = if self.begun {
            retry::send(self.client, retry::READ_RETRY_TIME, request).await?
        } else {
            retry::begin(self.client, request).await?
        };
        self.begun = true;
        self.advance(&response)?;
        Ok(Some(Page {
            is_json: response.is_json(),
            body: response.body,
        }))
    }

    fn advance(&mut self, response: &FullResponse) -> Result<(), ClientError> {
        self.offset = response.next_offset()?;
        self.closed = response.closed();
        self.abandoned = response.abandoned();
        if self.incarnation.is_none() {
            self.incarnation = response.incarnation().map(ToOwned::to_owned);
        }
        // A server may send an empty page without `Stream-Up-To-Date`. Stop there, or the read would never end.
        self.done = self.closed || response.is_true(headers::STREAM_UP_TO_DATE) || response.body.is_empty();
        Ok(())
    }
}
