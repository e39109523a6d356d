//! Admission: whether there is room for a request, its body and its response. [`weir_budget`] has the rule.
//!
//! | file | contents |
//! |---|---|
//! | `gate` | the gate that every request passes, and the pools |
//! | `overload` | refuses appends that would wait for too long |
//! | `body`, `read_ahead` | receiving a body under a size limit, a minimum rate and its pool |
//! | `permit` | the memory of responses |
//! | `refusals` | who has been refused lately, and how long a further refusal waits |

pub(crate) mod body;
pub(crate) mod gate;
mod overload;
pub(crate) mod permit;
pub(crate) mod read_ahead;
pub(crate) mod refusals;
