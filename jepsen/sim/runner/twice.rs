//! `sim twice`: checks that a seed holds, and always gives the same history and the same trace, byte for byte.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::{Child, Report, RunnerError, Tally, Variant, command, pool};

/// Which seeds.
#[derive(Debug, Clone, Args)]
pub struct TwiceOptions {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// How many seeds
    #[arg(long, default_value_t = 10)]
    count: u64,
    /// How many at a time
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    #[command(flatten)]
    variant: Variant,
}

impl TwiceOptions {
    /// Runs each seed twice.
    ///
    /// # Errors
    /// When a process cannot be started, or there is no place for its files.
    pub fn run(&self) -> Result<ExitCode, RunnerError> {
        let seeds: Vec<u64> = (self.from..self.from.saturating_add(self.count)).collect();
        let (tally, differences) = twice(&Child::this()?.with(self.variant), &seeds, self.jobs)?;
        for difference in &differences {
            println!("seed {} differs: {}", difference.seed, difference.what);
            println!(
                "  repeat: {} --trace FILE, twice",
                command(difference.seed, self.variant)
            );
        }
        println!("{tally}");
        println!("{} seeds twice, {} differ", self.count, differences.len());
        Ok(ExitCode::from(u8::from(
            !(differences.is_empty() && tally.failed().is_empty()),
        )))
    }
}

/// A seed with two different runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The seed.
    pub seed: u64,
    /// The first difference.
    pub what: String,
}

/// Runs each seed twice, several at a time, and compares the results.
///
/// # Errors
/// When a process cannot be started, or there is no place for its files.
pub fn twice(child: &Child, seeds: &[u64], jobs: usize) -> Result<(Tally, Vec<Difference>), RunnerError> {
    let folder = tempfile::tempdir().map_err(RunnerError::file("a folder for the traces"))?;
    let (mut tally, mut differences) = (Tally::default(), Vec::new());
    pool::each(
        seeds,
        jobs,
        |seed| compare(child, seed, folder.path()),
        |(report, difference)| {
            tally.add(&report);
            differences.extend(difference);
        },
    )?;
    differences.sort_by_key(|difference| difference.seed);
    Ok((tally, differences))
}

fn compare(child: &Child, seed: u64, folder: &Path) -> Result<(Report, Option<Difference>), RunnerError> {
    let (first, second) = (
        Record::new(child, seed, folder, 1)?,
        Record::new(child, seed, folder, 2)?,
    );
    let what = differs("the history", &first.history, &second.history)
        .or_else(|| differs("the trace", &first.trace, &second.trace))
        .or_else(|| (first.report != second.report).then(|| "the report".to_owned()));
    Ok((first.report, what.map(|what| Difference { seed, what })))
}

struct Record {
    report: Report,
    history: Vec<u8>,
    trace: Vec<u8>,
}

impl Record {
    fn new(child: &Child, seed: u64, folder: &Path, run: u32) -> Result<Self, RunnerError> {
        let history = folder.join(format!("{seed}-{run}.jsonl"));
        let trace = folder.join(format!("{seed}-{run}.trace"));
        let report = child.run(seed, Some((&history, &trace)))?;
        Ok(Self {
            report,
            history: taken(history)?,
            trace: taken(trace)?,
        })
    }
}

/// Reads and deletes a file, because the traces of many seeds are large.
fn taken(path: PathBuf) -> Result<Vec<u8>, RunnerError> {
    let bytes = std::fs::read(&path).and_then(|bytes| std::fs::remove_file(&path).map(|()| bytes));
    match bytes {
        // The process failed before it wrote the file. The report says so.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => bytes.map_err(RunnerError::file(path)),
    }
}

/// The first line that differs between two texts.
fn differs(name: &str, one: &[u8], other: &[u8]) -> Option<String> {
    if one == other {
        return None;
    }
    let (mut ours, mut theirs) = (one.split(|byte| *byte == b'\n'), other.split(|byte| *byte == b'\n'));
    let mut line = 0_u64;
    loop {
        line += 1;
        let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        match (ours.next(), theirs.next()) {
            (None, None) => return Some(format!("{name} in its end")),
            (one, other) if one != other => {
                return Some(format!("{name} in line {line}: {:?} and {:?}", text(one), text(other)));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_byte_difference_is_detected() {
        assert_eq!(differs("it", b"a\nb\n", b"a\nb\n"), None);
        let what = differs("it", b"a\nb\n", b"a\nc\n").unwrap();
        assert!(what.starts_with("it in line 2"), "{what}");
        assert!(differs("it", b"a\n", b"a\nb").unwrap().contains("line 2"));
        assert!(differs("it", b"a", b"a\n").unwrap().contains("line 2"));
    }
}
