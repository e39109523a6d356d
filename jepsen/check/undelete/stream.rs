//! Compares what came back of one stream with what was deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::check::verdict::Findings;
use crate::history::{Page, ReadMode, UndeleteStep};

/// A message at an offset, and the event that shows it there.
#[derive(Clone, Copy)]
struct Placed {
    event: u64,
    offset: u64,
    message: u64,
}

#[derive(Default)]
struct Stream<'a> {
    name: &'a str,
    deleted_incarnation: &'a str,
    message_bytes: u64,
    earliest: u64,
    /// The known messages of the deleted incarnation, by offset.
    original: BTreeMap<u64, u64>,
    /// The known tail when its last point began. The point may have more.
    backed_up: u64,
    deleted_at: Option<u64>,
    is_recreated: bool,
    /// The incarnations after the delete that had messages. The remaining fields are about these.
    incarnations: BTreeSet<&'a str>,
    pages: Vec<(u64, &'a Page)>,
    appends: Vec<Placed>,
}

pub(super) fn check(name: &str, steps: &[(u64, &UndeleteStep)], findings: &mut Findings) {
    let mut stream = Stream {
        name,
        ..Stream::default()
    };
    for (event, step) in steps {
        stream.add(*event, step, findings);
    }
    let Some(deleted_at) = stream.deleted_at else {
        findings.undecided(format!("{name} was never backed up and deleted"));
        return;
    };
    if stream.incarnations.len() > 1 {
        findings.error("restored-twice", &[deleted_at], || {
            format!("{name} came back as each of {:?}", stream.incarnations)
        });
    }
    stream.check_atomicity(findings);
    stream.check_offsets(findings);
    stream.check_final_read(deleted_at, findings);
    stream.count_cases(findings);
}

impl<'a> Stream<'a> {
    fn add(&mut self, event: u64, step: &'a UndeleteStep, findings: &mut Findings) {
        match step {
            UndeleteStep::Filled {
                incarnation,
                message_bytes,
                readable,
            } => {
                self.deleted_incarnation = incarnation;
                self.message_bytes = *message_bytes;
                self.earliest = readable.start;
                let count = readable.end.checked_div(*message_bytes).unwrap_or(0);
                self.original = (0..count).map(|message| (message * message_bytes, message)).collect();
            }
            UndeleteStep::PointBegins => {
                let last = self.original.keys().next_back();
                self.backed_up = last.map_or(0, |offset| offset + self.message_bytes);
            }
            UndeleteStep::Deleted => self.deleted_at = Some(event),
            UndeleteStep::Recreating => self.is_recreated = true,
            UndeleteStep::Appended {
                incarnation,
                message,
                next,
            } => {
                let offset = next.saturating_sub(self.message_bytes);
                let message = *message;
                if incarnation == self.deleted_incarnation {
                    self.original.insert(offset, message);
                } else {
                    self.incarnations.insert(incarnation);
                    self.appends.push(Placed { event, offset, message });
                }
            }
            UndeleteStep::Read(page) => self.add_page(event, page, findings),
            UndeleteStep::StillMissing => findings.error("still-missing", &[event], || {
                format!("{} is missing after the command has succeeded", self.name)
            }),
        }
    }

    fn add_page(&mut self, event: u64, page: &'a Page, findings: &mut Findings) {
        let messages = self.messages_of(event, page);
        let end = page.offsets.start + messages.len() as u64 * self.message_bytes;
        if page.messages.is_none() || end != page.offsets.end {
            findings.error("wrong-bytes", &[event], || {
                format!(
                    "a page of {} does not have the messages of {:?}",
                    self.name, page.offsets
                )
            });
            return;
        }
        // The first part of an import moves an empty stream to the backup's earliest offset.
        let has_messages = page.offsets != (0..0) && page.offsets != (self.earliest..self.earliest);
        let may_be_empty = self.is_recreated && !page.is_after_restore;
        if page.incarnation == self.deleted_incarnation {
            self.original
                .extend(messages.iter().map(|placed| (placed.offset, placed.message)));
        } else if has_messages || !may_be_empty {
            self.incarnations.insert(&page.incarnation);
            self.pages.push((event, page));
        }
    }

