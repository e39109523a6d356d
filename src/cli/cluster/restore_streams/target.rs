//! The cluster that gets the streams.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;
use weir_admin_api::policies::{Policies, Policy};
use weir_admin_api::routes;
use weir_cluster::LatestBackup;
use weir_cluster::points::Stream;
use weir_protocol::{Incarnation, Retention, StreamName, Timestamp};
use weir_server::config;

use super::super::{api, tier_repair};
use super::mark::{self, mark_name};
use super::retention::{limits_of, policy_of};
use crate::client::{ApiClient, ClientError, FullResponse, send_with_retries, stream_names};

/// How long a request is retried while the cluster is unavailable.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(30);

/// Outlasts an election, but does not hold up the other groups' streams for long.
const POLICIES_RETRY_TIME: Duration = Duration::from_secs(5);

/// How often a deleted source is looked at while its deleted forks release it.
const RELEASE_INTERVAL: Duration = Duration::from_millis(200);

/// How many forks of a deleted source are named.
const NAMED_FORKS: &str = "5";

/// What a name stands for.
pub(super) enum Found {
    Nothing,
    /// A deleted stream whose forks hold its name.
    Held,
    Stream(Box<FullResponse>),
}

/// A recovery or a restore changes only the rest of the incarnation.
pub(super) fn created_at(head: &FullResponse) -> Option<Timestamp> {
    Some(Incarnation::parse(head.incarnation()?)?.created_at)
}

pub(super) struct Target<'a> {
    pub(super) client: &'a ApiClient,
    pub(super) cluster: String,
    pub(super) max_body_bytes: usize,
    /// Set after a signal, or an error that affects all streams.
    pub(super) is_stopping: Cell<bool>,
    /// The streams of which its cold tier has lost data. `None` if it cannot tell.
    lost_streams: Option<BTreeSet<String>>,
    pub(super) recovered_at: Option<SystemTime>,
    /// Reading them needs all groups. Without them, the streams of the other groups still come back.
    pub(super) policies: Result<Policies, ClientError>,
    marks: Vec<StreamName>,
    /// All deleted sources share one wait, as they are released at the same time.
    waiting_since: OnceCell<Instant>,
}

impl<'a> Target<'a> {
    pub(super) async fn open(client: &'a ApiClient) -> Result<Self, ClientError> {
        let (_, status) = api::get(client, routes::GetCluster).await?;
        let (_, node) = api::get(client, routes::GetNode).await?;
        let max_body_bytes = node.settings.get("max_body_bytes");
        let max_body_bytes = max_body_bytes.and_then(|text| usize::try_from(config::bytes(text).ok()?).ok());
        let lost_streams = match status.tier {
            Some(_) => tier_repair::recorded_losses(client).await.ok(),
            None => Some(BTreeSet::new()),
        };
        let response = send_with_retries(client, POLICIES_RETRY_TIME, || {
            api::request(client, &routes::ListPolicies)
        })
        .await;
        let policies = response.and_then(|response| api::parse_response(client, &response.body));
        Ok(Self {
            client,
            cluster: status.cluster,
            max_body_bytes: max_body_bytes.unwrap_or(usize::MAX),
            is_stopping: Cell::new(false),
            policies: policies.map(|(_, policies)| policies),
            lost_streams,
            recovered_at: status
                .recovery
                .map(|recovery| UNIX_EPOCH + Duration::from_secs(recovery.at)),
            // The list needs a permission and all groups. A stream is completed without its mark too, which then expires.
            marks: stream_names(client, mark::PREFIX, Duration::ZERO)
                .await
                .unwrap_or_default(),
            waiting_since: OnceCell::new(),
        })
    }

    /// Whether the cluster has gone on from this backup without a restore or a recovery. Only then does a stream's last point
    /// have all that its earlier ones have.
    pub(super) fn continues(&self, backup: &LatestBackup) -> bool {
        let begun_at = humantime::parse_rfc3339(&backup.manifest.begun_at).ok();
        backup.manifest.cluster == self.cluster && self.recovered_at < begun_at
    }

