//! Commands.

use bytes::Bytes;
use prost::Message as _;
use weir_proto::entry as pb;
use weir_proto::entry::proposal::Op as PbOp;
use weir_protocol::{Append, Create, Feature, Precondition, ProducerHeaders, StreamName, StreamSeq, Timestamp};
use weir_storage::{ExtendedOp, Inheritance, Moment, Op, ResolvedOrigin, RulesVersion, retention, tier};

use super::failure::maybe_offset;
use super::fork::{
    fork_from_pb, fork_to_pb, reference_from_pb, reference_to_pb, resolved_origin_from_pb, retain_from_pb, retain_to_pb,
};
use super::import::{import_from_pb, import_to_pb};
use super::read::{incarnation_from_pb, incarnation_to_pb};
use super::{
    Malformed, content_type, lifetime_from_pb, lifetime_to_pb, name, offset, payload_from_pb, payload_to_pb,
    window_from_pb, window_to_pb,
};

/// A proposal without an id and a time, which every node that knows these `rules` can decode.
pub(crate) fn proposal_to_pb(op: &ExtendedOp, rules: RulesVersion) -> pb::Proposal {
    match op {
        ExtendedOp::WriterTimeout(seconds, create) => pb::Proposal {
            writer_timeout: Some(*seconds),
            ..proposal_to_pb(create, rules)
        },
        ExtendedOp::StartTimeout {
            seconds,
            start_seconds,
            create,
        } => pb::Proposal {
            writer_timeout: Some(*seconds),
            start_timeout: Some(*start_seconds),
            ..proposal_to_pb(create, rules)
        },
        ExtendedOp::Snapshot(inherited, op) => pb::Proposal {
            is_snapshot: inherited.is_none(),
            inherited_snapshot: inherited.map(|offset| offset.position()),
            op: Some(basic_to_pb(op)),
            ..pb::Proposal::default()
        },
        ExtendedOp::If(precondition, op) if rules.has(Feature::FlatPreconditions) => pb::Proposal {
            precondition: Some(precondition_to_pb(*precondition)),
            op: Some(basic_to_pb(op)),
            ..pb::Proposal::default()
        },
        op => pb::Proposal {
            op: op_to_pb(op),
            ..pb::Proposal::default()
        },
    }
}

fn precondition_to_pb(precondition: Precondition) -> pb::Precondition {
    pb::Precondition {
        incarnation: precondition.incarnation.map(incarnation_to_pb),
        tail: precondition.tail.map(|tail| tail.position()),
    }
}

fn op_to_pb(op: &ExtendedOp) -> Option<PbOp> {
    match op {
        ExtendedOp::Basic(op) => Some(basic_to_pb(op)),
        ExtendedOp::If(precondition, op) => Some(conditional_to_pb(*precondition, op)),
        ExtendedOp::Bucket(update) => Some(PbOp::Bucket(update.encode_to_vec().into())),
        ExtendedOp::Split(command) => Some(PbOp::Split(command.encode_to_vec().into())),
        ExtendedOp::Install(policies, scan) => Some(PbOp::Install(pb::Install {
            policies: policies.encode_to_vec().into(),
            scan: *scan,
        })),
        ExtendedOp::Retain(retain, fork_time) => Some(PbOp::Retain(pb::Retain {
            fork_time: Some(fork_time.as_millis()),
            ..retain_to_pb(retain)
        })),
        ExtendedOp::Attach(fork) => Some(PbOp::Relink(pb::Relink {
            reference: Some(reference_to_pb(&fork.reference)),
            from: fork.range.start,
            until: fork.range.end,
            detaches: false,
            must_be_known: fork.must_be_known,
        })),
        ExtendedOp::Detach(reference) => Some(PbOp::Relink(pb::Relink {
            reference: Some(reference_to_pb(reference)),
            detaches: true,
            ..pb::Relink::default()
        })),
        ExtendedOp::Import(name, part) => Some(PbOp::Import(Box::new(import_to_pb(name, part)))),
        ExtendedOp::CancelImport(name, id) => Some(PbOp::CancelImport(pb::CancelImport {
            name: name.to_string(),
            id: id.to_string(),
        })),
        // The crates are released together. A leader refuses a proposal without an operation.
        _ => None,
    }
}

