//! The bytes of each shape of command and reply. They are in logs and stores, and nodes of other releases read them, so a line of
//! `golden.txt` never changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use weir_proto::entry as pb;
use weir_protocol::import::{Imported, Part};
use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::{
    Append, AppendError, Appended, ContentType, Create, CreateError, CreateStreamResult, Created, DeleteError,
    ForkRequest, Incarnation, Lifetime, Offset, Payload, Precondition, ProducerAck, ProducerHeaders, StreamName,
    StreamSeq, Timestamp, TrimError, Unmet,
};
use weir_storage::command::{self, Command, Expired, Refusal, Reply, Retain, Target};
use weir_storage::features::{retention, split, tier};
use weir_storage::{Boundary, Inheritance, Moment, Probed, Reference, ResolvedOrigin, Retained, RulesVersion};
use weir_subscription::{Action, Nothing};

use super::{Malformed, proposal_from_pb, proposal_to_pb, reply_from_pb, reply_to_pb, restore_kind};

const INCARNATION: Incarnation = Incarnation {
    id: 3,
    created_at: Timestamp::from_millis(4),
};

fn name(text: &str) -> StreamName {
    StreamName::new(text).unwrap()
}

fn offset(position: u64) -> Offset {
    Offset::new(position).unwrap()
}

fn content_type() -> ContentType {
    ContentType::parse("a/b").unwrap()
}

fn payload() -> Payload {
    Payload::single(Bytes::from_static(b"x")).unwrap()
}

fn fork_request() -> ForkRequest {
    ForkRequest {
        source: name("p"),
        offset: Some(offset(5)),
        sub_offset: 6,
    }
}

fn reference() -> Reference {
    Reference {
        fork_id: 7,
        retained_at: Timestamp::from_millis(8),
        source: name("p"),
        source_id: 9,
        fork: name("s"),
    }
}

fn retained() -> Retained {
    Retained {
        history: weir_protocol::History::default(),
        snapshot_bytes: 0,
        reference: reference(),
        base: offset(10),
        content_type: content_type(),
        lifetime: Lifetime::Forever,
        inherited_lifetime: true,
        depth: 2,
    }
}

fn create(change: impl FnOnce(&mut command::Create)) -> Command {
    let request = Create {
        content_type: Some(content_type()),
        lifetime: Lifetime::Ttl(11),
        payload: payload(),
        closed: true,
        fork: None,
    };
    let mut create = command::Create::new(name("s"), request);
    change(&mut create);
    create.into()
}

fn timed(start_timeout: Option<u64>) -> Command {
    create(|create| {
        create.writer_timeout = Some(12);
        create.start_timeout = start_timeout;
    })
}

fn fork(origin: Option<ResolvedOrigin>) -> Command {
    create(|create| {
        create.request.fork = Some(fork_request());
        create.origin = origin;
    })
}

fn remote_fork() -> Command {
    create(|create| {
        create.request.fork = Some(fork_request());
        create.origin = Some(ResolvedOrigin::Retained(retained()));
        create.window.earliest = offset(1);
        create.inherited_snapshot = Some(offset(2));
        create.writer_timeout = Some(12);
    })
}

fn append(is_snapshot: bool) -> Command {
    let request = Append {
        content_type: Some(content_type()),
        payload: payload(),
        close: true,
        stream_seq: Some(StreamSeq::new("q").unwrap()),
        producer: Some(ProducerHeaders {
            id: "w".into(),
            epoch: 13,
            seq: 14,
        }),
    };
    let mut append = command::Append::new(name("s"), request);
    append.is_snapshot = is_snapshot;
    append.into()
}

fn retain(fork_time: Option<Timestamp>) -> Command {
    let retain = Retain {
        request: fork_request(),
        content_type: None,
        lifetime: Lifetime::Forever,
        fork: name("s"),
        fork_id: 7,
        boundary: None,
    };
    command::RetainSource { retain, fork_time }.into()
}

