//! Writes of messages, with all attempts at the same write merged.

use std::collections::{HashMap, HashSet};

use crate::history::{Answer, History, MessageId, Op, Operation, Outcome, Producer};

/// The known outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// At least one attempt was acknowledged.
    Done,
    /// No attempt has a known success, and not all were refused.
    Unknown,
    /// Every attempt was refused, so it was never applied.
    Refused,
}

/// One batch of messages. Attempts with the same messages are retries of the same write.
#[derive(Debug)]
pub(crate) struct Write<'h> {
    pub(crate) stream: &'h str,
    pub(crate) messages: &'h [MessageId],
    pub(crate) producer: Option<&'h Producer>,
    pub(crate) attempts: Vec<&'h Operation>,
    pub(crate) fate: Fate,
    /// Earliest time at which it can have taken effect.
    pub(crate) from_ns: u64,
    /// Time by which it had taken effect; [`u64::MAX`] if unknown.
    pub(crate) by_ns: u64,
    /// The offset after it, if a response other than a duplicate's gave one.
    pub(crate) end: Option<u64>,
    /// The invoke event of the acknowledged attempt; otherwise of the first attempt.
    pub(crate) index: u64,
}

impl Write<'_> {
    /// The invoke events of all attempts.
    pub(crate) fn events(&self) -> Vec<u64> {
        self.attempts.iter().map(|attempt| attempt.index).collect()
    }
}

/// Collects all writes, and for each message its write and its position in the batch.
pub(crate) fn gather(history: &History) -> (Vec<Write<'_>>, HashMap<MessageId, (usize, usize)>) {
    let mut writes: Vec<Write<'_>> = Vec::new();
    let mut written: HashMap<MessageId, (usize, usize)> = HashMap::new();
    for operation in &history.operations {
        let Some((messages, producer)) = payload(&operation.op).filter(|_| !operation.op.is_retention()) else {
            continue;
        };
        let known = written.get(&messages[0]).map(|(write, _)| *write);
        if let Some(write) = known.filter(|write| writes[*write].messages == messages) {
            writes[write].attempts.push(operation);
            continue;
        }
        for (place, message) in messages.iter().enumerate() {
            written.insert(*message, (writes.len(), place));
        }
        writes.push(Write {
            stream: operation.op.stream(),
            messages,
            producer,
            attempts: vec![operation],
            fate: Fate::Refused,
            from_ns: u64::MAX,
            by_ns: u64::MAX,
            end: None,
            index: operation.index,
        });
    }
    let reused = reused(history);
    for write in &mut writes {
        let is_reused = write
            .producer
            .is_some_and(|producer| reused.contains(&(write.stream, producer)));
        write.judge(is_reused);
    }
    (writes, written)
}

/// Producer tuples under which different writes were sent to one stream. For these, `duplicate` does not say which write is
/// stored.
fn reused(history: &History) -> HashSet<(&str, &Producer)> {
    let mut first: HashMap<(&str, &Producer), &[MessageId]> = HashMap::new();
    let mut reused = HashSet::new();
    for operation in &history.operations {
        let (producer, messages) = match &operation.op {
            Op::Append {
                producer: Some(producer),
                messages,
                ..
            }
            | Op::AppendAt {
                producer: Some(producer),
                messages,
                ..
            } => (producer, messages.as_slice()),
            Op::Close {
                producer: Some(producer),
                ..
            } => (producer, [].as_slice()),
            _ => continue,
        };
        let tuple = (operation.op.stream(), producer);
        if *first.entry(tuple).or_insert(messages) != messages {
            reused.insert(tuple);
        }
    }
    reused
}

/// The messages that an operation would append. `None` if it appends none.
fn payload(op: &Op) -> Option<(&[MessageId], Option<&Producer>)> {
    let (messages, producer) = match op {
        Op::Create { messages, .. } => (messages, None),
        Op::Append { messages, producer, .. } | Op::AppendAt { messages, producer, .. } => {
            (messages, producer.as_ref())
        }
        _ => return None,
    };
    (!messages.is_empty()).then_some((messages, producer))
}

/// Whether this attempt stored the messages, according to its response.
pub(crate) fn stored(operation: &Operation, answer: &Answer) -> bool {
    match operation.op {
        // 200 means that the stream existed, and the server ignored the body.
        Op::Create { .. } => answer.status == 201,
        _ => !answer.duplicate,
    }
}

impl Write<'_> {
    fn judge(&mut self, is_reused: bool) {
        for attempt in &self.attempts {
            match &attempt.outcome {
                Outcome::Ok(answer) if stored(attempt, answer) => {
                    self.fate = Fate::Done;
                    self.from_ns = attempt.invoke_ns;
                    self.by_ns = attempt.return_ns;
                    self.end = answer.next;
                    self.index = attempt.index;
                    // This attempt stored the messages. The exactly-once checker looks at the other ones.
                    return;
                }
                Outcome::Ok(answer) if answer.duplicate && !is_reused => {
                    if self.fate != Fate::Done {
                        self.index = attempt.index;
                    }
                    self.fate = Fate::Done;
                    self.from_ns = self.from_ns.min(attempt.invoke_ns);
                    self.by_ns = self.by_ns.min(attempt.return_ns);
                }
                Outcome::Info(_) | Outcome::Ok(Answer { duplicate: true, .. }) => {
                    if self.fate == Fate::Refused {
                        self.fate = Fate::Unknown;
                    }
                    self.from_ns = self.from_ns.min(attempt.invoke_ns);
                }
                Outcome::Ok(_) | Outcome::Fail(_) => {}
            }
        }
    }
}
