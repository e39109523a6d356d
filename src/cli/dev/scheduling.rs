//! The scheduling policy of nodes that share a machine.

#[cfg(target_os = "linux")]
mod linux {
    use std::io;

    use rustix::process::getpriority_process;
    use thread_priority::{
        NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy, set_thread_priority_and_policy,
        thread_native_id,
    };

    /// `SCHED_BATCH`: a task that wakes up does not preempt the running one.
    const POLICY: ThreadSchedulePolicy = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Batch);

    pub(super) fn use_batch_scheduling() -> io::Result<()> {
        let nice = getpriority_process(None)?;
        let priority = priority_of(nice).ok_or(io::ErrorKind::Unsupported)?;
        set_thread_priority_and_policy(thread_native_id(), priority, POLICY).map_err(io::Error::other)
    }

    /// Finds the priority that keeps the current nice value. The library sets a nice value together with the policy, and
    /// expects it as a percentage.
    fn priority_of(nice: i32) -> Option<ThreadPriority> {
        let mut priorities = (0_u8..100).filter_map(|part| ThreadPriority::try_from(part).ok());
        priorities.find(|priority| priority.to_posix(POLICY) == Ok(nice))
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn every_nice_value_can_be_kept() {
            for nice in -20..=19 {
                let priority = priority_of(nice).unwrap();
                assert_eq!(priority.to_posix(POLICY), Ok(nice));
            }
        }
    }
}

/// Sets `SCHED_BATCH` for this thread and the processes that it starts later. Nodes on one machine constantly wake each
/// other. Without preemption, each handles all requests that have arrived before the next one runs. Three nodes on two
/// processors do a sixth more writes, with less than a tenth of the preemptions.
///
/// If the system does not support or allow this, the nodes still start, but are slower.
pub(super) fn use_batch_scheduling() {
    #[cfg(target_os = "linux")]
    if let Err(cause) = linux::use_batch_scheduling() {
        crate::client::print_stderr(format_args!("weir: cannot set the nodes' scheduling policy: {cause}"));
    }
}
