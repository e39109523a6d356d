//! Offsets on the command line.

use reqwest::Method;
use weir_protocol::{Offset, ReadFrom, StreamName, input};

use crate::client::error::ClientError;
use crate::client::http::ApiClient;
use crate::client::retry;

/// The offset to send for what the user typed. Offsets are opaque, and another server's may be plain numbers. So a
/// position is expanded, in the stream's present history, only if its tail has Weir's format; anything else is left to the server.
pub(super) async fn resolve(client: &ApiClient, name: &StreamName, typed: &str) -> Result<String, ClientError> {
    if let (Some(ReadFrom::At(offset)), Err(_)) = (input::offset(typed), Offset::parse(typed)) {
        let tail = match retry::begin(client, || client.stream(Method::HEAD, name)).await {
            Ok(head) => Offset::parse(&head.next_offset()?).ok(),
            // The token may allow only trimming. The request itself reports any other error.
            Err(error) if error.status() == Some(reqwest::StatusCode::FORBIDDEN) => Some(Offset::ZERO),
            Err(error) => return Err(error),
        };
        if let Some(tail) = tail {
            return Ok(offset.with_tag(tail.tag()).to_string());
        }
    }
    Ok(typed.to_owned())
}
