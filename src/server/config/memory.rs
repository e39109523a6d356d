//! The memory budget, and the defaults that follow it.

use std::{env, thread};

use tokio::runtime::Builder;
use weir_cluster::MemoryBudget;

use super::{Config, Settings, Source, Storage, memory_limit};

/// The smallest `memory_bytes`. An idle node takes about half of it.
pub(super) const MIN_MEMORY_BYTES: u64 = 128 << 20;

/// The budget for a value of `memory_bytes`.
fn budget(memory_bytes: u64) -> MemoryBudget {
    let bytes = match memory_bytes {
        0 => memory_limit(),
        bytes => Some(bytes),
    };
    bytes.map_or(MemoryBudget::UNLIMITED, MemoryBudget::new)
}

/// Lowers the defaults of the memory settings to their shares of the budget. The largest request and response still fit.
pub(super) fn apply_budget(settings: &mut Settings) {
    let number = |name| {
        settings
            .get(name)
            .and_then(|setting| setting.text.parse().ok())
            .unwrap_or(0)
    };
    let budget = budget(number("memory_bytes"));
    let read_bytes = number("max_read_bytes").max(weir_http::Settings::default().max_read_bytes);
    let mut body_bytes = number("max_body_bytes");
    let is_in_memory = settings.get("storage").is_some_and(|storage| storage.text == "memory");
    let is_default = settings
        .get("max_body_bytes")
        .is_some_and(|body| body.source == Source::Default);
    if is_in_memory && is_default {
        // A write takes several times its size, and the streams have taken their share for good.
        body_bytes = body_bytes.min(budget.body_bytes());
    }
    for (name, bytes) in [
        ("max_body_bytes", body_bytes),
        ("cache_bytes", budget.cache_bytes()),
        ("max_inflight_body_bytes", budget.body_bytes().max(body_bytes)),
        ("max_inflight_answer_bytes", budget.response_bytes().max(read_bytes)),
    ] {
        if let Some(setting) = settings.get_mut(name)
            && setting.source == Source::Default
        {
            setting.text = bytes.to_string();
        }
    }
}

impl Config {
    /// A builder of the server's runtime, with as many threads as the memory budget allows.
    pub fn runtime_builder(&self) -> Builder {
        let budget = budget(self.memory_bytes);
        let mut builder = Builder::new_multi_thread();
        // Bounding the calls in flight does not bound the pool. A thread that waits for a core does not count as idle, even
        // if another has taken its call, so on a busy machine tokio starts ever more of them.
        builder.max_blocking_threads(budget.blocking_threads());
        // tokio reads this variable itself.
        if env::var_os("TOKIO_WORKER_THREADS").is_none() {
            let cores = thread::available_parallelism().map_or(1, usize::from);
            builder.worker_threads(budget.worker_threads(cores));
        }
        builder
    }

    /// The memory limit that the allocator should allow for. With the storage `memory`, streams take half of the budget, and no
    /// disk bounds how fast memory is freed.
    #[must_use]
    pub fn allocator_limit(&self) -> Option<u64> {
        match (self.storage, self.memory_bytes) {
            (Storage::Memory, 0) => memory_limit().map(|bytes| bytes / 4),
            (Storage::Memory, bytes) => Some(bytes / 4),
            _ => memory_limit(),
        }
    }

    /// See [`MemoryBudget::pressure_bytes`].
    pub(crate) fn pressure_bytes(&self) -> u64 {
        budget(self.memory_bytes).pressure_bytes()
    }

    /// The node's budget. Also reports it in the log and the metrics.
    pub(crate) fn announce_memory(&self) -> MemoryBudget {
        const GAUGE: &str = "weir_memory_budget_bytes";
        let budget = budget(self.memory_bytes);
        let memory_bytes = budget.bytes();
        if budget != MemoryBudget::UNLIMITED {
            tracing::info!(memory_bytes, "sizing caches and queues for the memory budget");
            metrics::describe_gauge!(
                GAUGE,
                "The memory budget for which this node sizes its caches and queues."
            );
            metrics::gauge!(GAUGE).set(memory_bytes as f64);
        }
        if self.cache_bytes + self.max_inflight_body_bytes + self.max_inflight_answer_bytes > memory_bytes / 2 {
            tracing::warn!(
                memory_bytes,
                "cache_bytes, max_inflight_body_bytes and max_inflight_answer_bytes add up to over half of the \
                 memory budget: the node may run out of memory under load"
            );
        }
        budget
    }
}

#[cfg(test)]
mod tests {
    use super::super::ConfigError;
    use super::super::layers::{apply_flags, defaults};
    use super::*;

    /// The memory for the cache, bodies and responses, in MiB.
    fn shares(flags: &[(&'static str, &str)]) -> Result<[u64; 3], ConfigError> {
        let mut settings = defaults();
        let flags: Vec<_> = flags.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        apply_flags(&mut settings, &flags)?;
        apply_budget(&mut settings);
        let config = Config::new(&settings)?;
        Ok([
            config.cache_bytes,
            config.max_inflight_body_bytes,
            config.max_inflight_answer_bytes,
        ]
        .map(|bytes| bytes >> 20))
    }

    #[test]
    fn defaults_follow_budget_and_explicit_values_win() {
        let small = ("memory_bytes", "512MiB");
        assert_eq!(shares(&[small]).unwrap(), [48, 32, 32]);
        assert_eq!(shares(&[("memory_bytes", "64GiB")]).unwrap(), [256, 512, 512]);
        assert_eq!(shares(&[small, ("cache_bytes", "256MiB")]).unwrap(), [256, 32, 32]);
        let large_messages = [small, ("max_body_bytes", "40MiB"), ("max_read_bytes", "64MiB")];
        assert_eq!(shares(&large_messages).unwrap(), [48, 40, 64]);
    }

    #[test]
    fn only_smallest_nodes_in_memory_take_smaller_bodies() {
        let body_mib = |flags: &[_]| shares(flags).unwrap()[1];
        let memory = ("storage", "memory");
        let smallest = ("memory_bytes", "128MiB");
        assert_eq!(body_mib(&[memory, smallest]), 8);
        assert_eq!(body_mib(&[smallest]), 16);
        assert_eq!(body_mib(&[memory, ("memory_bytes", "256MiB")]), 16);
        assert_eq!(body_mib(&[memory, smallest, ("max_body_bytes", "12MiB")]), 12);
    }

    #[test]
    fn budget_without_unit_is_refused() {
        let refusal = shares(&[("memory_bytes", "512")]).unwrap_err().to_string();
        assert!(
            refusal.ends_with("--memory-bytes; allowed: 0, or at least 128MiB"),
            "{refusal}"
        );
    }
}
