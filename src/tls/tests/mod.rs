//! Handshakes with good, wrong and changed certificates.

mod renewal;
mod trust;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls::ClientConfig;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::server::TlsStream;

use crate::{ClientFiles, ClientsTls, MemberFiles, MembersTls, ServerFiles};

static NEXT: AtomicU32 = AtomicU32::new(0);

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl Authority {
    fn new() -> Self {
        Self::below(None, LATER)
    }

    /// A CA that is valid until the end of `year`: a root, or an intermediate of `parent`.
    fn below(parent: Option<&Self>, year: i32) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        params
            .distinguished_name
            .push(DnType::CommonName, format!("CA {number}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(year, 12, 31);
        let pem = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer),
            None => params.self_signed(&key),
        };
        let pem = pem.unwrap().pem();
        Self {
            issuer: Issuer::new(params, key),
            pem,
        }
    }

    /// Writes a certificate that is valid until the end of `year`, its key, and the CA.
    fn write(&self, dir: &Path, name: &str, year: i32) -> MemberFiles {
        self.write_with(dir, name, |params| params.not_after = date_time_ymd(year, 12, 31))
    }

    fn write_with(&self, dir: &Path, name: &str, change: impl FnOnce(&mut CertificateParams)) -> MemberFiles {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut params);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let files = MemberFiles {
            certificate: dir.join("node.crt"),
            key: dir.join("node.key"),
            authorities: dir.join("ca.crt"),
        };
        std::fs::write(&files.certificate, certificate.pem()).unwrap();
        std::fs::write(&files.key, key.serialize_pem()).unwrap();
        std::fs::write(&files.authorities, &self.pem).unwrap();
        files
    }

    /// A node with such a certificate.
    fn node(&self, name: &str, year: i32) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let files = self.write(dir.path(), name, year);
        Node {
            tls: MembersTls::open(files, NAME).unwrap(),
            dir,
        }
    }
}

struct Node {
    tls: MembersTls,
    dir: TempDir,
}

const NAME: &str = "weir-node";
const LATER: i32 = 3000;

/// Connects two nodes, and returns the results of the connecting and of the accepting side.
async fn meet(from: &Node, to: &Node) -> (Result<u8, String>, Result<u8, String>) {
    let (near, far) = duplex(1 << 16);
    let connects = async {
        let mut stream = from.tls.connect(near).await?;
        stream.write_u8(1).await?;
        stream.read_u8().await
    };
    let accepts = async {
        let mut stream = to.tls.accept(far).await?;
        stream.write_u8(2).await?;
        stream.read_u8().await
    };
    let (near, far) = tokio::join!(connects, accepts);
    let text = |result: std::io::Result<u8>| result.map_err(|error| error.to_string());
    (text(near), text(far))
}

#[tokio::test]
async fn handshake_succeeds_only_between_members() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let member = ours.node(NAME, LATER);
    assert_eq!(meet(&ours.node(NAME, LATER), &member).await, (Ok(2), Ok(1)));
    for (stranger, reason) in [
        (theirs.node(NAME, LATER), "unknownissuer"),
        (ours.node("another-cluster", LATER), "notvalidfor"),
        (ours.node(NAME, 2001), "expired"),
    ] {
        let (near, far) = meet(&stranger, &member).await;
        let reasons = format!("{near:?} {far:?}").to_lowercase().replace(' ', "");
        assert!(near.is_err() && far.is_err() && reasons.contains(reason), "{reasons}");
        let (near, far) = meet(&member, &stranger).await;
        let reasons = format!("{near:?} {far:?}").to_lowercase().replace(' ', "");
        assert!(near.is_err() && far.is_err() && reasons.contains(reason), "{reasons}");
    }
}

/// The client has no certificate, and keeps its connection open.
#[tokio::test]
async fn refusal_does_not_wait_for_client_to_close() {
    let member = Authority::new().node(NAME, LATER);
    let stranger = ClientFiles {
        authorities: Some(files(&member).authorities),
        ..ClientFiles::default()
    };
    let stranger = TlsConnector::from(Arc::new(stranger.config(&["h2"]).unwrap()));
    let (near, far) = duplex(1 << 16);
    let connects = stranger.connect(NAME.try_into().unwrap(), near);
    let (near, refused) = tokio::join!(connects, timeout(Duration::from_secs(60), member.tls.accept(far)));
    assert!(near.is_ok(), "with TLS 1.3, the stranger learns of it later");
    let reason = refused.unwrap().unwrap_err().to_string();
    assert!(reason.contains("certificate"), "{reason}");
}

