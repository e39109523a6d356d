//! What a group holds, as a node sends it.
//!
//! The store cannot reuse the pages that its export shows, so it grows with every write during a download. Once that growth is
//! significant, the rest of the export goes to a temporary file at the disk's speed, and the download continues from there.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use weir_storage::Export;

use super::frames::frame;
use super::manifest::title;
use super::objects;
use crate::blocking::blocking;
use crate::disk_space::DiskSpace;
use crate::group::{Group, NodeContext};

/// About how many bytes a chunk has.
const CHUNK_BYTES: usize = 1024 * 1024;

/// How often the export's staleness is checked while the client takes nothing.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The file of a group in a backup.
pub(crate) fn stream(
    cluster: &str,
    group: Arc<Group>,
    export: Box<dyn Export>,
    context: &NodeContext,
) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
    let (sender, receiver) = mpsc::channel(1);
    let (id, disk, tier) = (group.id(), Arc::clone(&context.disk), Arc::clone(&context.tier));
    tokio::spawn(async move {
        let sent = async {
            let (objects, export) = blocking(move || (export.objects(), export)).await?;
            let objects = objects.map_err(io::Error::other)?;
            let download = Download {
                export: Some((export, Bytes::new())),
                spool: None,
                disk,
            };
            let mut sent = pin!(async {
                download.run(&sender).await?;
                objects::send(&tier, &group, &objects, &sender).await
            });
            tokio::select! {
                biased;
                result = &mut sent => result,
                () = objects::hold(&tier, &group), if !objects.is_empty() => sent.await,
            }
        };
        let end = sent
            .await
            .inspect_err(|error| tracing::warn!(group = id, %error, "backup download failed"));
        let _ = sender.send(end.map(|()| frame(&[]))).await;
    });
    stream::iter([Ok(frame(title(cluster, id).as_bytes()))]).chain(ReceiverStream::new(receiver))
}

struct Download {
    /// The export and its cursor, until it is read to the end.
    export: Option<(Box<dyn Export>, Bytes)>,
    /// The temporary file, and its part that is not sent yet.
    spool: Option<(File, Range<u64>)>,
    disk: Arc<DiskSpace>,
}

impl Download {
    async fn run(mut self, client: &mpsc::Sender<io::Result<Bytes>>) -> io::Result<()> {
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
        }
        Ok(())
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
        let (chunk, next) = export.piece(&cursor, CHUNK_BYTES).map_err(io::Error::other)?;
        self.export = next.map(|next| (export, next));
        // An empty frame would be the end.
        Ok(Some(if chunk.is_empty() { chunk } else { frame(&chunk) }))
    }

    fn spool_frame(&mut self) -> io::Result<()> {
        if !self.disk.has_plenty() {
            return Err(io::Error::other(
                "the download is too slow for the space that is left on the disk",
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
