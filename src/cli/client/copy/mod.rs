//! `weir stream copy`: copies streams from any Durable Streams server.
//!
//! | file | contents |
//! |---|---|
//! | `source` | the source server, and which of its streams are copied |
//! | `transfer` | brings one target stream up to date |
//! | `target` | compares with a target stream, and appends to it |
//! | `whole` | imports a closed stream of Weir, so that its copy appears whole |
//! | `proof` | the final comparison of both streams |
//! | `page` | splits a response into messages while it arrives |
//! | `error` | why a stream was not copied |
//!
//! The target is the only record of progress. A copy compares what the target has with the source, and appends the rest
//! with `Stream-Expected-Offset`. So no retry, late request of a killed process or concurrent copy appends twice. A state
//! file would save the comparison, but could not detect that a source was re-created: most servers have no incarnations.

mod error;
mod page;
mod proof;
mod source;
mod target;
mod transfer;
mod whole;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt as _, stream};
use tokio::sync::{OnceCell, oneshot};
use tokio::time::{sleep, timeout};
use weir_protocol::StreamName;
use weir_server::config;
use weir_server::exit::Exit;
use weir_server::signals::{Parent, Signals};

use crate::client::append::append_bytes;
use crate::client::error::ClientError;
use crate::client::http::ApiClient;
use crate::client::output;
use crate::client::stream_name::{self, StreamArg};
use crate::format::{count, size};
use crate::progress::ProgressLine;
use error::CopyError;
use source::{Source, SourceArgs};
pub(crate) use target::{earliest, is_same_json};
use transfer::{Pass, State, Transfer};

/// The pause between passes. Polling needs no connection per stream, and HEAD does not renew the source's TTL.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Copy streams from any Durable Streams server to this one.
///
/// Copies the messages, the content type, the TTL or expiry time, and the closed state. Offsets change.
///
/// After an interruption, run the same command again. It compares the target with the source, and appends only the
/// missing data. It never changes a target that differs from its source. Before it exits, it checks whether any source
/// or target was re-created, trimmed or written to in the meantime.
#[derive(Debug, Args)]
pub(crate) struct CopyArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The target stream, by default with the source's name; with --names or --prefix, the path below which the copies
    /// are created
    #[arg(value_parser = stream_name::new)]
    pub(super) name: Option<StreamArg>,
    /// Keep copying new messages and streams; Ctrl-C makes a last pass and exits
    #[arg(short, long)]
    follow: bool,
    /// How many streams are copied at a time
    #[arg(long, value_name = "COUNT", default_value = "8", value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: u16,
    /// The size limit of an append; a larger JSON message is sent by itself
    #[arg(long, value_name = "BYTES", default_value = "4MiB", value_parser = append_bytes)]
    append_bytes: u32,
    /// How long to retry while a server is unavailable
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = config::duration)]
    retry_for: Duration,
    /// Print JSON, one object per stream
    #[arg(long)]
    json: bool,
}

/// What the transfers of one command share.
struct Context<'a> {
    args: &'a CopyArgs,
    source: Source<'a>,
    target: &'a ApiClient,
    reaches_importer: OnceCell<bool>,
    progress: RefCell<ProgressLine>,
    streams: Cell<u64>,
    streams_done: Cell<u64>,
    copied_bytes: Cell<u64>,
    compared_bytes: Cell<u64>,
}

/// The transfers, by the target's name.
type Transfers = BTreeMap<StreamName, Transfer>;

pub(crate) async fn run(target: &ApiClient, args: &CopyArgs) -> Result<(), ClientError> {
    let context = Context {
        args,
        source: Source::new(&args.source, args.name.as_deref(), target)?,
        target,
        reaches_importer: OnceCell::new(),
        progress: RefCell::new(ProgressLine::new()),
        streams: Cell::default(),
        streams_done: Cell::default(),
        copied_bytes: Cell::default(),
        compared_bytes: Cell::default(),
    };
    let mut transfers = Transfers::new();
    let copy = async {
        if args.follow {
            context.follow(&mut transfers).await?;
        }
        context.pass(&mut transfers, Pass::Full).await?;
        context.pass(&mut transfers, Pass::Proof).await
    };
    let outcome = tokio::select! {
        outcome = copy => outcome,
        never = context.show_progress() => match never {},
    };
    drop(context);
    if let Err(error) = outcome {
        let abort = error.to_string();
        // The error matters more than a closed stdout.
        let _ = transfers
            .values()
            .try_for_each(|transfer| transfer.report(args.json, Some(&abort)));
        return Err(error.into());
    }
    report(&transfers, args.json)
}

