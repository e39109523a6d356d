//! Paging through random streams under random limits, against a list of their messages: each arrives once.

use fastrand::Rng;
use weir_http::{ResponseLimit, Settings};

use crate::support::{Answer, Events, Front, offset, path, seeded};

const JSON: &str = "application/json";
const CASES: usize = 60;

/// A stream and the limits of its readers.
struct Case {
    front: Front,
    is_json: bool,
    messages: Vec<String>,
    /// The lowest of the server's and the client's limits.
    max_bytes: usize,
    query: String,
}

impl Case {
    async fn random(rng: &mut Rng) -> Self {
        let server_bytes = rng.usize(16 << 10..64 << 10);
        let (response_limit, mut max_bytes) = if rng.bool() {
            (ResponseLimit::Auto, usize::MAX)
        } else {
            (ResponseLimit::Fixed, server_bytes)
        };
        let front = Front::with(Settings {
            max_read_bytes: server_bytes as u64,
            response_limit,
            ..Settings::default()
        });
        let mut query = String::new();
        if rng.bool() {
            let client_bytes = rng.choice([1, 50, 5000, 100_000]).unwrap();
            query = format!("&max_bytes={client_bytes}");
            max_bytes = max_bytes.min(client_bytes);
        }
        let content_type = rng.choice([JSON, "text/plain", "application/octet-stream"]).unwrap();
        front.create("s", content_type, "").await;
        let mut messages = Vec::new();
        for number in 0..rng.usize(..50) {
            let longest = rng.choice([10, 10, 3000, 20_000, 90_000]).unwrap();
            let message = format!("\"{number}{}\"", "x".repeat(rng.usize(..longest)));
            front.append("s", content_type, &message).await;
            messages.push(message);
        }
        Self {
            front,
            is_json: content_type == JSON,
            messages,
            max_bytes,
            query,
        }
    }

    /// A response and its messages, which must be within the limit unless there is only one.
    async fn get(&self, query: &str) -> (Answer, Vec<String>) {
        let response = self.front.get(&format!("{}?{query}{}", path("s"), self.query)).await;
        assert!(response.status.is_success(), "{query}: {response:?}");
        let page = split(response.text());
        assert!(page.len() <= 1 || self.stored_bytes(&page) <= self.max_bytes, "{query}");
        (response, page)
    }

    fn stored_bytes(&self, messages: &[String]) -> usize {
        messages
            .iter()
            .map(|message| message.len() + usize::from(self.is_json))
            .sum()
    }

    /// Reads on from a first query until the tail.
    async fn forwards(&self, first: &str, live: &str) -> Vec<String> {
        let mut seen = Vec::new();
        let mut query = first.to_owned();
        loop {
            let (response, page) = self.get(&format!("{query}&live={live}")).await;
            let is_last = response.header("stream-up-to-date") == "true";
            assert!(is_last || !page.is_empty());
            seen.extend(page);
            if is_last {
                return seen;
            }
            query = format!("offset={}", response.header("stream-next-offset"));
        }
    }
}

fn split(text: &str) -> Vec<String> {
    let contents = text.split('"').skip(1).step_by(2);
    contents.map(|content| format!("\"{content}\"")).collect()
}

#[tokio::test]
async fn backward_pages_have_nearest_messages_within_limit() {
    let mut rng = seeded();
    for _ in 0..CASES {
        let case = Case::random(&mut rng).await;
        let mut left = &case.messages[..];
        let mut before = "now".to_owned();
        loop {
            let tail = rng.choice([1, 3, 20, 1_000_000_000]).unwrap();
            let fits = |count: &usize| case.stored_bytes(&left[left.len() - count..]) <= case.max_bytes;
            let count = (2..=tail.min(left.len()))
                .take_while(fits)
                .last()
                .unwrap_or(1)
                .min(left.len());
            let (response, page) = case.get(&format!("offset=-1&tail={tail}&before={before}")).await;
            assert_eq!(
                response.header("stream-next-offset"),
                offset(case.stored_bytes(left) as u64)
            );
            assert!(
                page == left[left.len() - count..],
                "{} messages, not {count}",
                page.len()
            );
            if page.is_empty() {
                break;
            }
            left = &left[..left.len() - count];
            before = response.header("stream-start-offset").to_owned();
        }
    }
}

#[tokio::test]
async fn forward_paging_from_start_or_tail() {
    let mut rng = seeded();
    for _ in 0..CASES {
        let case = Case::random(&mut rng).await;
        case.front.close("s").await;
        let tail = rng.usize(1..60);
        let last = &case.messages[case.messages.len().saturating_sub(tail)..];
        for live in ["false", "long-poll"] {
            assert!(case.forwards("offset=-1", live).await == case.messages, "{live}");
            assert!(
                case.forwards(&format!("offset=-1&tail={tail}"), live).await == last,
                "{live}"
            );
        }
        if case.is_json {
            let target = format!("{}?offset=-1&tail={tail}&live=sse", path("s"));
            let mut events = Events::of(case.front.start("GET", &target, &[], "").await);
            let mut seen = Vec::new();
            while let Some(event) = events.next().await {
                if event.kind == "data" {
                    seen.extend(split(&event.data));
                }
            }
            assert!(seen == last);
        }
    }
}

#[tokio::test]
async fn backward_paging_beyond_json_message_limit() {
    const MESSAGES: usize = 130_000;
    let settings = Settings {
        max_read_bytes: 64 << 10,
        response_limit: ResponseLimit::Auto,
        ..Settings::default()
    };
    let front = Front::with(settings);
    front
        .create("s", JSON, &format!("[{}1]", "1,".repeat(MESSAGES - 1)))
        .await;
    let page = front.get(&format!("{}?tail={MESSAGES}&before=now", path("s"))).await;
    assert_eq!(page.header("stream-start-offset"), offset(2 * 30_000));
    assert_eq!(page.header("stream-next-offset"), offset(2 * MESSAGES as u64));
}
