//! Creates one stream, or finishes one that an interrupted run has begun.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use reqwest::header::{CONTENT_TYPE, IF_NONE_MATCH};
use reqwest::{Method, RequestBuilder, StatusCode};
use weir_cluster::points::{BackedUpStream, Spool};
use weir_protocol::{Lifetime, StreamName, headers};
use weir_server::exit::Exit;

use super::batch::{Batch, Batches};
use super::compare::{Existing, offset};
use super::mark::Mark;
use crate::client::{Client, ClientError, FullResponse, in_incarnation, send_with_retries};

/// How long a request is retried while the cluster is unavailable.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(30);

/// How often a stream is looked at again after a precondition has failed, as after a lost response or beside another run.
const MAX_ATTEMPTS: usize = 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It was missing or unfinished.
    Created,
    Unchanged,
    /// It has all that the backup has, and more.
    Grown(String),
    /// Its expiry time has passed.
    Expired(String),
    /// It lacks something that the backup has.
    Different(String),
    Failed(String, Exit),
}

impl Outcome {
    pub(super) const KINDS: [&str; 6] = ["created", "unchanged", "grown", "expired", "different", "failed"];

    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Unchanged => "unchanged",
            Self::Grown(_) => "grown",
            Self::Expired(_) => "expired",
            Self::Different(_) => "different",
            Self::Failed(..) => "failed",
        }
    }

    pub(super) fn reason(&self) -> Option<&str> {
        match self {
            Self::Created | Self::Unchanged => None,
            Self::Grown(reason) | Self::Expired(reason) | Self::Different(reason) | Self::Failed(reason, _) => {
                Some(reason)
            }
        }
    }

    /// The code with which the command fails because of it.
    pub(super) fn exit(&self) -> Option<Exit> {
        match self {
            Self::Different(_) => Some(Exit::Conflict),
            Self::Failed(_, exit) => Some(*exit),
            _ => None,
        }
    }
}

pub(super) fn spool_failed(cause: io::Error) -> ClientError {
    ClientError::BadInput(format!("its downloaded messages cannot be read: {cause}"))
}

/// What a name in the cluster stands for.
enum Found {
    Nothing,
    Stream(Box<Existing>),
    /// The stream's bytes do not matter.
    Decided(Outcome),
}

/// The cluster that gets the streams.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) client: &'a Client,
    pub(super) max_body_bytes: usize,
    pub(super) dry_run: bool,
    /// The streams of which its cold tier has lost data. `None` if it cannot tell.
    pub(super) lost_streams: Option<&'a BTreeSet<String>>,
}

pub(super) struct Transfer<'a> {
    target: Target<'a>,
    pub(super) source: &'a BackedUpStream,
    pub(super) name: StreamName,
    /// `None` while it is undecided.
    pub(super) outcome: Option<Outcome>,
    is_missing: bool,
}

impl<'a> Transfer<'a> {
    pub(super) fn new(target: Target<'a>, source: &'a BackedUpStream, name: StreamName) -> Self {
        Self {
            target,
            source,
            name,
            outcome: None,
            is_missing: false,
        }
    }

    /// Decides what needs no bytes of the backup. Fails only with an error that affects all streams.
    pub(super) async fn examine(&mut self) -> Result<(), ClientError> {
        match self.find().await {
            Ok(Found::Decided(outcome)) => self.outcome = Some(outcome),
            Ok(Found::Nothing) if self.target.dry_run => self.outcome = Some(Outcome::Created),
            Ok(Found::Nothing) => self.is_missing = true,
            Ok(Found::Stream(_)) => {}
            Err(error) => self.fail(error)?,
        }
        Ok(())
    }

    /// Decides the rest. Fails only with an error that affects all streams.
    pub(super) async fn finish(&mut self, spool: &Spool) -> Result<(), ClientError> {
        if self.outcome.is_some() {
            return Ok(());
        }
        let mut attempts = 1;
        let result = loop {
            match self.attempt(spool).await {
                Err(error) if is_race(&error) && attempts < MAX_ATTEMPTS => attempts += 1,
                result => break result,
            }
        };
        match result {
            // An attempt whose response was lost has created it.
            Ok(Outcome::Unchanged) if attempts > 1 => self.outcome = Some(Outcome::Created),
            Ok(outcome) => self.outcome = Some(outcome),
            Err(error) => self.fail(error)?,
        }
        Ok(())
    }

