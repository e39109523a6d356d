//! The control paths under `__ds` (protocol sections 6 and 7): subscriptions, and the keys of their webhooks.
//!
//! | file | contents |
//! |---|---|
//! | `description` | the JSON of a subscription |
//! | `list` | the list of subscriptions |
//! | `queue` | the operations of worker subscriptions |

mod description;
pub(crate) mod list;
mod queue;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, IF_MATCH};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use weir_budget::{Cost, Held, Reservation};
use weir_protocol::StreamName;
use weir_protocol::name::STREAM_ROOT;
use weir_subscription::api::SubscriptionApi;
use weir_subscription::{
    Acknowledgement, Code, Config, Owner, Refusal, Root, Subscription, SubscriptionFailure, Update, answered, claimed,
    json, parse_claim, parse_streams,
};

use self::description::Description;
use crate::admission::body::Incoming;
use crate::authentication::login::Caller;
use crate::request::conditions::{self, CreateCondition};
use crate::request::route::Resource;
use crate::response::bearer::bearer_token;
use crate::response::body_error::BodyError;
use crate::response::envelope::{ControlError, response};
use crate::response::problem::Problem;
use crate::response::reserved;
use crate::state::{App, bodies};

/// A stream's name in a subscription's request takes so many times its length, and so many bytes for its position and its link.
const COPIES_OF_NAME: u64 = 3;
const BYTES_PER_NAME: u64 = 400;

const UNKNOWN_PATH: &str = "the protocol has no such path; write a slash within a subscription's id as %2F";

/// Verifies a worker's wake token, and returns the caller whose limits the request counts against.
pub(crate) async fn authenticate(
    app: &App,
    root: Option<&Root>,
    id: &str,
    headers: &HeaderMap,
) -> Result<Caller, SubscriptionFailure> {
    let Some(subscriptions) = app.subscriptions() else {
        return Ok(Caller::Public);
    };
    let id = parse_id(root, id)?;
    let owner = subscriptions.authenticate(&id, wake_token(headers)?).await?;
    Ok(Caller::Worker(match owner {
        Some(Owner { token: Some(name), .. }) => format!("token {name}"),
        Some(Owner {
            subject: Some(name), ..
        }) if !name.is_empty() => format!("subject {name}"),
        _ => format!("subscription {id}"),
    }))
}

/// Serves a request that `front_end` has authenticated.
pub(crate) async fn handle(app: &App, root: Option<&Root>, resource: &Resource, parts: &Parts, body: Body) -> Response {
    let Some(subscriptions) = app.subscriptions() else {
        return reserved::response();
    };
    let mut body = Incoming::new(parts, body);
    let call = Call {
        app,
        subscriptions: &*subscriptions,
        parts,
        root,
    };
    let result = match call.response(resource, &mut body).await {
        Ok(response) => bodies::respond(app, parts, response).await.map_err(Into::into),
        Err(error) => Err(error.below(root)),
    };
    body.linger();
    result.into_response()
}

/// A request for one of the resources.
struct Call<'a> {
    app: &'a App,
    subscriptions: &'a dyn SubscriptionApi,
    parts: &'a Parts,
    root: Option<&'a Root>,
}

