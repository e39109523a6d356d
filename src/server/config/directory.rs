//! Paths of directories, as people write them.

use std::env;
use std::path::Path;

use crate::data_dir;

/// Parses a path. `value` is the cleaned-up form of `written`. A value that still has a quote or a `~` would name a new,
/// empty folder in the working directory, so that all streams would seem lost.
///
/// If a folder with exactly that name exists and has streams, it is used.
pub(super) fn read(written: &str, value: &str) -> Option<String> {
    let is_plain = written == value && !value.starts_with(UNEXPANDED_STARTS);
    if !is_plain && data_dir::has_streams(Path::new(written)) {
        return Some(literal_path(written));
    }
    if value.is_empty() || value.contains(char::is_control) || value.contains("://") {
        return None;
    }
    match value.strip_prefix('~') {
        Some(below) if below.is_empty() || below.starts_with('/') => {
            let home = env::home_dir().filter(|home| home.is_absolute())?;
            home.join(below.trim_start_matches('/'))
                .into_os_string()
                .into_string()
                .ok()
        }
        _ => (!value.starts_with(UNEXPANDED_STARTS)).then(|| value.to_owned()),
    }
}

/// Characters that begin a path only if no shell expanded it: home directory, variable, quote.
const UNEXPANDED_STARTS: [char; 6] = ['~', '$', '"', '\'', '“', '‘'];

/// The same path in a spelling that parsing leaves unchanged.
fn literal_path(path: &str) -> String {
    let begin = if path.starts_with('/') { "" } else { "./" };
    let end = if path.ends_with('/') { "" } else { "/" };
    format!("{begin}{path}{end}")
}
