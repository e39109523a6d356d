//! Finds the facts about one stream, and carries out the decision.

use std::time::SystemTime;

use reqwest::StatusCode;
use weir_cluster::points::{LastSeen, Spool};
use weir_protocol::{ContentType, Lifetime, Retention, StreamName};
use weir_server::exit::Exit;

use super::RestoreStreamsArgs;
use super::choose::timestamp;
use super::compare::Messages;
use super::decide::{Facts, Outcome, Shape, Step, decide};
use super::retention::{retention_of, threat};
use super::target::{Found, Target, affects_all, created_at};
use super::write::{Write, other_limits};
use crate::client::{ClientError, FullResponse, ImportError, earliest};
use crate::format::size;

/// How often a stream is looked at again after it has changed, as after a lost response or beside another run.
const MAX_ATTEMPTS: usize = 20;

/// The downloaded bytes. Before the download, whatever needs them stays undecided.
type Spools<'a> = Option<&'a [Spool]>;

pub(super) struct Transfer<'a> {
    target: &'a Target<'a>,
    args: &'a RestoreStreamsArgs,
    pub(super) source: &'a LastSeen,
    pub(super) name: StreamName,
    /// Whether another stream of the backups gets its name.
    pub(super) is_displaced: bool,
    /// `None` while it is undecided.
    pub(super) outcome: Option<Outcome>,
    /// Why it is put aside under another name.
    pub(super) divergence: Option<String>,
    /// How much lower its offsets are than the backup's.
    pub(super) shift: u64,
    /// See [`other_limits`].
    pub(super) other_limits: Vec<String>,
    /// The limits that apply to the restored messages.
    pub(super) retention: Retention,
    /// See [`threat`].
    pub(super) threat: Option<String>,
    /// The limits from before the mistake.
    first_retention: Retention,
    /// See [`Facts::has_sequence_numbers`].
    has_sequence_numbers: bool,
    /// Saves a second look after the download.
    is_missing: bool,
    /// The outcome of a write whose response may have been lost.
    attempted: Option<Outcome>,
}

impl<'a> Transfer<'a> {
    pub(super) fn new(
        target: &'a Target<'a>,
        args: &'a RestoreStreamsArgs,
        source: &'a LastSeen,
    ) -> Result<Self, ClientError> {
        let stream = &source.backed_up.stream;
        let mut transfer = Self {
            target,
            args,
            source,
            name: args.target(stream.name())?,
            is_displaced: source.is_cut_off,
            outcome: None,
            divergence: None,
            shift: 0,
            other_limits: Vec::new(),
            retention: Retention::default(),
            threat: None,
            first_retention: source.first_retention,
            has_sequence_numbers: stream.has_sequence_numbers(),
            is_missing: false,
            attempted: None,
        };
        if args.deleted_since.is_some() {
            transfer.outcome = transfer.expired();
        }
        Ok(transfer)
    }

    pub(super) fn bytes(&self) -> u64 {
        let readable = self.source.positions();
        readable.end - readable.start
    }

    /// Whether it competes with other deleted streams of its name.
    pub(super) fn wants_name(&self) -> bool {
        self.outcome.is_none() && !self.source.is_cut_off
    }

    /// Takes the place of a later stream of its name too. A restored stream has no sequence numbers, but the same writers.
    pub(super) fn absorb(&mut self, later: &Self, longer: &'a LastSeen) {
        self.source = longer;
        self.has_sequence_numbers |= later.has_sequence_numbers;
    }

    fn expired(&self) -> Option<Outcome> {
        match self.source.backed_up.stream.lifetime_at(timestamp(SystemTime::now())) {
            Lifetime::ExpiresAt(end) if end <= timestamp(SystemTime::now()) => {
                Some(Outcome::Expired(format!("it has expired at {}", end.to_rfc3339())))
            }
            _ if self.args.deleted_since.is_some() && self.source.may_have_expired => Some(Outcome::Expired(
                "its TTL or its policy was due to remove it, according to its last point".to_owned(),
            )),
            _ => None,
        }
    }

