//! Commands to the meta group, their outcomes and errors.

pub(crate) mod error;
pub(crate) mod reply;
pub(crate) mod request;

pub use error::{BootstrapRefusal, MetaError, Reason};
pub use request::{Bootstrap, NewNode};
