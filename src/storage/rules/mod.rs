//! The rules of every operation. Writes change an [`Overlay`], reads work on any view.
//!
//! | file | contents |
//! |---|---|
//! | `create`, `append`, `trim`, `delete`, `touch`, `expire` | writes |
//! | `import` | writes that arrive in parts, and become visible all at once |
//! | `precondition` | conditional writes |
//! | `snapshot` | the pointer to a stream's snapshot |
//! | `writer_timeout` | streams that close themselves |
//! | `producers` | evicts a stream's idle producers |
//! | `read`, `head`, `list` | reads |
//! | `read_buffers` | reuses the buffers of large reads |
//! | `short_read` | reads that need no thread of their own |
//! | `fork` | where a fork leaves its source |
//! | `chain` | a fork's bytes together with those that it inherited |
//! | `remote` | forks whose source is in another group |
//! | `relink` | those forks after a recovery |
//!
//! The rules of subscriptions, retention, the cold tier and splits are in `crate::features`.

mod append;
mod chain;
mod create;
mod delete;
mod expire;
mod fork;
mod head;
mod import;
mod list;
mod precondition;
mod producers;
mod read;
mod read_buffers;
mod relink;
mod remote;
mod short_read;
mod snapshot;
mod touch;
mod trim;
mod writer_timeout;

use weir_protocol::{Feature, Window};

use crate::features::split::{self, Ownership};
use crate::features::subscriptions::key::is_work;
use crate::features::subscriptions::{self, watch};
use crate::features::{retention, tier};
use crate::overlay::Overlay;
use crate::types::command::{Applied, Batch, Change, Command, Refusal, Reply};
use crate::types::error::StorageError;
use crate::types::limits::MAX_PART_BYTES;
use crate::types::moment::Moment;
use crate::types::version::RulesVersion;
use crate::types::view::{Mutations, View};

pub(crate) use crate::types::entry::entries_of;
pub(crate) use head::head;
pub(crate) use list::{fork_names, list};
pub(crate) use producers::unmarked;
pub(crate) use read::{SHARED_FROM_BYTES, fetch, inherited, read};
pub(crate) use short_read::{SHORT_READ_BYTES, ShortRead};

/// Why an operation stopped: the rules refuse it, or the store failed.
pub(crate) enum Stop<E> {
    /// The command's reply.
    Refused(E),
    /// Fails the whole batch.
    Storage(StorageError),
}

