//! Commands.

use bytes::Bytes;
use prost::Message as _;
use weir_proto::entry as pb;
use weir_proto::entry::proposal::Op as PbOp;
use weir_protocol::{Append, Create, Offset, Precondition, ProducerHeaders, StreamSeq, Timestamp};
use weir_storage::command::{self, Command};
use weir_storage::features::{retention, split, tier};
use weir_storage::{Inheritance, Moment, RulesVersion};

use super::failure::maybe_offset;
use super::fork::{
    fork_from_pb, fork_to_pb, reference_from_pb, reference_to_pb, resolved_origin_from_pb, retain_from_pb, retain_to_pb,
};
use super::import::{import_from_pb, import_to_pb};
use super::read::{incarnation_from_pb, incarnation_to_pb};
use super::{
    Malformed, content_type, lifetime_from_pb, lifetime_to_pb, name, offset, payload_from_pb, payload_to_pb,
    requested_offset, window_from_pb, window_to_pb,
};

/// A proposal without an id and a time.
pub(crate) fn proposal_to_pb(command: &Command) -> pb::Proposal {
    let mut proposal = pb::Proposal::default();
    let op = match command {
        Command::Create(create) => {
            proposal.precondition = create.precondition.map(precondition_to_pb);
            proposal.inherited_snapshot = create.inherited_snapshot.map(Offset::position);
            proposal.writer_timeout = create.writer_timeout;
            proposal.start_timeout = create.writer_timeout.and(create.start_timeout);
            PbOp::Create(Box::new(create_to_pb(create)))
        }
        Command::Append(append) => {
            proposal.precondition = append.precondition.map(precondition_to_pb);
            proposal.is_snapshot = append.is_snapshot;
            PbOp::Append(append_to_pb(append))
        }
        Command::Delete(delete) => {
            proposal.precondition = delete.precondition.map(precondition_to_pb);
            let name = delete.name.to_string();
            PbOp::Delete(pb::Delete { name })
        }
        Command::Trim(trim) => {
            proposal.precondition = trim.precondition.map(precondition_to_pb);
            PbOp::Trim(pb::Trim {
                name: trim.name.to_string(),
                before: trim.before.position(),
            })
        }
        Command::Import(import) => PbOp::Import(Box::new(import_to_pb(&import.name, &import.part))),
        Command::CancelImport(cancel) => PbOp::CancelImport(pb::CancelImport {
            name: cancel.name.to_string(),
            id: cancel.id.clone(),
        }),
        Command::Touch(touch) => PbOp::Touch(pb::Touch {
            name: touch.name.to_string(),
        }),
        Command::Expire(expire) => PbOp::Expire(expire_to_pb(expire)),
        Command::Upgrade(upgrade) => PbOp::Upgrade(pb::Upgrade {
            version: upgrade.rules.number(),
        }),
        Command::Retain(retain) => PbOp::Retain(retain_to_pb(retain)),
        Command::Release(release) => PbOp::Release(pb::Release {
            reference: Some(reference_to_pb(&release.0)),
        }),
        Command::Acknowledge(acknowledge) => PbOp::Acknowledge(pb::Acknowledge {
            fork_id: acknowledge.fork_id,
        }),
        Command::Probe(probe) => PbOp::Probe(pb::Probe {
            reference: Some(reference_to_pb(&probe.0)),
        }),
        Command::Attach(attach) => PbOp::Relink(attach_to_pb(&attach.0)),
        Command::Detach(detach) => PbOp::Relink(pb::Relink {
            reference: Some(reference_to_pb(&detach.0)),
            detaches: true,
            ..pb::Relink::default()
        }),
        Command::Subscription(command) => PbOp::Subscription(command.encode_to_vec().into()),
        Command::Retention(command) => PbOp::Retention(command.encode_to_vec().into()),
        Command::Install(install) => PbOp::Install(pb::Install {
            policies: install.policies.encode_to_vec().into(),
            scan: install.scan,
        }),
        Command::Tier(command) => PbOp::Tier(command.encode_to_vec().into()),
        Command::Bucket(update) => PbOp::Bucket(update.encode_to_vec().into()),
        Command::Split(command) => PbOp::Split(command.encode_to_vec().into()),
    };
    proposal.op = Some(op);
    proposal
}

