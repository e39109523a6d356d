//! Why a request is refused, for the metrics and the cluster's status.

use weir_protocol::error::ClientLimit;

/// Why a request is refused. It is an extension of the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    Requests,
    Bytes,
    LiveReads,
    Creates,
    Quota,
    Bodies,
    Responses,
    Queue,
    Memory,
    Connections,
}

impl Reason {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Requests => "max_requests",
            Self::Bytes => "max_bytes",
            Self::LiveReads => "max_live_reads",
            Self::Creates => "max_creates",
            Self::Quota => "quota",
            Self::Bodies => "bodies",
            Self::Responses => "responses",
            Self::Queue => "queue",
            Self::Memory => "memory",
            Self::Connections => "max_connections",
        }
    }
}

impl From<ClientLimit> for Reason {
    fn from(limit: ClientLimit) -> Self {
        match limit {
            ClientLimit::Requests => Self::Requests,
            ClientLimit::Bytes => Self::Bytes,
            ClientLimit::Creates => Self::Creates,
            ClientLimit::LiveReads => Self::LiveReads,
        }
    }
}
