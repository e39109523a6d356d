//! Who may call a node, as it follows from its settings. What is configured is required.

use serde::Deserialize;
use thiserror::Error;
use weir_auth::jwt::GrantTemplate;
use weir_http::Callers;
use weir_http::callers::{host_of, is_loopback_host};

use super::{Config, Mode};

/// The setting `auth`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Auth {
    Auto,
    Off,
    On,
}

/// The setting `peer_tls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PeerTls {
    Auto,
    Off,
    #[serde(alias = "use")]
    Accept,
    Require,
}

/// The part that certificates from `peer_tls_ca` play between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerCertificates {
    Unused,
    /// They are one way in, besides those that a node without them has.
    Optional,
    /// They are the only way in.
    Required,
}

/// Settings that contradict each other, or that would not protect the node as they seem to.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum AccessError {
    /// A TLS file is missing, although others are set.
    #[error("{0} must name a file, because {1}")]
    MissingFile(&'static str, &'static str),
    /// Nobody could even create a token.
    #[error("{0} is set, but no credentials are configured: set auth_token_file, auth_jwt_secret_file or auth_jwks")]
    NoCredentials(&'static str),
    /// The credentials would be ignored.
    #[error("auth is off, but {0} is set: remove `auth` to turn authentication on, or remove {0}")]
    IgnoredCredentials(&'static str),
    /// Providers sign for all their tenants with the same keys.
    #[error(
        "auth_jwks needs auth_jwt_issuer, because a provider may sign other customers' JWTs with the same keys: set it \
         to the claim `iss` of your JWTs"
    )]
    NoIssuer,
    /// A claim other than the subject could name a subject's folder.
    #[error(
        "auth_jwt_grants: '{1}' can reach the streams that '{0}' gives to one user. Give each claim a folder of its own, \
         as in all:users/{{sub}} and read:teams/{{groups}}"
    )]
    SharedFolder(String, String),
    /// The node would refuse the other nodes, which are on other machines.
    #[error(
        "this node has no authentication, so it would refuse the nodes on other machines. Generate a token with \
         `openssl rand -hex 32`, and give it to every node in auth_token_file. Or set auth = \"off\" to let everybody \
         who reaches the ports do everything"
    )]
    RemotePeers,
    /// The node could not tell the other nodes from strangers.
    #[error(
        "with authentication, nodes must prove that they are members. Generate a token with `openssl rand -hex 32`, and \
         give it to every node in auth_token_file"
    )]
    NoProof,
}

impl Config {
    /// Whom this node serves.
    pub fn callers(&self) -> Callers {
        match self.auth {
            Auth::Off => Callers::Anybody,
            Auth::Auto if self.first_auth_key().is_none() => Callers::Local,
            Auth::Auto | Auth::On => Callers::Authenticated,
        }
    }

    pub(crate) fn peer_certificates(&self) -> PeerCertificates {
        let files = [&self.peer_tls_cert, &self.peer_tls_key, &self.peer_tls_ca];
        match self.peer_tls {
            PeerTls::Auto if files.iter().all(|file| file.is_none()) => PeerCertificates::Unused,
            PeerTls::Off => PeerCertificates::Unused,
            PeerTls::Accept => PeerCertificates::Optional,
            PeerTls::Auto | PeerTls::Require => PeerCertificates::Required,
        }
    }

    /// The host names that the operator has given to the client port.
    pub(super) fn own_hosts(&self) -> Vec<String> {
        let public = self.public_url.split('/').nth(2);
        let advertised = self.client_advertise.as_deref().or(self.peer_advertise.as_deref());
        public.into_iter().chain(advertised).filter_map(host_of).collect()
    }

    /// Checks that the settings for callers fit together.
    ///
    /// # Errors
    /// [`AccessError`].
    pub fn check_access(&self, mode: Mode) -> Result<(), AccessError> {
        self.check_files()?;
        self.check_jwt_grants()?;
        let has_token = self.auth_token_file.is_some();
        let has_credentials = has_token || self.auth_jwt_secret_file.is_some() || self.auth_jwks.is_some();
        let has_certificates = self.peer_certificates() != PeerCertificates::Unused;
        let has_peers = self.peer_advertise.is_some() || !self.nodes.is_empty() || !self.join.is_empty();
        let advertised = self.peer_advertise.as_deref().and_then(host_of);
        let is_on_loopback = self.peer_listen(mode).ip().to_canonical().is_loopback()
            || advertised.map_or(mode == Mode::Dev, |host| is_loopback_host(&host));
        match (self.callers(), self.first_auth_key()) {
            (Callers::Anybody, Some(key)) => Err(AccessError::IgnoredCredentials(key)),
            (Callers::Authenticated, key) if !has_credentials => Err(AccessError::NoCredentials(key.unwrap_or("auth"))),
            _ if self.auth_jwks.is_some() && self.auth_jwt_issuer.is_none() => Err(AccessError::NoIssuer),
            (Callers::Authenticated, _) if has_peers && !has_token && !has_certificates => Err(AccessError::NoProof),
            (Callers::Local, _) if has_peers && !is_on_loopback && !has_certificates => Err(AccessError::RemotePeers),
            _ => Ok(()),
        }
    }

    /// The first key that is set and has a meaning only with authentication.
    fn first_auth_key(&self) -> Option<&'static str> {
        let keys = [
            ("auth_token_file", self.auth_token_file.is_some()),
            ("auth_jwt_secret_file", self.auth_jwt_secret_file.is_some()),
            ("auth_jwks", self.auth_jwks.is_some()),
            ("auth_anonymous", !self.auth_anonymous.is_empty()),
            ("auth_jwks_ca", self.auth_jwks_ca.is_some()),
            ("auth_jwt_audience", self.auth_jwt_audience.is_some()),
            ("auth_jwt_issuer", self.auth_jwt_issuer.is_some()),
            ("auth_jwt_grants", !self.auth_jwt_grants.is_empty()),
        ];
        keys.into_iter().find_map(|(key, is_set)| is_set.then_some(key))
    }

    fn check_jwt_grants(&self) -> Result<(), AccessError> {
        let texts = self.auth_jwt_grants.iter();
        let templates = Vec::from_iter(texts.filter_map(|text| Some((text, text.parse::<GrantTemplate>().ok()?))));
        for (own_text, own) in &templates {
            if let Some((text, _)) = templates.iter().find(|(_, other)| own.is_reached_by(other)) {
                return Err(AccessError::SharedFolder((*own_text).clone(), (*text).clone()));
            }
        }
        Ok(())
    }

    fn check_files(&self) -> Result<(), AccessError> {
        let has_peer_tls = self.peer_certificates() != PeerCertificates::Unused;
        let for_peers = "peer_tls or another of its files is set";
        let rules = [
            ("tls_cert", self.tls_key.is_some(), &self.tls_cert, "tls_key is set"),
            ("tls_key", self.tls_cert.is_some(), &self.tls_key, "tls_cert is set"),
            (
                "tls_cert",
                self.tls_client_ca.is_some(),
                &self.tls_cert,
                "tls_client_ca is set",
            ),
            ("peer_tls_cert", has_peer_tls, &self.peer_tls_cert, for_peers),
            ("peer_tls_key", has_peer_tls, &self.peer_tls_key, for_peers),
            ("peer_tls_ca", has_peer_tls, &self.peer_tls_ca, for_peers),
        ];
        let missing = rules
            .into_iter()
            .find(|(_, is_needed, file, _)| *is_needed && file.is_none());
        missing.map_or(Ok(()), |(key, _, _, reason)| Err(AccessError::MissingFile(key, reason)))
    }
}
