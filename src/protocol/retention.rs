//! Trims, and the limits that cause them (protocol section 4, "Retention").

use crate::offset::Offset;

/// How much of a stream is kept. A message is dropped once it is beyond either limit. The default keeps everything.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// Keep the complete messages that make up this many stored bytes at the end of the stream.
    pub bytes: Option<u64>,
    /// Keep messages for this many seconds.
    pub seconds: Option<u64>,
}

impl Retention {
    /// What a stream's own limits amount to under a policy: the lower of each limit. A policy without limits keeps everything.
    #[must_use]
    pub fn under(self, policy: Self) -> Self {
        if !policy.is_limited() {
            return policy;
        }
        Self {
            bytes: self.bytes.into_iter().chain(policy.bytes).min(),
            seconds: self.seconds.into_iter().chain(policy.seconds).min(),
        }
    }

    /// Whether there is any limit.
    #[must_use]
    pub fn is_limited(self) -> bool {
        self != Self::default()
    }
}

/// The part of a stream that can be read, and the limits that move it. The default is the whole stream, for ever.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Window {
    /// Everything before this offset was trimmed.
    pub earliest: Offset,
    /// The limits in force.
    pub retention: Retention,
}