    fn fail(&mut self, error: ClientError) -> Result<(), ClientError> {
        let affects_all = match error.status() {
            Some(StatusCode::UNAUTHORIZED) => true,
            // One stream may be damaged, or above a quota.
            Some(StatusCode::INTERNAL_SERVER_ERROR | StatusCode::INSUFFICIENT_STORAGE) => false,
            _ => error.is_transient(),
        };
        if affects_all {
            return Err(ClientError::Incomplete {
                summary: format!("{error}; the same command continues"),
                exit: error.exit(),
            });
        }
        self.outcome = Some(Outcome::Failed(error.to_string(), error.exit()));
        Ok(())
    }

    async fn send(&self, request: impl Fn() -> RequestBuilder) -> Result<FullResponse, ClientError> {
        send_with_retries(self.target.client, RETRY_TIME, request).await
    }

    /// Only a read shows that such a stream has its bytes. A fork may have inherited any loss.
    fn may_have_lost_data(&self) -> bool {
        let is_fork = self.source.stream.source().is_some();
        let is_affected = |lost: &BTreeSet<String>| lost.contains(self.name.as_str()) || (is_fork && !lost.is_empty());
        self.target.lost_streams.is_none_or(is_affected)
    }

    async fn find(&self) -> Result<Found, ClientError> {
        let source = &self.source.stream;
        let found = match self.send(|| self.target.client.stream(Method::HEAD, &self.name)).await {
            Ok(head) => Found::Stream(Box::new(Existing::new(head, source)?)),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Found::Nothing,
            Err(error) if error.status() == Some(StatusCode::GONE) => Found::Decided(Outcome::Different(
                "it is deleted, but its forks still hold its name".to_owned(),
            )),
            Err(error) => return Err(error),
        };
        let incarnation = self.source.incarnation.map(|incarnation| incarnation.to_string());
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let outcome = match (&found, source.lifetime()) {
            (Found::Stream(existing), _) if !existing.has_type_of(source) => {
                Outcome::Different("it has another content type".to_owned())
            }
            // Within an incarnation, the same positions have the same bytes.
            (Found::Stream(existing), _)
                if !self.may_have_lost_data()
                    && self.name == *source.name()
                    && incarnation.as_ref() == Some(&existing.incarnation) =>
            {
                existing.compare_ends(source)
            }
            (Found::Nothing, Lifetime::ExpiresAt(end)) if u128::from(end.as_millis()) <= now_ms => {
                Outcome::Expired(format!("it has expired at {}", end.to_rfc3339()))
            }
            (Found::Nothing | Found::Stream(_), _) if !self.source.is_complete() => Outcome::Failed(
                "the backup lacks the source of this fork; try a later point".to_owned(),
                Exit::Failed,
            ),
            _ => return Ok(found),
        };
        Ok(Found::Decided(outcome))
    }

    async fn attempt(&mut self, spool: &Spool) -> Result<Outcome, ClientError> {
        let found = if std::mem::take(&mut self.is_missing) {
            Found::Nothing
        } else {
            self.find().await?
        };
        let source = &self.source.stream;
        let is_json = source.content_type().is_json();
        let mut batches = Batches::new(
            spool.messages(self.source),
            is_json,
            self.target.max_body_bytes,
            self.snapshot(),
        );
        let incarnation = match found {
            Found::Decided(outcome) => return Ok(outcome),
            Found::Nothing if self.target.dry_run => return Ok(Outcome::Created),
            Found::Nothing => self.create(&mut batches).await?,
            Found::Stream(existing) => {
                let messages = spool.messages(self.source);
                if let Some(position) = existing
                    .first_difference(self.target.client, &self.name, source, messages)
                    .await?
                {
                    return Ok(Outcome::Different(format!(
                        "it has other messages from byte {position} on"
                    )));
                }
                let outcome = existing.compare_ends(source);
                if existing.is_original || !self.mark().exists().await? {
                    return Ok(outcome);
                }
                if outcome.exit().is_none() {
                    self.unmark().await?;
                    return Ok(outcome);
                }
                if existing.is_closed() || !self.skip_finished_batches(&existing, &mut batches)? {
                    let reason =
                        "an interrupted run has begun it, and it was closed or changed since: delete it, and repeat";
                    return Ok(Outcome::Different(reason.to_owned()));
                }
                existing.incarnation
            }
        };
        while !self.target.dry_run
            && let Some(batch) = batches.next().map_err(spool_failed)?
        {
            self.send(|| self.append(&batch, &incarnation)).await?;
            if batch.is_last {
                self.unmark().await?;
            }
        }
        Ok(Outcome::Created)
    }

