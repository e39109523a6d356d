//! Server-side TLS for the client port and the admin port.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::authorities::Authorities;
use crate::certificate::Role;
use crate::error::TlsError;
use crate::identity::Identity;
use crate::members::begins_tls;
use crate::reload::{Loaded, Reloading};
use crate::{handshake, provider};

/// The files of a server, in PEM.
#[derive(Debug, Clone)]
pub struct ServerFiles {
    /// Its certificate, followed by any intermediates.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The CAs of clients. If set, a client needs a certificate.
    pub client_authorities: Option<PathBuf>,
}

/// Accepts connections from clients.
#[derive(Clone)]
pub struct ClientsTls(Arc<Reloading<Server>>);

struct Server {
    files: ServerFiles,
    identity: Identity,
    authorities: Option<Authorities>,
    config: Arc<ServerConfig>,
}

/// The response to a request without TLS.
const NOT_ENCRYPTED: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\
    Content-Length: 48\r\nConnection: close\r\n\r\nThis port speaks HTTPS: use an https:// address\n";

impl ClientsTls {
    /// Loads the files, and watches them for changes. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// When they cannot be used.
    pub fn open(files: ServerFiles) -> Result<Self, TlsError> {
        let mut paths = vec![files.certificate.clone(), files.key.clone()];
        paths.extend(files.client_authorities.clone());
        Reloading::open("clients", paths, move |contents| load(&files, contents)).map(Self)
    }

    /// Does the handshake. HTTP/2 and HTTP/1.1 are negotiated by ALPN. The caller sets a deadline.
    ///
    /// # Errors
    /// If the client does not use TLS, rejects the certificate, or disconnects.
    pub async fn accept(&self, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        if begins_tls(&stream).await? {
            return handshake::accept(Arc::clone(&self.0.current().config), stream).await;
        }
        stream.write_all(NOT_ENCRYPTED).await?;
        handshake::drain_and_close(stream).await;
        Err(io::Error::new(io::ErrorKind::InvalidData, "a request without TLS"))
    }

    /// Completes, with the reason, when the client's certificate has expired or its CA is no longer trusted. The caller then
    /// closes the connection. Never completes where clients need no certificate.
    pub fn distrusted(&self, stream: &TlsStream<TcpStream>) -> impl Future<Output = String> + Send + use<> {
        self.0.distrusted(stream.get_ref().1, Role::Client)
    }

    /// Polls the files now, and returns their problem, if any.
    #[cfg(test)]
    pub(crate) fn poll(&self) -> Option<String> {
        self.0.poll()
    }
}

impl Loaded for Server {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn authorities(&self) -> Option<&Authorities> {
        self.authorities.as_ref()
    }

    fn expiry(&self) -> u64 {
        self.identity
            .expiry()
            .min(self.authorities().map_or(u64::MAX, Authorities::expiry))
    }

    fn check(&self, previous: Option<&Self>, now: UnixTime) -> Result<(), TlsError> {
        if let Some(path) = &self.files.client_authorities
            && let Some(authorities) = self.authorities()
        {
            authorities.check(now).map_err(|defect| TlsError::unfit(path, defect))?;
        }
        let unfit = |defect| TlsError::unfit(&self.files.certificate, defect);
        self.identity.check(Role::Server, now).map_err(unfit)?;
        if let Some(previous) = previous {
            self.identity.check_replaces(&previous.identity).map_err(unfit)?;
        }
        Ok(())
    }
}

fn load(files: &ServerFiles, contents: &[Vec<u8>]) -> Result<Server, TlsError> {
    let unfit = |cause| TlsError::unfit(&files.certificate, cause);
    let [certificate, key, authorities @ ..] = contents else {
        return Err(TlsError::NoCertificate(files.certificate.clone()));
    };
    let identity = Identity::parse(&files.certificate, certificate, &files.key, key)?;
    let builder = ServerConfig::builder_with_provider(provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(unfit)?;
    let (builder, authorities) = match (&files.client_authorities, authorities) {
        (Some(path), [pem]) => {
            let authorities = Authorities::parse(path, pem)?;
            (
                builder.with_client_cert_verifier(authorities.client_verifier(path)?),
                Some(authorities),
            )
        }
        _ => (builder.with_no_client_auth(), None),
    };
    let mut config = builder.with_cert_resolver(identity.resolver());
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    if authorities.is_some() {
        handshake::disable_resumption(&mut config);
    } else {
        // Session tickets let returning clients skip most of the handshake, without state on the server.
        config.ticketer = rustls::crypto::ring::Ticketer::new().map_err(unfit)?;
    }
    Ok(Server {
        files: files.clone(),
        identity,
        authorities,
        config: Arc::new(config),
    })
}
