//! The sequential model of a stream.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use super::super::view::Stream;
use crate::history::{Answer, Consistency, Failure, From, MessageId, Op, Operation, Outcome, Producer};

/// The state of a name: no stream, or one.
pub(crate) type State = Option<Rc<Life>>;

/// One life of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Life {
    messages: Vec<MessageId>,
    /// How many of them its create has brought.
    created_with: usize,
    /// The tail, if a response gave it since the last change.
    tail: Option<u64>,
    /// The last known tail, a lower bound for the current one.
    floor: u64,
    closed: bool,
    closed_by: Option<Producer>,
    producers: BTreeMap<String, (u64, u64)>,
}

/// One operation, prepared for the search.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call<'h> {
    pub(crate) index: u64,
    pub(crate) invoke_ns: u64,
    /// [`u64::MAX`] if it may take effect at any later time, or never.
    pub(crate) return_ns: u64,
    op: &'h Op,
    answer: Option<&'h Answer>,
    refusal: Option<&'h Failure>,
    /// Whether a create may confirm a stream that began with other messages, as the last release does.
    may_ignore_body: bool,
}

impl<'h> Call<'h> {
    /// The operations on a stream that change or reveal its state, in the order of their invokes.
    pub(crate) fn of(stream: &Stream<'h>, may_ignore_body: bool) -> Vec<Self> {
        stream
            .operations
            .iter()
            .filter_map(|operation| Self::new(operation))
            .map(|call| Self {
                may_ignore_body,
                ..call
            })
            .collect()
    }

    pub(crate) fn new(operation: &'h Operation) -> Option<Self> {
        let strong = match &operation.op {
            Op::Read { consistency, .. } => *consistency == Consistency::Strong,
            Op::Live { .. } | Op::FinalRead { .. } | Op::Fork { .. } => false,
            _ => true,
        };
        let changes = !matches!(operation.op, Op::Read { .. } | Op::Head { .. });
        let (answer, refusal) = match &operation.outcome {
            Outcome::Ok(answer) => (Some(answer), None),
            Outcome::Fail(failure) => (None, Some(failure)),
            Outcome::Info(_) => (None, None),
        };
        let tells = answer.is_some() || refusal.is_some_and(is_telling) || (refusal.is_none() && changes);
        (strong && tells).then_some(Self {
            index: operation.index,
            invoke_ns: operation.invoke_ns,
            return_ns: operation.return_ns,
            op: &operation.op,
            answer,
            refusal,
            may_ignore_body: false,
        })
    }

    /// Whether it must be part of the linearization.
    pub(crate) const fn is_certain(&self) -> bool {
        self.answer.is_some() || self.refusal.is_some()
    }

    /// The state after the operation, if its outcome is possible in `state`. An operation of unknown outcome has its normal
    /// effect.
    pub(crate) fn apply(&self, state: &State) -> Option<State> {
        match self.refusal {
            Some(refusal) => self.refused(state, refusal).then(|| state.clone()),
            None => self.done(state),
        }
    }

    fn done(&self, state: &State) -> Option<State> {
        match self.op {
            Op::Create { messages, close, .. } => self.create(state, messages, *close),
            Op::Delete { .. } => state.is_some().then_some(None),
            Op::Append {
                messages,
                producer,
                close,
                ..
            } => self.append(state.as_deref()?, messages, producer.as_ref(), *close),
            Op::AppendAt { messages, producer, .. } => {
                self.append(state.as_deref()?, messages, producer.as_ref(), false)
            }
            Op::Close { producer, .. } => self.append(state.as_deref()?, &[], producer.as_ref(), true),
            Op::Head { .. } => {
                let answer = self.answer?;
                let life = state.as_deref()?;
                (life.closed == answer.closed).then_some(())?;
                Some(Some(Rc::new(life.clone().at(answer.next)?)))
            }
            Op::Read { from, .. } => read(state.as_deref()?, *from, self.answer?),
            _ => None,
        }
    }

    fn create(&self, state: &State, messages: &[MessageId], close: bool) -> Option<State> {
        let is_new = self.answer.map(|answer| answer.status == 201);
        match (state, is_new) {
            (None, None | Some(true)) => {
                let life = Life {
                    messages: messages.to_vec(),
                    created_with: messages.len(),
                    closed: close,
                    ..Life::default()
                };
                Some(Some(Rc::new(life.at(self.answer.and_then(|answer| answer.next))?)))
            }
            (Some(life), Some(false)) if life.confirms(if self.may_ignore_body { &[] } else { messages }, close) => {
                let life = Life::clone(life);
                Some(Some(Rc::new(life.at(self.answer.and_then(|answer| answer.next))?)))
            }
            _ => None,
        }
    }

