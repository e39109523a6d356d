//! Prints a summary and what needs attention, and chooses the exit code.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde_json::{Value, json};
use weir_cluster::points::LastSeen;
use weir_protocol::{Lifetime, StreamName};
use weir_server::exit::Exit;
use weir_server::text::shown_lines;

use super::super::backups;
use super::RestoreStreamsArgs;
use super::choose::timestamp;
use super::choose::{Choice, Later, name_of, show};
use super::decide::Outcome;
use super::transfer::Transfer;
use crate::client::{ClientError, print_stderr, report};
use crate::format::{count, size};

/// How many lines of each kind the text has.
const MAX_LINES: usize = 10;

pub(super) struct Report<'a> {
    pub(super) args: &'a RestoreStreamsArgs,
    pub(super) choice: &'a Choice,
    pub(super) transfers: &'a [Transfer<'a>],
    pub(super) later: &'a Later,
    /// The time of the cluster's last recovery.
    pub(super) recovered_at: Option<SystemTime>,
    /// Why the cluster's policies are unknown.
    pub(super) policies_error: Option<&'a ClientError>,
    /// The given names that no point has.
    pub(super) not_found: Vec<&'a String>,
}

fn truncated(mut lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut shown = Vec::from_iter(lines.by_ref().take(MAX_LINES));
    let rest = lines.count();
    if rest > 0 {
        shown.push(format!("and {rest} more, which the JSON output lists"));
    }
    shown
}

/// What is special about the completion of an existing stream.
fn side_effects(transfer: &Transfer<'_>) -> String {
    let mut effects = Vec::new();
    if transfer.source.backed_up.stream.is_closed() {
        effects.push("completing it also closes it, as the backup's stream is closed".to_owned());
    }
    if !transfer.other_limits.is_empty() {
        let limits = transfer.other_limits.join(", ");
        effects.push(format!(
            "it keeps its present limits ({limits}), which may drop the messages again"
        ));
    }
    effects.join("; ")
}

/// The time up to which the stream's backup has every write, if that is known.
fn data_until(transfer: &Transfer<'_>) -> Option<SystemTime> {
    (!transfer.source.is_of_survivors).then_some(transfer.source.begun_at)
}

