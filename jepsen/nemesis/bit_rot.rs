//! Flips bits in the stores of one node, running or stopped, and then makes the cluster copy data: it takes a backup through
//! that node, or replaces another node. The cluster must repair itself, and the node must not exit.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use fastrand::Rng;

use super::operator;
use super::stage::{Stage, names};
use crate::cluster::Error;

const PAGE_BYTES: usize = 4096;

/// Most flipped bits per store. Many of them hit free pages.
const MOST_BITS: usize = 24;

pub(super) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    let Some(&id) = stage.pick_expendable().await.first() else {
        return Ok(());
    };
    if !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let open = stage.begin("bit-rot", names(&[id]));
    // A restart empties the node's cache, so that its next reads and writes meet the damage.
    let restarts = stage.rng.u8(..3) > 0;
    if restarts {
        stage.cluster.node(id).hold().await.end().await?;
    }
    let dir = stage.cluster.node(id).data_dir().join("groups");
    let flipped = flip_in_stores(&dir, &mut stage.rng).map_err(Error::io(dir.display()))?;
    if restarts {
        stage.cluster.start_node(id).await?;
    }
    let mut said = vec![format!(
        "{flipped} bits flipped{}",
        if restarts { " during a restart" } else { "" }
    )];
    if stage.rng.bool() {
        let backup = tempfile::tempdir().map_err(Error::io("a directory for a backup"))?;
        let path = backup.path().to_string_lossy();
        if operator::demand(stage, id, &["backup", &path]).await {
            operator::demand(stage, id, &["verify", &path]).await;
        }
    }
    if stage.rng.bool() && operator::wait_at_rest(stage).await {
        let other = id % stage.cluster.size() + 1;
        stage.cluster.node(other).empty().await?;
        said.push(operator::join(stage, other).await?);
    }
    operator::demand(stage, id, &["scrub"]).await;
    stage.end(open, flipped > 0, said.join("; "));
    Ok(())
}

/// Returns how many bits were flipped.
fn flip_in_stores(groups: &Path, rng: &mut Rng) -> io::Result<usize> {
    let mut flipped = 0;
    for replica in fs::read_dir(groups)? {
        match flip_in_store(&replica?.path().join("streams.redb"), rng) {
            Ok(count) => flipped += count,
            // A running node may remove or shrink the store meanwhile.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(flipped)
}

/// Which pages of a store are hit. A young store consists mostly of redb's own pages, so data must be aimed at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Payload,
    Records,
    Anything,
}

impl Target {
    fn includes(self, page: &[u8]) -> bool {
        match (self, page) {
            // A leaf whose keys, after their offsets, begin with a big-endian stream id.
            (Self::Payload, [1, _, keys, 0, rest @ ..]) => rest
                .get(4 * usize::from(*keys)..)
                .is_some_and(|keys| keys.starts_with(&[0; 6])),
            (Self::Payload, _) => false,
            (Self::Records, _) => page.windows(12).any(|text| text == b"application/"),
            (Self::Anything, _) => true,
        }
    }
}

fn flip_in_store(path: &Path, rng: &mut Rng) -> io::Result<usize> {
    let (bytes, file) = (fs::read(path)?, File::options().read(true).write(true).open(path)?);
    let target = [Target::Payload, Target::Records, Target::Anything][rng.usize(..3)];
    // Before its first checkpoint, a store has no data.
    let has_target = bytes.chunks(PAGE_BYTES).any(|page| target.includes(page));
    let target = if has_target { target } else { Target::Anything };
    let pages = bytes
        .chunks(PAGE_BYTES)
        .enumerate()
        .filter(|(_, page)| target.includes(page));
    let used = pages.filter_map(|(number, page)| {
        let last = page.iter().rposition(|byte| !matches!(*byte, 0 | u8::MAX))?;
        Some(number * PAGE_BYTES..=number * PAGE_BYTES + last)
    });
    let count = if target == Target::Anything && rng.bool() {
        1
    } else {
        rng.usize(2..=MOST_BITS)
    };
    let pages = rng.choose_multiple(used, count);
    for page in &pages {
        let (at, mut byte) = (rng.usize(page.clone()) as u64, [0]);
        file.read_exact_at(&mut byte, at)?;
        file.write_all_at(&[byte[0] ^ (1 << rng.u8(..8))], at)?;
    }
    Ok(pages.len())
}
