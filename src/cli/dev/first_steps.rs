//! Commands to try on a new server. The root `README.md` shows the same lines, and a test compares the two.

use std::path::{Path, PathBuf};

use weir_server::config::{Config, Switch};

use super::plan::word;

/// The token and the CA that commands need for a server with authentication or TLS.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The file with the operator's token. Words in capitals stand for a file that the configuration does not name.
    token_file: Option<String>,
    /// The file with the CA of the server's certificate.
    ca: Option<String>,
}

impl Access {
    pub(super) fn new(config: &Config) -> Self {
        let file = |path: &Path| {
            // The other terminal may be in another directory.
            let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            word(&path.to_string_lossy())
        };
        let named = |path: Option<PathBuf>, unnamed: &str| path.map_or_else(|| unnamed.to_owned(), |path| file(&path));
        // `weir cert` puts them side by side.
        let beside = |cert: &PathBuf| Some(cert.with_file_name("ca.crt")).filter(|ca| ca.exists());
        Self {
            token_file: (config.auth == Switch::On).then(|| named(config.auth_token_file.clone(), "FILE_WITH_A_TOKEN")),
            ca: config
                .tls_cert
                .as_ref()
                .map(|cert| named(beside(cert), "FILE_WITH_THE_CA")),
        }
    }

    /// `curl` with its options.
    pub(super) fn curl(&self) -> String {
        let ca = self.ca.iter().map(|file| format!(" --cacert {file}"));
        let token = self.token_file.iter();
        let token = token.map(|file| format!(" -H \"Authorization: Bearer $(cat {file})\""));
        std::iter::once("curl".to_owned()).chain(ca).chain(token).collect()
    }

    /// The options of `weir`.
    pub(super) fn options(&self) -> String {
        let ca = self.ca.iter().map(|file| format!(" --ca {file}"));
        let token = self.token_file.iter().map(|file| format!(" --token-file {file}"));
        ca.chain(token).collect()
    }
}

/// Shell commands that create a stream, append to it and read it on the server at `url`.
pub(super) fn lines(url: &str, access: &Access) -> String {
    let curl = access.curl();
    [
        format!("S={url}/v1/stream/hello"),
        format!("{curl} -X PUT -H 'Content-Type: application/json' $S"),
        format!("{curl} -X POST -H 'Content-Type: application/json' -d '{{\"n\":1}}' $S"),
        format!("{curl} \"$S?offset=-1\""),
        format!("{curl} -N \"$S?offset=-1&live=sse\""),
    ]
    .map(|line| format!("  {line}\n"))
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use weir_server::config::ConfigArgs;

    #[test]
    fn the_readme_has_the_same_lines() {
        let readme = include_str!("../../../README.md").lines().map(|line| {
            let command = line.split(" #").next().unwrap_or_default();
            command.split_whitespace().collect::<Vec<_>>().join(" ")
        });
        let readme: Vec<String> = readme.collect();
        for line in lines("http://127.0.0.1:4437", &Access::default()).lines() {
            assert!(
                readme.iter().any(|known| known == line.trim()),
                "README.md lacks {line}"
            );
        }
    }

    #[test]
    fn with_logins_and_tls_the_lines_name_the_files() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path().to_str().unwrap();
        let access = |flags: &[(&'static str, &str)]| {
            let flags = flags.iter().map(|(key, file)| (*key, format!("{home}/{file}")));
            let mut args = ConfigArgs {
                file: None,
                flags: flags.collect(),
            };
            args.flags.push(("auth", "on".to_owned()));
            Access::new(&args.load().unwrap().0)
        };
        let files = [
            ("auth_token_file", "the token"),
            ("tls_cert", "a.crt"),
            ("tls_key", "a.key"),
        ];
        let without_ca = access(&files);
        assert_eq!(
            without_ca.options(),
            format!(" --ca FILE_WITH_THE_CA --token-file '{home}/the token'")
        );
        std::fs::write(format!("{home}/ca.crt"), "").unwrap();
        let with_both = access(&files);
        let curl = format!("curl --cacert {home}/ca.crt -H \"Authorization: Bearer $(cat '{home}/the token')\" ");
        let printed = lines("https://127.0.0.1:4437", &with_both);
        assert_eq!(printed.matches(&curl).count(), 4, "{printed}");
        assert_eq!(access(&[]).options(), " --token-file FILE_WITH_A_TOKEN");
    }
}
