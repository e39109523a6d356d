//! `weir subscription tail` for a pull-wake subscription.

use reqwest::{Method, StatusCode};
use serde_json::Value;
use weir_protocol::{StreamName, headers};
use weir_server::exit::Exit;
use weir_subscription::Root;

use super::api;
use super::claim::{self, HeldWake};
use super::tail::{Outage, Printer, TailArgs, interrupted};
use crate::client::{ApiClient, ClientError, Pages, in_incarnation, json_lines, print_stderr};

pub(super) async fn run(client: &ApiClient, args: &TailArgs, wake_stream: &str) -> Result<(), ClientError> {
    let wakes = Wakes::new(client, api::name(wake_stream)?).await?;
    let mut worker = Worker {
        client,
        args,
        wakes,
        held: None,
        printer: Printer::default(),
    };
    let ended = tokio::select! {
        ended = worker.run() => ended,
        () = interrupted() => Ok(()),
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
    printer: Printer,
}

impl Worker<'_> {
    async fn run(&mut self) -> Result<(), ClientError> {
        let mut outage = Outage::default();
        loop {
            outage.wait_after(self.step().await).await?;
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
                let text = match page.is_json {
                    true => json_lines(&page.body)?.concat(),
                    false => page.body.to_vec(),
                };
                let renew = async || drop(held.acknowledge(client, id, std::iter::empty(), false).await);
                self.printer.print(&name, text, held.0.lease_ttl_ms, renew).await?;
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
