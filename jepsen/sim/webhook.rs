//! Webhooks over the simulated network: nodes post them, and the clients' host receives them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use turmoil::net::{TcpListener, TcpStream};
use weir_budget::Client;
use weir_jepsen::workload::{Load, receive};
use weir_subscription::{Headers, Refusal, Transport, Webhook};

use crate::network::Traced;
use crate::world::CLIENTS;

/// The port for webhooks on the clients' host.
const PORT: u16 = 4500;

/// The URL below which the clients receive webhooks.
#[must_use]
pub fn receiver() -> String {
    format!("http://{CLIENTS}:{PORT}")
}

/// Receives webhooks for ever.
///
/// # Errors
/// When the port is in use.
pub async fn listen(load: Arc<Load>) -> std::io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    loop {
        if let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(receive(Arc::clone(&load), Box::new(Traced(stream))));
        }
    }
}

/// Posts a node's webhooks, each over a new connection.
#[derive(Default)]
pub struct Poster {
    answered: AtomicBool,
}

impl Poster {
    /// Whether a receiver has answered since the last call.
    pub fn take_answered(&self) -> bool {
        self.answered.swap(false, Ordering::Relaxed)
    }
}

#[async_trait]
impl Transport for Poster {
    async fn check(&self, _: &Client, _url: &str) -> Result<(), Refusal> {
        Ok(())
    }

    async fn post(&self, _: &Client, webhook: Webhook, _: &Headers) -> (u32, Result<Vec<u8>, String>) {
        let limit = webhook.timeout;
        match timeout(limit, exchange(webhook)).await {
            Ok(response) => {
                self.answered.store(response.is_ok(), Ordering::Relaxed);
                (0, response)
            }
            Err(_) => (0, Err(format!("no response within {limit:?}"))),
        }
    }
}

async fn exchange(webhook: Webhook) -> Result<Vec<u8>, String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let stream = TcpStream::connect((CLIENTS, PORT))
        .await
        .map_err(|error| text(&error))?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(Traced(stream))).await;
    let (mut sender, connection) = handshake.map_err(|error| text(&error))?;
    tokio::spawn(connection);
    let request = http::Request::post(webhook.url)
        .header("host", CLIENTS)
        .header("webhook-signature", webhook.signature)
        .body(Full::new(Bytes::from(webhook.body)))
        .map_err(|error| text(&error))?;
    let response = sender.send_request(request).await.map_err(|error| text(&error))?;
    if !response.status().is_success() {
        return Err(format!("the receiver answered {}", response.status()));
    }
    let body = response.into_body().collect().await.map_err(|error| text(&error))?;
    Ok(body.to_bytes().to_vec())
}
