//! `weir stream tail`.

use std::collections::VecDeque;
use std::time::Duration;

use backon::ExponentialBackoff;
use clap::Args;
use reqwest::{Method, StatusCode};
use tokio::time::sleep;
use weir_protocol::{Offset, StreamName, headers};
use weir_server::exit::Exit;

use crate::client::error::ClientError;
use crate::client::http::{ApiClient, FullResponse, in_incarnation, is_text};
use crate::client::pages::Pages;
use crate::client::stream_name::{self, StreamArg};
use crate::client::{offset, output, retry};

/// Print a stream's last lines; with -f, keep printing new data.
///
/// A line of a JSON stream is a message. A stream that does not end in text has no lines, so only new data is printed.
#[derive(Debug, Args)]
pub(crate) struct TailArgs {
    /// The stream
    #[arg(value_parser = stream_name::existing)]
    pub(super) name: StreamArg,
    /// Keep printing new data until the stream is closed, even across server restarts; fails if the stream is
    /// abandoned by its writer, deleted, re-created or restored
    #[arg(short, long)]
    follow: bool,
    /// How many lines to print; -5 is short for -n 5, and +N prints from line N on
    #[arg(short = 'n', long, value_name = "COUNT", default_value = "10", value_parser = lines, allow_negative_numbers = true)]
    lines: Lines,
    /// Begin at this offset instead; -1 is the beginning
    #[arg(long, allow_hyphen_values = true, conflicts_with = "lines")]
    offset: Option<String>,
    /// Print JSON Lines: the messages of a JSON stream, or else objects with text or base64
    #[arg(long)]
    json: bool,
}

/// The lines to print.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lines {
    /// The last N lines.
    Last(usize),
    /// All but the first N lines.
    Without(usize),
}

fn lines(text: &str) -> Result<Lines, String> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let count = match digits.parse::<usize>() {
        // `parse` would accept a second sign.
        Ok(count) if !digits.starts_with('+') => count,
        _ => return Err("it must be a number, such as 10 or +1".to_owned()),
    };
    if text.starts_with('+') {
        Ok(Lines::Without(count.saturating_sub(1)))
    } else {
        Ok(Lines::Last(count))
    }
}

/// How many bytes before the tail of a text stream are read first, and at most.
const FIRST_WINDOW: u64 = 64 * 1024;
const LARGEST_WINDOW: u64 = 64 * 1024 * 1024;

/// The position where following begins.
struct Position {
    offset: String,
    closed: bool,
    abandoned: bool,
}

impl From<Pages<'_>> for Position {
    fn from(pages: Pages<'_>) -> Self {
        Self {
            offset: pages.offset,
            closed: pages.closed,
            abandoned: pages.abandoned,
        }
    }
}

pub(crate) async fn run(client: &ApiClient, args: &TailArgs) -> Result<(), ClientError> {
    let head = retry::begin(client, || client.stream(Method::HEAD, &args.name)).await?;
    let tail = Tail {
        client,
        name: &args.name,
        incarnation: head.incarnation(),
        is_json: head.is_json(),
        wraps_bytes: args.json && !head.is_json(),
    };
    let is_text = head.content_type().is_some_and(|kind| is_text(&kind));
    let position = match (&args.offset, args.lines) {
        (Some(typed), _) if typed != "now" => {
            tail.print_from(&offset::resolve(client, &args.name, typed).await?, 0)
                .await?
        }
        (None, Lines::Without(count)) => tail.print_from("-1", count).await?,
        (None, Lines::Last(count @ 1..)) if tail.is_json => tail.last_messages(count).await?,
        (None, Lines::Last(count @ 1..)) => tail.last_lines(count, &head.next_offset()?, is_text).await?,
        // Not the server's `now`: if that response got lost, so would all messages appended meanwhile.
        _ => Position {
            offset: head.next_offset()?,
            closed: false,
            abandoned: false,
        },
    };
    if args.follow {
        Follower::new(tail, position).run().await?;
    }
    Ok(())
}

/// The stream as the command's first request found it. No later request reads another incarnation.
#[derive(Clone, Copy)]
struct Tail<'a> {
    client: &'a ApiClient,
    name: &'a StreamName,
    incarnation: Option<&'a str>,
    is_json: bool,
    /// Whether `--json` is given for a stream of another type.
    wraps_bytes: bool,
}

