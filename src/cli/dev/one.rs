//! One node on this machine: a cluster with a single node, which can grow.

use std::io::{self, Write};

use weir_server::config::{Bound, Config, Mode, Storage};
use weir_server::run::{self, RunError};
use weir_server::signals::Parent;

use super::first_steps::{self, Access};
use super::gitignore::Gitignore;

/// Serves until a signal comes or the storage fails.
pub(crate) async fn run(config: &Config) -> Result<(), RunError> {
    let gitignore = Gitignore::plan(&config.data_dir);
    run::serve(config, Mode::Dev, Parent::Any, |bound| {
        gitignore.write();
        // The node serves even if stdout is closed.
        let _ = announce(&mut io::stdout().lock(), config, bound);
    })
    .await
    .map_err(crate::serve::restart_if_wanted)
}

/// Programs parse the first two lines; the rest is for people.
fn announce(out: &mut impl Write, config: &Config, bound: &Bound) -> io::Result<()> {
    run::announce(out, config, bound)?;
    let url = format!("{}://{}", config.scheme(), bound.client);
    match config.storage {
        Storage::Memory => writeln!(out, "Streams are kept in memory and lost when this process exits.")?,
        Storage::File | Storage::Redb => writeln!(out, "Streams are kept in {}.", config.data_dir.display())?,
    }
    writeln!(out, "The console is at {}://{}/", config.scheme(), bound.admin)?;
    let access = Access::new(config);
    writeln!(
        out,
        "\nTry in another terminal:\n{}  {} {}://{}/metrics\n\nCtrl-C stops it.",
        first_steps::lines(&url, &access),
        access.curl(),
        config.scheme(),
        bound.admin
    )?;
    out.flush()
}
