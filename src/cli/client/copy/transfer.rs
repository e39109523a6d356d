//! Brings one target stream up to date with its source.

use reqwest::header::CACHE_CONTROL;
use reqwest::{Method, RequestBuilder, Url};
use serde_json::json;
use tokio::time::{Instant, sleep};
use weir_protocol::{Offset, StreamName, headers};
use weir_server::exit::Exit;

use super::Context;
use super::error::CopyError;
use super::page::Page;
use super::target::Target;
use crate::client::error::ClientError;
use crate::client::http::Answer;
use crate::client::{output, retry};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// No pass has completed.
    New,
    Open,
    Closed,
    /// The source was deleted or has expired since the command began.
    Gone,
    Failed(Exit),
}

/// Offsets up to which source and target are known to be equal.
struct Checkpoint {
    source: String,
    source_incarnation: Option<String>,
    target: Offset,
    target_incarnation: String,
}

pub(super) struct Transfer {
    url: Url,
    name: StreamName,
    pub(super) state: State,
    checkpoint: Option<Checkpoint>,
    /// The furthest position of any attempt. Retries go on while it grows.
    reached: u64,
    copied_bytes: u64,
}

impl Transfer {
    pub(super) fn new(url: Url, name: StreamName) -> Self {
        Self {
            url,
            name,
            state: State::New,
            checkpoint: None,
            reached: 0,
            copied_bytes: 0,
        }
    }

    /// Makes one pass. A failure of this stream alone is reported and kept in `state`.
    pub(super) async fn run(&mut self, context: &Context<'_>) -> Result<(), CopyError> {
        if matches!(self.state, State::Failed(_)) {
            return Ok(());
        }
        let state = match self.retry(context).await {
            Ok(state) => state,
            Err(error) if error.affects_all() => return Err(error),
            Err(error) => {
                context.note(&format!("{}: {error}", self.name));
                State::Failed(error.exit())
            }
        };
        if state == State::Gone && self.state != State::Gone {
            context.note(&format!("{}: the source is gone; the target stays as it is", self.name));
        }
        if std::mem::replace(&mut self.state, state) == State::New {
            context.streams_done.update(|count| count + 1);
        }
        Ok(())
    }

    async fn retry(&mut self, context: &Context<'_>) -> Result<State, CopyError> {
        let (mut since, mut delays) = (Instant::now(), retry::delays());
        loop {
            let reached = self.reached;
            let error = match self.attempt(context).await {
                Err(error) if error.is_transient() => error,
                outcome => return outcome,
            };
            if self.reached > reached {
                (since, delays) = (Instant::now(), retry::delays());
            }
            if since.elapsed() >= context.args.retry_for {
                return Err(error);
            }
            let delay = delays.next().unwrap_or_default().max(error.retry_after());
            context.note(&format!(
                "{}: {error}; trying again in {}",
                self.name,
                retry::show(delay)
            ));
            sleep(delay).await;
        }
    }

    async fn attempt(&mut self, context: &Context<'_>) -> Result<State, CopyError> {
        let has_existed = self.state != State::New || context.source.is_listed();
        let head = match context
            .source
            .client
            .send(request(context, Method::HEAD, self.url.clone()))
            .await
        {
            Err(error) if has_existed && error.exit() == Exit::NotFound => {
                self.checkpoint = None;
                return Ok(State::Gone);
            }
            head => head.map_err(CopyError::Source)?,
        };
        let tail = head.next_offset().map_err(CopyError::Source)?;
        let state = if head.closed() { State::Closed } else { State::Open };
        // A source that was re-created is compared from its beginning. Offsets sort as text on every server.
        let incarnation = head.header(headers::STREAM_INCARNATION);
        self.checkpoint
            .take_if(|at| at.source_incarnation.as_deref() != incarnation || at.source > tail);
        let is_unchanged = state == self.state && self.checkpoint.as_ref().is_some_and(|at| at.source == tail);
        // A target with a TTL is renewed for as long as its source lives.
        if is_unchanged && head.header(headers::STREAM_TTL).is_none() {
            return Ok(state);
        }
        let name = self.name.clone();
        let mut target = Target::open(context, &name, &head).await?;
        self.checkpoint
            .take_if(|at| at.target_incarnation != target.incarnation);
        if is_unchanged && self.checkpoint.is_some() {
            return Ok(state);
        }
        let copied = self.copy(context, &head, &tail, &mut target).await;
        self.reached = self.reached.max(target.position);
        self.copied_bytes += target.copied_bytes;
        copied?;
        if state == State::Closed {
            target.close().await?;
        }
        Ok(state)
    }

