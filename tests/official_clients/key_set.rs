//! JWTs whose keys are at an HTTPS URL, while the keys change and their server comes and goes.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use weir_http::{ConnectionLimits, ShutdownSignal, Trigger};
use weir_test_kit::alarms::{Injected, declare};
use weir_test_kit::certificates::Authority;
use weir_test_kit::paths::scratch;
use weir_test_kit::ports::port;
use weir_test_kit::requests::http;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::within;
use weir_tls::{ClientsTls, ServerFiles};

/// The server reads the keys within this time after a token with an unknown one, and some seconds after a failure.
const PATIENCE: Duration = Duration::from_secs(40);

const OPERATOR: &str = "the operator's token of this test";
const ISSUER: &str = "https://login.example";

/// A key of the login service.
struct Key(KeyPair, &'static str);

impl Key {
    fn new(id: &'static str) -> Self {
        Self(KeyPair::generate_for(&PKCS_ED25519).unwrap(), id)
    }

    fn public(&self) -> Value {
        json!({"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": self.1, "x": BASE64.encode(self.0.public_key_raw())})
    }

    /// A token for reading everything.
    fn token(&self) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let parts = [
            json!({"alg": "EdDSA", "kid": self.1}),
            json!({"iss": ISSUER, "exp": now + 3600, "weir": "read:/"}),
        ];
        let message = parts.map(|part| BASE64.encode(part.to_string())).join(".");
        format!("{message}.{}", BASE64.encode(self.0.sign(message.as_bytes()).unwrap()))
    }
}

/// The login service's web server. Dropping it closes its port.
struct KeyServer {
    /// Where it listens.
    url: String,
    _runtime: Runtime,
    _trigger: Trigger,
}

/// What the web server shows.
type Shown = Arc<Mutex<String>>;

impl KeyServer {
    fn start(port: u16, authority: &Authority, shown: &Shown) -> Self {
        let [certificate, key] = authority.server();
        let files = ServerFiles {
            certificate: certificate.into(),
            key: key.into(),
            client_authorities: None,
        };
        let shown = Arc::clone(shown);
        let keys = get(async move || shown.lock().clone());
        let limits = ConnectionLimits {
            max_connections: 10,
            header_timeout: PATIENCE,
            stall_timeout: PATIENCE,
            drain_timeout: Duration::ZERO,
            tells_address: false,
        };
        let runtime = Runtime::new().unwrap();
        let (trigger, shutdown) = ShutdownSignal::new();
        let port = runtime.block_on(async {
            let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            let tls = ClientsTls::open(files).unwrap();
            let router = Router::new().route("/keys", keys);
            let port = listener.local_addr().unwrap().port();
            tokio::spawn(weir_http::serve(listener, Some(tls), router, shutdown, limits));
            port
        });
        Self {
            url: format!("https://127.0.0.1:{port}/keys"),
            _runtime: runtime,
            _trigger: trigger,
        }
    }
}

fn show(shown: &Shown, keys: &[&Key]) {
    let keys: Vec<Value> = keys.iter().map(|key| key.public()).collect();
    *shown.lock() = json!({ "keys": keys }).to_string();
}

fn status(weir: &Server, key: &Key) -> u16 {
    let client = http().build().unwrap();
    let request = client.get(format!("{}/v1/streams", weir.url));
    request.bearer_auth(key.token()).send().unwrap().status().as_u16()
}

/// Opens a live read. The result says when it has ended.
fn live_read(stream: &str, key: &Key) -> Receiver<()> {
    let client = http().timeout(None).build().unwrap();
    let request = client.get(format!("{stream}?offset=-1&live=sse"));
    let mut response = request.bearer_auth(key.token()).send().unwrap();
    assert_eq!(response.status(), 200);
    let (end, ended) = mpsc::channel();
    thread::spawn(move || {
        let _ = std::io::copy(&mut response, &mut std::io::sink());
        let _ = end.send(());
    });
    ended
}

