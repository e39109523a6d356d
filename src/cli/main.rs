//! The `weir` binary: the command line. The node that `weir serve` and `weir dev` start is in [`weir_server`].
//!
//! | file | contents |
//! |---|---|
//! | `cli` | the command line |
//! | `allocator`, `malloc_conf.c` | the memory allocator and its options |
//! | `own_program` | commands that start this program again |
//! | `arguments` | cleaning up the arguments before they are parsed, and the messages about them |
//! | `help`, `examples.txt` | help pages, `weir completions` and `weir man` |
//! | `advice` | completes the commands that an output advises |
//! | `confirm` | the confirmation prompt before data is dropped |
//! | `format` | sizes, counts and tables |
//! | `time` | the parser for flags that take a time |
//! | `progress` | progress of long commands |
//! | `dev/` | `weir dev`: one node, or several as child processes |
//! | `serve` | `weir serve` |
//! | `cluster/` | `weir cluster`, a client of the admin API |
//! | `trust` | TLS of the commands that connect to a server |
//! | `token/` | `weir token` |
//! | `policy/`, `usage` | `weir policy` and `weir usage` |
//! | `client/` | `weir stream`, one file per operation |
//! | `subscription/` | `weir subscription`, one file per operation |
//! | `bench/` | `weir bench`, a load generator with one file per workload |
//! | `cert` | `weir cert`: a CA, and certificates that it signs |
//! | `tests/advice/` | a check that every printed command parses, and has a test |
//! | `tests/cli/` | tests that run the binary |
//!
//! Invariants:
//! - stdout has only the results of a command; logs and errors go to stderr, without secrets.
//! - The process always ends with a documented exit code. If that is not 0, the last line on stderr says why.

mod advice;
mod allocator;
mod arguments;
mod bench;
mod cert;
mod cli;
mod client;
mod cluster;
mod confirm;
mod dev;
mod format;
mod help;
mod own_program;
mod policy;
mod progress;
mod serve;
mod subscription;
mod time;
mod token;
mod trust;
mod usage;

use std::process::ExitCode;

use weir_server::exit::Exit;

fn main() -> ExitCode {
    allocator::disable_huge_pages();
    #[cfg(any(test, feature = "mutants"))]
    if let Err(name) = weir_mutant::chosen() {
        eprintln!("weir: {}: there is no planted bug {name}", weir_mutant::VARIABLE);
        return Exit::Usage.into();
    }
    weir_tls::install_provider();
    match arguments::parse(std::env::args_os().collect()).map(cli::Cli::run) {
        Ok(Ok(())) => Exit::Done.into(),
        Ok(Err(failure)) => failure.report(),
        Err(error) => arguments::report(&error),
    }
}

#[cfg(test)]
mod tests {
    mod advice;
}
