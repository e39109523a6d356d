//! `weir cert`: a CA, and certificates that it signs.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use thiserror::Error;
use weir_tls::Purpose;

const DAY: Duration = Duration::from_secs(24 * 3600);
const CA_DAYS: u32 = 3650;

/// Names added to every node certificate, because by default the admin port is reachable only on loopback.
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Why a certificate was not created.
#[derive(Debug, Error)]
pub(crate) enum CertError {
    /// A file cannot be read or written.
    #[error("{path}: {cause}")]
    File {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A name is not allowed, or the CA's files are damaged.
    #[error("the certificate cannot be created: {0}")]
    Make(#[from] rcgen::Error),
}

/// `weir cert ...`.
#[derive(Debug, Args)]
pub(crate) struct CertArgs {
    /// The directory with ca.crt and ca.key, to which new files are written
    #[arg(long, global = true, value_name = "DIRECTORY", default_value = ".")]
    dir: PathBuf,
    #[command(subcommand)]
    kind: Kind,
}

#[derive(Debug, Subcommand)]
enum Kind {
    /// Create a CA: the public ca.crt, and the secret ca.key, which is only needed to issue certificates
    Ca,
    /// Create a node's certificate and key for all its ports, named after the first host
    Node {
        /// The host names and IP addresses by which clients, operators and other nodes reach the node; localhost and
        /// the loopback addresses are added
        #[arg(required = true, value_name = "HOST", value_parser = host)]
        hosts: Vec<String>,
        /// The name that all nodes of the cluster have in common, as in peer_tls_name
        #[arg(long, value_name = "NAME", default_value = "weir-node")]
        peer_name: String,
        /// How many days the certificate is valid
        #[arg(long, default_value = "365", value_parser = clap::value_parser!(u32).range(1..=CA_DAYS as i64))]
        days: u32,
    },
    /// Create a client's certificate and key, for servers with tls_client_ca
    Client {
        /// The client's name
        name: String,
        /// How many days the certificate is valid
        #[arg(long, default_value = "365", value_parser = clap::value_parser!(u32).range(1..=CA_DAYS as i64))]
        days: u32,
    },
}

impl CertArgs {
    /// Writes the files, and prints their paths.
    pub(crate) fn run(&self) -> Result<(), CertError> {
        let key = KeyPair::generate()?;
        let (name, certificate) = match &self.kind {
            Kind::Ca => {
                // Each CA gets a unique name, so that another CA's certificate fails with "unknown issuer".
                let mut params = params(&[], &format!("Weir CA {:08x}", fastrand::u32(..)), CA_DAYS)?;
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
                // Without the old key, no certificate could be renewed.
                let path = self.dir.join("ca.key");
                if path.exists() {
                    let cause = io::Error::new(io::ErrorKind::AlreadyExists, "a CA already exists; use another --dir");
                    return Err(CertError::File { path, cause });
                }
                ("ca", params.self_signed(&key)?)
            }
            Kind::Node { hosts, peer_name, days } => {
                let mut params = params(&node_names(hosts, peer_name), &hosts[0], *days)?;
                params.extended_key_usages =
                    vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
                (hosts[0].as_str(), params.signed_by(&key, &self.authority()?)?)
            }
            Kind::Client { name, days } => {
                let mut params = params(&[], name, *days)?;
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
                (name.as_str(), params.signed_by(&key, &self.authority()?)?)
            }
        };
        // The name may contain characters that are not valid in a file name.
        let name = name.replace(['/', '\\', ':', '*'], "_");
        self.check_purpose(&name)?;
        fs::create_dir_all(&self.dir).map_err(|cause| CertError::File {
            path: self.dir.clone(),
            cause,
        })?;
        let files = [("key", 0o600, key.serialize_pem()), ("crt", 0o644, certificate.pem())];
        for (extension, mode, content) in files {
            let path = self.dir.join(format!("{name}.{extension}"));
            write(&path, mode, &content).map_err(|cause| CertError::File {
                path: path.clone(),
                cause,
            })?;
            // The files are there even if stdout is closed.
            let _ = writeln!(io::stdout(), "{}", path.display());
        }
        Ok(())
    }

    /// Refuses to replace a certificate of another kind, such as the CA's. One of the same kind is renewed.
    fn check_purpose(&self, name: &str) -> Result<(), CertError> {
        let (kind, expected) = match self.kind {
            Kind::Ca => return Ok(()),
            Kind::Node { .. } => ("node", Purpose::Server),
            Kind::Client { .. } => ("client", Purpose::Client),
        };
        let path = self.dir.join(format!("{name}.crt"));
        match fs::read(&path).ok().and_then(|pem| weir_tls::purpose(&pem)) {
            Some(purpose) if purpose != expected => {
                let text = format!(
                    "a certificate with this name exists, and is not a {kind} certificate; use another name \
                     or --dir"
                );
                let cause = io::Error::new(io::ErrorKind::AlreadyExists, text);
                Err(CertError::File { path, cause })
            }
            _ => Ok(()),
        }
    }

    fn authority(&self) -> Result<Issuer<'static, KeyPair>, CertError> {
        let read = |name| {
            let path = self.dir.join(name);
            weir_server::text::read(&path).map_err(|cause| CertError::File { path, cause })
        };
        let key = KeyPair::from_pem(&read("ca.key")?)?;
        Ok(Issuer::from_ca_cert_pem(&read("ca.crt")?, key)?)
    }
}

/// Parses a DNS name or an IP address, in the form that clients verify.
fn host(text: &str) -> Result<String, String> {
    let name = text.strip_prefix("*.").unwrap_or(text);
    if text.parse::<IpAddr>().is_ok() || weir_tls::is_dns_name(name) {
        Ok(text.to_owned())
    } else {
        Err("give a host without scheme and port, such as node-1.example or 10.0.0.1".to_owned())
    }
}

/// The names in a node's certificate: the hosts, plus the loopback names and the peer name unless they are among the hosts.
fn node_names(hosts: &[String], peer_name: &str) -> Vec<String> {
    let mut names = hosts.to_vec();
    for name in LOOPBACK_NAMES.into_iter().chain([peer_name]) {
        if !names.iter().any(|existing| existing.eq_ignore_ascii_case(name)) {
            names.push(name.to_owned());
        }
    }
    names
}

fn params(names: &[String], common_name: &str, days: u32) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Clocks of other machines may be behind.
    params.not_before = (SystemTime::now() - DAY).into();
    params.not_after = (SystemTime::now() + DAY * days).into();
    Ok(params)
}

