//! Writers that run until the server is killed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use reqwest::blocking::{Client, Response};
use weir_test_kit::requests::http;
use weir_test_kit::server::Server;

use super::ledger::{Churned, Ledger, Life, Writer, message};

/// Time limit for a request. A server that hangs fails the test.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs all writers, and kills the server after `pause`.
pub(super) fn until_killed(weir: &mut Server, ledger: &mut Ledger, rng: &mut Rng, pause: Duration) {
    let url = weir.url.clone();
    let is_killed = AtomicBool::new(false);
    thread::scope(|scope| {
        for writer in &mut ledger.writers {
            let (url, is_killed, mut rng) = (&url, &is_killed, rng.fork());
            scope.spawn(move || {
                let client = client();
                while writer.write(&client, url, is_killed) {
                    // Pauses occasionally, so that kills interrupt batches of all sizes.
                    if rng.u8(..) < 16 {
                        thread::sleep(Duration::from_millis(rng.u64(0..5)));
                    }
                }
            });
        }
        let churned = &mut ledger.churned;
        let (url, is_killed) = (&url, &is_killed);
        scope.spawn(move || {
            let client = client();
            while churned.step(&client, url, is_killed) {}
        });
        thread::sleep(pause);
        is_killed.store(true, Ordering::SeqCst);
        weir.kill();
    });
}

/// Lets every producer retry its open write. The retry succeeds whether or not the write was stored before.
pub(super) fn settle(weir: &Server, ledger: &mut Ledger) {
    let never = AtomicBool::new(false);
    let client = client();
    for writer in ledger.writers.iter_mut().filter(|writer| writer.is_producer) {
        let before = writer.next;
        assert!(writer.write(&client, &weir.url, &never));
        assert_eq!(writer.next, before + 1);
    }
}

fn client() -> Client {
    http().timeout(REQUEST_TIMEOUT).build().unwrap()
}

/// Returns the response, or `None` if the server was killed. Until then every request must get a response.
fn answered(sent: reqwest::Result<Response>, started: Instant, is_killed: &AtomicBool) -> Option<Response> {
    match sent {
        Ok(response) => Some(response),
        Err(error) => {
            assert!(
                is_killed.load(Ordering::SeqCst),
                "no answer from a living server: {error:?}"
            );
            assert!(started.elapsed() < REQUEST_TIMEOUT, "the server hung: {error:?}");
            None
        }
    }
}

impl Writer {
    /// Appends one message. Returns `false` if the server was killed.
    fn write(&mut self, client: &Client, url: &str, is_killed: &AtomicBool) -> bool {
        let number = self.next;
        let mut request = client
            .post(format!("{url}/v1/stream/{}", self.stream))
            .header("content-type", "text/plain")
            .body(message(self.id, number));
        if self.is_producer {
            request = request
                .header("producer-id", format!("writer-{}", self.id))
                .header("producer-epoch", "0")
                .header("producer-seq", number.to_string());
        } else {
            // The append may have succeeded, and a retry would be a second message. So it is never retried.
            self.next += 1;
        }
        let Some(answer) = answered(request.send(), Instant::now(), is_killed) else {
            return false;
        };
        let status = answer.status().as_u16();
        let offset = answer
            .headers()
            .get("stream-next-offset")
            .map(|value| value.to_str().unwrap().to_owned());
        assert!(
            matches!((status, self.is_producer), (200 | 204, true) | (204, false)),
            "{answer:?}"
        );
        let offset = offset.expect("a success names the next offset");
        if self.is_producer {
            self.next += 1;
        }
        // The response to a producer's duplicate (204) has the stream's tail, not the original position.
        if !self.is_producer || status == 200 {
            self.acknowledged.insert(number, offset);
        }
        true
    }
}

impl Churned {
    /// Takes the next step: create, append and close in one request, or delete. Returns `false` if the server was killed.
    fn step(&mut self, client: &Client, url: &str, is_killed: &AtomicBool) -> bool {
        let url = format!("{url}/v1/stream/{}", self.stream);
        let (request, wanted, success) = match self.known {
            Life::Absent => (client.put(url).body("first"), Life::Open, 201),
            Life::Open => (
                client.post(url).header("stream-closed", "true").body("+last"),
                Life::Closed,
                204,
            ),
            Life::Closed => (client.delete(url), Life::Absent, 204),
        };
        self.wanted = Some(wanted);
        let sent = request.header("content-type", "text/plain").send();
        let Some(answer) = answered(sent, Instant::now(), is_killed) else {
            return false;
        };
        assert_eq!(answer.status().as_u16(), success, "{answer:?}");
        (self.known, self.wanted) = (wanted, None);
        self.answers += 1;
        true
    }
}
