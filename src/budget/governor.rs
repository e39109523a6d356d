//! Whether memory is short, and the pools that depend on that.

use std::sync::{Arc, OnceLock};

use crate::kind::Kind;
use crate::pool::Pool;
use crate::pressure::{MemoryRoom, Pressure, anonymous_bytes};
use crate::shortage_log::ShortageLog;

/// Less than this needs no admission. The pools bound it well enough.
pub const ADMITTED_FROM_BYTES: u64 = 4 << 20;

/// Memory is critical from one part in so many beyond the threshold.
const CRITICAL_PARTS: u64 = 8;

/// More than the requests take that may still begin beyond the threshold.
const MIN_CRITICAL_MARGIN_BYTES: u64 = 40 << 20;

static INSTALLED: OnceLock<Governor> = OnceLock::new();

static UNLIMITED: Governor = Governor {
    pressure: None,
    log: ShortageLog::new(),
};

/// Watches the memory of the process. There is one for each process, as that is what the system measures and kills.
#[derive(Debug)]
pub struct Governor {
    pressure: Option<Pressure>,
    log: ShortageLog,
}

/// How much memory is left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Memory {
    /// The process is below its threshold.
    Ample,
    /// Only light clients may begin new work.
    Short,
    /// It has gone on growing, so refusing new work is not enough.
    Critical,
}

impl Governor {
    /// A governor for which memory is short once `measure` reaches `threshold_bytes`.
    #[must_use]
    pub fn new(threshold_bytes: u64, measure: fn() -> Option<u64>) -> Self {
        Self {
            pressure: Some(Pressure::new(threshold_bytes, measure)),
            log: ShortageLog::new(),
        }
    }

    /// Gives the process its governor, unless it has one already. Must precede the creation of front ends and listeners.
    pub fn install(threshold_bytes: u64) {
        if cfg!(target_os = "linux") && anonymous_bytes().is_none() {
            tracing::warn!(
                "cannot measure the process's memory, as /proc/self/status does not show it: the node may exceed its budget"
            );
        }
        INSTALLED.get_or_init(|| Self::new(threshold_bytes, anonymous_bytes));
    }

    /// The governor that was installed, or else one for which memory is never short.
    pub fn of_process() -> &'static Self {
        INSTALLED.get().unwrap_or(&UNLIMITED)
    }

    /// Whether memory can become short.
    pub fn is_limited(&self) -> bool {
        self.pressure.is_some()
    }

    /// The memory from which it is short.
    pub fn threshold_bytes(&self) -> u64 {
        self.pressure.as_ref().map_or(u64::MAX, Pressure::threshold_bytes)
    }

    /// How much memory is left. Logs when that changes.
    pub fn memory(&self) -> Memory {
        self.memory_with(0)
    }

    fn memory_with(&self, spare_bytes: u64) -> Memory {
        let Some(pressure) = &self.pressure else {
            return Memory::Ample;
        };
        let used_bytes = pressure.used_bytes();
        let threshold_bytes = pressure.threshold_bytes();
        if used_bytes.saturating_add(spare_bytes) < threshold_bytes {
            self.log.note_ample(used_bytes);
            return Memory::Ample;
        }
        self.log.note_short(used_bytes, spare_bytes, threshold_bytes);
        let margin_bytes = MIN_CRITICAL_MARGIN_BYTES.max(threshold_bytes / CRITICAL_PARTS);
        if used_bytes >= threshold_bytes.saturating_add(margin_bytes) {
            Memory::Critical
        } else {
            Memory::Short
        }
    }

    /// An [elastic](Pool::elastic) pool that grows until memory is short, for what libraries allocate and nobody can count exactly.
    /// It keeps `spare_bytes` free for each of its units.
    pub fn pool(&'static self, kind: Kind, light: u64, spare_bytes: u64) -> Arc<Pool> {
        Pool::elastic(kind, light, move |units| {
            self.memory_with(units.saturating_mul(spare_bytes)) == Memory::Ample
        })
    }

    /// Waits until the process has room for a step of replication that takes `bytes`. Such a step cannot be refused, and never
    /// waits behind a client's work.
    pub async fn room_for(&self, bytes: u64) -> Option<MemoryRoom<'_>> {
        Some(self.pressure.as_ref()?.room_for(bytes).await)
    }

    /// Waits until the process has room for new work that takes `bytes`, or until no other such work is in progress. The work
    /// must not wait for a client, or for admission at another node.
    pub async fn admission(&self, bytes: u64) -> Option<MemoryRoom<'_>> {
        if bytes < ADMITTED_FROM_BYTES {
            return None;
        }
        Some(Box::pin(self.pressure.as_ref()?.admit(bytes)).await)
    }
}
