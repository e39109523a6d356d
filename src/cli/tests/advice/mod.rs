//! Every `weir` command in the product's Rust strings parses, and `followed.txt` records the test that runs it.
//!
//! These are unit tests of the binary, because they need its parser.

use std::fs;
use std::path::{Path, PathBuf};

use clap::builder::ValueParser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, CommandFactory as _};

use crate::cli::Cli;

const RECORDS: &str = "src/cli/tests/advice/followed.txt";

/// Begins the record of advice that no test follows.
const NOT_RUN: &str = "not run: ";

/// Begins the record of a text that names a command without advising it, and so may omit its arguments.
const MENTION: &str = "mention: ";

/// Stands for a formatted argument.
const VALUE: &str = "VALUE";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The Rust files at or below a path in the repository, each with its text.
fn sources(path: &str) -> Vec<(String, String)> {
    let absolute = root().join(path);
    if path.ends_with(".rs") {
        return vec![(path.to_owned(), fs::read_to_string(absolute).unwrap())];
    }
    if !absolute.is_dir() || path.ends_with("/node_modules") || path.ends_with("/target") {
        return Vec::new();
    }
    let names = fs::read_dir(absolute).unwrap().map(|entry| entry.unwrap().file_name());
    names
        .flat_map(|name| sources(&format!("{path}/{}", name.to_string_lossy())))
        .collect()
}

/// A source without its tests, comments and usage lines, and with continued strings joined.
fn product_code(source: &str) -> String {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = product.lines().map(str::trim_start);
    let lines = lines.filter(|line| !line.starts_with("//") && !line.contains("[OPTIONS]"));
    lines.collect::<Vec<_>>().join("\n").replace("\\\n", "")
}

/// The commands in a source. Without a backtick, `weir` begins one only if a subcommand follows.
fn commands(cli: &Command, source: &str) -> Vec<String> {
    let code = product_code(source);
    let mut commands = Vec::new();
    for (at, _) in code.match_indices("weir ") {
        let text = code[at..].split(['`', '"', '\\', '\n', ',', ';']).next().unwrap();
        let words: Vec<&str> = text.split_whitespace().map(without_braces).collect();
        let has_subcommand = words.get(1).is_some_and(|word| cli.find_subcommand(word).is_some());
        if has_subcommand || code[..at].ends_with('`') {
            commands.push(words.join(" "));
        }
    }
    commands
}

/// An argument that is formatted onto the end of a word holds further flags, which only a run can check.
fn without_braces(word: &str) -> &str {
    match word.split_once('{') {
        Some(("", _)) => VALUE,
        Some((before, _)) => before,
        None => word,
    }
}

/// Lets placeholders pass for values of any type.
fn with_any_values(command: Command) -> Command {
    let relax = |arg: Arg| {
        if arg.get_action().takes_values() {
            arg.value_parser(ValueParser::string())
        } else {
            arg
        }
    };
    command.mut_args(relax).mut_subcommands(with_any_values)
}

fn parse(command: &str, is_mention: bool) -> Result<(), clap::Error> {
    let mut cli = Cli::command();
    if command.contains(char::is_uppercase) {
        cli = with_any_values(cli);
    }
    // A formatted argument at the end may be several.
    let may_be_incomplete = is_mention || command.ends_with(VALUE);
    match cli.try_get_matches_from(command.split(' ')) {
        Err(error) if may_be_incomplete && is_incomplete(&error) => Ok(()),
        parsed => parsed.map(drop),
    }
}

fn is_incomplete(error: &clap::Error) -> bool {
    match error.kind() {
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => true,
        _ => error.get(ContextKind::InvalidValue) == Some(&ContextValue::String(String::new())),
    }
}

/// The lines of [`RECORDS`], each as `FILE | COMMAND` and its last column.
fn records() -> Vec<(String, String)> {
    let text = fs::read_to_string(root().join(RECORDS)).unwrap();
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let columns = lines.map(|line| line.rsplit_once(" | ").expect(line));
    columns
        .map(|(advice, test)| (advice.to_owned(), test.to_owned()))
        .collect()
}

#[test]
fn printed_commands_parse_and_are_recorded() {
    let cli = Cli::command();
    let mut records = records();
    let mut findings = Vec::new();
    let files = ["cluster", "src"].into_iter().flat_map(sources);
    for (path, source) in files.filter(|(path, _)| !path.contains("/tests") && !path.contains("/examples/")) {
        for command in commands(&cli, &source) {
            let advice = format!("{path} | {command}");
            let mut is_mention = false;
            match records.iter().position(|(recorded, _)| *recorded == advice) {
                Some(at) => is_mention = records.remove(at).1.starts_with(MENTION),
                None => findings.push(format!("no test is recorded: {advice}")),
            }
            if let Err(error) = parse(&command, is_mention) {
                findings.push(format!("it does not parse: {advice}: {}", error.kind()));
            }
        }
    }
    findings.extend(records.iter().map(|(advice, _)| format!("it is not printed: {advice}")));
    assert!(findings.is_empty(), "see {RECORDS}\n{}", findings.join("\n"));
}

#[test]
fn recorded_tests_take_their_commands_from_output() {
    let files: Vec<_> = ["src/cli/tests/cli", "tests/cluster"]
        .into_iter()
        .flat_map(sources)
        .collect();
    let mut records = records();
    records.retain(|(_, test)| !test.starts_with(NOT_RUN) && !test.starts_with(MENTION));
    records.retain(|(_, test)| {
        let signature = format!("fn {test}(");
        let functions = files.iter().filter_map(|(_, source)| source.split_once(&signature));
        let mut bodies = functions.filter_map(|(_, rest)| rest.split("\n}\n").next());
        !bodies.any(|body| body.contains("Printed::find("))
    });
    assert!(
        records.is_empty(),
        "these are missing, or do not call Printed::find: {records:#?}"
    );
}

#[test]
fn scan_finds_commands_in_strings() {
    let source = r#"
        /// Like `weir dev`.
        "run `weir cluster \
         remove {node}` or `weir clustr`, if the claim weir has none:\n  weir serve --join {peer}{flags}\n"
    "#;
    let expected = ["weir cluster remove VALUE", "weir clustr", "weir serve --join VALUE"];
    assert_eq!(commands(&Cli::command(), source), expected);
}

#[test]
fn parse_lets_only_mentions_omit_arguments() {
    for (command, is_advice, is_mention) in [
        ("weir cluster remove NODE", true, true),
        ("weir cluster remove", false, true),
        ("weir serve --join", false, true),
        ("weir cluster remove first", false, false),
        ("weir cluster remove NODE --now", false, false),
        ("weir clustr", false, false),
    ] {
        assert_eq!(parse(command, false).is_ok(), is_advice, "{command}");
        assert_eq!(parse(command, true).is_ok(), is_mention, "{command}");
    }
}
