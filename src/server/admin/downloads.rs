//! A group's backup file, fetched piece by piece.
//!
//! The node keeps its view of the group between requests, and the piece that it sent last. So a client can continue after a
//! broken connection, and can pause for longer than a connection may stall.

use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Path, Query, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use futures_util::{Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use weir_admin_api::backup::{Begin, BeginPoint, DownloadBegun, PlanSurvivors, Position, SurvivorsPlan};
use weir_admin_api::{Route as _, routes};
use weir_auth::Login;
use weir_bucket::BucketError;
use weir_budget::{Client, Cost, compute};
use weir_cluster::points::PointView;

use super::Admin;
use super::problem::{Code, Problem};
use super::routing::{Call, Routes, number};

/// A piece ends with the frame that reaches this size. A download holds two pieces.
const PIECE_BYTES: usize = 4 << 20;

/// Starting one more download ends the one that has been idle longest.
const MAX_DOWNLOADS: usize = 8;

/// Longer than a backup waits for its bucket.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// A view that waits for the request for its payload cannot move to a temporary file, so the store grows meanwhile.
const VIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// The request for a point's payload has about ten bytes for each stream that has changed.
const PAYLOAD_REQUEST_BYTES: usize = 64 << 20;

const HEADERS: [(axum::http::HeaderName, &str); 2] =
    [(CONTENT_TYPE, "application/octet-stream"), (CACHE_CONTROL, "no-store")];

pub(super) fn add_to(router: &mut Routes) {
    router.add_raw(routes::BackUpGroup::ENDPOINT, full_file);
    router.add_raw(routes::ReadDownload::ENDPOINT, piece);
    router.add_raw(routes::EndDownload::ENDPOINT, end);
    router.add(begin);
    router.add(begin_payload);
    router.add(plan_survivors);
}

async fn plan_survivors(
    call: Call<routes::PlanSurvivorBackup>,
    request: PlanSurvivors,
) -> Result<SurvivorsPlan, Problem> {
    let mut plan = call.node()?.backups.plan_survivors_backup(request.prefer).await?;
    // Links are signed with the tokens' hashes, so these require authentication.
    if call.parts.extensions.get::<Login>().is_none() {
        plan.tokens.clear();
    }
    Ok(plan)
}

async fn full_file(State(admin): State<Admin>, Path(group): Path<String>) -> Result<Response, Problem> {
    let group = number("group", &group)?;
    let file = admin.node()?.backups.backup(group).await?;
    Ok((HEADERS, Body::from_stream(file)).into_response())
}

async fn begin(call: Call<routes::BeginDownload>, request: Begin) -> Result<DownloadBegun, Problem> {
    let group = call.id()?;
    let downloads = &call.admin.downloads;
    let mut begun = DownloadBegun::default();
    if let Some(source) = request.survivor {
        let source = serde_json::from_value(source);
        let source = source.map_err(|error| Problem::new(Code::InvalidRequest, error.to_string()))?;
        let (file, applied) = call.node()?.backups.backup_survivor(group, source).await?;
        begun.applied = Some(applied);
        begun.download = downloads.begin(group, file);
    } else if let Some(BeginPoint { after }) = request.point {
        let view = call.node()?.backups.point_view(group).await?;
        begun.history = Some(view.history());
        begun.continues = Some(after.is_none_or(|after| view.continues(after)));
        begun.download = downloads.begin_with(group, view.catalog(), Some(view));
    } else {
        begun.download = downloads.begin(group, call.node()?.backups.backup(group).await?);
    }
    Ok(begun)
}

/// Ends the download of a point's catalog, and begins that of its payload.
async fn begin_payload(call: Call<routes::BeginPayloadDownload>, body: Option<Body>) -> Result<DownloadBegun, Problem> {
    let invalid = || {
        Problem::new(
            Code::InvalidRequest,
            "the body must be the request that `weir cluster backup` sends",
        )
    };
    let body = body.ok_or_else(invalid)?;
    let (group, view) = call.admin.downloads.take_view(&call.parameter).ok_or_else(unknown)?;
    let request = timeout(VIEW_TIMEOUT, to_bytes(body, PAYLOAD_REQUEST_BYTES)).await;
    let file = request
        .ok()
        .and_then(Result::ok)
        .and_then(|request| view.payload(request));
    Ok(DownloadBegun {
        download: call.admin.downloads.begin(group, file.ok_or_else(invalid)?),
        ..DownloadBegun::default()
    })
}

fn unknown() -> Problem {
    Problem::new(Code::Unknown, "this node has no such download")
}

async fn piece(State(admin): State<Admin>, Path(id): Path<String>, uri: Uri) -> Result<Response, Problem> {
    let position = Query::<Position>::try_from_uri(&uri);
    let position = position.map_err(|_| Problem::new(Code::InvalidRequest, "the offset must be a number of bytes"))?;
    Ok((HEADERS, admin.downloads.read(&id, position.offset).await?).into_response())
}

async fn end(State(admin): State<Admin>, Path(id): Path<String>) -> StatusCode {
    admin.downloads.end(&id);
    StatusCode::NO_CONTENT
}

/// The node's downloads, by id.
#[derive(Clone, Default)]
pub(super) struct Downloads(Arc<Mutex<HashMap<String, Download>>>);

struct Download {
    used_at: Instant,
    reader: Arc<tokio::sync::Mutex<Reader>>,
    /// The group and the view of a point's catalog.
    view: Option<(u64, PointView)>,
}

impl Download {
    fn deadline(&self) -> Instant {
        self.used_at
            + if self.view.is_some() {
                VIEW_TIMEOUT
            } else {
                IDLE_TIMEOUT
            }
    }
}

struct Reader {
    group: u64,
    /// After the end of the file, all pieces are empty.
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    /// The piece that was sent last, and its offset.
    piece: Bytes,
    start: u64,
}

impl Downloads {
    fn begin(&self, group: u64, file: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> String {
        self.begin_with(group, file, None)
    }

    fn begin_with(
        &self,
        group: u64,
        file: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        view: Option<PointView>,
    ) -> String {
        let id = uuid::Uuid::new_v4().to_string();
        let (sender, pieces) = mpsc::channel(1);
        let reader = Reader {
            group,
            pieces,
            piece: Bytes::new(),
            start: 0,
        };
        let mut all = self.0.lock();
        if all.len() >= MAX_DOWNLOADS {
            let idlest = all.iter().min_by_key(|(_, download)| download.used_at);
            let idlest_id = idlest.map(|(id, _)| id.clone());
            if let Some(idlest_id) = idlest_id {
                all.remove(&idlest_id);
            }
        }
        let used_at = Instant::now();
        let reader = Arc::new(reader.into());
        let view = view.map(|view| (group, view));
        all.insert(id.clone(), Download { used_at, reader, view });
        let downloads = self.clone();
        let download_id = id.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = cut_into_pieces(file, &sender) => {}
                () = sender.closed() => {}
                () = downloads.expire(&download_id) => {}
            }
        });
        id
    }

    /// Ends a download once it is idle.
    async fn expire(&self, id: &str) {
        let deadline = || self.0.lock().get(id).map(Download::deadline);
        while let Some(deadline) = deadline().filter(|deadline| *deadline > Instant::now()) {
            sleep_until(deadline).await;
        }
        self.end(id);
    }

    fn end(&self, id: &str) {
        self.0.lock().remove(id);
    }

    fn take_view(&self, id: &str) -> Option<(u64, PointView)> {
        let mut all = self.0.lock();
        let view = all.get_mut(id)?.view.take()?;
        all.remove(id);
        Some(view)
    }

    async fn read(&self, id: &str, offset: u64) -> Result<Bytes, Problem> {
        let reader = self.0.lock().get_mut(id).map(|download| {
            download.used_at = Instant::now();
            Arc::clone(&download.reader)
        });
        let mut reader = reader.ok_or_else(unknown)?.lock_owned().await;
        let start = reader.start;
        let end = reader.start + reader.piece.len() as u64;
        if !(start..=end).contains(&offset) {
            let detail = format!("the download can continue only at an offset from {start} to {end}");
            return Err(Problem::new(Code::Refused, detail));
        }
        if offset == end {
            let next = reader.pieces.recv().await.ok_or_else(unknown)?;
            reader.piece = match next {
                Ok(piece) => piece,
                Err(error) => {
                    self.end(id);
                    return Err(backup_failed(reader.group, &error));
                }
            };
            reader.start = end;
        }
        Ok(reader.piece.slice((offset - reader.start) as usize..))
    }
}

