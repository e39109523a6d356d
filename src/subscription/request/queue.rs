//! Parses the requests of worker subscriptions. Unknown fields are refused, as a misspelt one would change what counts as handled.

use std::time::Duration;

use weir_protocol::{Offset, ReadFrom, StreamName};

use super::json::Fields;
use super::link::stream_name;
use super::worker::worker_name;
use crate::error::{Code, Refusal};
use crate::limits::{MAX_ERROR_CHARS, MAX_WAIT_MS, MAX_WAKE_STREAMS};
use crate::queue::{Progress, Report, Take};

/// Parses the body of `take`: what to take, and for how long to wait for it.
///
/// # Errors
/// For the first invalid field.
pub fn parse_take(body: &[u8]) -> Result<(Take, Duration), Refusal> {
    let mut fields = Fields::of_body(body)?;
    let worker = worker_name(&mut fields)?;
    let mut number = |name: &str, least: u64, most: u64| {
        let expected = format!("an integer from {least} to {most}");
        match fields.scalar(name, &expected)?.unwrap_or(least) {
            number if (least..=most).contains(&number) => Ok(number),
            _ => Err(Refusal::invalid(format!("{name} must be {expected}"))),
        }
    };
    let max_streams = number("max_streams", 1, MAX_WAKE_STREAMS as u64)?;
    let wait = Duration::from_millis(number("wait_ms", 0, MAX_WAIT_MS)?);
    refuse_unknown(fields)?;
    let max_streams = u32::try_from(max_streams).unwrap_or(u32::MAX);
    Ok((Take { worker, max_streams }, wait))
}

impl Report {
    /// Parses the body of `report`.
    ///
    /// # Errors
    /// For the first invalid field.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let mut fields = Fields::of_body(body)?;
        let streams = fields.array("streams", MAX_WAKE_STREAMS)?;
        refuse_unknown(fields)?;
        let streams = streams.ok_or_else(|| Refusal::invalid("streams is missing"))?;
        Ok(Self {
            streams: streams.into_iter().map(progress).collect::<Result<_, _>>()?,
            ..Self::default()
        })
    }
}

fn progress(json: &str) -> Result<Progress, Refusal> {
    let mut fields = Fields::parse("each item in streams", json.as_bytes())?;
    let (Some(stream), Some(epoch)) = (fields.text("path")?, fields.scalar("epoch", "a positive integer")?) else {
        return Err(Refusal::invalid("each item in streams needs a path and an epoch"));
    };
    let offset = offset(&mut fields)?.unwrap_or(Offset::ZERO);
    let error = fields.text("error")?;
    let progress = Progress {
        stream: stream_name(&stream)?.to_string(),
        epoch,
        position: offset.position(),
        tag: offset.tag(),
        closed: fields.flag("closed")?.unwrap_or_default(),
        deleted: fields.flag("deleted")?.unwrap_or_default(),
        done: fields.flag("done")?.unwrap_or_default(),
        error: error.map(|error| error.chars().take(MAX_ERROR_CHARS).collect()),
    };
    refuse_unknown(fields)?;
    Ok(progress)
}

/// The body of `retry` or `skip`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailingStream {
    /// Without one, `retry` is for all that fail.
    pub stream: Option<StreamName>,
    /// Where the operator has seen it fail.
    pub acked_offset: Option<Offset>,
}

impl FailingStream {
    /// Parses the body.
    ///
    /// # Errors
    /// For the first invalid field.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let mut fields = Fields::of_body(body)?;
        let stream = fields.text("path")?.as_deref().map(stream_name).transpose()?;
        let acked_offset = offset(&mut fields)?;
        refuse_unknown(fields)?;
        Ok(Self { stream, acked_offset })
    }
}

fn offset(fields: &mut Fields<'_>) -> Result<Option<Offset>, Refusal> {
    match fields.text("offset")?.as_deref().map(ReadFrom::parse) {
        None => Ok(None),
        Some(Ok(ReadFrom::Start)) => Ok(Some(Offset::ZERO)),
        Some(Ok(ReadFrom::At(offset))) => Ok(Some(offset)),
        Some(_) => Err(Refusal::new(
            Code::InvalidOffset,
            "offset must be one that this server returned",
        )),
    }
}

fn refuse_unknown(fields: Fields<'_>) -> Result<(), Refusal> {
    match fields.rest().next() {
        Some((name, _)) => Err(Refusal::invalid(format!(
            "there is no field {:?}",
            super::excerpt(&name)
        ))),
        None => Ok(()),
    }
}