#[test]
fn jwt_validation_follows_key_set_url() {
    let (ours, theirs, directory) = (Authority::generate(), Authority::generate(), scratch());
    let [first, second, third, fourth, foreign] = ["1", "2", "3", "4", "5"].map(Key::new);
    let port = port();
    let (url, ca) = (format!("https://127.0.0.1:{port}/keys"), ours.text("ca.crt"));
    let shown = Shown::default();
    show(&shown, &[&first]);
    let server = KeyServer::start(port, &ours, &shown);
    let operator = directory.path().join("token");
    std::fs::write(&operator, OPERATOR).unwrap();
    let flags = [
        ["--auth", "on"],
        ["--auth-token-file", operator.to_str().unwrap()],
        ["--sse-max-duration", "1h"],
        ["--auth-jwks", &url],
        ["--auth-jwks-ca", &ca],
        ["--auth-jwt-issuer", ISSUER],
    ];
    let mut weir = Server::start_with(Storage::Redb, &flags.concat());
    // From the first request on.
    assert_eq!((status(&weir, &first), status(&weir, &second)), (200, 401));

    show(&shown, &[&first, &second]);
    within(PATIENCE, "the second key is known", || status(&weir, &second) == 200);
    assert_eq!(status(&weir, &first), 200);

    // A live read ends with the key that its login rests on, and another one goes on.
    let stream = weir.stream_url("live");
    let create = http().build().unwrap().put(&stream).bearer_auth(OPERATOR);
    assert_eq!(create.send().unwrap().status(), 201);
    let [ended, goes_on] = [&first, &second].map(|key| live_read(&stream, key));
    show(&shown, &[&second, &third]);
    within(PATIENCE, "the third key is known", || status(&weir, &third) == 200);
    ended.recv_timeout(PATIENCE).unwrap();
    assert!(goes_on.try_recv().is_err());

    declare(Injected::Fault);
    // The server is away, then there is another one with a certificate of another CA.
    drop(server);
    let fails = |why: &str| {
        within(PATIENCE, why, || {
            assert_eq!((status(&weir, &second), status(&weir, &foreign)), (200, 401));
            let log = weir.log();
            let mut lines = log.lines().filter(|line| line.contains("auth_jwks cannot be used"));
            lines.any(|line| line.contains(why))
        });
    };
    fails("Connection refused");
    show(&shown, &[&foreign]);
    let server = KeyServer::start(port, &theirs, &shown);
    fails("UnknownIssuer");
    drop(server);

    // A server that starts without the keys finds them later.
    weir.stop();
    weir.restart();
    assert_eq!(status(&weir, &second), 401);
    show(&shown, &[&second, &fourth]);
    let _server = KeyServer::start(port, &ours, &shown);
    within(PATIENCE, "the fourth key is known", || status(&weir, &fourth) == 200);
    assert_eq!((status(&weir, &second), status(&weir, &first)), (200, 401));
}

/// Sends everyone who asks to another address, without TLS.
fn redirect(to: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    thread::spawn(move || {
        for connection in listener.incoming() {
            let mut connection = connection.unwrap();
            let mut request = [0; 4096];
            let _ = connection.read(&mut request);
            // As the firewalls of some providers do.
            if !String::from_utf8_lossy(&request).contains("user-agent: weir/") {
                continue;
            }
            let head =
                format!("HTTP/1.1 302 Found\r\nlocation: {to}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
            let _ = connection.write_all(head.as_bytes());
        }
    });
    url
}

#[test]
fn key_set_url_may_redirect_from_http_to_https() {
    let (authority, key, shown) = (Authority::generate(), Key::new("1"), Shown::default());
    show(&shown, &[&key]);
    let server = KeyServer::start(0, &authority, &shown);
    let (url, ca) = (redirect(server.url.clone()), authority.text("ca.crt"));
    let flags = ["--auth-jwks", &url, "--auth-jwks-ca", &ca, "--auth-jwt-issuer", ISSUER];
    let weir = Server::start_with(Storage::Memory, &flags);
    assert_eq!(status(&weir, &key), 200, "{}", weir.log());
}
