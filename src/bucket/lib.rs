//! Object storage, for backups and the cold tier.
//!
//! | file | contents |
//! |---|---|
//! | `url` | `s3://bucket/path` |
//! | `client` | the library's clients, configured by the `AWS_*` variables |
//! | `transport` | the HTTP client below them |
//! | `pace` | spaces out the writes to one key |
//! | `progress` | distinguishes a slow request from a stalled one |
//! | `listing` | hides keys that the library cannot represent |
//! | `s3` | [`Bucket`] on S3 and compatible servers, for callers that must fail quickly |
//! | `hedge` | repeats a request that stalls |
//! | `error` | failures, with the server's reason |
//! | `folder` | files in a directory or in a bucket, behind one blocking interface |
//! | `remote` | a folder's blocking requests to a bucket |
//! | `retry` | retries those requests through an outage |
//! | `download`, `upload` | reads and writes of large objects, in bounded memory |
//! | `parts` | the current entity tags of an upload's parts |
//!
//! Invariants:
//! - An object appears complete or not at all.
//! - A read returns all that was asked for, or fails.
//! - No key is written more than once a second.
//! - A request that makes progress is neither repeated nor cancelled.
//! - No message contains a credential.

mod client;
mod download;
mod error;
mod folder;
mod hedge;
mod listing;
mod pace;
mod parts;
mod progress;
mod remote;
mod retry;
mod s3;
mod transport;
mod upload;
mod url;

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;

pub use crate::error::BucketError;
pub use crate::folder::{Entry, FileWriter, Folder};
pub use crate::pace::WRITE_INTERVAL;
pub use crate::progress::idle_timeout;
pub use crate::s3::S3;
pub use crate::url::BucketUrl;

/// Objects below a path of a bucket. Keys are relative to that path. A request that fails may have taken effect, or do so later.
#[async_trait]
pub trait Bucket: Send + Sync + 'static {
    /// The bucket and the path, for messages.
    fn url(&self) -> String;

    /// Stores an object.
    async fn put(&self, key: &str, data: Bytes) -> Result<(), BucketError>;

    /// Reads a range that lies within an object.
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError>;

    /// An object's size.
    async fn size(&self, _key: &str) -> Result<u64, BucketError> {
        Err(BucketError::Invalid(
            "this bucket does not report the size of objects".to_owned(),
        ))
    }

    /// Deletes an object, if it exists.
    async fn delete(&self, key: &str) -> Result<(), BucketError>;

    /// The keys below a folder, relative to it. Fetches the listing's pages as they are needed.
    fn list(&self, folder: &str) -> BoxStream<'static, Result<String, BucketError>>;
}
