//! The cold tier's objects in a group's file. They follow the store's chunks, each in a frame of its own:
//!
//! ```text
//! 0xff (1) | id (32 hexadecimal digits) | object
//! ```
//!
//! So a backup needs nothing of the cluster's bucket. No chunk begins with that byte, as no table has its number.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::sleep;
use weir_storage::tier::{Command, Object, ObjectId};

use super::frames::frame_of;
use crate::blocking::blocking;
use crate::group::Group;
use crate::tier::Tier;

const MARK: u8 = 0xff;

/// The object in a frame's body; `None` for a chunk of the store.
pub(super) fn parse(body: &Bytes) -> Option<(ObjectId, Bytes)> {
    let id = body.strip_prefix(&[MARK])?.get(..ObjectId::DIGITS)?;
    let id = ObjectId::parse(std::str::from_utf8(id).ok()?)?;
    Some((id, body.slice(1 + ObjectId::DIGITS..)))
}

/// Sends the frames of objects, each verified.
pub(super) async fn send(
    tier: &Tier,
    group: u64,
    objects: &[Object],
    client: &mpsc::Sender<io::Result<Bytes>>,
) -> io::Result<()> {
    for object in objects {
        let (id, data) = (object.id, tier.client.get(group, *object).await?);
        let frame = blocking(move || frame_of(&[&[MARK], id.to_string().as_bytes(), &data])).await?;
        client.send(Ok(frame)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
    }
    Ok(())
}

/// Keeps the group from deleting objects until this is dropped, as a backup may take longer than their grace period. If that
/// fails, the backup may fail too, but it never lacks anything.
pub(super) async fn hold(tier: &Tier, group: &Arc<Group>) {
    while let Some(grace) = tier.options.as_ref().map(|options| options.grace) {
        let command = Command {
            hold_ms: grace.as_millis() as u64,
            ..Command::default()
        };
        let _ = group.propose_tier(command).await;
        sleep(grace / 4).await;
    }
}
