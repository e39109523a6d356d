//! The streams of a finished round. The checkers have judged their content, and from then on it is their model.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::cluster::node::Node;
use crate::cluster::{Error, plain};
use crate::history::{Observation, Reading};
use crate::nemesis::Stage;

/// For a request to a healed cluster.
pub(super) const LIMIT: Duration = Duration::from_secs(60);

/// A fork whose creation was interrupted holds its source until a probe finds that out.
const RELEASE_LIMIT: Duration = Duration::from_secs(180);

/// What a node says of a stream.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) tail: u64,
    pub(super) snapshot: Option<u64>,
    is_closed: bool,
    has_age_limit: bool,
    has_size_limit: bool,
    pub(super) content: Vec<u8>,
}

impl State {
    /// `None` if the stream does not exist.
    async fn read(node: &Node, stream: &str) -> Result<Option<Self>, String> {
        let head = plain::send(node, Method::HEAD, stream, &[], Bytes::new()).await?.head;
        let position = |name: &str| head.headers.get(name)?.to_str().ok()?.rsplit('_').next()?.parse().ok();
        if matches!(head.status, StatusCode::NOT_FOUND | StatusCode::GONE) {
            return Ok(None);
        }
        let content = plain::read(node, stream).await?;
        if content.end.is_some() {
            return Err("a range is damaged".to_owned());
        }
        Ok(Some(Self {
            tail: position("stream-next-offset").ok_or_else(|| head.status.to_string())?,
            snapshot: position("stream-snapshot-offset"),
            is_closed: head.headers.contains_key("stream-closed"),
            has_age_limit: head.headers.contains_key("weir-retain-seconds"),
            has_size_limit: head.headers.contains_key("weir-retain-bytes"),
            content: content.start,
        }))
    }

    /// Reads a stream, and records whether it `is_right`.
    pub(super) async fn check(stage: &Stage, node: &Node, stream: &str, is_right: impl Fn(Option<&Self>) -> bool) {
        let reading = match patiently(stage, async || Self::read(node, stream).await).await {
            Ok(state) if is_right(state.as_ref()) => Reading::Whole,
            Ok(_) => Reading::Wrong,
            Err(error) => Reading::Failed(error.to_string()),
        };
        let (stream, is_stored) = (stream.to_owned(), true);
        stage.observe(
            node.id,
            Observation::Read {
                stream,
                is_stored,
                reading,
            },
        );
    }

    /// Whether this is `earlier`, or what its limits can have left of it.
    fn is_rest_of(&self, earlier: &Self) -> bool {
        let messages = self.content.strip_prefix(b"[").unwrap_or(&self.content);
        let has_pointer =
            self.snapshot == earlier.snapshot || (self.snapshot.is_none() && self.content != earlier.content);
        let may_be_shorter = earlier.has_age_limit || (earlier.has_size_limit && !matches!(messages, b"" | b"]"));
        (self.tail, self.is_closed) == (earlier.tail, earlier.is_closed)
            && (may_be_shorter || self.content == earlier.content)
            && has_pointer
            && earlier.content.ends_with(messages)
    }
}