/// # Errors
/// [`Malformed`] if the command is invalid.
pub(crate) fn proposal_from_pb(mut proposal: pb::Proposal) -> Result<Command, Malformed> {
    flatten_precondition(&mut proposal);
    let mut command: Command = match proposal.op.ok_or(Malformed)? {
        PbOp::Create(create) => {
            let mut create = create_from_pb(*create)?;
            create.inherited_snapshot = maybe_offset(proposal.inherited_snapshot)?;
            create.writer_timeout = proposal.writer_timeout;
            create.start_timeout = proposal.start_timeout;
            create.into()
        }
        PbOp::Append(append) => append_from_pb(append, proposal.is_snapshot)?,
        PbOp::Delete(delete) => command::Delete::new(name(&delete.name)?).into(),
        PbOp::Trim(trim) => command::Trim::new(name(&trim.name)?, offset(trim.before)?).into(),
        PbOp::Import(import) => import_from_pb(*import)?.into(),
        PbOp::CancelImport(cancel) => command::CancelImport::new(name(&cancel.name)?, cancel.id).into(),
        PbOp::Touch(touch) => command::Touch::new(name(&touch.name)?).into(),
        PbOp::Expire(expire) => expire_from_pb(expire)?.into(),
        PbOp::Upgrade(upgrade) => {
            let rules = RulesVersion::new(upgrade.version).map_err(|_| Malformed)?;
            command::Upgrade::new(rules).into()
        }
        PbOp::Retain(retain) => retain_from_pb(retain)?.into(),
        PbOp::Release(release) => command::Release(reference_from_pb(release.reference)?).into(),
        PbOp::Acknowledge(pb::Acknowledge { fork_id }) => command::Acknowledge { fork_id }.into(),
        PbOp::Probe(probe) => command::Probe(reference_from_pb(probe.reference)?).into(),
        PbOp::Relink(relink) => relink_from_pb(relink)?,
        PbOp::Subscription(command) => subscription_from_pb(command)?.into(),
        PbOp::Retention(command) => retention::Command::decode(command)?.into(),
        PbOp::Install(pb::Install { policies, scan }) => {
            let policies = retention::GroupPolicies::decode(policies)?;
            command::Install { policies, scan }.into()
        }
        PbOp::Tier(command) => tier::Command::decode(command)?.into(),
        PbOp::Bucket(update) => tier::Update::decode(update)?.into(),
        PbOp::Split(command) => split::Command::decode(command)?.into(),
        // This is a second precondition.
        PbOp::Conditional(_) => return Err(Malformed),
    };
    if let Some(precondition) = proposal.precondition {
        let field = command.precondition_mut().ok_or(Malformed)?;
        *field = Some(precondition_from_pb(precondition)?);
    }
    Ok(command)
}

/// Stored entries may have a precondition as a message around the write.
fn flatten_precondition(proposal: &mut pb::Proposal) {
    if let Some(PbOp::Conditional(conditional)) = &mut proposal.op
        && proposal.precondition.is_none()
    {
        proposal.precondition = Some(pb::Precondition {
            incarnation: conditional.incarnation,
            tail: conditional.tail,
            tag: None,
        });
        proposal.op = conditional.write.take().and_then(|write| write.op);
    }
}

fn precondition_to_pb(precondition: Precondition) -> pb::Precondition {
    pb::Precondition {
        incarnation: precondition.incarnation.map(incarnation_to_pb),
        tail: precondition.tail.map(Offset::position),
        tag: precondition.tail.and_then(Offset::tag),
    }
}

fn precondition_from_pb(precondition: pb::Precondition) -> Result<Precondition, Malformed> {
    Ok(Precondition {
        incarnation: precondition.incarnation.map(incarnation_from_pb),
        tail: requested_offset(precondition.tail, precondition.tag)?,
    })
}

fn create_to_pb(create: &command::Create) -> pb::Create {
    let request = &create.request;
    let origin = create.origin.as_ref();
    pb::Create {
        name: create.name.to_string(),
        content_type: request.content_type.as_ref().map(ToString::to_string),
        lifetime: Some(lifetime_to_pb(request.lifetime)),
        payload: Some(payload_to_pb(&request.payload)),
        closed: request.closed,
        fork: request.fork.as_ref().map(|fork| fork_to_pb(fork, origin)),
        window: window_to_pb(create.window),
    }
}

