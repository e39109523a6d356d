//! `weir stream append`.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;
use weir_protocol::headers;
use weir_server::config;
use weir_server::signals::{Parent, Signals};

use crate::client::error::ClientError;
use crate::client::feed::Feed;
use crate::client::http::{ApiClient, in_incarnation};
use crate::client::input::Input;
use crate::client::json_input::Arrays;
use crate::client::keep_alive::KeepAlive;
use crate::client::split::{Piece, Pieces, Split, SplitError};
use crate::client::stream_name::{self, StreamArg};
use crate::client::{output, retry};
use crate::format::{shell_quote, size};

/// Append an argument, a file or standard input.
///
/// An argument is appended exactly as given, without a final line break. To append a line, pipe it from echo.
///
/// Input for a JSON stream is a sequence of JSON values, such as JSON Lines, and each value is a message. If the whole
/// input is one array, each element becomes a message. The exception is a one-line array from a file or a pipe, which
/// stays one message.
///
/// Long input is sent in several appends. Each has producer headers, so that a retry never appends twice.
///
/// Lines from a pipe are stored as they arrive, and the stream is kept alive while none do. At Ctrl-C or SIGTERM, the
/// command stores what it has read, and leaves the stream open.
#[derive(Debug, Args)]
pub(crate) struct AppendArgs {
    /// The stream
    #[arg(value_parser = stream_name::existing)]
    pub(super) name: StreamArg,
    /// The data to append; omit it or give - to read standard input
    #[arg(conflicts_with = "file", allow_negative_numbers = true)]
    data: Option<String>,
    /// Append this file; - is standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Append every array in JSON input as its elements, one message each
    #[arg(long)]
    elements: bool,
    /// The input's content type; by default the stream's
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Close the stream with the last append
    #[arg(long)]
    close: bool,
    /// The approximate size limit of one append, such as 65536 or 64KiB
    #[arg(long, value_name = "BYTES", default_value = "1048576", value_parser = append_bytes)]
    append_bytes: u32,
    /// How long to retry a request while the server is unreachable or unavailable
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = config::duration)]
    retry_for: Duration,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(client: &ApiClient, args: &AppendArgs) -> Result<(), ClientError> {
    // Returns the stream's type, and fails before any input is read if the stream does not exist.
    let head = retry::send(client, args.retry_for, || client.stream(Method::HEAD, &args.name)).await?;
    let content_type = match &args.content_type {
        Some(content_type) => content_type.clone(),
        None => head.content_type().ok_or(ClientError::NoStreamServer("Content-Type"))?,
    };
    let input = Input::open(args.data.as_deref(), args.file.as_deref())?;
    if let Some(data) = args.data.as_deref().filter(|data| Path::new(data).is_file()) {
        output::print_stderr(format!(
            "weir: this appends the text '{data}'; --file {} appends the file",
            shell_quote(data)
        ));
    }
    let keep_alive = KeepAlive::new(client, &args.name, &head);
    let mut upload = Upload {
        client,
        args,
        keep_alive: &keep_alive,
        incarnation: head.incarnation(),
        content_type,
        producer_id: producer_id(),
        appends: 0,
        appended_bytes: 0,
        next_offset: head.next_offset()?,
        closed: false,
    };
    let (stop, stopping) = watch::channel(false);
    let (result, signal) = tokio::select! {
        ended = stop_at_signal(&stop, upload.run(input, stopping)) => ended,
        never = keep_alive.run() => match never {},
    };
    result.map_err(|cause| upload.with_progress(cause))?;
    if let Some((name, number)) = signal {
        let ended = ClientError::Signal(name);
        output::print_stderr(format!("error: {}", upload.with_progress(ended)));
        // The code that a shell reports for this signal.
        std::process::exit(128 + number);
    }
    if upload.appends == 0 {
        return Err(ClientError::BadInput("there is nothing to append".to_owned()));
    }
    upload.report()
}

/// Sets `stop` at a signal, and lets `work` finish. Also returns the signal's name and number.
async fn stop_at_signal<T>(
    stop: &watch::Sender<bool>,
    work: impl Future<Output = T>,
) -> (T, Option<(&'static str, i32)>) {
    let Ok(mut signals) = Signals::install(Parent::Any) else {
        return (work.await, None);
    };
    let mut work = pin!(work);
    let (name, number) = tokio::select! {
        biased;
        signal = signals.next() => signal,
        result = &mut work => return (result, None),
    };
    signals.end_at_once_on_the_next();
    stop.send_replace(true);
    output::print_stderr("weir: storing what was read; a second signal exits at once");
    (work.await, Some((name, number.unwrap_or_default())))
}

pub(super) fn append_bytes(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(config::bytes(text)?).ok().filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| format!("it must be from 1 to {} bytes", u32::MAX))
}

fn cannot_read(path: &Path, error: SplitError) -> ClientError {
    match error {
        SplitError::Read(cause) => ClientError::Input {
            path: path.to_owned(),
            cause,
        },
        error => ClientError::BadInput(format!("{}: {error}", path.display())),
    }
}

/// The upload of one input.
struct Upload<'a> {
    client: &'a ApiClient,
    args: &'a AppendArgs,
    keep_alive: &'a KeepAlive<'a>,
    /// A re-created stream would not recognise a retry.
    incarnation: Option<&'a str>,
    content_type: String,
    producer_id: String,
    /// How many appends have succeeded; also the next one's sequence number.
    appends: u64,
    appended_bytes: u64,
    next_offset: String,
    closed: bool,
}

