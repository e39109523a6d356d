//! Creates or completes one stream atomically.

use std::time::SystemTime;
use weir_cluster::points::{LastSeen, Spool, Stream};
use weir_protocol::{Lifetime, StreamName, headers};

use super::choose::timestamp;
use super::compare::Messages;
use super::target::{RETRY_TIME, Target};
use crate::client::{ClientError, FullResponse, Import, ImportError, Part, print_stderr};

const PART_BYTES: usize = 1 << 20;

pub(super) struct Write<'a> {
    pub(super) target: &'a Target<'a>,
    pub(super) source: &'a LastSeen,
    pub(super) name: &'a StreamName,
    /// Of the stream to complete. `None` creates one.
    pub(super) incarnation: Option<&'a str>,
    /// Where that stream ends.
    pub(super) tail: u64,
    /// See [`super::decide::Step`].
    pub(super) from: u64,
    pub(super) shift: u64,
}

impl Write<'_> {
    /// Parts after a stream's own messages cannot be discarded.
    fn is_irrevocable(&self) -> bool {
        self.tail > 0
    }

    pub(super) async fn run(&self, spools: &[Spool]) -> Result<(), ImportError> {
        let messages = Messages::new(spools, self.source, self.from)?;
        let mut import = self.import();
        let result = self.send_parts(&mut import, messages).await;
        if matches!(result, Err(ImportError::Failed(_))) && !import.cancel().await && self.is_irrevocable() {
            print_stderr(format_args!(
                "weir: {} may have got only some of its missing messages. Repeat the command before its writers go on",
                self.name
            ));
        }
        result
    }

    fn import(&self) -> Import<'_> {
        let backed_up = &self.source.backed_up;
        let stream = &backed_up.stream;
        let mut settings = vec![("content-type", stream.content_type().as_str().to_owned())];
        if self.incarnation.is_none() {
            settings.extend(settings_of(stream));
        }
        if self.shift == 0 {
            settings.push((headers::WEIR_IMPORT_HISTORY, stream.history().to_string()));
        }
        let mut max_body_bytes = self.target.max_body_bytes;
        if !self.is_irrevocable() {
            max_body_bytes = max_body_bytes.min(PART_BYTES);
        }
        let snapshot = self
            .source
            .snapshot()
            .and_then(|position| position.checked_sub(self.shift));
        Import {
            client: self.target.client,
            name: self.name,
            id: format!("restore-{:032x}-{}", backed_up.fingerprint, self.shift),
            incarnation: self.incarnation,
            settings,
            closes: stream.is_closed(),
            retry_for: RETRY_TIME,
            part: Part::first(
                self.from - self.shift,
                stream.content_type().is_json(),
                max_body_bytes,
                snapshot,
            ),
        }
    }

    async fn send_parts(&self, import: &mut Import<'_>, mut messages: Messages<'_>) -> Result<(), ImportError> {
        while let Some(message) = messages.next()? {
            if self.target.is_stopping.get() && !self.is_irrevocable() {
                return Err(ClientError::Cancelled.into());
            }
            import.push(message).await?;
        }
        import.finish().await.map(drop)
    }
}

/// The lifetime and limits of an existing stream that the backup's stream was not created with. They may drop what comes back.
pub(super) fn other_limits(head: &FullResponse, stream: &Stream) -> Vec<String> {
    let wanted = settings_of(stream);
    let mut others = Vec::new();
    for name in [
        headers::STREAM_TTL,
        headers::STREAM_EXPIRES_AT,
        headers::WEIR_RETAIN_BYTES,
        headers::WEIR_RETAIN_SECONDS,
    ] {
        if let Some(value) = head.header(name)
            && !wanted.contains(&(name, value.to_owned()))
        {
            others.push(format!("{name}: {value}"));
        }
    }
    others
}

/// The headers that create a stream with the same lifetime and limits.
fn settings_of(stream: &Stream) -> Vec<(&'static str, String)> {
    let mut settings = match stream.lifetime_at(timestamp(SystemTime::now())) {
        Lifetime::Forever => Vec::new(),
        Lifetime::Ttl(seconds) => vec![(headers::STREAM_TTL, seconds.to_string())],
        Lifetime::ExpiresAt(end) => vec![(headers::STREAM_EXPIRES_AT, end.to_rfc3339())],
    };
    let mut add = |name, number: Option<u64>| settings.extend(number.map(|number| (name, number.to_string())));
    add(headers::WEIR_RETAIN_BYTES, stream.own_retention().bytes);
    add(headers::WEIR_RETAIN_SECONDS, stream.own_retention().seconds);
    if !stream.is_closed() {
        add(headers::WEIR_WRITER_TIMEOUT, stream.writer_timeout());
    }
    settings
}
