//! The bucket of a run's cold tier: served by the harness itself, or by MinIO.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use weir_test_kit::s3;

use super::admin::Admin;
use super::error::Error;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running S3 server.
pub(crate) struct Bucket {
    endpoint: String,
    server: Server,
}

enum Server {
    Own(Arc<Mutex<s3::Bucket>>),
    Minio { _process: Child },
}

/// Listens on a free port.
///
/// # Errors
/// When it cannot listen at this address.
pub(crate) async fn listen(address: Ipv4Addr) -> Result<(TcpListener, SocketAddr), Error> {
    let listener = TcpListener::bind((address, 0)).await;
    let listener = listener.map_err(Error::io("a free port"))?;
    let address = listener.local_addr().map_err(Error::io("a free port"))?;
    Ok((listener, address))
}

impl Bucket {
    /// Serves an empty bucket on a free port of an address that the nodes reach.
    ///
    /// # Errors
    /// When it cannot listen there.
    pub(crate) async fn start(address: Ipv4Addr) -> Result<Self, Error> {
        let ((listener, address), content) = (listen(address).await?, Arc::default());
        tokio::spawn(axum::serve(listener, s3::router(Arc::clone(&content))).into_future());
        let (endpoint, server) = (format!("http://{address}"), Server::Own(content));
        Ok(Self { endpoint, server })
    }

    /// The same with the `minio` on the path, which keeps the bucket as a folder in `dir`.
    ///
    /// # Errors
    /// When it does not start.
    pub(crate) async fn start_minio(address: Ipv4Addr, dir: &Path, log: &Path) -> Result<Self, Error> {
        let address = listen(address).await?.1;
        std::fs::create_dir_all(dir.join(s3::BUCKET)).map_err(Error::io(dir.display()))?;
        let mut command = Command::new("minio");
        command.arg("server").arg(dir).args(["--address", &address.to_string()]);
        command.arg("--certs-dir").arg(dir.with_extension("certificates"));
        command.envs([
            ("MINIO_ROOT_USER", s3::ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", s3::SECRET_KEY),
        ]);
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        let log = File::create(log).map_err(Error::io(log.display()))?;
        let process = command.stdout(Stdio::null()).stderr(log).kill_on_drop(true).spawn();
        let server = Server::Minio {
            _process: process.map_err(Error::io("minio"))?,
        };
        Admin::new(address)
            .wait_for("/minio/health/cluster", START_TIMEOUT)
            .await?;
        let endpoint = format!("http://{address}");
        Ok(Self { endpoint, server })
    }

    /// The URL of a folder in it.
    pub(crate) fn url(folder: &str) -> String {
        format!("s3://{}/{folder}", s3::BUCKET)
    }

    /// The variables with which nodes and commands use this server, and no other.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let variables = s3::variables(&self.endpoint).into_iter();
        variables.map(|(name, value)| (name.to_owned(), value))
    }

    /// Locks the content. Requests wait meanwhile.
    ///
    /// # Errors
    /// When MinIO serves it.
    pub(crate) fn lock(&self) -> Result<MutexGuard<'_, s3::Bucket>, Error> {
        match &self.server {
            Server::Own(content) => Ok(content.lock().unwrap_or_else(PoisonError::into_inner)),
            Server::Minio { .. } => Err(Error::state("this fault needs the harness's own bucket")),
        }
    }
}
