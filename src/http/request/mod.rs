//! Strict parsing of a request's path, headers and query: anything unknown or ambiguous is refused.
//!
//! | file | contents |
//! |---|---|
//! | `route` | which credentials a path needs, and which handler serves it |
//! | `alias` | the second root of all streams |
//! | `roots` | the paths that have a `__ds` of their own |
//! | `public_url` | the address under which clients know the server |
//! | `fields` | the headers of a request, or of an item of a bulk request |
//! | `conditions` | what `If-Match` and other conditional headers mean for writes |

pub(crate) mod alias;
pub(crate) mod conditions;
pub(crate) mod fields;
pub(crate) mod public_url;
pub(crate) mod roots;
pub(crate) mod route;

use std::borrow::Cow;

use http::{HeaderMap, Uri};
use weir_protocol::name::STREAM_ROOT;
use weir_protocol::{Consistency, StreamName, headers};

use self::fields::Field;
pub(crate) use self::fields::Fields;
use crate::response::problem::{Code, Problem};

/// The stream that the path names.
pub(crate) fn stream_name(uri: &Uri) -> Result<StreamName, Problem> {
    name_below(STREAM_ROOT, uri)
}

/// The name that follows `root` in the path. It takes the raw path, as only [`StreamName`] knows how to decode it.
#[inline]
pub(crate) fn name_below(root: &str, uri: &Uri) -> Result<StreamName, Problem> {
    let raw = uri
        .path()
        .strip_prefix(root)
        .and_then(|rest| rest.strip_prefix('/'))
        .unwrap_or_default();
    Ok(StreamName::from_url_path(raw)?)
}

/// A header's value as text. Repeated headers and bytes outside printable ASCII are refused.
#[inline(always)]
pub(crate) fn header<'a>(headers: impl Into<Fields<'a>>, name: &'static str) -> Result<Option<&'a str>, Problem> {
    match headers.into().get(name) {
        Field::Absent => Ok(None),
        Field::Text(text) => Ok(Some(text)),
        Field::Repeated => Err(invalid_header(name, "was sent more than once")),
        Field::NotText => Err(invalid_header(name, "has characters outside printable ASCII")),
    }
}

#[cold]
fn invalid_header(name: &str, cause: &str) -> Problem {
    Problem::new(Code::InvalidHeader, format!("{name} {cause}"))
}

/// Whether `Stream-Closed` is `true`, in any case. Any other value counts as absent and is never an error (protocol
/// section 4.1). The same holds for a repeated header.
pub(crate) fn stream_closed<'a>(headers: impl Into<Fields<'a>>) -> bool {
    matches!(headers.into().get(headers::STREAM_CLOSED), Field::Text(text) if text.eq_ignore_ascii_case("true"))
}

/// Whether an append is marked as a snapshot.
pub(crate) fn is_snapshot(headers: Fields<'_>) -> Result<bool, Problem> {
    flag(
        headers,
        headers::WEIR_SNAPSHOT,
        "Weir-Snapshot must be 'true' or 'false'",
    )
}

/// The value of a boolean header. `invalid` is the detail of the refusal of any other.
#[inline(always)]
pub(crate) fn flag(headers: Fields<'_>, name: &'static str, invalid: &'static str) -> Result<bool, Problem> {
    match header(headers, name)? {
        None => Ok(false),
        Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
        Some(text) if text.eq_ignore_ascii_case("false") => Ok(false),
        Some(_) => Err(Problem::new(Code::InvalidHeader, invalid)),
    }
}

/// Refuses `Weir-Snapshot: true` on a create or a trim.
pub(crate) fn refuse_snapshot(headers: Fields<'_>) -> Result<(), Problem> {
    if is_snapshot(headers)? {
        return Err(Problem::new(
            Code::InvalidHeader,
            "only an append can have Weir-Snapshot",
        ));
    }
    Ok(())
}

/// Refuses bodies with a content coding: they would be stored as they are, and readers could not decode them.
pub(crate) fn refuse_content_encoding<'a>(headers: impl Into<Fields<'a>>) -> Result<(), Problem> {
    match header(headers, "content-encoding")? {
        None => Ok(()),
        Some(coding) if coding.is_empty() || coding.eq_ignore_ascii_case("identity") => Ok(()),
        Some(_) => Err(Problem::new(
            Code::UnsupportedContentEncoding,
            "send the body without Content-Encoding",
        )),
    }
}

/// The consistency that a read asks for, by header or query. The query wins, as a link can contain it.
pub(crate) fn consistency(headers: &HeaderMap, query: &Query<'_>) -> Result<Consistency, Problem> {
    let header = header(headers, headers::WEIR_CONSISTENCY)?
        .map(parse_consistency)
        .transpose();
    let query = query.one("consistency")?.map(parse_consistency).transpose();
    match (header, query) {
        (Err(()), _) => Err(Problem::new(
            Code::InvalidHeader,
            "Weir-Consistency must be 'linearizable' or 'eventual'",
        )),
        (_, Err(())) => Err(Problem::new(
            Code::InvalidQuery,
            "consistency must be 'linearizable' or 'eventual'",
        )),
        (Ok(header), Ok(query)) => Ok(query.or(header).unwrap_or_default()),
    }
}

fn parse_consistency(text: &str) -> Result<Consistency, ()> {
    if text.eq_ignore_ascii_case("eventual") {
        Ok(Consistency::Eventual)
    } else if text.eq_ignore_ascii_case("linearizable") {
        Ok(Consistency::Linearizable)
    } else {
        Err(())
    }
}

/// Parses a decimal number without a sign or leading zeros.
pub(crate) fn parse_integer(text: &str) -> Option<u64> {
    let is_digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let has_leading_zero = text.len() > 1 && text.starts_with('0');
    if !is_digits || has_leading_zero {
        return None;
    }
    text.parse().ok()
}

/// The decoded query parameters. Unknown ones are ignored (protocol section 5.6), known ones must not repeat.
pub(crate) struct Query<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> Query<'a> {
    /// Decodes the query of `uri`.
    pub(crate) fn of(uri: &'a Uri) -> Self {
        let query = uri.query().unwrap_or_default();
        Self(form_urlencoded::parse(query.as_bytes()).collect())
    }

    /// The value of a parameter. Repeated parameters are refused.
    pub(crate) fn one(&self, name: &'static str) -> Result<Option<&str>, Problem> {
        let mut values = self.0.iter().filter(|(key, _)| key == name);
        let first = values.next().map(|(_, value)| &**value);
        match values.next() {
            None => Ok(first),
            Some(_) => Err(Problem::new(
                Code::InvalidQuery,
                format!("{name} was sent more than once"),
            )),
        }
    }
}
