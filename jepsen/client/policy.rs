//! Requests to the admin API for policies and usage.

use bytes::Bytes;
use http::Request;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::http::Http;
use super::perform::{answer, written};
use crate::history::{Answer, Failure, Policy, Usage};

#[derive(Deserialize)]
struct Policies {
    policies: Vec<Listed>,
}

#[derive(Deserialize)]
struct Listed {
    prefix: String,
    pending: bool,
    max_bytes: Option<u64>,
    used_bytes: Option<u64>,
    used_streams: Option<u64>,
}

#[derive(Deserialize)]
struct Recount {
    bytes: u64,
    streams: u64,
    quota: Option<Quota>,
}

#[derive(Deserialize)]
struct Quota {
    used_bytes: u64,
    used_streams: u64,
}

pub(super) async fn set(http: &mut Http, policy: &Policy) -> Result<Answer, Failure> {
    let mut whole = policy.clone();
    whole.prefix.insert_str(0, http.root());
    post(http, "/v1/policies", &whole).await
}

pub(super) async fn delete(http: &mut Http, prefix: &str) -> Result<Answer, Failure> {
    let prefix = format!("{}{prefix}", http.root());
    post(http, "/v1/policies/delete", &serde_json::json!({ "prefix": prefix })).await
}

/// Gets the running totals of every quota, and a recount of its prefix.
pub(super) async fn usage(http: &mut Http) -> Result<Answer, Failure> {
    let Policies { policies } = get(http, "/v1/policies").await?;
    let (mut usage, root) = (Vec::new(), http.root().to_owned());
    for policy in policies
        .into_iter()
        .filter(|policy| policy.max_bytes.is_some() && policy.prefix.starts_with(&root))
    {
        if let Some(parent) = policy.prefix.strip_suffix("/*") {
            for prefix in ["a", "ab", "b"].map(|child| format!("{parent}/{child}")) {
                let Recount { bytes, streams, quota } = get(http, &format!("/v1/usage?prefix={prefix}")).await?;
                let (totals, recount) = (
                    quota.map(|quota| (quota.used_bytes, quota.used_streams)),
                    (bytes, streams),
                );
                usage.push(Usage {
                    prefix,
                    totals,
                    recount,
                });
            }
            continue;
        }
        let Recount { bytes, streams, .. } = get(http, &format!("/v1/usage?prefix={}", policy.prefix)).await?;
        usage.push(Usage {
            totals: policy.used_bytes.zip(policy.used_streams).filter(|_| !policy.pending),
            recount: (bytes, streams),
            prefix: policy.prefix,
        });
    }
    usage
        .iter_mut()
        .for_each(|usage| drop(usage.prefix.drain(..root.len())));
    Ok(Answer {
        status: 200,
        usage,
        ..Answer::default()
    })
}

async fn post(http: &mut Http, path: &str, body: &impl Serialize) -> Result<Answer, Failure> {
    let request = Request::post(path)
        .header("host", "weir")
        .header("content-type", "application/json");
    let body = serde_json::to_vec(body).map_err(|_| Failure::transport("not-a-request"))?;
    Ok(written(&answer(http, request, body.into()).await?))
}

async fn get<T: DeserializeOwned>(http: &mut Http, path: &str) -> Result<T, Failure> {
    let whole = answer(http, Request::get(path).header("host", "weir"), Bytes::new()).await?;
    serde_json::from_slice(&whole.body).map_err(|_| Failure::transport("garbage"))
}
