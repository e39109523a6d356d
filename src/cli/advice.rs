//! Points the commands that an output advises at the cluster that it is about. Pasted without the flags that were typed to reach
//! that cluster, they would act on the one at the default address.

use std::sync::OnceLock;

use crate::format::shell_quote;

/// The commands that use the admin API, and the exceptions among them.
const CONNECTING: [&str; 3] = ["cluster", "token", "policy"];
const OFFLINE: [&str; 3] = ["restore", "verify", "backups"];

static CONNECTION_FLAGS: OnceLock<Vec<String>> = OnceLock::new();

/// A flag with its value, for a shell.
pub(crate) fn flag(name: &str, value: &str) -> String {
    let separator = if value.is_empty() || value.starts_with('-') {
        '='
    } else {
        ' '
    };
    format!("{name}{separator}{}", shell_quote(value))
}

/// Records how this process reaches the admin API. `url` replaces the typed one, which may have a password.
pub(crate) fn record_connection(url: &str) {
    let typed = Vec::from_iter(std::env::args_os().map(|word| word.to_string_lossy().into_owned()));
    let mut flags = Vec::new();
    for (index, word) in typed.iter().enumerate() {
        let next = typed.get(index + 1).map_or("", String::as_str);
        match word.split_once('=').unwrap_or((word, next)) {
            (name @ "--admin-url", _) => flags.push(flag(name, url)),
            (name @ ("--ca" | "--cert" | "--key" | "--token-file"), path) => flags.push(flag(name, path)),
            _ => {}
        }
    }
    CONNECTION_FLAGS.get_or_init(|| flags);
}

/// The flags that were typed to reach the admin API.
pub(crate) fn connection_flags() -> &'static [String] {
    CONNECTION_FLAGS.get().map_or(&[], Vec::as_slice)
}

/// Adds the [`connection_flags`] to each command in backticks that needs them.
pub(crate) fn complete(text: &str) -> String {
    with_flags(text, &connection_flags().join(" "))
}

fn with_flags(text: &str, flags: &str) -> String {
    let mut completed = String::with_capacity(text.len());
    for piece in text.split_inclusive('`') {
        match piece.strip_suffix('`') {
            Some(command) if completed.ends_with('`') && connects(command) && !command.contains(flags) => {
                completed.extend([command, " ", flags, "`"]);
            }
            _ => completed.push_str(piece),
        }
    }
    completed
}

fn connects(command: &str) -> bool {
    match Vec::from_iter(command.split(' '))[..] {
        ["weir", group, action, ..] => CONNECTING.contains(&group) && !OFFLINE.contains(&action),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_of_the_admin_api_get_flags() {
        let text = "a`b: run `weir cluster recover`, then `weir token list`";
        assert_eq!(with_flags(text, ""), text);
        let completed = "a`b: run `weir cluster recover --ca c`, then `weir token list --ca c`";
        assert_eq!(with_flags(text, "--ca c"), completed);
        for text in [completed, "`weir cluster verify DIR`", "`weir stream list`"] {
            assert_eq!(with_flags(text, "--ca c"), text);
        }
    }
}
