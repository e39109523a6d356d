//! Validation of a JWT's claims (RFC 7519 section 4.1).

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::error::{LoginError, check_expiry, quote};
use crate::grant::Grants;

/// The claims of a token whose signature is valid.
#[derive(Deserialize)]
pub(super) struct Claims(Map<String, Value>);

impl Claims {
    /// The claim with this name, or else at this dotted path: names that are URLs have dots, too. `null` counts as absent.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        let nested = || {
            let (first, rest) = name.split_once('.')?;
            rest.split('.')
                .try_fold(self.0.get(first)?, |value, field| value.get(field))
        };
        self.0.get(name).or_else(nested).filter(|value| !value.is_null())
    }

    /// The items of an array claim, or the claim as the only item.
    pub(super) fn items(&self, name: &str) -> &[Value] {
        match self.get(name) {
            Some(Value::Array(items)) => items,
            Some(item) => std::slice::from_ref(item),
            None => &[],
        }
    }

    pub(super) fn check_issuer(&self, expected: Option<&str>) -> Result<(), LoginError> {
        match (expected, self.get("iss")) {
            (Some(_), None) => Err(LoginError::MissingClaim("iss")),
            (Some(expected), Some(issuer)) if issuer != expected => Err(LoginError::Issuer(quote_value(issuer))),
            _ => Ok(()),
        }
    }

    pub(super) fn check_audience(&self, expected: Option<&str>) -> Result<(), LoginError> {
        match (expected, self.items("aud")) {
            (None, []) => Ok(()),
            (Some(_), []) => Err(LoginError::MissingClaim("aud")),
            (Some(expected), all) if all.iter().any(|audience| audience == expected) => Ok(()),
            (_, [first, ..]) => Err(LoginError::Audience(quote_value(first))),
        }
    }

    /// Returns when the token expires, with the leeway, in seconds since 1970.
    pub(super) fn check_times(&self, now: u64, leeway: u64) -> Result<u64, LoginError> {
        let expiry = self.time("exp")?.ok_or(LoginError::MissingClaim("exp"))?;
        check_expiry(expiry)?;
        let end = expiry.saturating_add(leeway);
        if end <= now {
            return Err(LoginError::Expired(now - expiry));
        }
        match self.time("nbf")? {
            Some(start) if start > now.saturating_add(leeway) => Err(LoginError::NotYetValid(start - now)),
            _ => Ok(end),
        }
    }

    /// A time claim in seconds since 1970. A fraction is rounded up, and the cast saturates.
    fn time(&self, name: &'static str) -> Result<Option<u64>, LoginError> {
        let Some(time) = self.get(name) else {
            return Ok(None);
        };
        let seconds = time.as_f64().ok_or(LoginError::ClaimType(name, "a number"))?;
        Ok(Some(seconds.ceil() as u64))
    }

    /// Empty if the token has no subject.
    pub(super) fn subject(&self) -> Result<String, LoginError> {
        let subject = self.get("sub").map_or(Some(String::new()), identifier);
        subject.ok_or(LoginError::ClaimType("sub", "a string or an integer"))
    }

    /// The grants of the claim `weir`. A string is never split: its path may end in text that a user chose.
    pub(super) fn grants(&self) -> Result<Option<Grants>, LoginError> {
        if self.get("weir").is_none() {
            return Ok(None);
        }
        let texts: Option<Vec<&str>> = self.items("weir").iter().map(Value::as_str).collect();
        let texts = texts.ok_or(LoginError::ClaimType("weir", "a grant or an array of grants"))?;
        Ok(Some(Grants::parse(texts)?))
    }
}

/// A string, or an integer in decimal: many applications use a row's id as the subject.
pub(super) fn identifier(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

fn quote_value(value: &Value) -> String {
    quote(&identifier(value).unwrap_or_else(|| value.to_string()))
}