impl Context<'_> {
    /// Visits every stream. Fails only on an error that affects all of them.
    async fn pass(&self, transfers: &mut Transfers, pass: Pass) -> Result<(), CopyError> {
        // Only a cut-over must have the streams that were created during its last pass.
        if pass != Pass::Proof || self.args.follow {
            let streams = self.source.streams(self.args.retry_for).await?;
            self.source.refuse_loop(&streams, self.target).await?;
            for (name, url) in streams {
                // The file of names may have been edited.
                if transfers.get(&name).is_none_or(|transfer| transfer.url != url) {
                    transfers.insert(name.clone(), Transfer::new(url, name));
                }
            }
        }
        self.streams.set(transfers.len() as u64);
        let runs = stream::iter(transfers.values_mut()).map(|transfer| transfer.run(self, pass));
        let mut runs = runs.buffer_unordered(self.args.jobs.into());
        while let Some(outcome) = runs.next().await {
            outcome?;
        }
        Ok(())
    }

    /// Repeats passes until a signal arrives or no source can grow.
    async fn follow(&self, transfers: &mut Transfers) -> Result<(), CopyError> {
        let mut stop = stop_signal()?;
        self.pass(transfers, Pass::Poll).await?;
        if stop.try_recv().is_ok() {
            return Ok(());
        }
        self.note("following; to cut over, stop the source's writers, then press Ctrl-C");
        while self.source.can_grow() || transfers.values().any(|transfer| transfer.state == State::Open) {
            if timeout(POLL_INTERVAL, &mut stop).await.is_ok() {
                break;
            }
            match self.pass(transfers, Pass::Poll).await {
                Err(error) if error.is_transient() => self.note(&format!("{error}; still following")),
                outcome => outcome?,
            }
        }
        Ok(())
    }

    async fn show_progress(&self) -> std::convert::Infallible {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            self.progress.borrow_mut().show_if_changed(format!(
                "{} of {}, {} copied, {} compared",
                self.streams_done.get(),
                count(self.streams.get(), "stream"),
                size(self.copied_bytes.get()),
                size(self.compared_bytes.get())
            ));
        }
    }

    fn note(&self, text: &str) {
        self.progress.borrow().note(text);
    }
}

/// Resolves on the first signal. The second one ends the process.
fn stop_signal() -> Result<oneshot::Receiver<()>, CopyError> {
    let mut signals = Signals::install(Parent::Any).map_err(CopyError::Signals)?;
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        signals.next().await;
        output::print_stderr("weir: making a last pass; Ctrl-C again aborts it");
        signals.end_at_once_on_the_next();
        let _ = sender.send(());
    });
    Ok(receiver)
}

fn report(transfers: &Transfers, json: bool) -> Result<(), ClientError> {
    let printed = transfers.values().try_for_each(|transfer| transfer.report(json, None));
    let failure = |transfer: &Transfer| match transfer.state {
        State::Failed(exit) => Some(exit),
        _ => None,
    };
    let failures: Vec<Exit> = transfers.values().filter_map(failure).collect();
    let (summary, exit) = match failures.first() {
        Some(exit) => (
            format!(
                "{} of {} could not be copied",
                failures.len(),
                count(transfers.len() as u64, "stream")
            ),
            *exit,
        ),
        None if transfers.is_empty() => ("there is no stream to copy".to_owned(), Exit::NotFound),
        None if transfers.values().all(Transfer::may_be_unrouted) => (
            "every source is gone, or a proxy does not route requests to the source server; check the \
             source's URL"
                .to_owned(),
            Exit::NotFound,
        ),
        None if transfers.values().any(|transfer| transfer.trimmed_bytes > 0) => (
            "a target is trimmed, and lacks messages of its source: do not delete the source".to_owned(),
            Exit::Conflict,
        ),
        None => return printed,
    };
    Err(ClientError::Incomplete { summary, exit })
}
