//! Commands to the meta group, their outcomes and errors.

mod error;
mod reply;
mod request;

pub use error::{BootstrapRefusal, MetaError, Reason};
pub use reply::{Outcome, Registered, Reply, Request};
pub use request::{Bootstrap, Command, NewNode, ReplaceNode, StartMove};