fn commands() -> BTreeMap<&'static str, Command> {
    let boundary = Boundary {
        source_id: 9,
        base: offset(10),
    };
    let cutoff = Moment {
        steady: Timestamp::from_millis(15),
        ..Timestamp::from_millis(16).into()
    };
    let part = Part::new("i".to_owned(), offset(17), content_type());
    let subscription = weir_subscription::Command {
        action: Some(Action::Expire(Nothing {})),
        ..Default::default()
    };
    let retention = retention::Command {
        scan: 18,
        ..Default::default()
    };
    let policies = retention::GroupPolicies::default();
    BTreeMap::from([
        ("create", create(|_| {})),
        ("limits", create(|create| create.window.retention.bytes = Some(19))),
        ("writer-timeout", timed(None)),
        ("start-timeout", timed(Some(20))),
        ("fork", fork(None)),
        ("fork-at-boundary", fork(Some(ResolvedOrigin::Boundary(boundary)))),
        ("existing-fork", fork(Some(ResolvedOrigin::Existing))),
        ("remote-fork", remote_fork()),
        ("append", append(false)),
        ("snapshot", append(true)),
        ("delete", command::Delete::new(name("s")).into()),
        ("trim", command::Trim::new(name("s"), offset(21)).into()),
        ("import", command::Import::new(name("s"), part).into()),
        ("cancel", command::CancelImport::new(name("s"), "i".to_owned()).into()),
        ("touch", command::Touch::new(name("s")).into()),
        ("expire", command::Expire::new(cutoff, 22).into()),
        ("upgrade", command::Upgrade::new(RulesVersion::FIRST).into()),
        ("retain", retain(None)),
        ("dated-retain", retain(Some(Timestamp::from_millis(23)))),
        ("release", command::Release(reference()).into()),
        ("acknowledge", command::Acknowledge { fork_id: 7 }.into()),
        ("probe", command::Probe(reference()).into()),
        ("attach", command::Attach(Inheritance::new(reference(), 1..2)).into()),
        ("detach", command::Detach(reference()).into()),
        ("subscription", subscription.into()),
        ("retention", retention.into()),
        ("install", command::Install { policies, scan: 18 }.into()),
        ("tier", tier::Command::default().into()),
        ("bucket", tier::Update::default().into()),
        ("split", split::Command::new(24, split::Step::Fence(())).into()),
    ])
}

/// The first word of a label names the command.
fn replies() -> Vec<(String, Reply)> {
    let found = Target::Checked(Some(INCARNATION));
    let held = || CreateError::NameHeld;
    let imported = Imported::new(offset(1), true);
    let probed = Probed {
        exists: true,
        decided: false,
    };
    let replaced = Unmet::Incarnation(Some(INCARNATION));
    let plain = [
        ("import done", Reply::Import(found.reply(Ok(imported)))),
        ("import failed", Reply::Import(Target::Unchecked.reply(Err(held())))),
        ("import unmet", Reply::Refused(Unmet::Incarnation(None).into())),
        ("cancel done", Reply::CancelImport(Ok(()))),
        ("cancel failed", Reply::CancelImport(Err(held()))),
        ("touch done", Reply::Touch(())),
        ("expire done", Reply::Expire(Expired { removed: 2, more: true })),
        ("upgrade done", Reply::Upgrade(())),
        ("retain done", Reply::Retain(Ok((retained(), Offset::ZERO)))),
        ("retain trimmed", Reply::Retain(Ok((retained(), offset(1))))),
        ("retain failed", Reply::Retain(Err(held()))),
        ("release done", Reply::Release(())),
        ("acknowledge done", Reply::Acknowledge(())),
        ("probe done", Reply::Probe(probed)),
        ("attach done", Reply::Attach(true)),
        ("attach lost", Reply::Attach(false)),
        ("detach done", Reply::Detach(())),
        ("subscription done", Reply::Subscription(Default::default())),
        ("retention done", Reply::Retention(false)),
        ("install done", Reply::Install(true)),
        ("tier done", Reply::Tier(())),
        ("bucket done", Reply::Bucket(())),
        ("split done", Reply::Split(())),
        ("split unsupported", Reply::Refused(Refusal::Unsupported)),
        ("append moved", Reply::Refused(Refusal::WrongGroup)),
        ("append replaced", Reply::Refused(replaced.into())),
        ("append overtaken", Reply::Refused(Unmet::Tail(offset(1)).into())),
    ];
    let mut replies = Vec::from(plain.map(|(label, reply)| (label.to_owned(), reply)));
    for (word, target) in [
        ("unchecked", Target::Unchecked),
        ("unknown", Target::Checked(None)),
        ("found", found),
    ] {
        replies.extend(write_replies(target).map(|(label, reply)| (format!("{label} {word}"), reply)));
    }
    let failed = |error| Reply::Create(Target::Unchecked.reply(Err(error)));
    for reason in [
        FaultReason::SourceMoved,
        FaultReason::LateFork,
        FaultReason::UnsettledEnd,
        FaultReason::BeingImported,
    ] {
        replies.push((format!("create {reason:?}"), failed(reason.fault().into())));
    }
    for mismatch in Mismatch::ALL {
        replies.push((
            format!("create {mismatch:?}"),
            failed(CreateError::ConfigMismatch(*mismatch)),
        ));
    }
    replies
}

