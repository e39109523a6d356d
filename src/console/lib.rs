//! The built files of the web console. `dist/` is checked in, so that building Weir needs no Node.js.

use xxhash_rust::xxh3::xxh3_64;

/// A file of the console.
#[derive(Debug, Clone, Copy)]
pub struct Asset {
    /// The file's media type.
    pub content_type: &'static str,
    /// The file's content.
    pub bytes: &'static [u8],
}

impl Asset {
    /// The file that is served under a URL's path.
    #[must_use]
    pub fn at(path: &str) -> Option<Self> {
        let (content_type, bytes): (_, &[u8]) = match path {
            "/" => ("text/html; charset=utf-8", include_bytes!("dist/index.html")),
            "/console/console.js" => ("text/javascript; charset=utf-8", include_bytes!("dist/console.js")),
            "/console/console.css" => ("text/css; charset=utf-8", include_bytes!("dist/console.css")),
            "/console/icon.svg" => ("image/svg+xml", include_bytes!("dist/icon.svg")),
            _ => return None,
        };
        Some(Self { content_type, bytes })
    }

    /// An entity tag, with its quotes. It depends only on the content, so all nodes of one build agree on it.
    #[must_use]
    pub fn etag(&self) -> String {
        format!("\"{:016x}\"", xxh3_64(self.bytes))
    }
}
