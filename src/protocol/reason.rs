//! The reasons of errors that code acts on, or that replicas store. This module is internal to Weir's crates.
//!
//! [`Fault`] and [`CreateError`] are released and cannot get variants, so they carry a reason as its text. These tables alone turn
//! a text back into a type, and all other code branches on the type. A text that replicas store must never change.

use crate::error::{AsFault, CreateError, Fault};

macro_rules! with_texts {
    ($(#[$doc:meta])+ $name:ident { $($(#[$variant_doc:meta])+ $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])+ $variant,)+
        }

        impl $name {
            /// Every variant.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// What a client is told.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            /// The variant with this text.
            #[must_use]
            pub fn from_text(text: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|known| known.text() == text)
            }
        }
    };
}

with_texts! {
    /// Why nothing was done.
    FaultReason {
        /// The group does not own the slot, or has paused such commands for a split.
        WrongGroup = "a group is being split",
        /// The group owns a new fork's slot, but no longer its source's.
        SourceMoved = "the group of the fork's source is being split",
        /// A fork is created after the time for which its source was retained.
        LateFork = "the fork's source was kept for it for too long",
        /// A create would replace a stream that may not have expired.
        UnsettledEnd = "whether the stream of this name has expired is not certain yet: the clock may be wrong",
        /// A write would come between the parts of an import.
        BeingImported = "the stream is being restored or copied; if that was interrupted, repeating it lets writes continue",
        /// Another replica must serve the read.
        NotServing = "this node has no current replica of the stream",
        /// The other nodes may still have a leader.
        CutOff = "this node cannot reach the stream's leader; try another node",
        /// Two steps of a request have met different incarnations.
        Recreated = "the stream was recreated during the request",
        /// The check of the bucket's owner must begin again.
        MarkerChanged = "another node is replacing the bucket's ownership marker",
        /// It is too early to know that this cluster alone owns the bucket.
        Unannounced = "deletes are delayed until any copy of this cluster that uses the same bucket has had time to announce itself",
        /// The group takes no new streams, so that its running ones can go on.
        DiskLimit = "a disk is at its limit of operations per second, so no new stream was created; retry in a moment",
        /// A scan has reached [`crate::usage::MAX_SCANNED_STREAMS`]. A retry does not help.
        TooManyStreams = "this request would have to read more than 100,000 streams: choose a longer prefix",
    }
}

impl FaultReason {
    /// The fault that carries it.
    #[must_use]
    pub const fn fault(self) -> Fault {
        if matches!(self, Self::TooManyStreams) {
            Fault::Unsupported(self.text())
        } else {
            Fault::Unavailable(self.text())
        }
    }

    /// The reason of an error, if it has one of these.
    pub fn of(error: &impl AsFault) -> Option<Self> {
        let (Fault::Unavailable(text) | Fault::Unsupported(text)) = error.as_fault()? else {
            return None;
        };
        Self::from_text(text)
    }

    /// Whether an error has this reason.
    pub fn caused(self, error: &impl AsFault) -> bool {
        Self::of(error) == Some(self)
    }

    /// Whether a result is an error with this reason.
    pub fn failed<T>(self, result: &Result<T, impl AsFault>) -> bool {
        result.as_ref().is_err_and(|error| self.caused(error))
    }
}

with_texts! {
    /// In what an existing stream differs from the one that a create or an import describes. Replicas store all of these.
    Mismatch {
        /// Its media type.
        ContentType = "content type",
        /// Its TTL or its instant of expiry.
        Lifetime = "lifetime",
        /// One is closed, and the other is open.
        ClosedState = "closed state",
        /// Its source, or where it leaves that.
        ForkOrigin = "fork origin",
        /// Its own limits.
        Retention = "retention",
        /// The time after which it closes itself.
        WriterTimeout = "writer timeout",
        /// It has parts of an import that cannot be discarded.
        UnfinishedImport = "unfinished import",
        /// It has producers or a `Stream-Seq`, which an import cannot continue.
        SequenceNumbers = "sequence numbers",
    }
}

impl Mismatch {
    /// The error that carries it.
    #[must_use]
    pub const fn error(self) -> CreateError {
        CreateError::ConfigMismatch(self.text())
    }

    /// Whether an error is this mismatch.
    #[must_use]
    pub fn caused(self, error: &CreateError) -> bool {
        *error == self.error()
    }
}
