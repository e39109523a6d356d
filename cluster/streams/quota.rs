//! Refuses writes below a prefix whose quota is used up, before they reach a log.

use std::collections::HashMap;

use parking_lot::RwLock;
use weir_protocol::{
    Append, AppendError, Appended, Consistency, Create, CreateError, Created, Fault, HeadError, Offset, Payload,
    Precondition, Retention, StreamName, Streams as _, Unmet, WriteError, WriteResult,
};
use weir_storage::retention::{PolicyState, prefixes};

use super::ClusterStreams;

const EXCEEDED: &str = "weir_quotas_exceeded";

/// The policies whose quota was used up when this node last added up the groups, by prefix.
pub(crate) struct Quotas(RwLock<HashMap<String, PolicyState>>);

/// A limit that is reached, and its unit.
type Reached = Option<(u64, &'static str)>;

fn bytes_reached(state: &PolicyState) -> Reached {
    state
        .policy
        .max_bytes
        .filter(|limit| state.used.bytes >= *limit)
        .zip(Some("bytes"))
}

fn any_reached(state: &PolicyState) -> Reached {
    bytes_reached(state).or(state
        .policy
        .max_streams
        .filter(|limit| state.used.streams >= *limit)
        .zip(Some("streams")))
}

impl Quotas {
    pub(crate) fn new() -> Self {
        metrics::describe_gauge!(EXCEEDED, "policies whose quota is used up");
        metrics::gauge!(EXCEEDED).set(0);
        Self(RwLock::default())
    }

    pub(crate) fn update(&self, states: Vec<PolicyState>) {
        let exceeded = states.into_iter().filter(|state| any_reached(state).is_some());
        let exceeded: HashMap<_, _> = exceeded.map(|state| (state.policy.prefix.clone(), state)).collect();
        metrics::gauge!(EXCEEDED).set(u32::try_from(exceeded.len()).unwrap_or(u32::MAX));
        *self.0.write() = exceeded;
    }

    pub(crate) fn admit_create(&self, name: &StreamName) -> Result<(), Fault> {
        self.admit(name, any_reached)
    }

    pub(crate) fn admit_append(&self, name: &StreamName) -> Result<(), Fault> {
        self.admit(name, bytes_reached)
    }

    fn admit(&self, name: &StreamName, reached: fn(&PolicyState) -> Reached) -> Result<(), Fault> {
        let exceeded = self.0.read();
        if exceeded.is_empty() {
            return Ok(());
        }
        for prefix in prefixes(name.as_str()) {
            if let Some((limit, unit)) = exceeded.get(prefix).and_then(reached) {
                let prefix = if prefix.is_empty() { "/" } else { prefix }.to_owned();
                return Err(Fault::QuotaExceeded { prefix, limit, unit });
            }
        }
        Ok(())
    }
}

impl ClusterStreams {
    /// A create beyond a quota. It can still confirm an existing stream, which frameworks do before they read.
    pub(crate) async fn confirm_only(
        &self,
        name: &StreamName,
        create: Create,
        retention: Retention,
        refusal: Fault,
    ) -> WriteResult<Created, CreateError> {
        let refusal = Err(CreateError::Fault(refusal).into());
        let incarnation = match self.head(name, Consistency::Linearizable).await {
            Ok(stream) => Some(stream.incarnation),
            Err(HeadError::NotFound | HeadError::Gone) => return refusal,
            Err(HeadError::Fault(fault)) => return Err(CreateError::Fault(fault).into()),
        };
        match self
            .create_if(
                name,
                create,
                retention,
                Precondition {
                    incarnation,
                    tail: None,
                },
            )
            .await
        {
            Err(WriteError::Unmet(_)) => refusal,
            result => result,
        }
    }

    /// An append beyond a quota. A producer must still learn that an earlier attempt was stored. Only a duplicate passes a
    /// precondition on a tail that no stream has.
    pub(crate) async fn deduplicate_only(
        &self,
        name: &StreamName,
        append: Append,
        precondition: Precondition,
        refusal: Fault,
    ) -> WriteResult<Appended, AppendError> {
        let refusal = Err(AppendError::Fault(refusal).into());
        if append.producer.is_none() {
            return refusal;
        }
        let probe = Append {
            payload: Payload::empty(),
            ..append
        };
        match self
            .append_if(
                name,
                probe,
                Precondition {
                    tail: Some(Offset::MAX),
                    ..precondition
                },
            )
            .await
        {
            Err(WriteError::Unmet(Unmet::Tail(_)) | WriteError::Failed(AppendError::SequenceGap { .. })) => refusal,
            result => result,
        }
    }
}