    /// Fails only with an error that affects all streams.
    pub(super) async fn run(&mut self, spools: Spools<'_>) -> Result<(), ClientError> {
        if self.outcome.is_some() {
            return Ok(());
        }
        self.outcome = match self.settle(spools).await {
            Ok(outcome) => outcome,
            Err(ClientError::Cancelled) => None,
            Err(error) if affects_all(&error) => {
                return Err(ClientError::Incomplete {
                    summary: format!("{error}; run the same command to continue"),
                    exit: error.exit(),
                });
            }
            Err(error) => Some(Outcome::Failed(error.to_string(), error.exit())),
        };
        Ok(())
    }

    async fn settle(&mut self, spools: Spools<'_>) -> Result<Option<Outcome>, ClientError> {
        let mut outcome = self.retry(spools).await?;
        if let Some(Outcome::Diverged(reason) | Outcome::Trimmed(reason)) = &outcome
            && let Some(prefix) = self.args.diverged_to()
            && self.divergence.is_none()
        {
            self.use_diverged_name(prefix)?;
            self.divergence = Some(reason.clone());
            outcome = self.retry(spools).await?;
        }
        if outcome.as_ref().is_none_or(|outcome| outcome.exit().is_some()) {
            return Ok(outcome);
        }
        if self.retention.is_limited() && self.bytes() > 0 {
            let first_bytes = match spools {
                Some(spools) => Messages::new(spools, self.source, self.source.positions().start)?.peek_bytes()?,
                None if self.retention.bytes.is_some_and(|limit| self.bytes() >= limit) => return Ok(None),
                None => 0,
            };
            self.threat = threat(self.retention, self.first_retention, self.bytes() - first_bytes);
        }
        if !self.args.dry_run {
            self.target.unmark(&self.name).await?;
        }
        Ok(outcome)
    }

    fn use_diverged_name(&mut self, prefix: &str) -> Result<(), ClientError> {
        let mut name = format!("{prefix}{}", self.name);
        if std::mem::take(&mut self.is_displaced) {
            let created_at = self.source.backed_up.stream.incarnation().created_at;
            name.push_str(&format!("-{}", created_at.as_millis()));
        }
        if self.source.is_cut_off {
            name.push_str(&format!("-{}", self.source.positions().start));
        }
        self.name = StreamName::new(&name)
            .map_err(|error| ClientError::Argument(format!("--diverged-to gives the name {name:?}: {error}")))?;
        self.attempted = None;
        self.other_limits.clear();
        Ok(())
    }

    async fn retry(&mut self, spools: Spools<'_>) -> Result<Option<Outcome>, ClientError> {
        let mut last_error = ClientError::Incomplete {
            summary: "it keeps changing; check whether another command is restoring it from a different point"
                .to_owned(),
            exit: Exit::Conflict,
        };
        for _ in 0..MAX_ATTEMPTS {
            match self.attempt(spools).await {
                Ok(found @ Some(Outcome::Unchanged | Outcome::Grown(_))) => return Ok(self.attempted.take().or(found)),
                Ok(outcome) => return Ok(outcome),
                Err(ImportError::Raced) => {}
                Err(ImportError::Failed(error)) => match error.status() {
                    // A conflict that a second look at the stream does not explain is a refusal to complete it.
                    Some(StatusCode::CONFLICT) if last_error.status() == error.status() => {
                        return Ok(Some(Outcome::Diverged(format!("it cannot be completed: {error}"))));
                    }
                    Some(StatusCode::CONFLICT | StatusCode::GONE | StatusCode::NOT_FOUND) => last_error = error,
                    _ => return Err(error),
                },
            }
        }
        Err(last_error)
    }

    async fn attempt(&mut self, spools: Spools<'_>) -> Result<Option<Outcome>, ImportError> {
        self.shift = 0;
        self.retention = Retention::default();
        if self.source.is_cut_off && self.is_displaced {
            let bytes = size(self.bytes());
            let reason =
                format!("it was trimmed, and {bytes} of an earlier point cannot be joined to its later messages");
            return Ok(Some(Outcome::Trimmed(reason)));
        }
        let found = if std::mem::take(&mut self.is_missing) {
            Found::Nothing
        } else {
            self.target.find(&self.name).await?
        };
        match found {
            Found::Stream(head) => self.reconcile(&head, spools).await,
            Found::Nothing if self.expired().is_some() => Ok(self.expired()),
            Found::Nothing => {
                self.is_missing = spools.is_none();
                self.retention = self.target.retention_for(&self.source.backed_up.stream, &self.name);
                self.write(None, self.source.positions().start, spools).await
            }
            Found::Held => match self.target.wait_for_release(&self.name).await? {
                Some(forks) => Ok(Some(Outcome::Diverged(format!(
                    "it is deleted, but its forks still hold its name ({forks}): delete them first, or \
                     restore the stream under another name"
                )))),
                None => Err(ImportError::Raced),
            },
        }
    }

