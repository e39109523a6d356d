//! Authentication: who sends a request, and what it may do.
//!
//! | file | contents |
//! |---|---|
//! | `callers` | who is served without authentication |
//! | `login` | checks a request's credentials |
//! | `session` | a login's rights and limits, and its end |
//! | `token_lease` | bounds how stale the simple tokens may be |
//! | `guard`, `subscription_guard` | check the rights of every operation, below all handlers |

pub mod callers;
pub(crate) mod guard;
pub(crate) mod login;
pub(crate) mod session;
pub(crate) mod subscription_guard;
pub(crate) mod token_lease;