/// Replaces a file atomically, so that no server reads half of it. `mode` is for a file that does not exist yet.
fn write(path: &Path, mode: u32, content: &str) -> io::Result<()> {
    let new = path.with_extension("new");
    let _ = fs::remove_file(&new);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    if let Ok(old) = fs::metadata(path) {
        copy_access(&old, &file, path)?;
    }
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}

/// Keeps a renewed file readable for the service that uses it, which often runs as another user than this command.
fn copy_access(old: &Metadata, new: &File, path: &Path) -> io::Result<()> {
    let user = old.uid();
    let group = old.gid();
    if let Err(cause) = fchown(new, Some(user), Some(group)) {
        crate::client::print_stderr(format_args!(
            "weir: {} cannot keep its owner {user}:{group}: {cause}; check that the node can read it",
            path.display()
        ));
        // The old mode could open the file to another group.
        return Ok(());
    }
    new.set_permissions(old.permissions())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_rejects_scheme_and_port() {
        for text in [
            "node-1.example",
            "localhost",
            "*.example.org",
            "10.0.0.1",
            "::1",
            "2001:db8::1",
            "a_b",
        ] {
            assert_eq!(host(text).as_deref(), Ok(text));
        }
        for text in [
            "",
            "a b",
            "node-1.example:4437",
            "https://node-1.example",
            "node-1.example/",
            "[::1]",
            "10.0.0.1:4437",
            "10.0.0.1/24",
            "*",
            "a.*.example",
        ] {
            assert!(host(text).is_err(), "{text}");
        }
    }
}
