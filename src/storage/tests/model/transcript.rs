//! Batches and their replies as text. The hashes of that text were taken from the release of each version of the rules, so its
//! format is fixed.

use std::fmt::Debug;

use weir_protocol::{CreateError, Fault, Window};
use weir_storage::Moment;
use weir_storage::command::{Command, Reply};

pub(super) fn line(commands: &[(Moment, Command)], replies: &[Reply]) -> String {
    let timed = |(at, command): &(Moment, Command)| format!("Command {{ at: {at:?}, op: {} }}", of_command(command));
    let commands = Vec::from_iter(commands.iter().map(timed)).join(", ");
    let replies = Vec::from_iter(replies.iter().map(of_reply)).join(", ");
    format!("[{commands}] [{replies}]\n")
}

fn of_command(command: &Command) -> String {
    match command {
        Command::Create(create) if create.window == Window::default() => {
            format!("Create({:?}, {:?})", create.name, create.request)
        }
        Command::Create(create) => {
            format!(
                "Windowed({:?}, Create({:?}, {:?}))",
                create.window, create.name, create.request
            )
        }
        Command::Append(append) => format!("Append({:?}, {:?})", append.name, append.request),
        Command::Delete(delete) => format!("Delete({:?})", delete.name),
        Command::Trim(trim) => format!("Trim({:?}, {:?})", trim.name, trim.before),
        Command::Touch(touch) => format!("Touch({:?})", touch.name),
        Command::Expire(expire) => format!("{expire:?}"),
        other => format!("{other:?}"),
    }
}

fn of_reply(reply: &Reply) -> String {
    let labelled = |label: &str, result: &dyn Debug| format!("{label}({result:?})");
    match reply {
        Reply::Create(write) => match &write.result {
            Err(CreateError::ConfigMismatch(what)) => format!("Create(Err(ConfigMismatch({:?})))", what.text()),
            Err(CreateError::Fault(Fault::Unavailable(why))) => {
                format!("Create(Err(Fault(Unavailable({:?}))))", why.text())
            }
            result => labelled("Create", result),
        },
        Reply::Append(write) => labelled("Append", &write.result),
        Reply::Delete(write) => labelled("Delete", &write.result),
        Reply::Trim(write) => labelled("Trim", &write.result),
        Reply::Touch(()) => "Touch".to_owned(),
        Reply::Retention(installed) => format!("Retention {{ installed: {installed} }}"),
        other => format!("{other:?}"),
    }
}
