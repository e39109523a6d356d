//! Help pages, shell completions and man pages, all from one definition of the command line.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use clap::{Command, CommandFactory as _};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::cli::Cli;
use crate::client::ClientError;

/// One command line per line, for the page of its command. `*` also shows it on the page of its group, such as
/// `weir stream`, and `**` on the top page as well.
const EXAMPLES: &str = include_str!("examples.txt");

/// The command line, with examples at the end of every page.
pub(crate) fn command() -> Command {
    with_examples(Cli::command(), "", 0)
}

fn with_examples(command: Command, parents: &str, depth: usize) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    let required_stars = if command.has_subcommands() {
        2_usize.saturating_sub(depth)
    } else {
        0
    };
    let style = command.get_styles().get_header();
    let mut text = format!("{style}Examples:{style:#}");
    for line in EXAMPLES.lines() {
        let example = line.trim_start_matches('*');
        let stars = line.len() - example.len();
        let is_for_command = example.starts_with(&path) || example == path.trim_end();
        if stars >= required_stars && is_for_command {
            text.extend(["\n  ", example]);
        }
    }
    command
        .after_help(text)
        .mut_subcommands(|subcommand| with_examples(subcommand, &path, depth + 1))
}

/// `weir completions`.
pub(crate) fn print_completions(shell: Shell) -> Result<(), ClientError> {
    // The generator panics on a closed pipe, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "weir", &mut script);
    Ok(io::stdout().write_all(&script)?)
}

/// `weir man`.
pub(crate) fn write_man_pages(dir: &Path) -> Result<(), ClientError> {
    let mut command = command().disable_help_subcommand(true);
    command.build();
    let written = fs::create_dir_all(dir).and_then(|()| write_pages(&command, dir));
    written.map_err(|cause| ClientError::File {
        path: dir.to_owned(),
        cause,
    })
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    let man = Man::new(command.clone()).source(concat!("weir ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    let page = String::from_utf8_lossy(&page).replace(".SH EXTRA\nExamples:", ".SH EXAMPLES\n.nf");
    fs::write(dir.join(man.get_filename()), page)?;
    command
        .get_subcommands()
        .try_for_each(|subcommand| write_pages(subcommand, dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_ends_with_examples() {
        fn check(command: &mut Command) {
            for page in [command.render_help(), command.render_long_help()] {
                let page = page.to_string();
                assert!(page.lines().last().unwrap().starts_with("  weir "), "{page}");
            }
            command
                .get_subcommands_mut()
                .filter(|subcommand| subcommand.get_name() != "help")
                .for_each(check);
        }
        check(&mut command());
    }

    #[test]
    fn every_example_parses() {
        let mut command = command();
        for line in EXAMPLES.lines().filter(|line| !line.is_empty()) {
            let words = line.trim_start_matches('*').split_whitespace();
            let words = words.take_while(|word| ![">", "|"].contains(word));
            if let Err(error) = command.try_get_matches_from_mut(words.map(|word| word.trim_matches('\''))) {
                panic!("{line}\n{error}");
            }
        }
    }
}