fn basic_to_pb(op: &Op) -> PbOp {
    match op {
        Op::Create(name, create) => PbOp::Create(create_to_pb(name, create, None).into()),
        Op::Fork(name, create, origin) => PbOp::Create(create_to_pb(name, create, Some(origin)).into()),
        Op::Append(name, append) => PbOp::Append(pb::Append {
            name: name.as_str().to_owned(),
            content_type: append
                .content_type
                .as_ref()
                .map(|content_type| content_type.as_str().to_owned()),
            payload: Some(payload_to_pb(&append.payload)),
            close: append.close,
            stream_seq: append.stream_seq.as_ref().map(|seq| seq.as_str().to_owned()),
            producer: append.producer.as_ref().map(|producer| pb::Producer {
                id: producer.id.to_string(),
                epoch: producer.epoch,
                seq: producer.seq,
            }),
        }),
        Op::Delete(name) => PbOp::Delete(pb::Delete { name: name.to_string() }),
        Op::Trim(name, before) => PbOp::Trim(pb::Trim {
            name: name.to_string(),
            before: before.position(),
        }),
        Op::Retention(command) => PbOp::Retention(command.encode_to_vec().into()),
        Op::Tier(command) => PbOp::Tier(command.encode_to_vec().into()),
        Op::Windowed(window, op) => match basic_to_pb(op) {
            PbOp::Create(mut create) => {
                create.window = window_to_pb(*window);
                PbOp::Create(create)
            }
            other => other,
        },
        Op::If(precondition, op) => conditional_to_pb(*precondition, op),
        Op::Touch(name) => PbOp::Touch(pb::Touch { name: name.to_string() }),
        Op::Expire { cutoff, limit } => PbOp::Expire(pb::Expire {
            cutoff: cutoff.steady.as_millis(),
            limit: *limit as u64,
            wall_cutoff: (cutoff.wall != cutoff.steady).then_some(cutoff.wall.as_millis()),
        }),
        Op::Retain(retain) => PbOp::Retain(retain_to_pb(retain)),
        Op::Release(reference) => PbOp::Release(pb::Release {
            reference: Some(reference_to_pb(reference)),
        }),
        Op::Acknowledge { fork_id } => PbOp::Acknowledge(pb::Acknowledge { fork_id: *fork_id }),
        Op::Probe(reference) => PbOp::Probe(pb::Probe {
            reference: Some(reference_to_pb(reference)),
        }),
        Op::Subscription(command) => PbOp::Subscription(command.encode_to_vec().into()),
        Op::Upgrade(rules) => PbOp::Upgrade(pb::Upgrade {
            version: rules.number(),
        }),
    }
}

fn conditional_to_pb(precondition: Precondition, op: &Op) -> PbOp {
    let pb::Precondition { incarnation, tail } = precondition_to_pb(precondition);
    let write = Some(Box::new(pb::Proposal {
        op: Some(basic_to_pb(op)),
        ..pb::Proposal::default()
    }));
    PbOp::Conditional(Box::new(pb::Conditional {
        incarnation,
        tail,
        write,
    }))
}

fn create_to_pb(name: &StreamName, create: &Create, origin: Option<&ResolvedOrigin>) -> pb::Create {
    pb::Create {
        name: name.to_string(),
        content_type: create.content_type.as_ref().map(ToString::to_string),
        lifetime: Some(lifetime_to_pb(create.lifetime)),
        payload: Some(payload_to_pb(&create.payload)),
        closed: create.closed,
        fork: create.fork.as_ref().map(|fork| fork_to_pb(fork, origin)),
        window: None,
    }
}

/// # Errors
/// [`Malformed`] if the command is invalid.
pub(crate) fn proposal_from_pb(mut proposal: pb::Proposal) -> Result<ExtendedOp, Malformed> {
    if let Some(seconds) = proposal.writer_timeout.take() {
        let start_timeout = proposal.start_timeout;
        let create = Box::new(proposal_from_pb(proposal)?);
        return Ok(match start_timeout {
            Some(start_seconds) => ExtendedOp::StartTimeout {
                seconds,
                start_seconds,
                create,
            },
            None => ExtendedOp::WriterTimeout(seconds, create),
        });
    }
    let op = proposal.op.ok_or(Malformed)?;
    match proposal.precondition {
        None if proposal.is_snapshot || proposal.inherited_snapshot.is_some() => {
            let op = op_from_pb(op)?.into_basic().ok_or(Malformed)?;
            Ok(ExtendedOp::Snapshot(
                maybe_offset(proposal.inherited_snapshot)?,
                Box::new(op),
            ))
        }
        Some(precondition) => conditional_from_pb(precondition, op),
        None => op_from_pb(op),
    }
}

