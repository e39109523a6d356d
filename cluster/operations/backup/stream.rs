//! Streams a group's backup file from a node to the client.
//!
//! The store cannot reuse the pages that an open export refers to, so it grows with every write during a download. Once that
//! growth is significant, the rest of the export goes to a temporary file at the disk's speed, and the download continues there.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use weir_consensus::blocking::blocking;
use weir_storage::contract::Export;
use weir_storage::features::tier::Extent;

use super::frames::{compressed_frame, filler, frame};
use super::manifest::title;
use super::objects::{self, Hold};
use crate::base::disk::DiskSpace;
use crate::base::work::{WorkBoard, WorkKind};
use crate::features::tier::Tier;
use crate::replication::group::Group;

/// The approximate size of a chunk.
pub(super) const CHUNK_BYTES: usize = 1024 * 1024;

/// The first chunk has the store's version, and is not compressed. So an earlier release can detect that the backup is newer.
const FIRST_CHUNK_BYTES: usize = 4096;

/// How often the client gets a filler while the export is being prepared.
const FILLER_INTERVAL: Duration = Duration::from_secs(10);

/// How often the export's staleness is checked while the client is not reading.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What a group's file is made of, besides the export.
pub(crate) struct Origin {
    /// The group whose folder in the bucket has the export's objects.
    pub(crate) folder: u64,
    /// The group, which keeps its objects meanwhile and verifies suspect ones. `None` if the backup must not change it.
    pub(crate) group: Option<(Arc<Group>, Hold)>,
    /// Of objects that have any of these extents, only those are sent, as rows. Sorted by object and offset.
    pub(crate) extents: Vec<Extent>,
    pub(crate) disk: Arc<DiskSpace>,
    /// Where the download shows its progress.
    pub(crate) work: Arc<WorkBoard>,
    /// About how large the export is. 0 if that is not known.
    pub(crate) export_bytes: u64,
}

/// Streams the backup file of the group `id`.
pub(crate) fn stream(
    cluster: &str,
    id: u64,
    origin: Origin,
    mut export: BoxFuture<'static, io::Result<Box<dyn Export>>>,
    tier: Arc<Tier>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let began = Instant::now();
        let work = origin.work.begin(WorkKind::Backup, Some(id));
        work.step("preparing");
        let send_file = async {
            let export = loop {
                match timeout(FILLER_INTERVAL, &mut export).await {
                    Ok(export) => break export?,
                    Err(_) => sender.send(Ok(filler())).await.map_err(|_| io::ErrorKind::BrokenPipe)?,
                }
            };
            let (objects, export) = blocking(move || (export.objects(), export)).await?;
            let objects = objects.map_err(io::Error::other)?;
            let object_bytes: u64 = objects.iter().map(|object| objects::sent_bytes(&origin, object)).sum();
            work.step("sending");
            work.set(0, origin.export_bytes + object_bytes);
            let download = Download {
                export: Some((export, Bytes::new())),
                spool: None,
                disk: Arc::clone(&origin.disk),
                exported_bytes: 0,
                framed_bytes: 0,
            };
            let mut send_frames = pin!(async {
                let on_sent = |bytes: u64| work.set(bytes, origin.export_bytes.max(bytes) + object_bytes);
                let sent_bytes = download.run(&sender, on_sent).await?;
                work.set(sent_bytes, sent_bytes + object_bytes);
                objects::send(&tier, &origin, &objects, began, &sender, &work).await
            });
            let Some((group, hold)) = &origin.group else {
                return send_frames.await;
            };
            tokio::select! {
                biased;
                result = &mut send_frames => result,
                () = objects::hold(&tier, group, *hold), if !objects.is_empty() => send_frames.await,
            }
        };
        let result = send_file
            .await
            .inspect_err(|error| tracing::warn!(group = id, %error, "backup download failed"));
        // An empty frame marks the end of the file.
        let _ = sender.send(result.map(|()| frame(&[]))).await;
    });
    stream::iter([Ok(frame(title(cluster, id).as_bytes()))]).chain(ReceiverStream::new(receiver))
}

struct Download {
    /// The export and its cursor, until it is read to the end.
    export: Option<(Box<dyn Export>, Bytes)>,
    /// The temporary file, and the range of it that is not sent yet.
    spool: Option<(File, Range<u64>)>,
    disk: Arc<DiskSpace>,
    /// What was read from the export, and its size as frames.
    exported_bytes: u64,
    framed_bytes: u64,
}

impl Download {
    /// Returns the size of the export. `on_sent` gets how much of it the client has taken.
    async fn run(mut self, client: &mpsc::Sender<io::Result<Bytes>>, on_sent: impl Fn(u64)) -> io::Result<u64> {
        while !client.is_closed() {
            let permit = if self.export.as_ref().is_some_and(|(export, _)| export.is_stale()) {
                self = blocking(move || self.spool_frame().map(|()| self)).await??;
                client.try_reserve().ok()
            } else {
                timeout(CHECK_INTERVAL, client.reserve())
                    .await
                    .ok()
                    .and_then(Result::ok)
            };
            let Some(permit) = permit else { continue };
            let next;
            (next, self) = blocking(move || (self.next(), self)).await?;
            let Some(bytes) = next? else { break };
            permit.send(Ok(bytes));
            on_sent(self.sent_bytes());
        }
        Ok(self.sent_bytes())
    }

    /// How much of the export was sent. What waits in the temporary file is compressed, and counts in proportion.
    fn sent_bytes(&self) -> u64 {
        let unsent = self.spool.as_ref().map_or(0, |(_, unsent)| unsent.end - unsent.start);
        let sent_share = 1.0 - unsent as f64 / self.framed_bytes.max(1) as f64;
        (self.exported_bytes as f64 * sent_share) as u64
    }

    /// The next bytes to send.
    fn next(&mut self) -> io::Result<Option<Bytes>> {
        let Some((file, unsent)) = self.spool.as_mut().filter(|(_, unsent)| !unsent.is_empty()) else {
            return self.export_frame();
        };
        let mut bytes = vec![0; (unsent.end - unsent.start).min(CHUNK_BYTES as u64) as usize];
        file.read_exact_at(&mut bytes, unsent.start)?;
        unsent.start += bytes.len() as u64;
        Ok(Some(bytes.into()))
    }

    fn export_frame(&mut self) -> io::Result<Option<Bytes>> {
        let Some((export, cursor)) = self.export.take() else {
            return Ok(None);
        };
        let is_first = cursor.is_empty();
        let max_bytes = if is_first { FIRST_CHUNK_BYTES } else { CHUNK_BYTES };
        let (chunk, next) = export.piece(&cursor, max_bytes).map_err(io::Error::other)?;
        self.export = next.map(|next| (export, next));
        self.exported_bytes += chunk.len() as u64;
        let bytes = if chunk.is_empty() {
            // No frame is sent, as an empty one would mark the end of the file.
            chunk
        } else if !is_first {
            compressed_frame(&chunk)
        } else {
            frame(&chunk)
        };
        self.framed_bytes += bytes.len() as u64;
        Ok(Some(bytes))
    }

    fn spool_frame(&mut self) -> io::Result<()> {
        if !self.disk.has_plenty() {
            return Err(io::Error::other(
                "the download is too slow, and the node has too little disk space to buffer the rest of the backup",
            ));
        }
        let frame = self.export_frame()?.unwrap_or_default();
        let (file, unsent) = match &mut self.spool {
            Some(spool) => spool,
            none => none.insert((self.disk.temporary_file()?, 0..0)),
        };
        file.write_all_at(&frame, unsent.end)?;
        unsent.end += frame.len() as u64;
        Ok(())
    }
}
