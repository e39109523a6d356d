//! Two of three nodes are gone. The last one must refuse at once what it cannot do, and report its state everywhere.

use std::fs;
use std::time::{Duration, Instant};

use reqwest::StatusCode;
use reqwest::blocking::RequestBuilder;
use serde_json::Value;
use weir_test_kit::cluster::Cluster;
use weir_test_kit::paths::scratch;
use weir_test_kit::printed::Printed;
use weir_test_kit::process::program;
use weir_test_kit::requests::http;
use weir_test_kit::wait::eventually;

use super::operator::{command, follow};

const SURVIVOR: usize = 0;

/// What a node says that has noticed the outage. A read that has waited for a leader until its timeout gets another text.
const DIAGNOSES: [&str; 2] = ["replicas is unreachable", "cannot reach the stream's leader"];
/// Later refusals come at once. A busy machine may delay some of them.
const AT_ONCE: Duration = Duration::from_secs(1);
const REFUSALS: usize = 10;

fn refused(request: &RequestBuilder) -> String {
    let answer = request.try_clone().unwrap().send().unwrap();
    assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(answer.headers().contains_key("retry-after"));
    answer.text().unwrap()
}

#[test]
fn lost_quorum_is_reported_and_requests_fail_fast() {
    let mut cluster = Cluster::start(&[]);
    let client = http().timeout(Duration::from_secs(30)).build().unwrap();
    let (stream, list) = (
        format!("{}/v1/stream/s", cluster.url(SURVIVOR)),
        format!("{}/v1/streams", cluster.url(SURVIVOR)),
    );
    let create = || client.put(&stream).header("content-type", "text/plain");
    assert!(create().send().unwrap().status().is_success());
    let admin = cluster.admin_urls()[SURVIVOR].clone();
    let get = |path: &str| client.get(format!("{admin}{path}")).send().unwrap().text().unwrap();
    let json = |path: &str| -> Value { serde_json::from_str(&get(path)).unwrap() };
    let leaders = || {
        let metrics = get("/metrics");
        let lines = metrics
            .lines()
            .filter(|line| line.starts_with("weir_group_has_leader{"));
        lines.map(|line| line.ends_with(" 1")).collect::<Vec<bool>>()
    };
    eventually("all groups have a leader", || leaders().iter().all(|has_one| *has_one));
    let listed = || {
        let answer = client.get(format!("{list}?consistency=eventual")).send().unwrap();
        assert_eq!(answer.status(), StatusCode::OK);
        let page: Value = serde_json::from_str(&answer.text().unwrap()).unwrap();
        page["streams"][0]["name"] == "s"
    };
    eventually("the survivor has the stream", listed);

    cluster.kill(1);
    cluster.kill(2);
    let first = refused(&client.get(&stream));
    assert!(DIAGNOSES.iter().any(|diagnosis| first.contains(diagnosis)), "{first}");
    for request in [client.get(&stream), create(), client.get(&list)] {
        let is_refused_at_once = (0..REFUSALS).any(|_| {
            let began = Instant::now();
            refused(&request);
            began.elapsed() < AT_ONCE
        });
        assert!(is_refused_at_once, "{request:?}");
    }
    assert!(listed());
    eventually("no group has a leader", || leaders().iter().all(|has_one| !has_one));
    eventually("the status has no leaders", || {
        let status = json("/v1/cluster");
        println!("{status}");
        let without_leader = status["groups_without_leader"].as_array().unwrap().len();
        status["meta_leader"].is_null() && status["settled"] == false && without_leader == cluster_groups(&status)
    });
    eventually("only the survivor answers", || {
        let nodes = json("/v1/cluster/nodes");
        let nodes = nodes["nodes"].as_array().unwrap();
        let answers: Vec<_> = nodes.iter().map(|node| &node["answers"]).collect();
        answers == [true, false, false]
    });
    let log = || fs::read_to_string(cluster.log_path(SURVIVOR)).unwrap();
    for event in ["groups have no leader", "nodes stopped responding"] {
        eventually("the log says so", || log().contains(event));
    }
    let said = command(&cluster, SURVIVOR, &["status"]).unwrap();
    assert!(said.contains("no majority of the meta group and group"), "{said}");
    assert!(said.contains("Start or reconnect nodes 2, 3,"), "{said}");
    let plan = follow(&cluster, SURVIVOR, &Printed::find(&said, "weir cluster recover")).unwrap();
    assert!(plan.contains("lost nodes    2, 3"), "{plan}");

    cluster.start_all();
    cluster.wait_until_settled();
    assert!(!get("/v1/cluster").contains("weir cluster recover"));
    let after = create().send().unwrap();
    assert!(after.status().is_success(), "{}: {:?}", after.status(), after.text());
    cluster.assert_replicas_equal();
}

