//! Invariants that must hold for arbitrary input bytes. Each check panics on a violation.
//!
//! | file | what it holds |
//! |---|---|
//! | `offsets` | Texts as offsets, and positions as texts |
//! | `names` | Texts and URL paths as stream names |
//! | `headers` | Texts as header values: producer, lifetime, content type, `Stream-Seq`, cursor, `If-None-Match` |
//! | `json` | Bodies in JSON mode |
//! | `bulk` | Bodies of bulk requests |
//! | `imports` | The headers of an import's part |
//! | `forwarded` | `X-Forwarded-For`, and lists of trusted proxies |
//! | `times` | Times on the command line |
//! | `grammar` | An independent implementation of JSON's grammar, for comparison |
//! | `recovery/` | The file backend on damaged files: history (`script`), damage (`damage`, `layout`), visible state (`state`) |
//! | `seeds` | Initial inputs |
//!
//! The fuzz targets in `tests/fuzz` run these checks without a limit. `tests/main.rs` runs them in every test run, on a
//! limited number of modified seeds.
//!
//! Invariant: a check depends only on its input, so an input that failed once fails again.

mod bulk;
mod forwarded;
mod grammar;
mod headers;
mod imports;
mod json;
mod names;
mod offsets;
mod recovery;
mod seeds;
mod times;

pub use bulk::bulk;
pub use forwarded::forwarded;
pub use headers::headers;
pub use imports::imports;
pub use json::json;
pub use names::names;
pub use offsets::offsets;
pub use recovery::file_recovery;
pub use times::times;

/// A check, with its initial inputs.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// The name, which is also the fuzz target's.
    pub name: &'static str,
    /// The check.
    pub check: fn(&[u8]),
    /// Inputs that reach deep into the code under test.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All checks.
pub const TARGETS: [Target; 9] = [
    Target {
        name: "offsets",
        check: offsets,
        seeds: seeds::offsets,
    },
    Target {
        name: "names",
        check: names,
        seeds: seeds::names,
    },
    Target {
        name: "headers",
        check: headers,
        seeds: seeds::headers,
    },
    Target {
        name: "json",
        check: json,
        seeds: seeds::json,
    },
    Target {
        name: "bulk",
        check: bulk,
        seeds: seeds::bulk,
    },
    Target {
        name: "imports",
        check: imports,
        seeds: seeds::imports,
    },
    Target {
        name: "forwarded",
        check: forwarded,
        seeds: seeds::forwarded,
    },
    Target {
        name: "times",
        check: times,
        seeds: seeds::times,
    },
    Target {
        name: "file_recovery",
        check: file_recovery,
        seeds: recovery::seeds,
    },
];
