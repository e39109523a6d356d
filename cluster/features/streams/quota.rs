//! Refuses writes below a prefix whose quota is used up, before they reach a log.

use std::collections::HashMap;

use parking_lot::RwLock;
use weir_budget::Client;
use weir_protocol::{
    Append, AppendError, Appended, Consistency, Create, CreateError, Created, Fault, HeadError, Offset, Payload,
    Precondition, StreamName, Unmet, WriteError, WriteOptions, WriteResult,
};
use weir_storage::command;
use weir_storage::features::retention::{PolicyState, Totals, prefixes};

use super::ClusterStreams;
use super::child_totals::ChildTotals;

const EXCEEDED: &str = "weir_quotas_exceeded";

/// The quotas, as this node has last added them up.
pub(crate) struct Quotas {
    policies: RwLock<Policies>,
    pub(crate) children: ChildTotals,
}

#[derive(Default)]
struct Policies {
    quotas: ByPath<Quota>,
    max_subscriptions: ByPath<u64>,
    may_refuse: bool,
}

/// One kind of limit of all policies.
struct ByPath<T> {
    /// Limits for a prefix as a whole, by that prefix.
    by_prefix: HashMap<String, T>,
    /// Limits for each child of a path, by that path.
    for_each_child: HashMap<String, T>,
}

