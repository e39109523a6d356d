//! Parses the requests of workers.

use weir_protocol::{Offset, StreamName};

use super::json::Fields;
use super::link::stream_name;
use crate::error::Refusal;
use crate::limits::{MAX_TOLD, MAX_WORKER_BYTES};
use crate::service::Acknowledgement;

impl Acknowledgement {
    /// Parses the body of `callback`, `ack` or `release`.
    ///
    /// # Errors
    /// For the first invalid field.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let mut fields = Fields::of_body(body)?;
        let missing = |name: &str| Refusal::invalid(format!("{name} is missing"));
        let acks = fields.array("acks", MAX_TOLD)?.unwrap_or_default();
        Ok(Self {
            wake_id: fields.text("wake_id")?.ok_or_else(|| missing("wake_id"))?,
            generation: fields
                .scalar("generation", "a positive integer")?
                .ok_or_else(|| missing("generation"))?,
            acks: acks.into_iter().map(ack).collect::<Result<_, _>>()?,
            done: fields.flag("done")?.unwrap_or_default(),
        })
    }
}

fn ack(json: &str) -> Result<(StreamName, Offset), Refusal> {
    let mut fields = Fields::parse("each item in acks", json.as_bytes())?;
    let mut field = |name: &str| fields.text(name).ok().flatten();
    let stream = field("stream").or_else(|| field("path"));
    let (Some(stream), Some(offset)) = (stream, field("offset")) else {
        return Err(Refusal::invalid("each item in acks needs a stream and an offset"));
    };
    // No stream is that long, so the ack is rejected, but only after the token was checked.
    let position = Offset::parse(&offset).unwrap_or(Offset::MAX);
    Ok((stream_name(&stream)?, position))
}

/// Parses the body of a claim: the worker's name.
pub fn parse_claim(body: &[u8]) -> Result<String, Refusal> {
    worker_name(&mut Fields::of_body(body)?)
}

pub(super) fn worker_name(fields: &mut Fields<'_>) -> Result<String, Refusal> {
    let worker = fields.text("worker")?;
    let worker = worker.filter(|worker| (1..=MAX_WORKER_BYTES).contains(&worker.len()));
    worker.ok_or_else(|| Refusal::invalid(format!("worker must be a name of 1 to {MAX_WORKER_BYTES} bytes")))
}
