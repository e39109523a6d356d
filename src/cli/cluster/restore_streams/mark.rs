//! Streams that record unfinished work, for the next run.

use std::time::SystemTime;

use reqwest::{Method, RequestBuilder, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::json;
use weir_protocol::{StreamName, headers};

use super::transfer::RETRY_TIME;
use crate::client::{Client, ClientError, FullResponse, send_with_retries};

/// Outside the streams' own prefix, where tenants would see marks, and could forge them.
const PREFIX: &str = "weir-restore-streams";

/// A mark that no run comes back for expires. After a day, the same command is a new request.
const STREAM_TTL_SECONDS: u64 = 7 * 86_400;
const RUN_TTL_SECONDS: u64 = 86_400;

/// The point from which a run brings streams back.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Choice {
    /// The arguments that have led to it.
    pub(super) arguments: String,
    pub(super) completed_at: SystemTime,
}

pub(super) struct Mark<'a> {
    client: &'a Client,
    name: String,
    ttl_seconds: u64,
}

fn digest(text: &str) -> String {
    format!("{:08x}-{}", crc32c::crc32c(text.as_bytes()), text.len())
}

impl<'a> Mark<'a> {
    /// Exists while a stream is written in steps, as an application's own stream may begin alike.
    pub(super) fn of_stream(client: &'a Client, name: &StreamName) -> Self {
        Self {
            client,
            name: format!("{PREFIX}/{}", digest(name.as_str())),
            ttl_seconds: STREAM_TTL_SECONDS,
        }
    }

    /// Has the [`Choice`] of an unfinished run. By its repetition, the latest point and `10m ago` may be after the delete.
    pub(super) fn of_run(client: &'a Client, from: &str, to: &str) -> Self {
        Self {
            client,
            name: format!("{PREFIX}/run-{}-{}", digest(from), digest(to)),
            ttl_seconds: RUN_TTL_SECONDS,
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

    pub(super) async fn read(&self) -> Result<Option<Choice>, ClientError> {
        let response = self.send(|name| self.client.read(name, "-1", None)).await?;
        Ok(response.and_then(|response| serde_json::from_slice(&response.body).ok()))
    }

    /// A mark that exists stays as it is.
    pub(super) async fn create(&self, choice: Option<&Choice>) -> Result<(), ClientError> {
        let body = choice.map(|choice| json!(choice).to_string()).unwrap_or_default();
        let create = |name: &StreamName| {
            let request = self.client.stream(Method::PUT, name);
            request.header(headers::STREAM_TTL, self.ttl_seconds).body(body.clone())
        };
        self.send(create).await.map(drop)
    }

    pub(super) async fn delete(&self) -> Result<(), ClientError> {
        let deleted = self.send(|name| self.client.stream(Method::DELETE, name));
        deleted.await.map(drop)
    }
}
