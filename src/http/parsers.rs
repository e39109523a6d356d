//! The parsers of requests, for `tests/properties` alone. An error is the status and the message that a client would get.

use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use weir_protocol::StreamName;
use weir_protocol::import::Part;

use crate::connection::proxies::TrustedProxies;
use crate::handlers::write::import;
use crate::response::problem::Problem;
use crate::service::bulk::parse;

/// An item of a bulk request. It has no name if that is invalid.
pub type BulkItem = (Option<StreamName>, Method, HeaderMap, Bytes);

/// The items in the body of a bulk request.
pub fn bulk(body: &[u8]) -> Result<Vec<BulkItem>, (StatusCode, String)> {
    let items = parse::items(body).map_err(refusal)?.into_iter();
    Ok(items
        .map(|item| (item.name.ok(), item.method, item.headers.to_map(), item.body))
        .collect())
}

/// The part of an import that these headers describe.
pub fn import_part(headers: &HeaderMap) -> Result<Part, (StatusCode, String)> {
    import::parse(headers).map_err(refusal)
}

/// The client of a request that the trusted `proxy` has forwarded.
pub fn forwarded_client(trusted: &TrustedProxies, proxy: IpAddr, headers: &HeaderMap) -> IpAddr {
    trusted.client_behind(proxy, headers)
}

fn refusal(problem: Problem) -> (StatusCode, String) {
    (problem.status(), problem.message())
}
