//! `backup`: what a running cluster holds, in a directory.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytesize::ByteSize;
use clap::Args;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;
use weir_cluster::{BackupToken, GroupFile, Manifest, group_file, is_unfinished_part, verify_group};
use weir_server::data_dir::create_files_private;
use weir_server::exit::Exit;

use crate::client::{Client, ClientError, report};

use super::api::{self, Node, Status};
use crate::progress::Progress;

/// How often all nodes are tried for one part of a backup, and the pause in between. That outlasts an election.
const ROUNDS: u32 = 4;
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// Copy what the running cluster holds to a directory.
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// The directory, on this machine; made, or empty
    dir: PathBuf,
}

pub(super) async fn backup(client: &Client, args: &BackupArgs, json: bool) -> Result<(), ClientError> {
    let dir = args.dir.as_path();
    let failed = |cause| ClientError::File {
        path: dir.to_owned(),
        cause,
    };
    let begun_at = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let (_, status): (_, Status) = api::get(client, "/v1/cluster").await?;
    let older = || ClientError::OlderServer(client.url().to_owned());
    let factor = status.replication_factor.ok_or_else(older)?;
    let (_, groups) = api::groups(client).await?;
    let _lock = prepare(dir).map_err(failed)?;
    let mut manifest = Manifest {
        cluster: status.cluster,
        begun_at,
        replication_factor: factor,
        groups: Vec::new(),
        tokens: Vec::new(),
    };
    let written = async {
        let mut sources = Sources::new(client, status.answered_by, &status.nodes);
        for group in &groups {
            let hosts = |node| group.replicas.iter().any(|replica| replica.node == node);
            let copy = async |client: &Client, progress: &mut Progress| {
                let before: u64 = manifest.groups.iter().map(|file| file.bytes).sum();
                let show = |bytes| {
                    progress.show(format!(
                        "copying group {} of {}, {} so far",
                        group.id,
                        groups.len(),
                        ByteSize(before + bytes)
                    ))
                };
                copy_group(client, dir, &manifest.cluster, group.id, show).await
            };
            let file = sources.ask(hosts, copy).await?;
            manifest.groups.push(file);
        }
        manifest.tokens = sources.ask(|_| true, async |client, _| tokens(client).await).await?;
        Ok(manifest.write(dir)?)
    };
    if let Err(error) = written.await {
        // The next backup removes what stays.
        let _ = remove_leftovers(dir);
        return Err(error);
    }
    describe(dir, &manifest, "a backup", json)
}

/// Prints what a backup holds.
pub(super) fn describe(dir: &Path, manifest: &Manifest, what: &str, json: bool) -> Result<(), ClientError> {
    let bytes: u64 = manifest.groups.iter().map(|group| group.bytes).sum();
    let tokens = match manifest.tokens.len() {
        0 => String::new(),
        count => format!(" and {count} tokens"),
    };
    let text = format!(
        "{} has {what} of cluster {}, {} in {} groups{tokens}",
        dir.display(),
        manifest.cluster,
        ByteSize(bytes),
        manifest.groups.len()
    );
    let mut value = json!(manifest);
    if let Some(fields) = value.as_object_mut() {
        // Their hashes are nothing to print.
        fields.remove("tokens");
    }
    report(json, &value, &text)
}

/// Creates the directory, locks it until the process ends or the result is dropped, and clears it of an interrupted backup.
fn prepare(dir: &Path) -> io::Result<File> {
    create_files_private();
    fs::create_dir_all(dir)?;
    let lock = File::open(dir)?;
    // Some network file systems cannot lock a directory, which is no reason to have no backup.
    if let Err(TryLockError::WouldBlock) = lock.try_lock() {
        return Err(io::Error::other("another backup is being written to it"));
    }
    remove_leftovers(dir)?;
    Ok(lock)
}

