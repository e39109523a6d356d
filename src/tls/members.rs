//! Mutual TLS between nodes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, TlsStream, client, server};
use webpki::EndEntityCert;

use crate::authorities::Authorities;
use crate::certificate::Role;
use crate::error::{Defect, TlsError};
use crate::identity::Identity;
use crate::member_verifier::MemberVerifier;
use crate::reload::{Loaded, Reloading};
use crate::{handshake, provider};

/// The files of a node, in PEM.
#[derive(Debug, Clone)]
pub struct MemberFiles {
    /// Its certificate, followed by any intermediates. It must allow both server and client authentication.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The cluster's CAs. There are several while the cluster moves from one to the next.
    pub authorities: PathBuf,
}

struct Configs {
    files: MemberFiles,
    name: ServerName<'static>,
    identity: Identity,
    authorities: Authorities,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

/// Opens and accepts connections between members of a cluster.
#[derive(Clone)]
pub struct MembersTls {
    configs: Arc<Reloading<Configs>>,
    name: ServerName<'static>,
}

impl PartialEq for MembersTls {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl MembersTls {
    /// Loads the files, and watches them for changes. Members are the nodes whose certificates have `name`. Must be
    /// called within a Tokio runtime.
    ///
    /// # Errors
    /// When the files or the name cannot be used.
    pub fn open(files: MemberFiles, name: &str) -> Result<Self, TlsError> {
        let name = ServerName::try_from(name.to_owned()).map_err(|cause| TlsError::unfit(Path::new(name), cause))?;
        let paths = vec![files.certificate.clone(), files.key.clone(), files.authorities.clone()];
        let member_name = name.clone();
        let configs = Reloading::open("nodes", paths, move |contents| load(&files, &member_name, contents))?;
        Ok(Self { configs, name })
    }

    /// Like [`MembersTls::open`], from a certificate, a key and CAs in memory, which never change.
    ///
    /// # Errors
    /// When they or the name cannot be used.
    pub fn fixed(contents: &[Vec<u8>; 3], name: &str) -> Result<Self, TlsError> {
        let name = ServerName::try_from(name.to_owned()).map_err(|cause| TlsError::unfit(Path::new(name), cause))?;
        let [certificate, key, authorities] = ["certificate", "key", "CAs"].map(PathBuf::from);
        let files = MemberFiles {
            certificate,
            key,
            authorities,
        };
        let configs = Reloading::fixed(load(&files, &name, contents)?);
        Ok(Self { configs, name })
    }

    /// Polls the files now, and returns their problem, if any.
    #[cfg(test)]
    pub(crate) fn poll(&self) -> Option<String> {
        self.configs.poll()
    }

    /// Does the handshake as the node that connects. The caller sets a deadline.
    ///
    /// # Errors
    /// If the peer is not a member. If it rejects this node, the first read fails instead.
    pub async fn connect<IO: AsyncRead + AsyncWrite + Unpin>(&self, io: IO) -> io::Result<client::TlsStream<IO>> {
        let config = Arc::clone(&self.configs.current().client);
        TlsConnector::from(config).connect(self.name.clone(), io).await
    }

    /// Does the handshake as the node that accepts the connection. The caller sets a deadline.
    ///
    /// # Errors
    /// If the peer is not a member.
    pub async fn accept<IO: AsyncRead + AsyncWrite + Unpin>(&self, io: IO) -> io::Result<server::TlsStream<IO>> {
        let config = Arc::clone(&self.configs.current().server);
        handshake::accept(config, io).await
    }

    /// Like [`MembersTls::accept`], with the one of `all` whose name the peer asks for, or else with the first. Returns which.
    ///
    /// # Errors
    /// If the peer is not a member.
    pub async fn accept_any(all: &[Self], stream: TcpStream) -> io::Result<(&Self, server::TlsStream<TcpStream>)> {
        let first = all.first().ok_or(io::ErrorKind::PermissionDenied)?;
        let start = handshake::read_hello(stream).await?;
        let hello = start.client_hello();
        let is_named = |tls: &&Self| hello.server_name() == Some(&tls.name.to_str());
        let tls = all.iter().find(is_named).unwrap_or(first);
        let config = Arc::clone(&tls.configs.current().server);
        Ok((tls, handshake::finish(start.into_stream(config)).await?))
    }

