//! Runs the operator's commands, and kills `restore-streams`.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::sleep;

use super::reader::Phase;
use super::{Context, relay};
use crate::cluster::Error;
use crate::cluster::bucket::listen;
use crate::history::{Observation, RestoreStep};

/// Runs a subcommand of `weir cluster` on the directory with the points. It has no time limit, as a point of many groups is slow
/// on a busy machine. Dropping the future sends SIGKILL.
pub(super) async fn on_series(
    context: &Context,
    admin: SocketAddr,
    subcommand: &str,
    arguments: &[&str],
) -> Result<Output, Error> {
    let mut command = Command::new(&context.binary);
    command
        .args(["cluster", "--admin-url", &format!("http://{admin}"), subcommand])
        .arg(&context.series)
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    if let Ok(bucket) = context.cluster.bucket() {
        command.envs(bucket.variables());
    }
    command.output().await.map_err(Error::io(context.binary.display()))
}

/// When a run is killed, unless it has ended by then.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kill {
    Never,
    After(Duration),
    /// When the node has accepted so many parts that are not the last of their streams.
    AtPart(u32),
}

/// One command line, which is run again and again.
pub(super) struct Restore<'a> {
    pub(super) context: &'a Context,
    /// Those after the backup's directory.
    pub(super) arguments: [&'a str; 4],
    pub(super) phase: &'a watch::Sender<Phase>,
}

impl Restore<'_> {
    /// Runs it against a random node, and returns how it has ended.
    pub(super) async fn run(&self, kill: Kill) -> Result<RestoreStep, Error> {
        let cluster = &self.context.cluster;
        let node = cluster.node(self.context.random_node());
        let admin = node.addresses.admin;
        self.record(node.id, RestoreStep::Begins);
        let ended = match kill {
            Kill::Never => self.run_to_end(admin).await?,
            Kill::After(time) => tokio::select! {
                ended = self.run_to_end(admin) => ended?,
                () = sleep(time) => RestoreStep::Killed,
            },
            Kill::AtPart(parts) => {
                let (listener, relay) = listen(Ipv4Addr::LOCALHOST).await?;
                tokio::select! {
                    ended = self.run_to_end(relay) => ended?,
                    () = relay::until_part(listener, admin, parts) => RestoreStep::KilledBetweenParts,
                }
            }
        };
        self.record(node.id, ended.clone());
        if ended == RestoreStep::Succeeded {
            self.phase.send_replace(Phase::Restored);
        }
        Ok(ended)
    }

    async fn run_to_end(&self, admin: SocketAddr) -> Result<RestoreStep, Error> {
        let output = on_series(self.context, admin, "restore-streams", &self.arguments).await?;
        if output.status.success() {
            return Ok(RestoreStep::Succeeded);
        }
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        Ok(RestoreStep::Failed(format!("{}: {}", output.status, said.trim())))
    }

    fn record(&self, node: u32, step: RestoreStep) {
        let arguments = self.arguments.join(" ");
        self.context
            .recorder
            .observe(node, Observation::RestoreStreams { arguments, step });
    }
}
