//! Runs the commands that Weir advises, as it prints them.
//!
//! `src/cli/tests/advice/followed.txt` records which test follows which advice.

use std::ffi::OsStr;
use std::process::Command;

use crate::process::{command, program};

/// A command or a flag from an output, a log or a response.
#[derive(Debug, Clone)]
pub struct Printed {
    words: Vec<String>,
}

impl Printed {
    /// Finds the first command that begins with `start`, such as `weir cluster recover`. It ends at a backtick or with its line.
    #[track_caller]
    pub fn find(text: &str, start: &str) -> Self {
        let line = from(text, start).split(['`', '\n']).next().unwrap();
        // A shell splits it, so that missing quotes have the effect that they have for a user.
        let script = format!("printf '%s\\0' {line}");
        let output = command("sh").args(["-c", &script]).output().unwrap();
        assert!(output.status.success(), "a shell refuses: {line}");
        let words = String::from_utf8(output.stdout).unwrap();
        Self {
            words: words.split_terminator('\0').skip(1).map(str::to_owned).collect(),
        }
    }

    /// Finds a flag in a sentence, with as many `values` as it takes.
    #[track_caller]
    pub fn flag(text: &str, flag: &str, values: usize) -> Self {
        let words = from(text, flag).split_whitespace().take(1 + values);
        let words = words.map(|word| word.trim_end_matches(['`', ',', ';', '.', ')']).to_owned());
        Self { words: words.collect() }
    }

    /// Replaces the first occurrence of a placeholder, such as `DIR`.
    #[track_caller]
    pub fn fill(mut self, placeholder: &str, value: impl AsRef<OsStr>) -> Self {
        let Some(word) = self.words.iter_mut().find(|word| word.contains(placeholder)) else {
            panic!("there is no {placeholder} in {:?}", self.words);
        };
        *word = word.replacen(placeholder, value.as_ref().to_str().unwrap(), 1);
        self
    }

    /// Appends what only a test needs, such as `--yes`, `--json` or its ports.
    pub fn with(mut self, args: &[&str]) -> Self {
        self.words.extend(args.iter().map(|&arg| arg.to_owned()));
        self
    }

    /// Puts the command that has advised a flag before that flag.
    pub fn after(mut self, args: &[&str]) -> Self {
        self.words.splice(..0, args.iter().map(|&arg| arg.to_owned()));
        self
    }

    /// The arguments, without `weir`.
    pub fn args(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).collect()
    }

    /// The binary with these arguments. The caller says where the server is.
    pub fn command(&self) -> Command {
        let mut command = program();
        command.args(&self.words);
        command
    }

    /// Runs it against the admin port or the client port at `url`. Returns both outputs, as an error if it has failed.
    pub fn run(&self, url: &str) -> Result<String, String> {
        let variables = [("WEIR_ADMIN_URL", url), ("WEIR_URL", url)];
        let output = self.command().envs(variables).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }
}

/// The text from the first occurrence of `start` on.
#[track_caller]
fn from<'a>(text: &'a str, start: &str) -> &'a str {
    match text.find(start) {
        Some(at) => &text[at..],
        None => panic!("'{start}' is not advised in: {text}"),
    }
}
