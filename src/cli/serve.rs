//! `weir serve`: a node of a cluster.

use std::io;
use std::os::unix::process::CommandExt as _;

use clap::Args;
use weir_server::config::{Config, ConfigArgs, Mode};
use weir_server::run::{self, RunError};
use weir_server::signals::Parent;

use crate::client::print_stderr;
use crate::own_program;

/// The configuration, and whether the node stops with its parent process.
#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
    /// Shut down gracefully when standard input is closed
    #[arg(long, hide = true)]
    end_with_stdin: bool,
}

/// The flag of [`ServeArgs`] that ends a child process with its parent.
pub(crate) const END_WITH_STDIN: &str = "--end-with-stdin";

impl ServeArgs {
    /// Serves until shutdown is requested or the storage fails.
    pub(crate) async fn run(&self, config: &Config) -> Result<(), RunError> {
        let parent = if self.end_with_stdin {
            Parent::HoldsStdin
        } else {
            Parent::Any
        };
        run::serve(config, Mode::Serve, parent, |bound| {
            // The node serves even if stdout is closed.
            let _ = run::announce(&mut io::stdout().lock(), config, bound);
        })
        .await
        .map_err(restart_if_wanted)
    }
}

/// Replaces this process by a new one with the same arguments, if the server has stopped for that. The process keeps its id, so
/// whatever has started it notices nothing. Otherwise, and if that fails, returns the error.
pub(crate) fn restart_if_wanted(error: RunError) -> RunError {
    if matches!(error, RunError::Restart)
        && let Ok(mut command) = own_program::same_command()
    {
        let cause = command.exec();
        print_stderr(format_args!("weir: the process cannot restart itself: {cause}"));
    }
    error
}
