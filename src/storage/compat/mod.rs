//! Released items, as adapters. Nothing else in the product uses them.
//!
//! | file | contents |
//! |---|---|
//! | `convert` | released operations as commands, and replies as outcomes |
//! | `deprecated` | the methods of `Storage` that had moved to `ReplicaStore` |
//! | `extended` | commands and batches from version 6 of the rules on, in types that can grow |
//! | `import_outcome` | the results of imports, in the released type of outcomes |
//! | `op` | the released commands, batches and outcomes |
//! | `provided` | the bodies of the provided methods of `Storage` |
//! | `replica` | the released trait `ReplicaStore` |
//! | `storage` | the released trait `Storage` |
//! | `texts` | the released faults and their texts |
//! | `from_contract`, `to_contract` | adapters between the released traits and the contract |
//! | `retention`, `split`, `subscriptions`, `tier` | the released paths of the features |

#![allow(deprecated, reason = "these adapters implement the deprecated trait")]

pub(crate) mod convert;
pub(crate) mod deprecated;
pub(crate) mod extended;
mod from_contract;
pub(crate) mod import_outcome;
pub(crate) mod op;
pub(crate) mod provided;
pub mod replica;
pub mod retention;
pub mod split;
pub(crate) mod storage;
pub mod subscriptions;
pub(crate) mod texts;
pub mod tier;
mod to_contract;
