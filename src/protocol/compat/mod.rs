//! Released items that the product itself does not use.
//!
//! | file | contents |
//! |---|---|
//! | `streams`, `service` | the traits `Streams` and `StreamService` |
//! | `error`, `convert` | the errors that programs get, and those of the core as these |
//! | `adapter` | `StreamApi` on top of them |

mod adapter;
mod convert;
pub mod error;
pub(crate) mod service;
pub(crate) mod streams;