    fn mark(&self) -> Mark<'_> {
        Mark::of_stream(self.target.client, &self.name)
    }

    async fn unmark(&self) -> Result<(), ClientError> {
        if !self.target.dry_run {
            self.mark().delete().await?;
        }
        Ok(())
    }

    /// The position of the snapshot in the new stream.
    fn snapshot(&self) -> Option<u64> {
        let source = &self.source.stream;
        source.snapshot()?.checked_sub(source.readable().start)
    }

    /// Skips the batches that a stream with the backup's first bytes has. Returns whether it ends where one of them does.
    fn skip_finished_batches(
        &self,
        existing: &Existing,
        batches: &mut Batches<impl Iterator<Item = io::Result<Bytes>>>,
    ) -> Result<bool, ClientError> {
        let wanted = self.source.stream.readable();
        let is_beginning = existing.readable.start == wanted.start && existing.readable.end < wanted.end;
        if !is_beginning {
            return Ok(false);
        }
        let end = existing.readable.end - wanted.start;
        while let Some(batch) = batches.next().map_err(spool_failed)? {
            if batch.positions.end >= end {
                return Ok(batch.positions.end == end);
            }
        }
        Ok(false)
    }

    /// Creates the stream with its first batch, and returns its incarnation.
    async fn create(
        &self,
        batches: &mut Batches<impl Iterator<Item = io::Result<Bytes>>>,
    ) -> Result<String, ClientError> {
        let source = &self.source.stream;
        let batch = batches.next().map_err(spool_failed)?;
        let has_steps = batch.as_ref().is_some_and(|batch| !batch.is_last);
        if has_steps {
            self.mark().create().await?;
        }
        let retention = source.own_retention();
        let mut settings = vec![
            (
                headers::WEIR_RETAIN_BYTES,
                retention.bytes.map(|bytes| bytes.to_string()),
            ),
            (
                headers::WEIR_RETAIN_SECONDS,
                retention.seconds.map(|seconds| seconds.to_string()),
            ),
        ];
        match source.lifetime() {
            Lifetime::Forever => {}
            Lifetime::Ttl(seconds) => settings.push((headers::STREAM_TTL, Some(seconds.to_string()))),
            Lifetime::ExpiresAt(end) => settings.push((headers::STREAM_EXPIRES_AT, Some(end.to_rfc3339()))),
        }
        if !source.is_closed() {
            settings.push((
                headers::WEIR_WRITER_TIMEOUT,
                source.writer_timeout().map(|seconds| seconds.to_string()),
            ));
        }
        let request = || {
            let mut request = self.write(Method::PUT, batch.as_ref()).header(IF_NONE_MATCH, "*");
            for (name, value) in &settings {
                if let Some(value) = value {
                    request = request.header(*name, value);
                }
            }
            request
        };
        let created = match self.send(request).await {
            Err(error) if has_steps && is_refusal(&error) => {
                self.unmark().await?;
                return Err(error);
            }
            created => created?,
        };
        let incarnation = created
            .incarnation()
            .ok_or(ClientError::NoStreamServer("Stream-Incarnation"))?;
        Ok(incarnation.to_owned())
    }

    fn append(&self, batch: &Batch, incarnation: &str) -> RequestBuilder {
        let mut request = self.write(Method::POST, Some(batch));
        if self.snapshot() == Some(batch.positions.start) {
            request = request.header(headers::WEIR_SNAPSHOT, "true");
        }
        let request = request.header(headers::STREAM_EXPECTED_OFFSET, offset(batch.positions.start));
        in_incarnation(request, Some(incarnation))
    }

    fn write(&self, method: Method, batch: Option<&Batch>) -> RequestBuilder {
        let source = &self.source.stream;
        let mut request = self.target.client.stream(method, &self.name);
        request = request.header(CONTENT_TYPE, source.content_type().as_str());
        let Some(batch) = batch else { return request };
        if batch.is_last && source.is_closed() {
            request = request.header(headers::STREAM_CLOSED, "true");
        }
        batch.add_to(request)
    }
}

/// Whether a create has certainly had no effect, and no other run's has.
fn is_refusal(error: &ClientError) -> bool {
    let is_final = |status: StatusCode| status.is_client_error() || status == StatusCode::INSUFFICIENT_STORAGE;
    error.status().is_some_and(is_final) && !is_race(error)
}

/// Whether the stream has changed during an attempt, perhaps by that attempt's own request.
fn is_race(error: &ClientError) -> bool {
    matches!(
        error.status(),
        Some(StatusCode::PRECONDITION_FAILED | StatusCode::CONFLICT | StatusCode::GONE)
    )
}
