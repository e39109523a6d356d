//! What the creates and appends of [`Storage`](super::Storage) take.

use weir_protocol::validity::InvalidWrite;
use weir_protocol::{Append, ContentType, Create, Fault, ForkRequest, Lifetime, Payload, ProducerHeaders, StreamSeq};

/// What a stream is created with. With the default, a fork has its source's type and lifetime.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StreamConfig {
    /// The type of its messages.
    pub content_type: Option<ContentType>,
    /// When it expires.
    pub lifetime: Lifetime,
    /// Whether it is closed from the start.
    pub closed: bool,
}

impl StreamConfig {
    /// An open stream without a lifetime of its own. It expires only if it is the fork of one that does.
    #[must_use]
    pub fn new(content_type: ContentType) -> Self {
        Self {
            content_type: Some(content_type),
            ..Self::default()
        }
    }

    pub(super) fn into_create(self, payload: Payload, fork: Option<ForkRequest>) -> Create {
        Create {
            content_type: self.content_type,
            lifetime: self.lifetime,
            payload,
            closed: self.closed,
            fork,
        }
    }
}

/// The messages of one append.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Messages {
    /// Must match the stream's.
    pub content_type: ContentType,
    /// The messages. In a JSON stream, each is one JSON value.
    pub payload: Payload,
    /// Must be greater than the last one that the stream has accepted.
    pub stream_seq: Option<StreamSeq>,
    /// Whether the stream is closed after them.
    pub close: bool,
}

impl Messages {
    /// Messages that leave the stream open.
    #[must_use]
    pub fn new(content_type: ContentType, payload: Payload) -> Self {
        Self {
            content_type,
            payload,
            stream_seq: None,
            close: false,
        }
    }

    /// As [`Self::new`], from the bytes of each message. Fails if one is empty, or has 4 GiB or more.
    pub fn of(content_type: ContentType, messages: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<Self, Fault> {
        let mut bytes = Vec::new();
        let mut lengths = Vec::new();
        for message in messages {
            let message = message.as_ref();
            lengths.push(u32::try_from(message.len()).map_err(|_| Fault::TooLarge)?);
            bytes.extend_from_slice(message);
        }
        let payload = Payload::from_parts(bytes.into(), lengths.into_iter().collect());
        Ok(Self::new(content_type, payload.ok_or(InvalidWrite::Empty)?))
    }

    pub(super) fn into_append(self, producer: Option<ProducerHeaders>) -> Append {
        Append {
            content_type: Some(self.content_type),
            payload: self.payload,
            close: self.close,
            stream_seq: self.stream_seq,
            producer,
        }
    }
}