    async fn reconcile(&mut self, head: &FullResponse, spools: Spools<'_>) -> Result<Option<Outcome>, ImportError> {
        let incarnation = head
            .incarnation()
            .ok_or(ClientError::NoStreamServer("Stream-Incarnation"))?;
        let mut facts = self.facts(head)?;
        loop {
            match decide(&facts) {
                Step::Compare { positions, shift } => {
                    self.require_bytes()?;
                    let Some(spools) = spools else { return Ok(None) };
                    let messages = Messages::new(spools, self.source, positions.start)?;
                    let own = positions.start - shift..positions.end - shift;
                    let difference = messages.first_difference(self.target.client, &self.name, incarnation, own);
                    facts.differences.push(difference.await?);
                }
                Step::Complete { from, shift } => {
                    self.shift = shift;
                    self.retention = retention_of(head);
                    self.other_limits = other_limits(head, &self.source.backed_up.stream);
                    return self.write(Some(head), from, spools).await;
                }
                Step::Done { outcome, shift } => {
                    self.shift = shift;
                    // An earlier run may have restored it, and a repetition must not hide its limits.
                    if matches!(outcome, Outcome::Unchanged | Outcome::Grown(_)) && !facts.is_original {
                        self.retention = retention_of(head);
                    }
                    return Ok(Some(outcome));
                }
            }
        }
    }

    fn facts(&self, head: &FullResponse) -> Result<Facts, ClientError> {
        let stream = &self.source.backed_up.stream;
        let content_type = head.content_type().and_then(|text| ContentType::parse(&text).ok());
        let is_original = self.name == *stream.name() && created_at(head) == Some(stream.incarnation().created_at);
        let incarnation = self
            .source
            .backed_up
            .incarnation
            .map(|incarnation| incarnation.to_string());
        let is_same_incarnation = is_original && incarnation.as_deref() == head.incarnation();
        Ok(Facts {
            wanted: Shape {
                readable: self.source.positions(),
                is_closed: stream.is_closed(),
            },
            existing: Shape {
                readable: earliest(head).position()..head.next_position()?,
                is_closed: head.closed(),
            },
            routine_start: match self.args.deleted_since {
                Some(_) => self.source.routine_start(retention_of(head), head.next_position()?),
                None => 0,
            },
            has_other_type: !content_type.is_some_and(|own| own.same_media_type(stream.content_type())),
            is_original,
            has_same_bytes: is_same_incarnation && !self.target.may_have_lost_data(stream),
            is_marked: self.target.mark_of(&self.name).is_some(),
            has_sequence_numbers: self.name == *stream.name() && self.has_sequence_numbers,
            differences: Vec::new(),
        })
    }

    fn require_bytes(&self) -> Result<(), ClientError> {
        if self.source.backed_up.is_complete() {
            return Ok(());
        }
        Err(ClientError::BadInput(
            "the backup lacks the source of this fork; try another point".to_owned(),
        ))
    }

    async fn write(
        &mut self,
        existing: Option<&FullResponse>,
        from: u64,
        spools: Spools<'_>,
    ) -> Result<Option<Outcome>, ImportError> {
        if self.is_displaced {
            let reason = "it was deleted more than once, and the first stream gets the name";
            return Ok(Some(Outcome::Diverged(reason.to_owned())));
        }
        self.require_bytes()?;
        let write = Write {
            target: self.target,
            source: self.source,
            name: &self.name,
            incarnation: existing.and_then(FullResponse::incarnation),
            tail: existing.map_or(Ok(0), FullResponse::next_position)?,
            from,
            shift: self.shift,
        };
        let outcome = match existing {
            Some(_) => Outcome::Completed,
            None => Outcome::Created,
        };
        if !self.args.dry_run {
            let Some(spools) = spools else { return Ok(None) };
            self.attempted = Some(outcome.clone());
            write.run(spools).await?;
        }
        Ok(Some(outcome))
    }
}
