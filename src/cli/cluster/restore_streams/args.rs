//! The arguments, and the commands that are advised in their place.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use weir_protocol::StreamName;

use crate::advice::{connection_flags, flag};
use crate::client::{ClientError, Prefix, StreamArg, existing_stream, stream_prefix};
use crate::format::shell_quote;
use crate::time;

/// A URL could name another server than `--admin-url` does.
const NO_URLS: &str = "give names without a server, because --admin-url selects the cluster";

/// The arguments of `restore-streams`.
#[derive(Debug, Clone, Args)]
#[command(
    group(ArgGroup::new("streams").required(true)),
    override_usage = "weir cluster restore-streams [OPTIONS] <BACKUP> <NAME>...\n       weir cluster restore-streams [OPTIONS] <BACKUP> --prefix <PREFIX>\n       weir cluster restore-streams [OPTIONS] <BACKUP> --names-from <FILE>"
)]
pub(in super::super) struct RestoreStreamsArgs {
    /// The directory or s3://bucket/path that `weir cluster backup` wrote
    pub(super) backup: PathBuf,
    /// The streams to bring back
    #[arg(group = "streams", value_name = "NAME", value_parser = existing_stream)]
    names: Vec<StreamArg>,
    /// Bring back the streams at and below this path
    #[arg(long, group = "streams", value_parser = stream_prefix)]
    pub(super) prefix: Option<Prefix>,
    /// Bring back the streams listed in this file, one name per line; - is standard input
    #[arg(long, group = "streams", value_name = "FILE")]
    names_from: Option<PathBuf>,
    /// Bring back the streams that were deleted since this time, such as 2026-12-24T14:05:00Z, each from the last point
    /// that contains it, and the messages that were trimmed since then
    #[arg(long, value_name = "TIME", value_parser = Time::parse, conflicts_with = "at")]
    pub(super) deleted_since: Option<Time>,
    /// Use the last point that was complete by this time. A series requires --at or --deleted-since with a
    /// fixed time. With --dry-run, the time is optional and may be relative, such as '10m ago'
    #[arg(long, value_name = "TIME", value_parser = Time::parse)]
    pub(super) at: Option<Time>,
    /// Restore a single stream under this name; with --prefix, replace the prefix with this text
    #[arg(long, value_name = "NAME", value_parser = stream_prefix, conflicts_with = "names_from")]
    to: Option<Prefix>,
    /// If an existing stream is trimmed or has diverged from the backup, restore the backup's version with this prefix
    /// before its name, such as diverged/
    #[arg(long, value_name = "PREFIX", value_parser = stream_prefix)]
    diverged_to: Option<Prefix>,
    /// Only show what would be created, and what differs
    #[arg(long)]
    pub(super) dry_run: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Time {
    pub(super) is_relative: bool,
    pub(super) time: SystemTime,
}

impl Time {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            is_relative: time::is_relative(text),
            time: time::parse_past(text)?,
        })
    }
}

impl RestoreStreamsArgs {
    /// The names that were given. There are none with a prefix.
    pub(super) fn names(&self) -> Result<BTreeSet<String>, ClientError> {
        let Some(path) = &self.names_from else {
            return Ok(self.names.iter().map(ToString::to_string).collect());
        };
        let bytes = read(path).map_err(|cause| ClientError::Input {
            path: path.clone(),
            cause,
        })?;
        parse_names(&bytes).map_err(|cause| ClientError::Argument(format!("--names-from {}: {cause}", path.display())))
    }

    pub(super) fn diverged_to(&self) -> Option<&str> {
        self.diverged_to.as_ref().map(|prefix| prefix.value.as_str())
    }

