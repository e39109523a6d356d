//! The released texts of faults.

use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

/// Error text for a fork that is created after its source's retention ran out ([`crate::RETAINED_FOR_MS`]).
pub const LATE_FORK: &str = FaultReason::LateFork.text();

/// Error text for a write that would come between the parts of an import.
pub const BEING_IMPORTED: &str = FaultReason::BeingImported.text();

/// Error text for a create whose name belongs to a stream that may not have expired: a clock may be wrong.
pub const UNSETTLED_END: &str = FaultReason::UnsettledEnd.text();

/// The texts of [`crate::split::WRONG_GROUP`] and [`crate::split::SOURCE_MOVED`].
pub const TEXTS: [&str; 2] = [FaultReason::WrongGroup.text(), FaultReason::SourceMoved.text()];

/// The group does not own the slot, or refuses such commands in this phase of a split. Nothing was done.
pub const WRONG_GROUP: Fault = Fault::Unavailable(FaultReason::WrongGroup.text());

/// The group owns a new fork's slot, but no longer its source's. Nothing was done.
pub const SOURCE_MOVED: Fault = Fault::Unavailable(FaultReason::SourceMoved.text());

/// A read needs blocks from the cold tier.
pub const TIERED: Fault = Fault::Unavailable(FaultReason::Tiered.text());

/// Why a create is refused while its predecessor's links are being removed. Each attempt removes more of them.
pub const STILL_DELETING: &str = weir_subscription::STILL_DELETING;