#[tokio::test]
async fn ca_rotation_keeps_nodes_connected() {
    let (old, new) = (Authority::new(), Authority::new());
    let nodes = [old.node(NAME, LATER), old.node(NAME, LATER)];
    let both = format!("{}{}", old.pem, new.pem);
    let all_meet = async |step: &str| {
        for (from, to) in [(0, 1), (1, 0)] {
            assert_eq!(meet(&nodes[from], &nodes[to]).await, (Ok(2), Ok(1)), "{step}");
        }
    };
    for node in &nodes {
        std::fs::write(node.dir.path().join("ca.crt"), &both).unwrap();
        node.tls.poll();
        all_meet("both authorities are trusted").await;
    }
    for node in &nodes {
        new.write(node.dir.path(), NAME, LATER);
        std::fs::write(node.dir.path().join("ca.crt"), &both).unwrap();
        node.tls.poll();
        all_meet("certificates of the new authority").await;
    }
    for node in &nodes {
        std::fs::write(node.dir.path().join("ca.crt"), &new.pem).unwrap();
        node.tls.poll();
        all_meet("the old authority is gone").await;
    }
    assert!(meet(&old.node(NAME, LATER), &nodes[0]).await.1.is_err());
}

#[tokio::test]
async fn reload_ignores_broken_files() {
    let ours = Authority::new();
    let (node, other) = (ours.node(NAME, LATER), ours.node(NAME, LATER));
    let path = |name: &str| -> PathBuf { node.dir.path().join(name) };
    let good: Vec<_> = ["node.crt", "node.key", "ca.crt"]
        .map(|name| (path(name), std::fs::read(path(name)).unwrap()))
        .into();
    let another_key = KeyPair::generate().unwrap().serialize_pem();
    for (name, content) in [
        ("node.crt", "no certificate"),
        ("node.key", another_key.as_str()),
        ("node.key", ""),
        (
            "ca.crt",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
        ),
    ] {
        std::fs::write(path(name), content).unwrap();
        node.tls.poll();
        assert_eq!(meet(&node, &other).await, (Ok(2), Ok(1)), "{name}: {content}");
        assert!(MembersTls::open(files(&node), NAME).is_err(), "{name}: {content}");
        for (path, content) in &good {
            std::fs::write(path, content).unwrap();
        }
    }
    std::fs::remove_file(path("node.key")).unwrap();
    node.tls.poll();
    assert_eq!(meet(&node, &other).await, (Ok(2), Ok(1)));
}

/// A server with a node's certificate.
fn server(files: &MemberFiles, client_authorities: Option<&PathBuf>) -> ClientsTls {
    let files = ServerFiles {
        certificate: files.certificate.clone(),
        key: files.key.clone(),
        client_authorities: client_authorities.cloned(),
    };
    ClientsTls::open(files).unwrap()
}

/// Connects to a server by this name. Returns the server's side, after the client has received its tickets.
async fn visit(
    server: &ClientsTls,
    client: &ClientConfig,
    name: &'static str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let near = TcpStream::connect(listener.local_addr()?).await?;
    let connector = TlsConnector::from(Arc::new(client.clone()));
    let connects = async { connector.connect(name.try_into().unwrap(), near).await?.read_u8().await };
    let accepts = async {
        let mut stream = server.accept(listener.accept().await?.0).await?;
        stream.write_u8(1).await.map(|()| stream)
    };
    let (near, far) = tokio::join!(connects, accepts);
    near.and(far)
}

fn trusting(authorities: &Path) -> ClientFiles {
    ClientFiles {
        authorities: Some(authorities.to_owned()),
        ..ClientFiles::default()
    }
}

fn append(path: &Path, pem: &str) {
    std::fs::write(path, std::fs::read_to_string(path).unwrap() + pem).unwrap();
}

fn files(node: &Node) -> MemberFiles {
    MemberFiles {
        certificate: node.dir.path().join("node.crt"),
        key: node.dir.path().join("node.key"),
        authorities: node.dir.path().join("ca.crt"),
    }
}

#[tokio::test]
async fn request_without_tls_gets_400() {
    let dir = tempfile::tempdir().unwrap();
    let files = Authority::new().write(dir.path(), "localhost", LATER);
    let tls = ClientsTls::open(ServerFiles {
        certificate: files.certificate,
        key: files.key,
        client_authorities: None,
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (far, _) = listener.accept().await.unwrap();
    near.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let tls = tls.unwrap();
    let accepted = tokio::spawn(async move { tls.accept(far).await.is_err() });
    let mut response = String::new();
    near.read_to_string(&mut response).await.unwrap();
    drop(near);
    assert!(accepted.await.unwrap());
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 400 ") && head.contains(&format!("Content-Length: {}\r\n", body.len())));
}
