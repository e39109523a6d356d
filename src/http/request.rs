//! Strict parsing of a request's path, headers and query: anything unknown or ambiguous is refused.

use std::borrow::Cow;

use http::{HeaderMap, HeaderValue, Uri};
use weir_protocol::name::STREAM_ROOT;
use weir_protocol::{Consistency, StreamName, headers};

use crate::problem::{Code, Problem};

/// The stream that the path names. It takes the raw path, as only [`StreamName`] knows how to decode it.
pub(crate) fn stream_name(uri: &Uri) -> Result<StreamName, Problem> {
    let raw = uri
        .path()
        .strip_prefix(STREAM_ROOT)
        .and_then(|rest| rest.strip_prefix('/'))
        .unwrap_or_default();
    Ok(StreamName::from_url_path(raw)?)
}

/// The values of a header, whose name must be in lower case. Most are absent, and comparing a request's few names is cheaper than
/// parsing and hashing this one.
pub(crate) fn values<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a HeaderValue> + use<'a> {
    let found = headers.keys().find(|key| key.as_str() == name);
    found.into_iter().flat_map(|key| headers.get_all(key))
}

/// A header's value as text. Repeated headers and bytes outside printable ASCII are refused.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &'static str) -> Result<Option<&'a str>, Problem> {
    let mut values = values(headers, name);
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(Problem::new(
            Code::InvalidHeader,
            format!("{name} was sent more than once"),
        ));
    }
    value.to_str().map(Some).map_err(|_| {
        Problem::new(
            Code::InvalidHeader,
            format!("{name} has characters outside printable ASCII"),
        )
    })
}

/// Whether `Stream-Closed` is `true`, in any case. Any other value counts as absent and is never an error (protocol
/// section 4.1). The same holds for a repeated header.
pub(crate) fn stream_closed(headers: &HeaderMap) -> bool {
    let mut values = values(headers, headers::STREAM_CLOSED);
    match (values.next(), values.next()) {
        (Some(value), None) => value.as_bytes().eq_ignore_ascii_case(b"true"),
        _ => false,
    }
}

/// Refuses bodies with a content coding: they would be stored as they are, and readers could not decode them.
pub(crate) fn refuse_content_encoding(headers: &HeaderMap) -> Result<(), Problem> {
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