impl Upload<'_> {
    /// Appends the input up to its end, or what was read of it once `stopping` is set.
    async fn run(&mut self, input: Input, mut stopping: watch::Receiver<bool>) -> Result<(), ClientError> {
        let args = self.args;
        let name = input.name.clone();
        let bar = progress_bar(args, input.length);
        let arrays = if args.elements {
            Arrays::All
        } else if input.is_argument() {
            Arrays::Alone
        } else {
            Arrays::Documents
        };
        let pieces = Pieces::new(Split::of(&self.content_type), args.append_bytes as usize, arrays);
        let mut feed = Feed::new(input, pieces);
        loop {
            let piece = tokio::select! {
                biased;
                Ok(()) = stopping.changed() => {
                    feed.stop();
                    continue;
                }
                piece = feed.next() => piece.map_err(|cause| cannot_read(&name, cause))?,
            };
            let Some(piece) = piece else { break };
            let read_bytes = piece.read_bytes;
            let close = piece.last && self.may_close(&stopping).await;
            feed.read_during(self.send(piece, close)).await?;
            self.appended_bytes = read_bytes;
            bar.set_position(read_bytes);
        }
        bar.finish_and_clear();
        self.warn_about(&feed.pieces);
        if !self.closed && self.may_close(&stopping).await {
            self.close().await?;
        }
        Ok(())
    }

    /// A closed stream tells its readers that it is complete, which it is not after a signal.
    async fn may_close(&self, stopping: &watch::Receiver<bool>) -> bool {
        // Ctrl-C also ends the input's writer. If that is why the input has ended, the runtime now sees the signal.
        tokio::task::yield_now().await;
        self.args.close && !*stopping.borrow()
    }

    /// Points out where the user may have meant something else.
    fn warn_about(&self, pieces: &Pieces) {
        let args = self.args;
        if !args.elements
            && self.appends > 0
            && let Some(was_split) = pieces.was_one_array()
        {
            if was_split {
                output::print_stderr(
                    "weir: each element of the array is a message; write [[...]] to append an array as a single message",
                );
            } else {
                output::print_stderr("weir: the line is one message; --elements appends each element of its array");
            }
        }
        let declares_other_charset = self.content_type.contains("charset") && !self.content_type.contains("utf-8");
        if !declares_other_charset && let Some(warning) = pieces.encoding_warning() {
            output::print_stderr(format!(
                "weir: the input {warning}, and is stored as it is; readers of {} expect plain UTF-8",
                self.content_type
            ));
        }
        if pieces.split() != Split::Json && args.data.as_deref().is_some_and(|data| data.ends_with('\r')) {
            output::print_stderr(
                "weir: the data ends with a carriage return, which is stored too; check your script for Windows \
             line endings",
            );
        }
    }

    async fn send(&mut self, piece: Piece, close: bool) -> Result<(), ClientError> {
        let body = bytes::Bytes::from(piece.body);
        let content_type = self.content_type.clone();
        self.append(close, |request| {
            request.header(CONTENT_TYPE, &content_type).body(body.clone())
        })
        .await
    }

    async fn close(&mut self) -> Result<(), ClientError> {
        self.append(true, |request| request).await
    }

    async fn append(
        &mut self,
        close: bool,
        with_body: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<(), ClientError> {
        let request = || {
            let mut request = self
                .client
                .stream(Method::POST, &self.args.name)
                .header(headers::PRODUCER_ID, &self.producer_id)
                .header(headers::PRODUCER_EPOCH, 0)
                .header(headers::PRODUCER_SEQ, self.appends);
            if close {
                request = request.header(headers::STREAM_CLOSED, "true");
            }
            with_body(in_incarnation(request, self.incarnation))
        };
        let sent_at = Instant::now();
        let response = retry::send(self.client, self.args.retry_for, request).await?;
        self.keep_alive.record_write(sent_at);
        self.next_offset = response.next_offset()?;
        self.closed = response.closed();
        self.appends += 1;
        Ok(())
    }

    /// Adds to an error how much of the input was appended before it.
    fn with_progress(&self, cause: ClientError) -> ClientError {
        match self.appended_bytes {
            0 => cause,
            appended_bytes => ClientError::Partly {
                appended_bytes,
                cause: Box::new(cause),
            },
        }
    }

    fn report(&self) -> Result<(), ClientError> {
        let Self {
            appends,
            appended_bytes,
            next_offset,
            closed,
            ..
        } = self;
        let name = self.args.name.as_str();
        let value = json!({
            "stream": name, "input_bytes": appended_bytes, "appends": appends, "next_offset": next_offset,
            "closed": closed,
        });
        let closing = if *closed { ", closed" } else { "" };
        let text = format!(
            "{name}: {} appended, next offset {next_offset}{closing}",
            size(*appended_bytes)
        );
        output::report(self.args.json, &value, &text)
    }
}

/// A producer id that is unique for every run, because sequence numbers begin at 0.
fn producer_id() -> String {
    let random = || RandomState::new().hash_one(std::process::id());
    format!("weir-cli-{:016x}{:016x}", random(), random())
}

/// A progress bar. It is hidden unless stderr is a terminal and the input needs several appends.
fn progress_bar(args: &AppendArgs, length: Option<u64>) -> ProgressBar {
    let bar = match length {
        Some(length) if length > u64::from(args.append_bytes) && io::stderr().is_terminal() => ProgressBar::new(length),
        _ => ProgressBar::hidden(),
    };
    match ProgressStyle::with_template(
        "{bar:30} {decimal_bytes}/{decimal_total_bytes} {decimal_bytes_per_sec}, {eta} left",
    ) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}
