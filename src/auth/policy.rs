//! The policy: which credentials are valid, and what they allow.

use std::collections::BTreeMap;
use std::fmt;

use crate::error::{LoginError, check_expiry};
use crate::grant::{Grants, is_stream_name};
use crate::jwt::Rules;
use crate::link::Link;
use crate::right::Rights;
use crate::secret::Secret;
use crate::token::{SecretHash, Token, name_of};

/// A snapshot of everything that authentication depends on. It is replaced atomically.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    /// Whether credentials are ignored, because no login is needed. They may be meant for a proxy.
    pub ignores_credentials: bool,
    /// What requests without credentials may do.
    pub anonymous: Grants,
    /// The hash of the operator's token, which allows everything.
    pub operator: Option<SecretHash>,
    /// The simple tokens by name.
    pub tokens: BTreeMap<String, Token>,
    /// Which JWTs are accepted.
    pub jwt: Rules,
}

/// What a request sends to log in.
#[derive(Clone, Copy, Default)]
pub struct Credentials<'a> {
    /// The token of `Authorization: Bearer`.
    pub bearer: Option<&'a str>,
    /// The link's signature, and the stream that the request reads.
    pub link: Option<(&'a str, &'a str)>,
}

impl<'a> fmt::Debug for Credentials<'a> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("bearer", &self.bearer.map(Secret::new))
            .field("link", &self.link.map(Secret::new))
            .finish()
    }
}

/// Who sends a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// A client without credentials.
    Anonymous,
    /// A client with the operator's token.
    Operator(SecretHash),
    /// A client with the simple token of this name, or with a link that it signed.
    Token(String, SecretHash),
    /// The subject of a JWT, and the hash of the key that verified it.
    Subject(String, SecretHash),
}

/// A successful login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// Who has logged in.
    pub principal: Principal,
    /// What the login allows.
    pub grants: Grants,
    /// When the login expires, in seconds since 1970.
    pub expires_at: Option<u64>,
    /// The link's stream, if the login used a link.
    link: Option<String>,
    /// Why a JWT may have fewer grants than its issuer expects.
    hint: Option<String>,
}

impl Policy {
    /// Checks credentials at `now`, in seconds since 1970.
    ///
    /// # Errors
    /// For any credentials that are not valid, even where a request without them would be allowed.
    pub fn authenticate(&self, credentials: Credentials<'_>, now: u64) -> Result<Login, LoginError> {
        let credentials = match self.ignores_credentials {
            true => Credentials::default(),
            false => credentials,
        };
        let login = match credentials {
            Credentials {
                bearer: Some(token), ..
            } => self.authenticate_bearer(token, now),
            Credentials {
                link: Some((link, stream)),
                ..
            } => self.authenticate_link(link, stream),
            _ => Ok(Login {
                grants: self.anonymous.clone(),
                ..Login::of_nobody()
            }),
        }?;
        match login.expires_at {
            Some(end) if end <= now => Err(LoginError::Expired(now - end)),
            _ => Ok(login),
        }
    }

    fn authenticate_bearer(&self, text: &str, now: u64) -> Result<Login, LoginError> {
        if text.is_empty() {
            return Err(LoginError::Scheme);
        }
        let hash = SecretHash::of(text);
        if self.operator.is_some_and(|operator| operator == hash) {
            return Ok(Login {
                principal: Principal::Operator(hash),
                grants: Grants::everywhere(Rights::ALL),
                ..Login::of_nobody()
            });
        }
        if let Some(name) = name_of(text) {
            let token = self.tokens.get(name).filter(|token| token.hash == hash);
            let token = token.ok_or(LoginError::Unknown)?;
            return Ok(Login {
                principal: Principal::Token(name.to_owned(), hash),
                grants: token.grants.clone(),
                expires_at: token.expires_at,
                ..Login::of_nobody()
            });
        }
        let accepted = self.jwt.accept(text, now)?;
        Ok(Login {
            principal: Principal::Subject(accepted.subject, accepted.key),
            grants: accepted.grants,
            expires_at: Some(accepted.expires_at),
            link: None,
            hint: accepted.hint,
        })
    }

    fn authenticate_link(&self, text: &str, stream: &str) -> Result<Login, LoginError> {
        // Applications sign whatever name they are asked for.
        if !is_stream_name(stream) {
            return Err(LoginError::Unknown);
        }
        let link = Link::parse(text).ok_or(LoginError::Unknown)?;
        let token = self.tokens.get(link.token);
        let token = token.filter(|token| link.is_for(&token.hash, stream));
        let token = token.ok_or(LoginError::Unknown)?;
        check_expiry(link.expires_at)?;
        Ok(Login {
            principal: Principal::Token(link.token.to_owned(), token.hash),
            grants: token.grants.only_read(stream),
            expires_at: Some(token.expires_at.map_or(link.expires_at, |end| end.min(link.expires_at))),
            link: Some(stream.to_owned()),
            hint: None,
        })
    }

