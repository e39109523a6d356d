//! Receives a group's file from a node.
//!
//! It comes in pieces, each with its own request. So a broken connection loses nothing, and none is open while a slow bucket
//! holds up the command.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::{Method, Response, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::sources::patience;
use crate::client::{Client, ClientError};

/// A piece is requested at least this often before another node takes over.
const MIN_ATTEMPTS: u32 = 4;
const PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(3);

/// A node ends an idle download by itself, so the command does not wait long to do it.
const END_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Download<'a> {
    client: &'a Client,
    /// The path of the group's file.
    path: String,
    source: Source,
    /// What is left of the last piece.
    chunks: VecDeque<Bytes>,
    offset: u64,
    began: Instant,
}

enum Source {
    /// The download's path.
    Pieces(String),
    /// The file in one response, from a node of an older release or through a load balancer.
    Whole(Response),
}

#[derive(Deserialize)]
struct Begun {
    download: String,
}

impl<'a> Download<'a> {
    pub(super) async fn begin(client: &'a Client, group: u64) -> Result<Self, ClientError> {
        let path = format!("/v1/cluster/groups/{group}/backup");
        let request = client
            .admin(Method::POST, &path)
            .header("content-type", "application/json");
        let source = match client.send(request.body(json!({}).to_string())).await {
            Err(error) if error.status() == Some(StatusCode::METHOD_NOT_ALLOWED) => whole(client, &path).await?,
            response => {
                let begun = serde_json::from_slice(&response?.body);
                let Begun { download } = begun.map_err(|_| ClientError::NoAdminPort(client.url().to_owned()))?;
                Source::Pieces(format!("/v1/cluster/backup/downloads/{download}"))
            }
        };
        Ok(Self {
            client,
            path,
            source,
            chunks: VecDeque::new(),
            offset: 0,
            began: Instant::now(),
        })
    }

    /// The next bytes; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        match &mut self.source {
            Source::Whole(response) => {
                return response
                    .chunk()
                    .await
                    .map_err(|error| self.client.transport_error(&error));
            }
            Source::Pieces(path) if self.chunks.is_empty() => {
                self.chunks = piece(self.client, path, self.offset, patience(self.began)).await?;
            }
            Source::Pieces(_) => {}
        }
        Ok(self
            .chunks
            .pop_front()
            .inspect(|chunk| self.offset += chunk.len() as u64))
    }

    /// Begins the file again in one response if `error` says that the download is unknown, as it is to the other nodes behind a
    /// load balancer. Returns any other error.
    pub(super) async fn begin_again_after(&mut self, error: ClientError) -> Result<(), ClientError> {
        if error.status() != Some(StatusCode::NOT_FOUND) {
            return Err(error);
        }
        self.end().await;
        self.source = whole(self.client, &self.path).await?;
        Ok(())
    }

    /// Lets the node release its view of the store.
    pub(super) async fn end(&self) {
        if let Source::Pieces(path) = &self.source {
            let _ = timeout(END_TIMEOUT, self.client.send(self.client.admin(Method::DELETE, path))).await;
        }
    }
}

async fn whole(client: &Client, path: &str) -> Result<Source, ClientError> {
    Ok(Source::Whole(client.begin(client.admin(Method::GET, path)).await?))
}

/// Requests the bytes at an offset until some arrive. There are none at the end.
async fn piece(client: &Client, path: &str, offset: u64, patience: Duration) -> Result<VecDeque<Bytes>, ClientError> {
    let began = Instant::now();
    let mut attempts = 0;
    let mut previous = None;
    loop {
        let mut data = VecDeque::new();
        let received = async {
            let mut response = client
                .begin(client.list(path, &[("offset", &offset.to_string())]))
                .await?;
            while let Some(chunk) = response.chunk().await.map_err(|error| client.transport_error(&error))? {
                data.extend((!chunk.is_empty()).then_some(chunk));
            }
            Ok::<_, ClientError>(())
        };
        let Some(error) = received.await.err().filter(|_| data.is_empty()) else {
            return Ok(data);
        };
        attempts += 1;
        // A node forgets a download when it reports its failure, or restarts.
        if error.status() == Some(StatusCode::NOT_FOUND) {
            return Err(previous.unwrap_or(error));
        }
        if !error.is_transient() || (attempts >= MIN_ATTEMPTS && began.elapsed() >= patience) {
            return Err(error);
        }
        previous = Some(error);
        sleep(MAX_PAUSE.min(PAUSE * (attempts - 1))).await;
    }
}
