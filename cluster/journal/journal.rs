//! The public handle of a journal, its two threads, opening and closing.

use std::{
    collections::BTreeSet,
    collections::VecDeque,
    path::Path,
    sync::{Arc, atomic::Ordering},
    thread::JoinHandle,
    time::Duration,
};

use crate::{
    context::Context,
    disk::Disk,
    error::{Failure, OpenError, is_out_of_space},
    inline_commit,
    limits::{IDLE_WAKE, Options},
    pages::Pages,
    prepare::{self, Prepared, Preparer},
    queue::Queue,
    recover::{self, Cut, Loaded},
    replica_log::ReplicaLog,
    segment,
    types::{ReplicaKey, ReplicaState, SpaceStatus, Stats},
    watermark::Watermark,
    writer::{Plan, Step, Writer},
};
use bytes::Bytes;
use parking_lot::Mutex;

/// A node's journal. All methods may be called from any thread. [`Journal::close`] closes it, as does dropping it.
pub struct Journal {
    pub(crate) context: Arc<Context>,
    /// The writer, shared with its thread. `None` without threads.
    pub(crate) writer: Option<Arc<Mutex<Writer>>>,
    /// The segments that have a summary, or for which writing one has failed.
    pub(crate) summarized: Mutex<BTreeSet<u32>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// The result of recovery.
#[derive(Debug, Clone, Default)]
pub struct Recovered {
    /// There was no journal, so a new one was created. If the node had one before, its disk was replaced.
    pub fresh: bool,
    /// Every replica with state in the journal.
    pub replicas: Vec<(ReplicaKey, ReplicaState)>,
    /// A torn frame that was cut off. None of its submissions was ever called back.
    pub cut: Option<Cut>,
    /// Frames replayed.
    pub frames: u64,
    /// Segments replayed.
    pub segments: u64,
}

/// Runs a journal step by step, without threads, for simulations.
pub struct Stepper {
    writer: Writer,
    preparer: Preparer,
}

impl Stepper {
    /// One step of the writer: at most one frame.
    pub fn write(&mut self) -> Step {
        self.writer.step()
    }

    /// One step of the preparer: at most one segment.
    pub fn prepare(&mut self) -> Prepared {
        self.preparer.step()
    }

    /// What the writer does when it is idle: schedules a check of old segments, and releases memory.
    pub fn tidy(&mut self) {
        self.writer.tidy();
    }
}

impl Journal {
    /// Opens the journal in `dir`, or creates one if there is none. The caller makes sure that nothing else has it
    /// open.
    ///
    /// # Errors
    /// Damage that a crash cannot cause, another owner's files, and I/O errors. A full disk is an error only for a new
    /// journal.
    pub fn open(dir: &Path, options: Options, disk: Arc<dyn Disk>) -> Result<(Journal, Recovered), OpenError> {
        let (mut journal, recovered, stepper) = open(dir, options, disk, true)?;
        let Stepper { writer, preparer } = stepper;
        let writer = Arc::new(Mutex::new(writer));
        journal.writer = Some(writer.clone());
        let spawn = |name: &str, run: Box<dyn FnOnce() + Send>| {
            std::thread::Builder::new()
                .name(name.into())
                .spawn(run)
                .map_err(OpenError::io("start a thread for", dir))
        };
        // If the second thread cannot be started, dropping the journal stops the first.
        let writing = spawn("journal-write", Box::new(move || run_writer(&writer)))?;
        journal.threads.lock().push(writing);
        let preparing = spawn("journal-prepare", Box::new(move || run_preparer(preparer)))?;
        journal.threads.lock().push(preparing);
        Ok((journal, recovered))
    }

    /// Like [`Journal::open`], but without threads: the stepper does all the work. Submissions that would block are
    /// refused as busy. It keeps no watermark, which is the state after the worst power loss.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_stepped(
        dir: &Path,
        options: Options,
        disk: Arc<dyn Disk>,
    ) -> Result<(Journal, Recovered, Stepper), OpenError> {
        open(dir, options, disk, false)
    }

    /// Free space for entries.
    pub fn space(&self) -> SpaceStatus {
        self.context.space()
    }

    /// Most bytes, as counted by [`crate::append_bytes`], that one submission of entries may have.
    pub fn max_append_bytes(&self) -> u64 {
        self.context.max_append()
    }

    /// The number of the last synced frame. No crash or power loss lowers it.
    pub fn synced_frame(&self) -> u64 {
        self.context.counters.synced_frame.load(Ordering::Acquire)
    }

    /// Counters and gauges.
    pub fn stats(&self) -> Stats {
        let counters = &self.context.counters;
        let segments = self.context.segments.read();
        let segment_count = segments.len() as u64;
        let used_bytes: u64 = segments.values().map(|segment| segment.bytes).sum();
        drop(segments);
        let queue = self.context.queue();
        Stats {
            segments: segment_count,
            spare_segments: queue.spare_segments(),
            disk_bytes: used_bytes + queue.unused_bytes(),
            queued_bytes: queue.queued_bytes(),
            cached_bytes: self.context.cache.bytes(),
            frames: counters.frames.load(Ordering::Relaxed),
            frame_bytes: counters.frame_bytes.load(Ordering::Relaxed),
            write_time_us: counters.write_time_us.load(Ordering::Relaxed),
            write_times: counters
                .write_times
                .each_ref()
                .map(|count| count.load(Ordering::Relaxed)),
            moved_entries: counters.moved.load(Ordering::Relaxed),
            recycled_segments: counters.recycled.load(Ordering::Relaxed),
        }
    }

    /// Writes what is queued, runs every callback and stops. Later submissions and reads fail.
    pub fn close(&self) {
        self.context.queue().begin_close();
        self.context.wake_all();
        for thread in std::mem::take(&mut *self.threads.lock()) {
            // If the writer panicked, it has already failed the journal.
            let _ = thread.join();
        }
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.close();
    }
}

