//! Which files take effect.

use std::fs;
use std::time::SystemTime;

use rcgen::{KeyUsagePurpose, SanType};
use rustls::pki_types::UnixTime;

use super::*;
use crate::authorities::Authorities;
use crate::certificate::Role;
use crate::identity::Identity;
use crate::pem;

type Change = fn(&mut CertificateParams);

const EXPIRED: Change = |params| params.not_after = date_time_ymd(2001, 1, 1);
const EARLY: Change = |params| params.not_before = date_time_ymd(2999, 1, 1);
const CLIENT_ONLY: Change = |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
const SERVER_ONLY: Change = |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
const RENAMED: Change = |params| params.subject_alt_names = vec![SanType::DnsName("other".try_into().unwrap())];
const NAMELESS: Change = |params| params.subject_alt_names.clear();

#[track_caller]
fn assert_names(problem: Option<String>, reason: &str) {
    assert!(
        problem.as_ref().is_some_and(|text| text.contains(reason)),
        "{reason}: {problem:?}"
    );
}

#[tokio::test]
async fn reload_skips_certificate_members_would_refuse() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let (node, other) = (ours.node(NAME, LATER), ours.node(NAME, LATER));
    for (issuer, change, reason) in [
        (&ours, EXPIRED, "has expired"),
        (&ours, EARLY, "not valid yet"),
        (&ours, CLIENT_ONLY, "serverAuth"),
        (&ours, SERVER_ONLY, "clientAuth"),
        (&ours, RENAMED, "lacks the name weir-node"),
        (
            &ours,
            |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
            "CA:TRUE",
        ),
        (&theirs, |_| (), "not from a trusted"),
    ] {
        fs::write(issuer.write_with(node.dir.path(), NAME, change).authorities, &ours.pem).unwrap();
        assert_names(node.tls.poll(), reason);
        assert_eq!(meet(&node, &other).await, (Ok(2), Ok(1)), "{reason}");
        assert_eq!(meet(&other, &node).await, (Ok(2), Ok(1)), "{reason}");
    }
    // An expired CA that nothing depends on does no harm.
    append(
        &ours.write(node.dir.path(), NAME, LATER).authorities,
        &Authority::below(None, 2001).pem,
    );
    assert_eq!(node.tls.poll(), None);
}

#[tokio::test]
async fn reload_skips_certificate_clients_would_refuse() {
    let (root, dir) = (Authority::new(), tempfile::tempdir().unwrap());
    let [issuer, next, expired] = [LATER, LATER, 2001].map(|year| Authority::below(Some(&root), year));
    let client = trusting(&root.write(dir.path(), NAME, LATER).authorities)
        .config(&[])
        .unwrap();
    let files = issuer.write(dir.path(), NAME, LATER);
    append(&files.certificate, &issuer.pem);
    let server = server(&files, None);
    for (signer, change, chain, reason) in [
        (&issuer, EXPIRED, issuer.pem.as_str(), "has expired"),
        (&issuer, EARLY, &issuer.pem, "not valid yet"),
        (&issuer, CLIENT_ONLY, &issuer.pem, "serverAuth"),
        (&issuer, RENAMED, &issuer.pem, "previous certificate's names"),
        (&issuer, NAMELESS, &issuer.pem, "subjectAltName"),
        (
            &issuer,
            |params| params.key_usages = vec![KeyUsagePurpose::KeyAgreement],
            &issuer.pem,
            "digitalSignature",
        ),
        (&issuer, SERVER_ONLY, "", "full chain"),
        (&next, SERVER_ONLY, &issuer.pem, "full chain"),
        (&expired, SERVER_ONLY, &expired.pem, "has expired"),
    ] {
        append(&signer.write_with(dir.path(), NAME, change).certificate, chain);
        assert_names(server.poll(), reason);
        visit(&server, &client, NAME).await.expect(reason);
    }
    let unordered = [&*root.pem, &expired.pem, &next.pem].concat();
    append(&next.write_with(dir.path(), NAME, SERVER_ONLY).certificate, &unordered);
    assert_eq!(server.poll(), None);
    visit(&server, &client, NAME).await.unwrap();
}

