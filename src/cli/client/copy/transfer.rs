//! Brings one target stream up to date with its source.

use bytes::BytesMut;
use reqwest::{Method, Url};
use serde_json::json;
use tokio::time::sleep;
use weir_protocol::name::STREAM_ROOT;
use weir_protocol::{Offset, StreamName, headers};
use weir_server::exit::Exit;

use super::Context;
use super::error::CopyError;
use super::page::Page;
use super::proof::{self, Checkpoint};
use super::source::name_in;
use super::target::{Target, earliest, ttl_may_count_down};
use super::whole;
use crate::client::error::ClientError;
use crate::client::http::{FullResponse, in_incarnation};
use crate::client::output;
use crate::client::retry::Retries;
use crate::format::{duration, size};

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

/// What a pass does with each stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Copies what is new, and leaves the target of an unchanged source alone.
    Poll,
    /// Also checks every target.
    Full,
    /// Checks that what was copied is still the whole source.
    Proof,
}

pub(super) struct Transfer {
    pub(super) url: Url,
    name: StreamName,
    pub(super) state: State,
    checkpoint: Option<Checkpoint>,
    /// The furthest position of any attempt. Retries continue while it grows.
    furthest_position: u64,
    /// Whether the source has reported an incarnation. Only Weir does.
    is_weir: bool,
    copied_bytes: u64,
    /// How much of the source the target has lost to trims.
    pub(super) trimmed_bytes: u64,
    /// Why the state is [`State::Failed`].
    error: Option<String>,
}

impl Transfer {
    pub(super) fn new(url: Url, name: StreamName) -> Self {
        Self {
            url,
            name,
            state: State::New,
            checkpoint: None,
            furthest_position: 0,
            is_weir: false,
            copied_bytes: 0,
            trimmed_bytes: 0,
            error: None,
        }
    }

    /// Makes one pass. A failure of this stream alone is reported and kept in `state`.
    pub(super) async fn run(&mut self, context: &Context<'_>, pass: Pass) -> Result<(), CopyError> {
        if matches!(self.state, State::Failed(_)) {
            return Ok(());
        }
        let state = match self.retry(context, pass).await {
            Ok(state) => state,
            Err(error) if error.affects_all() => return Err(error),
            Err(error) => {
                context.note(&format!("{}: {error}", self.name));
                self.error = Some(error.to_string());
                State::Failed(error.exit())
            }
        };
        if state == State::Gone && self.state != State::Gone {
            context.note(&format!("{}: the source is gone; the target stays as it is", self.name));
        }
        if self.state == State::New {
            context.streams_done.update(|count| count + 1);
        }
        self.state = state;
        Ok(())
    }

    async fn retry(&mut self, context: &Context<'_>, pass: Pass) -> Result<State, CopyError> {
        let mut retries = Retries::new(context.args.retry_for);
        loop {
            let furthest_position = self.furthest_position;
            let outcome = match pass {
                Pass::Poll | Pass::Full => self.attempt(context, pass).await,
                Pass::Proof => self.prove(context).await,
            };
            let error = match outcome {
                Err(error) if error.is_transient() && !matches!(error, CopyError::Retried(_)) => error,
                outcome => return outcome,
            };
            if self.furthest_position > furthest_position {
                retries = Retries::new(context.args.retry_for);
            }
            let Some(delay) = retries.next_delay(error.retry_after()) else {
                return Err(error);
            };
            context.note(&format!("{}: {error}; retrying in {}", self.name, duration(delay)));
            sleep(delay).await;
        }
    }

    /// Whether the source counts as gone only because of a 404, which a proxy without a route also sends.
    pub(super) fn may_be_unrouted(&self) -> bool {
        self.state == State::Gone && !self.is_weir
    }

    /// The source's metadata; `None` if it has existed and is gone.
    async fn head(&mut self, context: &Context<'_>, pass: Pass) -> Result<Option<FullResponse>, CopyError> {
        let source = &context.source;
        let has_existed = self.state != State::New || source.is_listed();
        self.is_weir |= source.is_listed();
        let error = match source.client.send(source.request(Method::HEAD, self.url.clone())).await {
            Ok(head) => {
                self.is_weir |= head.incarnation().is_some();
                return Ok(Some(head));
            }
            Err(error) if has_existed && error.exit() == Exit::NotFound => error,
            Err(error) => return Err(CopyError::Source(error)),
        };
        if !self.is_weir || (self.state == State::Gone && pass == Pass::Poll) {
            return Ok(None);
        }
        // Only a body shows that Weir itself has responded.
        let mut url = self.url.clone();
        url.query_pairs_mut().append_pair("offset", "now");
        match source.client.send(source.request(Method::GET, url)).await {
            Err(gone)
                if gone.exit() == Exit::NotFound && gone.code().is_some_and(|code| code.starts_with("stream-")) =>
            {
                Ok(None)
            }
            Err(other) if other.is_transient() => Err(CopyError::Source(other)),
            // It may have been created again meanwhile.
            _ => match source.client.send(source.request(Method::HEAD, self.url.clone())).await {
                Ok(head) => Ok(Some(head)),
                Err(_) => Err(CopyError::Source(error.and(
                    "this response did not come from Weir: check the proxy in front of the source",
                ))),
            },
        }
    }