    fn append(&self, life: &Life, messages: &[MessageId], producer: Option<&Producer>, close: bool) -> Option<State> {
        let next = self.answer.and_then(|answer| answer.next);
        let is_new = match self.op {
            // The response to a close is the same for a new one and a repeated one.
            Op::Close { .. } => None,
            _ => self.answer.map(|answer| !answer.duplicate),
        };
        let mut life = life.clone();
        if life.closed {
            // A plain close may be repeated, and so may the write that closed the stream.
            let again = match producer {
                None => messages.is_empty(),
                Some(_) => life.closed_by.as_ref() == producer,
            };
            return (again && close && is_new != Some(true)).then_some(Some(Rc::new(life.at(next)?)));
        }
        match producer.map(|producer| (producer, life.takes(producer))) {
            None | Some((_, Taken::New)) if is_new == Some(false) => return None,
            None => {}
            Some((producer, Taken::New)) => {
                life.producers
                    .insert(producer.id.clone(), (producer.epoch, producer.seq));
            }
            Some((_, Taken::Again)) => {
                return (is_new != Some(true)).then_some(Some(Rc::new(life.at(next)?)));
            }
            Some((_, Taken::Fenced | Taken::Gap(_) | Taken::NotFromZero)) => return None,
        }
        if let Op::AppendAt { expected, .. } = self.op {
            life = life.at(Some(*expected))?;
        }
        if !messages.is_empty() {
            life.messages.extend_from_slice(messages);
            life.floor = life.tail.take().unwrap_or(life.floor) + 1;
        }
        life.closed = close;
        life.closed_by = producer.filter(|_| close).cloned();
        self.answer.is_none_or(|answer| answer.closed == close).then_some(())?;
        Some(Some(Rc::new(life.at(next)?)))
    }

    /// Whether the refusal is correct in this state.
    fn refused(&self, state: &State, refusal: &Failure) -> bool {
        let producer = match self.op {
            Op::Append { producer, .. } | Op::AppendAt { producer, .. } | Op::Close { producer, .. } => {
                producer.as_ref()
            }
            _ => None,
        };
        let taken = |life: &Life| producer.map(|producer| life.takes(producer));
        if is_not_found(refusal) {
            return state.is_none();
        }
        match (refusal.code.as_str(), state) {
            ("stream-exists", Some(life)) => {
                matches!(self.op, Op::Create { messages, close, .. } if !life.confirms(messages, *close))
            }
            ("stream-closed", Some(life)) => {
                life.closed
                    && refusal
                        .next
                        .is_none_or(|next| life.tail.is_none_or(|tail| tail == next))
            }
            ("offset-mismatch", Some(life)) => {
                let differs =
                    matches!((self.op, refusal.next), (Op::AppendAt { expected, .. }, Some(tail)) if *expected != tail);
                let is_new = taken(life).is_none_or(|taken| taken == Taken::New);
                differs && is_new && !life.closed && Life::clone(life).at(refusal.next).is_some()
            }
            ("producer-fenced", Some(life)) => taken(life) == Some(Taken::Fenced),
            ("producer-gap", Some(life)) => match taken(life) {
                Some(Taken::Gap(expected)) => refusal.expected.is_none_or(|said| said == expected),
                _ => false,
            },
            ("producer-epoch-start", Some(life)) => taken(life) == Some(Taken::NotFromZero),
            _ => false,
        }
    }
}

/// The refusal of a HEAD has no body, and so no code.
const fn is_not_found(failure: &Failure) -> bool {
    matches!(failure.status, Some(404 | 410))
}

/// Whether the refusal says anything about the state.
fn is_telling(failure: &Failure) -> bool {
    let telling = matches!(
        failure.code.as_str(),
        "stream-exists"
            | "stream-closed"
            | "offset-mismatch"
            | "producer-fenced"
            | "producer-gap"
            | "producer-epoch-start"
    );
    telling || is_not_found(failure)
}

/// How the model treats a producer's write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Taken {
    New,
    Again,
    Fenced,
    Gap(u64),
    NotFromZero,
}

impl Life {
    /// Whether a create for the existing stream succeeds.
    fn confirms(&self, messages: &[MessageId], close: bool) -> bool {
        self.closed == close && (messages.is_empty() || self.messages[..self.created_with] == *messages)
    }

    fn takes(&self, producer: &Producer) -> Taken {
        match self.producers.get(&producer.id) {
            None if producer.seq == 0 => Taken::New,
            None => Taken::Gap(0),
            Some((epoch, _)) if producer.epoch < *epoch => Taken::Fenced,
            Some((epoch, _)) if producer.epoch > *epoch && producer.seq == 0 => Taken::New,
            Some((epoch, _)) if producer.epoch > *epoch => Taken::NotFromZero,
            Some((_, seq)) if producer.seq <= *seq => Taken::Again,
            Some((_, seq)) if producer.seq == seq + 1 => Taken::New,
            Some((_, seq)) => Taken::Gap(seq + 1),
        }
    }

    /// Sets the tail, if this is consistent with what is known.
    fn at(mut self, tail: Option<u64>) -> Option<Self> {
        let Some(tail) = tail else {
            return Some(self);
        };
        if self.tail.is_some_and(|known| known != tail) || tail < self.floor {
            return None;
        }
        self.tail = Some(tail);
        self.floor = tail;
        Some(self)
    }
}

fn read(life: &Life, from: From, answer: &Answer) -> Option<State> {
    let at_tail = answer.up_to_date || from == From::Now;
    if from == From::Start && answer.status != 304 {
        let fits = if at_tail {
            life.messages == answer.messages
        } else {
            life.messages.starts_with(&answer.messages)
        };
        fits.then_some(())?;
    }
    if !at_tail {
        return Some(Some(Rc::new(life.clone())));
    }
    (life.closed == answer.closed).then_some(())?;
    Some(Some(Rc::new(life.clone().at(answer.next)?)))
}

impl fmt::Display for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.op.f())?;
        match (self.answer, self.refusal) {
            (Some(answer), _) => write!(f, "-> {}", answer.status)?,
            (_, Some(refusal)) => write!(f, "-> {}", refusal.code)?,
            _ => write!(f, "-> ?")?,
        }
        write!(f, " (event {})", self.index)
    }
}
