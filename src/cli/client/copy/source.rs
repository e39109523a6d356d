//! The source server, and which of its streams are copied.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use reqwest::header::CACHE_CONTROL;
use reqwest::{Method, RequestBuilder, Url};
use weir_protocol::StreamName;
use weir_protocol::name::NameError;
use weir_protocol::name::STREAM_ROOT;
use weir_server::exit::Exit;
use weir_server::text;

use super::error::CopyError;
use crate::client::address::server_address;
use crate::client::error::ClientError;
use crate::client::http::{ApiClient, FullResponse};
use crate::client::stream_name::{self, Prefix};
use crate::client::{list, token};
use crate::trust::TrustArgs;

const HEADING: &str = "Source";

#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// The URL of the source stream; with --names or --prefix, the URL that the names are relative to
    #[arg(value_parser = source_url)]
    source: Url,
    /// Copy the streams listed in this file, one name per line; - is standard input
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    names: Option<PathBuf>,
    /// Copy the streams at and below this path, or all streams with ''; the source must be Weir
    #[arg(long, conflicts_with = "names", value_parser = source_prefix, help_heading = HEADING)]
    prefix: Option<Prefix>,
    /// A file with the source's bearer token; the source never gets the target's credentials
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    source_token_file: Option<PathBuf>,
    /// The CAs to trust for the source, in PEM; by default the system's
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    source_ca: Option<String>,
    /// A client certificate for the source, in PEM
    #[arg(long, value_name = "FILE", requires = "source_key", help_heading = HEADING)]
    source_cert: Option<String>,
    /// The private key of --source-cert, in PEM
    #[arg(long, value_name = "FILE", requires = "source_cert", help_heading = HEADING)]
    source_key: Option<String>,
}

fn source_prefix(text: &str) -> Result<Prefix, String> {
    let prefix = stream_name::prefix(text)?;
    if prefix.server.is_some() {
        return Err(format!("the first argument names the server: write '{}'", prefix.value));
    }
    Ok(prefix)
}

fn source_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("it must begin with http:// or https://")?;
    if url.fragment().is_some() {
        return Err("write a # in a stream's name as %23");
    }
    let is_read = url
        .query_pairs()
        .any(|(key, _)| matches!(&*key, "offset" | "live" | "cursor" | "tail"));
    if is_read {
        return Err("whole streams are copied: remove offset, live, cursor and tail from the query");
    }
    Ok(url)
}

/// The sources' URLs, by the name of the target.
type Streams = BTreeMap<StreamName, Url>;

enum Selection<'a> {
    Fixed(Streams),
    /// A regular file, which every pass reads again.
    File(&'a Path),
    Prefix(&'a Prefix),
}

pub(super) struct Source<'a> {
    pub(super) client: ApiClient,
    /// The URL that names are relative to. Its query, which may be a credential, goes with every read.
    root: Url,
    below: Option<&'a StreamName>,
    selection: Selection<'a>,
    /// Whether the copies would be listed as sources, if both addresses led to one cluster. Cleared once the clusters are
    /// known to differ.
    may_list_copies: Cell<bool>,
}

impl<'a> Source<'a> {
    /// `name` is the target of a single stream, or the path above the targets of many.
    pub(super) fn new(
        args: &'a SourceArgs,
        name: Option<&'a StreamName>,
        target: &ApiClient,
    ) -> Result<Self, ClientError> {
        let mut root = args.source.clone();
        // Messages show this address, so it has no query and no password.
        let path = if args.prefix.is_some() { root.path() } else { "" };
        let server = server_address(&format!("{}{path}", root.origin().ascii_serialization()))?;
        if args.prefix.is_some() {
            root.set_path(&format!("{}{STREAM_ROOT}", server.path().trim_end_matches('/')));
        }
        let trust = TrustArgs::new(
            args.source_ca.clone(),
            args.source_cert.clone(),
            args.source_key.clone(),
        );
        let token = args.source_token_file.as_deref().map(token::read).transpose()?;
        let client = ApiClient::at(server, &trust, token)?;
        let selection = match (&args.prefix, &args.names) {
            (Some(prefix), _) => Selection::Prefix(prefix),
            (_, Some(path)) if path == Path::new("-") => {
                Selection::Fixed(read_names(Path::new("/dev/stdin"), &root, name)?)
            }
            (_, Some(path)) if path.is_file() => Selection::File(path),
            (_, Some(pipe)) => Selection::Fixed(read_names(pipe, &root, name)?),
            (None, None) => {
                let name = match name {
                    Some(name) => name.clone(),
                    None => name_in(root.path()).map_err(|cause| {
                        ClientError::Argument(format!(
                            "the URL names no stream ({cause}): add a name, --names or --prefix"
                        ))
                    })?,
                };
                Selection::Fixed([(name, root.clone())].into())
            }
        };
        let selects_copies =
            |prefix: &Prefix| name.is_none_or(|name| stream_name::selects(prefix, &format!("{name}/{}", prefix.value)));
        let may_list_copies = args.prefix.as_ref().is_some_and(selects_copies);
        if may_list_copies && client.url() == target.url() {
            return Err(copy_loop_error());
        }
        Ok(Self {
            may_list_copies: Cell::new(may_list_copies),
            client,
            root,
            below: name,
            selection,
        })
    }