    async fn prove(&mut self, context: &Context<'_>) -> Result<State, CopyError> {
        let source = self.head(context, Pass::Proof).await?;
        let Some(checkpoint) = &self.checkpoint else {
            return match source {
                Some(_) => Err(CopyError::Outdated("the source was created after the last pass")),
                None => Ok(State::Gone),
            };
        };
        let request = context.target.stream(Method::HEAD, &self.name);
        let target = match context.target.send(request).await {
            // A copy expires with its source.
            Err(error) if error.exit() == Exit::NotFound && source.is_none() => {
                self.checkpoint = None;
                return Ok(State::Gone);
            }
            Err(error) if error.exit() == Exit::NotFound => return Err(proof::TARGET_REPLACED),
            head => head.map_err(CopyError::Target)?,
        };
        let gaps = checkpoint.compare(self.state == State::Closed, source.as_ref(), &target)?;
        if gaps.source_has_grown {
            // A cut-over needs the source's end, while a single pass promises only what there was at its start.
            if context.args.follow {
                return Err(CopyError::Outdated(
                    "the source was written to after the last pass; stop its writers",
                ));
            }
            context.note(&format!(
                "{}: the source is still being written to, and is copied up to {}",
                self.name, checkpoint.source
            ));
        }
        if source.is_none() {
            self.checkpoint = None;
            return Ok(State::Gone);
        }
        if gaps.target_has_grown {
            self.state = match self.attempt(context, Pass::Full).await? {
                State::Gone => {
                    return Err(CopyError::Outdated(
                        "the source is gone, so the end of the target could not be compared with it",
                    ));
                }
                state => state,
            };
        }
        self.trimmed_bytes = gaps.trimmed_bytes;
        if gaps.trimmed_bytes > 0 {
            context.note(&format!(
                "{}: the target is trimmed, and lacks the first {} of the source",
                self.name,
                size(gaps.trimmed_bytes)
            ));
        }
        Ok(self.state)
    }

    /// Renews the source's TTL with a read, and repeats the HEAD. Another server may report the remaining time, but the
    /// target needs the full TTL.
    async fn renew(&self, context: &Context<'_>, head: FullResponse) -> Result<FullResponse, CopyError> {
        if !ttl_may_count_down(&head) {
            return Ok(head);
        }
        let source = &context.source;
        let tail = head.next_offset().map_err(CopyError::Source)?;
        let mut url = self.url.clone();
        url.query_pairs_mut().append_pair("offset", &tail);
        let read = source.client.begin(source.request(Method::GET, url)).await;
        read.map(drop).map_err(CopyError::Source)?;
        let renewed = source.client.send(source.request(Method::HEAD, self.url.clone()));
        renewed.await.map_err(CopyError::Source)
    }

