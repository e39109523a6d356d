//! Limits of open files and connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit of open files as far as the system allows. The usual default is made for programs that use `select`,
/// and is too small for a server with a connection per reader. Returns the new limit, if there is one.
pub fn raise_limit() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return maximum;
    }
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    let Err(cause) = set(maximum) else {
        return maximum;
    };
    let is_low = current.is_some_and(|current| current < FALLBACK_LIMIT);
    if is_low && set(Some(FALLBACK_LIMIT)).is_ok() {
        return Some(FALLBACK_LIMIT);
    }
    tracing::warn!(%cause, ?current, ?maximum, "the limit of open files could not be raised");
    current
}

/// Some versions of macOS report no maximum, but refuse any limit above this one, their `OPEN_MAX`.
const FALLBACK_LIMIT: u64 = 10_240;

/// How many connections clients may have. `limit` is the limit of open files. `wanted` is the configured number, and 0
/// means as many as possible. The remaining files are for the storage, which must always be able to open one, and for other
/// nodes.
pub(crate) fn max_connections(limit: Option<u64>, wanted: u64) -> usize {
    let reserved = |limit: u64| (limit / 4).min(MAX_STORAGE_FILES) + SPARE_CONNECTIONS;
    let most = limit.map_or(u64::MAX, |limit| limit.saturating_sub(reserved(limit)).max(1));
    if wanted > most {
        tracing::warn!(
            wanted,
            most,
            "the limit of open files allows fewer connections than max_connections"
        );
    }
    let connections = if wanted == 0 { most } else { wanted.min(most) };
    usize::try_from(connections).unwrap_or(usize::MAX)
}

/// Upper bound of the files reserved for the storage: those of 1,024 groups, snapshots and the journal.
const MAX_STORAGE_FILES: u64 = 4096;

/// Files reserved for the connections of operators, and for connections that are being refused.
const SPARE_CONNECTIONS: u64 = 128;

#[cfg(test)]
mod tests {
    use super::max_connections;

    #[test]
    fn max_connections_reserves_files_for_storage() {
        for (limit, wanted, connections) in [
            (Some(64), 0, 1),
            (Some(1024), 0, 640),
            (Some(1024), 100, 100),
            (Some(1024), 1000, 640),
            (Some(1_000_000), 0, 995_776),
            (None, 0, usize::MAX),
            (None, 5, 5),
        ] {
            assert_eq!(max_connections(limit, wanted), connections, "{limit:?} {wanted}");
        }
    }
}