    /// Whether a login is still valid at `now`: it has not expired, and its token, key or grants were not revoked or changed.
    #[must_use]
    pub fn still_holds(&self, login: &Login, now: u64) -> bool {
        if login.expires_at.is_some_and(|end| now >= end) {
            return false;
        }
        match &login.principal {
            Principal::Anonymous => self.anonymous == login.grants,
            Principal::Operator(hash) => self.operator == Some(*hash),
            // A token may have been recreated under the same name, with the same rights or others.
            Principal::Token(name, hash) => self.tokens.get(name).is_some_and(|token| {
                let same_rights = match &login.link {
                    Some(stream) => token.grants.only_read(stream) == login.grants,
                    None => token.grants == login.grants,
                };
                token.hash == *hash && same_rights
            }),
            Principal::Subject(_, key) => self.jwt.keys.contains(key),
        }
    }
}

impl Login {
    /// A login without credentials, which allows nothing.
    #[must_use]
    pub fn of_nobody() -> Self {
        Self {
            principal: Principal::Anonymous,
            grants: Grants::default(),
            expires_at: None,
            link: None,
            hint: None,
        }
    }

    /// A likely reason why the login allows less than its issuer expects.
    #[must_use]
    pub fn hint(&self) -> Option<String> {
        self.hint.clone().or_else(|| self.grants.advice())
    }

    /// The key under which the client's usage is counted. It includes `address` if the login does not identify one client:
    /// for anonymous requests, for links, as one token may sign links for many people, and for JWTs without a subject.
    #[must_use]
    pub fn client(&self, address: &str) -> String {
        match &self.principal {
            Principal::Token(name, _) if self.link.is_some() => format!("link {name} {address}"),
            Principal::Anonymous => format!("address {address}"),
            Principal::Operator(_) => "operator".to_owned(),
            Principal::Token(name, _) => format!("token {name}"),
            Principal::Subject(subject, _) if subject.is_empty() => format!("no subject {address}"),
            Principal::Subject(subject, _) => format!("subject {subject}"),
        }
    }

    /// The stream that a link allows to read. `None` for other credentials.
    #[must_use]
    pub fn linked_stream(&self) -> Option<&str> {
        self.link.as_deref()
    }

