//! Weir's extensions of the protocol: their state, their commands and their queries.
//!
//! | file | contents |
//! |---|---|
//! | `retention/` | limits, policies and quotas; what forks need of a trimmed stream |
//! | `split/` | which slots a store owns, and the steps of a split |
//! | `subscriptions/` | what a store keeps for subscriptions |
//! | `tier/` | the index of the payload that is in object storage |
//! | `forks` | queries about forks between groups |

pub mod forks;
pub mod retention;
pub mod split;
pub mod subscriptions;
pub mod tier;