    /// Completes, with the reason, when the other node's certificate has expired or its CA is no longer trusted. The caller
    /// then closes the connection.
    pub fn distrusted(&self, stream: &TlsStream<TcpStream>) -> impl Future<Output = String> + Send + use<> {
        let role = match stream {
            TlsStream::Client(_) => Role::Server,
            TlsStream::Server(_) => Role::Client,
        };
        self.configs.distrusted(stream.get_ref().1, role)
    }
}

impl Configs {
    /// Verifies this node's certificate as the other nodes will.
    fn check_membership(&self, now: UnixTime) -> Result<(), Defect> {
        for role in [Role::Server, Role::Client] {
            self.identity.leaf().check(role, now)?;
            self.authorities.verify(self.identity.chain(), role, now)?;
        }
        let leaf = EndEntityCert::try_from(&self.identity.leaf().der)?;
        leaf.verify_is_valid_for_subject_name(&self.name)
            .map_err(|_| Defect::NotAMember(self.name.to_str().into_owned()))
    }
}

impl Loaded for Configs {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn authorities(&self) -> Option<&Authorities> {
        Some(&self.authorities)
    }

    fn expiry(&self) -> u64 {
        let verified = self
            .authorities
            .verify(self.identity.chain(), Role::Server, UnixTime::now());
        verified.unwrap_or_else(|_| self.identity.expiry().min(self.authorities.expiry()))
    }

    fn check(&self, _: Option<&Self>, now: UnixTime) -> Result<(), TlsError> {
        let MemberFiles {
            certificate,
            authorities,
            ..
        } = &self.files;
        self.authorities
            .check(now)
            .map_err(|defect| TlsError::unfit(authorities, defect))?;
        self.check_membership(now).map_err(|defect| match defect {
            Defect::Verification(_) => TlsError::unfit(
                certificate,
                format!("when checked against {}, {defect}", authorities.display()),
            ),
            defect => TlsError::unfit(certificate, defect),
        })
    }
}

/// Whether a handshake has failed because the other side presented a certificate that is not trusted.
#[must_use]
pub fn is_certificate_error(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}

/// The first byte of every TLS connection. HTTP/2 without TLS begins with a letter.
const TLS_HANDSHAKE_BYTE: u8 = 22;

/// Whether a connection begins with TLS. Waits for the first byte, and leaves it to the next read. The caller sets a
/// deadline.
///
/// # Errors
/// When the connection breaks.
pub async fn begins_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first[0] == TLS_HANDSHAKE_BYTE)
}

fn load(files: &MemberFiles, name: &ServerName<'static>, contents: &[Vec<u8>]) -> Result<Configs, TlsError> {
    let unfit = |cause| TlsError::unfit(&files.certificate, cause);
    let [certificate, key, authorities] = contents else {
        return Err(TlsError::NoCertificate(files.certificate.clone()));
    };
    let identity = Identity::parse(&files.certificate, certificate, &files.key, key)?;
    let authorities = Authorities::parse(&files.authorities, authorities)?;
    let verifier = Arc::new(MemberVerifier {
        by_authority: authorities.client_verifier(&files.authorities)?,
        name: name.clone(),
    });
    let versions = &[&rustls::version::TLS13];
    let server = ServerConfig::builder_with_provider(provider());
    let server = server.with_protocol_versions(versions).map_err(unfit)?;
    let server = server.with_client_cert_verifier(verifier);
    let mut server = server.with_cert_resolver(identity.resolver());
    handshake::disable_resumption(&mut server);
    let client = ClientConfig::builder_with_provider(provider());
    let client = client.with_protocol_versions(versions).map_err(unfit)?;
    let client = client.with_root_certificates(Arc::clone(&authorities.store));
    let mut client = client.with_client_cert_resolver(identity.resolver());
    client.resumption = Resumption::disabled();
    server.alpn_protocols = vec![b"h2".to_vec()];
    client.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Configs {
        files: files.clone(),
        name: name.clone(),
        identity,
        authorities,
        server: Arc::new(server),
        client: Arc::new(client),
    })
}
