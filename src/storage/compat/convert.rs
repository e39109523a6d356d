//! Released operations as commands, and replies as outcomes.

use weir_protocol::import::Imported;
use weir_protocol::validity::framed;
use weir_protocol::{Appended, CreateError, Fault, Feature, Offset, Precondition, Unmet, Window, Written};

use crate::compat::extended::{ExtendedBatch, ExtendedOp};
use crate::compat::op::{Applied, Op, Outcome, REFUSED};
use crate::contract::Storage;
use crate::types::command::{self, Command, Refusal, Reply, Target, WriteReply};
use crate::types::error::StorageError;
use crate::types::reference::Probed;
use crate::types::version::RulesVersion;

const UNSUPPORTED: Outcome = Outcome::If(Err(Unmet::Unsupported));

pub(crate) fn apply_released(storage: &dyn Storage, released: ExtendedBatch) -> Result<Applied, StorageError> {
    let mut batch = command::Batch {
        commands: Vec::new(),
        applied: released.applied,
        durable: released.durable,
        is_divisible: released.is_divisible,
        room: None,
    };
    let mut nestings = Vec::new();
    let mut upgraded = RulesVersion::FIRST;
    for (at, op) in released.commands {
        let mut nesting = Nesting::default();
        let mut command = nesting.flatten_extended(op);
        for &feature in &nesting.unused {
            if !upgraded.has(feature) && !storage.rules()?.has(feature) {
                command = None;
            }
        }
        if let Some(Command::Upgrade(upgrade)) = &command {
            upgraded = upgraded.max(upgrade.rules);
        }
        let framed = command.ok_or(UNSUPPORTED).and_then(frame);
        nestings.push(framed.map(|command| {
            batch.commands.push((at, command));
            nesting
        }));
    }
    let applied = storage.apply(batch)?;
    let mut replies = applied.replies.into_iter();
    let outcome = |nesting: Result<Nesting, Outcome>| match nesting {
        Ok(nesting) => replies.next().map(|reply| nesting.outcome(reply)),
        Err(refusal) => Some(refusal),
    };
    Ok(Applied {
        outcomes: nestings.into_iter().map_while(outcome).collect(),
        changes: applied.changes,
        has_work: applied.has_work,
    })
}

/// Frames the messages for a JSON stream. The error is the outcome of a command with a message that is no JSON value.
fn frame(mut command: Command) -> Result<Command, Outcome> {
    let refuse_create = |invalid| Outcome::Create(Err(Fault::from(invalid).into()));
    match &mut command {
        Command::Create(create) => {
            let request = &mut create.request;
            request.payload = framed(request.content_type.as_ref(), &request.payload).map_err(refuse_create)?;
            create.is_unframed = request.content_type.is_none();
        }
        Command::Append(append) => {
            let request = &mut append.request;
            let payload = framed(request.content_type.as_ref(), &request.payload);
            request.payload = payload.map_err(|invalid| Outcome::Append(Err(Fault::from(invalid).into())))?;
        }
        Command::Import(import) => {
            let part = &mut import.part;
            part.payload = framed(Some(&part.content_type), &part.payload).map_err(refuse_create)?;
        }
        _ => {}
    }
    Ok(command)
}

/// What a flat command lacks of an operation. The methods that flatten return `None` if no rules support the nesting.
#[derive(Default)]
struct Nesting {
    /// How many `If`s were around another one, or around an operation without a stream. Each wraps the outcome.
    extra_ifs: usize,
    /// The features of wrappers that have no effect on their operation. Rules without them refuse it all the same.
    unused: Vec<Feature>,
}

impl Nesting {
    fn flatten_extended(&mut self, op: ExtendedOp) -> Option<Command> {
        Some(match op {
            ExtendedOp::Basic(op) => self.flatten(*op)?,
            ExtendedOp::If(precondition, op) => self.flatten_if(precondition, *op)?,
            ExtendedOp::Snapshot(inherited, op) => {
                let mut command = self.flatten(*op)?;
                match &mut command {
                    Command::Create(create) if inherited.is_some() => create.inherited_snapshot = inherited,
                    Command::Append(append) if inherited.is_none() => append.is_snapshot = true,
                    _ => self.unused.push(Feature::Snapshots),
                }
                command
            }
            ExtendedOp::WriterTimeout(seconds, op) => {
                let mut command = self.flatten_extended(*op)?;
                match &mut command {
                    Command::Create(create) => require(&mut create.writer_timeout, Some(seconds))?,
                    // The stream would have to have this timeout, which only a create can check.
                    Command::Append(_) | Command::Delete(_) | Command::Trim(_) => return None,
                    _ => self.unused.push(Feature::WriterTimeouts),
                }
                command
            }
            ExtendedOp::Retain(retain, at) => Command::from(command::RetainSource {
                retain: *retain,
                fork_time: Some(at),
            }),
            ExtendedOp::Install(policies, scan) => Command::from(command::Install {
                policies: *policies,
                scan,
            }),
            ExtendedOp::Bucket(update) => Command::Bucket(update),
            ExtendedOp::Split(command) => Command::Split(command),
            ExtendedOp::Attach(fork) => command::Attach(*fork).into(),
            ExtendedOp::Detach(reference) => command::Detach(*reference).into(),
            ExtendedOp::Import(name, part) => command::Import::new(name, *part).into(),
            ExtendedOp::CancelImport(name, id) => command::CancelImport::new(name, id.into()).into(),
        })
    }

