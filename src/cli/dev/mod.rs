//! `weir dev`: one node on this machine, or several.
//!
//! | file | contents |
//! |---|---|
//! | `one` | one node in this process |
//! | `many` | several nodes as child processes, which this process supervises |
//! | `plan` | their addresses, directories and command lines |
//! | `child` | one child process |
//! | `first_steps` | commands to try on a new server |
//! | `gitignore` | keeping a new data directory out of Git |
//! | `scheduling` | the child processes' scheduling policy |

mod child;
mod first_steps;
mod gitignore;
mod many;
mod one;
mod plan;
mod scheduling;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};
use weir_server::config::{Config, ConfigArgs};
use weir_server::run::RunError;

pub(crate) use many::ManyError;

/// The configuration, and how many nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct DevArgs {
    pub(crate) config: ConfigArgs,
    nodes: Option<u16>,
    base_port: u16,
}

const NODES: &str = "node_count";
const BASE_PORT: &str = "base_port";
const DEFAULT_BASE_PORT: &str = "4437";

/// The flags in `weir dev -h`, with descriptions that fit one line. `--help` has all flags.
const COMMON: [(&str, &str); 7] = [
    ("config", "Configuration file, in TOML"),
    ("listen", "Address for clients [default: 127.0.0.1:4437]"),
    ("data_dir", "Where streams are stored [default: ./weir-data]"),
    ("storage", "redb, file or memory [default: redb]"),
    ("log_filter", "Log level, such as warn or debug"),
    (NODES, "Start a cluster of this many nodes"),
    (BASE_PORT, "Client port of the first node"),
];

fn shorten(flag: Arg) -> Arg {
    let Some((_, summary)) = COMMON.iter().find(|(id, _)| flag.get_id() == id) else {
        return flag.hide_short_help(true);
    };
    let details = flag.get_long_help().or(flag.get_help()).cloned().unwrap_or_default();
    flag.help_heading(None).help(summary).long_help(details)
}

impl Args for DevArgs {
    fn augment_args(command: Command) -> Command {
        // Here `--nodes` is a count. The addresses for the configuration key `nodes` are derived from it.
        ConfigArgs::augment(command, |key| key != "nodes")
            .arg(
                Arg::new(NODES)
                    .long("nodes")
                    .value_name("COUNT")
                    .value_parser(value_parser!(u16).range(2..=plan::MAX_NODES))
                    .help(
                        "Start this many nodes, each a process with its own directory node-1, node-2, ... in data_dir",
                    ),
            )
            .arg(
                Arg::new(BASE_PORT)
                    .long("base-port")
                    .value_name("PORT")
                    .requires(NODES)
                    .default_value(DEFAULT_BASE_PORT)
                    .value_parser(value_parser!(u16).range(2..=plan::MAX_BASE_PORT))
                    .help(
                        "With --nodes: the first node's client port; its peer port is 1 lower, its admin port 2 \
                         higher, and each further node adds 10",
                    ),
            )
            .mut_args(shorten)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for DevArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.config = ConfigArgs::from_arg_matches(matches)?;
        self.nodes = matches.get_one(NODES).copied();
        self.base_port = matches.get_one(BASE_PORT).copied().unwrap_or_default();
        Ok(())
    }
}

/// Why `weir dev` ended without being asked to, or not gracefully.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DevError {
    /// The single node failed.
    #[error(transparent)]
    One(#[from] RunError),
    /// One of several nodes, or this process, failed.
    #[error(transparent)]
    Many(#[from] ManyError),
}

impl DevArgs {
    /// Runs until a signal arrives or no node is left.
    pub(crate) async fn run(&self, config: &Config) -> Result<(), DevError> {
        match self.nodes {
            None => Ok(one::run(config).await?),
            Some(count) => Ok(many::run(config, &self.config, count, self.base_port).await?),
        }
    }
}
