//! Writes the log on a thread of its own.
//!
//! The log may be on a disk that hangs, or go to a pipe that nobody reads. Tasks must not hang with it, least of all the one that
//! hands over the node's leadership.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// A write that takes this long has stalled. Nobody waits for the log until that write has ended.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// With so many bytes waiting, every caller waits for its line. If the log has stalled, further lines are dropped.
const MAX_PENDING_BYTES: usize = 1024 * 1024;

pub(crate) const DROPPED_LINES: &str = "weir_log_dropped_lines_total";

#[derive(Default)]
pub(crate) struct LogWriter {
    state: Mutex<State>,
    has_lines: Condvar,
    has_written: Condvar,
}

#[derive(Default)]
struct State {
    pending: Vec<u8>,
    queued_lines: u64,
    written_lines: u64,
    is_stalled: bool,
}

impl LogWriter {
    /// Starts the thread, which runs until the process ends.
    pub(crate) fn start(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let writer = Arc::new(Self::default());
        let of_thread = Arc::clone(&writer);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || of_thread.run(output))?;
        Ok(writer)
    }

    /// Queues a line. With `waits`, also waits until it is written, so that it is not lost if the process ends next.
    pub(crate) fn write_line(&self, line: &[u8], waits: bool) {
        let mut state = self.state.lock();
        let is_full = state.pending.len() >= MAX_PENDING_BYTES;
        if is_full && state.is_stalled {
            metrics::counter!(DROPPED_LINES).increment(1);
            return;
        }
        state.pending.extend_from_slice(line);
        state.queued_lines += 1;
        let number = state.queued_lines;
        self.has_lines.notify_one();
        if waits || is_full {
            let is_unwritten = |state: &mut State| state.written_lines < number && !state.is_stalled;
            self.has_written.wait_while_for(&mut state, is_unwritten, STALLED_AFTER);
            state.is_stalled |= state.written_lines < number;
        }
    }

    fn run(&self, mut output: impl Write) {
        loop {
            let mut state = self.state.lock();
            self.has_lines.wait_while(&mut state, |state| state.pending.is_empty());
            let lines = std::mem::take(&mut state.pending);
            let last = state.queued_lines;
            drop(state);
            // The process outlives the reader of its log.
            let _ = output.write_all(&lines);
            let mut state = self.state.lock();
            state.written_lines = last;
            state.is_stalled = false;
            self.has_written.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufRead as _;

    use super::*;

    #[test]
    fn stalled_log_blocks_nobody_and_keeps_its_first_lines() {
        let (reader, output) = io::pipe().unwrap();
        let writer = LogWriter::start(output).unwrap();
        let line = |number: u64| format!("{number:9999}");
        for number in 0..1000 {
            writer.write_line((line(number) + "\n").as_bytes(), true);
        }
        let kept = writer.state.lock().queued_lines;
        assert!((100..300).contains(&kept), "{kept}");
        let mut lines = io::BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.by_ref().take(100).eq((0..100).map(line)));
        lines.by_ref().take(kept as usize - 100).for_each(drop);
        writer.write_line(b"resumed\n", true);
        assert_eq!(lines.next().unwrap(), "resumed");
    }
}