#[tokio::test]
async fn reload_applies_certificate_once_valid() {
    let ours = Authority::new();
    let node = ours.node(NAME, 2001);
    assert_names(node.tls.poll(), "has expired");
    let delay = Duration::from_secs(2);
    ours.write_with(node.dir.path(), NAME, |params| {
        params.not_before = (SystemTime::now() + delay).into()
    });
    node.tls.poll();
    tokio::time::sleep(delay).await;
    assert_eq!(node.tls.poll(), None);
    assert_eq!(meet(&node, &ours.node(NAME, LATER)).await, (Ok(2), Ok(1)));
}

fn identity(files: &MemberFiles) -> Result<Identity, crate::TlsError> {
    Identity::parse(
        &files.certificate,
        &pem::read(&files.certificate)?,
        &files.key,
        &pem::read(&files.key)?,
    )
}

#[test]
fn chain_expires_with_earliest_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let end_of = |year| date_time_ymd(year, 12, 31).unix_timestamp().unsigned_abs();
    for (root_year, verified) in [(LATER, Some(2500)), (2400, Some(2400)), (2001, None)] {
        let root = Authority::below(None, root_year);
        let issuer = Authority::below(Some(&root), 2500);
        let files = issuer.write(dir.path(), NAME, LATER);
        append(&files.certificate, &issuer.pem);
        let identity = identity(&files).unwrap();
        assert_eq!(identity.expiry(), end_of(2500));
        let trusted = Authorities::parse(&files.authorities, root.pem.as_bytes()).unwrap();
        assert_eq!(
            trusted.verify(identity.chain(), Role::Client, UnixTime::now()).ok(),
            verified.map(end_of)
        );
    }
}

#[test]
fn pem_accepts_editor_encodings_and_white_space() {
    let forms: [fn(&str) -> Vec<u8>; 6] = [
        |text| format!("\u{feff}{text}").into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', " \n    ").into(),
        |text| text.trim_end().into(),
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_be_bytes)
                .collect()
        },
    ];
    let (certificate, key, path) = (Authority::new().pem, KeyPair::generate().unwrap(), Path::new("file"));
    for form in forms {
        assert_eq!(pem::certificates(path, &form(&certificate).repeat(2)).unwrap().len(), 2);
        assert_eq!(
            pem::key(path, &form(&key.serialize_pem())).unwrap().secret_der(),
            key.serialize_der()
        );
        assert_eq!(crate::purpose(&form(&certificate)), Some(crate::Purpose::Authority));
    }
}

/// Made for this test with `openssl ecparam -genkey -name secp521r1`.
const P521_KEY: &str = "\
-----BEGIN EC PARAMETERS-----
BgUrgQQAIw==
-----END EC PARAMETERS-----
-----BEGIN EC PRIVATE KEY-----
MIHcAgEBBEIAxv8abVg9w0/l8hGLUp0WZvJYj438GZIwicCytyi3pEyLAOHM8F24
iyuDeAT4l9htEJkoqPRswvFMLjiFxLcCdiOgBwYFK4EEACOhgYkDgYYABAAGkxWs
g6DFMH+GeOKf/lGsfMGlZgUByiwYYw4zaHoA8dbFZP9CumeAjDeYD0FS317nQJwE
rxET/MJ2tx8ChhALiQGF3KXFEvlVJVanXgytcXFjvXzU2ckEKpchogtloBpr6InW
68JWDB0p4UhB8uKANZM1Km7UBEdYJq9vLFk4MoyUGQ==
-----END EC PRIVATE KEY-----
";

#[test]
fn parse_error_names_faulty_file() {
    let dir = tempfile::tempdir().unwrap();
    let files = Authority::new().write(dir.path(), NAME, LATER);
    for (key, reason) in [
        (Vec::from(P521_KEY), "node.key cannot be used: its type of key"),
        (
            KeyPair::generate().unwrap().serialize_pem().into(),
            "does not belong to the key",
        ),
    ] {
        fs::write(&files.key, key).unwrap();
        assert_names(identity(&files).err().map(|error| error.to_string()), reason);
    }
}
