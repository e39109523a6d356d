//! Certificates of `weir cert`, in a directory of their own.

use std::fs;
use std::path::PathBuf;

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;

use crate::process::program;

/// A CA, and what it has signed.
#[derive(Debug)]
pub struct Authority(TempDir);

impl Authority {
    pub fn generate() -> Self {
        let authority = Self(crate::paths::scratch());
        authority.make(&["ca"]);
        authority
    }

    /// `weir cert` with these arguments.
    pub fn make(&self, args: &[&str]) {
        let made = program()
            .arg("cert")
            .args(args)
            .arg("--dir")
            .arg(self.0.path())
            .output();
        let made = made.unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }

    /// A certificate for servers on this machine, and its key.
    pub fn server(&self) -> [String; 2] {
        self.make(&["node", "127.0.0.1", "localhost"]);
        ["127.0.0.1.crt", "127.0.0.1.key"].map(|name| self.text(name))
    }

    /// An expired certificate for a server or a client of this name, and its key: `{file}.crt` and `{file}.key`.
    pub fn make_expired(&self, file: &str, name: &str) {
        let read = |name| fs::read_to_string(self.file(name)).unwrap();
        let authority = KeyPair::from_pem(&read("ca.key")).unwrap();
        let issuer = Issuer::from_ca_cert_pem(&read("ca.crt"), authority).unwrap();
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = date_time_ymd(2001, 1, 1);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        fs::write(self.file(&format!("{file}.crt")), certificate.pem()).unwrap();
        fs::write(self.file(&format!("{file}.key")), key.serialize_pem()).unwrap();
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The path of a file, for a command line.
    pub fn text(&self, name: &str) -> String {
        self.file(name).to_str().unwrap().to_owned()
    }
}