impl Report<'_> {
    /// Fails if the cluster may still lack any of the data.
    pub(super) fn print(&self, json: bool) -> Result<(), ClientError> {
        let lines = [self.stream_notes(), self.summary()].concat();
        let printed = report(json, &self.json(), &shown_lines(&lines.join("\n")));
        self.warn();
        match self.failure() {
            Some((summary, exit)) => Err(ClientError::Incomplete { summary, exit }),
            None => printed,
        }
    }

    fn decided(&self) -> impl Iterator<Item = (&Transfer<'_>, &Outcome)> {
        self.transfers
            .iter()
            .filter_map(|transfer| Some((transfer, transfer.outcome.as_ref()?)))
    }

    fn total(&self, is_counted: impl Fn(&Outcome) -> bool) -> u64 {
        self.decided().filter(|(_, outcome)| is_counted(outcome)).count() as u64
    }

    fn not_deleted(&self) -> usize {
        self.choice.known.len() - BTreeSet::from_iter(self.choice.streams.iter().map(name_of)).len()
    }

    fn unfinished(&self) -> impl Iterator<Item = &StreamName> {
        let sources = self.transfers.iter().map(|transfer| transfer.source);
        let unfinished = sources.filter(|source| self.choice.was_unfinished(source));
        unfinished.map(name_of).chain(&self.choice.marked)
    }

    fn point_of(&self, transfer: &Transfer<'_>) -> String {
        show(self.choice.times[transfer.source.backup])
    }

    /// The point that has the stream's first messages.
    fn first_point_of(&self, transfer: &Transfer<'_>) -> String {
        show(self.choice.times[transfer.source.first().backup])
    }

    /// Each stream whose routine trims are not undone, with the point that has the first of those messages.
    fn routinely_trimmed(&self) -> impl Iterator<Item = (&str, String)> {
        let streams = self.choice.routinely_trimmed.iter();
        streams.map(|(name, backup)| (name.as_str(), show(self.choice.times[*backup])))
    }

    fn json(&self) -> Value {
        let describe = |(transfer, outcome): (&Transfer<'_>, &Outcome)| {
            json!({
                "stream": transfer.name.as_str(), "source": name_of(transfer.source).as_str(), "result": outcome.kind(),
                "reason": outcome.reason(), "bytes": transfer.bytes(), "offset_shift": transfer.shift,
                "completed": *outcome == Outcome::Completed, "diverged": transfer.divergence,
                "other_limits": transfer.other_limits,
                "trimmed_bytes": transfer.source.positions().start, "first_at": self.first_point_of(transfer),
                "retain_bytes": transfer.retention.bytes, "retain_seconds": transfer.retention.seconds,
                "will_be_trimmed": transfer.threat,
                "at": self.point_of(transfer), "data_until": data_until(transfer).map(show),
            })
        };
        let mut value = json!({
            "backup": backups::describe_selected(&self.choice.backup),
            "dry_run": self.args.dry_run,
            "streams": Vec::from_iter(self.decided().map(describe)),
            "not_found": self.not_found,
            "unfinished": Vec::from_iter(self.unfinished().map(StreamName::as_str)),
        });
        if self.args.deleted_since.is_some() {
            value["not_deleted"] = json!(self.not_deleted());
            let trimmed = self
                .routinely_trimmed()
                .map(|(stream, at)| json!({ "stream": stream, "at": at }));
            value["routinely_trimmed"] = trimmed.collect();
            value["never_backed_up"] = json!(self.choice.never_backed_up);
            value["gaps"] = json!(self.choice.gaps);
            value["last_point"] = json!(self.choice.times.last().copied().map(show));
        } else {
            let streams = Vec::from_iter(self.later.streams.iter().map(StreamName::as_str));
            value["later"] = json!({ "streams": streams, "partial": self.later.is_partial });
        }
        for kind in Outcome::KINDS {
            value[kind] = json!(self.total(|outcome| outcome.kind() == kind));
        }
        value
    }

    /// What is said about a stream, unless all is as expected.
    fn note(&self, transfer: &Transfer<'_>, outcome: &Outcome) -> Option<String> {
        let name = &transfer.name;
        let source = &transfer.source.backed_up.stream;
        let reason = outcome.reason().unwrap_or_default();
        Some(match (outcome, &transfer.divergence) {
            (Outcome::Trimmed(_), _) => {
                format!(
                    "{name}: {reason}; --at {} has the first of these bytes",
                    self.first_point_of(transfer)
                )
            }
            _ if outcome.exit().is_some() => format!("{name}: {reason}"),
            (Outcome::Expired(_), _)
                if !matches!(source.lifetime_at(timestamp(SystemTime::now())), Lifetime::ExpiresAt(_)) =>
            {
                let mut points = vec![self.first_point_of(transfer), self.point_of(transfer)];
                points.dedup();
                let points = points.join(" (before a trim) or --at ");
                let advice = match transfer.source.due_by_policy {
                    Some(_) => ", but first relax the policy, or it deletes the stream again",
                    None => "",
                };
                format!("{name}: {reason}; use --at {points} to bring it back anyway{advice}")
            }
            _ if !outcome.is_written() && transfer.shift == 0 => return None,
            (_, Some(divergence)) => format!("{} goes to {name}, as {divergence}", source.name()),
            _ if transfer.shift > 0 => {
                format!(
                    "{name}: its offsets are {} lower than in the backup, because it was re-created from \
                     offset 0",
                    transfer.shift
                )
            }
            (Outcome::Completed, _) if source.is_closed() || !transfer.other_limits.is_empty() => {
                format!("{name}: {}", side_effects(transfer))
            }
            (Outcome::Created, _) if self.args.dry_run => format!("{name}: missing, {}", size(transfer.bytes())),
            _ if self.args.dry_run => format!("{name}: incomplete; the backup has {}", size(transfer.bytes())),
            _ => return None,
        })
    }

    fn stream_notes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for kind in Outcome::KINDS {
            let of_kind = self.decided().filter(|(_, outcome)| outcome.kind() == kind);
            lines.extend(truncated(
                of_kind.filter_map(|(transfer, outcome)| self.note(transfer, outcome)),
            ));
        }
        lines.extend(truncated(self.threats()));
        lines.extend(truncated(self.routinely_trimmed().map(|(name, at)| {
            format!("{name}: what its unchanged retention limits have trimmed is left out; --at {at} has more")
        })));
        lines.extend(truncated(self.choice.never_backed_up.iter().map(|name| {
            format!("{name}: its first messages cannot come back, as they were trimmed before any point had them")
        })));
        lines.extend(truncated(
            self.not_found.iter().map(|name| format!("{name}: not in the backup")),
        ));
        lines
    }

    fn threats(&self) -> impl Iterator<Item = String> {
        self.decided()
            .filter_map(|(transfer, _)| Some(format!("{}: {}", transfer.name, transfer.threat.as_ref()?)))
    }

    /// Counts the written streams of some kind, and names one.
    fn written_such_as(&self, is_counted: impl Fn(&Transfer<'_>) -> bool) -> Option<String> {
        let mut counted = self
            .decided()
            .filter(|(transfer, outcome)| outcome.is_written() && is_counted(transfer));
        let (example, _) = counted.next()?;
        Some(format!(
            "{}, such as {}",
            count(1 + counted.count() as u64, "stream"),
            name_of(example.source)
        ))
    }

    fn totals(&self) -> String {
        let written = self.decided().filter(|(_, outcome)| outcome.is_written());
        let bytes = size(written.map(|(transfer, _)| transfer.bytes()).sum());
        let verb = if self.args.dry_run { "would create" } else { "created" };
        let mut text = format!(
            "{verb} {} with {bytes}",
            count(self.total(Outcome::is_written), "stream")
        );
        let mut totals = vec![(
            self.total(|outcome| *outcome == Outcome::Completed),
            "of them by completing an existing stream",
        )];
        for kind in &Outcome::KINDS[1..] {
            totals.push((self.total(|outcome| outcome.kind() == *kind), kind));
        }
        totals.push((self.not_deleted() as u64, "not deleted"));
        totals.push((self.transfers.len() as u64 - self.total(|_| true), "still to do"));
        for (total, label) in totals.into_iter().filter(|(total, _)| *total > 0) {
            text.push_str(&format!(", {total} {label}"));
        }
        text
    }

    fn summary(&self) -> Vec<String> {
        let origin = match self.choice.times[..] {
            [first, .., last] => format!("{} points, {} to {}", self.choice.times.len(), show(first), show(last)),
            _ => self.choice.backup.to_string(),
        };
        let mut lines = vec![format!("{}; from {origin}", self.totals())];
        lines.extend(self.reach());
        lines.extend(self.possibly_earlier("deleted", |source| Some(source)));
        lines.extend(self.possibly_earlier("trimmed", |source| source.parts().nth(1).map(|_| source.first())));
        if let Some(streams) = self.written_such_as(|transfer| transfer.source.positions().start > 0) {
            lines.push(format!(
                "{streams}, had been trimmed before; an earlier point may have the trimmed messages"
            ));
        }
        if let Some(streams) = self.written_such_as(|transfer| transfer.retention.is_limited()) {
            lines.push(format!(
                "retention limits apply to {streams}; the age of restored messages counts from now"
            ));
        }
        if self.args.dry_run {
            lines.push(format!(
                "to use the same point in a later run, give {}",
                self.choice.flag
            ));
        }
        if self.total(|outcome| matches!(outcome, Outcome::Unchanged | Outcome::Grown(_)))
            == self.transfers.len() as u64
        {
            let first = &self.choice.backup.manifest.begun_at;
            lines.push(format!(
                "to find streams that were deleted before {first}, give an earlier time"
            ));
            // Points have the times of the job's clock, so this does not judge on which side of the recovery one lies.
            if let Some(time) = self.recovered_at {
                lines.push(format!(
                    "the cluster was last recovered at {}. Messages that a recovery has lost are only in backups \
                     from before that recovery",
                    show(time)
                ));
            }
        }
        lines
    }

    /// Says up to which time the restored streams have all their messages.
    fn reach(&self) -> Option<String> {
        let mut times = BTreeSet::new();
        for (transfer, _) in self.decided().filter(|(_, outcome)| outcome.is_written()) {
            let Some(time) = data_until(transfer) else {
                return Some(format!(
                    "it is unknown up to which time the data is complete, because streams such as {} come from a \
                     backup of survivors. Your last regular backup may have more of their messages",
                    name_of(transfer.source)
                ));
            };
            times.insert(time);
        }
        let first = show(*times.first()?);
        let last = show(*times.last()?);
        let reach = if first == last {
            last
        } else {
            format!("each stream's last point, between {first} and {last}")
        };
        Some(format!(
            "the data reaches up to {reach}; what was written after that may be missing"
        ))
    }

    /// Points show only between which two of them a stream was deleted or trimmed. Before the given time, that may have been
    /// intended. `last_before` gives the stream in the last point before that event.
    fn possibly_earlier(&self, verb: &str, last_before: fn(&LastSeen) -> Option<&LastSeen>) -> Option<String> {
        let since = self.args.deleted_since?.time;
        let streams = self.written_such_as(|transfer| {
            last_before(transfer.source).is_some_and(|seen| self.choice.times[seen.backup] <= since)
        })?;
        Some(format!(
            "{streams}, may have been {verb} just before {}, as the points do not show the exact time",
            show(since)
        ))
    }

    /// Prints the reasons for which streams may have come back short.
    pub(super) fn warn(&self) {
        let mut lines = truncated(self.choice.gaps.iter().cloned());
        // Groups are copied one after the other, so a stream may also lack its mark.
        if !self.choice.marks.is_empty() {
            lines.push(
                "an earlier restore-streams was unfinished when this point was made, so the point may contain \
                 incomplete streams"
                    .to_owned(),
            );
        }
        lines.extend(truncated(
            self.unfinished().map(|name| format!("{name} was unfinished")),
        ));
        let undo = self
            .args
            .command_with(&format!("--deleted-since {}", show(self.choice.times[0])));
        if let Some(example) = self.later.streams.first() {
            let streams = count(self.later.streams.len() as u64, "deleted stream");
            let at_least = if self.later.is_partial { "at least " } else { "" };
            lines.push(format!(
                "later points contain more data for {at_least}{streams}, such as {example}. To restore that \
                 data, run: {undo}"
            ));
        } else if self.later.is_other_history {
            lines.push(
                "this point is from another cluster, or from before a recovery or a restore, so later points were not \
                 read. Those later points may contain more data; to restore it, repeat the command with a later time"
                    .to_owned(),
            );
        } else if self.later.is_partial {
            lines.push(format!(
                "not every later point was read, and the unread points may contain more data. To restore that \
                 data, run: {undo}"
            ));
        }
        for line in lines {
            print_stderr(format_args!("weir: {line}"));
        }
    }

    fn failure(&self) -> Option<(String, Exit)> {
        // Such a stream is brought back all the same, as an application may have gone on with it.
        let unfinished = self.unfinished().count() as u64;
        if unfinished > 0 {
            let summary = format!(
                "{} may lack messages: this point was made after an earlier restore-streams had begun, but \
                 not finished. To get all messages, give a time before the streams were first deleted",
                count(unfinished, "stream")
            );
            return Some((summary, Exit::Failed));
        }
        if let Some(exit) = self.decided().find_map(|(_, outcome)| outcome.exit()) {
            let lacking = self.total(|outcome| outcome.exit().is_some());
            let all = count(self.transfers.len() as u64, "stream");
            return Some((
                format!("{lacking} of {all} cannot be brought back{}", self.advice()),
                exit,
            ));
        }
        if !self.choice.gaps.is_empty() {
            let summary = "points are lost or unreadable, so streams that were deleted just after them may be \
                 incomplete or missing";
            return Some((summary.to_owned(), Exit::Failed));
        }
        if !self.not_found.is_empty() {
            let streams = count(self.not_found.len() as u64, "stream");
            return Some((
                format!("the backup lacks {streams}: check the names, and that the time is before the deletes"),
                Exit::NotFound,
            ));
        }
        self.retention_failure()
    }

    fn retention_failure(&self) -> Option<(String, Exit)> {
        if let Some(error) = self.policies_error
            && !self.transfers.is_empty()
        {
            let summary = format!("it is unknown whether a policy trims the restored streams: {error}");
            return Some((summary, error.exit()));
        }
        let threatened = self.threats().count() as u64;
        let summary = format!(
            "{} will be trimmed again. If a policy sets the limit, correct it and repeat the command, or use --to \
             with a name that it does not cover",
            count(threatened, "stream")
        );
        (threatened > 0).then_some((summary, Exit::Conflict))
    }

    fn advice(&self) -> String {
        if self.total(|outcome| matches!(outcome, Outcome::Trimmed(_) | Outcome::Diverged(_))) == 0 {
            return String::new();
        }
        if self.args.diverged_to().is_some() {
            return ". Their names below --diverged-to are taken too, so choose another prefix for them".to_owned();
        }
        let command = self
            .args
            .command_with(&format!("{} --diverged-to diverged/", self.choice.flag));
        format!(". To restore the trimmed or diverged streams under other names, run: {command}")
    }
}