/// Repeats a request until it succeeds.
pub(super) async fn patiently<T, E: ToString>(
    stage: &Stage,
    mut request: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, Error> {
    let mut result = Err(String::new());
    let succeeds = async || {
        result = request().await.map_err(|error| error.to_string());
        result.is_ok()
    };
    stage.until(LIMIT, succeeds).await;
    result.map_err(Error::state)
}

/// Deletes a stream or a subscription.
pub(super) async fn delete(stage: &Stage, target: &str) -> Result<(), Error> {
    let request = async || {
        let response = plain::send(stage.cluster.node(1), Method::DELETE, target, &[], Bytes::new()).await?;
        match response.head.status {
            StatusCode::NO_CONTENT | StatusCode::NOT_FOUND | StatusCode::GONE => Ok(()),
            status => Err(format!("DELETE {target}: {status}")),
        }
    };
    patiently(stage, request).await
}

/// One field of each item on the first page of a list, which has the name of its path's last segment.
async fn listed(stage: &Stage, (list, query): (&str, &str), field: &str) -> Result<Vec<String>, Error> {
    let path = format!("/v1/{list}{query}");
    let page: Value = patiently(stage, async || stage.cluster.admin(1).get(&path).await).await?;
    let items = page[list]
        .as_array()
        .ok_or_else(|| Error::state(format!("{path}: {page}")))?;
    Ok(items
        .iter()
        .filter_map(|item| Some(item[field].as_str()?.to_owned()))
        .collect())
}

pub(super) struct Finished {
    root: String,
    streams: Vec<(String, Option<State>)>,
}

impl Finished {
    /// Removes the round's policies and subscriptions, and reads its streams, but for those that expire.
    pub(super) async fn capture(stage: &Stage, root: String, names: &[String]) -> Result<Self, Error> {
        for prefix in listed(stage, ("policies", ""), "prefix").await? {
            let (admin, body) = (stage.cluster.admin(1), json!({ "prefix": prefix }));
            patiently(stage, async || admin.order("/v1/policies/delete", &body).await).await?;
        }
        for id in listed(stage, ("subscriptions", ""), "id").await? {
            delete(stage, &id.replacen("//", "/__ds/subscriptions/", 1)).await?;
        }
        let mut streams = Vec::new();
        for name in names.iter().filter(|name| !name.starts_with("ttl/")) {
            let whole = format!("{root}{name}");
            let state = patiently(stage, async || State::read(stage.cluster.node(1), &whole).await).await?;
            streams.push((name.clone(), state));
        }
        Ok(Self { root, streams })
    }

    pub(super) async fn check(&self, stage: &Stage, node: &Node) {
        for (name, earlier) in &self.streams {
            let is_right = |state: Option<&State>| match state.zip(earlier.as_ref()) {
                Some((state, earlier)) => state.is_rest_of(earlier),
                None => state == earlier.as_ref(),
            };
            State::check(stage, node, &format!("{}{name}", self.root), is_right).await;
        }
    }

    /// Deletes all below the root. Nothing may stay for a fork.
    pub(super) async fn delete(self, stage: &Stage) -> Result<(), Error> {
        let query = format!("?prefix={}", self.root);
        loop {
            let names = listed(stage, ("streams", &query), "name").await?;
            if names.is_empty() {
                break;
            }
            for name in names {
                delete(stage, &name).await?;
            }
        }
        let (path, mut said) = (format!("/v1/usage{query}"), String::new());
        let is_empty = async || {
            let usage = stage.cluster.admin(1).get::<Value>(&path).await.unwrap_or_default();
            said = usage.to_string();
            usage["streams"] == 0 && usage["bytes"] == 0
        };
        let (passed, command) = (
            stage.until(RELEASE_LIMIT, is_empty).await,
            format!("usage {}", self.root),
        );
        stage.observe(1, Observation::Command { command, passed, said });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::State;

    #[test]
    fn age_limit_removes_only_oldest_messages() {
        let state = |content: &str, tail, snapshot| State {
            tail,
            snapshot,
            is_closed: false,
            has_age_limit: true,
            has_size_limit: false,
            content: content.into(),
        };
        let is_rest = |state: State| state.is_rest_of(&state_of_three());
        assert!(is_rest(state("[2,3]", 6, Some(2))) && is_rest(state("[]", 6, None)));
        for wrong in [
            state("[1,2]", 6, Some(2)),
            state("[2,3]", 4, Some(2)),
            state("[1,2,3]", 6, None),
        ] {
            assert!(!is_rest(wrong));
        }
    }

    #[test]
    fn stream_loses_only_data_beyond_its_limits() {
        let state = |content: &str, has_size_limit| State {
            has_age_limit: false,
            has_size_limit,
            content: content.into(),
            ..state_of_three()
        };
        let is_rest = |content, limit| state(content, limit).is_rest_of(&state("[1,2,3]", limit));
        assert!(is_rest("[1,2,3]", false) && !is_rest("[2,3]", false));
        assert!(is_rest("[2,3]", true) && !is_rest("[]", true));
    }

    fn state_of_three() -> State {
        State {
            tail: 6,
            snapshot: Some(2),
            is_closed: false,
            has_age_limit: true,
            has_size_limit: false,
            content: "[1,2,3]".into(),
        }
    }
}
