//! Replies to commands.
//!
//! The deduplication table stores replies, so their form is replicated state: a decoded reply must be encoded as before. In that
//! form, some commands borrow the tag of an older one, and a moved slot is a failed delete. No other module needs to know that.

use prost::Message as _;
use weir_proto::entry as pb;
use weir_proto::entry::outcome::Outcome as Tag;
use weir_protocol::import::Imported;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Appended, CreateStreamResult, Created, DeleteError, ProducerAck, Unmet};
use weir_storage::Probed;
use weir_storage::command::{Command, Expired, Refusal, Reply, Target, WriteReply};

use super::failure::{Failure, fault_to_pb};
use super::fork::{retained_from_pb, retained_to_pb};
use super::read::{incarnation_from_pb, incarnation_to_pb};
use super::{Malformed, content_type, offset, tag_of, tagged_offset};

const BLANK: pb::Blank = pb::Blank {};

/// `None` is the reply to a proposal that no caller waits for.
pub(crate) fn reply_to_pb(reply: Option<&Reply>) -> pb::Outcome {
    let outcome = Some(reply.map_or(Tag::Forgotten(BLANK), tagged));
    pb::Outcome { outcome }
}

fn tagged(reply: &Reply) -> Tag {
    match reply {
        Reply::Create(write) => write_to_pb(write, created_to_pb, Tag::CreateFailed),
        Reply::Append(write) => write_to_pb(write, appended_to_pb, Tag::AppendFailed),
        Reply::Delete(write) => write_to_pb(write, |()| Tag::Deleted(BLANK), Tag::DeleteFailed),
        Reply::Trim(write) => write_to_pb(write, |earliest| Tag::Trimmed(earliest.position()), Tag::TrimFailed),
        Reply::Import(write) => write_to_pb(write, imported_to_pb, Tag::CreateFailed),
        Reply::CancelImport(Err(error)) => Tag::CreateFailed(error.to_pb()),
        Reply::Touch(()) => Tag::Touched(BLANK),
        Reply::Expire(expired) => Tag::Expired(pb::Expired {
            removed: expired.removed as u64,
            more: expired.more,
        }),
        Reply::Upgrade(()) => Tag::Upgraded(BLANK),
        Reply::Retain(Ok((retained, earliest))) => Tag::Retained(pb::Retained {
            earliest: earliest.position(),
            ..retained_to_pb(retained)
        }),
        Reply::Retain(Err(error)) => Tag::RetainFailed(error.to_pb()),
        Reply::Release(()) => Tag::Released(BLANK),
        Reply::Acknowledge(()) | Reply::CancelImport(Ok(())) | Reply::Detach(()) | Reply::Split(()) => {
            Tag::Acknowledged(BLANK)
        }
        &Reply::Probe(Probed { exists, decided }) => Tag::Probed(pb::Probed { exists, decided }),
        &Reply::Attach(exists) => Tag::Probed(pb::Probed { exists, decided: true }),
        Reply::Subscription(reply) => Tag::Subscription(reply.encode_to_vec().into()),
        Reply::Retention(installed) | Reply::Install(installed) => Tag::Retention(*installed),
        Reply::Tier(()) | Reply::Bucket(()) => Tag::Tier(BLANK),
        Reply::Refused(Refusal::WrongGroup) => Tag::DeleteFailed(fault_to_pb(&FaultReason::WrongGroup.fault())),
        Reply::Refused(Refusal::Unsupported) => Tag::Unmet(Unmet::Unsupported.to_pb()),
        Reply::Refused(Refusal::Unmet(unmet)) => Tag::Unmet(unmet.to_pb()),
    }
}

fn write_to_pb<T, E: Failure>(
    write: &WriteReply<T, E>,
    done: impl FnOnce(&T) -> Tag,
    failed: impl FnOnce(pb::Failure) -> Tag,
) -> Tag {
    let tag = match &write.result {
        Ok(value) => done(value),
        Err(error) => failed(error.to_pb()),
    };
    match write.target {
        Target::Unchecked => tag,
        Target::Checked(incarnation) => Tag::Written(Box::new(pb::Written {
            outcome: Some(Box::new(pb::Outcome { outcome: Some(tag) })),
            incarnation: incarnation.map(incarnation_to_pb),
        })),
    }
}

fn created_to_pb(created: &Created) -> Tag {
    Tag::Created(pb::Created {
        existed: created.status == CreateStreamResult::AlreadyExists,
        content_type: created.content_type.to_string(),
        next_offset: created.next_offset.position(),
        tag: tag_of(created.next_offset),
        closed: created.closed,
    })
}

fn appended_to_pb(appended: &Appended) -> Tag {
    Tag::Appended(pb::Appended {
        next_offset: appended.next_offset.position(),
        tag: tag_of(appended.next_offset),
        closed: appended.closed,
        producer: appended.producer.map(|ack| pb::Ack {
            epoch: ack.epoch,
            highest_seq: ack.highest_seq,
            duplicate: ack.duplicate,
        }),
    })
}

fn imported_to_pb(imported: &Imported) -> Tag {
    Tag::Appended(pb::Appended {
        next_offset: imported.next_offset.position(),
        tag: tag_of(imported.next_offset),
        closed: imported.is_finished,
        producer: None,
    })
}

/// Decodes a reply as one to the command that owns its tag. Whoever knows the command then calls [`restore_kind`].
///
/// # Errors
/// [`Malformed`] if the reply is invalid.
pub(crate) fn reply_from_pb(outcome: pb::Outcome) -> Result<Option<Reply>, Malformed> {
    decode(outcome, Target::Unchecked)
}

