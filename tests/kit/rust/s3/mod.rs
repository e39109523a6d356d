//! Runs an S3 server for one test. `server.rs` describes its faults, and how to use another server instead.

mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use tokio::runtime::Runtime;

pub use self::server::{ACCESS_KEY, BUCKET, Bucket, Fault, SECRET_KEY, router, variables};
use crate::alarms::{Alarms, Injected};
use crate::proxy::{Decide, Proxy};

/// The running server.
pub struct S3 {
    pub endpoint: String,
    /// A folder that no other test uses.
    root: String,
    bucket: Arc<Mutex<Bucket>>,
    alarms: Alarms,
    _runtime: Runtime,
}

/// The locked bucket. It declares a fault that the test sets, and objects that the test changes or removes.
pub struct LockedBucket<'a> {
    bucket: MutexGuard<'a, Bucket>,
    /// The objects before the first change.
    before: Option<BTreeMap<String, Bytes>>,
    alarms: &'a Alarms,
}

impl Deref for LockedBucket<'_> {
    type Target = Bucket;

    fn deref(&self) -> &Bucket {
        &self.bucket
    }
}

impl DerefMut for LockedBucket<'_> {
    fn deref_mut(&mut self) -> &mut Bucket {
        self.before.get_or_insert_with(|| self.bucket.objects.clone());
        &mut self.bucket
    }
}

impl Drop for LockedBucket<'_> {
    fn drop(&mut self) {
        let mut before = self.before.iter().flatten();
        let is_damaged = before.any(|(key, object)| self.bucket.objects.get(key) != Some(object));
        if is_damaged || matches!(self.fault, Fault::Corrupts | Fault::Empty) {
            self.alarms.declare(Injected::Damage);
        } else if self.fault != Fault::None {
            self.alarms.declare(Injected::Fault);
        }
    }
}

impl S3 {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let (endpoint, bucket) = (format!("http://{}", listener.local_addr().unwrap()), Arc::default());
        let router = server::router(Arc::clone(&bucket));
        let runtime = Runtime::new().unwrap();
        runtime.spawn(async { axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), router).await });
        Self {
            endpoint,
            root: format!("test-{}", fastrand::u64(..)),
            bucket,
            alarms: Alarms::of_this_test(),
            _runtime: runtime,
        }
    }

    /// The variables with which Weir uses this server, and asks no other host.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        server::variables(&self.endpoint)
    }

    /// Starts a proxy for this server, and returns the variables with which Weir uses it.
    pub fn behind(&self, decide: impl Decide) -> (Proxy, Vec<(&'static str, String)>) {
        let proxy = Proxy::start(&self.endpoint, decide);
        let variables = server::variables(&proxy.url);
        (proxy, variables)
    }

    pub fn url(&self, path: &str) -> String {
        format!("s3://{BUCKET}/{}/{path}", self.root)
    }

    pub fn bucket(&self) -> LockedBucket<'_> {
        LockedBucket {
            bucket: self.bucket.lock().unwrap(),
            before: None,
            alarms: &self.alarms,
        }
    }

    /// As [`Self::all_keys`], without the clusters' markers.
    pub fn keys(&self, path: &str) -> BTreeSet<String> {
        let mut keys = self.all_keys(path);
        keys.retain(|key| !key.ends_with("/0/owner"));
        keys
    }

    /// The keys below a path, relative to it.
    pub fn all_keys(&self, path: &str) -> BTreeSet<String> {
        let (bucket, prefix) = (self.bucket(), format!("{}/{path}/", self.root));
        bucket
            .objects
            .keys()
            .filter_map(|key| Some(key.strip_prefix(&prefix)?.to_owned()))
            .collect()
    }
}