fn write_replies(target: Target) -> [(&'static str, Reply); 8] {
    let created = Created {
        status: CreateStreamResult::AlreadyExists,
        content_type: content_type(),
        next_offset: offset(1),
        closed: true,
    };
    let appended = Appended {
        next_offset: offset(1),
        closed: true,
        producer: Some(ProducerAck {
            epoch: 13,
            highest_seq: 14,
            duplicate: true,
        }),
    };
    [
        ("create done", Reply::Create(target.reply(Ok(created)))),
        ("create failed", Reply::Create(target.reply(Err(CreateError::TooLong)))),
        ("append done", Reply::Append(target.reply(Ok(appended)))),
        ("append failed", Reply::Append(target.reply(Err(AppendError::Gone)))),
        ("delete done", Reply::Delete(target.reply(Ok(())))),
        ("delete failed", Reply::Delete(target.reply(Err(DeleteError::Gone)))),
        ("trim done", Reply::Trim(target.reply(Ok(offset(1))))),
        ("trim failed", Reply::Trim(target.reply(Err(TrimError::Gone)))),
    ]
}

/// The bytes in the line of `golden.txt` that has this label.
fn golden(label: &str) -> Vec<u8> {
    let mut lines = include_str!("golden.txt").lines();
    let line = lines.find_map(|line| line.strip_prefix(label)?.strip_prefix(": "));
    hex::decode(line.expect(label)).unwrap()
}

fn assert_golden(label: &str, message: &impl Message) {
    assert_eq!(
        hex::encode(message.encode_to_vec()),
        hex::encode(golden(label)),
        "{label}"
    );
}

fn assert_decodes(label: &str, command: &Command) {
    let decoded = proposal_from_pb(pb::Proposal::decode(&golden(label)[..]).unwrap()).unwrap();
    assert_eq!(format!("{decoded:?}"), format!("{command:?}"), "{label}");
}

#[test]
fn commands_keep_their_bytes_and_older_forms_are_read() {
    let strict = Precondition {
        incarnation: Some(INCARNATION),
        tail: Some(offset(1)),
    };
    for (label, mut command) in commands() {
        assert_golden(label, &proposal_to_pb(&command));
        assert_decodes(label, &command);
        for (word, precondition) in [("always", Precondition::default()), ("if", strict)] {
            if let Some(field) = command.precondition_mut() {
                *field = Some(precondition);
                assert_golden(&format!("{label} {word} flat"), &proposal_to_pb(&command));
                assert_decodes(&format!("{label} {word} flat"), &command);
                assert_decodes(&format!("{label} {word} nested"), &command);
            }
        }
    }
}

#[test]
fn replies_keep_their_bytes_and_their_kind() {
    let commands = commands();
    for (label, reply) in replies() {
        let outcome = reply_to_pb(Some(&reply));
        assert_golden(&label, &outcome);
        let mut decoded = reply_from_pb(outcome).unwrap().unwrap();
        // A restarted replica encodes its deduplication table without knowing the commands.
        assert_golden(&label, &reply_to_pb(Some(&decoded)));
        restore_kind(&mut decoded, &commands[label.split(' ').next().unwrap()]);
        assert_eq!(decoded, reply);
    }
    assert_golden("forgotten", &reply_to_pb(None));
    assert_eq!(reply_from_pb(reply_to_pb(None)), Ok(None));
}

#[test]
fn misplaced_precondition_is_malformed() {
    let nested = pb::Proposal::decode(&golden("append always nested")[..]).unwrap();
    for mut proposal in [nested, proposal_to_pb(&retain(None))] {
        proposal.precondition = Some(pb::Precondition::default());
        assert_eq!(proposal_from_pb(proposal).err(), Some(Malformed));
    }
}
