//! Serves `/v1/streams/NAME` as `/v1/stream/NAME`.

use http::Uri;
use weir_protocol::name::STREAM_ROOT;

/// Another root of the same streams. The official proxy has no setting for it.
pub(crate) const STREAM_ALIAS: &str = "/v1/streams/";

/// Rewrites a target below [`STREAM_ALIAS`]. This precedes routing, so that rights, limits and metrics know only one path.
pub(crate) fn resolve(uri: &Uri) -> Option<Uri> {
    if uri.path() == STREAM_ALIAS {
        return None;
    }
    let rest = uri.path_and_query()?.as_str().strip_prefix(STREAM_ALIAS)?;
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("{STREAM_ROOT}/{rest}").try_into().ok()?);
    Uri::from_parts(parts).ok()
}