/// Removes the files of an unfinished backup. Fails, and removes nothing, if the directory has anything else.
fn remove_leftovers(dir: &Path) -> io::Result<()> {
    let mut leftovers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if is_unfinished_part(&entry.path()) {
            leftovers.push(entry.path());
        } else if entry.file_name() != "lost+found" {
            return Err(io::Error::other("there is something in it already"));
        }
    }
    leftovers.into_iter().try_for_each(fs::remove_file)
}

/// The nodes that a backup asks, by id. The one that was named comes first, and one that fails goes to the end.
struct Sources<'a> {
    named: &'a Client,
    /// `None` stands for `named`.
    nodes: Vec<(u64, Option<Client>)>,
    progress: Progress,
}

impl<'a> Sources<'a> {
    fn new(named: &'a Client, named_id: u64, nodes: &[Node]) -> Self {
        let in_use = nodes
            .iter()
            .filter(|node| matches!(node.state.as_str(), "active" | "draining"));
        // The named address may be a load balancer's, so its node is also asked directly.
        let others = in_use.filter_map(|node| Some((node.id, named.beside(&node.admin_address).ok()?)));
        let others = others
            .filter(|(_, client)| client.url() != named.url())
            .map(|(id, client)| (id, Some(client)));
        Self {
            named,
            nodes: std::iter::once((named_id, None)).chain(others).collect(),
            progress: Progress::new(),
        }
    }

    /// Runs `request` against one node after the other until it succeeds, the `preferred` ones first.
    async fn ask<T>(
        &mut self,
        preferred: impl Fn(u64) -> bool,
        request: impl AsyncFn(&Client, &mut Progress) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        order.sort_by_key(|index| !preferred(self.nodes[*index].0));
        let mut errors: Vec<ClientError> = Vec::new();
        for round in 0..ROUNDS {
            if round > 0 {
                tokio::time::sleep(ROUND_PAUSE).await;
            }
            errors.clear();
            for &index in &order {
                let (node, client) = &self.nodes[index];
                match request(client.as_ref().unwrap_or(self.named), &mut self.progress).await {
                    Ok(response) => {
                        if let Some(error) = errors.first() {
                            self.progress
                                .note(&format!("continued with node {node} after an error: {error}"));
                            self.nodes.rotate_left(index);
                        }
                        return Ok(response);
                    }
                    Err(local @ ClientError::File { .. }) => return Err(local),
                    Err(error) => errors.push(error),
                }
            }
            if !errors.iter().any(ClientError::is_transient) {
                break;
            }
        }
        // A node's refusal says more than another one's silence.
        let most_telling = errors
            .into_iter()
            .min_by_key(|error| (error.exit() == Exit::NotFound, error.is_transient()));
        Err(most_telling.unwrap_or_else(|| ClientError::NoAdminPort(self.named.url().to_owned())))
    }
}

async fn tokens(client: &Client) -> Result<Vec<BackupToken>, ClientError> {
    match api::get(client, "/v1/cluster/backup").await {
        Ok((_, Tokens { tokens })) => Ok(tokens),
        // A server without logins, or an older one.
        Err(error) if error.exit() == Exit::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// `/v1/cluster/backup`.
#[derive(Deserialize)]
struct Tokens {
    tokens: Vec<BackupToken>,
}

/// Downloads a group's file, and verifies it: nodes of older releases send damaged data unchecked.
async fn copy_group(
    client: &Client,
    dir: &Path,
    cluster: &str,
    group: u64,
    mut progress: impl FnMut(u64),
) -> Result<GroupFile, ClientError> {
    let to = &group_file(dir, group);
    let failed = |cause| ClientError::File {
        path: to.to_owned(),
        cause,
    };
    let request = client.admin(Method::GET, &format!("/v1/cluster/groups/{group}/backup"));
    let mut response = client.begin(request).await?;
    let mut file = File::create(to).map_err(failed)?;
    let mut bytes = 0;
    while let Some(piece) = response.chunk().await.map_err(|error| client.broken(&error))? {
        file.write_all(&piece).map_err(failed)?;
        bytes += piece.len() as u64;
        progress(bytes);
    }
    Ok(verify_group(dir, cluster, group, |_| {})?)
}