    /// The name that a stream gets.
    pub(super) fn target(&self, name: &StreamName) -> Result<StreamName, ClientError> {
        let Some(to) = &self.to else { return Ok(name.clone()) };
        let rest = self
            .prefix
            .as_ref()
            .and_then(|prefix| name.as_str().strip_prefix(&prefix.value));
        let target = format!("{}{}", to.value, rest.unwrap_or_default());
        StreamName::new(&target)
            .map_err(|error| ClientError::Argument(format!("--to gives the name {target:?}: {error}")))
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let mut prefixes = self.prefix.iter().chain(&self.to).chain(&self.diverged_to);
        if self.names.iter().any(|name| name.server.is_some()) || prefixes.any(|prefix| prefix.server.is_some()) {
            return Err(NO_URLS.to_owned());
        }
        if let Some(prefix) = &self.diverged_to
            && (prefix.advice.is_some() || !prefix.value.ends_with('/'))
        {
            let advice = prefix.advice.as_deref().unwrap_or("end it with a slash");
            return Err(format!("--diverged-to is '{}': {advice}", prefix.value));
        }
        let Some(to) = &self.to else { return Ok(()) };
        let is_from_folder = self.prefix.as_ref().is_some_and(|prefix| prefix.value.ends_with('/'));
        let lacks_slash = is_from_folder && !to.value.is_empty() && !to.value.ends_with('/');
        let advice = match &to.advice {
            Some(advice) => advice,
            None if self.names.len() > 1 => "several streams cannot be restored under one name",
            None if lacks_slash => "end it with a slash, as --prefix does",
            None => return Ok(()),
        };
        Err(format!("--to is '{}': {advice}", to.value))
    }

    /// This command with `flags` in the place of its time, for a shell.
    pub(super) fn command_with(&self, flags: &str) -> String {
        let mut words = vec![shell_quote(&self.backup.to_string_lossy())];
        let names = self.names.iter().map(|name| name.as_str());
        let (like_flags, names): (Vec<_>, Vec<_>) = names.partition(|name| name.starts_with('-'));
        words.extend(names.into_iter().map(shell_quote));
        words.extend(
            self.names_from
                .iter()
                .map(|path| flag("--names-from", &path.to_string_lossy())),
        );
        for (name, prefix) in [
            ("--prefix", &self.prefix),
            ("--to", &self.to),
            ("--diverged-to", &self.diverged_to),
        ] {
            words.extend(prefix.iter().map(|prefix| flag(name, &prefix.value)));
        }
        words.push(flags.to_owned());
        if self.dry_run {
            words.push("--dry-run".to_owned());
        }
        words.extend_from_slice(connection_flags());
        if !like_flags.is_empty() {
            words.push("--".to_owned());
            words.extend(like_flags.into_iter().map(shell_quote));
        }
        format!("weir cluster restore-streams {}", words.join(" "))
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    if path != Path::new("-") {
        return std::fs::read(path);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn parse_names(bytes: &[u8]) -> Result<BTreeSet<String>, String> {
    let text = weir_tls::decode_text(bytes).ok_or("it is not text; save it as UTF-8")?;
    let text = text.replace("\r\n", "\n");
    let lines = text.split(['\n', '\r']).map(str::trim).zip(1_u64..);
    let mut names = BTreeSet::new();
    for (line, number) in lines.filter(|(line, _)| !line.is_empty()) {
        // Spreadsheets and `jq` put quotes around a name.
        let unquoted = serde_json::from_str(line).unwrap_or_else(|_| line.to_owned());
        let name = existing_stream(&unquoted).map_err(|cause| format!("line {number}: {cause}"))?;
        if name.server.is_some() {
            return Err(format!("line {number}: {NO_URLS}"));
        }
        names.insert(name.to_string());
    }
    if names.is_empty() {
        return Err("it has no names".to_owned());
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_editors_and_tools_write_them() {
        let text = "\u{feff}a/1\r\n\r\n  a/é \r\"a,3\"\n/v1/stream/a%204\na/1";
        let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [text.as_bytes(), &utf16] {
            assert_eq!(
                Vec::from_iter(parse_names(bytes).unwrap()),
                ["a 4", "a,3", "a/1", "a/é"]
            );
        }
        for (bytes, cause) in [
            (&b"\n \n"[..], "it has no names"),
            (b"a\r\n/b", "line 2: names do not begin with a slash"),
            (b"http://other/v1/stream/a", "line 1: give names without a server"),
            (b"caf\xe9", "it is not text"),
        ] {
            assert!(parse_names(bytes).unwrap_err().starts_with(cause), "{cause}");
        }
    }
}
