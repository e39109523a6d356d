//! Parses the addresses of servers.

use reqwest::Url;
use weir_auth::secret::Redacted;
use weir_protocol::name::STREAM_ROOT;
use weir_server::text::{self, Place};
use weir_tls::is_this_machine;

use crate::client::error::ClientError;

/// Parses one or more addresses that are separated by commas.
///
/// # Errors
/// When there is none, or one is no [`server_address`].
pub(crate) fn server_addresses(written: &str) -> Result<Vec<Url>, ClientError> {
    let list = text::value(written, Place::Environment);
    // A password may have commas. They are those that an `@` follows before the next scheme.
    let is_in_login = |at: usize| list[at..].split("://").next().is_some_and(|rest| rest.contains('@'));
    let commas = list.match_indices(',').map(|(at, _)| at).filter(|at| !is_in_login(*at));
    let mut addresses = Vec::new();
    let mut start = 0;
    for end in commas.chain([list.len()]) {
        let address = list[start..end].trim();
        if !address.is_empty() {
            addresses.push(server_address(address)?);
        }
        start = end + 1;
    }
    if addresses.is_empty() {
        return Err(refusal(written, ""));
    }
    Ok(addresses)
}

/// Parses a server's address. `http://` may be missing. The path may end with the stream root, as in the URLs that other
/// clients need.
///
/// # Errors
/// When it is something else.
pub(crate) fn server_address(written: &str) -> Result<Url, ClientError> {
    let refused = |why| refusal(written, why);
    let address = text::value(written, Place::Environment);
    // A port alone, as in `localhost:4437,4447`, would be read as an IPv4 address.
    if address.parse::<u16>().is_ok() {
        return Err(refused("; it lacks a host"));
    }
    let with_scheme = if address.contains("://") {
        address.to_owned()
    } else {
        format!("http://{address}")
    };
    let mut base = Url::parse(&with_scheme).map_err(|_| refused(""))?;
    if !matches!(base.scheme(), "http" | "https") || !base.has_host() || base.query().is_some() {
        return Err(refused(""));
    }
    let path = base.path().trim_end_matches('/').to_owned();
    if let Some(above) = path.strip_suffix(STREAM_ROOT) {
        base.set_path(above);
    } else if path.contains(&format!("{}/", STREAM_ROOT)) {
        return Err(refused("; it is a stream's URL"));
    }
    Ok(base)
}

/// A server's address without its user and password.
pub(crate) fn without_login(mut server: Url) -> Url {
    // These fail only for a URL without a host, which has no login either.
    let _ = server.set_username("");
    let _ = server.set_password(None);
    server
}

fn refusal(written: &str, why: &'static str) -> ClientError {
    ClientError::Url(Redacted::new(text::shown(written).into_owned()), why)
}

/// Whether two addresses lead to the same port.
pub(super) fn is_same_server(one: &Url, other: &Url) -> bool {
    let is_same_local_port =
        is_this_machine(one) && is_this_machine(other) && one.port_or_known_default() == other.port_or_known_default();
    one.origin() == other.origin() || is_same_local_port
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(written: &str) -> Vec<String> {
        let name = |url| without_login(url).as_str().trim_end_matches('/').to_owned();
        server_addresses(written).unwrap().into_iter().map(name).collect()
    }

    #[test]
    fn commas_separate_addresses_except_in_logins() {
        for written in [
            "http://a:1,http://b:2",
            "a:1,b:2",
            " a:1/ , b:2/v1/stream,",
            "\"a:1,b:2\"\r\n",
            "ada:1,2@a:1,b:2",
            "http://a:1,http://ada:x,y@b:2",
        ] {
            assert_eq!(names(written), ["http://a:1", "http://b:2"], "{written}");
        }
        assert_eq!(server_addresses("ada:1,2@a").unwrap()[0].password(), Some("1,2"));
    }

    #[test]
    fn server_address_accepts_common_forms() {
        for (written, url) in [
            ("http://127.0.0.1:4437", "http://127.0.0.1:4437"),
            ("localhost:4437", "http://localhost:4437"),
            ("127.0.0.1:4437/", "http://127.0.0.1:4437"),
            ("[::1]:4437", "http://[::1]:4437"),
            ("node-1", "http://node-1"),
            ("ada:secret@node-1:4437", "http://node-1:4437"),
            ("\"http://node-1:4437\"\r\n", "http://node-1:4437"),
            ("http://127.0.0.1:4437/v1/stream", "http://127.0.0.1:4437"),
            ("http://proxy/ds/v1/stream/", "http://proxy/ds"),
        ] {
            assert_eq!(names(written), [url], "{written}");
        }
        for (written, why) in [
            ("http://127.0.0.1:4437/v1/stream/x", "it is a stream's URL"),
            ("ftp://127.0.0.1", "is not a server's address"),
            ("http://127.0.0.1:4437?a=b", "is not a server's address"),
            ("a b", "is not a server's address"),
            (",", "is not a server's address"),
            ("http://a,ftp://b", "'ftp://b' is not a server's address"),
            ("localhost:4437,4447", "it lacks a host"),
        ] {
            let refused = server_addresses(written).expect_err(written).to_string();
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn only_local_servers_bypass_proxy() {
        let here = [
            "localhost:1",
            "a.localhost",
            "127.0.0.1:1",
            "127.1.2.3",
            "[::1]:1",
            "[::ffff:127.0.0.1]",
            "0.0.0.0:1",
        ];
        for (addresses, expected) in [
            (&here[..], true),
            (&["10.0.0.1", "node-1", "localhost.example.org"][..], false),
        ] {
            for address in addresses {
                assert_eq!(
                    is_this_machine(&server_address(address).unwrap()),
                    expected,
                    "{address}"
                );
            }
        }
    }
}
