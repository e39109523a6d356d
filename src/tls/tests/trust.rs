//! Whom each side trusts, and for how long.

use std::fs;
use std::pin::pin;
use std::time::SystemTime;

use rustls::HandshakeKind;

use super::*;

const DISTRUST_TIMEOUT: Duration = Duration::from_secs(60);

fn client(server: &MemberFiles, own: MemberFiles) -> ClientConfig {
    let files = ClientFiles {
        identity: Some((own.certificate, own.key)),
        ..trusting(&server.authorities)
    };
    files.config(&[]).unwrap()
}

#[tokio::test]
async fn expired_client_is_disconnected_and_cannot_resume() {
    let (ours, dir) = (Authority::new(), tempfile::tempdir().unwrap());
    let node = ours.node(NAME, LATER);
    let files = files(&node);
    let server = server(&files, Some(&files.authorities));
    // A slow machine needs a longer validity for the first handshake.
    for seconds in [1, 5, 30] {
        let end = SystemTime::now() + Duration::from_secs(seconds);
        let client = client(
            &files,
            ours.write_with(dir.path(), "ann", |params| params.not_after = end.into()),
        );
        let Ok(stream) = visit(&server, &client, NAME).await else {
            continue;
        };
        let reason = timeout(DISTRUST_TIMEOUT, server.distrusted(&stream)).await.unwrap();
        assert!(reason.contains("expired") && SystemTime::now() >= end, "{reason}");
        let refused = visit(&server, &client, NAME).await.unwrap_err();
        assert!(refused.to_string().contains("CertificateExpired"), "{refused}");
        return;
    }
    panic!("a valid certificate was refused");
}

#[tokio::test]
async fn sessions_without_client_certificates_are_resumed() {
    let node = Authority::new().node(NAME, LATER);
    let server = server(&files(&node), None);
    let client = trusting(&files(&node).authorities).config(&[]).unwrap();
    for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
        let stream = visit(&server, &client, NAME).await.unwrap();
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(kind));
    }
}

#[tokio::test]
async fn connection_ends_when_ca_file_is_removed() {
    let (old, new, bundle) = (Authority::new(), Authority::new(), tempfile::tempdir().unwrap());
    let (node, ann) = (new.node(NAME, LATER), old.node("ann", LATER));
    let path = |name| bundle.path().join(name);
    fs::write(path("old.crt"), &old.pem).unwrap();
    let server = server(&files(&node), Some(&bundle.path().to_owned()));
    let stream = visit(&server, &client(&files(&node), files(&ann)), NAME).await.unwrap();
    let mut distrusted = pin!(server.distrusted(&stream));
    fs::write(path("new.crt"), &new.pem).unwrap();
    assert_eq!(server.poll(), None);
    assert!(timeout(Duration::ZERO, &mut distrusted).await.is_err());
    fs::rename(path("old.crt"), path(".old.crt")).unwrap();
    assert_eq!(server.poll(), None);
    assert!(
        timeout(DISTRUST_TIMEOUT, distrusted)
            .await
            .unwrap()
            .contains("UnknownIssuer")
    );
    fs::copy(files(&ann).certificate, path("new.crt")).unwrap();
    assert!(server.poll().unwrap().contains("no CA"));
}

#[tokio::test]
async fn server_is_trusted_by_listed_or_pinned_certificate() {
    let stranger = Authority::new().node(NAME, LATER);
    let (other, dir) = (files(&stranger), tempfile::tempdir().unwrap());
    for (year, is_valid) in [(LATER, true), (2001, false)] {
        let own = Authority::new().write_with(dir.path(), "public.example", |params| {
            // As `openssl req -x509` marks it.
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_after = date_time_ymd(year, 1, 1);
        });
        let server = server(&own, None);
        for (authorities, pinned, name, is_trusted) in [
            (&own.certificate, None, "public.example", is_valid),
            (&own.certificate, None, "localhost", false),
            (&other.authorities, Some(&*own.certificate), "localhost", is_valid),
            (&other.authorities, Some(&*other.certificate), "public.example", false),
        ] {
            let files = ClientFiles {
                pinned: pinned.map(Path::to_owned),
                ..trusting(authorities)
            };
            let client = files.config(&[]).unwrap();
            assert_eq!(
                visit(&server, &client, name).await.is_ok(),
                is_trusted,
                "{year} {pinned:?} {name}"
            );
        }
    }
}
