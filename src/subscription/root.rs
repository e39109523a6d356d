//! Roots: paths with a `__ds` of their own, as for a tenant.
//!
//! A subscription below a root is stored like any other, with full names. Its id is the root, two slashes and the id that its
//! client knows. No other id has an empty segment, and a grant for the root covers it.

use std::borrow::Cow;

use weir_protocol::StreamName;
use weir_protocol::name::STREAM_ROOT;

use crate::command::StreamPositions;
use crate::config::Config;
use crate::error::Refusal;
use crate::glob::Glob;
use crate::state::Subscription;

const SEPARATOR: &str = "//";

/// How `**` is stored. By itself it would also match the stream that has the root's name, which has no relative one.
const ALL_BELOW: &str = "*/**";

/// A root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Root(StreamName);

impl From<StreamName> for Root {
    fn from(path: StreamName) -> Self {
        Self(path)
    }
}

impl Root {
    /// The root of a stored id, and the id below it.
    #[must_use]
    pub fn of_id(id: &str) -> Option<(Self, &str)> {
        let (root, id) = id.split_once(SEPARATOR)?;
        Some((Self(StreamName::new(root).ok()?), id))
    }

    /// The root's path.
    #[must_use]
    pub fn path(&self) -> &StreamName {
        &self.0
    }

    /// The stored form of an id, or of the beginning of one.
    #[must_use]
    pub fn id(&self, id: &str) -> String {
        format!("{}{SEPARATOR}{id}", self.0)
    }

    /// The full name of a stream below this root.
    ///
    /// # Errors
    /// If that is too long.
    pub fn name(&self, name: &str) -> Result<StreamName, Refusal> {
        let full = StreamName::new(&format!("{}/{name}", self.0));
        full.map_err(|error| Refusal::invalid(format!("with the root {}, {error}", self.0)))
    }

    /// Converts the names of a request to full names.
    ///
    /// # Errors
    /// As [`Self::name`].
    pub fn resolve_streams(&self, named: StreamPositions) -> Result<StreamPositions, Refusal> {
        let name = |name: &String| Ok(self.name(name)?.to_string());
        let spell = |(stream, spelling)| Ok((name(stream)?, format!("{}/{spelling}", self.0.to_url_path())));
        Ok(StreamPositions {
            streams: named.streams.iter().map(name).collect::<Result<_, Refusal>>()?,
            spellings: named.spellings.iter().map(spell).collect::<Result<_, Refusal>>()?,
            ..named
        })
    }

    /// Converts a configuration's names and pattern to full ones.
    ///
    /// # Errors
    /// If a full name or the full pattern is too long.
    pub fn resolve(&self, mut config: Config) -> Result<Config, Refusal> {
        let named = self.resolve_streams(StreamPositions {
            streams: config.streams,
            spellings: config.spellings,
            seen: Vec::new(),
        })?;
        config.streams = named.streams;
        config.spellings = named.spellings;
        if let Some(stream) = &mut config.wake_stream {
            *stream = self.name(stream)?.to_string();
        }
        if let Some(pattern) = &mut config.pattern {
            let is_all = pattern.split('/').all(|segment| segment == "**");
            let root = self.0.to_url_path().replace('*', "%2A");
            *pattern = format!("{root}/{}", if is_all { ALL_BELOW } else { pattern.as_str() });
            Glob::parse(pattern)?;
        }
        Ok(config)
    }

    /// Corrects a refusal's advice to leave out the URL's beginning, which here includes the root.
    #[must_use]
    pub fn advise(&self, mut refusal: Refusal) -> Refusal {
        let root = self.0.to_url_path();
        let without_root = format!("relative to {STREAM_ROOT}: ");
        let with_root = format!("relative to {STREAM_ROOT}/{root}: ");
        refusal.message = refusal
            .message
            .replace(&without_root, &with_root)
            .replace(&format!("write \"{root}/"), "write \"");
        refusal
    }

    /// A name, a URL path or a pattern without the root's segments.
    pub(crate) fn relative(&self, full: &str) -> String {
        let segments = self.0.as_str().split('/').count();
        full.splitn(segments + 1, '/').last().unwrap_or_default().to_owned()
    }
}

impl Subscription {
    /// The subscription as the clients of its root see it. One without a root stays as it is.
    #[must_use]
    pub fn relative(&self) -> Cow<'_, Self> {
        let Some((root, id)) = Root::of_id(&self.id) else {
            return Cow::Borrowed(self);
        };
        let mut relative = self.clone();
        relative.id = id.to_owned();
        relative.base_url = format!("{}/{}", self.base_url, root.0.to_url_path());
        let config = &mut relative.config;
        let wake = relative.wake.as_mut().map(|wake| &mut wake.stream);
        let spellings = relative.links.values_mut().filter_map(|link| link.spelling.as_mut());
        let names = config
            .streams
            .iter_mut()
            .chain(&mut config.wake_stream)
            .chain(&mut config.pattern);
        for name in names.chain(wake).chain(spellings) {
            *name = root.relative(name);
        }
        if config.pattern.as_deref() == Some(ALL_BELOW) {
            config.pattern = Some("**".to_owned());
        }
        relative.links = relative
            .links
            .into_iter()
            .map(|(name, link)| (root.relative(&name), link))
            .collect();
        Cow::Owned(relative)
    }

    /// A stream's name in [`Self::relative`].
    pub(crate) fn relative_name(&self, name: &str) -> String {
        Root::of_id(&self.id).map_or_else(|| name.to_owned(), |(root, _)| root.relative(name))
    }
}
