//! Commands without options, in a form that lets different ones share a list.

use weir_protocol::{Append, Create, Offset, StreamName};
use weir_storage::command::{self, Command, Retain};
use weir_storage::{Moment, ResolvedOrigin, RulesVersion};

pub(crate) fn create(name: StreamName, create: Create) -> Command {
    command::Create::new(name, create).into()
}

/// The create of a fork that the cluster has partly resolved.
pub(crate) fn create_resolved(name: StreamName, create: Create, origin: ResolvedOrigin) -> Command {
    Command::from(command::Create {
        origin: Some(origin),
        ..command::Create::new(name, create)
    })
}

pub(crate) fn append(name: StreamName, append: Append) -> Command {
    command::Append::new(name, append).into()
}

pub(crate) fn delete(name: StreamName) -> Command {
    command::Delete::new(name).into()
}

pub(crate) fn trim(name: StreamName, before: Offset) -> Command {
    command::Trim::new(name, before).into()
}

pub(crate) fn touch(name: StreamName) -> Command {
    command::Touch::new(name).into()
}

pub(crate) fn expire(cutoff: Moment, limit: usize) -> Command {
    command::Expire::new(cutoff, limit).into()
}

pub(crate) fn upgrade(rules: RulesVersion) -> Command {
    command::Upgrade::new(rules).into()
}

/// Keeps a source, with a reference that is dated by the command's time.
pub(crate) fn retain(retain: Retain) -> Command {
    Command::from(command::RetainSource {
        retain,
        fork_time: None,
    })
}