fn op_from_pb(op: PbOp) -> Result<ExtendedOp, Malformed> {
    Ok(ExtendedOp::from(match op {
        PbOp::Bucket(update) => return Ok(ExtendedOp::Bucket(Box::new(tier::Update::decode(update)?))),
        PbOp::Install(install) => {
            let policies = retention::GroupPolicies::decode(install.policies)?;
            return Ok(ExtendedOp::Install(Box::new(policies), install.scan));
        }
        PbOp::Split(command) => {
            let command = weir_storage::split::Command::decode(command)?;
            return Ok(ExtendedOp::Split(Box::new(command)));
        }
        PbOp::Create(create) => {
            let origin = create.fork.as_ref().map(resolved_origin_from_pb).transpose()?.flatten();
            let name = name(&create.name)?;
            let window = window_from_pb(create.window)?;
            let create = create_from_pb(*create)?;
            let op = match origin {
                Some(origin) => Op::Fork(name, create, origin),
                None => Op::Create(name, create),
            };
            op.with_window(window)
        }
        PbOp::Append(append) => append_from_pb(append)?,
        PbOp::Delete(delete) => Op::Delete(name(&delete.name)?),
        PbOp::Trim(trim) => Op::Trim(name(&trim.name)?, offset(trim.before)?),
        PbOp::Retention(command) => Op::Retention(retention::Command::decode(command)?),
        PbOp::Tier(command) => Op::Tier(Box::new(tier::Command::decode(command)?)),
        PbOp::Conditional(conditional) => {
            let pb::Conditional {
                incarnation,
                tail,
                write,
            } = *conditional;
            let op = write.and_then(|write| write.op).ok_or(Malformed)?;
            return conditional_from_pb(pb::Precondition { incarnation, tail }, op);
        }
        PbOp::Touch(touch) => Op::Touch(name(&touch.name)?),
        PbOp::Expire(expire) => {
            let wall = Timestamp::from_millis(expire.wall_cutoff.unwrap_or(expire.cutoff));
            Op::Expire {
                cutoff: Moment {
                    steady: Timestamp::from_millis(expire.cutoff),
                    wall,
                    settled: wall,
                },
                limit: usize::try_from(expire.limit).map_err(|_| Malformed)?,
            }
        }
        PbOp::Retain(retain) => match retain.fork_time.map(Timestamp::from_millis) {
            Some(fork_time) => return Ok(ExtendedOp::Retain(Box::new(retain_from_pb(retain)?), fork_time)),
            None => Op::Retain(retain_from_pb(retain)?),
        },
        PbOp::Relink(relink) => {
            let reference = reference_from_pb(relink.reference)?;
            if relink.detaches {
                return Ok(ExtendedOp::Detach(Box::new(reference)));
            }
            let mut fork = Inheritance::new(reference, relink.from..relink.until);
            fork.must_be_known = relink.must_be_known;
            return Ok(ExtendedOp::Attach(Box::new(fork)));
        }
        PbOp::Import(import) => return import_from_pb(*import),
        PbOp::CancelImport(cancel) => return Ok(ExtendedOp::CancelImport(name(&cancel.name)?, cancel.id.into())),
        PbOp::Release(release) => Op::Release(reference_from_pb(release.reference)?),
        PbOp::Acknowledge(acknowledge) => Op::Acknowledge {
            fork_id: acknowledge.fork_id,
        },
        PbOp::Probe(probe) => Op::Probe(reference_from_pb(probe.reference)?),
        PbOp::Subscription(command) => Op::Subscription(subscription_from_pb(command)?),
        PbOp::Upgrade(upgrade) => Op::Upgrade(RulesVersion::new(upgrade.version).map_err(|_| Malformed)?),
    }))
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

fn conditional_from_pb(precondition: pb::Precondition, op: PbOp) -> Result<ExtendedOp, Malformed> {
    let precondition = Precondition {
        incarnation: precondition.incarnation.map(incarnation_from_pb),
        tail: maybe_offset(precondition.tail)?,
    };
    let op = match op {
        PbOp::Append(append) => Box::new(append_from_pb(append)?),
        PbOp::Create(_) | PbOp::Trim(_) | PbOp::Delete(_) => Box::new(op_from_pb(op)?.into_basic().ok_or(Malformed)?),
        _ => return Err(Malformed),
    };
    Ok(ExtendedOp::If(precondition, op))
}

fn create_from_pb(create: pb::Create) -> Result<Create, Malformed> {
    Ok(Create {
        content_type: create.content_type.as_deref().map(content_type).transpose()?,
        lifetime: lifetime_from_pb(create.lifetime.as_ref())?,
        payload: payload_from_pb(create.payload)?,
        closed: create.closed,
        fork: create.fork.as_ref().map(fork_from_pb).transpose()?,
    })
}

fn append_from_pb(append: pb::Append) -> Result<Op, Malformed> {
    let stream_seq = append.stream_seq.as_deref().map(StreamSeq::new).transpose();
    let name = name(&append.name)?;
    let append = Append {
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
    Ok(Op::Append(name, append))
}