impl Call<'_> {
    async fn response(&self, resource: &Resource, body: &mut Incoming) -> Result<Response, ControlError> {
        let method = match &self.parts.method {
            &Method::HEAD => &Method::GET,
            method => method,
        };
        let headers = &self.parts.headers;
        let condition = if method == Method::GET {
            self.app.check_bytes()?;
            CreateCondition::Any
        } else {
            conditions::of_subscription(method, headers)?
        };
        match (resource, method) {
            (Resource::Keys, &Method::GET) => Ok(self.keys().await?),
            (Resource::List, &Method::GET) => {
                let respond = |page| response(StatusCode::OK, &page);
                Ok(list::list_subscriptions(
                    &self.app.client,
                    self.subscriptions,
                    self.root,
                    &self.parts.uri,
                    respond,
                )
                .await?)
            }
            (Resource::Subscription(id), &Method::GET) => {
                let subscription = self.subscriptions.get(&self.app.client, &self.any_id(id)?).await?;
                Ok(self.describe(StatusCode::OK, subscription).await?)
            }
            (Resource::Answers(id), &Method::GET) => {
                let answers = self.subscriptions.answers(&self.app.client, &self.any_id(id)?).await?;
                let answers = answers.iter().map(answered).collect();
                Ok(response(StatusCode::OK, &json::Answers { answers }))
            }
            (Resource::Subscription(id), &Method::PUT) => {
                let id = self.authorize(id)?;
                let (config, mut memory) = self.receive(body, Config::parse).await?;
                let config = match self.root {
                    Some(root) => root.resolve(config)?,
                    None => config,
                };
                self.reserve_names(&mut memory, name_lengths(&config.streams, &config.spellings))?;
                self.app.spend_create()?;
                Ok(self.create(&id, condition, config).await?)
            }
            (Resource::Subscription(id), &Method::DELETE) => {
                let id = self.any_id(id)?;
                if headers.contains_key(IF_MATCH) {
                    // Without the condition, deleting a missing subscription succeeds.
                    self.subscriptions.get(&self.app.client, &id).await?;
                }
                self.subscriptions.delete(&self.app.client, &id).await?;
                Ok(no_content())
            }
            (Resource::Update(id), &Method::POST) => {
                let id = self.any_id(id)?;
                self.app.check_subscribe(&id)?;
                let (update, _memory) = self.receive(body, Update::parse).await?;
                let subscription = self.subscriptions.update(&self.app.client, &id, update).await?;
                Ok(self.describe(StatusCode::OK, subscription).await?)
            }
            (Resource::Links(id), &Method::POST) => {
                let id = self.authorize(id)?;
                let (streams, mut memory) = self.receive(body, parse_streams).await?;
                let streams = match self.root {
                    Some(root) => root.resolve_streams(streams)?,
                    None => streams,
                };
                self.reserve_names(&mut memory, name_lengths(&streams.streams, &streams.spellings))?;
                self.subscriptions.link(&self.app.client, &id, streams).await?;
                Ok(no_content())
            }
            (Resource::Link(id, stream), &Method::DELETE) => {
                let id = parse_id(self.root, id)?;
                let stream = self.full_name(parse_name(stream)?)?;
                self.subscriptions.unlink(&self.app.client, &id, &stream).await?;
                Ok(no_content())
            }
            (Resource::Claim(id), &Method::POST) => self.claim(&self.authorize(id)?, body).await,
            (Resource::Ack(id) | Resource::Callback(id) | Resource::Release(id), &Method::POST) => {
                self.acknowledge(resource, &parse_id(self.root, id)?, body).await
            }
            (Resource::Queue(id, operation), &Method::POST) => self.serve_queue(id, *operation, body).await,
            (Resource::Unknown, _) => Err(Refusal::new(Code::UnknownPath, UNKNOWN_PATH).into()),
            _ => Err(Problem::method_not_allowed(resource.methods()).into()),
        }
    }

    /// Decodes an id. The top level also accepts the full id of a subscription below a root, as its list shows it. So
    /// operators can reach the subscription even if the root is no longer declared.
    fn any_id(&self, raw: &str) -> Result<String, Refusal> {
        let raw = raw.replace("%2F", "/").replace("%2f", "/");
        if self.root.is_none()
            && let Some((root, id)) = raw.split_once("//")
            && !root.is_empty()
        {
            return parse_id(Some(&parse_name(root)?.into()), id);
        }
        parse_id(self.root, &raw)
    }

    /// Resolves a stream's name that is relative to the request's root.
    fn full_name(&self, name: StreamName) -> Result<StreamName, Refusal> {
        match self.root {
            Some(root) => root.name(name.as_str()),
            None => Ok(name),
        }
    }

    /// Decodes an id, and checks the right to it before the body arrives. The operation itself checks again.
    fn authorize(&self, raw: &str) -> Result<String, ControlError> {
        let id = parse_id(self.root, raw)?;
        self.app.check_subscribe(&id)?;
        Ok(id)
    }

    /// Admits and parses the body. The reservation stands for the parsed value: keep it until the operation is done.
    async fn receive<T: Send + 'static>(
        &self,
        body: &mut Incoming,
        parse: fn(&[u8]) -> Result<T, Refusal>,
    ) -> Result<(T, Reservation), ControlError> {
        let received = bodies::receive(self.app, body).await?;
        let (parsed, memory) = bodies::parse(self.app, received, move |body| parse(body)).await;
        Ok((parsed?, memory))
    }

    /// Raises a body's reservation to what its names take until the operation is done, which for short ones is far more.
    fn reserve_names(&self, memory: &mut Reservation, lengths: impl Iterator<Item = usize>) -> Result<(), Problem> {
        let bytes: u64 = lengths
            .map(|length| BYTES_PER_NAME + COPIES_OF_NAME * length as u64)
            .sum();
        // Any client can count on room for the largest body.
        let bytes = bytes.min(self.app.settings.max_body_bytes).max(memory.amount());
        Ok(memory.resize(bytes).map_err(BodyError::from)?)
    }

    async fn create(
        &self,
        id: &str,
        condition: CreateCondition,
        config: Config,
    ) -> Result<Response, SubscriptionFailure> {
        if condition == CreateCondition::New {
            match self.subscriptions.get(&self.app.client, id).await {
                Err(refusal) if refusal.code() == Code::NotFound => {}
                Err(refusal) => return Err(refusal),
                Ok(_) => return Err(already_exists().into()),
            }
        }
        let base_url = self.app.absolute_url(self.parts, STREAM_ROOT);
        let created = match self
            .subscriptions
            .create(&self.app.client, None, id, config, &base_url)
            .await
        {
            // A concurrent request created it first.
            Ok(created) if !created.is_new && condition == CreateCondition::New => return Err(already_exists().into()),
            Err(refusal) if condition == CreateCondition::New && refusal.code() == Code::Exists => {
                return Err(already_exists().into());
            }
            created => created?,
        };
        let status = if created.is_new {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        self.describe(status, created.map(|created| created.subscription)).await
    }

    async fn describe(
        &self,
        status: StatusCode,
        subscription: Held<Subscription>,
    ) -> Result<Response, SubscriptionFailure> {
        let keys = if subscription.config.is_webhook() {
            self.subscriptions.keys(&self.app.client).await?
        } else {
            Vec::new()
        };
        // A write has taken effect, so its query must not make it fail.
        let max_streams = if self.parts.method.is_safe() {
            list::max_streams(&self.parts.uri)?
        } else {
            usize::MAX
        };
        let client = &self.app.client;
        let mut description = Description::new(self.subscriptions, self.root, &subscription, &keys, max_streams);
        description.read_totals(client, self.subscriptions, &subscription).await;
        let cost = Cost::listing(subscription.links.len());
        let respond = move |subscription| response(status, &description.render(&subscription));
        Ok(subscription.compute(client, cost, respond).await.release())
    }

    async fn claim(&self, id: &str, body: &mut Incoming) -> Result<Response, ControlError> {
        let (worker, _) = self.receive(body, parse_claim).await?;
        let claim = self
            .subscriptions
            .claim(&self.app.client, None, None, id, worker)
            .await?;
        let cost = Cost::listing(claim.subscription.links.len());
        let rendered = claim.compute(&self.app.client, cost, |claim| {
            let wake = claim.subscription.wake.clone().unwrap_or_default();
            response(StatusCode::OK, &claimed(&claim.subscription, &wake, &claim.token))
        });
        Ok(rendered.await.release())
    }

    async fn acknowledge(&self, resource: &Resource, id: &str, body: &mut Incoming) -> Result<Response, ControlError> {
        let token = wake_token(&self.parts.headers)?;
        let (mut acknowledgement, mut memory) = self.receive(body, Acknowledgement::parse).await?;
        for (stream, _) in &mut acknowledgement.acks {
            *stream = self.full_name(stream.clone())?;
        }
        let lengths = acknowledgement.acks.iter().map(|(stream, _)| stream.as_str().len());
        self.reserve_names(&mut memory, lengths)?;
        if matches!(resource, Resource::Release(_)) {
            self.subscriptions
                .release(&self.app.client, id, token, acknowledgement)
                .await?;
            return Ok(no_content());
        }
        let is_callback = matches!(resource, Resource::Callback(_));
        let next_wake = self
            .subscriptions
            .acknowledge(&self.app.client, id, token, acknowledgement, is_callback)
            .await?;
        Ok(response(StatusCode::OK, &json::Acknowledged { next_wake, ok: true }))
    }

    async fn keys(&self) -> Result<Response, SubscriptionFailure> {
        let keys = self.subscriptions.keys(&self.app.client).await?;
        let mut response = response(StatusCode::OK, &json::KeySet { keys });
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/jwk-set+json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("public, max-age=300"));
        Ok(response)
    }
}

