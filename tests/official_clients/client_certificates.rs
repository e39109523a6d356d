//! A server that wants a certificate of its clients and operators, and whom it refuses.

use weir_test_kit::certificates::Authority;
use weir_test_kit::process::{command, program};
use weir_test_kit::server::{Server, Storage};

/// Somebody's certificate and its key.
type Identity = Option<[String; 2]>;

fn identity(authority: &Authority, name: &str) -> Identity {
    Some(["crt", "key"].map(|extension| authority.text(&format!("{name}.{extension}"))))
}

/// The status that curl gets, or what it says instead.
fn curl(ca: &str, identity: &Identity, url: &str) -> Result<String, String> {
    let mut command = command("curl");
    command.args(["-sS", "-o", "/dev/null", "-w", "%{http_code}", "--cacert", ca, url]);
    if let Some([certificate, key]) = identity {
        command.args(["--cert", certificate, "--key", key]);
    }
    let output = command.output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stderr)),
    }
}

/// The exit code of `weir stream list`, and what it says on stderr.
fn list(weir: &Server, ca: &str, identity: &Identity) -> (Option<i32>, String) {
    let mut command = program();
    command.args(["stream", "list", "--url", &weir.url, "--ca", ca]);
    if let Some([certificate, key]) = identity {
        command.args(["--cert", certificate, "--key", key]);
    }
    let output = command.output().unwrap();
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[test]
fn client_certificate_must_come_from_trusted_ca() {
    let (ours, theirs) = (Authority::generate(), Authority::generate());
    let [certificate, key] = ours.server();
    let ca = ours.text("ca.crt");
    let tls = ["--tls-cert", &certificate, "--tls-key", &key, "--tls-client-ca", &ca];
    let weir = Server::start_with(Storage::Memory, &tls);
    ours.make(&["client", "ann"]);
    theirs.make(&["client", "eve"]);
    ours.make_expired("old", "old");
    let places = [
        format!("{}/v1/streams", weir.url),
        format!("{}/v1/cluster", weir.admin_url),
        format!("{}/livez", weir.admin_url),
    ];
    let ann = identity(&ours, "ann");
    for (who, identity, reason) in [
        ("without a certificate", None, "CertificateRequired"),
        ("of another CA", identity(&theirs, "eve"), "UnknownCA"),
        (
            "with an expired certificate",
            identity(&ours, "old"),
            "CertificateExpired",
        ),
    ] {
        for url in &places {
            let refused = curl(&ca, &identity, url).unwrap_err();
            assert!(refused.contains("alert"), "{who} at {url}: {refused}");
            assert_eq!(curl(&ca, &ann, url), Ok("200".to_owned()), "after one {who} at {url}");
        }
        let (code, said) = list(&weir, &ca, &identity);
        assert_eq!(code, Some(3), "{who}: {said}");
        assert!(said.contains(reason), "{who}: {said}");
    }
    assert_eq!(list(&weir, &ca, &ann).0, Some(0));
}
