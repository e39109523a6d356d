//! Prometheus' standard metrics of the process.
//!
//! They bypass the recorder, whose counters are integers: CPU time is a counter with fractions of a second.

use metrics_process::collector::collect;

/// The current values in Prometheus' text format. Those that the system does not report are left out.
pub(crate) fn render() -> String {
    let process = collect();
    let mut text = String::new();
    if let Some(seconds) = process.cpu_seconds_total {
        let help = "Total user and system CPU time spent in seconds.";
        text += &family("cpu_seconds_total", "counter", help, seconds);
    }
    let gauges = [
        ("open_fds", "Number of open file descriptors.", process.open_fds),
        ("max_fds", "Maximum number of open file descriptors.", process.max_fds),
        (
            "virtual_memory_bytes",
            "Virtual memory size in bytes.",
            process.virtual_memory_bytes,
        ),
        (
            "virtual_memory_max_bytes",
            "Maximum amount of virtual memory available in bytes.",
            process.virtual_memory_max_bytes,
        ),
        (
            "resident_memory_bytes",
            "Resident memory size in bytes.",
            process.resident_memory_bytes,
        ),
        (
            "start_time_seconds",
            "Start time of the process since unix epoch in seconds.",
            process.start_time_seconds,
        ),
        ("threads", "Number of OS threads in the process.", process.threads),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            text += &family(name, "gauge", help, value);
        }
    }
    text
}

fn family(name: &str, kind: &str, help: &str, value: impl std::fmt::Display) -> String {
    format!("# HELP process_{name} {help}\n# TYPE process_{name} {kind}\nprocess_{name} {value}\n\n")
}

#[cfg(test)]
mod tests {
    use super::render;

    #[test]
    fn cpu_time_is_counter() {
        let text = render();
        assert!(text.contains("# TYPE process_cpu_seconds_total counter\n"), "{text}");
        assert!(text.contains("# TYPE process_resident_memory_bytes gauge\n"), "{text}");
    }
}