impl<'a> Tail<'a> {
    fn pages(&self, offset: &str) -> Pages<'a> {
        Pages::new(self.client, self.name, offset).with_incarnation(self.incarnation)
    }

    /// Prints the body of a response.
    fn print_page(&self, body: &[u8]) -> Result<(), ClientError> {
        if self.is_json {
            output::page(true, body)
        } else {
            self.print_lines(body)
        }
    }

    /// Prints text, or JSON messages that are lines already.
    fn print_lines(&self, lines: &[u8]) -> Result<(), ClientError> {
        if self.wraps_bytes {
            output::bytes_as_json(lines)
        } else {
            output::page(false, lines)
        }
    }

    /// Prints everything from `offset` on, except for the first `without` lines.
    async fn print_from(&self, offset: &str, mut without: usize) -> Result<Position, ClientError> {
        let mut pages = self.pages(offset);
        while let Some(page) = pages.next().await? {
            if without == 0 {
                self.print_page(&page.body)?;
                continue;
            }
            let lines = if self.is_json {
                output::json_lines(&page.body)?.concat()
            } else {
                page.body.to_vec()
            };
            let breaks = lines.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
            let passed: Vec<usize> = breaks.map(|(at, _)| at + 1).take(without).collect();
            without -= passed.len();
            if without == 0 {
                self.print_lines(&lines[passed.last().copied().unwrap_or_default()..])?;
            }
        }
        Ok(pages.into())
    }

    /// Prints the last `count` messages. A server that ignores `tail` sends more.
    async fn last_messages(&self, count: usize) -> Result<Position, ClientError> {
        let mut pages = Pages::last(self.client, self.name, count).with_incarnation(self.incarnation);
        let mut last = VecDeque::new();
        while let Some(page) = pages.next().await? {
            last.extend(output::json_lines(&page.body)?);
            last.drain(..last.len().saturating_sub(count));
        }
        self.print_lines(&last.make_contiguous().concat())?;
        Ok(pages.into())
    }

    /// Prints the last `count` lines, reading back from the tail in growing steps. A stream of another type may still
    /// contain text. If it does not, a message on stderr says so.
    async fn last_lines(&self, count: usize, tail: &str, is_text: bool) -> Result<Position, ClientError> {
        let mut window = FIRST_WINDOW;
        loop {
            let mut start = start_of_window(tail, window);
            let mut pages = self.pages(&start);
            let first = match pages.next().await {
                // The window begins in the trimmed part.
                Err(error) if error.status() == Some(StatusCode::GONE) => {
                    start = "-1".to_owned();
                    pages = self.pages(&start);
                    None
                }
                first => first?,
            };
            let mut text = first.map_or_else(Vec::new, |page| page.body.into());
            while let Some(page) = pages.next().await? {
                text.extend_from_slice(&page.body);
            }
            if !is_text && !looks_like_text(&text) {
                output::print_stderr(format!(
                    "weir: '{}' is not text, so it has no last lines; --offset -1 prints all of it",
                    self.name
                ));
                return Ok(pages.into());
            }
            let begin = begin_of_last_lines(&text, count);
            if begin > 0 || start == "-1" || window >= LARGEST_WINDOW {
                self.print_lines(&text[begin..])?;
                return Ok(pages.into());
            }
            window *= 4;
        }
    }
}

/// Whether the bytes are UTF-8 without zero bytes. The first character may be incomplete.
fn looks_like_text(bytes: &[u8]) -> bool {
    let cut = bytes.iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count();
    !bytes.contains(&0) && str::from_utf8(&bytes[cut..]).is_ok()
}

/// The offset `window` bytes before the tail. `-1` if the stream is shorter, or if the server's offsets do not have Weir's
/// format.
fn start_of_window(tail: &str, window: u64) -> String {
    match Offset::parse(tail).ok().and_then(|tail| tail.checked_sub(window)) {
        Some(start) if start > Offset::ZERO => start.to_string(),
        _ => "-1".to_owned(),
    }
}

/// Where the last `count` lines begin; 0 if there are no more lines than that. A line break at the very end belongs to the
/// last line.
fn begin_of_last_lines(text: &[u8], count: usize) -> usize {
    let body = text.strip_suffix(b"\n").unwrap_or(text);
    let breaks = body.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n');
    breaks.map(|(at, _)| at + 1).nth(count.saturating_sub(1)).unwrap_or(0)
}

/// Prints new messages until the stream ends, and says how it has ended.
struct Follower<'a> {
    tail: Tail<'a>,
    position: Position,
    cursor: Option<String>,
    /// The backoff while the server is unreachable.
    outage: Option<ExponentialBackoff>,
}

