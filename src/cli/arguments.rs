//! Parses the command line as it was written, by hand or in a script of another system.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, FromArgMatches as _};
use weir_auth::secret::{HIDDEN, Redacted, looks_like_secret, redact};
use weir_server::exit::Exit;
use weir_server::text;

use crate::cli::Cli;
use crate::help;

/// Parses the arguments, of which the first is the program's name.
///
/// # Errors
/// clap's error, which may also be a help text.
pub(crate) fn parse(written: Vec<OsString>) -> Result<Cli, clap::Error> {
    let meant = without_line_ends(&written);
    parse_exactly(&meant).or_else(|error| with_lines_flag(&meant).ok_or_else(|| with_other_groups(error)))
}

fn parse_exactly(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&help::command().try_get_matches_from(arguments)?)
}

/// Prints the error, or the help text that it is. Returns the exit code.
pub(crate) fn report(error: &clap::Error) -> ExitCode {
    let text = error.render().to_string();
    let shown = text::shown_lines(&without_secrets(error, &text));
    // Errors cannot be reported if stderr is closed.
    let _ = if shown == text {
        error.print()
    } else {
        io::stderr().write_all(shown.as_bytes())
    };
    if error.use_stderr() {
        Exit::Usage.into()
    } else {
        Exit::Done.into()
    }
}

/// clap quotes the argument that it refuses, which may be a secret in the wrong place.
fn without_secrets(error: &clap::Error, text: &str) -> String {
    let quoted = match error.kind() {
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => ContextKind::InvalidValue,
    };
    let Some(ContextValue::String(argument)) = error.get(quoted) else {
        return redact(text).into_owned();
    };
    let mut shown = Redacted::new(argument).to_string();
    if shown == *argument && looks_like_secret(argument) && !argument.starts_with("--") {
        HIDDEN.clone_into(&mut shown);
    }
    redact(&text.replace(argument, &shown)).into_owned()
}

/// Points from an unknown command to those of that name in other groups, as from `weir backup` to `weir cluster backup`.
fn with_other_groups(mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let found = commands_named(name, &help::command(), "weir");
    if error.kind() == ErrorKind::InvalidSubcommand && !found.is_empty() {
        let tips = found.iter().map(|command| format!("did you mean '{command}'?").into());
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips.collect()));
    }
    error
}

/// The whole command lines of all commands with this name below `group`, whose own is `path`.
fn commands_named(name: &str, group: &Command, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for command in group.get_subcommands() {
        let path = format!("{path} {}", command.get_name());
        if command.get_name() == name {
            found.push(path.clone());
        }
        found.extend(commands_named(name, command, &path));
    }
    found
}

/// Removes trailing carriage returns. A script with Windows line endings leaves one after each line's last argument,
/// and so do variables read from such a file. Only data to append may keep it.
fn without_line_ends(written: &[OsString]) -> Vec<OsString> {
    let trimmed: Vec<OsString> = written.iter().map(|argument| trim(argument)).collect();
    let meant = |(at, argument): (usize, &OsString)| {
        let mut others = trimmed.clone();
        others[at].clone_from(argument);
        let is_meant = *argument == trimmed[at] || is_data(&others);
        let meant = if is_meant { argument } else { &trimmed[at] };
        // Blanks before such a line end make it an argument of its own.
        (is_meant || !meant.is_empty()).then(|| meant.clone())
    };
    written.iter().enumerate().filter_map(meant).collect()
}

fn trim(argument: &OsStr) -> OsString {
    let bytes = argument.as_bytes();
    let end = bytes.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
    OsString::from_vec(bytes[..end.map_or(0, |last| last + 1)].to_vec())
}

/// Whether the line end in these arguments belongs to data.
fn is_data(arguments: &[OsString]) -> bool {
    let Ok(matches) = help::command().try_get_matches_from(arguments) else {
        return false;
    };
    let mut operation = &matches;
    while let Some((_, below)) = operation.subcommand() {
        operation = below;
    }
    let data = operation.try_get_raw("data").ok().flatten();
    data.into_iter().flatten().any(|data| trim(data) != *data)
}

/// `tail -5` means `tail -n 5`.
fn with_lines_flag(arguments: &[OsString]) -> Option<Cli> {
    let count = |argument: &OsString| {
        let count = argument.to_str()?.strip_prefix('-')?;
        count.parse::<usize>().is_ok().then(|| format!("-n{count}"))
    };
    let tail = arguments.iter().position(|argument| argument == "tail")?;
    let (at, flag) = (tail + 1..arguments.len()).find_map(|at| Some((at, count(&arguments[at])?)))?;
    let mut meant = arguments.to_vec();
    meant[at] = flag.into();
    parse_exactly(&meant).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meant(written: &[&str]) -> Vec<OsString> {
        let written: Vec<OsString> = ["weir"].iter().chain(written).map(OsString::from).collect();
        without_line_ends(&written).split_off(1)
    }

    #[test]
    fn line_ends_belong_to_data_only() {
        for (written, expected) in [
            (
                &["stream", "create", "x", "--closed\r"][..],
                &["stream", "create", "x", "--closed"][..],
            ),
            (&["stream\r\n", "list", "\r"], &["stream", "list"]),
            (&["stream", "list", ""], &["stream", "list", ""]),
            (
                &["stream", "append", "x\r", "x\r\n"],
                &["stream", "append", "x", "x\r\n"],
            ),
            (
                &[
                    "stream",
                    "create",
                    "--data=a\n",
                    "x\n",
                    "--content-type",
                    "text/plain\r",
                ],
                &["stream", "create", "--data=a\n", "x", "--content-type", "text/plain"],
            ),
            (
                &["stream", "append", "x", "--file", "f\r"],
                &["stream", "append", "x", "--file", "f"],
            ),
        ] {
            assert_eq!(meant(written), expected, "{written:?}");
        }
    }

    #[test]
    fn unknown_command_points_to_its_group() {
        for (word, tip) in [
            ("backup", "'weir cluster backup'"),
            ("restore", "'weir cluster restore'"),
            ("status", "'weir cluster status'"),
            ("recall", "'weir cluster tier recall'"),
            ("tail", "'weir stream tail'"),
            ("clustr", "'cluster'"),
        ] {
            let error = parse(["weir", word, "x"].map(OsString::from).into()).unwrap_err();
            assert!(error.to_string().contains(tip), "{error}");
        }
    }

    #[test]
    fn only_tail_takes_a_number_for_a_flag() {
        let parse =
            |arguments: &[&str]| parse(["weir", "stream"].iter().chain(arguments).map(OsString::from).collect());
        for arguments in [
            &["tail", "-5", "x"][..],
            &["tail", "x", "-5"],
            &["tail", "-f", "-12", "x"],
            &["tail", "-n", "-5", "x"],
            &["tail", "x", "--offset", "-1"],
        ] {
            assert!(parse(arguments).is_ok(), "{arguments:?}");
        }
        for arguments in [
            &["read", "-5", "x"][..],
            &["tail", "-5", "-6", "x"],
            &["tail", "-x", "x"],
        ] {
            assert!(parse(arguments).is_err(), "{arguments:?}");
        }
    }
}