fn cluster_groups(status: &Value) -> usize {
    usize::try_from(status["groups"].as_u64().unwrap()).unwrap()
}

#[test]
fn node_without_majority_lists_no_tokens() {
    const OPERATOR: &str = "the operator's token of this test";
    let (mut cluster, directory) = (Cluster::start(&["--groups", "1"]), scratch());
    let file = directory.path().join("token");
    fs::write(&file, OPERATOR).unwrap();
    cluster.kill_all();
    cluster.set_flags(&[
        "--groups",
        "1",
        "--auth",
        "on",
        "--auth-token-file",
        file.to_str().unwrap(),
    ]);
    cluster.start_all();
    let (client, admin) = (http().build().unwrap(), cluster.admin_urls()[SURVIVOR].clone());
    let statuses = || {
        let request = |path| client.get(format!("{admin}{path}")).bearer_auth(OPERATOR);
        ["/v1/tokens", "/v1/cluster/backup"].map(|path| request(path).send().unwrap().status().as_u16())
    };
    eventually("the tokens are listed", || statuses() == [200, 200]);
    cluster.variables.push(("WEIR_TOKEN", OPERATOR.to_owned()));
    let token = operate(&cluster, SURVIVOR, &["token", "create", "leaked", "--allow", "all:/"]).unwrap();
    eventually("the survivor has it", || statuses() == [200, 200]);
    let status_for_unknown_token = || {
        let unknown = token.trim().replace("leaked", "missed");
        let request = client.get(format!("{admin}/v1/cluster")).bearer_auth(unknown);
        request.send().unwrap().status()
    };
    eventually("the refusal is final", || status_for_unknown_token() == 401);
    cluster.kill(1);
    cluster.kill(2);
    assert_eq!(statuses(), [503, 503]);
    eventually("it may have missed the token", || status_for_unknown_token() == 503);
    assert_recovery_warns_of_revoked_token(&mut cluster);
}

/// Runs a command against a node's admin port. Returns its output if it has succeeded.
fn operate(cluster: &Cluster, node: usize, args: &[&str]) -> Option<String> {
    let mut weir = program();
    weir.args(args).args(["--admin-url", &cluster.admin_urls()[node]]);
    let output = weir.envs(cluster.variables.clone()).output().unwrap();
    output
        .status
        .success()
        .then(|| String::from_utf8(output.stdout).unwrap())
}

/// Both the plan and a node that was left behind say how to find a token whose revocation the survivor has missed.
fn assert_recovery_warns_of_revoked_token(cluster: &mut Cluster) {
    cluster.kill(SURVIVOR);
    [1, 2].into_iter().for_each(|node| cluster.spawn(node));
    eventually("the others have a majority", || {
        operate(cluster, 1, &["token", "list"]).is_some()
    });
    operate(cluster, 1, &["token", "revoke", "leaked"]).unwrap();
    cluster.kill_all();
    assert_eq!(cluster.start_with(SURVIVOR, &[]), None);
    let plan = command(cluster, SURVIVOR, &["recover", "--yes"]).unwrap();
    assert_eq!(cluster.start_with(1, &[]), Some(15));
    for said in [plan, fs::read_to_string(cluster.log_path(1)).unwrap()] {
        let advice = Printed::find(&said, "weir token list");
        assert!(operate(cluster, SURVIVOR, &advice.args()).unwrap().contains("leaked"));
    }
}
