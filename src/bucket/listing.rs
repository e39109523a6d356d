//! Removes the keys from a listing that the library cannot represent, such as `a//b`. S3 allows them, and one of them would
//! fail the entire listing. Weir writes no such key.

use async_trait::async_trait;
use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::path::Path;

use crate::error::element;

#[derive(Debug)]
pub(crate) struct WithoutForeignKeys<S>(pub(crate) S);

#[async_trait]
impl<S: HttpService> HttpService for WithoutForeignKeys<S> {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = request.uri().query().is_some_and(|query| query.contains("list-type=2"));
        let response = self.0.call(request).await?;
        if !is_listing || !response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let listing = filter(&String::from_utf8_lossy(&body.bytes().await?));
        Ok(HttpResponse::from_parts(head, listing.into()))
    }
}

fn filter(listing: &str) -> String {
    let objects_filtered = filter_entries(listing, "Contents", "Key");
    filter_entries(&objects_filtered, "CommonPrefixes", "Prefix")
}

/// Removes the `entry` elements whose `key` is foreign. XML escapes `<` in text, so a text search finds only real tags.
fn filter_entries(listing: &str, entry: &str, key: &str) -> String {
    let open = format!("<{entry}>");
    let close = format!("</{entry}>");
    let pieces = listing
        .split_inclusive(&close)
        .map(|piece| match piece.split_once(&open) {
            Some((before, entry)) if element(entry, key).is_some_and(is_foreign) => before,
            _ => piece,
        });
    pieces.collect()
}

fn is_foreign(escaped_key: &str) -> bool {
    let mut references = escaped_key.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        match number.strip_prefix('x') {
            Some(digits) => u8::from_str_radix(digits, 16).ok(),
            None => number.parse::<u8>().ok(),
        }
    });
    references.any(|byte| byte.is_ascii_control()) || Path::parse(escaped_key).is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_removes_only_invalid_paths() {
        let listing = |keys: &[&str]| {
            let entry = |key: &&str| {
                format!("<Contents><Key>{key}</Key></Contents><CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>")
            };
            let entries: String = keys.iter().map(entry).collect();
            format!("<List><Prefix>a/</Prefix>{entries}<Next>a//</Next></List>")
        };
        let all = [
            "a//b",
            "a/b",
            "a/..",
            "a/&#x1;",
            "a/it&#39;s &amp; é",
            "a/\tb",
            "a/&#13;",
        ];
        assert_eq!(filter(&listing(&all)), listing(&["a/b", "a/it&#39;s &amp; é"]));
    }
}
