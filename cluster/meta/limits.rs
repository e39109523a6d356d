//! Fixed limits of the control plane.

/// Number of slots that stream names hash to. Never changes.
pub const SLOTS: u16 = weir_protocol::slot::SLOTS;

/// Most groups in a cluster, without the meta group.
pub const MAX_GROUPS: u64 = 1024;

/// Most replicas of a group.
pub const MAX_REPLICATION_FACTOR: u32 = 7;

/// Most nodes in a cluster, without removed ones.
pub const MAX_NODES: usize = 1000;

/// The longest address, in bytes: a DNS name of 255 bytes, a colon and a port.
pub const MAX_ADDRESS_BYTES: usize = 261;

/// Most tokens in a cluster.
pub const MAX_TOKENS: usize = 10_000;

/// The longest name of a token, in bytes.
pub const MAX_TOKEN_NAME_BYTES: usize = 64;

/// Most grants of a token.
pub const MAX_TOKEN_GRANTS: usize = 64;

/// The longest grant, in bytes: all rights and the longest stream name.
pub const MAX_GRANT_BYTES: usize = 1100;

/// The longest zone name, in bytes. The same as for a Kubernetes label value.
pub const MAX_ZONE_BYTES: usize = 63;
