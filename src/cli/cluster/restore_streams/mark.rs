//! An empty stream marks one that is written in steps, as an application's own stream may begin alike.

use reqwest::{Method, RequestBuilder, StatusCode};
use weir_protocol::{StreamName, headers};

use super::transfer::RETRY_TIME;
use crate::client::{Client, ClientError, FullResponse, send_with_retries};

/// Outside the streams' own prefix, where tenants would see marks, and could forge them.
const PREFIX: &str = "weir-restore-streams";

/// A mark that no run comes back for expires.
const TTL_SECONDS: u64 = 7 * 86_400;

pub(super) struct Mark<'a> {
    client: &'a Client,
    name: String,
}

pub(super) fn is_mark(name: &str) -> bool {
    name.split_once('/').is_some_and(|(first, _)| first == PREFIX)
}

/// The name of a stream's mark.
pub(super) fn mark_name(stream: &StreamName) -> String {
    let name = stream.as_str();
    format!("{PREFIX}/{:08x}-{}", crc32c::crc32c(name.as_bytes()), name.len())
}

impl<'a> Mark<'a> {
    pub(super) fn of_stream(client: &'a Client, name: &StreamName) -> Self {
        Self {
            client,
            name: mark_name(name),
        }
    }

    /// `None` if the mark is missing.
    async fn send(&self, request: impl Fn(&StreamName) -> RequestBuilder) -> Result<Option<FullResponse>, ClientError> {
        let name = StreamName::new(&self.name).map_err(|error| ClientError::Argument(error.to_string()))?;
        match send_with_retries(self.client, RETRY_TIME, || request(&name)).await {
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            Err(error) if error.status() == Some(StatusCode::FORBIDDEN) => Err(ClientError::Incomplete {
                summary: format!("the token also needs all:{PREFIX}, where the command records its progress"),
                exit: error.exit(),
            }),
            result => result.map(Some),
        }
    }

    pub(super) async fn exists(&self) -> Result<bool, ClientError> {
        let head = self.send(|name| self.client.stream(Method::HEAD, name)).await?;
        Ok(head.is_some())
    }

    pub(super) async fn create(&self) -> Result<(), ClientError> {
        let create = |name: &StreamName| {
            let request = self.client.stream(Method::PUT, name);
            request.header(headers::STREAM_TTL, TTL_SECONDS)
        };
        self.send(create).await.map(drop)
    }

    pub(super) async fn delete(&self) -> Result<(), ClientError> {
        let deleted = self.send(|name| self.client.stream(Method::DELETE, name));
        deleted.await.map(drop)
    }
}
