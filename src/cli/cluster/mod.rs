//! `weir cluster`: shows and changes a cluster through its admin API.
//!
//! | file | contents |
//! |---|---|
//! | `admin_url`, `api` | the address of the admin API, and requests to it |
//! | `show` | `status`, `nodes`, `groups`, and how to add a node |
//! | `changes` | `upgrade`, `promote`, `auth`, `transfer`, `move`, `decommission`, `activate`, `remove`, `replace` |
//! | `cordon` | `cordon` and `uncordon` |
//! | `recover` | continuing with the surviving nodes |
//! | `backup`, `restore` | copying a running cluster's streams, and a new cluster from the copy |
//! | `points`, `point` | `backup --every`: the job, and copying what has changed |
//! | `restore_streams/` | bringing streams of a backup back into the running cluster |
//! | `survivors` | `backup --survivors`: a backup without a majority |
//! | `backups` | listing backups, and choosing one |
//! | `backup_bar` | the progress bar of a backup |
//! | `download` | receiving a group's file from a node |
//! | `tier` | the cold tier's figures; recalling its data |
//! | `tier_repair` | `tier lost`, `repair`, `prune`, `claim` and `relocate` |
//! | `sources` | trying one node after the other |
//! | `hash` | `groups --hash`: comparing replicas |
//! | `split` | splitting groups |
//! | `erase` | erasing deleted data now |
//! | `scrub`, `verify` | verifying the cluster's stores, and a backup |
//! | `report` | one file about all nodes, for a bug report |
//! | `job` | following a scrub, an erasure or a split |
//! | `wait` | waiting for a state of the cluster |
//! | `work` | the progress of the cluster's long work, in `status` and as a bar |

mod admin_url;
pub(crate) mod api;
mod backup;
mod backup_bar;
mod backups;
mod changes;
mod cordon;
mod download;
mod erase;
mod hash;
mod job;
mod point;
mod points;
mod recover;
mod report;
mod restore;
mod restore_streams;
mod scrub;
mod show;
mod sources;
mod split;
mod survivors;
mod tier;
mod tier_repair;
mod verify;
mod wait;
mod work;

use clap::{Args, Subcommand};

use crate::client::ClientError;

pub(crate) use admin_url::{AdminArgs, DEFAULT as DEFAULT_ADMIN_URL};

use backup::BackupArgs;
use backups::BackupsArgs;
use changes::{MoveArgs, NodeArgs, ReplaceArgs, TransferArgs, WaitNodeArgs};
use erase::EraseArgs;
use restore::RestoreArgs;
use show::{GroupsArgs, StatusArgs};
use tier::TierArgs;
use verify::VerifyArgs;

/// `weir cluster ...`.
#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    operation: Operation,
}

