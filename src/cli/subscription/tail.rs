//! `weir subscription tail`: a worker that prints.

use backon::ExponentialBackoff;
use clap::Args;
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tokio::time::sleep;
use weir_protocol::{StreamName, headers};
use weir_server::exit::Exit;
use weir_subscription::Root;

use super::api;
use super::claim::{self, HeldWake, WorkerArgs};
use crate::client::{ApiClient, ClientError, Pages, delays, in_incarnation, print_page, print_stderr};

/// Process every wake until Ctrl-C: print the streams' new messages, and acknowledge them.
///
/// Messages are acknowledged after they are printed, so a message may be printed again after a failure. The names of
/// the streams go to stderr.
#[derive(Debug, Args)]
pub(super) struct TailArgs {
    /// The subscription
    id: String,
    #[command(flatten)]
    worker: WorkerArgs,
}

pub(super) async fn run(client: &ApiClient, args: &TailArgs) -> Result<(), ClientError> {
    let (_, subscription) = api::get(client, &args.id).await?;
    let wakes = match subscription.wake_stream {
        Some(stream) if subscription.webhook.is_none() => Wakes::new(client, api::name(&stream)?).await?,
        _ => {
            let text = format!(
                "the wakes of '{}' are posted to its webhook; this command needs a subscription with a wake stream",
                args.id
            );
            return Err(ClientError::BadInput(text));
        }
    };
    let mut worker = Worker {
        client,
        args,
        wakes,
        held: None,
        last_printed: None,
    };
    let ended = tokio::select! {
        ended = worker.run() => ended,
        Ok(()) = tokio::signal::ctrl_c() => Ok(()),
    };
    // Release the wake, so that other workers need not wait for the lease to expire.
    if let Some(held) = worker.held.take() {
        let _ = held.release(client, &args.id).await;
    }
    ended
}

/// A reader of the wake stream.
struct Wakes {
    name: StreamName,
    incarnation: Option<String>,
    offset: String,
    cursor: Option<String>,
}

impl Wakes {
    /// Begins at the tail: a wake that was announced before can be claimed at once.
    async fn new(client: &ApiClient, name: StreamName) -> Result<Self, ClientError> {
        let head = client.send(client.stream(Method::HEAD, &name)).await?;
        Ok(Self {
            name,
            incarnation: head.incarnation().map(ToOwned::to_owned),
            offset: head.next_offset()?,
            cursor: None,
        })
    }

    /// Waits until a wake of the subscription is announced.
    async fn next(&mut self, client: &ApiClient, id: &str) -> Result<(), ClientError> {
        loop {
            let request = client.long_poll(&self.name, &self.offset, self.cursor.as_deref());
            let response = match client.send(in_incarnation(request, self.incarnation.as_deref())).await {
                // The wake stream was trimmed or re-created. The missed events may have announced a wake.
                Err(error) if matches!(error.status(), Some(StatusCode::GONE | StatusCode::PRECONDITION_FAILED)) => {
                    *self = Self::new(client, self.name.clone()).await?;
                    return Ok(());
                }
                response => response?,
            };
            self.offset = response.next_offset()?;
            self.cursor = response.header(headers::STREAM_CURSOR).map(ToOwned::to_owned);
            if response.status != StatusCode::NO_CONTENT && announces(&response.body, id) {
                return Ok(());
            }
            if response.closed() {
                let text = format!("the wake stream '{}' is closed: no wake can be announced", self.name);
                return Err(ClientError::BadInput(text));
            }
        }
    }
}

/// Whether any of the events is for the subscription. Events that cannot be parsed count as a match.
fn announces(events: &[u8], id: &str) -> bool {
    let id = Root::of_id(id).map_or(id, |(_, id)| id);
    match serde_json::from_slice(events) {
        Ok(Value::Array(events)) => events.iter().any(|event| event["subscription_id"] == id),
        _ => true,
    }
}

struct Worker<'a> {
    client: &'a ApiClient,
    args: &'a TailArgs,
    wakes: Wakes,
    held: Option<HeldWake>,
    /// The stream that was printed last.
    last_printed: Option<String>,
}

impl Worker<'_> {
    async fn run(&mut self) -> Result<(), ClientError> {
        let mut outage: Option<ExponentialBackoff> = None;
        loop {
            match self.step().await {
                Ok(()) => outage = None,
                Err(error) if error.is_transient() => {
                    if outage.is_none() {
                        print_stderr(format!("weir: {error}; retrying until the server responds"));
                    }
                    let delay = outage.get_or_insert_with(delays).next().unwrap_or_default();
                    sleep(delay.max(error.retry_after().unwrap_or_default())).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Works on the wake that is held, or gets the next one.
    async fn step(&mut self) -> Result<(), ClientError> {
        if self.held.is_some() {
            return match self.work().await {
                Err(error) if error.code() == Some("FENCED") => {
                    self.held = None;
                    print_stderr("weir: the lease has expired; unacknowledged messages may be repeated");
                    Ok(())
                }
                result => result,
            };
        }
        match claim::claim(self.client, &self.args.id, &self.args.worker).await {
            Ok((_, held)) => self.held = Some(held),
            // If another worker leaves pending data, a new wake follows.
            Err(error) if matches!(error.code(), Some("NO_PENDING_WORK" | "ALREADY_CLAIMED")) => {
                self.wakes.next(self.client, &self.args.id).await?;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Prints the pending data, and acknowledges each page, which renews the lease.
    async fn work(&mut self) -> Result<(), ClientError> {
        let client = self.client;
        let id = &*self.args.id;
        let Some(held) = &mut self.held else {
            return Ok(());
        };
        for at in 0..held.0.streams.len() {
            if held.0.streams[at].has_pending != Some(true) {
                continue;
            }
            let name = api::full_name(id, &held.0.streams[at].path)?;
            let offset = held.0.streams[at].acked_offset.clone();
            let mut pages = Pages::new(client, &name, &offset);
            loop {
                let page = match pages.next().await {
                    Ok(Some(page)) => page,
                    Ok(None) => break,
                    // The stream was deleted, re-created or trimmed. The next wake begins with what remains.
                    Err(error)
                        if error.exit() == Exit::NotFound
                            || error.status() == Some(StatusCode::PRECONDITION_FAILED) =>
                    {
                        print_stderr(format!("weir: {error}"));
                        break;
                    }
                    Err(error) => return Err(error),
                };
                if !page.body.is_empty() && self.last_printed.as_deref() != Some(name.as_str()) {
                    print_stderr(format!("==> {name} <=="));
                    self.last_printed = Some(name.to_string());
                }
                print_page(page.is_json, &page.body)?;
                held.0.streams[at].acked_offset.clone_from(&pages.offset);
                let work = &held.0.streams[at];
                let ack = std::iter::once((&*work.path, &*work.acked_offset));
                match held.acknowledge(client, id, ack, false).await {
                    // The stream was re-created or unlinked. The wake continues for the other streams.
                    Err(error) if error.code() == Some("INVALID_OFFSET") => break,
                    acknowledged => acknowledged?,
                };
            }
            held.0.streams[at].has_pending = Some(false);
        }
        held.acknowledge(client, id, std::iter::empty(), true).await?;
        self.held = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::announces;

    #[test]
    fn announces_ignores_other_subscriptions() {
        let events = br#"[{"type":"wake","subscription_id":"a"},{"type":"wake","subscription_id":"b/c"}]"#;
        assert!(announces(events, "a") && announces(events, "b/c"));
        assert!(!announces(events, "b") && !announces(b"[]", "a"));
        assert!(announces(b"no JSON", "a"));
    }
}