fn create_from_pb(create: pb::Create) -> Result<command::Create, Malformed> {
    let request = Create {
        content_type: create.content_type.as_deref().map(content_type).transpose()?,
        lifetime: lifetime_from_pb(create.lifetime.as_ref())?,
        payload: payload_from_pb(create.payload)?,
        closed: create.closed,
        fork: create.fork.as_ref().map(fork_from_pb).transpose()?,
    };
    let mut command = command::Create::new(name(&create.name)?, request);
    command.origin = create.fork.as_ref().map(resolved_origin_from_pb).transpose()?.flatten();
    command.window = window_from_pb(create.window)?;
    Ok(command)
}

fn append_to_pb(append: &command::Append) -> pb::Append {
    let request = &append.request;
    pb::Append {
        name: append.name.as_str().to_owned(),
        content_type: request.content_type.as_ref().map(|given| given.as_str().to_owned()),
        payload: Some(payload_to_pb(&request.payload)),
        close: request.close,
        epoch: append.epoch,
        stream_seq: request.stream_seq.as_ref().map(|seq| seq.as_str().to_owned()),
        producer: request.producer.as_ref().map(|producer| pb::Producer {
            id: producer.id.to_string(),
            epoch: producer.epoch,
            seq: producer.seq,
        }),
    }
}

fn append_from_pb(append: pb::Append, is_snapshot: bool) -> Result<Command, Malformed> {
    let stream_seq = append.stream_seq.as_deref().map(StreamSeq::new).transpose();
    let name = name(&append.name)?;
    let request = Append {
        content_type: append.content_type.as_deref().map(content_type).transpose()?,
        payload: payload_from_pb(append.payload)?,
        close: append.close,
        stream_seq: stream_seq.map_err(|_| Malformed)?,
        producer: append.producer.map(|producer| ProducerHeaders {
            id: producer.id.into(),
            epoch: producer.epoch,
            seq: producer.seq,
        }),
    };
    let mut command = command::Append::new(name, request);
    command.is_snapshot = is_snapshot;
    command.epoch = append.epoch;
    Ok(command.into())
}

fn expire_to_pb(expire: &command::Expire) -> pb::Expire {
    let cutoff = expire.cutoff;
    pb::Expire {
        cutoff: cutoff.steady.as_millis(),
        limit: expire.limit as u64,
        wall_cutoff: (cutoff.wall != cutoff.steady).then_some(cutoff.wall.as_millis()),
    }
}

fn expire_from_pb(expire: pb::Expire) -> Result<command::Expire, Malformed> {
    let wall = Timestamp::from_millis(expire.wall_cutoff.unwrap_or(expire.cutoff));
    let cutoff = Moment {
        steady: Timestamp::from_millis(expire.cutoff),
        wall,
        settled: wall,
    };
    let limit = usize::try_from(expire.limit).map_err(|_| Malformed)?;
    Ok(command::Expire::new(cutoff, limit))
}

fn attach_to_pb(fork: &Inheritance) -> pb::Relink {
    pb::Relink {
        reference: Some(reference_to_pb(&fork.reference)),
        from: fork.range.start,
        until: fork.range.end,
        detaches: false,
        must_be_known: fork.must_be_known,
    }
}

fn relink_from_pb(relink: pb::Relink) -> Result<Command, Malformed> {
    let reference = reference_from_pb(relink.reference)?;
    if relink.detaches {
        return Ok(command::Detach(reference).into());
    }
    let mut fork = Inheritance::new(reference, relink.from..relink.until);
    fork.must_be_known = relink.must_be_known;
    Ok(command::Attach(fork).into())
}

/// # Errors
/// [`Malformed`] unless the command has a known action.
fn subscription_from_pb(command: Bytes) -> Result<weir_subscription::Command, Malformed> {
    let command = weir_subscription::Command::decode(command)?;
    match command.action {
        Some(_) => Ok(command),
        None => Err(Malformed),
    }
}