    /// Whether a later pass may find more streams.
    pub(super) fn can_grow(&self) -> bool {
        !matches!(self.selection, Selection::Fixed(_))
    }

    /// Whether the server itself names the streams, so that a missing stream cannot be a typo.
    pub(super) fn is_listed(&self) -> bool {
        matches!(self.selection, Selection::Prefix(_))
    }

    /// A request to the source, which is often behind a CDN.
    pub(super) fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.client.request(method, url).header(CACHE_CONTROL, "no-cache")
    }

    /// Rejects a target that is the source's cluster under another address, in which case a stream has the same
    /// incarnation on both. If the target's token may not read the sources, the first listed copy reveals it instead.
    pub(super) async fn refuse_loop(&self, streams: &Streams, target: &ApiClient) -> Result<(), CopyError> {
        if !self.may_list_copies.get() {
            return Ok(());
        }
        let sources = || {
            streams
                .values()
                .filter_map(|url| Some((name_in(url.path()).ok()?, url)))
        };
        let copy = sources().find(|(name, _)| streams.contains_key(name));
        for (name, url) in sources().take(1).chain(copy) {
            let source_head = self.client.send(self.request(Method::HEAD, url.clone())).await;
            let target_head = target.send(target.stream(Method::HEAD, &name)).await;
            let is_same = match (source_head, target_head) {
                (Ok(source_head), Ok(target_head)) => is_same_incarnation(&source_head, &target_head),
                (Ok(_), Err(error)) if error.exit() == Exit::NotFound => false,
                // If the error is permanent, copying the stream will report it.
                _ => continue,
            };
            if is_same {
                return Err(CopyError::Source(copy_loop_error()));
            }
            self.may_list_copies.set(false);
            break;
        }
        Ok(())
    }

    pub(super) async fn streams(&self, retry_for: Duration) -> Result<Streams, CopyError> {
        let streams = match &self.selection {
            Selection::Fixed(streams) => Ok(streams.clone()),
            Selection::File(path) => read_names(path, &self.root, self.below),
            Selection::Prefix(prefix) => self.list(prefix, retry_for).await,
        };
        streams.map_err(CopyError::Source)
    }

    async fn list(&self, prefix: &Prefix, retry_for: Duration) -> Result<Streams, ClientError> {
        let names = list::names_within(&self.client, &prefix.value, retry_for)
            .await
            .map_err(|error| match error.exit() {
                Exit::NotFound => error.and("only Weir lists its streams: use --names for other servers"),
                _ => error,
            })?;
        let names = stream_name::select(prefix, names)?;
        let locate = |name: &StreamName| {
            let located = locate(name.as_str(), &self.root, self.below);
            located.map_err(|cause| ClientError::Argument(format!("{name}: {cause}")))
        };
        names.iter().map(locate).collect()
    }
}

fn copy_loop_error() -> ClientError {
    ClientError::Argument(
        "the copies would themselves be copied, because they match --prefix in the same cluster; choose a target \
     outside the prefix"
            .to_owned(),
    )
}

fn is_same_incarnation(one: &FullResponse, other: &FullResponse) -> bool {
    one.incarnation().is_some() && one.incarnation() == other.incarnation()
}

fn read_names(path: &Path, root: &Url, below: Option<&StreamName>) -> Result<Streams, ClientError> {
    let text = text::read(path).map_err(|cause| ClientError::Input {
        path: path.to_owned(),
        cause,
    })?;
    let text = text.replace("\r\n", "\n");
    let mut streams = Streams::new();
    let lines = text.split(['\n', '\r']).map(str::trim);
    for (line, number) in lines.zip(1_u64..) {
        if line.is_empty() {
            continue;
        }
        let invalid = |cause: String| ClientError::Argument(format!("{}, line {number}: {cause}", path.display()));
        let (name, url) = locate(line, root, below).map_err(|cause| invalid(cause.to_string()))?;
        let previous = streams.insert(name.clone(), url.clone());
        if previous.is_some_and(|previous| previous != url) {
            return Err(invalid(format!("another stream is copied to '{name}', too")));
        }
    }
    Ok(streams)
}

/// The target's name and the source's URL for a name, or for a percent-encoded path that begins with `/`.
fn locate(entry: &str, root: &Url, below: Option<&StreamName>) -> Result<(StreamName, Url), NameError> {
    let mut url = root.clone();
    let name = if entry.starts_with('/') {
        url.set_path(entry);
        name_in(url.path())?
    } else {
        let name = StreamName::new(entry)?;
        // Some servers compare paths without decoding them, so this escapes only what `fetch` would.
        let path = entry.replace('%', "%25").replace('\\', "%5C");
        url.set_path(&format!("{}/{path}", root.path().trim_end_matches('/')));
        name
    };
    match below {
        Some(below) => Ok((StreamName::new(&format!("{below}/{name}"))?, url)),
        None => Ok((name, url)),
    }
}

/// What follows the usual stream root, or else the whole path.
pub(super) fn name_in(path: &str) -> Result<StreamName, NameError> {
    match path.split_once(&format!("{STREAM_ROOT}/")) {
        Some((_, name)) => StreamName::from_url_path(name),
        None if path == STREAM_ROOT => Err(NameError::Empty),
        None => StreamName::from_url_path(path.trim_start_matches('/')),
    }
}
