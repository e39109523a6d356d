//! Receives a group's file from a node.
//!
//! It comes in pieces, each with its own request. So a broken connection loses nothing, and none is open while a slow bucket
//! holds up the command.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::{Response, StatusCode};
use serde_json::Value;
use tokio::time::{sleep, timeout};
use weir_admin_api::backup::{Begin, BeginPoint, DownloadBegun, LogHistory, Position};
use weir_admin_api::routes;

use super::api;
use super::sources::retry_time;
use crate::client::{ApiClient, ClientError};

/// A piece is requested at least this often before another node takes over.
const MIN_ATTEMPTS: u32 = 4;
const PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(3);

/// Timeout of the request that ends a download. It is short, as a node ends idle downloads by itself.
const END_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Download<'a> {
    client: &'a ApiClient,
    /// The group, if its file can also come in one response. A survivor's cannot.
    group: Option<u64>,
    /// The last entry that a survivor's file includes.
    pub(super) applied: Option<u64>,
    /// Where the group of a point's catalog stands, if it continues the point before.
    pub(super) history: Option<LogHistory>,
    source: Source,
    /// What is left of the last piece.
    chunks: VecDeque<Bytes>,
    offset: u64,
    began: Instant,
}

enum Source {
    /// The download's id.
    Pieces(String),
    /// The file in one response, through a load balancer.
    SingleResponse(Response),
}

impl<'a> Download<'a> {
    pub(super) async fn begin(client: &'a ApiClient, group: u64) -> Result<Self, ClientError> {
        let (_, begun) = api::post(client, routes::BeginDownload(group), &Begin::default()).await?;
        Ok(Self::new(client, Some(group), Source::Pieces(begun.download)))
    }

    /// Begins a file that the node makes of `source`, from the plan of a backup of survivors.
    pub(super) async fn begin_survivor(client: &'a ApiClient, group: u64, source: &Value) -> Result<Self, ClientError> {
        let request = Begin {
            survivor: Some(source.clone()),
            point: None,
        };
        // The node may first have to copy the replica.
        let (_, begun) = api::long_post(client, routes::BeginDownload(group), &request).await?;
        Ok(Self {
            applied: begun.applied.flatten(),
            ..Self::new(client, None, Source::Pieces(begun.download))
        })
    }

    /// Begins the catalog for a point that follows the one at `after`.
    pub(super) async fn begin_catalog(
        client: &'a ApiClient,
        group: u64,
        after: Option<LogHistory>,
    ) -> Result<Self, ClientError> {
        let request = Begin {
            survivor: None,
            point: Some(BeginPoint { after }),
        };
        let (_, begun) = api::post(client, routes::BeginDownload(group), &request).await?;
        Ok(Self {
            history: if begun.continues == Some(true) {
                begun.history
            } else {
                None
            },
            ..Self::new(client, None, Source::Pieces(begun.download))
        })
    }

    /// Goes on from a catalog to the payload that `request` names.
    pub(super) async fn continue_with_payload(&mut self, request: Bytes) -> Result<(), ClientError> {
        let client = self.client;
        let Source::Pieces(id) = &self.source else {
            return Err(ClientError::NoAdminPort(client.url().to_owned()));
        };
        let post = api::request(client, &routes::BeginPayloadDownload(id.clone()))
            .header("content-type", "application/octet-stream");
        let (_, begun) = api::send::<DownloadBegun>(client, post.body(request)).await?;
        *self = Self::new(client, None, Source::Pieces(begun.download));
        Ok(())
    }

    fn new(client: &'a ApiClient, group: Option<u64>, source: Source) -> Self {
        Self {
            client,
            group,
            applied: None,
            history: None,
            source,
            chunks: VecDeque::new(),
            offset: 0,
            began: Instant::now(),
        }
    }

    /// The next bytes; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        match &mut self.source {
            Source::SingleResponse(response) => {
                return response
                    .chunk()
                    .await
                    .map_err(|error| self.client.transport_error(&error));
            }
            Source::Pieces(id) if self.chunks.is_empty() => {
                self.chunks = fetch_piece(self.client, id, self.offset, retry_time(self.began)).await?;
            }
            Source::Pieces(_) => {}
        }
        let chunk = self.chunks.pop_front();
        if let Some(chunk) = &chunk {
            self.offset += chunk.len() as u64;
        }
        Ok(chunk)
    }

    /// Begins the file again in one response if `error` says that the download is unknown, which happens when a load
    /// balancer picks another node. Returns any other error.
    pub(super) async fn begin_again_after(&mut self, error: ClientError) -> Result<(), ClientError> {
        let (Some(StatusCode::NOT_FOUND), Some(group)) = (error.status(), self.group) else {
            return Err(error);
        };
        self.end().await;
        let request = api::request(self.client, &routes::BackUpGroup(group));
        self.source = Source::SingleResponse(self.client.begin(request).await?);
        Ok(())
    }

    /// Lets the node release its view of the store.
    pub(super) async fn end(&self) {
        if let Source::Pieces(id) = &self.source {
            let request = api::request(self.client, &routes::EndDownload(id.clone()));
            let _ = timeout(END_TIMEOUT, self.client.send(request)).await;
        }
    }
}

/// Requests the bytes at an offset until some arrive. There are none at the end.
async fn fetch_piece(
    client: &ApiClient,
    id: &str,
    offset: u64,
    retry_time: Duration,
) -> Result<VecDeque<Bytes>, ClientError> {
    let began = Instant::now();
    let mut attempts = 0;
    let mut previous_error = None;
    loop {
        let mut data = VecDeque::new();
        let receive = async {
            let request = api::request_with_query(client, &routes::ReadDownload(id.to_owned()), &Position { offset });
            let mut response = client.begin(request).await?;
            while let Some(chunk) = response.chunk().await.map_err(|error| client.transport_error(&error))? {
                if !chunk.is_empty() {
                    data.push_back(chunk);
                }
            }
            Ok::<_, ClientError>(())
        };
        let result = receive.await;
        let error = match result {
            Err(error) if data.is_empty() => error,
            // After a partial response, the next request continues at the new offset.
            _ => return Ok(data),
        };
        attempts += 1;
        // A node discards a download when it reports its failure, or restarts.
        if error.status() == Some(StatusCode::NOT_FOUND) {
            return Err(previous_error.unwrap_or(error));
        }
        if !error.is_transient() || (attempts >= MIN_ATTEMPTS && began.elapsed() >= retry_time) {
            return Err(error);
        }
        previous_error = Some(error);
        sleep(MAX_PAUSE.min(PAUSE * (attempts - 1))).await;
    }
}
