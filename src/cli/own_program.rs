//! Commands that start this program again.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;
use std::{env, fs, io};

/// A command that starts this program without arguments.
pub(crate) fn command() -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.args(loader_arguments());
    Ok(command)
}

/// A command that starts this program with the arguments of this process.
pub(crate) fn same_command() -> io::Result<Command> {
    let mut command = command()?;
    command.args(env::args_os().skip(1));
    Ok(command)
}

/// If the dynamic loader was started by name, it is the executable. It hides its own arguments, which end with the program's
/// path, and only the kernel still has them.
fn loader_arguments() -> Vec<OsString> {
    let Ok(line) = fs::read("/proc/self/cmdline") else {
        return Vec::new();
    };
    let words = line.strip_suffix(&[0]).unwrap_or(&line).split(|byte| *byte == 0);
    let hidden_count = words.clone().count().saturating_sub(env::args_os().len());
    let hidden = words.skip(1).take(hidden_count);
    hidden.map(|word| OsStr::from_bytes(word).to_owned()).collect()
}
