//! Random operations put a marker into every field that a user can fill. All that has it is deleted, trimmed or expires, and after
//! an erasure no file, object or new backup has it.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, SystemTime};

use fastrand::Rng;
use reqwest::Method;
use reqwest::blocking::{Client, RequestBuilder};
use serde_json::{Value, json};
use weir_test_kit::cluster::Cluster;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::s3::S3;
use weir_test_kit::seeded;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

use super::erasure::{GONE, files_with_marker, places, search_backup};
use super::operator::client;

const TOKEN: &str = "the-operator-token-of-this-test-0123456789";
const STEPS: usize = 120;
const KEPT: &str = "this stays";

type Step = fn(&mut World) -> bool;

/// Each returns whether the server has accepted it.
const KINDS: [(&str, Step); 9] = [
    ("create", World::create),
    ("chain", World::fork_chain),
    ("append", World::append),
    ("expire", World::create_expiring),
    ("trim", World::trim),
    ("subscribe", World::subscribe),
    ("claim", World::claim),
    ("policy", World::set_policy),
    ("delete", World::delete_one),
];

struct World {
    rng: Rng,
    client: Client,
    urls: Vec<String>,
    admin_url: String,
    /// Accepts connections, and never responds.
    receiver: TcpListener,
    next: usize,
    /// Streams and subscriptions that must be deleted.
    doomed: Vec<String>,
    expiring: Vec<String>,
    policies: Vec<String>,
}

impl World {
    fn new(urls: Vec<String>, admin_url: String) -> Self {
        Self {
            rng: seeded(),
            client: client(),
            urls,
            admin_url,
            receiver: TcpListener::bind("127.0.0.1:0").unwrap(),
            next: 0,
            doomed: Vec::new(),
            expiring: Vec::new(),
            policies: Vec::new(),
        }
    }

    fn request(&mut self, method: Method, path: &str) -> RequestBuilder {
        let url = self.rng.choice(&self.urls).unwrap();
        self.client
            .request(method, format!("{url}/v1/stream/{path}"))
            .bearer_auth(TOKEN)
    }

    fn write(&mut self, method: Method, path: &str) -> RequestBuilder {
        self.request(method, path)
            .header("content-type", format!("text/x-{GONE}"))
            .body(GONE)
    }

    fn order(&self, path: &str, body: &Value) -> bool {
        let request = self.client.post(format!("{}{path}", self.admin_url)).bearer_auth(TOKEN);
        accepts(
            request
                .header("content-type", "application/json")
                .body(body.to_string()),
        )
    }

