//! One event of a history, which is one line in the file.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::fault::{Fault, Mark, StateHash};
use super::observation::Observation;
use super::op::Op;
use super::outcome::{Answer, Failure};

/// The process that an event belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Process {
    /// A client's thread.
    Client(u64),
    /// The nemesis, or the harness itself.
    Nemesis,
}

/// The phase of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// An operation begins.
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation did not take effect.
    Fail,
    /// The outcome is unknown. All events of the nemesis have this phase too.
    Info,
}

/// The content of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly half of all events are the largest one")]
pub enum Body {
    /// `invoke`.
    Invoke(Op),
    /// `ok`.
    Ok(Answer),
    /// `fail`.
    Fail(Failure),
    /// `info` of an operation.
    Info(Failure),
    /// `f` is `fault`.
    Fault(Fault),
    /// `f` is `mark`.
    Mark(Mark),
    /// `f` is `state-hash`.
    StateHash(StateHash),
    /// `f` is `observation`.
    Observation(Observation),
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Counts up from 0.
    pub index: u64,
    /// Time since the run began.
    pub time_ns: u64,
    /// The process.
    pub process: Process,
    /// The node that the event concerns.
    pub node: Option<u32>,
    /// The operation's name, also on completions.
    pub f: String,
    /// Completions: the index of the invoke.
    pub of: Option<u64>,
    /// The content.
    pub body: Body,
}

impl Event {
    /// The event's phase.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        match self.body {
            Body::Invoke(_) => Phase::Invoke,
            Body::Ok(_) => Phase::Ok,
            Body::Fail(_) => Phase::Fail,
            Body::Info(_) | Body::Fault(_) | Body::Mark(_) | Body::StateHash(_) | Body::Observation(_) => Phase::Info,
        }
    }
}

/// A line of the file. `f` and `phase` determine the type of `value`.
#[derive(Serialize, Deserialize)]
struct Line<V> {
    index: u64,
    time_ns: u64,
    process: Process,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<u32>,
    phase: Phase,
    f: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    of: Option<u64>,
    value: V,
}

impl Serialize for Event {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::Error as _;
        let value = self.value().map_err(S::Error::custom)?;
        Line {
            index: self.index,
            time_ns: self.time_ns,
            process: self.process,
            node: self.node,
            phase: self.phase(),
            f: self.f.clone(),
            of: self.of,
            value,
        }
        .serialize(serializer)
    }
}

impl Event {
    /// The `value` of the line, as JSON.
    ///
    /// # Errors
    /// None in practice: every body is plain data.
    pub fn value(&self) -> Result<Value, serde_json::Error> {
        match &self.body {
            Body::Invoke(op) => Ok(match serde_json::to_value(op)? {
                Value::Object(tagged) => tagged.into_iter().next().map_or(Value::Null, |(_, fields)| fields),
                other => other,
            }),
            Body::Ok(answer) => serde_json::to_value(answer),
            Body::Fail(failure) | Body::Info(failure) => serde_json::to_value(failure),
            Body::Fault(fault) => serde_json::to_value(fault),
            Body::Mark(mark) => serde_json::to_value(mark),
            Body::StateHash(hash) => serde_json::to_value(hash),
            Body::Observation(observation) => serde_json::to_value(observation),
        }
    }
}

impl<'de> Deserialize<'de> for Event {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let line = Line::<Box<RawValue>>::deserialize(deserializer)?;
        let body = body(&line).map_err(D::Error::custom)?;
        Ok(Self {
            index: line.index,
            time_ns: line.time_ns,
            process: line.process,
            node: line.node,
            f: line.f,
            of: line.of,
            body,
        })
    }
}

fn body(line: &Line<Box<RawValue>>) -> Result<Body, serde_json::Error> {
    let value = line.value.get();
    match (line.f.as_str(), line.phase) {
        ("fault", _) => serde_json::from_str(value).map(Body::Fault),
        ("mark", _) => serde_json::from_str(value).map(Body::Mark),
        ("state-hash", _) => serde_json::from_str(value).map(Body::StateHash),
        ("observation", _) => serde_json::from_str(value).map(Body::Observation),
        // `Op` is serialized with its name outside the value, and so is the event. So the name is put around the text here.
        (f, Phase::Invoke) => {
            let tag = serde_json::to_string(f)?;
            serde_json::from_str(&format!("{{{tag}:{value}}}")).map(Body::Invoke)
        }
        (_, Phase::Ok) => serde_json::from_str(value).map(Body::Ok),
        (_, Phase::Fail) => serde_json::from_str(value).map(Body::Fail),
        (_, Phase::Info) => serde_json::from_str(value).map(Body::Info),
    }
}

impl Serialize for Process {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Client(number) => serializer.serialize_u64(*number),
            Self::Nemesis => serializer.serialize_str("nemesis"),
        }
    }
}

impl<'de> Deserialize<'de> for Process {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Form {
            Number(u64),
            Name(String),
        }
        match Form::deserialize(deserializer)? {
            Form::Number(number) => Ok(Self::Client(number)),
            Form::Name(name) if name == "nemesis" => Ok(Self::Nemesis),
            Form::Name(name) => Err(D::Error::custom(format!("no such process: {name}"))),
        }
    }
}
