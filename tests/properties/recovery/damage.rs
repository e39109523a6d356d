//! Kinds of damage to files.

use std::fs;
use std::path::Path;

use super::files;
use super::input::Input;
use super::layout;
use super::script::Synced;

/// The promise that must hold after the damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Promise {
    /// Nothing is lost.
    Everything,
    /// The store has a number of complete batches, including every durable one.
    WholeBatches,
    /// Every stream is in an earlier state, or the store reports it as damaged.
    EachStream,
    /// The content is arbitrary, but it can be read, and stays the same.
    Calm,
}

/// Damages the files of a closed store, as `input` determines.
pub(super) fn damage(dir: &Path, synced: &Synced, input: &mut Input<'_>) -> Promise {
    match input.byte() % 8 {
        // A killed process leaves everything that was written, synced or not.
        0 => Promise::Everything,
        1..=4 => {
            lose_power(dir, synced, input);
            Promise::WholeBatches
        }
        5 | 6 => {
            for _ in 0..=input.byte() % 3 {
                break_one(dir, input);
            }
            Promise::EachStream
        }
        _ => {
            for path in files(dir) {
                forge(dir, &path, input);
            }
            Promise::Calm
        }
    }
}

/// Unsynced data may be lost or become garbage.
fn lose_power(dir: &Path, synced: &Synced, input: &mut Input<'_>) {
    for path in files(dir) {
        let is_redo = path == Path::new("redo.log");
        let safe = if is_redo {
            Some(&synced.redo_bytes)
        } else {
            synced.logs.get(&path)
        };
        if is_redo || path.extension().is_some_and(|extension| extension == "log") {
            tear(&dir.join(path), safe.copied().unwrap_or_default(), input);
        }
    }
}

/// Changes the bytes of one file arbitrarily.
fn break_one(dir: &Path, input: &mut Input<'_>) {
    let files = files(dir);
    let mut pick = || files.get(usize::try_from(input.below(files.len() as u64)).unwrap_or_default());
    let (Some(path), Some(other)) = (pick(), pick()) else {
        return;
    };
    let path = dir.join(path);
    match input.byte() % 8 {
        0 => write(&path, &read(&dir.join(other))),
        1 => write(&path, input.bytes(512)),
        2 => write(&path, &[&read(&path), input.bytes(64)].concat()),
        // Only a stream's log may be removed: a store without a redo log is a new store.
        3 if path.starts_with(dir.join("streams")) => fs::remove_file(&path).expect("a file is removed"),
        4 => {
            let bytes = read(&path);
            let borders = layout::borders(&path, &bytes);
            let end = borders.get(usize::try_from(input.below(borders.len() as u64)).unwrap_or_default());
            write(&path, end.and_then(|end| bytes.get(..*end)).unwrap_or(&bytes));
        }
        _ => tear(&path, 0, input),
    }
}

/// Changes bytes and corrects all checksums, which then reveal nothing. The code behind them must handle any content.
fn forge(dir: &Path, path: &Path, input: &mut Input<'_>) {
    let path = dir.join(path);
    let mut bytes = read(&path);
    for _ in 0..input.byte() % 4 {
        let at = usize::try_from(input.below(bytes.len() as u64)).unwrap_or_default();
        let count = 1 + usize::from(input.byte() % 9);
        let new = input.bytes(count);
        bytes.iter_mut().skip(at).zip(new).for_each(|(byte, new)| *byte = *new);
    }
    layout::seal(&path, &mut bytes);
    write(&path, &bytes);
}

/// Changes something after the first `safe` bytes.
fn tear(path: &Path, safe: u64, input: &mut Input<'_>) {
    let mut bytes = read(path);
    let Some(open_to_damage) = (bytes.len() as u64).checked_sub(safe).filter(|length| *length > 0) else {
        return;
    };
    let at = usize::try_from(safe + input.below(open_to_damage)).expect("a position in memory");
    match input.byte() % 6 {
        0 => return,
        1 => bytes.truncate(at),
        2 => bytes[at..].fill(0),
        3 => bytes[at] ^= 1 << (input.byte() % 8),
        4 => {
            let end = (at + 4096).min(bytes.len());
            bytes[at..end].fill(0);
        }
        _ => bytes[at..]
            .iter_mut()
            .zip(input.bytes(32))
            .for_each(|(byte, new)| *byte = *new),
    }
    write(path, &bytes);
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).expect("a file of the store is read")
}

fn write(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).expect("a file of the store is written");
}
