//! Commands and requests, as an operator and a client send them.

use std::path::{Path, PathBuf};

use reqwest::blocking::Client;
use serde_json::Value;
use weir_test_kit::cluster::Cluster;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::program;
use weir_test_kit::requests::{http, succeed};

pub(super) fn client() -> Client {
    http().build().unwrap()
}

/// Runs `weir cluster` against a node. Returns its output, as an error if it has failed.
pub(super) fn command(cluster: &Cluster, node: usize, args: &[&str]) -> Result<String, String> {
    let url = &cluster.admin_urls()[node];
    let output = program()
        .arg("cluster")
        .args(args)
        .args(["--admin-url", url])
        .envs(cluster.variables.clone())
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Like [`command`], for a `weir cluster` command that Weir has printed.
pub(super) fn follow(cluster: &Cluster, node: usize, advice: &Printed) -> Result<String, String> {
    command(cluster, node, advice.args().strip_prefix(&["cluster"]).unwrap())
}

pub(super) fn admin(cluster: &Cluster, node: usize, path: &str) -> (u16, String) {
    let response = client()
        .get(format!("{}{path}", cluster.admin_urls()[node]))
        .send()
        .unwrap();
    (response.status().as_u16(), response.text().unwrap())
}

pub(super) fn status(cluster: &Cluster, node: usize) -> Value {
    serde_json::from_str(&admin(cluster, node, "/v1/cluster").1).unwrap()
}

/// The value of a metric without labels.
pub(super) fn metric(cluster: &Cluster, node: usize, name: &str) -> u64 {
    let (_, metrics) = admin(cluster, node, "/metrics");
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("there is no {name}")).parse().unwrap()
}

/// Text in which a misplaced piece shows.
pub(super) fn text(bytes: usize) -> String {
    let mut text: String = (0..=bytes / 16)
        .map(|number| format!("{:015x} ", number ^ bytes))
        .collect();
    text.truncate(bytes);
    text
}

pub(super) fn stream(cluster: &Cluster, node: usize, name: &str) -> String {
    format!("{}/v1/stream/{name}", cluster.url(node))
}

pub(super) fn create(url: &str, body: &str) {
    let request = client().put(url).header("content-type", "text/plain");
    assert_eq!(request.body(body.to_owned()).send().unwrap().status(), 201);
}

pub(super) fn append(url: &str, body: &str) {
    let request = client().post(url).header("content-type", "text/plain");
    assert_eq!(request.body(body.to_owned()).send().unwrap().status(), 204);
}

pub(super) fn delete(url: &str) {
    assert_eq!(client().delete(url).send().unwrap().status(), 204);
}

/// Reads up to the tail or the first error. Returns the data, and the error's body.
pub(super) fn read_from(url: &str, offset: &str) -> (String, Option<String>) {
    let (client, mut offset, mut data) = (client(), offset.to_owned(), String::new());
    loop {
        let response = client.get(format!("{url}?offset={offset}")).send().unwrap();
        if response.status() != 200 {
            return (data, Some(response.text().unwrap()));
        }
        offset = response.headers()["stream-next-offset"].to_str().unwrap().to_owned();
        let is_last = response.headers().contains_key("stream-up-to-date");
        data += &response.text().unwrap();
        if is_last {
            return (data, None);
        }
    }
}

/// The offset at a position, with the tag of the stream's tail.
#[track_caller]
pub(super) fn offset(url: &str, position: usize) -> String {
    let head = succeed("HEAD", url, &[], "");
    let tag = &head.headers()["stream-next-offset"].to_str().unwrap()[..16];
    format!("{tag}_{position:016}")
}

/// The position of an offset.
pub(super) fn position(offset: impl AsRef<[u8]>) -> usize {
    str::from_utf8(&offset.as_ref()[17..]).unwrap().parse().unwrap()
}

#[track_caller]
pub(super) fn assert_holds(url: &str, expected: &str) {
    let (data, error) = read_from(url, "-1");
    assert_eq!(error, None, "{url}");
    assert!(data == expected, "{url} has other data");
}

/// The stores in a data directory, by group.
pub(super) fn stores(data_dir: &Path) -> Vec<PathBuf> {
    let replicas = std::fs::read_dir(data_dir.join("groups")).unwrap();
    let mut stores: Vec<_> = replicas
        .map(|replica| replica.unwrap().path().join("streams.redb"))
        .collect();
    stores.sort();
    stores
}