fn backup_failed(group: u64, error: &io::Error) -> Problem {
    let is_bucket_error = error.get_ref().is_some_and(|cause| cause.is::<BucketError>());
    let cause = if is_bucket_error {
        "the node cannot read the cold tier's bucket: "
    } else {
        ""
    };
    Problem::new(
        Code::Unavailable,
        format!("group {group} cannot be backed up: {cause}{error}"),
    )
}

/// Prepares each piece while the previous one is sent, until the download ends.
async fn cut_into_pieces(file: impl Stream<Item = io::Result<Bytes>>, pieces: &mpsc::Sender<io::Result<Bytes>>) {
    let mut file = pin!(file.fuse());
    while let Ok(permit) = pieces.reserve().await {
        let piece = async {
            let mut frames = Vec::new();
            let mut bytes = 0;
            while bytes < PIECE_BYTES
                && let Some(frame) = file.next().await.transpose()?
            {
                bytes += frame.len();
                frames.push(frame);
            }
            Ok(match frames.as_slice() {
                [frame] => frame.clone(),
                _ => compute(Client::node(), Cost::copying(bytes), move || frames.concat().into()).await,
            })
        };
        permit.send(piece.await);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use tokio::time::sleep;

    use super::*;

    /// A file of this many pieces. The returned `Arc` has a second reference while the file is open.
    fn file(pieces: u8) -> (impl Stream<Item = io::Result<Bytes>> + Send + 'static, Arc<()>) {
        let open = Arc::new(());
        let held = Arc::clone(&open);
        let piece = move |number| {
            let _ = &held;
            Ok(vec![number; PIECE_BYTES].into())
        };
        (stream::iter(0..pieces).map(piece), open)
    }

    async fn status(downloads: &Downloads, id: &str, offset: u64) -> StatusCode {
        downloads.read(id, offset).await.into_response().status()
    }

    #[tokio::test(start_paused = true)]
    async fn download_resumes_in_last_piece_after_long_pause() {
        let downloads = Downloads::default();
        let size = PIECE_BYTES as u64;
        let id = downloads.begin(1, file(2).0);
        for (offset, number, bytes) in [
            (0, 0, size),
            (0, 0, size),
            (7, 0, size - 7),
            (size, 1, size),
            (2 * size, 0, 0),
            (2 * size, 0, 0),
        ] {
            sleep(IDLE_TIMEOUT - Duration::from_secs(1)).await;
            assert!(
                downloads.read(&id, offset).await.unwrap() == vec![number; bytes as usize],
                "{offset}"
            );
        }
        assert_eq!(status(&downloads, &id, 0).await, 409);
        assert_eq!(status(&downloads, &id, 2 * size + 1).await, 409);
    }

    #[tokio::test(start_paused = true)]
    async fn download_is_released_when_ended_evicted_or_idle() {
        let downloads = Downloads::default();
        let mut begun = Vec::new();
        for _ in 0..=MAX_DOWNLOADS {
            let (file, open) = file(9);
            begun.push((downloads.begin(1, file), open));
            sleep(Duration::from_secs(1)).await;
        }
        let open = || Vec::from_iter(begun.iter().map(|(_, open)| Arc::strong_count(open) > 1));
        downloads.end(&begun[2].0);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(open()[..4], [false, true, false, true]);
        sleep(IDLE_TIMEOUT).await;
        assert!(!open().contains(&true));
        assert_eq!(status(&downloads, &begun[1].0, 0).await, 404);
    }
}