    fn cluster_command(&self, args: &[&str]) {
        let mut command = program();
        command.arg("cluster").args(args).args(["--admin-url", &self.admin_url]);
        let output = command.env("WEIR_TOKEN", TOKEN).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn new_name(&mut self, folder: &str) -> String {
        self.next += 1;
        format!("{folder}/{GONE}-{}", self.next)
    }

    fn some(&mut self, prefix: &str) -> String {
        let names = self.doomed.iter().chain(&self.expiring);
        let names = Vec::from_iter(names.filter(|name| name.starts_with(prefix)));
        self.rng
            .choice(names)
            .cloned()
            .unwrap_or_else(|| format!("{prefix}none"))
    }

    fn create(&mut self) -> bool {
        let name = self.new_name("users");
        self.doomed.push(name.clone());
        accepts(self.write(Method::PUT, &name))
    }

    fn fork_chain(&mut self) -> bool {
        let mut source = self.some("users/");
        (0..self.rng.usize(1..25)).all(|_| {
            let name = self.new_name("users");
            self.doomed.push(name.clone());
            let request = self.write(Method::PUT, &name);
            accepts(request.header(
                "stream-forked-from",
                format!("/v1/stream/{}", std::mem::replace(&mut source, name)),
            ))
        })
    }

    fn append(&mut self) -> bool {
        let name = self.some("users/");
        let id = self.new_name("producer");
        let producer = [
            ("producer-id", id.as_str()),
            ("producer-epoch", "0"),
            ("producer-seq", "0"),
        ];
        let mut request = self
            .write(Method::POST, &name)
            .header("stream-seq", format!("{:06}{GONE}", self.next));
        for (header, value) in producer {
            request = request.header(header, value);
        }
        // The refusal names the content type.
        assert!(!accepts(
            self.request(Method::POST, &name)
                .header("content-type", "text/plain")
                .body("x")
        ));
        accepts(request)
    }

    fn create_expiring(&mut self) -> bool {
        [true, false].into_iter().all(|has_ttl| {
            let name = self.new_name("users");
            self.expiring.push(name.clone());
            let end = chrono::DateTime::<chrono::Utc>::from(SystemTime::now() + Duration::from_secs(5));
            let request = self.write(Method::PUT, &name);
            accepts(match has_ttl {
                true => request.header("stream-ttl", "3"),
                false => request.header("stream-expires-at", end.to_rfc3339()),
            })
        })
    }

    /// A stream that stays, with a fork that keeps the trimmed bytes until it is deleted.
    fn trim(&mut self) -> bool {
        let fork = self.new_name("forks");
        let name = format!("kept/{}", self.next);
        self.doomed.push(fork.clone());
        accepts(
            self.request(Method::PUT, &name)
                .header("content-type", "text/plain")
                .body(GONE),
        ) && accepts(
            self.request(Method::PUT, &fork)
                .header("stream-forked-from", format!("/v1/stream/{name}")),
        ) && accepts(self.request(Method::POST, &name).header("weir-trim-before", "now"))
    }

    fn put_subscription(&mut self, path: &str, config: &Value) -> bool {
        accepts(self.request(Method::PUT, path).body(config.to_string()))
    }

    fn put_wake_stream(&mut self, name: &str) -> bool {
        accepts(
            self.request(Method::PUT, name)
                .header("content-type", "application/json"),
        )
    }

    fn webhook(&self, path: &str) -> Value {
        let url = format!("http://{}/{path}", self.receiver.local_addr().unwrap());
        json!({"url": url, "headers": {format!("x-{path}"): path}})
    }

    fn subscribe(&mut self) -> bool {
        let wakes = self.new_name("wakes");
        let path = self.new_name("__ds/subscriptions");
        self.doomed
            .extend([wakes.clone(), format!("{path}-pull"), format!("{path}-push")]);
        let streams = [self.some("users/"), self.new_name("absent"), "kept/all".to_owned()];
        let pull = json!({"type": "pull-wake", "wake_stream": wakes, "streams": streams, "description": GONE, "pattern": "users/*"});
        let push = json!({"type": "webhook", "webhook": self.webhook(GONE), "pattern": format!("{GONE}/*")});
        self.put_wake_stream(&wakes)
            && self.put_subscription(&format!("{path}-pull"), &pull)
            && self.put_subscription(&format!("{path}-push"), &push)
    }

    fn claim(&mut self) -> bool {
        let path = self.some("__ds/").replace("-push", "-pull");
        let request = self.request(Method::POST, &format!("{path}/claim"));
        accepts(request.body(json!({"worker": GONE}).to_string()))
    }

    fn set_policy(&mut self) -> bool {
        let prefix = self.new_name("users");
        self.policies.push(prefix.clone());
        let policy = json!({"prefix": prefix, "max_bytes": 1, "retain_seconds": 3600});
        // The refusal names the prefix.
        let name = format!("{prefix}/full");
        self.doomed.push(name.clone());
        let is_set = self.order("/v1/policies", &policy);
        accepts(self.write(Method::PUT, &name));
        accepts(self.write(Method::POST, &name));
        is_set
    }

    fn delete_one(&mut self) -> bool {
        if self.doomed.is_empty() {
            return false;
        }
        let name = self.doomed.swap_remove(self.rng.usize(..self.doomed.len()));
        accepts(self.request(Method::DELETE, &name))
    }

    /// Writes what stays: a stream, and subscriptions whose wakes never end.
    fn prepare(&mut self) {
        assert!(accepts(
            self.request(Method::PUT, "kept/all")
                .header("content-type", "text/plain")
                .body(KEPT)
        ));
        let push =
            json!({"type": "webhook", "webhook": self.webhook("kept"), "pattern": "forks/*", "lease_ttl_ms": 1000});
        let pull = json!({"type": "pull-wake", "wake_stream": "wakes/kept", "pattern": "users/*"});
        assert!(self.put_wake_stream("wakes/kept"));
        assert!(self.put_subscription("__ds/subscriptions/push", &push));
        assert!(self.put_subscription("__ds/subscriptions/pull", &pull));
        // Its events name streams, and are its user's to delete.
        self.doomed.push("wakes/kept".to_owned());
    }

    fn fill(&mut self) {
        self.prepare();
        let mut accepted = BTreeSet::new();
        for step in 0..10 * STEPS {
            let (kind, run) = self.rng.choice(KINDS).unwrap();
            if run(self) {
                accepted.insert(kind);
            }
            if step >= STEPS && accepted.len() == KINDS.len() {
                return;
            }
        }
        panic!("only {accepted:?} were accepted");
    }

    fn drop_all(&mut self) {
        while !self.doomed.is_empty() {
            self.delete_one();
        }
        for prefix in std::mem::take(&mut self.policies) {
            assert!(self.order("/v1/policies/delete", &json!({"prefix": prefix})));
        }
        for name in std::mem::take(&mut self.expiring) {
            eventually("it has expired", || !accepts(self.request(Method::HEAD, &name)));
        }
    }

    /// `search` finds the marker.
    fn check(mut self, search: impl Fn() -> Vec<String>) {
        let backups = scratch();
        let back_up = |world: &Self, dir: &Path| {
            world.cluster_command(&["backup", dir.to_str().unwrap()]);
            search_backup(dir).1
        };
        self.fill();
        // This also writes all that exists to the stores, and lets the next erasure skip what has not changed.
        self.cluster_command(&["erase", "--wait"]);
        assert!(search().iter().any(|place| place.ends_with(".redb")));
        assert!(back_up(&self, &backups.path().join("before")));

        self.drop_all();
        self.cluster_command(&["erase", "--wait"]);
        assert_eq!(search(), [""; 0]);
        assert!(!back_up(&self, &backups.path().join("after")));
        let kept = self.request(Method::GET, "kept/all").send().unwrap();
        assert_eq!(kept.text().unwrap(), KEPT);
        assert!(accepts(self.request(Method::GET, "__ds/subscriptions/pull")));
    }
}

/// A refusal is fine, as an earlier step may have deleted what this one needs. A failure is not.
fn accepts(request: RequestBuilder) -> bool {
    let response = request.send().unwrap();
    let status = response.status();
    assert!(
        !status.is_server_error() || status == 507,
        "{status}: {}",
        response.text().unwrap()
    );
    status.is_success()
}

#[test]
fn one_node_with_tokens() {
    let home = scratch();
    let token_file = home.path().join("token");
    fs::write(&token_file, TOKEN).unwrap();
    let auth = ["--auth", "on", "--auth-token-file", token_file.to_str().unwrap()];
    let weir = Server::start_with(Storage::Redb, &[&auth[..], &["--groups", "4"]].concat());
    let world = World::new(vec![weir.url.clone()], weir.admin_url.clone());
    let token = json!({"name": GONE, "hash": "ab".repeat(32), "grants": [format!("all:{GONE}")]});
    assert!(world.order("/v1/tokens", &token));
    assert!(world.order(&format!("/v1/tokens/{GONE}/revoke"), &json!({})));
    world.check(|| files_with_marker(&weir.data_dir()));
}

#[test]
fn three_nodes_with_tier() {
    let s3 = S3::start();
    let tier = ["--tier-url", &s3.url("tier"), "--tier-after", "1s"];
    // No node has all groups.
    let flags = [
        "--groups",
        "3",
        "--replication-factor",
        "2",
        "--webhook-networks",
        "loopback",
    ];
    let cluster = Cluster::start_with_variables(&[&tier[..], &flags].concat(), s3.variables());
    let world = World::new(cluster.urls(), cluster.admin_urls().remove(0));
    world.check(|| places(&cluster, &s3));
    cluster.assert_replicas_equal();
}
