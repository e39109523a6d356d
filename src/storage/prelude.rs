//! All that a program needs to use a store: `use weir_storage::prelude::*`.

pub use tokio::sync::broadcast::error::RecvError;
pub use weir_protocol::{
    AppendError, Appended, ContentType, CreateError, CreateStreamResult, Created, DeleteError, Fault,
    Fault as ListError, ForkRequest, HeadError, Lifetime, ListRequest, Offset, Payload, ProducerHeaders, ReadError,
    ReadFrom, ReadResult, StreamMetadata, StreamName, StreamSeq, Timestamp,
};

pub use crate::backends::Location;
pub use crate::contract::{Maintenance, Messages, Storage, StreamConfig};
pub use crate::types::error::StorageError;
pub use crate::types::moment::Moment;
pub use crate::types::size_limits::Limits;
