//! Logins: who may do what below which path, and how much. Without tasks and network I/O.
//!
//! | file | contents |
//! |---|---|
//! | `right`, `grant` | Rights, and rights below a path |
//! | `advice` | The correct form of a grant that is written like a pattern, a template or a URL |
//! | `secret` | Types that print secrets redacted; recognizing secrets in text |
//! | `token` | Simple tokens, which the server keeps as hashes |
//! | `link` | Signed links to one stream |
//! | `jwt/`, `signature` | JSON Web Tokens and their signatures |
//! | `encoding` | The encodings in which providers publish keys |
//! | `error` | Why credentials are refused |
//! | `limits`, `own_limits` | Rate limits per client; those of a token |
//! | `policy` | Checks credentials, and whether a login is still valid |
//!
//! Invariants:
//! - Without a grant, nothing is allowed.
//! - Invalid credentials are refused, even where none are needed.
//! - Secrets are compared in constant time, and no `Debug` output contains one.

mod advice;
mod encoding;
mod error;
pub mod grant;
pub mod jwt;
mod limits;
pub mod link;
mod own_limits;
mod policy;
mod right;
pub mod secret;
mod signature;
pub mod token;

pub use encoding::is_public_key;
pub use error::{LoginError, MAX_EXPIRY, check_expiry};
pub use grant::{Grant, Grants, Range};
pub use limits::{LimitReached, Limiter, Limits, LiveRead, Use};
pub use own_limits::OwnLimits;
pub use policy::{Credentials, Login, Policy, Principal};
pub use right::{Right, Rights};