impl<T> Default for ByPath<T> {
    fn default() -> Self {
        Self {
            by_prefix: HashMap::new(),
            for_each_child: HashMap::new(),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Quota {
    pub(crate) max_bytes: Option<u64>,
    pub(crate) max_streams: Option<u64>,
    pub(crate) used: Totals,
}

/// What a write adds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Adds {
    Bytes,
    Stream,
}

impl Quota {
    /// A limit that is reached, and its unit.
    fn reached(&self, adds: Adds) -> Option<(u64, &'static str)> {
        if let Some(limit) = self.max_bytes
            && self.used.bytes >= limit
        {
            return Some((limit, "bytes"));
        }
        if adds == Adds::Stream
            && let Some(limit) = self.max_streams
            && self.used.streams >= limit
        {
            return Some((limit, "streams"));
        }
        None
    }
}

impl<T: Copy> ByPath<T> {
    fn insert(&mut self, state: &PolicyState, limit: T) {
        let limits = if state.each_child {
            &mut self.for_each_child
        } else {
            &mut self.by_prefix
        };
        limits.insert(state.scope().to_owned(), limit);
    }

    /// A path's limit, and whether it is its parent's limit for each child. A limit for the path itself takes precedence.
    fn get(&self, path: &str) -> Option<(T, bool)> {
        if let Some(limit) = self.by_prefix.get(path) {
            return Some((*limit, false));
        }
        if path.is_empty() {
            return None;
        }
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        self.for_each_child.get(parent).map(|limit| (*limit, true))
    }
}

impl Quotas {
    pub(crate) fn new() -> Self {
        metrics::describe_gauge!(EXCEEDED, "policies whose quota is used up");
        metrics::gauge!(EXCEEDED).set(0);
        Self {
            policies: RwLock::default(),
            children: ChildTotals::default(),
        }
    }

    pub(crate) fn update(&self, states: Vec<PolicyState>) {
        let mut policies = Policies::default();
        for state in states.iter().filter(|state| state.policy.has_quota()) {
            let quota = Quota {
                max_bytes: state.policy.max_bytes,
                max_streams: state.policy.max_streams,
                used: state.used,
            };
            policies.quotas.insert(state, quota);
        }
        for state in &states {
            if let Some(limit) = state.max_subscriptions {
                policies.max_subscriptions.insert(state, limit);
            }
        }
        let exceeded = policies
            .quotas
            .by_prefix
            .values()
            .filter_map(|quota| quota.reached(Adds::Stream))
            .count();
        metrics::gauge!(EXCEEDED).set(u32::try_from(exceeded).unwrap_or(u32::MAX));
        policies.may_refuse = exceeded > 0 || !policies.quotas.for_each_child.is_empty();
        *self.policies.write() = policies;
    }

    /// Whether [`Self::admit`] would succeed at once.
    pub(super) fn admits(&self, name: &StreamName, adds: Adds) -> bool {
        let policies = self.policies.read();
        let has_room = |path| match policies.quotas.get(path) {
            Some((quota, true)) => self
                .children
                .recent(path)
                .is_some_and(|used| Quota { used, ..quota }.reached(adds).is_none()),
            Some((quota, false)) => quota.reached(adds).is_none(),
            None => true,
        };
        !policies.may_refuse || prefixes(name.as_str()).all(has_room)
    }

    pub(super) async fn admit(&self, name: &StreamName, adds: Adds) -> Result<(), Fault> {
        if self.admits(name, adds) {
            return Ok(());
        }
        for path in Vec::from_iter(prefixes(name.as_str())) {
            if let Some((limit, unit)) = self.of_path(path).await.and_then(|quota| quota.reached(adds)) {
                let prefix = if path.is_empty() { "/" } else { path }.to_owned();
                return Err(Fault::QuotaExceeded { prefix, limit, unit });
            }
        }
        Ok(())
    }

    /// The limits on subscriptions that cover an id, each with its path, the longest first.
    pub(crate) fn subscription_limits<'a>(&self, id: &'a str) -> Vec<(&'a str, u64)> {
        let policies = self.policies.read();
        let limit_of = |path| policies.max_subscriptions.get(path).map(|(limit, _)| (path, limit));
        prefixes(id).filter_map(limit_of).collect()
    }

    /// The lowest `max_streams` of the policies that limit the subscriptions with this id.
    pub(crate) fn link_limit(&self, id: &str) -> Option<u64> {
        let paths = self.subscription_limits(id);
        let policies = self.policies.read();
        let max_streams = |(path, _)| policies.quotas.get(path)?.0.max_streams;
        paths.into_iter().filter_map(max_streams).min()
    }

    /// The quota of exactly this path.
    pub(crate) async fn of_path(&self, path: &str) -> Option<Quota> {
        let (mut quota, is_child) = self.policies.read().quotas.get(path)?;
        if is_child {
            quota.used = self.children.read(path).await;
        }
        Some(quota)
    }
}

impl ClusterStreams {
    /// A create beyond a quota, or beyond a disk's limit. It can still confirm an existing stream, which frameworks do before they read.
    pub(crate) async fn confirm_only(
        &self,
        client: &Client,
        name: &StreamName,
        create: Create,
        mut options: WriteOptions,
        refusal: Fault,
    ) -> WriteResult<Created, CreateError> {
        let refusal = Err(CreateError::Fault(refusal).into());
        let incarnation = match self.head(client, name, Consistency::Linearizable).await {
            Ok(stream) => stream.incarnation,
            Err(HeadError::NotFound | HeadError::Gone) => return refusal,
            Err(HeadError::Fault(fault)) => return Err(CreateError::Fault(fault).into()),
        };
        options.precondition = Precondition {
            incarnation: Some(incarnation),
            tail: None,
        };
        let create = command::Create::new(name.clone(), create);
        match self.router.create(client, name, create, options).await {
            Err(WriteError::Unmet(_)) => refusal,
            result => result,
        }
    }

    /// An append beyond a quota. A producer must still learn that an earlier attempt was stored. Only a duplicate passes a
    /// precondition on a tail that no stream has.
    pub(crate) async fn deduplicate_only(
        &self,
        client: &Client,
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
        let impossible_tail = Precondition {
            tail: Some(Offset::MAX),
            ..precondition
        };
        let probe = command::Append::new(name.clone(), probe);
        match self.router.write(client, name, probe, impossible_tail).await {
            Err(WriteError::Unmet(Unmet::Tail(_)) | WriteError::Failed(AppendError::SequenceGap { .. })) => refusal,
            result => result,
        }
    }
}