    async fn attempt(&mut self, context: &Context<'_>, pass: Pass) -> Result<State, CopyError> {
        let Some(mut head) = self.head(context, pass).await? else {
            self.checkpoint = None;
            return Ok(State::Gone);
        };
        if self.checkpoint.is_none() {
            head = self.renew(context, head).await?;
        }
        let tail = head.next_offset().map_err(CopyError::Source)?;
        let state = if head.closed() { State::Closed } else { State::Open };
        // A source that was re-created is compared from its beginning. Offsets sort as text on every server.
        let incarnation = head.incarnation();
        if let Some(checkpoint) = &self.checkpoint
            && (checkpoint.source_incarnation.as_deref() != incarnation || checkpoint.source > tail)
        {
            self.checkpoint = None;
        }
        let is_unchanged = state == self.state && self.checkpoint.as_ref().is_some_and(|at| at.source == tail);
        // A target with a TTL is renewed for as long as its source lives.
        if pass == Pass::Poll && is_unchanged && head.header(headers::STREAM_TTL).is_none() {
            return Ok(state);
        }
        let name = self.name.clone();
        if self.checkpoint.is_none()
            && let Some(checkpoint) = whole::import(context, &self.url, &head, &name).await
        {
            self.copied_bytes += checkpoint.target.position();
            self.checkpoint = Some(checkpoint);
            return Ok(state);
        }
        let mut target = Target::open(context, &name, &head).await?;
        // Behind a proxy, the path may not contain the source's name.
        let may_have_name =
            !self.url.path().contains(STREAM_ROOT) || name_in(self.url.path()).is_ok_and(|source| source == name);
        if incarnation == Some(&target.incarnation) && may_have_name {
            return Err(CopyError::Same);
        }
        if let Some(checkpoint) = &self.checkpoint
            && (checkpoint.target_incarnation != target.incarnation || checkpoint.target > target.tail)
        {
            self.checkpoint = None;
        }
        if is_unchanged && self.checkpoint.as_ref().is_some_and(|at| at.target == target.tail) {
            return Ok(state);
        }
        let copied = self.copy(context, &head, &tail, &mut target).await;
        self.furthest_position = self.furthest_position.max(target.position);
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
        head: &FullResponse,
        tail: &str,
        target: &mut Target<'_>,
    ) -> Result<(), CopyError> {
        let incarnation = head.incarnation();
        let (mut source_start, mut offset, position) = match &self.checkpoint {
            Some(checkpoint) => (checkpoint.source_start, checkpoint.source.clone(), checkpoint.target),
            None => (Offset::ZERO, "-1".to_owned(), Offset::ZERO),
        };
        target.seek(position).await?;
        let mut is_aligned = position > Offset::ZERO;
        let mut unfinished = BytesMut::new();
        loop {
            let mut url = self.url.clone();
            url.query_pairs_mut().append_pair("offset", &offset);
            let read = in_incarnation(context.source.request(Method::GET, url), incarnation);
            let mut page = Page::open(&context.source.client, read, target.framing)
                .await
                .map_err(CopyError::Source)?;
            page.begin_with(unfinished);
            if !is_aligned {
                is_aligned = true;
                // Not the HEAD's offset: retention may have moved it since.
                let origin = page.head.header(headers::STREAM_EARLIEST_OFFSET);
                source_start = earliest(&page.head);
                // Streams of different names may have the same incarnation.
                let source = format!("{}-{}", self.url.path(), incarnation.unwrap_or_default());
                target.align(&source, origin).await?;
            }
            let next = page.head.next_offset().map_err(CopyError::Source)?;
            let has_advanced = next != offset;
            while has_advanced && let Some(message) = page.next().await.map_err(CopyError::Source)? {
                target.push(message).await?;
            }
            target.flush().await?;
            offset = next;
            unfinished = page.into_unfinished();
            if !target.is_ahead() && unfinished.is_empty() {
                self.checkpoint = Some(Checkpoint {
                    source: offset.clone(),
                    source_start,
                    source_incarnation: incarnation.map(ToOwned::to_owned),
                    target: target.tail,
                    target_incarnation: target.incarnation.clone(),
                });
                if offset.as_str() >= tail {
                    return Ok(());
                }
            }
            if !has_advanced {
                let error = if target.is_ahead() {
                    CopyError::Differs(format!("because it has extra data after byte {}", target.position))
                } else if !unfinished.is_empty() {
                    CopyError::Source(ClientError::BadInput(format!(
                        "reads end at {offset}, within a message"
                    )))
                } else {
                    CopyError::Source(ClientError::BadInput(format!(
                        "reads end at {offset}, before the tail {tail}"
                    )))
                };
                return Err(error);
            }
        }
    }

    /// Prints the result of a stream that was copied. JSON output also covers streams that failed, or that `abort`
    /// left unverified.
    pub(super) fn report(&self, json: bool, abort: Option<&str>) -> Result<(), ClientError> {
        let name = self.name.as_str();
        let bytes = self.copied_bytes;
        let closed = self.state == State::Closed;
        if let Some(error) = self.error.as_deref().or(abort) {
            let value = json!({ "stream": name, "copied_bytes": bytes, "error": error });
            if json {
                output::report(true, &value, "")?;
            }
            return Ok(());
        }
        let Some(Checkpoint { source, target, .. }) = &self.checkpoint else {
            let value = json!({ "stream": name, "copied_bytes": bytes, "gone": true });
            if json {
                output::report(true, &value, "")?;
            }
            return Ok(());
        };
        let value = json!({
            "stream": name, "copied_bytes": bytes, "source_offset": source, "next_offset": target.to_string(),
            "closed": closed, "trimmed_bytes": self.trimmed_bytes,
        });
        let closing = if closed { ", closed" } else { "" };
        let text = format!("{name}: {} copied, next offset {target}{closing}", size(bytes));
        output::report(json, &value, &text)
    }
}
