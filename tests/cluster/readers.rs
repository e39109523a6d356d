//! Every way to page or follow a stream gets each message once, while replicas lag, move and split. The model of a stream is
//! the list 0, 1, 2, and so on.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use fastrand::Rng;
use reqwest::blocking::{Client, Response};
use serde_json::Value;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::requests::http;
use weir_test_kit::seeded;
use weir_test_kit::wait::eventually;

use super::operator::{admin, append, client, command, create, delete, offset, stream};

const STREAMS: usize = 4;

/// A live response has no event for this long only if it has missed some. Shorter than the interval of heartbeats.
const SILENCE: Duration = Duration::from_secs(12);

struct Reader<'a> {
    cluster: &'a Cluster,
    name: String,
    rng: Rng,
    client: Client,
}

fn header(response: &Response, name: &str) -> Option<String> {
    Some(response.headers().get(name)?.to_str().unwrap().to_owned())
}

fn numbers(json: &str) -> Vec<u64> {
    if json.is_empty() {
        Vec::new()
    } else {
        serde_json::from_str(json).unwrap()
    }
}

impl Reader<'_> {
    /// Repeats the request while its group is unavailable.
    fn get(&mut self, node: Option<usize>, query: &str) -> Response {
        let mut found = None;
        eventually("a node responds", || {
            let node = node.unwrap_or_else(|| self.rng.usize(..NODES));
            let url = format!("{}?{query}", stream(self.cluster, node, &self.name));
            found = Some(self.client.get(url).send().unwrap()).filter(|response| response.status() != 503);
            found.is_some()
        });
        let response = found.unwrap();
        assert!(response.status().is_success(), "{query}: {response:?}");
        response
    }

    /// Reads from any node, with any limit and consistency, until the stream is closed.
    fn forwards(&mut self, live: &str) -> Vec<u64> {
        let mut read = Vec::new();
        let mut next = weir_protocol::Offset::ZERO.to_string();
        loop {
            let consistency = self.rng.choice(["", "&consistency=eventual"]).unwrap();
            let max_bytes = self.rng.choice([20, 200, 100_000]).unwrap();
            let response = self.get(None, &format!("offset={next}&max_bytes={max_bytes}{consistency}{live}"));
            next = header(&response, "stream-next-offset").unwrap();
            let is_closed = header(&response, "stream-closed").is_some();
            read.extend(numbers(&response.text().unwrap()));
            if is_closed {
                return read;
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Follows on one node, and reconnects only if the server ends the response.
    fn events(&mut self, node: usize) -> Vec<u64> {
        let mut read = Vec::new();
        let mut next = "-1".to_owned();
        loop {
            let response = self.get(Some(node), &format!("offset={next}&live=sse"));
            let mut data = String::new();
            let mut is_control = false;
            for line in BufReader::new(response).lines() {
                let line = line.expect("the response neither goes silent nor breaks");
                match line.split_once(':') {
                    Some(("event", name)) => is_control = name.trim() == "control",
                    Some(("data", part)) if !is_control => data += part,
                    Some(("data", control)) => {
                        let control: Value = serde_json::from_str(control).unwrap();
                        read.extend(numbers(&std::mem::take(&mut data)));
                        control["streamNextOffset"].as_str().unwrap().clone_into(&mut next);
                        if control["streamClosed"] == true {
                            return read;
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    fn backwards(&mut self) -> Vec<u64> {
        let mut read = Vec::new();
        let mut before = "now".to_owned();
        loop {
            let tail = self.rng.usize(1..200);
            let max_bytes = self.rng.choice([50, 500, 100_000]).unwrap();
            let response = self.get(
                None,
                &format!("offset=-1&tail={tail}&before={before}&max_bytes={max_bytes}"),
            );
            before = header(&response, "stream-start-offset").unwrap();
            let page = numbers(&response.text().unwrap());
            if page.is_empty() {
                return read;
            }
            read.splice(..0, page);
        }
    }

    /// Appends until `is_over`, and closes the stream. Returns the number of messages.
    fn write(&mut self, is_over: &AtomicBool) -> u64 {
        for number in 0.. {
            let is_last = is_over.load(Ordering::Relaxed);
            eventually("the append is acknowledged", || {
                let url = stream(self.cluster, self.rng.usize(..NODES), &self.name);
                let request = self.client.post(url).header("content-type", "application/json");
                let request = request
                    .header("producer-id", "writer")
                    .header("producer-epoch", 0)
                    .header("producer-seq", number);
                let request = request
                    .header("stream-closed", is_last.to_string())
                    .body(number.to_string());
                request.send().is_ok_and(|response| response.status().is_success())
            });
            if is_last {
                return number + 1;
            }
            thread::sleep(Duration::from_millis(40));
        }
        unreachable!()
    }
}

#[track_caller]
fn assert_counts(read: &[u64], count: u64) {
    assert_eq!(read, Vec::from_iter(0..count));
}

/// Moves the only replica of every group to the next node.
fn move_all(cluster: &Cluster) {
    let groups: Value = serde_json::from_str(&admin(cluster, 0, "/v1/cluster/groups").1).unwrap();
    for group in groups["groups"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|group| group["id"] != 0)
    {
        let from = group["replicas"][0]["node"].as_u64().unwrap();
        let args = [
            group["id"].to_string(),
            from.to_string(),
            (from % NODES as u64 + 1).to_string(),
        ];
        // The cluster may be moving it already, to balance the nodes.
        let _ = command(
            cluster,
            0,
            &["move", &args[0], "--from", &args[1], "--to", &args[2], "--wait"],
        );
    }
    cluster.wait_until_settled();
}

/// The replicas that move and split are their groups' only ones.
#[test]
fn reads_are_exactly_once_during_moves_and_splits() {
    let cluster = Cluster::start(&["--groups", "1", "--replication-factor", "1"]);
    let mut rng = seeded();
    let is_over = AtomicBool::new(false);
    let names = Vec::from_iter((0..STREAMS).map(|number| format!("numbers-{number}")));
    let mut reader = |name: &String| Reader {
        cluster: &cluster,
        name: name.clone(),
        rng: rng.fork(),
        client: http().timeout(SILENCE).build().unwrap(),
    };
    thread::scope(|scope| {
        let is_over = &is_over;
        let mut streams = Vec::new();
        for name in &names {
            let request = client()
                .put(stream(&cluster, 0, name))
                .header("content-type", "application/json");
            assert_eq!(request.send().unwrap().status(), 201);
            let mut followers = Vec::new();
            for node in 0..NODES {
                let mut reader = reader(name);
                followers.push(scope.spawn(move || reader.events(node)));
            }
            for live in ["", "&live=long-poll"] {
                let mut reader = reader(name);
                followers.push(scope.spawn(move || reader.forwards(live)));
            }
            let mut pager = reader(name);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let read = pager.backwards();
                    assert_counts(&read, read.len() as u64);
                    thread::sleep(Duration::from_millis(200));
                }
            });
            let mut writer = reader(name);
            streams.push((reader(name), followers, scope.spawn(move || writer.write(is_over))));
        }
        let changes = scope.spawn(|| {
            (0..NODES).for_each(|_| move_all(&cluster));
            command(&cluster, 0, &["split", "--to", "3", "--wait"]).unwrap();
            cluster.wait_until_settled();
            move_all(&cluster);
        });
        let changed = changes.join();
        is_over.store(true, Ordering::Relaxed);
        changed.unwrap();
        for (mut pager, followers, writer) in streams {
            let count = writer.join().unwrap();
            assert_counts(&pager.backwards(), count);
            for follower in followers {
                assert_counts(&follower.join().unwrap(), count);
            }
        }
    });
}

#[test]
fn lagging_replica_accepts_offset_of_newer_incarnation() {
    let cluster = Cluster::start(&["--groups", "1"]);
    for round in 0..3 {
        let leader = cluster.leader_of(1);
        let follower = (leader + 1) % NODES;
        let names = Vec::from_iter((0..8).map(|number| format!("{round}-{number}")));
        for name in &names {
            let url = stream(&cluster, leader, name);
            create(&url, &"old".repeat(100));
            assert_eq!(
                client()
                    .post(url)
                    .header("weir-trim-before", "now")
                    .send()
                    .unwrap()
                    .status(),
                204
            );
            assert_eq!(
                client().head(stream(&cluster, follower, name)).send().unwrap().status(),
                200
            );
        }
        cluster.pause(follower);
        let requests = Vec::from_iter(names.iter().map(|name| {
            let url = stream(&cluster, leader, name);
            delete(&url);
            create(&url, "new");
            append(&url, "more");
            let mut connection = TcpStream::connect(cluster.ports().client(follower)).unwrap();
            let target = format!("/v1/stream/{name}?consistency=eventual&offset={}", offset(&url, 3));
            write!(connection, "GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
            connection
        }));
        cluster.resume(follower);
        for connection in requests {
            let status = BufReader::new(connection).lines().next().unwrap().unwrap();
            assert_eq!(status, "HTTP/1.1 200 OK");
        }
    }
}
