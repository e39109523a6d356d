//! Opens the node's journal.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::{LogRoom, rest};
use weir_journal::{Disk, Identity as Owner, Journal, Options};

use super::Threads;
use super::data_directory::DataDirectory;
use super::journal_volume;
use super::memory::MemoryBudget;
use super::options::OpenError;
use crate::base::background::Supervisor;
use crate::base::disk::{DiskSpace, JOURNAL_DIR, LogLimits, MemoryDisk, ReserveAwareDisk, has_segments};
use crate::control::Member;

/// With more segments, the journal moves live entries forward. One segment fewer is its smallest budget: 512 MiB.
const MAX_SEGMENTS: usize = 9;

/// How often the journal's segments are fitted to the disk, and for how many such rounds it must be quiet to count as idle.
const SIZING_INTERVAL: Duration = Duration::from_secs(1);
const QUIET_ROUNDS: u64 = 60;

/// The same disk twice, unless the journal has a volume of its own.
#[derive(Clone)]
struct Spaces {
    stores: Arc<DiskSpace>,
    journal: Arc<DiskSpace>,
}

/// Opens the journal. Fails if it is missing although the node had one. `log_room` is the most that the settings allow.
pub(super) async fn open_journal(
    data_dir: &DataDirectory,
    member: &Member,
    space: &Arc<DiskSpace>,
    threads: Threads,
    memory: MemoryBudget,
    log_room: LogRoom,
    supervisor: &Supervisor,
) -> Result<Arc<Journal>, OpenError> {
    let path = data_dir.dir.join(JOURNAL_DIR);
    // Checked before a new journal is created in its place, which the next start would mistake for the old one.
    if member.started && !data_dir.in_memory && !has_segments(&*data_dir.disk, &path) {
        return Err(OpenError::JournalLost(path));
    }
    let mut options = Options::new(Owner {
        cluster: member.journal_cluster.unwrap_or(member.cluster).0.to_be_bytes(),
        node: data_dir.identity.uuid.0.to_be_bytes(),
    });
    options.cache_bytes = memory.journal_cache_bytes();
    options.queue_bytes = memory.journal_queue_bytes();
    options.max_segments = MAX_SEGMENTS;
    // Entries are appended on the runtime's own threads, which must not block.
    options.waits_for_room = false;
    if let Threads::None(steps) = &threads {
        options = steps.options(options);
    }
    let spaces = Spaces {
        stores: Arc::clone(space),
        journal: space.of_folder(&path),
    };
    let disk: Arc<dyn Disk> = if data_dir.in_memory {
        Arc::<MemoryDisk>::clone(&data_dir.memory_disk)
    } else {
        Arc::new(ReserveAwareDisk {
            disk: Arc::clone(&data_dir.disk),
            space: Arc::clone(&spaces.journal),
            file_bytes: options.segment_bytes,
        })
    };
    let (journal, recovered) = match threads {
        Threads::Many => {
            let path = path.clone();
            let opened = blocking(move || Journal::open(&path, options, disk)).await;
            let (journal, recovered) = opened.map_err(OpenError::Thread)??;
            let journal = Arc::new(journal);
            commit_inline(&journal, supervisor);
            (journal, recovered)
        }
        Threads::None(steps) => {
            let (journal, recovered, stepper) = Journal::open_stepped(&path, options, disk)?;
            let journal = Arc::new(journal);
            steps.take(&journal, stepper);
            (journal, recovered)
        }
    };
    if recovered.fresh && member.started {
        return Err(OpenError::JournalLost(path));
    }
    if let Some(cut) = &recovered.cut {
        tracing::warn!(
            ?cut,
            "truncated a torn write at the end of the journal, which is normal after a crash"
        );
    }
    let limits = LogLimits {
        index_bytes: memory.journal_index_bytes(),
        most: log_room,
    };
    // A full disk must not keep the node from starting.
    if !data_dir.in_memory
        && let Err(error) = journal_volume::record(&*data_dir.disk, &data_dir.dir)
    {
        tracing::warn!(%error, "cannot record whether the journal has a volume of its own");
    }
    // Before any replica is opened, as that would purge what it has kept for others.
    fit_to_disk(&journal, &spaces, limits);
    let sized = (Arc::downgrade(&journal), spaces);
    supervisor.spawn("journal-size", sized, move |(journal, spaces)| {
        keep_fitted(journal, spaces, limits)
    });
    supervisor.spawn("journal-summaries", Arc::downgrade(&journal), summarize);
    Ok(journal)
}

/// Fits the journal to the load and the disk, until it is dropped.
async fn keep_fitted(journal: Weak<Journal>, spaces: Spaces, limits: LogLimits) {
    journal_volume::describe_metrics();
    let mut was_full = false;
    for round in 1_u64.. {
        let Some(journal) = journal.upgrade() else { return };
        fit_to_disk(&journal, &spaces, limits);
        if !Arc::ptr_eq(&spaces.journal, &spaces.stores) {
            was_full = journal_volume::report(&spaces.journal, was_full);
        }
        if round.is_multiple_of(QUIET_ROUNDS) {
            journal.rest_if_quiet();
        }
        drop(journal);
        rest(SIZING_INTERVAL).await;
    }
}

fn fit_to_disk(journal: &Journal, spaces: &Spaces, limits: LogLimits) {
    journal.keep_full_segments(spaces.journal.is_scarce());
    let extent = journal.extent();
    let room = limits.room(extent.segment_bytes, extent.index_bytes, spaces.journal.room());
    spaces.stores.set_log_room(room);
}

/// Keeps the time of a start from growing with the journal, until that is dropped.
async fn summarize(journal: Weak<Journal>) {
    loop {
        let Some(journal) = journal.upgrade() else { return };
        if !journal.needs_summarizing() {
            drop(journal);
            rest(SIZING_INTERVAL).await;
            continue;
        }
        let began = Instant::now();
        if let Err(error) = blocking(move || journal.summarize()).await.flatten() {
            tracing::debug!(%error, "summarizing a segment of the journal failed");
        }
        // Leaves the disk to the appends for half of the time.
        sleep(began.elapsed()).await;
    }
}

/// Lets a task write a submission that is alone in the queue. The task runs on the thread that submitted, after the tasks
/// that are ready there, and the task that it completes runs there next. A callback within the submission itself would find
/// that task still running, and the runtime wakes another thread for a task that is woken while it runs.
fn commit_inline(journal: &Arc<Journal>, supervisor: &Supervisor) {
    let runtime = tokio::runtime::Handle::current();
    // A hung disk must leave a thread that reports it.
    if runtime.metrics().num_workers() < 2 {
        return;
    }
    let (wake, mut woken) = mpsc::channel(1);
    journal.on_uncontended(move || {
        // The task is about to run anyway, unless it hangs. Its thread may have been the one that polled sockets and timers.
        // Any new task wakes another one, which then does that.
        if wake.try_send(()).is_err() {
            runtime.spawn(async {});
        }
    });
    let journal = Arc::downgrade(journal);
    supervisor.spawn_critical("journal-commit", async move {
        while woken.recv().await.is_some() {
            // Tasks that are about to submit run first. Also, the runtime runs only a few tasks in a row that wake each
            // other, and this would be the last of them. Yielding resets that count.
            tokio::task::yield_now().await;
            let Some(journal) = journal.upgrade() else { break };
            journal.commit_inline();
        }
    });
}
