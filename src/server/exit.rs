//! Exit codes. `src/docs/reference/commands.md` has a table of them, and a test checks that it is complete.

use std::process::ExitCode;

/// An exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Done = 0,
    /// A failure without a code of its own.
    Failed = 1,
    /// The command line or the configuration is wrong. clap uses the same code.
    Usage = 2,
    /// The server cannot be reached, or the connection broke and could not be resumed.
    Unreachable = 3,
    /// The server responded with 404 or 410.
    NotFound = 4,
    /// The server responded with 403 or 409.
    Conflict = 5,
    /// The server responded with another 4xx.
    Refused = 6,
    /// The server responded with 408, 429 or 5xx.
    ServerFailed = 7,
    /// An address cannot be listened on.
    Address = 10,
    /// The data directory cannot be used, or is in use.
    DataDir = 11,
    /// The storage did not open.
    Open = 12,
    /// The storage failed while serving.
    Storage = 13,
    /// The graceful shutdown exceeded its time limit, or the storage could not be flushed.
    Shutdown = 14,
    /// No cluster accepts this node.
    Cluster = 15,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

impl Exit {
    const ALL: [Self; 14] = [
        Self::Done,
        Self::Failed,
        Self::Usage,
        Self::Unreachable,
        Self::NotFound,
        Self::Conflict,
        Self::Refused,
        Self::ServerFailed,
        Self::Address,
        Self::DataDir,
        Self::Open,
        Self::Storage,
        Self::Shutdown,
        Self::Cluster,
    ];

    /// The meaning of a child process's exit code.
    pub fn from_code(code: i32) -> Self {
        let known = Self::ALL.into_iter().find(|exit| *exit as i32 == code);
        known.unwrap_or(Self::Failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_lists_every_code() {
        let reference = include_str!("../docs/reference/commands.md");
        for exit in Exit::ALL {
            let row = format!("\n| {} | ", exit as u8);
            assert!(reference.contains(&row), "commands.md lacks {exit:?}: {row}");
        }
    }
}
