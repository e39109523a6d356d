//! All that a program needs to use a store: `use weir_storage::prelude::*`.

pub use tokio::sync::broadcast::error::RecvError;
pub use weir_protocol::{
    AppendFailure as AppendError, Appended, ContentType, CreateFailure as CreateError, CreateStreamResult, Created,
    DeleteFailure as DeleteError, ForkRequest, HeadFailure as HeadError, Lifetime, ListRequest, Offset, Payload,
    ProducerHeaders, ReadFailure as ReadError, ReadFrom, ReadResult, StreamFault as Fault, StreamFault as ListError,
    StreamMetadata, StreamName, StreamSeq, Timestamp,
};

pub use crate::backends::Location;
pub use crate::contract::{Maintenance, Messages, Storage, StreamConfig};
pub use crate::types::error::StorageError;
pub use crate::types::moment::Moment;
pub use crate::types::size_limits::Limits;