fn decode(outcome: pb::Outcome, target: Target) -> Result<Option<Reply>, Malformed> {
    Ok(Some(match outcome.outcome.ok_or(Malformed)? {
        Tag::Forgotten(_) => return Ok(None),
        Tag::Written(written) => {
            let target = Target::Checked(written.incarnation.map(incarnation_from_pb));
            decode(*written.outcome.ok_or(Malformed)?, target)?.ok_or(Malformed)?
        }
        Tag::Created(created) => Reply::Create(target.reply(Ok(created_from_pb(&created)?))),
        Tag::CreateFailed(failure) => Reply::Create(target.reply(Err(Failure::from_pb(&failure)?))),
        Tag::Appended(appended) => Reply::Append(target.reply(Ok(appended_from_pb(&appended)?))),
        Tag::AppendFailed(failure) => Reply::Append(target.reply(Err(Failure::from_pb(&failure)?))),
        Tag::Deleted(_) => Reply::Delete(target.reply(Ok(()))),
        Tag::DeleteFailed(failure) => match DeleteError::from_pb(&failure)? {
            DeleteError::Fault(fault) if FaultReason::WrongGroup.caused(&fault) => Reply::Refused(Refusal::WrongGroup),
            error => Reply::Delete(target.reply(Err(error))),
        },
        Tag::Trimmed(earliest) => Reply::Trim(target.reply(Ok(offset(earliest)?))),
        Tag::TrimFailed(failure) => Reply::Trim(target.reply(Err(Failure::from_pb(&failure)?))),
        Tag::Touched(_) => Reply::Touch(()),
        Tag::Expired(expired) => Reply::Expire(Expired {
            removed: usize::try_from(expired.removed).map_err(|_| Malformed)?,
            more: expired.more,
        }),
        Tag::Upgraded(_) => Reply::Upgrade(()),
        Tag::Retained(retained) => {
            let earliest = offset(retained.earliest)?;
            Reply::Retain(Ok((retained_from_pb(retained)?, earliest)))
        }
        Tag::RetainFailed(failure) => Reply::Retain(Err(Failure::from_pb(&failure)?)),
        Tag::Released(_) => Reply::Release(()),
        Tag::Acknowledged(_) => Reply::Acknowledge(()),
        Tag::Probed(pb::Probed { exists, decided }) => Reply::Probe(Probed { exists, decided }),
        Tag::Subscription(reply) => Reply::Subscription(weir_subscription::Reply::decode(reply)?),
        Tag::Retention(installed) => Reply::Retention(installed),
        Tag::Tier(_) => Reply::Tier(()),
        Tag::Unmet(failure) => Reply::Refused(Unmet::from_pb(&failure)?.into()),
    }))
}

fn created_from_pb(created: &pb::Created) -> Result<Created, Malformed> {
    Ok(Created {
        status: if created.existed {
            CreateStreamResult::AlreadyExists
        } else {
            CreateStreamResult::Created
        },
        content_type: content_type(&created.content_type)?,
        next_offset: tagged_offset(created.next_offset, created.tag)?,
        closed: created.closed,
    })
}

fn appended_from_pb(appended: &pb::Appended) -> Result<Appended, Malformed> {
    Ok(Appended {
        next_offset: tagged_offset(appended.next_offset, appended.tag)?,
        closed: appended.closed,
        producer: appended.producer.map(|ack| ProducerAck {
            epoch: ack.epoch,
            highest_seq: ack.highest_seq,
            duplicate: ack.duplicate,
        }),
    })
}

/// Makes a reply that was decoded from a borrowed tag the reply to `command` again. A new command gets a tag of its own.
pub(crate) fn restore_kind(reply: &mut Reply, command: &Command) {
    *reply = match (command, &*reply) {
        (
            Command::Import(_),
            Reply::Append(WriteReply {
                result: Ok(end),
                target,
            }),
        ) => Reply::Import(target.reply(Ok(Imported::new(end.next_offset, end.closed)))),
        (
            Command::Import(_),
            Reply::Create(WriteReply {
                result: Err(error),
                target,
            }),
        ) => Reply::Import(target.reply(Err(error.clone()))),
        (Command::CancelImport(_), Reply::Create(write)) => Reply::CancelImport(write.result.clone().map(drop)),
        (Command::CancelImport(_), Reply::Acknowledge(())) => Reply::CancelImport(Ok(())),
        (Command::Attach(_), Reply::Probe(source)) => Reply::Attach(source.exists),
        (Command::Detach(_), Reply::Acknowledge(())) => Reply::Detach(()),
        (Command::Install(_), Reply::Retention(installed)) => Reply::Install(*installed),
        (Command::Bucket(_), Reply::Tier(())) => Reply::Bucket(()),
        (Command::Split(_), Reply::Acknowledge(())) => Reply::Split(()),
        (
            Command::Create(_)
            | Command::Append(_)
            | Command::Delete(_)
            | Command::Trim(_)
            | Command::Import(_)
            | Command::CancelImport(_)
            | Command::Touch(_)
            | Command::Expire(_)
            | Command::Upgrade(_)
            | Command::Retain(_)
            | Command::Release(_)
            | Command::Acknowledge(_)
            | Command::Probe(_)
            | Command::Attach(_)
            | Command::Detach(_)
            | Command::Subscription(_)
            | Command::Retention(_)
            | Command::Install(_)
            | Command::Tier(_)
            | Command::Bucket(_)
            | Command::Split(_),
            _,
        ) => return,
    };
}
