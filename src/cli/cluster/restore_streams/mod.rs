//! `restore-streams`: brings streams of a backup back into the running cluster.
//!
//! | file | contents |
//! |---|---|
//! | `args` | the arguments, and the commands that are advised in their place |
//! | `choose` | the streams of one point, or those that were deleted or trimmed since a time |
//! | `target` | the cluster that gets them |
//! | `decide` | what happens to a stream, as pure functions |
//! | `retention` | the limits that apply to a restored stream |
//! | `transfer` | finds the facts about one stream, and carries out the decision |
//! | `compare` | reads downloaded messages, and compares them |
//! | `write` | creates or completes one stream atomically |
//! | `mark` | how earlier releases marked an unfinished stream |
//! | `jobs` | working on several streams at a time, and stopping |
//! | `report` | the output and the exit code |
//!
//! Every write is atomic, and holds only if the stream is as it was found. So the command can be repeated, or run twice at once.

mod args;
mod choose;
mod compare;
mod decide;
mod jobs;
mod mark;
mod report;
mod retention;
mod target;
mod transfer;
mod write;

use weir_cluster::points::{Scan, Spool};
use weir_server::exit::Exit;

use crate::client::{ApiClient, ClientError, print_stderr, refuse_mistake, selects};
use crate::format::size;
use crate::progress::ProgressLine;
pub(super) use args::RestoreStreamsArgs;
use choose::{Choice, Later, name_of};
use compare::continues;
use mark::is_mark;
use report::Report;
use target::Target;
use transfer::Transfer;

pub(super) async fn restore_streams(
    client: &ApiClient,
    args: &RestoreStreamsArgs,
    json: bool,
) -> Result<(), ClientError> {
    args.validate().map_err(ClientError::Argument)?;
    let names = args.names()?;
    let target = Target::open(client).await?;
    let has_prefix = |name: &str| args.prefix.as_ref().is_some_and(|prefix| selects(prefix, name));
    let is_selected = |name: &str| has_prefix(name) || names.contains(name) || is_mark(name);
    let mut scan = Scan::new(&is_selected);
    let choice = match args.deleted_since {
        Some(since) => Choice::deleted_since(&target, args, since, &mut scan).await?,
        None => Choice::at(&target, args, &mut scan)?,
    };
    if choice.backup.manifest.cluster != target.cluster {
        print_stderr(format_args!(
            "weir: the backup is of another cluster; the running cluster is {}",
            target.cluster
        ));
    }
    let transfers = choice.streams.iter().map(|source| Transfer::new(&target, args, source));
    let mut transfers = transfers.collect::<Result<Vec<_>, _>>()?;
    let mut later = Later::default();
    let run = async {
        let spools = prepare(&target, &scan, &mut transfers).await?;
        later = choice.look_ahead(&target, &mut scan).await?;
        let finish = async |transfer: &mut Transfer<'_>| transfer.run(Some(&spools)).await;
        jobs::until_signal(&target, jobs::each(&target, &mut transfers, "finished", finish)).await
    };
    let result = run.await;
    let report = Report {
        args,
        choice: &choice,
        transfers: &transfers,
        later: &later,
        recovered_at: target.recovered_at,
        policies_error: target.policies.as_ref().err(),
        not_found: names.difference(&choice.known).collect(),
    };
    if choice.known.is_empty() && names.len() <= 1 {
        args.prefix.iter().try_for_each(refuse_mistake)?;
        report.warn();
        let others = if choice.times.len() > 1 {
            ", nor has any point after it"
        } else {
            ""
        };
        return Err(ClientError::Incomplete {
            summary: format!(
                "{} has no such stream{others}. Check the name, or choose a backup or a time from before it was deleted",
                choice.backup
            ),
            exit: Exit::NotFound,
        });
    }
    result.and(report.print(json))
}

fn have_same_name(one: &Transfer<'_>, other: &Transfer<'_>) -> bool {
    name_of(one.source) == name_of(other.source)
}

/// Decides what needs no bytes of the backup, and downloads the other streams. Returns a spool for each extractor.
async fn prepare(
    target: &Target<'_>,
    scan: &Scan<'_>,
    transfers: &mut Vec<Transfer<'_>>,
) -> Result<Vec<Spool>, ClientError> {
    // Streams of one name are first compared with each other.
    let alone = transfers
        .chunk_by_mut(have_same_name)
        .filter(|same_name| same_name.len() == 1);
    let examine = async |transfer: &mut Transfer<'_>| transfer.run(None).await;
    jobs::each(target, alone.flatten(), "looked at", examine).await?;
    let needed = || transfers.iter().filter(|transfer| transfer.outcome.is_none());
    let total = size(needed().map(Transfer::bytes).sum());
    let mut progress = ProgressLine::new();
    let mut downloaded = 0;
    let mut spools = Vec::new();
    for (index, extractor) in scan.extractors().iter().enumerate() {
        let parts = needed().flat_map(|transfer| transfer.source.parts());
        let own = parts.filter(|part| part.extractor == index);
        spools.push(extractor.download(own.map(|part| &part.backed_up), |bytes| {
            downloaded += bytes;
            progress.show(format!("downloaded {} of {total}", size(downloaded)));
        })?);
    }
    for transfer in std::mem::take(transfers) {
        merge(transfers, transfer, &spools)?;
    }
    Ok(spools)
}

/// Adds a stream to the earlier ones. If a name was deleted more than once, and one of its streams went on from another, only the
/// longer comes back. Of unrelated ones, the first gets the name.
fn merge<'a>(transfers: &mut Vec<Transfer<'a>>, mut next: Transfer<'a>, spools: &[Spool]) -> Result<(), ClientError> {
    for earlier in transfers.iter_mut().rev() {
        if !have_same_name(earlier, &next) {
            break;
        }
        if !earlier.wants_name() || !next.wants_name() {
            continue;
        }
        if continues(spools, next.source, earlier.source)? {
            earlier.absorb(&next, next.source);
            return Ok(());
        }
        if continues(spools, earlier.source, next.source)? {
            earlier.absorb(&next, earlier.source);
            return Ok(());
        }
        next.is_displaced = true;
    }
    transfers.push(next);
    Ok(())
}
