//! TLS of the commands that connect to a server.

use std::io;
use std::path::PathBuf;

use clap::Args;
use tokio_rustls::rustls::ClientConfig;
use weir_auth::secret::{HIDDEN, is_given_for_path};
use weir_server::config::Config;
use weir_tls::{ClientFiles, TlsError};

use crate::client::SERVER_HEADING;

/// The flags for `https://` addresses. An empty variable counts as absent.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct TrustArgs {
    /// For https:// addresses: the CAs to trust, in PEM; by default those that this system trusts
    #[arg(
        long = "ca",
        id = "tls_ca",
        global = true,
        help_heading = SERVER_HEADING,
        env = "WEIR_CA",
        hide_env_values = true,
        value_name = "FILE"
    )]
    ca: Option<String>,
    /// A client certificate, in PEM, for servers that require one
    #[arg(
        long = "cert",
        id = "tls_cert",
        global = true,
        help_heading = SERVER_HEADING,
        env = "WEIR_CERT",
        hide_env_values = true,
        value_name = "FILE"
    )]
    cert: Option<String>,
    /// The private key of the certificate, in PEM
    #[arg(
        long = "key",
        id = "tls_key",
        global = true,
        help_heading = SERVER_HEADING,
        env = "WEIR_KEY",
        hide_env_values = true,
        value_name = "FILE"
    )]
    key: Option<String>,
}

impl TrustArgs {
    /// The files for a second server, which has separate flags.
    pub(crate) fn new(ca: Option<String>, cert: Option<String>, key: Option<String>) -> Self {
        Self { ca, cert, key }
    }

    /// The configuration of connections that offer these protocols.
    ///
    /// # Errors
    /// When the files cannot be used.
    pub(crate) fn config(&self, protocols: &[&str]) -> Result<ClientConfig, TlsError> {
        let file = |path: &Option<String>| path.as_deref().filter(|path| !path.is_empty()).map(PathBuf::from);
        let mut files = [&self.ca, &self.cert, &self.key].into_iter().filter_map(file);
        if files.any(|path| is_given_for_path(&path)) {
            return Err(TlsError::Unreadable {
                path: HIDDEN.into(),
                cause: io::Error::other("give the path of a certificate or a key, not its content"),
            });
        }
        let identity = match (file(&self.cert), file(&self.key)) {
            (None, None) => None,
            // Without one of the two, the error names the missing file.
            (cert, key) => Some((cert.unwrap_or_default(), key.unwrap_or_default())),
        };
        let authorities = file(&self.ca);
        // On a server's machine, commands use addresses such as localhost, which a public certificate cannot have.
        let pinned = Config::of_local_server().and_then(|config| config.tls_cert);
        let files = ClientFiles {
            authorities,
            identity,
            pinned,
        };
        files.config(protocols)
    }
}
