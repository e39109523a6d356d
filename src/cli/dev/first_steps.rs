//! Commands to try on a new server. The root `README.md` shows the same lines, and a test compares the two.

use std::path::Path;

use weir_http::Callers;
use weir_server::config::Config;

use crate::format::shell_quote;

/// The token and the CA that commands need for a server with authentication or TLS.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The file with the operator's token. A placeholder in capitals if the configuration names no file.
    token_file: Option<String>,
    /// The file with the CA of the server's certificate.
    ca: Option<String>,
}

impl Access {
    pub(super) fn new(config: &Config) -> Self {
        let token_file = if config.callers() == Callers::Authenticated {
            match &config.auth_token_file {
                Some(path) => Some(path_argument(path)),
                None => Some("FILE_WITH_A_TOKEN".to_owned()),
            }
        } else {
            None
        };
        let ca = config.tls_cert.as_deref().map(ca_argument);
        Self { token_file, ca }
    }

    /// `curl` with its options.
    pub(super) fn curl(&self) -> String {
        let mut command = "curl".to_owned();
        if let Some(file) = &self.ca {
            command += &format!(" --cacert {file}");
        }
        if let Some(file) = &self.token_file {
            command += &format!(" -H \"Authorization: Bearer $(cat {file})\"");
        }
        command
    }

    /// The options of `weir`.
    pub(super) fn options(&self) -> String {
        let mut options = String::new();
        if let Some(file) = &self.ca {
            options += &format!(" --ca {file}");
        }
        if let Some(file) = &self.token_file {
            options += &format!(" --token-file {file}");
        }
        options
    }
}

/// A path as a shell argument. It is absolute, because the other terminal may be in another directory.
fn path_argument(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    shell_quote(&path.to_string_lossy())
}

/// The CA file next to a certificate, where `weir cert` puts it, or else a placeholder.
fn ca_argument(cert: &Path) -> String {
    let ca = cert.with_file_name("ca.crt");
    if ca.exists() {
        path_argument(&ca)
    } else {
        "FILE_WITH_THE_CA".to_owned()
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
    fn commands_match_readme() {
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
    fn commands_name_token_and_ca_files() {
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
