//! Clusters of several nodes in one process, over loopback.

#[cfg(test)]
mod acks;
#[cfg(test)]
mod alarms;
#[cfg(test)]
mod alone;
#[cfg(test)]
mod blocked_port;
#[cfg(test)]
mod clocks;
#[cfg(test)]
mod copies;
#[cfg(test)]
mod dead_nodes;
#[cfg(test)]
mod deliveries;
#[cfg(test)]
mod disk_limit;
#[cfg(test)]
mod durations;
#[cfg(test)]
mod ending;
#[cfg(test)]
mod failing_store;
#[cfg(test)]
mod forks;
#[cfg(test)]
mod forming;
#[cfg(test)]
mod hanging_disk;
#[cfg(test)]
mod held_up;
#[cfg(test)]
mod late_renewals;
#[cfg(test)]
mod leadership;
#[cfg(test)]
mod many_links;
#[cfg(test)]
mod membership;
#[cfg(test)]
mod moved;
#[cfg(test)]
mod owners;
#[cfg(test)]
mod partition;
#[cfg(test)]
mod preconditions;
#[cfg(test)]
mod prefetch;
#[cfg(test)]
mod recovery;
mod serving;
#[cfg(test)]
mod settled;
#[cfg(test)]
mod sick;
#[cfg(test)]
mod signing_keys;
#[cfg(test)]
mod slow_dns;
#[cfg(test)]
mod snapshots;
#[cfg(test)]
mod splits;
#[cfg(test)]
#[cfg(test)]
mod streams_during_wakes;
#[cfg(test)]
mod subscriptions;
#[cfg(test)]
mod support;
#[cfg(test)]
mod system_calls;
#[cfg(test)]
mod wire;
#[cfg(test)]
mod work;