fn already_exists() -> Refusal {
    Refusal::new(
        Code::PreconditionFailed,
        "If-None-Match: * was sent, but the subscription exists",
    )
}

fn wake_token(headers: &HeaderMap) -> Result<&str, Refusal> {
    let token = bearer_token(headers).filter(|token| !token.is_empty());
    token.ok_or_else(|| {
        Refusal::new(
            Code::TokenInvalid,
            "send the wake's token as Authorization: Bearer TOKEN",
        )
    })
}

fn name_lengths<'a>(streams: &'a [String], spellings: &'a BTreeMap<String, String>) -> impl Iterator<Item = usize> {
    streams.iter().chain(spellings.values()).map(String::len)
}

fn parse_name(raw: &str) -> Result<StreamName, Refusal> {
    StreamName::from_url_path(raw).map_err(|error| Refusal::new(Code::InvalidRequest, error.to_string()))
}

/// Ids follow the rules of streams' names.
fn parse_id(root: Option<&Root>, raw: &str) -> Result<String, Refusal> {
    let invalid = |error| Refusal::new(Code::InvalidRequest, format!("the subscription's id: {error}"));
    let id = StreamName::from_url_path(raw).map_err(invalid)?;
    Ok(root.map_or_else(|| id.to_string(), |root| root.id(id.as_str())))
}

fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