#[derive(Debug, Subcommand)]
enum Operation {
    /// Show an overview of the cluster
    Status(StatusArgs),
    /// List the nodes
    Nodes,
    /// List the groups, with their leaders and replicas
    Groups(GroupsArgs),
    /// Show how to add a node with `weir serve --join`
    Add,
    /// Raise the cluster version to the newest that all nodes support; older binaries can then no longer join
    Upgrade,
    /// Transfer a group's leadership to another node
    Transfer(TransferArgs),
    /// Keep leadership off a node until `uncordon`, without moving its data
    Cordon(NodeArgs),
    /// Let a cordoned node lead again
    Uncordon(NodeArgs),
    /// Move a replica of a group to another node
    Move(MoveArgs),
    /// Move all replicas off a node, so that it can be removed
    Decommission(WaitNodeArgs),
    /// Put a decommissioned node back into service
    Activate(NodeArgs),
    /// Remove a decommissioned node from the cluster permanently
    Remove(NodeArgs),
    /// Move a node's replicas to another node, so that it can be removed
    Replace(ReplaceArgs),
    /// Continue with the surviving nodes, after the loss of a majority or a restore from volume snapshots
    Recover(recover::RecoverArgs),
    /// Let a restored or copied cluster take its original's place; until then, it sends no webhooks
    Promote,
    /// Make authentication optional, so that it can be turned off, or require it again
    Auth(changes::AuthArgs),
    /// Verify all stored data now, and wait until damaged replicas are repaired
    Scrub,
    /// Split one group in two, or split groups until the cluster has a given number
    Split(split::SplitArgs),
    /// Erase deleted, trimmed and expired data from all files and objects now
    Erase(EraseArgs),
    /// Back up the running cluster to a directory or a bucket
    ///
    /// By default, the command writes one full backup. With --every or --point, it maintains a series in DIR, which
    /// consists of full copies and points. A point stores what has changed since the previous point, and you can
    /// restore the cluster to any point.
    Backup(BackupArgs),
    /// List the backups in a directory or a bucket; needs no server
    Backups(BackupsArgs),
    /// Check that a backup is complete and intact; needs no server
    Verify(VerifyArgs),
    /// Create the data directory of a new cluster from a backup; needs no server
    Restore(RestoreArgs),
    /// Bring streams from a backup back into the running cluster
    ///
    /// The command creates missing streams with their messages, offsets, content type, lifetime, limits and closed
    /// state. If an existing stream has only the beginning of the backup's data, the command appends the rest. Each
    /// stream appears all at once, so applications can keep running. However, a stream that gets a new message first
    /// has diverged.
    ///
    /// Streams that have diverged from the backup are listed, and never changed. After an interruption, run the same
    /// command again.
    RestoreStreams(Box<restore_streams::RestoreStreamsArgs>),
    /// Show or repair the cold tier, or bring its data back from the bucket
    Tier(TierArgs),
    /// Write the status, settings, metrics and versions of all nodes into one file, without secrets or messages
    Report(report::ReportArgs),
}

impl ClusterArgs {
    /// Runs the command.
    pub(crate) async fn run(&self) -> Result<(), ClientError> {
        let client = self.admin.client()?;
        let client = &client;
        let json = self.json;
        match &self.operation {
            Operation::Status(args) => show::status(client, args, json).await,
            Operation::Nodes => show::nodes(client, json).await,
            Operation::Groups(args) if args.hash => hash::compare(client, json).await,
            Operation::Groups(_) => show::groups(client, json).await,
            Operation::Add => show::add(client, json).await,
            Operation::Upgrade => changes::upgrade(client, json).await,
            Operation::Transfer(args) => changes::transfer(client, args, json).await,
            Operation::Cordon(args) => cordon::cordon(client, args.node, json).await,
            Operation::Uncordon(args) => cordon::uncordon(client, args.node, json).await,
            Operation::Move(args) => changes::move_replica(client, args, json).await,
            Operation::Decommission(args) => changes::decommission(client, args, json).await,
            Operation::Activate(args) => changes::activate(client, args, json).await,
            Operation::Remove(args) => changes::remove(client, args, json).await,
            Operation::Replace(args) => changes::replace(client, args, json).await,
            Operation::Recover(args) => recover::recover(client, args, json).await,
            Operation::Promote => changes::promote(client, json).await,
            Operation::Auth(args) => changes::auth(client, args, json).await,
            Operation::Backup(args) => backup::backup(&self.admin, client, args, json).await,
            Operation::Backups(args) => backups::backups(args, json),
            Operation::Scrub => scrub::scrub(client, json).await,
            Operation::Split(args) => split::split(client, args, json).await,
            Operation::Erase(args) => erase::erase(client, args, json).await,
            Operation::Tier(args) => tier::tier(client, args, json).await,
            Operation::Report(args) => report::report(client, args, json).await,
            Operation::Verify(args) => verify::verify(args, json),
            Operation::Restore(args) => restore::restore(args, json).inspect_err(verify::advise),
            Operation::RestoreStreams(args) => restore_streams::restore_streams(client, args, json)
                .await
                .inspect_err(verify::advise),
        }
    }
}
