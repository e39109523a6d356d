//! Nodes that encrypt what they send each other, and strangers with and without certificates.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use weir_test_kit::alarms::Injected;
use weir_test_kit::certificates::Authority;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::ports::Ports;
use weir_test_kit::process::{Process, program};
use weir_test_kit::requests::http;
use weir_test_kit::seeded;
use weir_test_kit::wait::eventually;

use super::load::Load;
use super::operator::command;

/// The certificate, the key and the CAs of one node, which change while it runs.
struct Files(TempDir);

impl Files {
    fn new(authority: &Authority) -> Self {
        let files = Self(scratch());
        files.trust(&[authority]);
        files.take_certificate(authority);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn trust(&self, authorities: &[&Authority]) {
        let all = authorities
            .iter()
            .map(|one| fs::read_to_string(one.file("ca.crt")).unwrap());
        fs::write(self.path("ca.crt"), all.collect::<String>()).unwrap();
    }

    /// A new certificate of this CA.
    fn take_certificate(&self, authority: &Authority) {
        authority.server();
        self.copy(authority);
    }

    /// The certificate that the CA made last.
    fn copy(&self, authority: &Authority) {
        for name in ["127.0.0.1.key", "127.0.0.1.crt"] {
            fs::copy(authority.file(name), self.path(name)).unwrap();
        }
    }

    fn flags(&self, step: &str) -> Vec<String> {
        let file = |flag: &str, name: &str| [flag.to_owned(), self.path(name).to_str().unwrap().to_owned()];
        let files = [
            file("--peer-tls-cert", "127.0.0.1.crt"),
            file("--peer-tls-key", "127.0.0.1.key"),
            file("--peer-tls-ca", "ca.crt"),
        ];
        [vec!["--peer-tls".to_owned(), step.to_owned()], files.concat()].concat()
    }
}

/// Changes the files of these nodes, and waits until each has reloaded them.
fn change_files(cluster: &Cluster, nodes: Range<usize>, change: impl Fn(usize)) {
    let reloads = |node| cluster.log(node).matches("reloaded certificates").count();
    let before = Vec::from_iter((0..NODES).map(reloads));
    nodes.clone().for_each(change);
    for node in nodes {
        eventually("the node has reloaded its files", || reloads(node) > before[node]);
    }
}

/// Restarts one node after the other. Returns when the cluster has settled.
fn restart_all(cluster: &mut Cluster, flags: impl Fn(usize) -> Vec<String>) {
    for node in 0..NODES {
        cluster.restart_with(node, &flags(node));
        cluster.wait_until_settled();
    }
}

/// Checks what a graceful end promises, after all nodes were restarted once. Writes that a node refuses with 503 or never takes
/// are no fault.
fn nobody_was_cut_off(load: &mut Load, step: &str) {
    let (refused, acknowledged) = (load.unanswered, load.acknowledged());
    println!("up to {step}: {refused} writes refused, {acknowledged} acknowledged");
    assert_eq!(load.torn, 0, "{step}: responses that broke off");
    // A request may arrive just when its idle connection is closed, which is rare. A crash cuts off several at a time.
    let cut = std::mem::take(&mut load.cut);
    assert!(cut <= NODES, "{step}: {cut} requests without a response");
}

/// The procedures of src/docs/tls.md, "Between nodes".
#[test]
fn peer_tls_rollout_and_ca_rotation_work_under_load() {
    let (first, second) = (Authority::generate(), Authority::generate());
    let files = [(); NODES].map(|()| Files::new(&first));
    let mut cluster = Cluster::start(&[]);
    let (urls, mut rng) = (cluster.urls(), seeded());
    let mut load = Load::create(&urls[0]);
    load.during(&urls, &mut rng, |_| restart_all(&mut cluster, |_| Vec::new()));
    nobody_was_cut_off(&mut load, "a rolling restart");
    for step in ["accept", "use", "require"] {
        load.during(&urls, &mut rng, |_| {
            restart_all(&mut cluster, |node| files[node].flags(step));
        });
        nobody_was_cut_off(&mut load, step);
    }
    load.during(&urls, &mut rng, |_| {
        change_files(&cluster, 0..NODES, |node| files[node].trust(&[&first, &second]));
        change_files(&cluster, 0..1, |node| files[node].take_certificate(&second));
        // Connections keep their certificates. A restart makes new ones, here between both CAs.
        cluster.restart_with(1, &files[1].flags("require"));
        cluster.wait_until_settled();
        change_files(&cluster, 1..NODES, |node| files[node].take_certificate(&second));
        change_files(&cluster, 0..NODES, |node| files[node].trust(&[&second]));
        restart_all(&mut cluster, |node| files[node].flags("require"));
    });
    load.finish(&urls, &mut rng);
    for url in &urls {
        load.check(url, "after the move");
    }
    cluster.assert_replicas_equal();
}

#[test]
fn node_is_disconnected_when_its_ca_is_withdrawn() {
    let (kept, withdrawn) = (Authority::generate(), Authority::generate());
    let (members, last) = (Files::new(&kept), Files::new(&withdrawn));
    members.trust(&[&kept, &withdrawn]);
    last.trust(&[&kept, &withdrawn]);
    let flags = members.flags("require");
    let mut cluster = Cluster::start(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    cluster.restart_with(2, &last.flags("require"));
    cluster.wait_until_settled();
    let client = http().build().unwrap();
    let url = |node, name: &str| format!("{}/v1/stream/{name}", cluster.url(node));
    cluster.declare(Injected::Fault);
    members.trust(&[&kept]);
    for node in [0, 1] {
        let log = || fs::read_to_string(cluster.log_path(node)).unwrap();
        eventually("the CA is withdrawn", || log().contains("reloaded certificates"));
    }
    eventually("the others go on", || {
        client.put(url(0, "later")).send().unwrap().status().is_success()
    });
    assert_eq!(client.get(url(2, "later")).send().unwrap().status(), 503);
}

/// A node with a wrong certificate logs why it is refused, and so do the others.
#[test]
fn untrusted_nodes_cannot_join() {
    let (ours, theirs) = (Authority::generate(), Authority::generate());
    let members = Files::new(&ours);
    let all = members.flags("require");
    let cluster = Cluster::start(&all.iter().map(String::as_str).collect::<Vec<_>>());
    // Strangers trust our CA, so only our nodes can refuse them.
    let stranger = |authority: &Authority| {
        let files = Files::new(authority);
        files.trust(&[&ours]);
        files
    };
    let of_another_ca = stranger(&theirs);
    let (expired, another_cluster) = (stranger(&ours), stranger(&ours));
    ours.make_expired("127.0.0.1", "weir-node");
    expired.copy(&ours);
    ours.make(&["node", "127.0.0.1", "--peer-name", "another-cluster"]);
    another_cluster.copy(&ours);
    let strangers = [
        (
            "another CA",
            of_another_ca.flags("require"),
            "UnknownCA",
            "UnknownIssuer",
        ),
        (
            "an expired certificate",
            expired.flags("require"),
            "CertificateExpired",
            "certificate expired",
        ),
        (
            "another cluster",
            another_cluster.flags("require"),
            "rejects this node's certificate",
            "NotValidForName",
        ),
        ("no certificate", Vec::new(), "joining a cluster", "InvalidContentType"),
    ];
    for (who, flags, reason, ours) in strangers {
        let (ports, home) = (Ports::choose(), scratch());
        let log = home.path().join("log");
        let mut command = program();
        command
            .current_dir(home.path())
            .args(["serve", "--listen", &ports.client(0), "--admin-listen", &ports.admin(0)])
            .args(["--peer-listen", &ports.peer(0), "--join", &cluster.ports().peer(0)])
            .args(flags);
        let mut process = Process::start(&mut command, fs::File::create(&log).unwrap());
        let says = |log: &Path, reason| fs::read_to_string(log).unwrap().contains(reason);
        eventually(&format!("{who}: its log has '{reason}'"), || says(&log, reason));
        let refused = format!("{who}: the cluster's log has '{ours}'");
        eventually(&refused, || says(&cluster.log_path(0), ours));
        assert!(process.is_running(), "{who}: it goes on trying");
        process.kill();
        assert_eq!(cluster.nodes(), NODES, "{who}");
    }
    cluster.wait_until_settled();
}

#[test]
fn recovery_is_refused_while_only_tls_separates_nodes() {
    let authority = Authority::generate();
    let files = Files::new(&authority);
    let mut cluster = Cluster::start(&["--groups", "1"]);
    cluster.declare(Injected::Fault);
    let assert_refused = |cluster: &Cluster, node| {
        let refusal = || command(cluster, node, &["recover", "--yes"]).unwrap_err();
        eventually("a refusal", || refusal().contains("another peer_tls"));
    };
    let flags = files.flags("require");
    cluster.stop(2);
    assert_eq!(
        cluster.start_with(2, &Vec::from_iter(flags.iter().map(String::as_str))),
        None
    );
    assert_refused(&cluster, 2);
    assert_refused(&cluster, 0);
    command(&cluster, 0, &["recover", "--dry-run", "--lost", "3"]).unwrap();

    // Both sides have TLS, and one does not trust the other.
    let stranger = Authority::generate();
    let other_files = Files::new(&stranger);
    other_files.trust(&[&stranger, &authority]);
    for (node, flags) in [(1, flags), (0, other_files.flags("require"))] {
        cluster.stop(node);
        assert_eq!(
            cluster.start_with(node, &Vec::from_iter(flags.iter().map(String::as_str))),
            None
        );
    }
    assert_refused(&cluster, 0);
    assert_refused(&cluster, 1);
    cluster.stop(0);
    command(&cluster, 1, &["recover", "--dry-run"]).unwrap();
}
