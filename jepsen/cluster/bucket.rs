//! The bucket of a run's cold tier, served by the harness itself.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::net::TcpListener;

use super::error::Error;
use super::s3;

/// A running S3 server.
pub(crate) struct Bucket {
    endpoint: String,
    content: Arc<Mutex<s3::Bucket>>,
}

impl Bucket {
    /// Serves an empty bucket on a free port of an address that the nodes reach.
    ///
    /// # Errors
    /// When it cannot listen there.
    pub(crate) async fn start(address: Ipv4Addr) -> Result<Self, Error> {
        let listener = TcpListener::bind((address, 0)).await;
        let listener = listener.map_err(Error::io("a port for the bucket"))?;
        let address = listener.local_addr().map_err(Error::io("a port for the bucket"))?;
        let content = Arc::default();
        tokio::spawn(axum::serve(listener, s3::router(Arc::clone(&content))).into_future());
        let endpoint = format!("http://{address}");
        Ok(Self { endpoint, content })
    }

    /// The value for `tier_url`.
    pub(crate) fn url() -> String {
        format!("s3://{}/tier", s3::BUCKET)
    }

    /// The variables with which nodes and commands use this server, and no other.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let variables = s3::variables(&self.endpoint).into_iter();
        variables.map(|(name, value)| (name.to_owned(), value))
    }

    /// Locks the content. Requests wait meanwhile.
    pub(crate) fn lock(&self) -> MutexGuard<'_, s3::Bucket> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