fn open(
    dir: &Path,
    options: Options,
    disk: Arc<dyn Disk>,
    blocking: bool,
) -> Result<(Journal, Recovered, Stepper), OpenError> {
    let options = options.clamped();
    disk.create_dir(dir).map_err(OpenError::io("create", dir))?;
    let loaded = recover::load(dir, &options, disk.as_ref())?;
    let context = Arc::new(Context::new(options, dir.to_path_buf(), disk, blocking));
    if blocking && loaded.is_none() {
        Watermark::remove(dir, context.disk.as_ref())?;
    }
    let fresh = loaded.is_none();
    let loaded = match loaded {
        Some(loaded) => loaded,
        None => create_first_segment(&context)?,
    };
    let watermark = if blocking {
        Watermark::open(dir, &context.options.identity, context.disk.as_ref())
    } else {
        None
    };
    if let Some(watermark) = &watermark {
        watermark.check(&loaded)?;
    }
    let recovered = Recovered {
        fresh,
        replicas: loaded
            .logs
            .iter()
            .map(|(key, inner)| (*key, inner.submitted.state()))
            .collect(),
        cut: loaded.cut.clone(),
        frames: loaded.frames,
        segments: loaded.segments.len() as u64,
    };
    let summarized = Mutex::new(loaded.summarized.clone());
    let stepper = resume(&context, loaded, watermark);
    Ok((
        Journal {
            context,
            writer: None,
            summarized,
            threads: Mutex::default(),
        },
        recovered,
        stepper,
    ))
}

/// Creates the first segment of a new journal.
fn create_first_segment(context: &Context) -> Result<Loaded, OpenError> {
    let path = segment::path_of(&context.dir, 1);
    let made = prepare::create(context, 1, context.options.small_segment_bytes()).map_err(|source| {
        if is_out_of_space(&source) {
            let _ = context.disk.remove(&segment::spare_path_of(&context.dir, 1));
            OpenError::StorageFull { path: path.clone() }
        } else {
            OpenError::Io {
                action: "create",
                path: path.clone(),
                source,
            }
        }
    })?;
    Ok(Loaded::new(Arc::new(made)))
}

/// Makes the writer and the preparer continue from the recovered state.
fn resume(context: &Arc<Context>, loaded: Loaded, watermark: Option<Watermark>) -> Stepper {
    let next_number = loaded.next_number();
    let synced_frame = loaded.next_frame.saturating_sub(1);
    context.counters.synced_frame.store(synced_frame, Ordering::Release);
    context
        .queue()
        .begin(&loaded.tail, loaded.offset, loaded.ready, loaded.free);
    *context.segments.write() = loaded.segments;
    *context.logs.write() = loaded
        .logs
        .into_iter()
        .map(|(key, inner)| (key, Arc::new(ReplicaLog::new(key, inner))))
        .collect();
    let writer = Writer {
        context: context.clone(),
        current: loaded.tail,
        offset: loaded.offset,
        next_frame: loaded.next_frame,
        oldest: loaded.oldest,
        oldest_unfreed: loaded.oldest,
        backlog: VecDeque::new(),
        synced_entries: 0,
        frame: Vec::new(),
        tail: Bytes::new(),
        needs_gc_check: true,
        plan: Plan::default(),
        last_write_time: Duration::ZERO,
        pages: Pages::default(),
        uses_direct_io: true,
        synced_stamp: 0,
        frame_at_last_tidy: 0,
        watermark,
    };
    let preparer = Preparer {
        context: context.clone(),
        next_number,
        leftovers: loaded.leftovers,
    };
    Stepper { writer, preparer }
}

fn run_writer(writer: &Mutex<Writer>) {
    let context = writer.lock().context.clone();
    loop {
        match inline_commit::step(writer, &context) {
            Step::Worked => {}
            Step::Stopped => return,
            Step::Idle => {
                let mut queue = context.queue();
                let woken = context
                    .work
                    .wait_while_for(&mut queue, |queue| queue.is_idle(), IDLE_WAKE);
                // A thread that holds the writer takes the queue's lock, so the queue's lock is released before the
                // writer's is taken.
                drop(queue);
                if woken.timed_out() {
                    inline_commit::lock(writer, &context).tidy();
                }
            }
            Step::Starved => {
                let mut queue = context.queue();
                // The timeout matters: a purge in the queue may have freed an old segment.
                context
                    .work
                    .wait_while_for(&mut queue, |queue| queue.is_starved(), IDLE_WAKE);
                if queue.cannot_close() {
                    drop(queue);
                    writer
                        .lock()
                        .fail(Failure::new("it was closed while its disk was full"));
                }
            }
            Step::NoSpace => {
                let mut queue = context.queue();
                if queue.is_closing() {
                    drop(queue);
                    writer
                        .lock()
                        .fail(Failure::new("it was closed while its disk was full"));
                    continue;
                }
                context
                    .work
                    .wait_while_for(&mut queue, |queue| queue.is_open(), context.options.space_retry);
            }
        }
    }
}

fn run_preparer(mut preparer: Preparer) {
    let context = preparer.context.clone();
    loop {
        let pause = match preparer.step() {
            Prepared::Worked => continue,
            Prepared::Stopped => return,
            Prepared::Idle => None,
            Prepared::Shortage => Some(context.options.space_retry),
        };
        let mut queue = context.queue();
        let has_no_work = |queue: &mut Queue| queue.is_prepared(pause.is_some());
        match pause {
            None => context.prepare.wait_while(&mut queue, has_no_work),
            Some(pause) => {
                context.prepare.wait_while_for(&mut queue, has_no_work, pause);
            }
        }
    }
}
