//! Parses the command line. Accepts `tail -5`, and the line endings of scripts written on Windows.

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
    let arguments = without_line_ends(&written);
    match parse_exactly(&arguments) {
        Ok(cli) => Ok(cli),
        Err(error) => with_lines_flag(&arguments).ok_or_else(|| with_other_groups(error)),
    }
}

fn parse_exactly(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&help::command().try_get_matches_from(arguments)?)
}

/// Prints clap's error, which may be a help text. Returns the exit code.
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

/// For an unknown command, suggests the commands with that name in other groups: `weir cluster backup` for `weir backup`.
fn with_other_groups(mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let commands = commands_named(name, &help::command(), "weir");
    if error.kind() == ErrorKind::InvalidSubcommand && !commands.is_empty() {
        let tips = commands
            .iter()
            .map(|command| format!("did you mean '{command}'?").into());
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips.collect()));
    }
    error
}

/// The full command lines of all commands with this name below `group`. `path` is the command line of `group`.
fn commands_named(name: &str, group: &Command, path: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for command in group.get_subcommands() {
        let path = format!("{path} {}", command.get_name());
        if command.get_name() == name {
            commands.push(path.clone());
        }
        commands.extend(commands_named(name, command, &path));
    }
    commands
}

/// Removes trailing carriage returns. A script with Windows line endings leaves one after each line's last argument,
/// and so do variables read from such a file. Only data to append may keep it.
fn without_line_ends(written: &[OsString]) -> Vec<OsString> {
    let trimmed: Vec<OsString> = written.iter().map(|argument| trim(argument)).collect();
    let mut arguments = Vec::new();
    for (at, argument) in written.iter().enumerate() {
        // The command line in which only this argument keeps its line end.
        let mut candidate = trimmed.clone();
        candidate[at].clone_from(argument);
        if *argument == trimmed[at] || is_data(&candidate) {
            arguments.push(argument.clone());
        } else if !trimmed[at].is_empty() {
            // A line end after blanks is a separate argument, which is dropped.
            arguments.push(trimmed[at].clone());
        }
    }
    arguments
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
    while let Some((_, subcommand)) = operation.subcommand() {
        operation = subcommand;
    }
    let data = operation.try_get_raw("data").ok().flatten();
    data.into_iter().flatten().any(|data| trim(data) != *data)
}

/// `tail -5` means `tail -n 5`.
fn with_lines_flag(arguments: &[OsString]) -> Option<Cli> {
    let to_flag = |argument: &OsString| {
        let count = argument.to_str()?.strip_prefix('-')?;
        count.parse::<usize>().is_ok().then(|| format!("-n{count}"))
    };
    let tail = arguments.iter().position(|argument| argument == "tail")?;
    let mut after_tail = tail + 1..arguments.len();
    let (at, flag) = after_tail.find_map(|at| Some((at, to_flag(&arguments[at])?)))?;
    let mut rewritten = arguments.to_vec();
    rewritten[at] = flag.into();
    parse_exactly(&rewritten).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meant(written: &[&str]) -> Vec<OsString> {
        let written: Vec<OsString> = ["weir"].iter().chain(written).map(OsString::from).collect();
        without_line_ends(&written).split_off(1)
    }

    #[test]
    fn line_ends_are_kept_only_in_data() {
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
    fn unknown_command_suggests_group() {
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
    fn numeric_flag_only_for_tail() {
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