impl<E> From<StorageError> for Stop<E> {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// Runs a batch over `view`, by `rules` until a command raises them. Returns the replies, and the changes to commit before
/// anyone may see them.
///
/// # Errors
/// [`StorageError`] when the view could not be read, or a change would break an invariant.
pub(crate) fn run(
    view: &dyn View,
    rules: RulesVersion,
    ownership: &Ownership,
    mut batch: Batch,
) -> Result<(Applied, Mutations), StorageError> {
    batch.is_divisible = false;
    run_part(view, rules, ownership, &mut batch)
}

/// As [`run`], but leaves the rest of a divisible batch in it once the changes are large.
pub(crate) fn run_part(
    view: &dyn View,
    rules: RulesVersion,
    ownership: &Ownership,
    batch: &mut Batch,
) -> Result<(Applied, Mutations), StorageError> {
    let mut overlay = Overlay::new(view, rules, ownership);
    overlay.room = batch.room;
    let mut replies = Vec::with_capacity(batch.commands.len());
    let mut commands = std::mem::take(&mut batch.commands).into_iter();
    for (at, command) in commands.by_ref() {
        replies.push(match apply(&mut overlay, command, at) {
            Ok(reply) => reply,
            Err(Stop::Refused(refusal)) => Reply::Refused(refusal),
            Err(Stop::Storage(error)) => return Err(error),
        });
        if batch.is_divisible && overlay.entry_bytes() >= MAX_PART_BYTES {
            break;
        }
    }
    batch.commands.extend(commands);
    batch.room = overlay.room;
    let (mut mutations, changes): (Mutations, Vec<Change>) = overlay.finish()?;
    if batch.commands.is_empty() {
        mutations.applied = batch.applied.take();
    }
    let has_work = mutations
        .entries
        .iter()
        .any(|(key, value)| value.is_some() && is_work(key));
    let applied = Applied {
        replies,
        changes,
        has_work,
        room: batch.room,
    };
    Ok((applied, mutations))
}

fn apply(overlay: &mut Overlay<'_>, command: Command, at: Moment) -> Result<Reply, Stop<Refusal>> {
    if !overlay.ownership().admits(&command) {
        return Err(Stop::Refused(Refusal::WrongGroup));
    }
    if newest_feature(&command).is_some_and(|feature| !overlay.rules().has(feature)) {
        return Err(Stop::Refused(Refusal::Unsupported));
    }
    overlay.begin_command();
    Ok(match command {
        Command::Create(command) => Reply::Create(create::apply(overlay, *command, at)?),
        Command::Append(command) => Reply::Append(append::apply(overlay, *command, at)?),
        Command::Delete(command) => Reply::Delete(delete::apply(overlay, &command, at)?),
        Command::Trim(command) => Reply::Trim(trim::apply(overlay, &command, at)?),
        Command::Import(command) => Reply::Import(import::apply(overlay, *command, at)?),
        Command::CancelImport(cancel) => Reply::CancelImport(import::cancel(overlay, &cancel.name, &cancel.id, at)?),
        Command::Touch(command) => Reply::Touch(touch::touch(overlay, &command.name, at)?),
        Command::Expire(command) => Reply::Expire(expire::expire(overlay, command.cutoff, command.limit, at)?),
        Command::Upgrade(upgrade) => {
            if upgrade.rules.has(Feature::BindingPolicies) && !overlay.rules().has(Feature::BindingPolicies) {
                retention::policy::bind_holds(overlay)?;
            }
            tier::upgrade(overlay, upgrade.rules, at)?;
            subscriptions::upgrade(overlay, upgrade.rules)?;
            Reply::Upgrade(())
        }
        Command::Retain(command) => Reply::Retain(to_result(remote::retain(overlay, *command, at))?),
        Command::Release(release) => Reply::Release(remote::release(overlay, release.0)?),
        Command::Acknowledge(acknowledge) => {
            overlay.acknowledge(acknowledge.fork_id);
            Reply::Acknowledge(())
        }
        Command::Probe(probe) => Reply::Probe(remote::probe(overlay, &probe.0, at)?),
        Command::Attach(attach) => Reply::Attach(relink::attach(overlay, attach.0)?),
        Command::Detach(detach) => Reply::Detach(relink::detach(overlay, &detach.0)?),
        Command::Subscription(command) => Reply::Subscription(subscriptions::apply(overlay, *command, at)?),
        Command::Retention(command) => Reply::Retention(retention::apply(overlay, *command, at, delete::delete_live)?),
        Command::Install(install) => Reply::Install(retention::install(overlay, install.policies, install.scan, at)?),
        Command::Tier(command) => Reply::Tier(tier::apply(overlay, *command, at)?),
        Command::Bucket(update) => Reply::Bucket(tier::update(overlay, *update, at)?),
        Command::Split(command) => Reply::Split(split::apply(overlay, *command, at)?),
    })
}

/// The newest feature that a command needs. Preconditions and subscriptions check the version themselves.
fn newest_feature(command: &Command) -> Option<Feature> {
    match command {
        Command::Create(create) => match (create.writer_timeout, create.start_timeout) {
            (Some(_), Some(_)) => Some(Feature::StartTimeouts),
            (Some(_), None) => Some(Feature::WriterTimeouts),
            (None, _) if create.inherited_snapshot.is_some() => Some(Feature::Snapshots),
            (None, _) => (create.window != Window::default()).then_some(Feature::Retention),
        },
        Command::Append(append) => append.is_snapshot.then_some(Feature::Snapshots),
        Command::Trim(_) | Command::Retention(_) => Some(Feature::Retention),
        Command::Import(_) | Command::CancelImport(_) => Some(Feature::Imports),
        Command::Attach(_) | Command::Detach(_) => Some(Feature::Recovery),
        Command::Install(_) => Some(Feature::PolicyOptions),
        Command::Tier(_) => Some(Feature::ColdTier),
        Command::Bucket(_) => Some(Feature::BucketState),
        Command::Split(_) => Some(Feature::Splits),
        Command::Delete(_) | Command::Touch(_) | Command::Expire(_) | Command::Upgrade(_) => None,
        Command::Retain(_) | Command::Release(_) | Command::Acknowledge(_) | Command::Probe(_) => None,
        Command::Subscription(_) => None,
    }
}

/// Turns a refusal into a result, and leaves a failure of the store as an error.
fn to_result<T, E>(result: Result<T, Stop<E>>) -> Result<Result<T, E>, StorageError> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Stop::Refused(error)) => Ok(Err(error)),
        Err(Stop::Storage(error)) => Err(error),
    }
}
