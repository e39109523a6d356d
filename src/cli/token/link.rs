//! `weir token link`. Signing needs no server, but only the server knows what the token may read.

use std::time::Duration;

use clap::Args;
use reqwest::header::WWW_AUTHENTICATE;
use reqwest::{Method, StatusCode, Url};
use serde_json::json;
use tokio::time::{Instant, sleep};
use weir_auth::link;
use weir_auth::secret::Redacted;
use weir_auth::token::{self, SecretHash};
use weir_protocol::name::STREAM_ROOT;
use weir_server::config;
use weir_server::exit::Exit;

use super::expiry_after;
use crate::client::{
    ApiClient, ClientError, DEFAULT_URL, StreamArg, existing_stream, or_default, print_stderr, report,
    server_addresses, without_login,
};
use crate::cluster::AdminArgs;

const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a refused token is retried, because a new token takes up to a second to reach all nodes.
const NEW_TOKEN_TIMEOUT: Duration = Duration::from_millis(1500);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Minimum validity of the link that is signed for the check. The printed link could expire during the check.
const CHECKED_VALIDITY: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(super) struct LinkArgs {
    /// The stream's name, or the URL at which readers reach it, such as https://example.org/v1/stream/chat/lobby
    #[arg(value_parser = existing_stream)]
    stream: StreamArg,
    /// The address at which readers reach the server
    #[arg(long, env = "WEIR_URL", hide_env_values = true, value_name = "URL", default_value = DEFAULT_URL)]
    url: Redacted<String>,
    /// How long the link is valid
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = config::duration)]
    duration: Duration,
}

pub(super) async fn run(admin: &AdminArgs, args: &LinkArgs, json: bool) -> Result<(), ClientError> {
    let credentials = admin.login.find(false)?;
    let token = credentials.token.as_ref().map_or("", |token| token.expose());
    let Some(name) = token::name_of(token) else {
        let wrong_kind = "a link must be signed with a token from `weir token create NAME --allow read:PREFIX`, not the \
         operator's token: give its file with --token-file";
        return Err(ClientError::BadInput(
            credentials.unreadable.unwrap_or_else(|| wrong_kind.to_owned()),
        ));
    };
    let stream = &args.stream;
    let server = stream.server.as_deref().unwrap_or(or_default(&args.url, DEFAULT_URL));
    // The link is for other people, so it must not contain a proxy login. It can name only one node.
    let server = without_login(server_addresses(server)?.swap_remove(0));
    let sign = |expires_at| {
        let signed = link::sign(name, &SecretHash::of(token), stream.as_str(), expires_at);
        let root = format!("{}{}", server.path().trim_end_matches('/'), STREAM_ROOT);
        let mut url = server.clone();
        url.set_path(&format!("{root}/{}", stream.to_url_path()));
        url.set_query(Some(&format!("{}={signed}", link::PARAMETER)));
        url
    };
    let checked = sign(expiry_after(args.duration.max(CHECKED_VALIDITY)));
    let refused = |summary, exit| Err(ClientError::Incomplete { summary, exit });
    match refusal(admin, &server, &checked).await {
        Ok(None) => {}
        Ok(Some(StatusCode::FORBIDDEN)) => {
            return refused(format!("the token {name} may not read '{stream}'"), Exit::Conflict);
        }
        Ok(Some(_)) => {
            return refused(
                format!("the token {name} is unknown, expired or revoked at {server}"),
                Exit::Refused,
            );
        }
        Err(error) => print_stderr(format_args!("weir: the link is not checked: {error}")),
    }
    let expires_at = expiry_after(args.duration);
    let url = sign(expires_at);
    report(
        json,
        &json!({ "url": url.as_str(), "expires_at": expires_at }),
        url.as_str(),
    )
}

/// The status with which Weir refuses the link. The stream need not exist yet.
async fn refusal(admin: &AdminArgs, server: &Url, link: &Url) -> Result<Option<StatusCode>, ClientError> {
    let client = ApiClient::at(server.clone(), &admin.trust, None)?;
    let deadline = Instant::now() + NEW_TOKEN_TIMEOUT;
    loop {
        let request = client.request(Method::HEAD, link.clone()).timeout(CHECK_TIMEOUT);
        let response = request.send().await.map_err(|error| client.transport_error(&error))?;
        // A proxy's refusal says nothing about the token.
        let challenge = response.headers().get(WWW_AUTHENTICATE);
        if !challenge.is_some_and(|challenge| challenge.as_bytes().starts_with(b"Bearer error=")) {
            return Ok(None);
        }
        if response.status() != StatusCode::UNAUTHORIZED || Instant::now() >= deadline {
            return Ok(Some(response.status()));
        }
        sleep(RETRY_PAUSE).await;
    }
}