    pub(super) fn policy_of(&self, name: &StreamName) -> Option<&Policy> {
        policy_of(self.policies.as_ref().ok()?, name)
    }

    /// The limits that a backup's stream gets if it is created under a name.
    pub(super) fn retention_for(&self, stream: &Stream, name: &StreamName) -> Retention {
        let own = stream.own_retention();
        if self.policies.is_err() {
            return stream.retention();
        }
        self.policy_of(name).map_or(own, |policy| own.under(limits_of(policy)))
    }

    pub(super) async fn send(&self, request: impl Fn() -> RequestBuilder) -> Result<FullResponse, ClientError> {
        send_with_retries(self.client, RETRY_TIME, request).await
    }

    pub(super) async fn find(&self, name: &StreamName) -> Result<Found, ClientError> {
        match self.send(|| self.client.stream(Method::HEAD, name)).await {
            Ok(head) => Ok(Found::Stream(Box::new(head))),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(Found::Nothing),
            Err(error) if error.status() == Some(StatusCode::GONE) => Ok(Found::Held),
            Err(error) => Err(error),
        }
    }

    /// Waits until deleted forks have released a name. If it stays held, returns by which forks.
    pub(super) async fn wait_for_release(&self, name: &StreamName) -> Result<Option<String>, ClientError> {
        let query = [("forked_from", name.as_str()), ("limit", NAMED_FORKS)];
        let page = match self.send(|| self.client.list("/v1/streams", &query)).await {
            Ok(page) => serde_json::from_slice(&page.body).unwrap_or_default(),
            Err(error) if error.is_transient() => return Err(error),
            Err(_) => Value::Null,
        };
        let forks = page["streams"].as_array().into_iter().flatten();
        let forks = Vec::from_iter(forks.filter_map(|fork| fork["name"].as_str()));
        if !forks.is_empty() {
            let more = if page["more"] == true { " and more" } else { "" };
            return Ok(Some(format!("{}{more}", forks.join(", "))));
        }
        while matches!(self.find(name).await?, Found::Held) {
            if self.waiting_since.get_or_init(Instant::now).elapsed() > RETRY_TIME || self.is_stopping.get() {
                return Ok(Some(
                    "forks of its deleted forks, or forks that the token cannot read".to_owned(),
                ));
            }
            tokio::time::sleep(RELEASE_INTERVAL).await;
        }
        Ok(None)
    }

    /// Only a read shows that such a stream has its bytes. A fork may have inherited any loss.
    pub(super) fn may_have_lost_data(&self, stream: &Stream) -> bool {
        let is_fork = stream.source().is_some();
        let is_affected =
            |lost: &BTreeSet<String>| lost.contains(stream.name().as_str()) || (is_fork && !lost.is_empty());
        self.lost_streams.as_ref().is_none_or(is_affected)
    }

    pub(super) fn mark_of(&self, name: &StreamName) -> Option<&StreamName> {
        self.marks.iter().find(|mark| mark.as_str() == mark_name(name))
    }

    pub(super) async fn unmark(&self, name: &StreamName) -> Result<(), ClientError> {
        let Some(mark) = self.mark_of(name) else { return Ok(()) };
        match self.send(|| self.client.stream(Method::DELETE, mark)).await {
            Err(error) if error.is_transient() => Err(error),
            // It is gone, or the token leaves it to expire.
            _ => Ok(()),
        }
    }
}

/// Whether an error concerns the cluster rather than one stream.
pub(super) fn affects_all(error: &ClientError) -> bool {
    match error.status() {
        Some(StatusCode::UNAUTHORIZED) => true,
        // One stream may be damaged, or above a quota.
        Some(StatusCode::INTERNAL_SERVER_ERROR | StatusCode::INSUFFICIENT_STORAGE) => false,
        _ => error.is_transient(),
    }
}