    /// Reads the source from the checkpoint to at least `tail`. That ends even if writers are faster than the copy.
    async fn copy(
        &mut self,
        context: &Context<'_>,
        head: &Answer,
        tail: &str,
        target: &mut Target<'_>,
    ) -> Result<(), CopyError> {
        let incarnation = head.header(headers::STREAM_INCARNATION);
        let mut offset = self.seek(head, target).await?;
        loop {
            let mut url = self.url.clone();
            url.query_pairs_mut().append_pair("offset", &offset);
            let mut read = request(context, Method::GET, url);
            if let Some(incarnation) = incarnation {
                read = read.header(headers::STREAM_INCARNATION, incarnation);
            }
            let mut page = Page::open(&context.source.client, read, target.framing)
                .await
                .map_err(CopyError::Source)?;
            let next = page.head.next_offset().map_err(CopyError::Source)?;
            let has_advanced = next != offset;
            while has_advanced && let Some(message) = page.next().await.map_err(CopyError::Source)? {
                target.push(message).await?;
            }
            target.flush().await?;
            offset = next;
            if !target.is_ahead() {
                self.checkpoint = Some(Checkpoint {
                    source: offset.clone(),
                    source_incarnation: incarnation.map(ToOwned::to_owned),
                    target: target.tail,
                    target_incarnation: target.incarnation.clone(),
                });
                if offset.as_str() >= tail {
                    return Ok(());
                }
            }
            if !has_advanced {
                return Err(if target.is_ahead() {
                    CopyError::Differs(format!("by having data after byte {}", target.position))
                } else {
                    CopyError::Source(ClientError::BadInput(format!(
                        "reads end at {offset}, before the tail {tail}"
                    )))
                });
            }
        }
    }

    /// Moves the target to the checkpoint. Returns the source's offset there.
    async fn seek(&self, head: &Answer, target: &mut Target<'_>) -> Result<String, CopyError> {
        if let Some(checkpoint) = &self.checkpoint {
            target.seek(checkpoint.target).await?;
            return Ok(checkpoint.source.clone());
        }
        let is_trimmed = target.seek(Offset::ZERO).await?;
        if is_trimmed && head.header(headers::STREAM_EARLIEST_OFFSET).is_some() {
            return Err(CopyError::Differs(
                "by an unknown distance, as both are trimmed".to_owned(),
            ));
        }
        Ok("-1".to_owned())
    }

    /// Prints the result, if the stream was copied.
    pub(super) fn report(&self, json: bool) -> Result<(), ClientError> {
        let (State::Open | State::Closed, Some(Checkpoint { source, target, .. })) = (self.state, &self.checkpoint)
        else {
            return Ok(());
        };
        let (name, bytes, closed) = (self.name.as_str(), self.copied_bytes, self.state == State::Closed);
        let value = json!({
            "stream": name, "copied_bytes": bytes, "source_offset": source, "next_offset": target.to_string(),
            "closed": closed,
        });
        let closing = if closed { ", closed" } else { "" };
        output::report(
            json,
            &value,
            &format!("{name}: {bytes} bytes copied, next offset {target}{closing}"),
        )
    }
}

/// A request to the source, which is often behind a CDN.
fn request(context: &Context<'_>, method: Method, url: Url) -> RequestBuilder {
    context
        .source
        .client
        .request(method, url)
        .header(CACHE_CONTROL, "no-cache")
}
