//! What clients use, across all groups.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 3 | `retention` | policies, sweeps and usage |
//! | 3 | `subscription` | subscriptions: notifications of appends, wakes, deliveries |
//! | 2 | `streams` | the trait `StreamApi` across groups |
//! | 1 | `fork` | forks of streams in other groups |
//! | 1 | `tier` | the cold tier: old payload in object storage |

pub(crate) mod fork;
pub(crate) mod retention;
pub(crate) mod streams;
pub(crate) mod subscription;
pub(crate) mod tier;
