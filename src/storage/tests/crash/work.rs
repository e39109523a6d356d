//! The batches of the process that gets killed. A batch depends only on seed, round and number, so the test knows what the
//! store must have.

use bytes::Bytes;
use weir_protocol::{Lifetime, Timestamp};
use weir_storage::RulesVersion;
use weir_storage::command::{Batch, Command};
use weir_storage::features::retention::{self, Policy, PolicySet};

use crate::commands;
use crate::support::{
    AppendWords as _, BEGIN, CreateWords as _, append, fork, json_messages, json_stream, message, name, offset,
    text_stream,
};

/// Streams that get appends. Their forks are created and deleted at random.
const STREAMS: [&str; 4] = ["text", "json", "chatty", "big"];

/// Every batch appends this much to the stream that is trimmed.
const TRIMMED_BYTES: u64 = 700;

/// Batch `number`. If it is applied twice, the producers' numbers mark the second time as a repetition.
pub(crate) fn batch(seed: u64, round: u64, number: u64) -> Batch {
    let mut dice = Dice(seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut ops = retention_ops(number, &mut dice);
    if number.is_multiple_of(64) {
        ops.push(commands::create(name("text"), text_stream()));
        ops.push(commands::create(name("json"), json_stream()));
        ops.push(commands::create(name("chatty"), text_stream()));
        ops.push(commands::create(name("big"), text_stream()));
    }
    for stream in STREAMS {
        if stream == "chatty" || dice.roll(2) == 0 {
            ops.push(write(stream, number, &mut dice));
        }
    }
    if dice.roll(3) == 0 {
        let source = STREAMS[usize::try_from(dice.roll(4)).unwrap()];
        let lifetime = [Lifetime::Forever, Lifetime::Ttl(1)][usize::try_from(dice.roll(2)).unwrap()];
        let mut create = fork(source, None, 0).lasting(lifetime);
        create.content_type = None;
        let branch = format!("fork/{}", dice.roll(6));
        ops.push(commands::create(name(&branch), create));
        ops.push(write(&branch, number, &mut dice));
    }
    if dice.roll(8) == 0 {
        ops.push(commands::delete(name(&format!("fork/{}", dice.roll(6)))));
    }
    if dice.roll(40) == 0 {
        let stream = STREAMS[usize::try_from(dice.roll(4)).unwrap()];
        ops.push(commands::delete(name(stream)));
    }
    if dice.roll(20) == 0 {
        ops.push(commands::expire(time(number).into(), 1000));
    }
    let at = time(number);
    Batch {
        applied: Some(Bytes::from(format!("{round}:{number}"))),
        durable: is_durable(seed, number),
        ..Batch::of(ops, at.into())
    }
}

/// Appends to a stream, trims it and forks it, under a quota that is set and removed at random.
fn retention_ops(number: u64, dice: &mut Dice) -> Vec<Command> {
    let mut ops = Vec::new();
    if number == 0 {
        ops.push(commands::upgrade(RulesVersion::NEWEST));
        ops.push(commands::create(name("trimmed"), text_stream()));
    }
    let text = format!("{number:0width$}", width = TRIMMED_BYTES as usize);
    ops.push(commands::append(
        name("trimmed"),
        append("text/plain", message(&text)).by("writer", 0, number),
    ));
    let before = ((number + 1) * TRIMMED_BYTES).saturating_sub(dice.roll(4 * TRIMMED_BYTES));
    let branch = name(&format!("trimmed/{}", dice.roll(3)));
    let quota = Policy {
        max_bytes: Some(1),
        ..Policy::default()
    };
    let policies = PolicySet {
        revision: number,
        policies: Vec::from_iter((dice.roll(3) > 0).then_some(quota)),
    };
    ops.push(match dice.roll(8) {
        0 => commands::create(branch, fork("trimmed", None, 0)),
        1 => commands::delete(branch),
        2..5 => commands::trim(name("trimmed"), offset(before)),
        _ => Command::from(retention::Command {
            install: (dice.roll(8) == 0).then_some(policies),
            scan: 4,
            sweeps: Vec::new(),
        }),
    });
    ops
}

/// Whether batch `number` is durable. Only durable batches are acknowledged.
pub(crate) fn is_durable(seed: u64, number: u64) -> bool {
    Dice(!seed ^ number).roll(3) > 0
}

/// The time of batch `number`.
pub(crate) fn time(number: u64) -> Timestamp {
    Timestamp::from_millis(BEGIN.as_millis() + number * 10)
}

fn write(stream: &str, number: u64, dice: &mut Dice) -> Command {
    let text = format!("{stream} {number} ");
    let append = match stream {
        "json" => append("application/json", json_messages(&[&format!("\"{text}\""), "1", "[]"])),
        "big" => {
            let times = if dice.roll(30) == 0 { 30_000 } else { 40 };
            append("text/plain", message(&text.repeat(times)))
        }
        // The record is much longer than the message, so that housekeeping copies the log.
        "chatty" => append("text/plain", message(&text)).seq(&format!("{number:0200}")),
        _ => append("text/plain", message(&text)),
    };
    let append = if dice.roll(100) == 0 { append.closing() } else { append };
    // Not every batch writes to every stream, and only epochs may have gaps.
    commands::append(name(stream), append.by("writer", number, 0))
}

/// Deterministic random numbers.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % sides
    }
}
