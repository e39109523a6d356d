//! A path in a bucket, with blocking requests that are retried through network failures.
//!
//! Requests run on a runtime of their own. So these calls work on any thread, as calls on files do.

use std::io;
use std::sync::{Arc, LazyLock, mpsc};
use std::time::Duration;

use object_store::ObjectStoreExt as _;
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::client::{Settings, Stores};
use crate::error::Failure;
use crate::folder::Entry;
use crate::retry::Retry;
use crate::{BucketError, BucketUrl};

static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("bucket")
        .enable_all()
        .build()
});

const PANICKED: &str = "a request to the bucket panicked";

fn runtime() -> io::Result<&'static Runtime> {
    RUNTIME.as_ref().map_err(|error| io::Error::other(error.to_string()))
}

/// Runs a request on the buckets' thread. Dropping the future ends it.
pub(crate) async fn run<T: Send + 'static>(request: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
    let mut task = JoinSet::new();
    task.spawn_on(request, runtime()?.handle());
    let output = task.join_next().await.and_then(Result::ok);
    output.ok_or_else(|| io::Error::other(PANICKED))
}

/// A request in flight.
pub(crate) struct Pending<T>(mpsc::Receiver<Result<T, Failure>>);

pub(crate) fn start<T: Send + 'static>(
    request: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> io::Result<Pending<T>> {
    let (sender, receiver) = mpsc::channel();
    runtime()?.spawn(async move {
        let result = request.await;
        // The caller may have dropped the receiver.
        let _ = sender.send(result);
    });
    Ok(Pending(receiver))
}

impl<T> Pending<T> {
    pub(crate) fn wait(self) -> io::Result<T> {
        let result = self.0.recv().map_err(|_| io::Error::other(PANICKED))?;
        Ok(result?)
    }
}

#[derive(Debug)]
pub(crate) struct S3Client {
    pub(crate) stores: Stores,
    pub(crate) retry: Retry,
}

#[derive(Debug, Clone)]
pub(crate) struct Remote {
    pub(crate) url: BucketUrl,
    pub(crate) client: Arc<S3Client>,
}

impl Remote {
    pub(crate) fn from_env(url: BucketUrl) -> Result<Self, BucketError> {
        let settings = Settings::from_env(&url)?;
        let client = Arc::new(S3Client {
            stores: settings.stores(settings.http_client(|http| http)?, 0)?,
            retry: Retry::default(),
        });
        Ok(Self { url, client })
    }

    pub(crate) fn list(&self, after: &str) -> io::Result<Vec<Entry>> {
        let offset = if after.is_empty() {
            None
        } else {
            Some(self.url.key(after)?.to_string())
        };
        let client = Arc::clone(&self.client);
        let folder = self.url.path.clone();
        let pending = start(async move {
            let prefix = (!folder.is_root()).then(|| format!("{folder}/"));
            let mut options = PaginatedListOptions {
                delimiter: Some("/".into()),
                offset,
                ..PaginatedListOptions::default()
            };
            let mut entries = Vec::new();
            loop {
                let request = || {
                    client
                        .stores
                        .current()
                        .list_paginated(prefix.as_deref(), options.clone())
                };
                let page = client.retry.send(Duration::ZERO, request).await?;
                let objects = page
                    .result
                    .objects
                    .into_iter()
                    .map(|object| (object.location, Some(object.size)));
                let subfolders = page.result.common_prefixes.into_iter().map(|path| (path, None));
                for (path, bytes) in objects.chain(subfolders) {
                    // Consoles store a folder as an empty object with the folder's name.
                    if path != folder
                        && let Some(name) = path.filename()
                    {
                        let name = name.to_owned();
                        entries.push(Entry { name, bytes });
                    }
                }
                options.page_token = page.page_token.filter(|token| !token.is_empty());
                if options.page_token.is_none() {
                    return Ok(entries);
                }
            }
        });
        pending?.wait()
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let client = Arc::clone(&self.client);
        let path = self.url.key(name)?;
        let pending = start(async move {
            let request = || client.stores.current().delete(&path);
            match client.retry.send(Duration::ZERO, request).await {
                Err(failure) if failure.error == BucketError::Missing => Ok(()),
                result => result,
            }
        });
        pending?.wait()
    }
}