    fn messages_of(&self, event: u64, page: &Page) -> Vec<Placed> {
        let messages = page.messages.iter().flatten().flat_map(Range::clone);
        let place = |(count, message): (u64, u64)| Placed {
            event,
            offset: page.offsets.start + count * self.message_bytes,
            message,
        };
        (0..).zip(messages).map(place).collect()
    }

    /// All that was read after the delete.
    fn read_messages(&self) -> impl Iterator<Item = Placed> {
        self.pages
            .iter()
            .flat_map(|(event, page)| self.messages_of(*event, page))
    }

    /// The end of what had to come back, or of what did if that is more.
    fn restored_end(&self) -> u64 {
        let is_restored = |placed: &Placed| self.original.get(&placed.offset) == Some(&placed.message);
        let restored = self.read_messages().filter(is_restored);
        let ends = restored.map(|placed| placed.offset + self.message_bytes);
        ends.fold(self.backed_up, u64::max)
    }

    /// No reader finds the tail within the restored messages, and no writer does.
    fn check_atomicity(&self, findings: &mut Findings) {
        let name = self.name;
        let end = self.restored_end();
        for (event, page) in &self.pages {
            let tail = page.offsets.end;
            if page.is_up_to_date && tail < end {
                findings.error("part-visible", &[*event], || {
                    format!(
                        "{name} ends at {tail} for {:?}, and its backup at {end} or later",
                        page.mode
                    )
                });
            }
        }
        for append in self.appends.iter().filter(|append| append.offset < end) {
            findings.error("write-between-parts", &[append.event], || {
                format!(
                    "{name} took an append at {}, and its backup ends at {end} or later",
                    append.offset
                )
            });
        }
    }

    /// A message has one offset for all time. An offset has one message, unless the delete has freed it.
    fn check_offsets(&self, findings: &mut Findings) {
        let name = self.name;
        let restored = self.original.range(..self.restored_end());
        let mut messages = BTreeMap::from_iter(restored.map(|(offset, message)| (*offset, *message)));
        let mut offsets = BTreeMap::from_iter(self.original.iter().map(|(offset, message)| (*message, *offset)));
        for Placed { event, offset, message } in self.appends.iter().copied().chain(self.read_messages()) {
            let known_message = *messages.entry(offset).or_insert(message);
            if known_message != message {
                findings.error("two-messages", &[event], || {
                    format!("{name} has the messages {known_message} and {message} at {offset}")
                });
            }
            let known_offset = *offsets.entry(message).or_insert(offset);
            if known_offset != offset {
                findings.error("two-offsets", &[event], || {
                    format!("{name} has message {message} at {known_offset} and at {offset}")
                });
            }
        }
    }

    /// In the end, the stream reaches from its old earliest offset to the last append.
    fn check_final_read(&self, deleted_at: u64, findings: &mut Findings) {
        let name = self.name;
        let pages = || self.pages.iter().filter(|(_, page)| page.mode == ReadMode::Final);
        let complete = pages().find(|(_, page)| page.is_up_to_date);
        let Some(((_, first), (event, last))) = pages().next().zip(complete) else {
            findings.error("never-restored", &[deleted_at], || {
                format!("{name} was not back in use within the time limit")
            });
            return;
        };
        let start = first.offsets.start;
        let end = last.offsets.end;
        if start != self.earliest {
            findings.error("wrong-start", &[*event], || {
                format!("{name} began at {}, and came back from {start}", self.earliest)
            });
        }
        for append in self.appends.iter().filter(|append| append.offset >= end) {
            findings.error("lost-write", &[append.event, *event], || {
                format!("{name} ends at {end}, without message {}", append.message)
            });
        }
    }

    fn count_cases(&self, findings: &mut Findings) {
        findings.checked("streams", 1);
        findings.figure("streams-trimmed", u64::from(self.earliest > 0));
        findings.figure("streams-recreated", u64::from(self.is_recreated));
        findings.figure("pages", self.pages.len() as u64);
        findings.figure("appends", self.appends.len() as u64);
        let has = |mode| self.pages.iter().any(|(_, page)| page.mode == mode);
        let has_live_reader = has(ReadMode::LongPoll) || has(ReadMode::Sse);
        let has_readers = has(ReadMode::Head) && has(ReadMode::CatchUp) && has_live_reader;
        if !has_readers || self.appends.is_empty() {
            findings.undecided(format!(
                "not every kind of client has used {} after its delete",
                self.name
            ));
        }
    }
}
