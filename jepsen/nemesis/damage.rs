//! Damages files while their node is down: flips bits, or truncates. The node must detect it by a checksum, and serve
//! correct data or refuse to start. If it refuses, an operator replaces it.
//!
//! The node restarts only when the others have leaders without it. Damage to a journal's very last frame looks like a write
//! torn by a crash. So the node may have forgotten its last acknowledged entries and its vote; the others still have them.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use fastrand::Rng;

use super::operator;
use super::stage::{Stage, names};
use crate::cluster::Error;

/// Maximum number of flipped bits.
const MOST_BITS: usize = 64;

/// Files without content.
const EMPTY: [&str; 2] = ["LOCK", "RESERVE"];

/// Damages files on at most as many nodes as every group can lose.
pub(super) async fn strike(stage: &mut Stage) -> Result<(), Error> {
    let ids = stage.pick_expendable().await;
    if !operator::wait_at_rest(stage).await {
        return Ok(());
    }
    let cuts = stage.rng.bool();
    let name = if cuts { "damage-truncate" } else { "damage-flip" };
    let open = stage.begin(name, names(&ids));
    let mut said = Vec::new();
    let mut damaged = 0;
    for id in &ids {
        // After a graceful shutdown, the node can even detect that the journal's last frame is damaged.
        match stage.rng.bool() {
            true => drop(stage.cluster.node(*id).hold().await.kill().await?),
            false => drop(stage.cluster.node(*id).hold().await.end().await?),
        }
        let dir = stage.cluster.node(*id).data_dir().to_owned();
        let how = spoil(&dir, cuts, &mut stage.rng).map_err(Error::io(dir.display()))?;
        stage.spoiled.insert(*id);
        damaged += usize::from(how.is_some());
        said.push(format!(
            "n{id}: {}",
            how.unwrap_or_else(|| "nothing to damage".to_owned())
        ));
    }
    said.extend(operator::bring_back(stage, &ids).await?);
    stage.end(open, damaged > 0, said.join("; "));
    Ok(())
}

/// Damages one file in the directory, and describes the damage. `None` if there is no file.
fn spoil(dir: &Path, cuts: bool, rng: &mut Rng) -> io::Result<Option<String>> {
    let Some(path) = a_file(dir, rng)? else {
        return Ok(None);
    };
    let name = path.strip_prefix(dir).unwrap_or(&path).display().to_string();
    let mut file = File::options().read(true).write(true).open(&path)?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    // Journals and stores preallocate space beyond their content.
    let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if written == 0 {
        return Ok(None);
    }
    if cuts {
        let length = match rng.u32(..4) {
            0 => 0,
            1 => rng.usize(..written),
            _ => written - rng.usize(1..=written.min(64 << 10)),
        };
        file.set_len(length as u64)?;
        return Ok(Some(format!("{name} cut to {length} of {written} bytes")));
    }
    let count = if rng.bool() { 1 } else { rng.usize(2..=MOST_BITS) };
    for _ in 0..count {
        let at = rng.usize(..written);
        bytes[at] ^= 1 << rng.u8(..8);
        file.seek(SeekFrom::Start(at as u64))?;
        file.write_all(&bytes[at..=at])?;
    }
    Ok(Some(format!("{count} bits of {name} flipped, of {written} bytes")))
}

/// Picks a file with content. It first picks one of the folders, so that the many stores do not hide the few other files.
fn a_file(dir: &Path, rng: &mut Rng) -> io::Result<Option<PathBuf>> {
    let mut entries: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let is_empty = |name: &str| EMPTY.contains(&name) || name.ends_with(".spare");
        if !entry.file_name().to_str().is_none_or(is_empty) {
            entries.push(entry.path());
        }
    }
    entries.sort_unstable();
    rng.shuffle(&mut entries);
    for entry in entries {
        let found = match entry.is_dir() {
            true => a_file(&entry, rng)?,
            false => (fs::metadata(&entry)?.len() > 0).then_some(entry),
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_eventually_changes_every_nonempty_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("groups/1")).unwrap();
        fs::create_dir(dir.path().join("journal")).unwrap();
        let files = ["groups/1/streams.redb", "journal/1.seg", "identity.json"];
        let mut hit = std::collections::BTreeSet::new();
        for seed in 0..60 {
            for file in files {
                fs::write(dir.path().join(file), [7; 100]).unwrap();
            }
            fs::write(dir.path().join("LOCK"), "").unwrap();
            fs::write(dir.path().join("journal/2.spare"), [7; 100]).unwrap();
            let mut rng = Rng::with_seed(seed);
            let cuts = rng.bool();
            let said = spoil(dir.path(), cuts, &mut rng).unwrap().unwrap();
            let changed = files
                .iter()
                .filter(|file| fs::read(dir.path().join(file)).unwrap() != [7; 100]);
            let changed: Vec<&str> = changed.copied().collect();
            // Two flips of the same bit cancel out, which is rare.
            if changed.is_empty() {
                assert!(said.contains("flipped"), "{said}");
                continue;
            }
            assert_eq!(changed.len(), 1, "{said}");
            assert!(said.contains(changed[0]), "{said}");
            hit.insert(changed[0]);
        }
        assert_eq!(hit.len(), files.len(), "{hit:?}");
    }

    #[test]
    fn empty_directory_cannot_be_damaged() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(spoil(dir.path(), true, &mut Rng::with_seed(1)).unwrap(), None);
    }
}