    fn flatten(&mut self, op: Op) -> Option<Command> {
        Some(match op {
            Op::If(precondition, op) => self.flatten_if(precondition, *op)?,
            Op::Windowed(_, op) if matches!(*op, Op::Windowed(..)) => return None,
            Op::Windowed(window, op) => {
                let mut command = self.flatten(*op)?;
                // A window has never reached through an `If`.
                if let Command::Create(create) = &mut command
                    && create.precondition.is_none()
                    && window != Window::default()
                {
                    create.window = window;
                } else {
                    self.unused.push(Feature::Retention);
                }
                command
            }
            Op::Create(name, create) => command::Create::new(name, create).into(),
            Op::Fork(name, create, origin) => Command::from(command::Create {
                origin: Some(origin),
                ..command::Create::new(name, create)
            }),
            Op::Append(name, append) => command::Append::new(name, append).into(),
            Op::Delete(name) => command::Delete::new(name).into(),
            Op::Trim(name, before) => command::Trim::new(name, before).into(),
            Op::Touch(name) => command::Touch::new(name).into(),
            Op::Expire { cutoff, limit } => command::Expire::new(cutoff, limit).into(),
            Op::Upgrade(rules) => command::Upgrade::new(rules).into(),
            Op::Retain(retain) => Command::from(command::RetainSource {
                retain,
                fork_time: None,
            }),
            Op::Release(reference) => command::Release(reference).into(),
            Op::Acknowledge { fork_id } => command::Acknowledge { fork_id }.into(),
            Op::Probe(reference) => command::Probe(reference).into(),
            Op::Subscription(command) => command.into(),
            Op::Retention(command) => command.into(),
            Op::Tier(command) => Command::Tier(command),
        })
    }

    fn flatten_if(&mut self, precondition: Precondition, op: Op) -> Option<Command> {
        let mut command = self.flatten(op)?;
        match command.precondition_mut() {
            Some(field @ None) => *field = Some(precondition),
            Some(Some(inner)) => {
                require(&mut inner.incarnation, precondition.incarnation)?;
                require(&mut inner.tail, precondition.tail)?;
                self.extra_ifs += 1;
            }
            None => {
                precondition.require_none().ok()?;
                self.extra_ifs += 1;
            }
        }
        Some(command)
    }

    fn outcome(self, reply: Reply) -> Outcome {
        if matches!(reply, Reply::Refused(_)) {
            return reply.into();
        }
        (0..self.extra_ifs).fold(reply.into(), |inner, _| {
            let incarnation = match &inner {
                Outcome::If(Ok(written)) => written.incarnation,
                _ => None,
            };
            let result = Box::new(inner);
            Outcome::If(Ok(Written { result, incarnation }))
        })
    }
}

/// Gives a field the value that a wrapper expects. `None` if it has another one.
fn require<T: Copy + PartialEq>(field: &mut Option<T>, expected: Option<T>) -> Option<()> {
    let agrees = expected.is_none_or(|expected| *field.get_or_insert(expected) == expected);
    agrees.then_some(())
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Create(write) => written(write, Self::Create),
            Reply::Append(write) => written(write, Self::Append),
            Reply::Delete(write) => written(write, Self::Delete),
            Reply::Trim(write) => written(write, Self::Trim),
            Reply::Import(write) => written(write, imported),
            Reply::CancelImport(Err(error)) => Self::Create(Err(error.into())),
            Reply::Touch(()) => Self::Touch,
            Reply::Expire(expired) => Self::Expire(expired),
            Reply::Upgrade(()) => Self::Upgrade,
            Reply::Retain(Ok((retained, Offset::ZERO))) => Self::Retain(Ok(retained)),
            Reply::Retain(Ok((retained, earliest))) => Self::RetainTrimmed(retained, earliest),
            Reply::Retain(Err(error)) => Self::Retain(Err(error.into())),
            Reply::Release(()) => Self::Release,
            Reply::Acknowledge(()) | Reply::CancelImport(Ok(())) | Reply::Detach(()) | Reply::Split(()) => {
                Self::Acknowledge
            }
            Reply::Probe(probed) => Self::Probe(probed),
            Reply::Attach(exists) => Self::Probe(Probed { exists, decided: true }),
            Reply::Subscription(reply) => Self::Subscription(reply),
            Reply::Retention(installed) | Reply::Install(installed) => Self::Retention { installed },
            Reply::Tier(()) | Reply::Bucket(()) => Self::Tier,
            Reply::Refused(Refusal::WrongGroup) => REFUSED,
            Reply::Refused(Refusal::Unsupported) => UNSUPPORTED,
            Reply::Refused(Refusal::Unmet(unmet)) => Self::If(Err(unmet)),
        }
    }
}

fn written<T, E>(write: WriteReply<T, impl Into<E>>, outcome: fn(Result<T, E>) -> Outcome) -> Outcome {
    let outcome = outcome(write.result.map_err(Into::into));
    match write.target {
        Target::Unchecked => outcome,
        Target::Checked(incarnation) => {
            let result = Box::new(outcome);
            Outcome::If(Ok(Written { result, incarnation }))
        }
    }
}

fn imported(result: Result<Imported, CreateError>) -> Outcome {
    match result {
        Ok(imported) => Outcome::Append(Ok(Appended {
            next_offset: imported.next_offset,
            closed: imported.is_finished,
            producer: None,
        })),
        Err(error) => Outcome::Create(Err(error)),
    }
}