impl<'a> Follower<'a> {
    fn new(tail: Tail<'a>, position: Position) -> Self {
        Self {
            tail,
            position,
            cursor: None,
            outage: None,
        }
    }

    async fn run(mut self) -> Result<(), ClientError> {
        while !self.position.closed {
            let Tail {
                client,
                name,
                incarnation,
                ..
            } = self.tail;
            let request = client.long_poll(name, &self.position.offset, self.cursor.as_deref());
            match client.send(in_incarnation(request, incarnation)).await {
                Ok(response) => self.print_response(&response)?,
                Err(error) if error.is_transient() => self.wait(&error).await,
                Err(error) if matches!(error.code(), Some("stream-not-found" | "stream-gone")) => {
                    return Err(self.ended("was deleted, or has expired", Exit::NotFound));
                }
                Err(error) => return Err(error),
            }
        }
        if self.position.abandoned {
            let how = "was abandoned: its writer fell silent without closing it, so it may be incomplete";
            return Err(self.ended(how, Exit::Conflict));
        }
        output::print_stderr(format!("weir: '{}' is closed", self.tail.name));
        Ok(())
    }

    fn ended(&self, how: &str, exit: Exit) -> ClientError {
        let summary = format!("'{}' {how}", self.tail.name);
        ClientError::Incomplete { summary, exit }
    }

    /// Prints a response. It is always complete, so nothing is printed twice.
    fn print_response(&mut self, response: &FullResponse) -> Result<(), ClientError> {
        if self.outage.take().is_some() {
            output::print_stderr(format!("weir: reconnected, resuming at {}", self.position.offset));
        }
        let next_offset = response.next_offset()?;
        if response.status != StatusCode::NO_CONTENT {
            self.tail.print_page(&response.body)?;
        }
        self.position.offset = next_offset;
        self.position.closed = response.closed();
        self.position.abandoned = response.abandoned();
        self.cursor = response.header(headers::STREAM_CURSOR).map(ToOwned::to_owned);
        Ok(())
    }

    async fn wait(&mut self, error: &ClientError) {
        if self.outage.is_none() {
            output::print_stderr(format!("weir: {error}; retrying until the server responds"));
        }
        let delay = self
            .outage
            .get_or_insert_with(retry::delays)
            .next()
            .unwrap_or(LONGEST_PAUSE);
        sleep(delay.max(error.retry_after().unwrap_or_default())).await;
    }
}

/// Only used if the backoff ended, which it never does.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_count_from_end() {
        let cases: [(&[u8], usize, usize); 7] = [
            (b"", 3, 0),
            (b"a\nb\nc\n", 2, 2),
            (b"a\nb\nc", 2, 2),
            (b"a\nb\nc\n", 3, 0),
            (b"a\nb\nc\n", 4, 0),
            (b"a\nb\n\n", 1, 4),
            (b"no line break", 1, 0),
        ];
        for (text, count, begin) in cases {
            assert_eq!(begin_of_last_lines(text, count), begin, "{text:?} {count}");
        }
    }

    #[test]
    fn line_count_parses_signs() {
        assert_eq!(lines("3"), Ok(Lines::Last(3)));
        assert_eq!(lines("-3"), Ok(Lines::Last(3)));
        assert_eq!(lines("+1"), Ok(Lines::Without(0)));
        assert_eq!(lines("+3"), Ok(Lines::Without(2)));
        assert_eq!(lines("+0"), Ok(Lines::Without(0)));
        for text in ["few", "+-1", "++1", "--1", "-+1"] {
            assert!(lines(text).is_err(), "{text}");
        }
    }

    #[test]
    fn text_is_detected_from_bytes() {
        for text in [&b""[..], b"hi", "Zo\u{eb}\n".as_bytes(), &"\u{eb}\n".as_bytes()[1..]] {
            assert!(looks_like_text(text), "{text:?}");
        }
        for binary in [&b"\0"[..], b"a\xffb", b"\x80\x80\x80\x80"] {
            assert!(!looks_like_text(binary), "{binary:?}");
        }
    }

    #[test]
    fn window_starts_at_offset_or_beginning() {
        let tail = Offset::new(100).unwrap().to_string();
        assert_eq!(start_of_window(&tail, 40), Offset::new(60).unwrap().to_string());
        assert_eq!(start_of_window(&tail, 100), "-1");
        assert_eq!(start_of_window(&tail, 101), "-1");
        assert_eq!(start_of_window("some-other-server's", 1), "-1");
    }
}