    /// The name of the token, the subject of the JWT, or `operator`. `None` without credentials.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match &self.principal {
            Principal::Anonymous => None,
            Principal::Operator(_) => Some("operator"),
            Principal::Token(name, _) | Principal::Subject(name, _) => Some(name),
        }
    }

    /// Whether the request had credentials.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.principal != Principal::Anonymous
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::right::Right;
    use crate::{link, token};

    fn policy(text: &str, grants: &str, expires_at: Option<u64>) -> Policy {
        let token = Token {
            hash: SecretHash::of(text),
            grants: Grants::parse([grants]).unwrap(),
            expires_at,
        };
        Policy {
            anonymous: Grants::parse(["read:public"]).unwrap(),
            operator: Some(SecretHash::of("the operator's token")),
            tokens: [("web".to_owned(), token)].into(),
            ..Policy::default()
        }
    }

    fn bearer(token: &str) -> Credentials<'_> {
        Credentials {
            bearer: Some(token),
            link: None,
        }
    }

    #[test]
    fn login_accepts_only_valid_credentials() {
        let text = token::create("web").unwrap();
        let policy = policy(&text, "append:a", Some(100));
        let login = policy.authenticate(bearer(&text), 99).unwrap();
        assert!(login.grants.allow(Right::Append, "a") && !login.grants.allow(Right::Read, "public"));
        assert_eq!(policy.authenticate(bearer(&text), 100), Err(LoginError::Expired(0)));
        let operator = policy.authenticate(bearer("the operator's token"), 99).unwrap();
        assert!(operator.grants.allow_administration() && operator.is_known());
        let open = Policy {
            ignores_credentials: true,
            ..policy.clone()
        };
        assert!(!open.authenticate(bearer("of a proxy"), 99).unwrap().is_known());
        let anonymous = policy.authenticate(Credentials::default(), 99).unwrap();
        assert!(anonymous.grants.allow(Right::Read, "public/x") && !anonymous.is_known());
        let other = token::create("web").unwrap();
        for text in ["", "x", "weir_web_", &other, &text[..text.len() - 1], "a.b.c"] {
            assert!(policy.authenticate(bearer(text), 99).is_err(), "{text}");
        }
    }

    #[test]
    fn link_expires_with_token() {
        let text = token::create("web").unwrap();
        let mut policy = policy(&text, "all:chat", Some(100));
        let signed = link::sign("web", &SecretHash::of(&text), "chat/room", 200);
        let open = |policy: &Policy, stream, now| {
            let credentials = Credentials {
                bearer: None,
                link: Some((&signed, stream)),
            };
            policy.authenticate(credentials, now)
        };
        let login = open(&policy, "chat/room", 99).unwrap();
        assert!(login.grants.allow(Right::Read, "chat/room") && !login.grants.allow(Right::Append, "chat/room"));
        let own = policy.authenticate(bearer(&text), 99).unwrap();
        assert_eq!(own.client("192.0.2.1"), own.client("192.0.2.2"));
        assert_eq!(login.client("192.0.2.1"), login.client("192.0.2.1"));
        for other in [login.client("192.0.2.2"), own.client("192.0.2.1")] {
            assert_ne!(login.client("192.0.2.1"), other);
        }
        assert!(policy.still_holds(&login, 99) && !policy.still_holds(&login, 100));
        assert!(open(&policy, "chat/room", 100).is_err());
        assert!(open(&policy, "chat/other", 99).is_err());
        policy.tokens.clear();
        assert!(open(&policy, "chat/room", 99).is_err());
        assert!(!policy.still_holds(&login, 99));
    }

    #[test]
    fn link_without_stream_is_refused() {
        let text = token::create("web").unwrap();
        let policy = policy(&text, "read:/", None);
        for name in ["", "/", "chat/", "chat/..", "chat"] {
            let signed = link::sign("web", &SecretHash::of(&text), name, 200);
            let credentials = Credentials {
                bearer: None,
                link: Some((&signed, name)),
            };
            assert_eq!(policy.authenticate(credentials, 100).is_ok(), name == "chat", "{name}");
        }
    }

    #[test]
    fn debug_hides_secrets() {
        let text = token::create("web").unwrap();
        let mut policy = policy(&text, "read:/", None);
        policy.jwt.keys = crate::jwt::Keys::from_secret(&[b'z'; 32]).unwrap();
        let printed = format!("{policy:?} {:?}", bearer(&text));
        for secret in [&text, "zzz", "122, 122"] {
            assert!(!printed.contains(secret), "{printed}");
        }
    }

    #[test]
    fn link_error_has_reason_only_with_valid_signature() {
        let text = token::create("web").unwrap();
        let policy = policy(&text, "all:chat", None);
        for (signer, expiry, error) in [
            (text.as_str(), 90, LoginError::Expired(10)),
            (&text, 1_800_000_000_000, LoginError::ExpiryUnit(1_800_000_000_000)),
            ("another", 90, LoginError::Unknown),
        ] {
            let signed = link::sign("web", &SecretHash::of(signer), "chat", expiry);
            let credentials = Credentials {
                bearer: None,
                link: Some((&signed, "chat")),
            };
            assert_eq!(policy.authenticate(credentials, 100), Err(error));
        }
    }

    #[test]
    fn jwt_without_subject_counts_by_address() {
        let client = |subject: &str, address| {
            let login = Login {
                principal: Principal::Subject(subject.to_owned(), SecretHash::of("key")),
                ..Login::of_nobody()
            };
            login.client(address)
        };
        assert_eq!(client("ann", "192.0.2.1"), client("ann", "192.0.2.2"));
        assert_eq!(client("", "192.0.2.1"), client("", "192.0.2.1"));
        for other in [
            client("", "192.0.2.2"),
            client("192.0.2.1", ""),
            Login::of_nobody().client("192.0.2.1"),
        ] {
            assert_ne!(client("", "192.0.2.1"), other);
        }
    }

    #[test]
    fn login_ends_when_token_or_grants_change() {
        let text = token::create("web").unwrap();
        let before = policy(&text, "read:a", None);
        let login = before.authenticate(bearer(&text), 1).unwrap();
        let anonymous = before.authenticate(Credentials::default(), 1).unwrap();
        assert!(before.still_holds(&login, u64::MAX) && before.still_holds(&anonymous, 1));
        for (after, holds) in [
            (policy(&text, "read:a", Some(9)), true),
            (policy(&text, "read:b", None), false),
            (policy(&token::create("web").unwrap(), "read:a", None), false),
            (Policy::default(), false),
        ] {
            assert_eq!(after.still_holds(&login, 1), holds);
        }
        assert!(!Policy::default().still_holds(&anonymous, 1));
    }
}
